"""Tests the guard with bad versions, failed nodes and unattended holds, in the simulation.

Setups (see ``packages/guard/guard_tests/crash/world.py``): ``static`` (one service per node at
0/100, static membership), ``double`` (one service at 100/200), ``one-more`` (one service at
100/134),
``stop-first`` (one service at 66/100), ``each`` (one service per node at 100/200),
``each-stop-first`` (one service per node at 0/100, managed membership), ``joining`` (one service
whose new nodes vote automatically), ``each-joining`` (one service per node, and new nodes vote
automatically), ``deaf`` (ECS events are lost), ``hold`` (a failed deployment is held), ``older``
(``roll_back_others`` is unset, so a failed deployment is held) and ``stingy`` (ECS doesn't renew
outdated tasks' locks). ``BOTH_SHAPES`` is the first two. Faults include ``bad:voter@0+N`` (new
voters crash after N seconds) and ``twins`` (a deployment at 100/200, which starts twins). The
faults ``bad:crashes@0`` and ``bad:alarm@0`` make the new version crash or fire an alarm. Revision
11 is the old one, and new ones start at 12. The first argument of ``run`` and ``json`` is the
expected exit code (1: failed or held, 2: invalid usage, 3: rolled back, 4: refused or unhealthy).

A bake takes 300 seconds. Locks last 48 hours and are renewed after 12, so a renewed lock always has
over 35 hours left. If renewal fails, the guard reacts after 24 hours. In ``world``, ``deeds``
injects faults, ``hub`` is the clock, and ``service`` is ECS. ``task.set.group`` is a task's
service. ``message(TEXT)`` is the last notification with TEXT in its subject. The periodic
reconciler runs every 600 seconds.
"""

import re
from collections import Counter
from dataclasses import replace

import pytest

from guard_tests.crash.scheduler import JOINING, SHAPES
from guard_tests.simulations.scenarios import (
    BOTH_SHAPES,
    DEPLOY,
    HOUR,
    NEW,
    OLD,
    change_reports,
    cluster,
    deploy_until_baking,
    get_node,
    hang_task,
    list_old_followers,
    list_subjects,
    list_voters,
)
from quorumshift.domain.rules import Phase, ReplacementReason, Rule
from tests.adapters.aws.api import make_client_error
from tests.crash.faults import Fault
from tests.crash.service import LOST
from tests.docs.blocks import ROOT
from tests.report.recorded import replay_events
from tests.report.screens import build_latest_scene, render_screen

__all__ = ["cluster"]

pytestmark = pytest.mark.extended


def test_node_whose_data_cannot_move_is_replaced_last(cluster):
    cli = cluster("joining")
    first = min(list_old_followers(cli), key=lambda task: task.address)
    stays = get_node(cli, first).raft_id
    change_reports(cli, lambda report: replace(report, cannot_leave=report.raft_id == stays))
    cli.somebody_deploys()
    cli.until(lambda: len(list_voters(cli, ":11")) == 1)
    assert list_voters(cli, ":11") == [first]


# The bake


@pytest.mark.parametrize("shape", ["double", "static", "joining"])
def test_canary_leads_during_the_bake_while_the_old_voters_form_a_quorum(cluster, shape):
    cli = cluster(shape)
    first, began = deploy_until_baking(cli), cli.world.hub.now
    cli.wait(40)  # a poll has ended since it took the leadership
    progress = cli.json(0, "status")["execution"]["nodeByNode"]
    assert (progress["phase"], progress["rule"]) == ("baking", "baking")
    assert {(one["due"], one["rule"]) for one in progress["due"]} == {("outdated", "baking")}
    assert "phase baking now baking: " in cli.run(0, "status")
    assert re.search(r"baking: \S+ is baking .* waits \S+ \(baking\)", cli.run(0, "plan"))
    cli.wait(240)
    assert cli.world.cluster.leader == get_node(cli, first).raft_id
    assert 2 * len(list_voters(cli, ":11")) > len(cli.world.cluster.voters())
    cli.until_ended()
    assert cli.revisions() == NEW
    assert cli.world.hub.now - began > 300
    # The leadership moved only once, to the canary.
    assert [one.operation for one in cli.world.calls.made].count("transfer") == 1


def test_canary_is_not_made_leader_if_the_dialect_forbids_a_newer_leader(cluster, monkeypatch):
    cli = cluster("static")
    forbids = replace(cli.world.raft.dialect, newer_may_lead=False)
    monkeypatch.setattr("quorumshift.wiring.Wiring.dialect", forbids)
    first = deploy_until_baking(cli)
    cli.wait(200)
    assert cli.world.cluster.leader != get_node(cli, first).raft_id


