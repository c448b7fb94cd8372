"""Tests how the guard handles task retirements, drained instances and other stops by AWS.

Setups (see ``packages/guard/guard_tests/crash/world.py``): ``static`` (one service per node at
0/100, static membership), ``double`` (one service at 100/200), ``stop-first`` (one service at
66/100), ``each`` (one service per node at 100/200), ``joining`` (one service whose new nodes vote
automatically),
``outside`` (another tool deploys), ``deaf`` (ECS events are lost), ``unbaked`` (no bake), ``asks``
(approval is required), ``hold`` (a failed deployment is held), ``older`` (``roll_back_others`` is
unset, so a failed deployment is held), ``tagged`` (every build moves the same image tag) and
``passive`` (``replace_due_nodes = false``). ``BOTH_SHAPES`` is the first two. Faults include
``bad:alarm`` (the new version fires an alarm) and ``retire@0+N`` (AWS will retire every task in N
seconds). ``Fault("drain", 0, SECONDS, 2)`` drains two voters' instances, and terminates them after
that time. Revision 11 is the old one, and new ones start at 12. The first argument of ``run`` and
``json`` is the expected exit code.

The simulation starts at 2027-01-15 08:00 UTC. ``service.interrupt(task, reason, 30)`` stops a task
after 30 seconds, and ``service.end`` stops it at once. The ``cluster`` fixture fails a test that
loses the quorum. In ``world``, ``first`` is the first ``deploy`` execution (``ended.at`` is its
final state), ``deeds`` injects faults, ``hub`` is the clock, and ``service`` is ECS.
``message(TEXT)`` is the last notification with TEXT in its subject. The periodic reconciler runs
every 600 seconds.
"""

import json
import time

import pytest

from guard_tests.crash.scheduler import RETIRED
from guard_tests.crash.world import RollingWorld
from guard_tests.simulations.accounts import RollingAccount
from guard_tests.simulations.scenarios import (
    BOTH_SHAPES,
    HOUR,
    NEW,
    OLD,
    cluster,
    deploy_until_baking,
    get_node,
    hang_task,
    list_deploy_executions,
    list_old_followers,
    list_subjects,
    list_voters,
)
from quorumshift.domain.maintenance.plan import DuePlan, DueVoter
from quorumshift.domain.rules import ReplacementReason, Rule
from quorumshift.domain.serialization import to_json
from tests.crash.external_faults import retirement
from tests.crash.faults import Fault
from tests.crash.service import LOST
from tests.sample import ACCOUNT, DIGEST, SETTINGS

pytestmark = pytest.mark.extended

__all__ = ["cluster"]


def wait_for_three_locked_voters(cli):
    cli.until(lambda: not cli.world.watcher.astray() and len(cli.world.watcher.locked()) == 3)


@BOTH_SHAPES
def test_retirement_of_the_canary_does_not_fail_the_deployment(cluster, shape):
    cli = cluster(f"{shape},outside")
    cli.world.service.interrupt(deploy_until_baking(cli), RETIRED, 10)
    cli.until_ended()
    assert (cli.world.first.ended.at, cli.revisions()) == ("Deployed", NEW)


@pytest.mark.parametrize("shape", ["double", "stop-first", "each", "joining"])
@pytest.mark.parametrize("leader_stays", [True, False])
def test_quorum_survives_when_aws_gracefully_stops_two_of_three_voters(
    cluster, shape, leader_stays
):
    cli = cluster(shape)
    leader = cli.world.cluster.leader
    tasks = sorted(
        list_voters(cli), key=lambda task: (get_node(cli, task).raft_id == leader) == leader_stays
    )
    for task in tasks[:2]:
        cli.world.service.interrupt(task, LOST, 30)
    cli.wait(31)
    wait_for_three_locked_voters(cli)
    assert tasks[2] in list_voters(cli)


