"""Tests what an execution records about the nodes, and when it fails the new version.

By default, n0 and n1 are old voters, n2 is the new voter, and the term is 7. The ``diff_*_history``
helpers return the history fields that one more observation changes.

In a sketch such as ``good0 new1 > new1 | good0``, service s0 runs one old and one new task while
ECS deploys ``new1``, and service s1 runs one old task. The time defaults to second 1000. See
``situations`` for the notation and the version names. Nodes are named n0, n1 and so on in task
order, and n0 leads. Each is a healthy, locked voter unless an override such as ``n1=DOWN`` changes
that; see ``observations``. ``known`` is the deployment's record.

The previous poll ran at second 999, and the deadline is 3600 seconds. Locks last 360 minutes, and
count as expiring with less than half left. ``UnhealthyPeriod`` holds the seconds, the polls that
count against the node, and the time of the latest. ``diff_version_history`` assumes two seconds
between polls.
"""

from dataclasses import replace

import pytest

from guard_tests.decisions.sample_histories import (
    MIXED,
    NEW_TASK,
    OLD_TASKS,
    STEADY,
    UNKNOWN_MEMBERS,
    build_last_poll,
    diff_cluster_history,
    diff_version_history,
)
from guard_tests.observations import DEAD, DOWN, NOT_A_MEMBER, build_observation, reporting
from guard_tests.situations import build_record
from quorumshift.domain.cluster.observation import MemberListSource, RaftRole
from quorumshift.domain.cluster.replica_consistency import Agreement, Comparison
from quorumshift.domain.cluster.server_state import ServerState, Shortage
from quorumshift.domain.deployment.progress import Alarm, TaskFailure
from quorumshift.domain.handover.steps import StepKind
from quorumshift.domain.rules import Phase, Rule
from quorumshift_guard.decisions import node_history, verdict
from quorumshift_guard.model.observation import GuardSettings
from quorumshift_guard.model.poll_state import (
    Bake,
    ComparisonHistory,
    DoneStep,
    UnhealthyPeriod,
)
from quorumshift_guard.model.record import RecordStatus
from tests.domain.handover.model.worlds import ETCD

MANAGED = GuardSettings(managed=True, node_seconds=900, bake_seconds=300, roll_back_others=None)
STATIC = replace(MANAGED, managed=False)
MISSED = {"missed": (NEW_TASK,)}
ALL_DOWN = {"n0": DOWN, "n1": DOWN, "n2": DOWN}
UNSUPPORTED = {"cluster": {"unsupported": ("It is odd.",)}}
FULL = reporting(alarms=("NOSPACE", "CORRUPT"))
RESTORING = {"started_externally": True, "ignores_alarms_and_freeze": True}


def test_a_steady_cluster_changes_nothing():
    assert (
        diff_cluster_history(build_last_poll())
        == diff_cluster_history(build_last_poll(), **UNKNOWN_MEMBERS, term=8)
        == {}
    )
    last = build_last_poll()
    assert node_history.remember_cluster(last, build_observation(MIXED)) == last.history


@pytest.mark.parametrize(("misses", "is_steady"), [(1, True), (2, False)])
def test_one_missed_reply_does_not_restart_stabilization(misses, is_steady):
    last = build_last_poll()
    for keys in [{"n2": DOWN}] * misses + [{}]:
        last = replace(
            last, history=node_history.remember_cluster(last, build_observation(MIXED, **keys))
        )
    assert (last.history == build_last_poll().history) is is_steady


def test_change_of_healthy_voters_restarts_stabilization():
    assert (
        diff_cluster_history(build_last_poll(), n2=DOWN).items()
        >= {"voters": OLD_TASKS, "steady_since": 1000.0}.items()
    )
    assert (
        diff_cluster_history(build_last_poll(), **ALL_DOWN).items()
        >= {"voters": (), "steady_since": 1000.0}.items()
    )
    assert diff_cluster_history(build_last_poll({"voters": ()}), **ALL_DOWN) == {
        "steady_since": 1000.0
    }
    assert diff_cluster_history(build_last_poll({"voted": {NEW_TASK: 1.0}}))["voted"] == {
        **dict.fromkeys(OLD_TASKS, 1000.0),
        NEW_TASK: 1,
    }


