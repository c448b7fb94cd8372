"""What the guard does when the version is bad, nodes are down, and nobody reads the messages."""

from __future__ import annotations

import re
from collections import Counter
from dataclasses import replace

import pytest

from quorumshift.domain.rules import Phase, ReplacementReason, Rule
from tests.adapters.aws.api import refusal
from tests.crash.faults import Fault
from tests.crash.rolling.scheduler import JOINING, SHAPES
from tests.crash.service import LOST
from tests.docs.blocks import ROOT
from tests.engines.rolling.scenarios import (
    BOTH,
    DEPLOY,
    HOUR,
    NEW,
    OLD,
    change_reports,
    cluster,
    followers,
    hang,
    node,
    subjects,
    until_it_bakes,
    voters,
)
from tests.report.recorded import told
from tests.report.screens import drawn, seen

__all__ = ["cluster"]

pytestmark = pytest.mark.extended


def test_a_node_whose_data_has_no_other_place_goes_last(cluster):
    at = cluster("joining")
    first = min(followers(at), key=lambda task: task.address)
    stays = node(at, first).raft_id
    change_reports(at, lambda report: replace(report, cannot_leave=report.raft_id == stays))
    at.somebody_deploys()
    at.until(lambda: len(voters(at, ":11")) == 1)
    assert voters(at, ":11") == [first]


# The bake


@pytest.mark.parametrize("shape", ["double", "static", "joining"])
def test_the_first_node_leads_for_five_minutes_while_the_old_ones_are_a_quorum(cluster, shape):
    at = cluster(shape)
    first, began = until_it_bakes(at), at.world.hub.now
    at.wait(40)  # a poll has ended since it took the leadership
    progress = at.json(0, "status")["execution"]["nodeByNode"]
    assert (progress["phase"], progress["rule"]) == ("baking", "baking")
    assert {(one["due"], one["rule"]) for one in progress["due"]} == {("outdated", "baking")}
    assert "phase baking now baking: " in at.run(0, "status")
    assert re.search(r"baking: \S+ is baking .* waits \S+ \(baking\)", at.run(0, "plan"))
    at.wait(240)
    assert at.world.cluster.leader == node(at, first).raft_id
    assert 2 * len(voters(at, ":11")) > len(at.world.cluster.voters())
    at.until_ended()
    assert at.revisions() == NEW
    assert at.world.hub.now - began > 300
    assert [one.operation for one in at.world.calls.made].count("transfer") == 1


def test_a_newer_node_does_not_lead_first_if_its_makers_forbid_it(cluster, monkeypatch):
    at = cluster("static")
    forbids = replace(at.world.raft.dialect, newer_may_lead=False)
    monkeypatch.setattr("quorumshift.wiring.Wiring.dialect", forbids)
    first = until_it_bakes(at)
    at.wait(200)
    assert at.world.cluster.leader != node(at, first).raft_id


@pytest.mark.parametrize(
    ("line", "bakes"), [("rollback", 1), ("rollback --no-bake", 0), ("replace node-2", 1)]
)
def test_a_rollback_and_a_replacement_bake_too(cluster, line, bakes):
    at = cluster("static", "earlier@0")
    at.run(0, f"{line} --yes")
    assert (at.world.hub.now - at.world.began) // 300 == bakes


def test_the_bake_counts_against_no_timeout(cluster, monkeypatch):
    at = cluster("double")
    short = replace(at.world.settings, node_minutes=1, deadline_minutes=3, node_bake_seconds=900)
    for name, value in short.environment().items():
        monkeypatch.setenv(name, value)
    at.somebody_deploys()
    at.until_ended()
    monkeypatch.undo()
    assert (subjects(at)[-1], at.revisions()) == ("deployed", NEW)


def elect(at):
    """The leader steps down, and another voter wins at once."""
    raft = at.world.cluster
    able = [one.raft_id for one in raft.voters() if one.up and one.applied == len(raft.log)]
    raft.term += 1
    raft.leader = able[raft.term % len(able)]


@BOTH
@pytest.mark.parametrize("seconds", [4, 100])
def test_a_version_that_causes_elections_is_rolled_back(cluster, shape, seconds):
    """So does a leader that its task restarts after each crash."""
    at = cluster(shape)
    first = until_it_bakes(at)

    def disturb():
        if first in voters(at):
            elect(at)
            at.world.hub.after(seconds, disturb)

    at.world.hub.after(seconds, disturb)
    at.until_ended()
    assert (subjects(at)[-1].partition(" (")[0], at.revisions()) == ("rolled back", OLD)


def test_one_election_only_begins_the_bake_again(cluster):
    at = cluster("double")
    until_it_bakes(at)
    at.wait(200)
    elect(at)
    at.wait(250)
    assert len(voters(at, ":12")) == 1
    at.until_ended()
    assert at.revisions() == NEW


