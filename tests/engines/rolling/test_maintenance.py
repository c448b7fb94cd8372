"""What the guard does when AWS stops tasks, or is going to."""

from __future__ import annotations

import json
import time

import pytest

from quorumshift.domain.maintenance.plan import DuePlan, DueVoter
from quorumshift.domain.rules import ReplacementReason, Rule
from quorumshift.domain.serialization import to_json
from tests.crash.faults import Fault
from tests.crash.rolling.scheduler import RETIRED
from tests.crash.rolling.world import RollingWorld, retirement
from tests.crash.service import LOST
from tests.engines.rolling.accounts import RollingAccount
from tests.engines.rolling.scenarios import (
    BOTH,
    HOUR,
    NEW,
    OLD,
    cluster,
    executions,
    followers,
    hang,
    node,
    subjects,
    until_it_bakes,
    voters,
)
from tests.sample import ACCOUNT, DIGEST, SETTINGS

pytestmark = pytest.mark.extended

__all__ = ["cluster"]


def until_whole(at):
    at.until(lambda: not at.world.watcher.astray() and len(at.world.watcher.locked()) == 3)


@BOTH
def test_a_new_voter_that_aws_retires_does_not_count_against_its_version(cluster, shape):
    at = cluster(f"{shape},outside")
    at.world.service.interrupt(until_it_bakes(at), RETIRED, 10)
    at.until_ended()
    assert (at.world.first.ended.at, at.revisions()) == ("Deployed", NEW)


@pytest.mark.parametrize("shape", ["double", "stop-first", "each", "joining"])
@pytest.mark.parametrize("leader_stays", [True, False])
def test_the_votes_of_a_majority_that_is_stopping_move_while_it_answers(
    cluster, shape, leader_stays
):
    at = cluster(shape)
    leader = at.world.cluster.leader
    tasks = sorted(voters(at), key=lambda task: (node(at, task).raft_id == leader) == leader_stays)
    for task in tasks[:2]:
        at.world.service.interrupt(task, LOST, 30)
    at.wait(31)
    until_whole(at)
    assert tasks[2] in voters(at)


@pytest.mark.parametrize("shape", ["double", "joining"])
def test_a_voter_that_is_gone_is_removed_before_one_that_is_stopping(cluster, shape):
    at = cluster(shape)
    stopping, gone = followers(at)
    at.world.service.interrupt(stopping, LOST, 30)
    at.world.service.end(gone, LOST)
    at.wait(31)
    until_whole(at)


@pytest.mark.parametrize("shape", ["double", "each"])
def test_if_all_voters_are_stopping_a_task_that_is_ready_takes_over(cluster, shape):
    at = cluster(shape)
    first = voters(at)
    for task in first:
        at.world.service.interrupt(task, RETIRED, 60)
    at.wait(61)
    until_whole(at)
    assert not {*first} & {*voters(at)}


WEEK = 7 * 24 * HOUR
WAITS = "voters must be replaced"


def stopped(at):
    return [task for _, task, _ in at.world.service.stopped]


def until_replaced(at, tasks):
    at.world.hub.run(lambda: {*tasks} <= {*stopped(at)}, 9 * 3600)  # with two gaps of four hours
    assert {*tasks} <= {*stopped(at)}
    at.until_ended()


def announce(at, seconds):
    at.world.deeds.do(Fault("retire", 0, seconds))


@BOTH
def test_a_retirement_replaces_each_node_once_although_its_notice_comes_again(cluster, shape):
    at = cluster(shape)
    first, date = voters(at), at.world.hub.now + WEEK
    announce(at, WEEK)
    until_replaced(at, first)
    again = [f"{SETTINGS.cluster}|{name}" for name in at.world.service.counts]
    at.world.functions.send("Reconcile", retirement(again, date))
    at.wait(HOUR / 2)
    assert (len(stopped(at)), at.revisions()) == (3, OLD)
    assert {one.ended.at for one in executions(at)} == {"Deployed"}
    why = "as early as 2027-01-22 08:00 UTC."
    assert why in at.message("deployed")
    assert why in at.run(0, "history")
    at.run(0, f"report -o {at.folder / 'page.html'}")
    assert why in (at.folder / "page.html").read_text(encoding="utf-8")
    assert at.json(0, "status")["due"] is None