def test_recorded_voters_are_sorted():
    tasks = tuple(f"s0/good0/{n}" for n in range(9))
    assert diff_cluster_history(build_last_poll(), "good0 " * 9)["voters"] == tasks


def test_tasks_of_an_unfinished_deployment_do_not_restart_stabilization():
    back, last = (
        "good0 good0 new1 > good0",
        build_last_poll({"voters": OLD_TASKS, "outdated_count": 1}),
    )
    assert (
        diff_cluster_history(last, back, n2=DOWN)
        == diff_cluster_history(last, back, **ALL_DOWN)
        == {}
    )
    assert diff_cluster_history(last, back, term=8) == {"term": 8}


def test_each_replaced_node_is_progress_and_forgets_the_elections():
    found = diff_cluster_history(build_last_poll({"outdated_count": 3, "elections": (990.0,)}))
    assert found == {"outdated_count": 2, "progress_at": 1000.0, "elections": ()}


def test_an_election_counts_for_five_minutes():
    found = diff_cluster_history(
        build_last_poll({"elections": (700.0, 701.0)}), leader="n1", term=8
    )
    assert found == {
        "steady_since": 1000.0,
        "elections": (701.0, 1000.0),
        "term": 8,
        "leader": OLD_TASKS[1],
    }


def test_a_declared_leader_has_no_term():
    declared = {"cluster": {"membership": MemberListSource.DECLARED}, "term": 0}
    assert diff_cluster_history(build_last_poll({"term": 0}), **declared) == {}
    assert diff_cluster_history(build_last_poll(), **declared)["term"] == 0


@pytest.mark.parametrize(
    ("kind", "at", "explains"),
    [
        (StepKind.TRANSFER, 989.5, True),
        (StepKind.TRANSFER, 989.0, False),
        (StepKind.LOCK, 999, False),
    ],
)
def test_guards_leadership_transfer_does_not_count_as_an_election(kind, at, explains):
    """A transfer explains a new leader if it was less than 10 seconds before the previous poll."""
    steps = (DoneStep(0.0, StepKind.TRANSFER, "n0", ""), DoneStep(at, kind, "n1", ""))
    assert (
        "elections" in diff_cluster_history(build_last_poll(steps=steps), leader="n1", term=8)
    ) is not explains


def test_replacing_a_lost_leader_does_not_count_as_an_election():
    assert "elections" not in diff_cluster_history(build_last_poll(), leader="n1", term=8, n0=DOWN)


def test_history_records_when_the_cluster_became_unsupported():
    assert diff_cluster_history(build_last_poll(), **UNSUPPORTED) == {"unsupported_since": 1000.0}
    assert diff_cluster_history(build_last_poll({"unsupported_since": 950.0}), **UNSUPPORTED) == {}
    assert diff_cluster_history(build_last_poll({"unsupported_since": 950.0})) == {
        "unsupported_since": None
    }


def test_a_poll_remembers_the_data_that_only_one_member_had_when_it_last_responded():
    last = build_last_poll(
        {"sole_copies": {"id-n1": ("orders",), "id-n2": ("jobs",), "id-n9": ("old",)}}
    )
    found = diff_cluster_history(last, n0=reporting(sole_copies=("mails",)), n2=DOWN)
    assert found["sole_copies"] == {"id-n0": ("mails",), "id-n2": ("jobs",)}
    assert "sole_copies" not in diff_cluster_history(
        last, n0=NOT_A_MEMBER, n1=NOT_A_MEMBER, n2=NOT_A_MEMBER
    )


