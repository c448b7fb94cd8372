"""The four rules of docs/reference/guard.md, on days when no new image comes to all services at
once."""

from __future__ import annotations

from dataclasses import replace
from types import SimpleNamespace

import pytest

import tasks.wiring
from quorumshift.cli.commands import wait
from quorumshift.domain.errors import ChangeRefused
from tests.crash.faults import read
from tests.crash.rolling.scheduler import FIRST_GROUP, JOINING, POOLS, SHAPES
from tests.crash.rolling.world import FIRST, KINDS, RollingWorld
from tests.crash.rolling.world import OLD as FIRST_REVISION
from tests.engines.rolling.scenarios import (
    BOTH,
    HOUR,
    NEW,
    OLD,
    cluster,
    hang,
    subjects,
    until_it_bakes,
    voters,
)
from tests.sample import DIGEST

__all__ = ["cluster"]
pytestmark = pytest.mark.slow
WHERE = "the secrets, files, volumes and network"


def strike(at, faults):
    for fault in read(faults, KINDS):
        at.world.deeds.do(fault)


def until_told(at, subject):
    told = len(subjects(at))
    at.until(
        lambda: any(
            one.partition(" (")[0].partition(":")[0] == subject for one in subjects(at)[told:]
        )
    )


def deploys(at, until):
    """Returns the seconds until that message."""
    began = at.world.hub.now
    at.world.deploy_as_team()
    until_told(at, until)
    return at.world.hub.now - began


def untouched(at):
    return sum(task.address.startswith("10.0.") for task in voters(at))


def describe_with(at, edit):
    """``edit`` changes each description of a revision."""
    ecs = at.world.aws.operations["ecs"]
    describe = ecs["describe_task_definition"]

    def described(**given):
        found = describe(**given)
        edit(found["taskDefinition"])
        return found

    ecs["describe_task_definition"] = described


# A task proves itself


@BOTH
def test_a_retirement_takes_a_bad_secret_to_one_node_and_ends_by_itself_once_it_is_mended(
    cluster, shape
):
    at = cluster(shape, "secret@0+900#2 notice@0")
    until_told(at, "held")
    assert untouched(at) == 2
    assert WHERE in at.message("held")
    texts = [text.lower() for _, _, text in at.world.aws.messages]
    assert not any("rolled back" in text or "rolling back" in text for text in texts)
    for _ in range(10):
        at.wait(3 * HOUR)
    assert (untouched(at), len(voters(at))) == (0, 3)


@BOTH
def test_an_urgent_retirement_is_tried_again_without_a_second_node(cluster, shape):
    at = cluster(shape, "secret@0+9000#2 retire@0+21600")
    until_told(at, "held")
    until_told(at, "started")
    at.wait(600)
    assert untouched(at) == 2


@pytest.mark.parametrize(("date", "bakes"), [(6 * HOUR, 3), (400, 0)])
def test_each_service_of_a_retirement_bakes_unless_aws_would_come_first(cluster, date, bakes):
    at = cluster("static", f"retire@0+{date}")
    at.until(lambda: subjects(at).count("deployed") == 3)
    assert (at.world.hub.now - at.world.began) // 300 == bakes


@BOTH
def test_a_downgrade_that_fails_gets_one_node(cluster, shape):
    at = cluster(f"{shape},outside", "earlier@0 bad:hangs@0+60")
    deploys(at, "rolled back")
    assert (untouched(at), at.revisions()) == (2, OLD)


def test_our_own_rollback_gives_up_no_second_node_for_tasks_that_fail(cluster):
    at = cluster("static,outside,anew", "secret@0+9000#2")
    deploys(at, "held")
    assert untouched(at) == 2
    assert WHERE in at.message("held")


def test_the_watch_follows_a_rollback_and_advises_no_second_one(cluster):
    at = cluster("static,outside", "secret@0+9000#2")
    deploys(at, "a restarted voter has failed")
    status = at.json(0, "status")
    assert WHERE in status["next"]
    assert status["nextCommand"] is None


# A change belongs to the cluster


@pytest.mark.parametrize("pause", [15, 400])
def test_services_in_turn_have_one_bake_and_one_way_back(cluster, pause):
    at = cluster("static,outside", f"chain@0+{pause} save@0")
    deploys(at, "deployed")
    baking = [one for one in at.world.machines.all.values() if "Baking" in one.states]
    assert (len(baking), at.world.bucket.saved, at.revisions()) == (1, [0], NEW)
    at.run(0, "rollback --yes")
    assert at.revisions() == OLD


def test_a_failure_in_the_last_service_undoes_the_first_ones_too(cluster):
    at = cluster("static,outside", "chain@0+30")
    deploys(at, "deployed in part")
    strike(at, "bad:crashes@0")
    until_told(at, "rolled back")
    assert at.revisions() == OLD