@pytest.mark.parametrize("shape", ["static", "each", "static,deaf"])
def test_instances_that_drain_together_lose_their_nodes_in_turn(cluster, shape):
    at = cluster(shape)
    *drained, stays = voters(at)
    at.world.deeds.do(Fault("drain", 0, 48 * HOUR, 2))
    until_replaced(at, drained)
    assert at.world.hub.now - at.world.began < HOUR / 2
    assert len(executions(at)) == 2
    assert stays in voters(at)
    assert "AWS is draining the instance that hosts" in at.message("deployed")


def test_in_one_service_the_drained_node_goes_first_even_if_it_leads(cluster):
    at = cluster("stop-first")
    leader = voters(at)[0]
    assert node(at, leader).raft_id == at.world.cluster.leader
    at.world.deeds.do(Fault("drain", 0, 48 * HOUR, 1))
    until_replaced(at, [leader])
    assert stopped(at)[0] is leader


def test_a_notice_for_other_services_changes_nothing(cluster):
    at = cluster("double")
    named = [f"{SETTINGS.cluster}|other", f"other|{SETTINGS.service}"]
    at.world.functions.send("Reconcile", retirement(named, at.world.hub.now + HOUR))
    at.wait(700)
    assert (executions(at), subjects(at)) == ([], [])


def test_a_notice_that_names_tasks_of_a_service_concerns_no_other(cluster):
    at = cluster("double,passive")
    task = voters(at)[1]
    task.arn = f"arn:aws:ecs:us-east-1:{ACCOUNT}:task/{SETTINGS.cluster}/{'0a' * 16}"
    named, entities = [f"{SETTINGS.cluster}|{SETTINGS.service}"], [{"entityValue": task.arn}]
    notice = retirement(named, at.world.hub.now + WEEK, affectedEntities=entities)
    at.world.functions.send("Reconcile", notice)
    at.wait(60)
    assert "AWS is retiring 0a0a0a, and may stop it" in at.message(WAITS)


def test_an_approval_is_awaited_until_two_days_before_the_date(cluster):
    at = cluster("static,asks")
    first = voters(at)
    announce(at, 49 * HOUR)
    at.wait(HOUR - 60)
    assert (executions(at), subjects(at)) == ([], [WAITS])
    assert "replacement starts automatically at 2027-01-15 09:00 UTC" in at.message(WAITS)
    shown = at.run(0, "status")
    assert "may stop them as early as 2027-01-17 09:00 UTC." in shown
    assert "(rule: approval)" in shown
    assert [one["due"] for one in at.json(0, "status")["due"]["nodes"]] == ["retiring"] * 3
    until_replaced(at, first)


@pytest.mark.parametrize(("frozen", "begins"), [(HOUR / 2, HOUR / 2), (WEEK, HOUR)])
def test_a_freeze_is_heeded_while_the_deadline_allows(frozen, begins):
    faults = (Fault("closed", 0, frozen), Fault("retire", 60, 49 * HOUR - 60))
    world = RollingWorld(faults, engine="rolling:double")
    world.begin = lambda *_: None
    world._is_over = lambda: len(world.service.stopped) == 3
    world._judge = lambda: ()
    assert world.run().wrong == ()
    assert begins <= world.first.started - world.began < begins + 660


def test_with_the_key_off_there_is_only_a_message(cluster):
    at = cluster("double,passive")
    announce(at, WEEK)
    at.wait(HOUR / 2)
    assert (executions(at), subjects(at)) == ([], [WAITS])
    assert "deployment.replace_due_nodes is false" in at.message(WAITS)