def test_the_time_in_which_a_new_voter_is_unhealthy_adds_up_from_its_second_observation():
    """One observation adds at most 10 seconds, and a period is forgotten after 300."""
    assert (diff_version_history(n2=DOWN), diff_version_history(MISSED)) == (MISSED, {"missed": ()})
    assert diff_version_history(MISSED, n2=DOWN) == {
        "unhealthy_periods": {NEW_TASK: UnhealthyPeriod(2.0, 1, 1000.0)}
    }
    before = {
        "unhealthy_periods": {
            NEW_TASK: UnhealthyPeriod(5.0, 2, 701.0),
            "gone": UnhealthyPeriod(1.0, 1, 700.0),
        },
        **MISSED,
    }
    assert diff_version_history(before, 60.0, n2=DOWN) == {
        "unhealthy_periods": {NEW_TASK: UnhealthyPeriod(15.0, 3, 1000.0)}
    }


@pytest.mark.parametrize(
    ("keys", "observations"),
    [
        ({"n0": DOWN}, 0),
        ({"n1": reporting(term=8)}, 0),
        ({"n1": reporting(term=8), "n2": reporting(term=8)}, 0),
        ({"n2": reporting(term=8)}, 1),
        ({"n0": DOWN, "n2": DOWN}, 1),
        ({"n0": DOWN, "n2": reporting(unhealthy_reason="is sealed")}, 1),
        ({"n2": reporting(leader=None)}, 1),
    ],
    ids=[
        "old leader dies",
        "another stands",
        "it shares the new term",
        "it stands",
        "silent",
        "complains",
        "follows none",
    ],
)
def test_election_caused_by_another_node_does_not_count_against_the_canary(keys, observations):
    assert diff_version_history(MISSED, **keys)["unhealthy_periods"] == {
        NEW_TASK: UnhealthyPeriod(2.0, observations, 1000.0)
    }


def test_a_new_node_misses_no_reply_before_its_vote_nor_while_no_node_answers():
    assert diff_version_history() == diff_version_history({"voted": {}}, n2=DOWN) == {}
    assert "missed" not in diff_version_history(**ALL_DOWN) | diff_version_history(
        {"targets": {}}, n2=DOWN
    )


def test_a_reply_that_an_old_voter_has_missed_is_remembered_for_five_minutes():
    assert diff_version_history(n1=DOWN) == {"old_missed_at": 1000.0}
    assert diff_version_history({"old_missed_at": 701.0}) == {}
    assert diff_version_history({"old_missed_at": 700.0}) == {"old_missed_at": None}


@pytest.mark.parametrize(
    ("history", "keys", "earlier"),
    [
        ({"earlier_alarms": None}, {"n2": NOT_A_MEMBER}, ("CORRUPT", "NOSPACE")),
        ({"earlier_alarms": None}, {}, ()),
        ({"earlier_alarms": None, "voted": {NEW_TASK: 1.0}}, {"n2": NOT_A_MEMBER}, ()),
        ({"earlier_alarms": None}, {"known": build_record(resumed=True)}, ("CORRUPT", "NOSPACE")),
        ({"earlier_alarms": None}, UNKNOWN_MEMBERS, None),
        ({"earlier_alarms": ("old",)}, {"n2": NOT_A_MEMBER}, ("CORRUPT", "NOSPACE")),
        ({"earlier_alarms": ("old",), "checked": (NEW_TASK,)}, {"n2": NOT_A_MEMBER}, ("old",)),
        ({"earlier_alarms": ("old",)}, {"n2": NOT_A_MEMBER, **UNKNOWN_MEMBERS}, ("old",)),
        ({"earlier_alarms": ("old",)}, {}, ("old",)),
    ],
)
def test_the_clusters_alarms_from_before_the_new_version_do_not_count(history, keys, earlier):
    found = diff_version_history({"voted": {}, **history}, n0=FULL, **keys)
    assert found.get("earlier_alarms", history["earlier_alarms"]) == earlier


def test_elections_from_before_the_new_version_do_not_count_against_it():
    before = {"elections": (990.0,), "voted": {}}
    assert (diff_version_history(before, n2=NOT_A_MEMBER), diff_version_history(before)) == (
        {"elections": ()},
        {},
    )
    seen = build_observation("good0 new1 new1 > new1", n2=NOT_A_MEMBER)
    assert node_history.remember_version(
        replace(STEADY, **before), seen, build_record(), 1.0
    ).elections