def test_a_version_that_fails_after_all_services_have_it_is_left_without_a_bake(cluster):
    at = cluster("static,outside", "chain@0+5 pace@0+120 bad:hangs@0+1200")
    deploys(at, "a voter of the new version has failed")
    at.wait(60)
    at.run(0, "rollback --yes")
    assert at.revisions() == OLD


def test_a_tool_may_wait_for_the_guard_after_each_service(cluster, monkeypatch):
    at = cluster("static")
    revision = at.world.register(FIRST)

    def run(words, **_):
        at.world.service.update(words[0], revision)
        return SimpleNamespace(returncode=0)

    monkeypatch.setattr(wait, "subprocess", SimpleNamespace(run=run))
    for name in at.world.service.counts:
        at.run(0, f"wait {name}")
    assert at.revisions() == NEW
    assert at.world.hub.now - at.world.began < 600


def test_a_script_takes_a_bad_version_to_no_second_service_until_the_operator_resumes(cluster):
    at = cluster("static,outside", "bad:crashes@0")
    revision = at.world.register(FIRST)
    for name, subject in (("node-1", "rolled back"), ("node-2", "held")):
        at.world.service.update(name, revision)
        until_told(at, subject)
    assert untouched(at) == 2
    assert "was stopped in node-1" in at.message("held")
    at.until_ended()
    at.world.service.bad.clear()
    at.run(0, "resume --yes")
    assert sorted(at.revisions()) == ["11", "11", "12"]


def test_a_script_cannot_spread_a_stopped_version_to_another_service(cluster):
    at = cluster("static,outside", "chain@0+200")
    deploys(at, "started")
    at.wait(60)
    at.run(3, "stop")
    until_told(at, "held")
    assert at.revisions() == OLD


def test_a_script_cannot_spread_a_held_version_to_a_second_service(cluster):
    at = cluster("static,outside,hold", "chain@0+60 bad:alarm@0")
    deploys(at, "held")
    until_told(at, "held")
    assert untouched(at) == 2
    strike(at, "update@0")
    until_told(at, "deployed")


def test_a_canary_that_has_failed_is_not_promoted(cluster):
    at = cluster("static,outside", "chain@0+900 bad:voter@0+720")
    deploys(at, "held")
    assert untouched(at) == 2
    assert "was stopped in node-1" in at.message("held")
    at.until_ended()
    at.run(3, "stop")
    assert at.revisions() == OLD


def test_an_earlier_restart_of_one_node_is_no_bake_for_the_others(cluster):
    at = cluster("static,outside", "restart@0 chain@0+5#1")
    deploys(at, "deployed in part")
    at.wait(600)
    strike(at, "secret@0+9000#3")
    for name in ("node-2", "node-3"):
        at.world.service.update(name, FIRST_REVISION)
    until_told(at, "held")
    assert len(voters(at)) == 2


def test_a_second_try_begins_where_the_first_has_failed(cluster):
    at = cluster("static,outside", "bad:crashes@0")
    revision = at.world.register(FIRST)
    at.world.service.update("node-3", revision)
    until_told(at, "rolled back")
    at.world.update_all(revision)
    until_told(at, "rolled back")
    assert untouched(at) == 2


def test_a_node_that_is_left_behind_is_named_and_may_follow_later(cluster):
    at = cluster("static,outside", "chain@0+5#2")
    deploys(at, "deployed in part")
    at.wait(2 * HOUR)
    assert "has not updated node-3" in at.message("deployed in part")
    assert untouched(at) == 1
    assert "has not been deployed to node-3" in at.run(0, "status")
    at.world.service.update("node-3", at.world.new)
    until_told(at, "deployed")
    at.run(0, "rollback --yes")
    assert at.revisions() == OLD


def test_rollback_restarts_no_node_that_was_left_behind(cluster):
    at = cluster("static,outside", "chain@0+5#1")
    deploys(at, "deployed in part")
    assert "node-2 and node-3 will not be restarted" in at.run(0, "rollback --yes")
    assert (at.revisions(), untouched(at)) == (OLD, 2)


@BOTH
def test_a_secret_that_is_mended_at_the_third_try_is_deployed(cluster, shape):
    at = cluster(f"{shape},outside", "restart@0 secret@0+9000#3")
    for _ in range(2):
        deploys(at, "held")
        at.wait(120)
    at.world.service.of_moment = ""
    deploys(at, "deployed")
    assert [at.world.service.flaws[task] for task in voters(at)] == [""] * 3