@pytest.mark.parametrize("shape", ["double", "joining"])
def test_quorum_survives_when_one_voter_is_lost_while_another_is_stopping(cluster, shape):
    """The guard has to remove the lost voter first."""
    cli = cluster(shape)
    stopping, gone = list_old_followers(cli)
    cli.world.service.interrupt(stopping, LOST, 30)
    cli.world.service.end(gone, LOST)
    cli.wait(31)
    wait_for_three_locked_voters(cli)


@pytest.mark.parametrize("shape", ["double", "each"])
def test_if_all_voters_are_stopping_a_task_that_is_ready_takes_over(cluster, shape):
    cli = cluster(shape)
    first = list_voters(cli)
    for task in first:
        cli.world.service.interrupt(task, RETIRED, 60)
    cli.wait(61)
    wait_for_three_locked_voters(cli)
    assert not {*first} & {*list_voters(cli)}


WEEK = 7 * 24 * HOUR
REPLACEMENT_DUE_SUBJECT = "voters must be replaced"


def list_stopped_tasks(cli):
    return [task for _, task, _ in cli.world.service.stopped]


def wait_until_replaced(cli, tasks):
    cli.world.hub.run(
        lambda: {*tasks} <= {*list_stopped_tasks(cli)}, 9 * 3600
    )  # with two gaps of four hours
    assert {*tasks} <= {*list_stopped_tasks(cli)}
    cli.until_ended()


def announce_retirement(cli, seconds):
    """Send AWS's notice that it will stop all current tasks in this many seconds."""
    cli.world.deeds.do(Fault("retire", 0, seconds))


@BOTH_SHAPES
def test_a_retirement_replaces_each_node_once_although_its_notice_comes_again(cluster, shape):
    cli = cluster(shape)
    first, date = list_voters(cli), cli.world.hub.now + WEEK
    announce_retirement(cli, WEEK)
    wait_until_replaced(cli, first)
    again = [f"{SETTINGS.cluster}|{name}" for name in cli.world.service.counts]
    cli.world.functions.send("Reconcile", retirement(again, date))
    cli.wait(HOUR / 2)
    assert (len(list_stopped_tasks(cli)), cli.revisions()) == (3, OLD)
    assert {one.ended.at for one in list_deploy_executions(cli)} == {"Deployed"}
    why = "as early as 2027-01-22 08:00 UTC."
    assert why in cli.message("deployed")
    assert why in cli.run(0, "history")
    cli.run(0, f"report -o {cli.folder / 'page.html'}")
    assert why in (cli.folder / "page.html").read_text(encoding="utf-8")
    assert cli.json(0, "status")["due"] is None


@pytest.mark.parametrize(
    "shape",
    [
        pytest.param("static", id="static nodes"),
        pytest.param("each", id="one service per node"),
        pytest.param("static,deaf", id="static nodes with events lost"),
    ],
)
def test_nodes_on_instances_that_drain_together_are_replaced_one_at_a_time(cluster, shape):
    cli = cluster(shape)
    *drained, stays = list_voters(cli)
    cli.world.deeds.do(Fault("drain", 0, 48 * HOUR, 2))
    wait_until_replaced(cli, drained)
    assert cli.world.hub.now - cli.world.began < HOUR / 2
    assert len(list_deploy_executions(cli)) == 2
    assert stays in list_voters(cli)
    assert "AWS is draining the instance that hosts" in cli.message("deployed")


def test_drained_node_of_a_shared_service_is_replaced_first_even_if_it_leads(cluster):
    cli = cluster("stop-first")
    leader = list_voters(cli)[0]
    assert get_node(cli, leader).raft_id == cli.world.cluster.leader
    cli.world.deeds.do(Fault("drain", 0, 48 * HOUR, 1))
    wait_until_replaced(cli, [leader])
    assert list_stopped_tasks(cli)[0] is leader


def test_a_notice_for_other_services_changes_nothing(cluster):
    cli = cluster("double")
    named = [f"{SETTINGS.cluster}|other", f"other|{SETTINGS.service}"]
    cli.world.functions.send("Reconcile", retirement(named, cli.world.hub.now + HOUR))
    cli.wait(700)
    assert (list_deploy_executions(cli), list_subjects(cli)) == ([], [])