def describe_fault(last=None, text=MIXED, known=None, settings=MANAGED, **keys):
    """Return the fault that follows the poll ``last`` as ``Error: cause``, or an empty string."""
    known = known or build_record()
    detected = verdict.find_fault(
        last or build_last_poll(), build_observation(text, known, **keys), known, settings
    )
    return f"{detected.error}: {detected.cause}" if detected else ""


ALARM = build_last_poll(alarms=(Alarm("5xx", firing=True),))


def test_firing_alarm_fails_the_deployment_unless_it_is_past_rollback():
    assert describe_fault() == ""
    assert describe_fault(ALARM).startswith("AlarmRang")
    assert describe_fault(ALARM, "new1 new1 new1", build_record(final=True)) == ""


def test_a_full_new_voter_fails_the_deployment_unless_an_old_node_is_full_too():
    full = {"server": ServerState(full=Shortage.MEMORY)}
    assert "raise service.memory" in describe_fault(n2=full)
    assert describe_fault(n0=full, n2=full) == ""


@pytest.mark.parametrize("server", [ServerState(restarts=1), ServerState(halted_at=9)], ids=str)
def test_a_server_that_fails_inside_a_new_task_fails_anything_but_a_rollback(server):
    fails = {"server": server}
    assert describe_fault(n2=fails).startswith("VoterCrashed: the new task")
    assert "`quorumshift logs " in describe_fault(n2=fails)
    assert describe_fault(n0=fails) == ""
    for rollback in (
        RESTORING,
        {"ignores_alarms_and_freeze": True},
        {"status": RecordStatus.ROLLING_BACK},
    ):
        assert describe_fault(known=build_record(**rollback), n2=fails) == ""


def test_a_fault_may_have_no_advice():
    assert verdict.build_fault("DeploymentRefused", "it surges").advice == ""


def test_rollback_ignores_elections_but_fails_if_tasks_do_not_start():
    back = build_last_poll({"elections": (1.0, 2.0, 3.0)}, phase=Phase.ROLLING_BACK)
    known = build_record(status=RecordStatus.ROLLING_BACK)
    assert describe_fault(back, known=known) == ""
    failures = tuple(TaskFailure(str(n), "it exited") for n in range(3))
    assert describe_fault(replace(back, failures=failures), known=known).startswith(
        "TasksDoNotStart: 3 new tasks"
    )


@pytest.mark.parametrize(
    ("since", "known", "settings", "error"),
    [
        (990.0, build_record(), STATIC, "TwinsStarted"),
        (991.0, build_record(), STATIC, ""),
        (None, build_record(unguardable_reason="it surges"), STATIC, "TwinsStarted"),
        (None, build_record(unguardable_reason="it surges"), MANAGED, "DeploymentRefused"),
        (990.0, build_record(), MANAGED, "ClusterUnsupported"),
    ],
)
def test_twins_and_unguardable_deployments_fail_with_the_matching_error(
    since, known, settings, error
):
    last = build_last_poll({"unsupported_since": since})
    twins = "good0 new1 > new1 | good0 > new1"
    assert (
        describe_fault(last, twins, known, settings, desired=1, **UNSUPPORTED).partition(":")[0]
        == error
    )


def test_unsupported_cluster_fault_includes_the_reason():
    found = describe_fault(
        build_last_poll({"unsupported_since": 900.0}), settings=STATIC, **UNSUPPORTED
    )
    assert found == "ClusterUnsupported: It is odd."


def test_data_are_lost_with_the_task_that_had_the_only_copy():
    last, text = (
        build_last_poll({"sole_copies": {"id-n1": ("orders",)}}),
        "good0 good0:failed new1 > new1",
    )
    lost = "DataLost: n1 stopped while holding the only copy of orders"
    assert describe_fault(last, text, n1=DEAD) == lost
    assert (
        describe_fault(last, text, settings=STATIC, n1=DEAD)
        == describe_fault(build_last_poll(), text, n1=DEAD)
        == ""
    )
    assert describe_fault(last, text, n1={"task": None}) == describe_fault(last, n1=DOWN) == ""