def test_a_failing_node_that_ecs_replaces_at_once_belongs_to_the_next_deployment(cluster):
    at = cluster("static,outside", "restart@0 secret@0+9000#2")
    deploys(at, "held")
    at.until(lambda: len(at.world.service.tasks) == 2)
    at.world.service.update("node-2", FIRST_REVISION)
    at.wait(5)
    for name in ("node-1", "node-3"):
        at.world.service.update(name, FIRST_REVISION)
    at.wait(300)
    assert (sum(one.startswith("held") for one in subjects(at)), untouched(at)) == (2, 2)


def test_a_fix_in_turn_does_not_forget_that_the_version_before_has_failed(cluster):
    at = cluster("static,outside")
    deploys(at, "deployed")
    at.world.service._crash(voters(at)[0])
    until_told(at, "a voter of the new version has failed")
    at.world.service.update("node-1", FIRST_REVISION)
    until_told(at, "deployed in part")
    at.world.service.update("node-2", FIRST_REVISION)
    until_told(at, "started")
    strike(at, "alarm@0+60")
    until_told(at, "held")
    assert at.world.service.primaries["node-1"].revision == FIRST_REVISION


# Only evidence condemns


@pytest.mark.parametrize("shape", ["static", "double", "each-joining"])
def test_a_deployment_outlasts_a_zone_without_capacity(cluster, shape):
    at = cluster(f"{shape},outside", "zone@0+1200#2")
    assert deploys(at, "deployed") > 1200
    assert "has been blocked by the" in at.message("waits")


def test_nobody_is_advised_to_stop_a_version_for_a_zone(cluster):
    at = cluster("static,declared,outside")
    until_it_bakes(at)
    strike(at, "zone@0+2000")
    until_told(at, "waits")
    assert at.json(0, "status")["nextCommand"] != "quorumshift stop"


def test_a_release_under_the_same_tag_is_no_rollback_of_a_restart(cluster):
    at = cluster("static,outside,tagged", "restart@0")
    deploys(at, "started")
    at.wait(60)
    strike(at, "update@0")
    until_told(at, "deployed")
    assert (subjects(at)[1].partition(" ")[0], at.revisions()) == ("superseded", NEW)


def test_a_change_that_may_be_why_no_task_is_placed_is_rolled_back(cluster):
    at = cluster("double,outside")
    describe_with(at, lambda found: found.update(memory=found["taskDefinitionArn"][-2:]))
    at.world.service.no_room.add("sample")
    deploys(at, "rolled back")
    assert untouched(at) == 3


def test_a_failed_snapshot_holds_every_node_and_is_tried_again(cluster):
    at = cluster("static,outside", "save@0+600")
    deploys(at, "waits for a snapshot")
    at.wait(500)
    assert untouched(at) == 3
    assert "snapshot" in at.json(0, "status")["next"]
    until_told(at, "deployed")
    assert at.world.bucket.saved == [0]


def test_the_operator_may_go_on_without_a_snapshot(cluster):
    at = cluster("static,outside,unbaked", "save@0+9000")
    deploys(at, "waits for a snapshot")
    at.run(0, "resume --skip snapshot --yes")
    until_told(at, "deployed")
    assert at.world.bucket.saved == []


def test_a_refused_switchover_is_reported_and_tried_again(cluster, monkeypatch):
    def refuse(*_):
        raise ChangeRefused("no candidate")

    at = cluster("static,outside,unbaked")
    with monkeypatch.context() as patch:
        patch.setattr(at.world.raft, "transfer", refuse)
        deploys(at, "waits")
    assert "no candidate. The deployment has been blocked by the step-refused rule" in at.message(
        "waits"
    )
    until_told(at, "deployed")


def test_lag_that_an_old_node_shares_does_not_count(cluster, monkeypatch):
    at = cluster("static,declared,outside")
    until_it_bakes(at)
    state = at.world.server.state

    def lagging(*asked):
        return (found := state(*asked)) | {"ready": found["leads"]}

    for _ in range(2):
        with monkeypatch.context() as patch:
            patch.setattr(at.world.server, "state", lagging)
            at.wait(90)
        at.wait(30)
    at.until_ended()
    assert subjects(at)[-1] == "deployed"


@pytest.mark.parametrize(("lacking", "subject"), [("11", "deployed"), ("12", "rolled back")])
def test_only_the_new_revision_must_fit(cluster, lacking, subject):
    at = cluster("static,outside,unbaked")
    describe_with(
        at, lambda found: found["taskDefinitionArn"].endswith(lacking) and found.pop("volumes")
    )
    deploys(at, subject)
    assert lacking not in at.revisions()


@pytest.mark.parametrize("flaw", ["bad:voter", "bad:hangs"])
def test_a_version_that_only_waits_in_a_hold_is_still_judged(cluster, monkeypatch, flaw):
    at = cluster("static,outside,asks", f"{flaw}@0+60")
    with monkeypatch.context() as patch:
        for name, value in replace(at.world.settings, deadline_minutes=10).environment().items():
            patch.setenv(name, value)
        deploys(at, "held")
    assert "it was never approved" in at.message("held")
    strike(at, "task@0")
    at.wait(900)
    assert (at.revisions(), len(voters(at))) == (OLD, 3)