def test_retirement_notice_that_lists_a_task_applies_only_to_that_task(cluster):
    cli = cluster("double,passive")
    task = list_voters(cli)[1]
    task.arn = f"arn:aws:ecs:us-east-1:{ACCOUNT}:task/{SETTINGS.cluster}/{'0a' * 16}"
    named, entities = [f"{SETTINGS.cluster}|{SETTINGS.service}"], [{"entityValue": task.arn}]
    notice = retirement(named, cli.world.hub.now + WEEK, affectedEntities=entities)
    cli.world.functions.send("Reconcile", notice)
    cli.wait(60)
    assert "AWS is retiring 0a0a0a, and may stop it" in cli.message(REPLACEMENT_DUE_SUBJECT)


def test_replacement_waits_for_approval_until_two_days_before_the_retirement(cluster):
    cli = cluster("static,asks")
    first = list_voters(cli)
    announce_retirement(cli, 49 * HOUR)
    cli.wait(HOUR - 60)
    assert (list_deploy_executions(cli), list_subjects(cli)) == ([], [REPLACEMENT_DUE_SUBJECT])
    assert "replacement starts automatically at 2027-01-15 09:00 UTC" in cli.message(
        REPLACEMENT_DUE_SUBJECT
    )
    shown = cli.run(0, "status")
    assert "may stop them as early as 2027-01-17 09:00 UTC." in shown
    assert "(rule: approval)" in shown
    assert [one["due"] for one in cli.json(0, "status")["due"]["nodes"]] == ["retiring"] * 3
    wait_until_replaced(cli, first)


@pytest.mark.parametrize(("frozen", "begins"), [(HOUR / 2, HOUR / 2), (WEEK, HOUR)])
def test_freeze_delays_replacement_until_at_most_two_days_before_the_retirement(frozen, begins):
    """The freeze lasts ``frozen`` seconds, and the retirement is 49 hours away."""
    faults = (Fault("closed", 0, frozen), Fault("retire", 60, 49 * HOUR - 60))
    world = RollingWorld(faults, engine="rolling:double")
    # Start no deployment, run until all three tasks have stopped, and skip the final checks.
    world.begin = lambda *_: None
    world._is_over = lambda: len(world.service.stopped) == 3
    world._judge = lambda: ()
    assert world.run().wrong == ()
    # The periodic reconciler notices within 600 seconds, and 60 more are slack.
    assert begins <= world.first.started - world.began < begins + 660


def test_retirement_only_notifies_if_replace_due_nodes_is_false(cluster):
    cli = cluster("double,passive")
    announce_retirement(cli, WEEK)
    cli.wait(HOUR / 2)
    assert (list_deploy_executions(cli), list_subjects(cli)) == ([], [REPLACEMENT_DUE_SUBJECT])
    assert "deployment.replace_due_nodes is false" in cli.message(REPLACEMENT_DUE_SUBJECT)


@pytest.mark.parametrize(("how", "revisions"), [("older", OLD), ("hold", ["11", "11", "12"])])
def test_held_deployment_is_rolled_back_before_a_retirement_unless_that_is_disabled(
    cluster, how, revisions
):
    """``hold`` sets ``roll_back_others = false``, and ``older`` leaves the key unset."""
    cli = cluster(f"static,{how}", "bad:alarm@0")
    cli.somebody_deploys()
    cli.until_ended()
    old = list_voters(cli, ":11")
    announce_retirement(cli, 6 * HOUR)
    cli.wait(HOUR)
    assert sorted(cli.revisions()) == revisions
    assert ({*old} <= {*list_voters(cli)}) == (how == "hold")


def test_a_node_that_hangs_is_replaced_before_the_drained_ones(cluster):
    cli = cluster("static,unbaked")
    *drained, down = list_voters(cli)
    hang_task(cli, down)
    # Drain the instances of the first two voters, which are `drained`.
    cli.world.deeds.do(Fault("drain", 0, 48 * HOUR, 2))
    wait_until_replaced(cli, drained)
    # `ended` has a (time, address, reason) for each stopped task, so the hung task stopped first.
    assert cli.world.service.ended[0][1] == down.address