@BOTH
def test_the_clusters_own_alarm_counts_against_the_version_unless_it_was_there(cluster, shape):
    at = cluster(shape)
    first = until_it_bakes(at)
    node(at, first).full = True
    at.until_ended()
    assert "the cluster raised an alarm" in at.message("rolled back (ClusterInDanger)")
    change_reports(at, lambda report: replace(report, alarms=("alarm NOSPACE",)))
    at.world.update_all(at.world.register("with a larger quota"))
    at.wait(20)
    at.until_ended()
    assert at.revisions() == ["13"] * 3


@pytest.mark.parametrize("shape", ["one-more", "static"])
def test_a_rollback_replaces_the_new_node_first(cluster, shape):
    at = cluster(shape)
    first = until_it_bakes(at)
    at.wait(20)
    assert at.world.cluster.leader == node(at, first).raft_id
    old = voters(at, ":11")
    at.run(0, "stop --no-wait")
    at.until(lambda: any(one not in voters(at) for one in (first, *old)))
    assert first not in voters(at)


# Holds


@pytest.mark.parametrize("shape", ["static", "each-stop-first", "stop-first"])
def test_the_message_of_a_hold_says_what_is_down_now(cluster, shape):
    at = cluster(f"{shape},hold", "bad:crashes@0")
    at.somebody_deploys()
    at.until_ended()
    said = at.message("held")
    assert "2 of 3 voters healthy (2 required)" in said
    assert ("node-2" in said) is (shape != "stop-first")
    assert "3 of 3" not in said
    assert at.json(1, "watch")["nodeByNode"]["phase"] == "held"


def test_the_picture_of_a_hold_and_of_its_rollback_has_the_guards_words(cluster):
    def picture():
        return drawn(seen(told(*at.last_execution())), width=70)

    at = cluster("static,hold", "bad:crashes@0")
    at.somebody_deploys()
    at.until_ended()
    assert "2 of 3 voters healthy (2 required)" in picture()
    assert "…" not in picture().splitlines()[0], "a name that does not fit is left out"
    at.run(0, "stop --no-wait")
    at.wait(5)
    at.until_ended()
    assert "restored  3 voters" in picture()


@pytest.mark.parametrize("shape", ["double", "each"])
def test_a_hold_removes_a_lost_voter_reports_that_and_gives_the_bad_version_no_vote(cluster, shape):
    at = cluster(f"{shape},hold", "bad:alarm@0")
    at.somebody_deploys()
    at.until_ended()
    bad = len(voters(at, ":12"))
    at.world.service.end(followers(at)[0], LOST)
    at.wait(610)
    assert (len(at.world.cluster.voters()), len(voters(at, ":12"))) == (2, bad)
    assert "2 of 3 voters healthy" in at.message("is not healthy")


def test_a_hold_repairs_what_the_old_version_can_repair(cluster):
    at = cluster("each,hold", "bad:crashes@0")
    at.world.service.update("node-2", at.world.register("one"))
    at.until(lambda: "held: node-2 failed (DeploymentHeld)" in subjects(at))
    at.world.service.end(at.world.service.of("node-3")[0], LOST)
    at.wait(60)
    assert len(at.world.watcher.locked()) == len(voters(at, ":11")) == 3


@pytest.mark.slow
def test_a_hold_removes_the_dead_voters_of_a_version_that_votes_by_itself(cluster):
    at = cluster("each-joining,hold", "bad:voter@0+5")
    at.somebody_deploys()
    at.until_ended()
    at.wait(5)
    at.world.is_deaf = True
    at.wait(1800)
    assert at.world.service.failed.total() > 50


def test_doctor_and_status_say_what_a_hold_risks(cluster):
    assert "roll_back_others = true" in cluster("double,older").json(0, "status")["risk"]


# Locks


@pytest.mark.parametrize("shape", ["double", "static"])
def test_a_hold_is_rolled_back_before_ecs_lets_its_locks_run_out(cluster, shape):
    at = cluster(f"{shape},older,stingy", "bad:alarm@0")
    at.somebody_deploys()
    at.until_ended()
    for _ in range(5):
        at.wait(4 * HOUR - 1)
    assert "12" in at.revisions()
    for _ in range(2):
        at.wait(3 * HOUR)
    assert "was held, and is now rolling back because ECS is not renewing" in at.message(
        "cleaned up"
    )
    assert subjects(at)[-2:] == ["restored", "the guard works again"]
    assert subjects(at).count("the hold has ended") == 1
    assert at.revisions() == OLD