@pytest.mark.parametrize(
    ("line", "bakes"), [("rollback", 1), ("rollback --no-bake", 0), ("replace node-2", 1)]
)
def test_rollback_and_replace_bake_unless_no_bake_is_passed(cluster, line, bakes):
    """``earlier@0`` provides an earlier good version. A bake takes 300 seconds."""
    cli = cluster("static", "earlier@0")
    cli.run(0, f"{line} --yes")
    assert (cli.world.hub.now - cli.world.began) // 300 == bakes


def test_bake_time_does_not_count_toward_the_node_or_deployment_timeout(cluster, monkeypatch):
    cli = cluster("double")
    short = replace(cli.world.settings, node_minutes=1, deadline_minutes=3, node_bake_seconds=900)
    for name, value in short.environment().items():
        monkeypatch.setenv(name, value)
    cli.somebody_deploys()
    cli.until_ended()
    monkeypatch.undo()
    assert (list_subjects(cli)[-1], cli.revisions()) == ("deployed", NEW)


def force_election(cli):
    """The leader steps down, and another voter wins at once."""
    raft = cli.world.cluster
    candidates = [
        voter.raft_id for voter in raft.voters() if voter.up and voter.applied == len(raft.log)
    ]
    raft.term += 1
    raft.leader = candidates[raft.term % len(candidates)]


@BOTH_SHAPES
@pytest.mark.parametrize("seconds", [4, 100])
def test_a_version_that_causes_elections_is_rolled_back(cluster, shape, seconds):
    """A leader that crashes and restarts within its task has the same effect."""
    cli = cluster(shape)
    first = deploy_until_baking(cli)

    def disturb():
        if first in list_voters(cli):
            force_election(cli)
            cli.world.hub.after(seconds, disturb)

    cli.world.hub.after(seconds, disturb)
    cli.until_ended()
    assert (list_subjects(cli)[-1].partition(" (")[0], cli.revisions()) == ("rolled back", OLD)


def test_single_election_restarts_the_bake_without_a_rollback(cluster):
    cli = cluster("double")
    deploy_until_baking(cli)
    cli.wait(200)
    force_election(cli)
    cli.wait(250)
    assert len(list_voters(cli, ":12")) == 1
    cli.until_ended()
    assert cli.revisions() == NEW


@BOTH_SHAPES
def test_cluster_alarm_causes_a_rollback_unless_it_predates_the_deployment(cluster, shape):
    cli = cluster(shape)
    first = deploy_until_baking(cli)
    get_node(cli, first).full = True  # a full disk, which raises etcd's NOSPACE alarm
    cli.until_ended()
    assert "the cluster raised an alarm" in cli.message("rolled back (ClusterInDanger)")
    change_reports(cli, lambda report: replace(report, alarms=("alarm NOSPACE",)))
    cli.world.update_all(cli.world.register("with a larger quota"))
    cli.wait(20)
    cli.until_ended()
    assert cli.revisions() == ["13"] * 3


@pytest.mark.parametrize("shape", ["one-more", "static"])
def test_a_rollback_replaces_the_new_node_first(cluster, shape):
    cli = cluster(shape)
    first = deploy_until_baking(cli)
    cli.wait(20)
    assert cli.world.cluster.leader == get_node(cli, first).raft_id
    old = list_voters(cli, ":11")
    cli.run(0, "stop --no-wait")
    cli.until(lambda: any(one not in list_voters(cli) for one in (first, *old)))
    assert first not in list_voters(cli)


# Holds


@pytest.mark.parametrize("shape", ["static", "each-stop-first", "stop-first"])
def test_hold_notification_reports_the_current_voter_health(cluster, shape):
    cli = cluster(f"{shape},hold", "bad:crashes@0")
    cli.somebody_deploys()
    cli.until_ended()
    said = cli.message("held")
    assert "2 of 3 voters healthy (2 required)" in said
    # The canary is node-2, but a shared service's nodes aren't named after services.
    assert ("node-2" in said) is (shape != "stop-first")
    assert "3 of 3" not in said
    assert cli.json(1, "watch")["nodeByNode"]["phase"] == "held"


def test_live_view_shows_voter_health_for_a_hold_and_restored_after_its_rollback(cluster):
    def picture():
        return render_screen(build_latest_scene(replay_events(*cli.last_execution())), width=70)

    cli = cluster("static,hold", "bad:crashes@0")
    cli.somebody_deploys()
    cli.until_ended()
    assert "2 of 3 voters healthy (2 required)" in picture()
    assert "…" not in picture().splitlines()[0], "a name that does not fit is left out"
    cli.run(0, "stop --no-wait")
    cli.wait(5)
    cli.until_ended()
    assert "restored  3 voters" in picture()