def test_a_broken_node_does_not_wait_for_the_bake(cluster):
    at = cluster("static,outside")
    until_it_bakes(at)
    at.wait(30)
    hang(at, broken := voters(at, ":11")[0])
    at.wait(150)
    assert (broken.running, len(voters(at)), untouched(at)) == (False, 3, 1)


# Undo what changed, once, and check it


def groups(at):
    return [at.world.service.security_groups[task.set] for task in voters(at)]


@BOTH
def test_a_security_group_goes_back(cluster, shape):
    at = cluster(f"{shape},outside", "regroup@0 bad:hangs@0+60")
    deploys(at, "rolled back")
    assert (groups(at), untouched(at)) == ([FIRST_GROUP] * 3, 2)


@BOTH
def test_the_rollback_command_restores_the_security_group(cluster, shape):
    at = cluster(f"{shape},outside,unbaked", "regroup@0")
    deploys(at, "deployed")
    at.run(0, "rollback --yes")
    assert groups(at) == [FIRST_GROUP] * 3


@BOTH
def test_with_nothing_to_undo_it_stops_soon_and_says_where_to_look(cluster, shape):
    at = cluster(f"{shape},outside", "restart@0 secret@0+9000")
    assert deploys(at, "held") < 300
    assert untouched(at) >= 2
    assert WHERE in at.json(0, "status")["next"]


def test_status_says_where_to_look_if_the_rollback_of_a_held_deployment_fails(cluster):
    at = cluster("static,outside,hold", "secret@0+9000")
    deploys(at, "held")
    at.until_ended()
    at.run(1, "stop")
    assert WHERE in at.json(0, "status")["next"]


def test_a_stopped_hold_does_not_come_back_through_its_tag(cluster):
    at = cluster("static,outside,tagged,anew,hold", "bad:alarm@0")
    deploys(at, "held")
    at.until_ended()
    at.run(3, "stop")
    assert {at.world.service.digest(task.set) for task in voters(at)} == {DIGEST}


def test_a_hold_is_withdrawn_before_its_locks_end_and_can_be_resumed(cluster):
    at = cluster("static,outside,one-way", "expire@0")
    until_it_bakes(at)
    strike(at, "alarm@0+60")
    at.wait(2 * HOUR)
    assert (untouched(at), len(at.world.watcher.locked())) == (2, 3)
    assert "was withdrawn from node-1 and node-3" in at.message("cleaned up")
    at.run(0, "resume --yes")
    assert at.revisions() == NEW


@pytest.mark.parametrize("shape", [*SHAPES, *JOINING, *(f"{one},declared" for one in POOLS)])
def test_no_wait_outlasts_its_locks(cluster, shape):
    at = cluster(f"{shape},outside,asks", "expire@0")
    at.world.deploy_as_team()
    at.wait(2 * HOUR)
    assert (untouched(at), len(at.world.watcher.locked())) == (3, 3)
    assert at.json(0, "status")["nextCommand"] == "quorumshift resume"
    at.run(0, "resume --yes --no-wait")
    until_told(at, "waits for your approval")
    assert {one.revision for one in at.world.service.primaries.values()} == {at.world.new}


def test_what_was_withdrawn_in_a_long_freeze_goes_on_by_itself(monkeypatch):
    monkeypatch.setattr("tests.crash.world.LONGEST_SECONDS", 120_000)
    world = RollingWorld(read("closed@0+108000", KINDS), engine="rolling:static,outside,stingy")
    world.watcher.at_rest = lambda: world.hub.now - world.began > 110_000
    world.run()
    assert not world.watcher.is_lost
    assert any("was withdrawn from" in " ".join(text.split()) for _, _, text in world.aws.messages)
    assert {task.set.revision for task in world.service.tasks} == {world.new}


def test_a_revision_of_ours_is_named(cluster):
    at = cluster("static,tagged,unbaked")
    at.world.aws.source.revisions[FIRST_REVISION] = "coreos/etcd:v3.5.30"
    at.run(0, "replace node-2 --yes")
    assert "registered a copy of your task definition for node-2" in at.message("deployed")


def test_a_field_that_a_newer_botocore_shows_is_no_change(cluster):
    at = cluster("static,outside", "bad:voter@0+20")
    at.wait(700)
    describe_with(at, lambda found: found.update(enableFaultInjection=False))
    tasks.wiring.wiring.cache_clear()
    deploys(at, "rolled back")
    assert (len(at.world.updates), at.revisions()) == (1, OLD)