@pytest.mark.parametrize(("how", "revisions"), [("older", OLD), ("hold", ["11", "11", "12"])])
def test_a_hold_is_rolled_back_before_aws_stops_its_nodes_unless_that_is_forbidden(
    cluster, how, revisions
):
    at = cluster(f"static,{how}", "bad:alarm@0")
    at.somebody_deploys()
    at.until_ended()
    old = voters(at, ":11")
    announce(at, 6 * HOUR)
    at.wait(HOUR)
    assert sorted(at.revisions()) == revisions
    assert ({*old} <= {*voters(at)}) == (how == "hold")


def test_a_node_that_hangs_is_replaced_before_the_drained_ones(cluster):
    at = cluster("static,unbaked")
    *drained, down = voters(at)
    hang(at, down)
    at.world.deeds.do(Fault("drain", 0, 48 * HOUR, 2))
    until_replaced(at, drained)
    assert at.world.service.ended[0][1] == down.address


def test_no_node_is_replaced_while_another_is_down_and_there_is_time(cluster):
    at = cluster("static")
    *retiring, down = voters(at)
    hang(at, down)
    at.world.deeds._retire(retiring, 7 * 24 * HOUR)
    at.wait(700)
    assert executions(at) == []


def test_a_replacement_that_fails_stops_and_is_tried_again_after_an_hour(cluster):
    at = cluster("double")
    first, service = voters(at), at.world.service
    service.bad[first[0].set.revision] = "bad:crashes"
    announce(at, 24 * HOUR)
    at.until(lambda: executions(at))
    at.until_ended()
    assert at.world.first.ended.at == "Held"
    service.bad.clear()
    at.wait(HOUR - 60)
    assert len(executions(at)) == 1
    assert "The last replacement failed" in at.message(WAITS)
    until_replaced(at, first)


@BOTH
def test_a_retirement_changes_no_version_although_the_tag_has_moved(cluster, shape):
    at = cluster(f"{shape},tagged")
    first, service = voters(at), at.world.service
    at.world.register("pushed, and not deployed")
    announce(at, WEEK)
    until_replaced(at, first)
    assert {service.digest(task.set) for task in service.tasks} == {DIGEST}


def test_a_new_version_of_another_service_is_not_taken_in_without_its_bake(cluster):
    at = cluster("static")
    at.world.deeds.do(Fault("drain", 0, 48 * HOUR, 1))
    at.until(lambda: at.world.service.stopping)
    at.world.service.update("node-3", at.world.register("new"))
    at.until(lambda: executions(at)[-1].state == "Baking")
    assert [one.name.partition("-")[0] for one in executions(at)] == ["due", "follow"]


@pytest.mark.parametrize(("days", "state"), [("7", "ok"), ("0", "ng")])
def test_doctor_fails_a_retirement_without_a_wait(days, state, tmp_path):
    account, file = RollingAccount("etcd"), tmp_path / "quorumshift.toml"
    account.retirement_wait = days
    account.init(file, "main/etcd")
    found = account.doctor(file)
    states = [found[f"deployment/{name}"]["state"] for name in ("retirement wait", "due nodes")]
    assert states == [state, "ok"]


@pytest.mark.parametrize(
    ("hours", "rule", "state"),
    [
        (100, Rule.FREEZE, "ok"),
        (100, Rule.HELD, "ok"),
        (40, None, "ok"),
        (40, Rule.HELD, "ng"),
        (0.1, None, "ng"),
    ],
)
def test_doctor_fails_a_deadline_that_the_cluster_cannot_meet(hours, rule, state, tmp_path):
    account, file, now = RollingAccount("etcd"), tmp_path / "quorumshift.toml", time.time()
    account.init(file, "main/etcd")
    voter = DueVoter("10.0.0.1", "task", "etcd", ReplacementReason.RETIRING, now + hours * HOUR)
    account.streams["due"] = [json.dumps(to_json(DuePlan(now, (voter,), rule, "Why.")))]
    found = account.doctor(file)["deployment/due nodes"]
    assert found["state"] == state
    assert "AWS is retiring 10.0.0.1" in json.dumps(found)