@pytest.mark.parametrize(
    ("has_only_copy", "new_places", "error"),
    [(True, (2,), "CopyNotWhole"), (True, (1, 2), ""), (True, (), ""), (False, (2,), "")],
)
def test_a_new_node_must_use_the_directory_that_has_the_only_copy(has_only_copy, new_places, error):
    """``data_places`` identifies a node's data directories. The old node used directory 1."""
    old = reporting(data_places=(1,), must_keep_places=has_only_copy)
    last = build_last_poll(
        diff_cluster_history(build_last_poll(), "good0 > new1 | good0 | good0", n0=old, desired=1)
    )
    new = reporting(data_places=new_places)
    found = describe_fault(last, "new1 | good0 | good0", settings=STATIC, n0=new, desired=1)
    assert found.partition(":")[0] == error


def test_an_unlocked_node_may_come_back_with_another_directory():
    seen = build_observation("good0 > new1", build_record())
    seen = replace(
        seen, tasks=(replace(seen.tasks[0], unlocked=seen.tasks[0].tasks, outdated=frozenset()),)
    )
    assert (
        node_history.remember_cluster(
            build_last_poll({"data_places": {"s0": (1,)}}), seen
        ).data_places
        == {}
    )


def test_deployment_fails_if_ecs_marks_its_rollout_as_failed():
    found = describe_fault(text=f"good0 | {MIXED}", known=build_record("- new1"), given_up=["new1"])
    assert found == "RolloutFailed: ECS marked the deployment of s1 as failed: it broke"


CRASHED = "good0 good0 new1:failed > new1"


def poll_after_crash(voted, code=1, task=NEW_TASK):
    """Return a poll in which ``task`` has exited. ``voted`` lists the tasks that have been
    voters."""
    return build_last_poll(
        {"voted": dict.fromkeys(voted, 1.0)}, failures=(TaskFailure(task, "it exited", code),)
    )


def test_a_new_task_that_stops_after_its_vote_has_crashed():
    said = "VoterCrashed: a new task in s0 stopped after it became a voter: it exited, exit code 1"
    assert (
        describe_fault(poll_after_crash([NEW_TASK]), CRASHED)
        == describe_fault(poll_after_crash([]), CRASHED, n2=DEAD)
        == said
    )
    assert (
        describe_fault(poll_after_crash([]), CRASHED)
        == describe_fault(poll_after_crash([]), MIXED)
        == ""
    )
    declared = {"cluster": {"membership": MemberListSource.DECLARED}}
    found = describe_fault(poll_after_crash(["forgotten"], None, "forgotten"), **declared)
    assert found == "VoterCrashed: a new task stopped after it became ready: it exited"


def test_crash_does_not_fail_a_rollback_unless_it_left_the_good_version():
    known = build_record("good2", **RESTORING)
    assert describe_fault(poll_after_crash([NEW_TASK]), "good2 good2 new1 > good2", known) == ""
    assert describe_fault(poll_after_crash([NEW_TASK]), "good2 moved3 > moved3", known).startswith(
        "VoterCrashed"
    )
    assert describe_fault(
        poll_after_crash([NEW_TASK]), known=build_record(ignores_alarms_and_freeze=True)
    ).startswith("VoterCrashed")


def test_a_new_voter_may_be_unhealthy_for_a_minute():
    def hanging(seconds, **keys):
        return describe_fault(
            build_last_poll({"unhealthy_periods": {NEW_TASK: UnhealthyPeriod(seconds)}}),
            n2=DOWN,
            **keys,
        )

    said = "VoterUnhealthy: the new voter n2 was unhealthy for 60 s because it"
    assert (hanging(59.0), hanging(60.0)) == ("", f"{said} did not respond")
    assert hanging(60.0, n1=DOWN) == f"{said} is not following a leader"