def test_a_file_that_forbids_the_rollback_gets_a_warning_every_hour(cluster):
    at = cluster("double,hold,stingy", "bad:alarm@0")
    at.somebody_deploys()
    at.until_ended()
    for _ in range(9):
        at.wait(3 * HOUR)
    warnings = [text for _, _, text in at.world.aws.messages if "will stop that voter" in text]
    assert len(warnings) in (3, 4)
    assert "12" in at.revisions()


def delete(at, gone):
    ecs = at.world.aws.operations["ecs"]
    describe, listing = ecs["describe_services"], ecs["list_tasks"]

    def listed(**given):
        if given["serviceName"] == gone:
            raise refusal("ServiceNotFoundException")
        return listing(**given)

    ecs["describe_services"] = lambda services, **more: describe(
        services=[one for one in services if one != gone], **more
    )
    ecs["list_tasks"] = listed
    at.world.service.counts[gone] = 0


def shortest_lock(at):
    return min(task.locked_until for task in voters(at)) - at.world.hub.now


@pytest.mark.parametrize("shape", ["static", "each-stop-first"])
def test_a_service_that_is_gone_is_reported_and_the_others_stay_locked(cluster, shape):
    at = cluster(shape)
    delete(at, "node-3")
    at.world.service.end(at.world.service.of("node-3")[0], LOST)
    at.wait(1200)
    assert "ECS service node-3 no longer exists" in at.message("not guarded")
    for _ in range(5):
        at.wait(3 * HOUR)
    assert shortest_lock(at) > 35 * HOUR


def test_the_only_service_is_reported_as_gone_once_it_was_guarded(cluster):
    at = cluster("double")
    at.wait(610)
    delete(at, "sample")
    at.wait(1200)
    assert "ECS service sample no longer exists" in at.message("not guarded")


@pytest.mark.parametrize("broken", ["logs get_log_events", "ecs describe_services"])
def test_nothing_that_fails_to_be_read_stops_the_renewal(cluster, broken):
    at, (api, operation) = cluster("static"), broken.split()

    def denied(**_):
        raise refusal("AccessDeniedException")

    at.world.aws.operations[api][operation] = denied
    for _ in range(5):
        at.wait(3 * HOUR)
    assert shortest_lock(at) > 35 * HOUR


@pytest.mark.parametrize("shape", ["static", "stop-first", "each-stop-first", "each-joining"])
@pytest.mark.parametrize("order", [1, -1])
def test_a_follower_that_lags_keeps_its_lock_while_the_quorum_needs_it(cluster, shape, order):
    at = cluster(shape)
    lagging, hung = followers(at)[::order]
    behind = node(at, lagging).raft_id
    hang(at, hung)
    change_reports(at, lambda one: replace(one, last_index=0) if one.raft_id == behind else one)
    at.somebody_deploys()
    until = at.world.hub.now + 120
    at.until(lambda: not lagging.locked(at.world.hub.now) or at.world.hub.now > until)
    assert not hung.locked(at.world.hub.now)
    assert lagging.locked(at.world.hub.now) or len(voters(at)) == 3


# Which cluster is guarded


def test_twins_are_rolled_back_at_safe_percentages(cluster):
    at = cluster("static")
    at.world.deeds.do(Fault("twins", 0))
    at.wait(20)
    at.until_ended()
    assert (subjects(at)[-1].partition(" (")[0], at.revisions()) == ("rolled back", OLD)
    assert set(at.world.service.percent.values()) == {(0, 100)}


def test_twins_that_already_run_are_rolled_back_at_once(cluster, monkeypatch):
    """Until then clients may write to them."""
    at = cluster("static")
    with monkeypatch.context() as without_events:
        without_events.setattr(at.world.functions, "send", lambda *_: None)
        at.world.deeds.do(Fault("twins", 0))
        at.wait(120)
    at.until(lambda: "rolling back (TwinsStarted)" in subjects(at))
    times = dict(zip(subjects(at), (sent[0] for sent in at.world.aws.messages), strict=True))
    assert times["rolling back (TwinsStarted)"] - times["started"] < 20
    at.until_ended()


@pytest.mark.parametrize("percent", [(100, 200), (0, 100)])
def test_held_twins_cannot_be_resumed_and_stop_sets_the_percentages(cluster, percent):
    at = cluster("static,older")
    at.world.deeds.do(Fault("twins", 0))
    at.wait(60)
    at.until_ended()
    at.world.service.percent = dict.fromkeys(at.world.service.percent, percent)
    assert "could form a separate, empty cluster" in at.run(4, "resume --yes")
    assert at.json(0, "status")["cluster"]["decision"] == "abort"
    assert "Restored" in at.run(3, "stop")
    assert (set(at.world.service.percent.values()), at.revisions()) == ({(0, 100)}, OLD)