def test_no_node_is_replaced_while_another_is_down_and_there_is_time(cluster):
    cli = cluster("static")
    *retiring, down = list_voters(cli)
    hang_task(cli, down)
    cli.world.deeds._retire(retiring, 7 * 24 * HOUR)
    cli.wait(700)
    assert list_deploy_executions(cli) == []


def test_a_replacement_that_fails_stops_and_is_tried_again_after_an_hour(cluster):
    cli = cluster("double")
    first, service = list_voters(cli), cli.world.service
    service.bad[first[0].set.revision] = "bad:crashes"
    announce_retirement(cli, 24 * HOUR)
    cli.until(lambda: list_deploy_executions(cli))
    cli.until_ended()
    assert cli.world.first.ended.at == "Held"
    service.bad.clear()
    cli.wait(HOUR - 60)
    assert len(list_deploy_executions(cli)) == 1
    assert "The last replacement failed" in cli.message(REPLACEMENT_DUE_SUBJECT)
    wait_until_replaced(cli, first)


@BOTH_SHAPES
def test_a_retirement_changes_no_version_although_the_tag_has_moved(cluster, shape):
    cli = cluster(f"{shape},tagged")
    first, service = list_voters(cli), cli.world.service
    cli.world.register("pushed, and not deployed")
    announce_retirement(cli, WEEK)
    wait_until_replaced(cli, first)
    assert {service.digest(task.set) for task in service.tasks} == {DIGEST}  # the original image


def test_new_version_deployed_during_a_maintenance_replacement_still_bakes(cluster):
    cli = cluster("static")
    cli.world.deeds.do(Fault("drain", 0, 48 * HOUR, 1))
    cli.until(lambda: cli.world.service.stopping)
    cli.world.service.update("node-3", cli.world.register("new"))
    cli.until(lambda: list_deploy_executions(cli)[-1].state == "Baking")
    # `due-` executions replace due nodes, and `follow-` executions track external deployments.
    assert [one.name.partition("-")[0] for one in list_deploy_executions(cli)] == ["due", "follow"]


@pytest.mark.parametrize(("days", "state"), [("7", "ok"), ("0", "ng")])  # `ng` is a failed check
def test_doctor_fails_if_the_accounts_retirement_wait_period_is_zero(days, state, tmp_path):
    account, file = RollingAccount("etcd"), tmp_path / "quorumshift.toml"
    account.retirement_wait = days
    account.init(file, "main/etcd")
    found = account.doctor(file)
    states = [found[f"deployment/{name}"]["state"] for name in ("retirement wait", "due nodes")]
    assert states == [state, "ok"]


@pytest.mark.parametrize(
    ("hours", "rule", "state"),
    [
        (100, Rule.FREEZE, "ok"),  # a rule may block the replacement until 48 hours are left
        (100, Rule.HELD, "ok"),
        (40, None, "ok"),
        (40, Rule.HELD, "ng"),
        (0.1, None, "ng"),  # too little time, even though nothing blocks it
    ],
)
def test_doctor_fails_if_a_node_cannot_be_replaced_before_its_retirement(
    hours, rule, state, tmp_path
):
    """The retirement is ``hours`` away, and ``rule`` blocks the replacement. ``ng`` is a failed
    check."""
    account, file, now = RollingAccount("etcd"), tmp_path / "quorumshift.toml", time.time()
    account.init(file, "main/etcd")
    voter = DueVoter("10.0.0.1", "task", "etcd", ReplacementReason.RETIRING, now + hours * HOUR)
    account.streams["due"] = [json.dumps(to_json(DuePlan(now, (voter,), rule, "Why.")))]
    found = account.doctor(file)["deployment/due nodes"]
    assert found["state"] == state
    assert "AWS is retiring 10.0.0.1" in json.dumps(found)