def test_second_bake_restart_fails_the_deployment():
    found = [
        describe_fault(build_last_poll({"bake": Bake(NEW_TASK, 1.0, setbacks=n)})) for n in (1, 2)
    ]
    said = "became unhealthy or lost leadership twice during the bake"
    assert found == ["", f"VoterUnhealthy: the new voter n2 {said}"]
    gone = describe_fault(build_last_poll({"bake": Bake("ended", 1.0, setbacks=2)}))
    assert gone == f"VoterUnhealthy: the first new voter {said}"


def test_new_server_alarm_or_three_elections_fail_the_deployment():
    said = "ClusterInDanger: the cluster raised an alarm after the new version joined: CORRUPT"
    assert describe_fault(n0=FULL) == said
    for earlier in (None, ("CORRUPT", "NOSPACE")):
        assert describe_fault(build_last_poll({"earlier_alarms": earlier}), n0=FULL) == ""
    assert describe_fault(build_last_poll({"elections": (950.0, 990.0)})) == ""
    said = (
        "ClusterInDanger: after the new version joined, the cluster had 3 leader elections in 100 s"
    )
    assert describe_fault(build_last_poll({"elections": (900.0, 950.0, 990.0)})) == said


def test_new_node_out_of_space_is_a_fault_unless_the_alarm_predates_it():
    full = reporting(no_space_reason="is full")
    assert describe_fault(n2=full) == "CopyNotWhole: the new node n2 is full"
    assert (
        describe_fault(build_last_poll({"earlier_alarms": ("NOSPACE",)}), n2=full)
        == describe_fault(n1=full)
        == ""
    )


def poll_after_comparison(odd, *, majority=True, spare=(), before=(), at=1000.0):
    """Return a poll in which the data of the ``odd`` nodes differs. ``spare`` lists the nodes that
    can be replaced anyway, and ``before`` the members that differed earlier."""
    comparison = Comparison(Agreement.DIFFER, "keys", odd=odd, majority=majority, spare=spare)
    tasks = frozenset((*OLD_TASKS, NEW_TASK))
    return build_last_poll(
        {"copies": ComparisonHistory(comparison, at, tasks, odd_before=frozenset(before))}
    )


@pytest.mark.parametrize(
    ("last", "error"),
    [
        (poll_after_comparison(("n2",)), "CopyNotWhole"),
        (poll_after_comparison(("n2",), before=["id-n2"], spare=("n2",)), "DeploymentHeld"),
        (poll_after_comparison(("n1",), spare=("n1",)), ""),
        (poll_after_comparison(("n1",)), "DeploymentHeld"),
        (poll_after_comparison(("n2",), at=900.0), ""),
        (poll_after_comparison(()), ""),
    ],
)
def test_differing_data_fails_or_holds_the_deployment(last, error):
    assert describe_fault(last).partition(":")[0] == error
    assert not describe_fault(last).endswith(".")


def lock_expiring_in(minutes, **more):
    return {"locked_until": 1000.0 + minutes * 60, **more}


def test_expiring_lock_of_an_old_voter_is_a_fault_after_three_minutes_without_renewal():
    def after(seconds, **keys):
        return describe_fault(build_last_poll({"renewal_overdue_since": 1000.0 - seconds}), **keys)

    said = (
        "LocksRunOut: ECS is not renewing the lock on n0, n1 and will stop that voter in 1.5 hours"
    )
    assert after(180, n0=lock_expiring_in(179.9), n1=lock_expiring_in(90)) == said
    assert after(180, n0=lock_expiring_in(9.001)).endswith("0.2 hours")
    assert after(180, n0=lock_expiring_in(180), n2=lock_expiring_in(1)) == ""
    assert (
        after(180, n0=lock_expiring_in(1), settings=replace(MANAGED, roll_back_others=False)) == ""
    )
    assert after(180, n1=lock_expiring_in(1, role=RaftRole.LEARNER)) == ""
    assert after(180, n1={"locked_until": None}) == ""
    assert after(179, n0=lock_expiring_in(90)) == describe_fault(n0=lock_expiring_in(90)) == ""