@pytest.mark.parametrize("shape", ["double", "each"])
def test_lost_voter_is_removed_during_a_hold_without_promoting_the_bad_version(cluster, shape):
    cli = cluster(f"{shape},hold", "bad:alarm@0")
    cli.somebody_deploys()
    cli.until_ended()
    bad = len(list_voters(cli, ":12"))
    cli.world.service.end(list_old_followers(cli)[0], LOST)
    cli.wait(610)
    assert (len(cli.world.cluster.voters()), len(list_voters(cli, ":12"))) == (2, bad)
    assert "2 of 3 voters healthy" in cli.message("is not healthy")


def test_lost_node_of_an_unchanged_service_is_replaced_during_a_hold(cluster):
    cli = cluster("each,hold", "bad:crashes@0")
    cli.world.service.update("node-2", cli.world.register("one"))
    cli.until(lambda: "held: node-2 failed (DeploymentHeld)" in list_subjects(cli))
    cli.world.service.end(cli.world.service.of("node-3")[0], LOST)
    cli.wait(60)
    assert len(cli.world.watcher.locked()) == len(list_voters(cli, ":11")) == 3


@pytest.mark.slow
def test_quorum_survives_a_hold_whose_new_nodes_keep_joining_and_crashing(cluster):
    """Each new node becomes a voter automatically and crashes five seconds later, so the guard has
    to keep removing dead voters. The fixture checks the quorum."""
    cli = cluster("each-joining,hold", "bad:voter@0+5")
    cli.somebody_deploys()
    cli.until_ended()
    cli.wait(5)
    cli.world.is_deaf = True  # ECS events are lost from now on
    cli.wait(1800)
    assert cli.world.service.failed.total() > 50  # the number of crashed tasks


def test_status_recommends_roll_back_others_if_it_is_unset(cluster):
    assert "roll_back_others = true" in cluster("double,older").json(0, "status")["risk"]


# Locks


@pytest.mark.parametrize("shape", ["double", "static"])
def test_held_deployment_is_rolled_back_before_its_locks_expire(cluster, shape):
    """With ``stingy``, ECS doesn't renew the locks of outdated tasks."""
    cli = cluster(f"{shape},older,stingy", "bad:alarm@0")
    cli.somebody_deploys()
    cli.until_ended()
    for _ in range(5):
        cli.wait(4 * HOUR - 1)
    assert "12" in cli.revisions()
    for _ in range(2):
        cli.wait(3 * HOUR)
    assert "was held, and is now rolling back because ECS is not renewing" in cli.message(
        "cleaned up"
    )
    assert list_subjects(cli)[-2:] == ["restored", "the guard works again"]
    assert list_subjects(cli).count("the hold has ended") == 1
    assert cli.revisions() == OLD


def test_expiring_locks_cause_hourly_warnings_if_rollback_is_disabled(cluster):
    """With ``stingy``, ECS doesn't renew the locks of outdated tasks."""
    cli = cluster("double,hold,stingy", "bad:alarm@0")
    cli.somebody_deploys()
    cli.until_ended()
    for _ in range(9):
        cli.wait(3 * HOUR)
    warnings = [text for _, _, text in cli.world.aws.messages if "will stop that voter" in text]
    assert len(warnings) in (3, 4)  # one an hour, from hour 24 to hour 27
    assert "12" in cli.revisions()


def delete_service(cli, deleted_name):
    ecs = cli.world.aws.operations["ecs"]
    describe, listing = ecs["describe_services"], ecs["list_tasks"]

    def listed(**request):
        if request["serviceName"] == deleted_name:
            raise make_client_error("ServiceNotFoundException")
        return listing(**request)

    ecs["describe_services"] = lambda services, **more: describe(
        services=[name for name in services if name != deleted_name], **more
    )
    ecs["list_tasks"] = listed
    cli.world.service.counts[deleted_name] = 0


def get_shortest_lock_seconds(cli):
    return min(task.locked_until for task in list_voters(cli)) - cli.world.hub.now


@pytest.mark.parametrize("shape", ["static", "each-stop-first"])
def test_deleted_service_is_reported_and_the_other_voters_stay_locked(cluster, shape):
    cli = cluster(shape)
    delete_service(cli, "node-3")
    cli.world.service.end(cli.world.service.of("node-3")[0], LOST)
    cli.wait(1200)
    assert "ECS service node-3 no longer exists" in cli.message("not guarded")
    for _ in range(5):
        cli.wait(3 * HOUR)
    assert get_shortest_lock_seconds(cli) > 35 * HOUR