OTHERS = {
    "the cluster ID is two instead of one": lambda report: replace(report, cluster="two"),
    "its log is shorter": lambda report: replace(report, last_index=5, applied_index=5),
}


@BOTH
@pytest.mark.parametrize("why", OTHERS)
def test_another_cluster_is_not_taken_for_the_guarded_one_until_it_is_accepted(cluster, shape, why):
    at = cluster(shape)
    change_reports(at, lambda report: replace(report, cluster="one"))
    at.wait(610)
    change_reports(at, OTHERS[why])
    at.wait(640)
    for said in (at.message("not guarded"), at.run(4, "verify"), at.run(4, DEPLOY)):
        assert f"is not the one that the guard was protecting: {why}" in said
    at.run(0, "resume --accept-cluster --yes")
    at.wait(5)
    assert "Healthy" in at.run(0, "verify")


def test_no_task_is_released_for_another_cluster(cluster):
    at = cluster("double")
    at.wait(610)
    change_reports(at, OTHERS["its log is shorter"])
    old = voters(at)
    at.somebody_deploys()
    at.wait(120)
    assert "is not the one that the guard was protecting" in at.message(
        "rolling back (ClusterUnsupported)"
    )
    assert all(task.locked(at.world.hub.now) for task in old)


def test_a_record_that_cannot_be_read_is_reported(cluster):
    at = cluster("double")
    at.run(0, DEPLOY)
    at.world.aws.tables.items["state"]["value"] = {"S": '{"record": {"id": 7}}'}
    at.wait(1000)
    for said in (at.message("not guarded"), at.run(0, "status")):
        assert "cannot parse item state in the guard's DynamoDB table (" in said
        assert "id: expected str" in said
    del at.world.aws.tables.items["state"]  # as they advise
    at.run(0, "rollback --yes")
    assert at.revisions() == OLD


# Zones, and the truth


@pytest.mark.parametrize("shape", ["double", "one-more"])
@pytest.mark.parametrize("order", ["abc", "bca", "cab"])
def test_a_new_voter_takes_the_place_of_the_old_one_in_its_zone(cluster, shape, order):
    at = cluster(shape)
    zones, describe = dict(zip(at.world.service.tasks, "abc", strict=True)), at.world.aws._task

    def zone(task):
        taken = Counter(zones.get(one) for one in task.set.tasks)
        return zones.setdefault(task, min(order, key=taken.__getitem__))

    at.world.aws._task = lambda task: {**describe(task), "availabilityZone": zone(task)}
    until_it_bakes(at)
    assert sorted(map(zone, voters(at))) == ["a", "b", "c"]


@pytest.mark.parametrize("shape", ["double", "static", "each"])
def test_a_voter_that_stays_dead_is_reported_within_twenty_minutes(cluster, shape):
    at = cluster(shape)
    at.wait(5)
    hung = followers(at)[0]
    hang(at, hung)
    at.wait(1200)
    assert (hung.address if shape == "double" else hung.set.group) in at.message("is not healthy")
    node(at, hung).up = True
    at.wait(600)
    assert subjects(at) == ["the Raft cluster is not healthy", "the Raft cluster is healthy again"]


@pytest.mark.parametrize("shape", SHAPES | JOINING)
def test_at_rest_a_lost_voter_is_replaced_and_locked(cluster, shape):
    at = cluster(shape)
    at.world.service.end(voters(at)[0], LOST)
    at.wait(60)
    assert len(at.world.watcher.locked()) == len(at.world.cluster.voters()) == 3
    assert [one.status for one in at.world.machines.all.values()] == ["SUCCEEDED"]
    assert subjects(at) == []


@pytest.mark.parametrize("shape", ["double", "joining"])
def test_the_votes_follow_a_scale_out_and_a_scale_in(cluster, shape):
    at = cluster(shape)
    for count in (5, 3):
        at.world.service.scale(count)
        at.wait(700)
        assert len(at.world.watcher.locked()) == len(at.world.service.tasks) == count
        assert len(at.world.cluster.voters()) == count


def test_a_deployment_that_ecs_has_given_up_is_not_called_deployed_or_gone_back_to(cluster):
    at = cluster("double,deaf")
    at.world.update_all(at.world.register("one"))
    at.wait(8)
    at.world.service.roll_back("sample")
    at.world.functions.send("Reconcile", {"source": "aws.ecs"})
    at.wait(5)
    at.until_ended()
    assert (subjects(at)[-1], at.revisions()) == ("restored", OLD)
    assert "sample:12" not in at.run(2, "rollback --dry-run")


def test_the_manual_explains_each_rule_reason_and_phase_by_its_name():
    page = (ROOT / "docs" / "reference" / "guard.md").read_text(encoding="utf-8")
    assert [one for one in (*Rule, *ReplacementReason, *Phase) if f"`{one}`" not in page] == []