@pytest.mark.parametrize(
    ("before", "minutes", "since"), [(None, 90, 1000.0), (900.0, 90, 900.0), (900.0, 180, None)]
)
def test_a_short_lock_is_remembered_until_it_is_renewed(before, minutes, since):
    seen = build_observation(MIXED, n0=lock_expiring_in(minutes))
    assert (
        node_history.remember_cluster(
            build_last_poll({"renewal_overdue_since": before}), seen
        ).renewal_overdue_since
        == since
    )


def test_nodes_with_expiring_locks_are_listed_in_order():
    seen = build_observation(MIXED, n0=lock_expiring_in(1), n1=lock_expiring_in(1))
    turned = replace(seen.analysis.observation, nodes=seen.analysis.observation.nodes[::-1])
    seen = replace(seen, analysis=replace(seen.analysis, observation=turned))
    assert "on n0, n1 and" in node_history.why_locks_run_out(seen)


def test_node_replacement_times_out_after_node_minutes():
    late = build_last_poll(
        {"progress_at": 100.0, "awaited_since": 100.0}, waits_for="n2 does not answer."
    )
    said = (
        "NodeNotReplaced: node replacement timed out after 15 minutes (deployment.node_minutes): "
        "n2 does not answer"
    )
    assert (describe_fault(late, at=999.0), describe_fault(late)) == ("", said)
    automatic = {"can": replace(ETCD, automatic_promotion=True)}
    assert describe_fault(late, **ALL_DOWN, **automatic).startswith(
        "DeploymentHeld: no node is responding"
    )
    assert describe_fault(late, **ALL_DOWN) == describe_fault(late, n2=DOWN, **automatic) == said
    assert describe_fault(late, settings=STATIC, **ALL_DOWN, **automatic) == said


@pytest.mark.parametrize(
    ("history", "seconds"),
    [
        ({}, 3600),
        ({"bake": Bake(NEW_TASK, 1.0)}, 3900),
        ({"bake": Bake(NEW_TASK, 1.0, done=True), "baked": ("one", "other")}, 4200),
    ],
)
def test_each_bake_adds_to_the_deadline(history, seconds):
    said = "DeadlinePassed: the deployment timed out after 60 minutes: "
    assert [describe_fault(build_last_poll(history, waited=n)) for n in (seconds - 1, seconds)] == [
        "",
        said,
    ]


@pytest.mark.parametrize(
    ("known", "phase", "error"),
    [
        (build_record(), Phase.FROZEN, "DeploymentsFrozen"),
        (build_record(status=RecordStatus.ROLLING_BACK), Phase.ROLLING_BACK, "DeadlinePassed"),
        (build_record(ignores_freeze=True), Phase.REPLACING, "DeadlinePassed"),
        (build_record(ignores_alarms_and_freeze=True), Phase.REPLACING, "DeadlinePassed"),
        (build_record(skips=(Rule.FREEZE,)), Phase.REPLACING, "DeadlinePassed"),
    ],
)
def test_missed_deadline_is_attributed_to_a_freeze_only_if_the_freeze_applies(known, phase, error):
    seen = replace(build_observation(MIXED, known), freeze_reason="It is Friday")
    assert (
        verdict.find_fault(build_last_poll(waited=3600, phase=phase), seen, known, MANAGED).error
        == error
    )


@pytest.mark.parametrize(("progress", "awaited"), [(100.0, None), (100.0, 101.0), (101.0, 100.0)])
def test_node_timeout_only_counts_time_spent_waiting_for_the_new_version(progress, awaited):
    assert (
        describe_fault(build_last_poll({"progress_at": progress, "awaited_since": awaited})) == ""
    )


def test_differing_data_is_not_a_fault_if_the_operator_skips_the_rule():
    assert (
        describe_fault(
            poll_after_comparison(("n2",)), known=build_record(skips=(Rule.COPIES_DIFFER,))
        )
        == ""
    )