def test_deletion_of_the_only_guarded_service_is_reported(cluster):
    cli = cluster("double")
    cli.wait(610)
    delete_service(cli, "sample")
    cli.wait(1200)
    assert "ECS service sample no longer exists" in cli.message("not guarded")


@pytest.mark.parametrize("broken", ["logs get_log_events", "ecs describe_services"])
def test_locks_are_renewed_even_if_reading_logs_or_services_is_denied(cluster, broken):
    cli, (api, operation) = cluster("static"), broken.split()

    def denied(**_):
        raise make_client_error("AccessDeniedException")

    cli.world.aws.operations[api][operation] = denied
    for _ in range(5):
        cli.wait(3 * HOUR)
    assert get_shortest_lock_seconds(cli) > 35 * HOUR


@pytest.mark.parametrize("shape", ["static", "stop-first", "each-stop-first", "each-joining"])
@pytest.mark.parametrize("order", [1, -1])
def test_a_follower_that_lags_keeps_its_lock_while_the_quorum_needs_it(cluster, shape, order):
    cli = cluster(shape)
    lagging, hung = list_old_followers(cli)[::order]
    behind = get_node(cli, lagging).raft_id
    hang_task(cli, hung)
    change_reports(cli, lambda one: replace(one, last_index=0) if one.raft_id == behind else one)
    cli.somebody_deploys()
    until = cli.world.hub.now + 120
    cli.until(lambda: not lagging.locked(cli.world.hub.now) or cli.world.hub.now > until)
    assert not hung.locked(cli.world.hub.now)
    assert lagging.locked(cli.world.hub.now) or len(list_voters(cli)) == 3


# Which cluster is guarded


def test_deployment_that_starts_twins_is_rolled_back_with_safe_percentages(cluster):
    cli = cluster("static")
    cli.world.deeds.do(Fault("twins", 0))
    cli.wait(20)
    cli.until_ended()
    assert (list_subjects(cli)[-1].partition(" (")[0], cli.revisions()) == ("rolled back", OLD)
    assert set(cli.world.service.percent.values()) == {(0, 100)}


def test_twins_that_already_run_are_rolled_back_at_once(cluster, monkeypatch):
    """Clients may write to the twins until the rollback."""
    cli = cluster("static")
    with monkeypatch.context() as without_events:
        without_events.setattr(cli.world.functions, "send", lambda *_: None)
        cli.world.deeds.do(Fault("twins", 0))
        cli.wait(120)
    cli.until(lambda: "rolling back (TwinsStarted)" in list_subjects(cli))
    times = dict(zip(list_subjects(cli), (sent[0] for sent in cli.world.aws.messages), strict=True))
    assert times["rolling back (TwinsStarted)"] - times["started"] < 20
    cli.until_ended()


@pytest.mark.parametrize("percent", [(100, 200), (0, 100)])
def test_held_twins_cannot_be_resumed_and_stop_sets_the_percentages(cluster, percent):
    cli = cluster("static,older")
    cli.world.deeds.do(Fault("twins", 0))
    cli.wait(60)
    cli.until_ended()
    cli.world.service.percent = dict.fromkeys(cli.world.service.percent, percent)
    assert "could form a separate, empty cluster" in cli.run(4, "resume --yes")
    assert cli.json(0, "status")["cluster"]["decision"] == "abort"
    assert "Restored" in cli.run(3, "stop")
    assert (set(cli.world.service.percent.values()), cli.revisions()) == ({(0, 100)}, OLD)


SIGNS_OF_ANOTHER_CLUSTER = {
    "the cluster ID is two instead of one": lambda report: replace(report, cluster="two"),
    "its log is shorter": lambda report: replace(report, last_index=5, applied_index=5),
}


@BOTH_SHAPES
@pytest.mark.parametrize("why", SIGNS_OF_ANOTHER_CLUSTER)
def test_replaced_raft_cluster_is_rejected_until_the_operator_accepts_it(cluster, shape, why):
    cli = cluster(shape)
    change_reports(cli, lambda report: replace(report, cluster="one"))
    cli.wait(610)
    change_reports(cli, SIGNS_OF_ANOTHER_CLUSTER[why])
    cli.wait(640)
    for said in (cli.message("not guarded"), cli.run(4, "verify"), cli.run(4, DEPLOY)):
        assert f"is not the one that the guard was protecting: {why}" in said
    cli.run(0, "resume --accept-cluster --yes")
    cli.wait(5)
    assert "Healthy" in cli.run(0, "verify")


def test_no_lock_is_released_if_the_raft_cluster_has_been_replaced(cluster):
    cli = cluster("double")
    cli.wait(610)
    change_reports(cli, SIGNS_OF_ANOTHER_CLUSTER["its log is shorter"])
    old = list_voters(cli)
    cli.somebody_deploys()
    cli.wait(120)
    assert "is not the one that the guard was protecting" in cli.message(
        "rolling back (ClusterUnsupported)"
    )
    assert all(task.locked(cli.world.hub.now) for task in old)


def test_unparsable_state_item_is_reported_and_rollback_works_after_deleting_it(cluster):
    cli = cluster("double")
    cli.run(0, DEPLOY)
    cli.world.aws.tables.items["state"]["value"] = {"S": '{"record": {"id": 7}}'}
    cli.wait(1000)
    for said in (cli.message("not guarded"), cli.run(0, "status")):
        assert "cannot parse item state in the guard's DynamoDB table (" in said
        assert "id: expected str" in said
    del cli.world.aws.tables.items["state"]  # as both messages advise
    cli.run(0, "rollback --yes")
    assert cli.revisions() == OLD


# Zones, repairs and accurate reporting


@pytest.mark.parametrize("shape", ["double", "one-more"])
@pytest.mark.parametrize("order", ["abc", "bca", "cab"])
def test_a_new_voter_takes_the_place_of_the_old_one_in_its_zone(cluster, shape, order):
    cli = cluster(shape)
    zones, describe = dict(zip(cli.world.service.tasks, "abc", strict=True)), cli.world.aws._task

    def zone(task):
        taken = Counter(zones.get(one) for one in task.set.tasks)
        return zones.setdefault(task, min(order, key=taken.__getitem__))

    cli.world.aws._task = lambda task: {**describe(task), "availabilityZone": zone(task)}
    deploy_until_baking(cli)
    assert sorted(map(zone, list_voters(cli))) == ["a", "b", "c"]


@pytest.mark.parametrize("shape", ["double", "static", "each"])
def test_a_voter_that_stays_dead_is_reported_within_twenty_minutes(cluster, shape):
    cli = cluster(shape)
    cli.wait(5)
    hung = list_old_followers(cli)[0]
    hang_task(cli, hung)
    cli.wait(1200)
    assert (hung.address if shape == "double" else hung.set.group) in cli.message("is not healthy")
    get_node(cli, hung).up = True
    cli.wait(600)
    assert list_subjects(cli) == [
        "the Raft cluster is not healthy",
        "the Raft cluster is healthy again",
    ]


@pytest.mark.parametrize("shape", SHAPES | JOINING)
def test_lost_voter_is_replaced_and_locked_between_deployments(cluster, shape):
    cli = cluster(shape)
    cli.world.service.end(list_voters(cli)[0], LOST)
    cli.wait(60)
    assert len(cli.world.watcher.locked()) == len(cli.world.cluster.voters()) == 3
    # The only execution is the repair.
    assert [one.status for one in cli.world.machines.all.values()] == ["SUCCEEDED"]
    assert list_subjects(cli) == []


@pytest.mark.parametrize("shape", ["double", "joining"])
def test_voters_and_locks_follow_a_scale_out_and_a_scale_in(cluster, shape):
    cli = cluster(shape)
    for count in (5, 3):
        cli.world.service.scale(count)
        cli.wait(700)
        assert len(cli.world.watcher.locked()) == len(cli.world.service.tasks) == count
        assert len(cli.world.cluster.voters()) == count


def test_deployment_that_ecs_rolled_back_does_not_become_a_good_version(cluster):
    cli = cluster("double,deaf")
    cli.world.update_all(cli.world.register("one"))
    cli.wait(8)
    cli.world.service.roll_back("sample")
    cli.world.functions.send("Reconcile", {"source": "aws.ecs"})
    cli.wait(5)
    cli.until_ended()
    assert (list_subjects(cli)[-1], cli.revisions()) == ("restored", OLD)
    # A good version would be offered as the rollback's target.
    assert "sample:12" not in cli.run(2, "rollback --dry-run")


def test_the_manual_explains_each_rule_reason_and_phase_by_its_name():
    page = (ROOT / "docs" / "guard" / "rules.md").read_text(encoding="utf-8")
    assert [one for one in (*Rule, *ReplacementReason, *Phase) if f"`{one}`" not in page] == []
