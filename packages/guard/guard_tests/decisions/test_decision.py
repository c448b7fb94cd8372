"""Tests ``decide``: which rule blocks a deployment, what is stored, and when an execution ends.

By default, three static nodes have a service each, and have been stable since second 900. n2 is the
first new node. ``history``, ``poll`` and ``seen`` override the poll history, the previous poll and
the observation. A *gate* is a rule that blocks the whole deployment, and a *swap* adds a new member
and removes an old one.

In a sketch such as ``good0 new1 > new1 | good0``, service s0 runs one old and one new task while
ECS deploys ``new1``, and service s1 runs one old task. The time defaults to second 1000. See
``situations`` for the notation and the version names. Nodes are named n0, n1 and so on in task
order, and n0 leads. Each is a healthy, locked voter unless an override such as ``n1=DOWN`` changes
that; see ``observations``. ``known`` is the deployment's record.

The execution began at second 900, and last polled at 999. Stabilization takes 10 seconds, and the
bake of ``WITH_BAKE`` 300. The 900-second node timeout counts from ``progress_at``, which starts at
900. ``foreign_until`` is task protection that someone else set.
"""

from dataclasses import replace

import pytest

from guard_tests.decisions.sample_decisions import (
    ALL_NEW,
    ALL_OLD,
    CRASH_FAULT,
    MANAGED,
    NONE_REPLACED,
    ONE_REPLACED,
    ONE_TO_ROLL_BACK,
    RESTORING,
    STATIC,
    THREE_OLD_ONE_NEW,
    WITH_BAKE,
    decide_next,
    get_step_or_rule,
    rolling_back_record,
    three_service_record,
)
from guard_tests.observations import (
    AS_LEARNER,
    DEAD,
    DOWN,
    FAR_FUTURE,
    NOT_A_MEMBER,
    UNLOCKED,
    build_observation,
    reporting,
)
from guard_tests.situations import build_record, per_service, target, version
from quorumshift.domain.cluster.replica_consistency import Agreement, Comparison
from quorumshift.domain.deployment.approval import HANDOVER, TRAFFIC, build_approval_decision
from quorumshift.domain.deployment.metadata import DeploymentMetadata
from quorumshift.domain.deployment.poll import DeploymentDecision
from quorumshift.domain.deployment.progress import Alarm, EndedBy, HookResult, TaskFailure
from quorumshift.domain.handover.steps import StepKind
from quorumshift.domain.rules import Phase, Rule
from quorumshift.domain.unlock import Unlock
from quorumshift.domain.upgrades import MINOR, IrreversibleUpgrades
from quorumshift_guard.decisions import node_history, verdict
from quorumshift_guard.decisions.decision import decide
from quorumshift_guard.decisions.rules import describe_approval_point
from quorumshift_guard.model.poll_state import (
    WAIT,
    Bake,
    ComparisonHistory,
    DoneStep,
    PollState,
    UnhealthyPeriod,
)
from quorumshift_guard.model.record import RecordStatus
from quorumshift_guard.model.state import GuardState
from quorumshift_guard.model.unlocking import mark_unlocked

CANARY_TASK = "s2/new1/0"
COMPARES = replace(STATIC, can_compare_data=True)


def test_poll_records_the_health_leader_and_remaining_nodes_for_display():
    found = decide_next(
        ONE_REPLACED,
        poll={"aws_error": "AWS was down", "assessment": CRASH_FAULT},
        n0=DOWN,
        leader="n1",
    )
    poll = found.poll
    assert (poll.at, poll.waited, poll.aws_error, poll.assessment) == (1000.0, 100, "", WAIT)
    assert (poll.cluster.at, poll.verdict.evidence.leader) == (1000.0, "n1")
    assert (poll.healthy, poll.health[:6]) == (("s1/good0/0", CANARY_TASK), "2 of 3")
    assert (poll.waits_for, [one.address for one in poll.due]) == (
        "The node is unhealthy.",
        ["n0", "n1"],
    )
    assert (poll.phase, poll.rule, found.starts_rollback) == (Phase.REPLACING, None, False)


@pytest.mark.parametrize(
    ("text", "known", "history", "stages"),
    [
        pytest.param(
            NONE_REPLACED,
            three_service_record(),
            {},
            "s1:running s2:pending s0:pending",
            id="no node is replaced yet",
        ),
        pytest.param(
            ONE_REPLACED,
            three_service_record(),
            {},
            "s2:done s1:running s0:pending",
            id="one node is replaced",
        ),
        pytest.param(
            ONE_REPLACED,
            three_service_record(),
            {"bake": Bake(CANARY_TASK, 990.0)},
            "s2:running s1:pending s0:pending",
            id="the canary is baking",
        ),
        pytest.param(
            ONE_REPLACED,
            three_service_record(),
            {"bake": Bake(CANARY_TASK, 1.0, done=True)},
            "s2:done s1:running s0:pending",
            id="the canary has baked",
        ),
        pytest.param(
            ONE_REPLACED,
            three_service_record(),
            {"fault": CRASH_FAULT},
            "s2:done s1:pending s0:pending",
            id="the deployment has failed",
        ),
        pytest.param(
            "good0 | good0 | good0 > new1",
            three_service_record("- - new1"),
            {},
            "s2:running",
            id="only one service is deploying",
        ),
        pytest.param(
            "good0 | good0 | good0 > new1",
            three_service_record("- - new1"),
            {"checked": ("a", "b")},
            "a:done b:done",
            id="two checked nodes take the place of the stages",
        ),
    ],
)
def test_progress_lists_one_stage_per_node(text, known, history, stages):
    found = decide_next(text, known, history=history).poll.deployment.stages
    assert " ".join(f"{one.name}:{one.status}" for one in found) == stages


def test_a_poll_reports_the_rule_that_blocks_the_first_node():
    found = decide_next(ONE_REPLACED, history={"outdated_count": 9}, n2=DOWN).poll
    assert (found.rule, found.history.outdated_count) == (Rule.ONE_AT_A_TIME, 2)
    found = decide_next(
        ONE_REPLACED, n0={"foreign_until": FAR_FUTURE}, n1={"foreign_until": FAR_FUTURE}
    ).poll
    assert (found.rule, found.assessment) == (Rule.PROTECTED_BY_OTHERS, WAIT)


# The gates


def test_nothing_is_released_before_the_cluster_has_been_steady():
    assert (
        get_step_or_rule(decide_next(NONE_REPLACED, history={"steady_since": 990.0}))
        == "release n1"
    )
    found = decide_next(NONE_REPLACED, history={"steady_since": 991.0})
    assert (get_step_or_rule(found), found.poll.history.progress_at) == (Rule.STABILISING, 900.0)
    assert found.poll.waits_for == "Waiting for the cluster to stabilize."
    assert (
        get_step_or_rule(
            decide_next(ONE_TO_ROLL_BACK, rolling_back_record(), history={"steady_since": 991.0})
        )
        is Rule.STABILISING
    )


def test_no_node_is_released_before_ecs_shows_the_deployment():
    known = three_service_record(began=990.0)
    found = decide_next("good0 > new1 | good0 > new1 | good0", known, history={"targets": {}})
    assert (get_step_or_rule(found), found.poll.history.targets) == (
        Rule.NOT_FOLLOWED,
        per_service(target, "new1 new1"),
    )


def test_each_new_voter_is_checked_once_it_is_healthy():
    found = decide_next(ONE_REPLACED, history={"checked": ()})
    assert (get_step_or_rule(found), found.node_to_check.address) == (Rule.CHECKS, "n2")
    assert (
        decide_next(ONE_REPLACED, history={"checked": ()}, n2=DOWN).node_to_check
        is decide_next(ONE_REPLACED).node_to_check
        is None
    )


def test_first_new_node_bakes_without_using_up_the_node_timeout():
    found = decide_next(ONE_REPLACED, settings=WITH_BAKE, leader="n2")
    assert (get_step_or_rule(found), found.poll.phase) == (Rule.BAKING, Phase.BAKING)
    assert (found.poll.history.bake.task, found.poll.history.progress_at) == (CANARY_TASK, 1000.0)
    found = decide_next(
        ONE_REPLACED, settings=WITH_BAKE, history={"bake": Bake(CANARY_TASK, 700.0)}
    )
    assert (get_step_or_rule(found), found.poll.phase) == ("release n1", Phase.REPLACING)
    assert decide_next(ONE_REPLACED).poll.history.bake is None
    assert decide_next(ONE_REPLACED).poll.history.progress_at == 900.0


def test_a_second_new_node_does_not_take_the_quorum_from_the_old_version_during_the_bake():
    def next_step(known, **more):
        text, settings = "good0 good0 new1 new1 > new1", replace(WITH_BAKE, managed=True)
        return get_step_or_rule(
            decide_next(text, known, settings, desired=5, n3=NOT_A_MEMBER, **more)
        )

    assert next_step(build_record()) != "admit n3"
    assert next_step(build_record(baked=(version("new1").images_fingerprint,))) == "admit n3"
    assert (
        next_step(build_record(), poll={"deployment": PollState.without_execution(0).deployment})
        == "admit n3"
    )


def test_a_rollback_from_a_failing_version_waits_for_no_bake():
    known, settings = (
        build_record(status=RecordStatus.ROLLING_BACK),
        replace(WITH_BAKE, managed=True),
    )
    found = decide_next(
        "new1 new1 good2 good2 > good2", known, settings, desired=5, n3=NOT_A_MEMBER
    )
    assert get_step_or_rule(found) == "admit n3"


def build_approval_request(pause):
    return HookResult(f"Pause {pause.name}", True, "", {pause.request_key: ""})


NEEDS_BOTH_APPROVALS = three_service_record(
    metadata=DeploymentMetadata("1", 2, approve=(TRAFFIC.name, HANDOVER.name))
)
APPROVED = (
    build_approval_request(TRAFFIC),
    build_approval_decision(TRAFFIC, approved=True, who="kim"),
)


@pytest.mark.parametrize(
    ("text", "checks", "notified", "holds", "asks"),
    [
        pytest.param(
            NONE_REPLACED, (), (), True, TRAFFIC, id="the first approval is not requested yet"
        ),
        pytest.param(
            NONE_REPLACED,
            (build_approval_request(TRAFFIC),),
            (),
            True,
            TRAFFIC,
            id="the first approval is requested but not notified",
        ),
        pytest.param(
            NONE_REPLACED,
            (),
            (TRAFFIC.name,),
            True,
            TRAFFIC,
            id="the first approval is notified but not requested",
        ),
        pytest.param(
            NONE_REPLACED,
            (build_approval_request(TRAFFIC),),
            (TRAFFIC.name,),
            True,
            None,
            id="the first approval is requested and notified",
        ),
        pytest.param(NONE_REPLACED, APPROVED, (), False, None, id="the first approval is given"),
        pytest.param(ONE_REPLACED, APPROVED, (), True, HANDOVER, id="the first node is replaced"),
        pytest.param(ALL_NEW, APPROVED, (), False, None, id="all nodes are replaced"),
    ],
)
def test_approval_is_requested_before_and_after_the_first_node(text, checks, notified, holds, asks):
    found = decide_next(
        text, NEEDS_BOTH_APPROVALS, seen={"checks": checks}, history={"notified": notified}
    )
    waits = (found.poll.rule, found.poll.phase) == (Rule.APPROVAL, Phase.WAITING_FOR_APPROVAL)
    assert (waits, found.approval_to_request) == (holds, asks)


def test_rejected_approval_does_not_let_the_deployment_continue():
    rejected = (
        build_approval_request(TRAFFIC),
        build_approval_decision(TRAFFIC, approved=False, who="kim"),
    )
    found = decide_next(NONE_REPLACED, NEEDS_BOTH_APPROVALS, seen={"checks": rejected})
    assert (found.poll.assessment.error, found.move.step) == ("Rejected", None)
    final = replace(
        NEEDS_BOTH_APPROVALS, metadata=replace(NEEDS_BOTH_APPROVALS.metadata, irreversible=True)
    )
    found = decide_next(NONE_REPLACED.replace("good0", "fix0"), final, seen={"checks": rejected})
    assert get_step_or_rule(found) is Rule.APPROVAL
    assert (describe_approval_point(TRAFFIC), describe_approval_point(HANDOVER)) == (
        "before replacing the first node",
        "after replacing the first node",
    )


def test_a_freeze_holds_the_next_node_but_not_the_bake():
    frozen = {"freeze_reason": "It is Friday"}
    found = decide_next(ONE_REPLACED, seen=frozen)
    assert (get_step_or_rule(found), found.poll.phase) == (Rule.FREEZE, Phase.FROZEN)
    assert (
        get_step_or_rule(decide_next(ONE_REPLACED, settings=WITH_BAKE, seen=frozen, leader="n2"))
        is Rule.BAKING
    )


FAILED = {"failures": (TaskFailure("t", "it exited"),)}


@pytest.mark.parametrize(
    "known", [rolling_back_record(), three_service_record("good2 good2 good2", **RESTORING)]
)
def test_rollback_bakes_before_releasing_a_healthy_node_of_the_good_version(known):
    def next_step(second, known=known):
        return get_step_or_rule(
            decide_next(f"good0 > good2 | {second} > good2 | good2", known, WITH_BAKE, leader="n2")
        )

    assert (next_step("good0"), next_step("new1")) == (Rule.BAKING, "release n1")
    assert next_step("good0", replace(known, skips=(Rule.BAKING,))) == "release n0"


def test_missing_snapshot_only_blocks_the_release_of_healthy_nodes():
    known, broken = three_service_record(lacks_snapshot="no bucket"), {"n2": DOWN}
    assert get_step_or_rule(decide_next(NONE_REPLACED, known)) is Rule.SNAPSHOT
    assert get_step_or_rule(decide_next(NONE_REPLACED, known, **broken)) == "release n2"
    assert (
        get_step_or_rule(decide_next(NONE_REPLACED, replace(known, paused="kim"), **broken))
        is Rule.PAUSED
    )
    assert decide_next(ALL_NEW, known).poll.phase is Phase.DEPLOYED


def test_failed_task_without_a_replacement_does_not_block_the_next_release():
    assert (
        get_step_or_rule(decide_next(NONE_REPLACED, settings=WITH_BAKE, poll=FAILED))
        == "release n1"
    )


# The steps


@pytest.mark.parametrize(
    ("steps", "keys", "waits"),
    [
        ([(941.0, "release", "n0")], {}, True),
        ([(940.0, "release", "n0")], {}, False),
        ([(990.0, "release", "n1")], {}, False),
        ([(990.0, "release", "n9")], {}, False),
        ([(990.0, "release", "n0"), (991.0, "lock", "n0")], {}, False),
        ([(990.0, "release", "n0"), (991.0, "drain", "n1")], {}, True),
        (
            [(990.0, "release", "n0")],
            {"n1": UNLOCKED | {"locked_until": 0.0}, "n2": UNLOCKED},
            False,
        ),
    ],
)
def test_no_second_voter_is_released_while_ecs_hides_the_first_release(steps, keys, waits):
    """ECS may take 60 seconds to show a release. n1 is next, and n9 doesn't exist."""
    done = tuple(DoneStep(at, StepKind(kind), address, "") for at, kind, address in steps)
    settings = replace(STATIC, requests=frozenset({StepKind.DRAIN}))
    found = decide_next(NONE_REPLACED, settings=settings, poll={"steps": done}, **keys)
    assert (found.move.step is None) == waits
    assert (found.move.rule is Rule.ONE_AT_A_TIME) == waits
    assert len(found.poll.due) == 3


def test_done_request_is_only_sent_by_an_execution_whose_version_has_not_failed():
    settings = replace(STATIC, requests=frozenset({StepKind.DONE}))
    released = {"steps": (DoneStep(1.0, StepKind.RELEASE, "n2", ""),)}
    assert (
        get_step_or_rule(decide_next(ONE_REPLACED, settings=settings, poll=released)) == "done n0"
    )
    assert (
        decide_next(
            ONE_REPLACED,
            settings=settings,
            poll=released,
            history={"fault": CRASH_FAULT, "fault_at": 999.0},
        ).move.step
        is None
    )
    alone = {**released, "deployment": PollState.without_execution(0).deployment}
    assert decide_next(ONE_REPLACED, settings=settings, poll=alone).move.step is None


def history_with_comparison(text, agreement=Agreement.AGREE, *odd):
    """Return history fields with a fresh data comparison, in which the ``odd`` nodes differ."""
    result = Comparison(agreement, "keys", odd=odd, majority=True, spare=odd)
    return {
        "copies": ComparisonHistory.from_result(
            None, result, build_observation(text).analysis, 1000.0
        )
    }


def test_data_is_compared_before_a_release_and_the_differing_node_is_released_first():
    found = decide_next(NONE_REPLACED, settings=COMPARES)
    assert (found.move.compare, found.poll.rule) == (True, Rule.COPIES_UNKNOWN)
    history = history_with_comparison(NONE_REPLACED, Agreement.DIFFER, "n2")
    assert (
        get_step_or_rule(decide_next(NONE_REPLACED, settings=COMPARES, history=history))
        == "release n2"
    )


def test_a_bad_version_loses_its_new_voter_without_a_comparison():
    settings, history = (
        replace(MANAGED, can_compare_data=True),
        {"fault": CRASH_FAULT, "fault_at": 941.0},
    )
    found = decide_next(THREE_OLD_ONE_NEW, settings=settings, history=history, n3=UNLOCKED)
    assert (get_step_or_rule(found), found.poll.rule, found.poll.assessment) == (
        "remove n3",
        Rule.BAD_VERSION,
        WAIT,
    )
    assert found.poll.waits_for != "it crashed"
    assert decide_next(
        THREE_OLD_ONE_NEW, settings=settings, history={"steady_since": 999.0}, n3=UNLOCKED
    ).move.compare


def test_gate_is_not_reported_while_a_swap_is_being_finished():
    found = decide_next(
        THREE_OLD_ONE_NEW, settings=MANAGED, history={"steady_since": 999.0}, n3=UNLOCKED
    )
    assert (get_step_or_rule(found), found.poll.rule) == ("remove n1", None)


def test_bad_version_is_not_admitted_even_if_a_voter_is_missing():
    text, history = "good0 good0 new1 > new1", {"fault": CRASH_FAULT, "fault_at": 999.0}
    assert get_step_or_rule(decide_next(text, settings=MANAGED, n2=NOT_A_MEMBER)) == "admit n2"
    assert decide_next(text, settings=MANAGED, history=history, n2=NOT_A_MEMBER).move.step is None
    known = build_record("good2", status=RecordStatus.ROLLING_BACK)
    assert (
        get_step_or_rule(
            decide_next("new1 new1 good2 > good2", known, MANAGED, history=history, n2=NOT_A_MEMBER)
        )
        == "admit n2"
    )


@pytest.mark.parametrize(
    ("since", "keys", "ends"),
    [
        (999.0, {"n3": NOT_A_MEMBER}, True),
        (941.0, {"n3": AS_LEARNER}, False),
        (940.0, {"n3": AS_LEARNER}, True),
        (999.0, {"cluster": {"unsupported": ("It is odd.",)}}, True),
        (
            999.0,
            {"cluster": {"unsupported": ("It is odd.",)}, "n3": NOT_A_MEMBER, "n2": UNLOCKED},
            False,
        ),
        (999.0, {"n0": DOWN, "n1": DOWN}, False),
    ],
)
def test_the_verdict_waits_a_minute_at_most_for_the_swap_to_be_undone(since, keys, ends):
    found = decide_next(
        THREE_OLD_ONE_NEW,
        settings=MANAGED,
        history={"fault": CRASH_FAULT, "fault_at": since},
        **keys,
    )
    assert found.poll.assessment == (CRASH_FAULT if ends else WAIT)


# What counts against the version


def test_firing_alarm_is_recorded_as_a_fault_unless_it_is_ignored():
    found = decide_next(ONE_REPLACED, seen={"alarms": (Alarm("5xx", firing=True),)})
    assert (found.poll.history.fault.error, found.poll.history.fault_at) == ("AlarmRang", 1000.0)
    assert (
        decide_next(
            ONE_REPLACED,
            three_service_record(ignored_alarms_and_tasks=("5xx",)),
            seen={"alarms": found.poll.alarms},
        ).poll.alarms
        == ()
    )


def test_unhealthy_time_of_a_new_voter_accumulates_except_in_a_rollback():
    history = {"voted": {CANARY_TASK: 1.0}, "missed": (CANARY_TASK,)}
    assert (
        decide_next(ONE_REPLACED, history=history, n2=DOWN)
        .poll.history.unhealthy_periods[CANARY_TASK]
        .seconds
        == 1
    )
    later = decide_next(ONE_REPLACED, history=history, poll={"at": 1001.0}, n2=DOWN)
    assert later.poll.history.unhealthy_periods[CANARY_TASK].seconds == 0
    assert (
        decide_next(
            ONE_REPLACED, rolling_back_record(), history=history, n2=DOWN
        ).poll.history.unhealthy_periods
        == {}
    )


def test_poll_keeps_the_last_100_task_failures_of_the_tracked_deployments():
    text, known = (
        "good0 good0 good0 good0:failed new1:failed new1:failed > new1",
        build_record(ignored_alarms_and_tasks=("s0/new1/5",)),
    )
    found = decide_next(text, known, poll=FAILED).poll.failures
    assert [one.task for one in found] == ["t", "s0/new1/4"]
    many = tuple(TaskFailure(str(n), "") for n in range(150))
    for known in (three_service_record(), rolling_back_record()):
        assert decide_next(ONE_REPLACED, known, poll={"failures": many}).poll.failures == many[50:]


def test_a_rollback_counts_only_tasks_of_the_good_version_that_fail_from_now_on():
    text = "good0 good0:failed good0:failed | good0 fix3:failed > fix3 | good0 good1:failed > good1"
    known = rolling_back_record(failed_deployment_ids=("fix3", "good1"))
    first = decide_next(text, known).poll
    assert (first.failures, len(first.history.failed_before)) == ((), 4)
    later = decide_next(text, known, history={"failed_before": ("s0/good0/1",)}).poll
    assert [one.task for one in later.failures] == ["s0/good0/2", "s2/good1/1"]
    straggler = decide_next(
        "good0 | good0 | good0 new2:failed > new2",
        rolling_back_record(),
        history={"failed_before": ()},
    )
    assert straggler.poll.failures == ()


def test_irreversible_upgrade_is_recorded_as_soon_as_a_new_node_starts():
    settings = replace(
        STATIC, irreversible_upgrades=IrreversibleUpgrades(("etcd",), MINOR, at_first_start=True)
    )
    assert decide_next(ONE_REPLACED, settings=settings).state.record.converted == "s2"


# The end


def summarize_status(decision):
    return decision.state.record.status, decision.poll.phase, decision.poll.assessment.decision


STILL_RUNNING = (RecordStatus.RUNNING, Phase.REPLACING, DeploymentDecision.WAIT)


def test_deployment_ends_when_every_node_is_replaced_healthy_and_checked():
    found = decide_next(ALL_NEW)
    assert summarize_status(found) == (
        RecordStatus.SUCCEEDED,
        Phase.DEPLOYED,
        DeploymentDecision.SUCCEEDED,
    )
    assert found.state.good == per_service(version, "new1 new1 new1")
    assert (found.poll.deployment.progress, len(found.poll.deployment.stages)) == ("succeeded", 3)
    assert summarize_status(decide_next(ALL_OLD, rolling_back_record()))[:2] == (
        RecordStatus.ROLLED_BACK,
        Phase.ROLLED_BACK,
    )
    assert (
        decide_next(ALL_OLD, rolling_back_record()).poll.assessment.decision
        is DeploymentDecision.SUCCEEDED
    )
    assert (
        summarize_status(decide_next(ALL_NEW, n2=DOWN))
        == summarize_status(decide_next(ALL_NEW, history={"checked": ()}))
        == STILL_RUNNING
    )


def test_a_deployment_does_not_end_until_ecs_has_stopped_the_last_old_task():
    found = decide_next("new1 new1 new1 good0 > new1", settings=MANAGED, n3=NOT_A_MEMBER)
    assert (summarize_status(found), found.poll.history.progress_at) == (STILL_RUNNING, 900.0)
    listed = build_observation("new1 new1 new1 good0 > new1").services
    found = decide_next("new1 new1 new1", seen={"services": listed})
    assert (summarize_status(found), found.poll.history.progress_at) == (STILL_RUNNING, 1000.0)
    assert found.poll.waits_for == "ECS is stopping the last old tasks."


@pytest.mark.parametrize(
    ("history", "rule"),
    [
        ({}, Rule.COPIES_UNKNOWN),
        (history_with_comparison(ALL_NEW, Agreement.UNKNOWN), Rule.COPIES_UNKNOWN),
        (history_with_comparison(ALL_NEW, Agreement.DIFFER, "n2"), Rule.COPIES_DIFFER),
    ],
)
def test_a_deployment_does_not_end_until_the_copies_of_the_data_agree(history, rule):
    found = decide_next(ALL_NEW, three_service_record(final=True), COMPARES, history=history)
    assert summarize_status(found) == STILL_RUNNING
    assert found.poll.rule == rule
    assert found.move.compare == (not history)
    assert " data " in found.poll.waits_for
    assert (
        decide_next(ALL_NEW, settings=COMPARES, history=history_with_comparison(ALL_NEW)).poll.phase
        is Phase.DEPLOYED
    )
    assert decide_next(ALL_OLD, rolling_back_record(), COMPARES).poll.phase is Phase.ROLLED_BACK


@pytest.mark.parametrize(
    ("known", "seen", "phase", "error"),
    [
        (three_service_record(), {"later_record_id": "r-2"}, Phase.SUPERSEDED, "ReplacedByAnother"),
        (
            three_service_record(status=RecordStatus.HELD, ended_by=EndedBy.REQUEST),
            {},
            Phase.HELD,
            "StoppedByRequest",
        ),
        (rolling_back_record(ended_by=EndedBy.REQUEST), {}, Phase.ROLLING_BACK, "StoppedByRequest"),
    ],
)
def test_execution_stops_if_its_deployment_was_superseded_or_stopped_externally(
    known, seen, phase, error
):
    last = decide_next(ONE_REPLACED).poll
    poll = {"phase": Phase.REPLACING, "due": last.due, "rule": Rule.BAKING}
    found = decide_next(ONE_REPLACED, known, seen=seen, poll=poll)
    assert (found.poll.phase, found.poll.assessment.error) == (phase, error)
    assert (found.poll.due, found.poll.rule, found.move.reason) == ((), None, "")
    assert found.poll.deployment.replaced_by == seen.get("later_record_id")
    assert found.state == GuardState.from_record(known)


def test_a_deployment_is_superseded_when_ecs_gets_another_one():
    found = decide_next("good0 > fix2 | good0 > new1 | new1")
    assert summarize_status(found) == (
        RecordStatus.SUPERSEDED,
        Phase.SUPERSEDED,
        DeploymentDecision.FAILED,
    )


@pytest.mark.parametrize(
    "text",
    [
        pytest.param("good0 | good0 | good0 > new1", id="a service still deploys the bad version"),
        pytest.param("good0 | good0 | new1", id="a service runs only the bad version"),
    ],
)
def test_a_rollback_that_ecs_does_not_make_is_held_after_a_minute(text):
    def meaning(since):
        return decide_next(
            text, rolling_back_record(started_externally=True), history={"progress_at": since}
        ).poll.assessment

    assert (meaning(941.0), meaning(940.0).cause) == (WAIT, "ECS has not rolled back s2")


def test_fix_times_out_if_a_service_is_still_on_a_failed_ecs_deployment():
    def meaning(since):
        text, known = (
            "new1 | new1 | good0 > fix2",
            three_service_record("new1 new1", failed_deployment_ids=("fix2",)),
        )
        return decide_next(text, known, history={"progress_at": since}).poll.assessment

    assert (meaning(101.0), meaning(100.0).cause) == (WAIT, "the fix has not been deployed to s2")


STRAGGLES = "good0 | good0 | good0 > new9"
TWINS = "good0 > new9 | good0 | good0 new9 > new9"


@pytest.mark.parametrize(
    ("text", "known", "settings", "history", "sends"),
    [
        pytest.param(
            STRAGGLES,
            rolling_back_record(),
            STATIC,
            {"rolled_back_at": 970.0},
            True,
            id="30 seconds after the last rollback",
        ),
        pytest.param(
            STRAGGLES,
            rolling_back_record(),
            STATIC,
            {"rolled_back_at": 971.0},
            False,
            id="29 seconds after the last rollback",
        ),
        pytest.param(
            STRAGGLES,
            rolling_back_record(),
            STATIC,
            {"began": 971.0},
            False,
            id="29 seconds after the execution began",
        ),
        pytest.param(
            STRAGGLES,
            rolling_back_record(started_externally=True),
            STATIC,
            {},
            False,
            id="an external deployment by default",
        ),
        pytest.param(
            STRAGGLES,
            rolling_back_record(started_externally=True),
            replace(STATIC, roll_back_others=True),
            {},
            True,
            id="an external deployment that the guard may roll back",
        ),
        pytest.param(
            STRAGGLES,
            rolling_back_record(started_externally=True, ended_by=EndedBy.REQUEST),
            STATIC,
            {},
            True,
            id="an external deployment that was stopped on request",
        ),
        pytest.param(
            TWINS,
            rolling_back_record(),
            STATIC,
            {"rolled_back_at": 995.0},
            True,
            id="static nodes have twins",
        ),
        pytest.param(
            TWINS,
            rolling_back_record(),
            MANAGED,
            {"rolled_back_at": 995.0},
            False,
            id="managed nodes overlap",
        ),
    ],
)
def test_service_that_gets_the_bad_version_late_is_also_rolled_back(
    text, known, settings, history, sends
):
    """A rollback is extended at most every 30 seconds, unless static nodes have twins."""
    found = decide_next(text, known, settings, history=history)
    assert found.starts_rollback is sends
    assert not sends or (found.poll.history.rolled_back_at, found.poll.history.progress_at) == (
        1000,
        1000,
    )


def test_pinned_revision_is_unpinned_before_any_node_is_replaced():
    known = three_service_record("pin2 new1", started_externally=True)
    state = replace(GuardState.from_record(known), pins=per_service(target, "pin1"))
    found = decide_next("pin1 > pin2 | good0 > new1 | good0", known, seen={"state": state})
    assert (found.services_to_unpin, found.move.step) == (("s0",), None)
    assert found.poll.history.targets == per_service(target, "- new1")
    assert found.poll.waits_for == "Redeploying s0 with the image that the tag now points to."


def test_only_waits_is_false_if_the_decision_has_any_action_or_state_change():
    found, seen = decide_next(ONE_REPLACED, n2=DOWN), build_observation(ONE_REPLACED)
    seen = replace(seen, state=found.state)
    assert found.only_waits(seen)
    others = (
        replace(found, starts_rollback=True),
        replace(found, services_to_unpin=("s0",)),
        replace(found, node_to_check=seen.analysis.leader),
        replace(found, approval_to_request=TRAFFIC),
        replace(found, move=replace(found.move, compare=True)),
        replace(found, move=decide_next(ONE_REPLACED).move),
        replace(found, poll=replace(found.poll, assessment=CRASH_FAULT)),
        replace(
            found, poll=replace(found.poll, history=replace(found.poll.history, fault=CRASH_FAULT))
        ),
        replace(found, state=GuardState()),
    )
    assert not any(one.only_waits(seen) for one in others)


# Unlocking, pausing and skipping rules


def decide_while_unlocked(text, known=None, *services, **more):
    """Decide while the operator has unlocked ``services``, or by default an unrelated service."""
    known, unlock = (
        known or three_service_record(),
        Unlock(900.0, 2000.0, dict.fromkeys(services or ["s9"], ())),
    )
    tasks = mark_unlocked(unlock, build_observation(text, desired=1).tasks)
    seen = {
        "state": replace(GuardState.from_record(known), unlock=unlock),
        "tasks": tasks,
        **more.pop("seen", {}),
    }
    return decide_next(text, known, seen=seen, **more)


def test_only_unlocked_nodes_are_released_during_an_unlock():
    assert (
        get_step_or_rule(decide_while_unlocked(NONE_REPLACED))
        is get_step_or_rule(decide_while_unlocked(ONE_TO_ROLL_BACK, rolling_back_record()))
        is Rule.UNLOCKED
    )
    released = {"steps": (DoneStep(999.0, StepKind.RELEASE, "n0", ""),)}
    settings = replace(STATIC, requests=frozenset({StepKind.DRAIN}))
    assert (
        get_step_or_rule(
            decide_while_unlocked(NONE_REPLACED, None, "s2", poll=released, settings=settings)
        )
        == "release n2"
    )
    assert decide_while_unlocked(ALL_NEW, None, "s2", n2=UNLOCKED).poll.phase is Phase.DEPLOYED


def test_the_new_version_is_not_judged_while_nodes_are_unlocked():
    history = {
        "unhealthy_periods": {CANARY_TASK: UnhealthyPeriod(99.0)},
        "elections": (1.0,),
        "progress_at": 0.0,
    }
    found = decide_while_unlocked(
        ONE_REPLACED, history=history, seen={"alarms": (Alarm("5xx", firing=True),)}
    ).poll
    assert (found.assessment, found.history.unhealthy_periods, found.history.elections) == (
        WAIT,
        {},
        (),
    )
    assert found.history.progress_at == 1000.0
    assert (
        decide_while_unlocked(ONE_REPLACED, poll={"deadline": 60}).poll.assessment.error
        == verdict.OVERDUE
    )
    assert not decide_while_unlocked(STRAGGLES, rolling_back_record()).starts_rollback


def test_outage_of_30_seconds_restarts_the_node_timeout_when_it_ends():
    def history(since, settings=STATIC, **keys):
        found = decide_next(
            NONE_REPLACED, settings=settings, history={"down_since": since}, **keys
        ).poll.history
        return found.down_since, found.progress_at

    down = {"n1": DOWN, "n2": DOWN}
    assert (history(None, **down), history(950.0, **down)) == ((1000.0, 900.0), (950.0, 900.0))
    assert (history(970.0), history(971.0)) == ((None, 1000.0), (None, 900.0))


def test_time_in_which_no_function_ran_does_not_count_toward_a_nodes_timeout():
    """A gap of 60 seconds between polls is added to ``progress_at``, and one of 59 isn't."""
    found = [
        decide_next(NONE_REPLACED, poll={"at": at}).poll.history.progress_at
        for at in (941.0, 940.0)
    ]
    assert found == [900.0, 960.0]


def test_pause_blocks_the_next_node_but_not_completion():
    assert (
        get_step_or_rule(decide_next(ONE_REPLACED, three_service_record(paused="kim")))
        is Rule.PAUSED
    )
    assert decide_next(ALL_NEW, three_service_record(paused="kim")).poll.phase is Phase.DEPLOYED


@pytest.mark.parametrize(
    ("rule", "keys"),
    [
        (Rule.STABILISING, {"history": {"steady_since": 999.0}}),
        (
            Rule.BAKING,
            {
                "settings": WITH_BAKE,
                "history": {"bake": Bake(CANARY_TASK, 990.0, 7)},
                "leader": "n2",
            },
        ),
        (Rule.FREEZE, {"seen": {"freeze_reason": "It is Friday"}}),
        (Rule.COPY_ALARM, {"n0": reporting(damaged=("id-n2",))}),
        (
            Rule.NO_ROOM,
            {"n2": reporting(no_space_reason="is full"), "history": {"earlier_alarms": ("full",)}},
        ),
        (
            Rule.COPIES_UNKNOWN,
            {
                "settings": COMPARES,
                "history": history_with_comparison(ONE_REPLACED, Agreement.UNKNOWN),
            },
        ),
    ],
)
def test_a_rule_that_is_skipped_holds_no_node(rule, keys):
    assert get_step_or_rule(decide_next(ONE_REPLACED, **keys)) is rule
    found = decide_next(ONE_REPLACED, three_service_record(skips=(rule,)), **keys)
    assert (get_step_or_rule(found).split()[0], found.poll.phase) == ("release", Phase.REPLACING)
    assert found.poll.deployment.stages[0].status == "done"


def test_skipping_a_rule_does_not_skip_the_rules_after_it():
    known = three_service_record(skips=(Rule.STABILISING, Rule.BAKING), paused="kim")
    assert (
        get_step_or_rule(
            decide_next(ONE_REPLACED, known, WITH_BAKE, history={"steady_since": 999.0})
        )
        is Rule.PAUSED
    )


def test_skipped_rule_applies_again_after_the_deployment_ends():
    done = build_record(status=RecordStatus.SUCCEEDED, skips=(Rule.STABILISING,))
    assert decide_without_execution("new1 new1 new1", done, since=999.0) is Rule.STABILISING


def test_copies_are_still_compared_when_their_rules_are_skipped():
    known, differ = (
        three_service_record(skips=(Rule.COPIES_UNKNOWN, Rule.COPIES_DIFFER)),
        Agreement.DIFFER,
    )
    assert decide_next(ONE_REPLACED, known, COMPARES).move.compare
    assert (
        get_step_or_rule(
            decide_next(
                ONE_REPLACED,
                known,
                COMPARES,
                history=history_with_comparison(ONE_REPLACED, differ, "n2"),
            )
        )
        == "release n1"
    )
    found = decide_next(
        ALL_NEW, known, COMPARES, history=history_with_comparison(ALL_NEW, differ, "n2")
    )
    assert found.poll.phase is Phase.DEPLOYED


def test_a_rollback_may_skip_its_bake_too():
    found = decide_next(
        ONE_TO_ROLL_BACK, rolling_back_record(skips=(Rule.BAKING,)), WITH_BAKE, poll=FAILED
    )
    assert get_step_or_rule(found) == "release n2"


# Without an execution


def decide_without_execution(text, known=None, since=900.0, missing=(), **keys):
    """Return a reconciler's step or blocking rule, for a cluster that's been stable ``since``."""
    observed = replace(
        build_observation(text, known, **{"desired": 3} | keys), missing_services=missing
    )
    last = PollState.without_execution(900.0)
    history = replace(node_history.remember_cluster(last, observed), steady_since=since)
    decision = decide(observed, replace(last, history=history), MANAGED)
    assert (decision.state, decision.poll.phase, decision.poll.deployment) == (
        observed.state,
        Phase.ENDED,
        last.deployment,
    )
    return get_step_or_rule(decision)


HELD = build_record(
    status=RecordStatus.HELD, primaries_when_held=("new1",), failed_deployment_ids=("new1",)
)


def test_without_an_execution_no_node_is_replaced():
    assert (
        decide_without_execution(THREE_OLD_ONE_NEW, n3=NOT_A_MEMBER)
        is decide_without_execution(THREE_OLD_ONE_NEW, build_record(), n3=NOT_A_MEMBER)
        is Rule.NOT_FOLLOWED
    )
    assert decide_without_execution(THREE_OLD_ONE_NEW, HELD, n3=NOT_A_MEMBER) is Rule.HELD
    assert decide_without_execution("good0 good0 good0", missing=("s1",)) is Rule.SERVICE_MISSING
    assert (
        decide_without_execution("good0 good0 good0", missing=("s1",), n2=DOWN)
        is Rule.SERVICE_MISSING
    )
    assert (
        get_step_or_rule(decide_next(NONE_REPLACED, seen={"state": GuardState()}))
        is Rule.NOT_FOLLOWED
    )
    assert decide_without_execution("good0 good0 good0", since=999.0) is Rule.STABILISING
    assert decide_without_execution("good0 good0 good0 good0", n3=UNLOCKED) == "remove n3"


def test_held_version_fills_a_missing_vote_only_if_no_old_node_is_left():
    assert decide_without_execution("good0 good0 new1 > new1", HELD, n2=NOT_A_MEMBER) is Rule.HELD
    assert decide_without_execution("new1 new1 new1", HELD, n2=NOT_A_MEMBER) == "admit n2"
    ended = replace(HELD, status=RecordStatus.ROLLED_BACK)
    assert decide_without_execution("good0 good0 new1 > new1", ended, n2=NOT_A_MEMBER) == "admit n2"


@pytest.mark.parametrize(
    ("listed", "tasks"),
    [
        pytest.param(THREE_OLD_ONE_NEW, "new1 new1 new1", id="only the service counts show it"),
        pytest.param("new1 new1 new1", THREE_OLD_ONE_NEW, id="only the tasks show it"),
    ],
)
def test_untracked_deployment_is_detected_from_either_service_counts_or_tasks(listed, tasks):
    seen = replace(
        build_observation(tasks, desired=3, n3=NOT_A_MEMBER),
        services=build_observation(listed).services,
    )
    assert decide(seen, PollState.without_execution(900.0), MANAGED).poll.rule is Rule.NOT_FOLLOWED


@pytest.mark.parametrize(
    ("changed", "ends"),
    [
        ({}, True),
        ({"known": build_record("good0", "good0", **RESTORING)}, True),
        ({"known": build_record("good0", "good0")}, False),
        ({"at": 881.0}, False),
        ({"kind": StepKind.LOCK}, False),
        ({"address": "n9"}, False),
        ({"inherited": ()}, False),
        ({"n3": {"report": None}}, False),
        ({"n3": AS_LEARNER}, False),
        ({"n3": AS_LEARNER | reporting(unhealthy_reason="lags", applied_index=0)}, False),
        ({"n3": AS_LEARNER | DOWN}, True),
        ({"n0": UNLOCKED}, False),
    ],
)
def test_rollback_stops_a_preexisting_task_that_does_not_join_within_two_minutes(changed, ends):
    """By default, n3 already ran at the first poll (``inherited``) and was admitted at second 880.
    An ``end`` step stops its task."""
    keys = {"at": 880.0, "kind": StepKind.ADMIT, "address": "n3", "n3": NOT_A_MEMBER} | changed
    last = DoneStep(keys.pop("at"), keys.pop("kind"), keys.pop("address"), "")
    known = keys.pop(
        "known",
        build_record(
            status=RecordStatus.ROLLING_BACK,
            failed_deployment_ids=("new1",),
            target_versions="new1",
        ),
    )
    history = {"inherited": keys.pop("inherited", ("s0/good0/3",))}
    text, poll = "new1 new1 new1 good0 > good0", {"steps": (last,)}
    found = decide_next(text, known, MANAGED, history=history, poll=poll, **keys)
    assert (get_step_or_rule(found) == "end n3") == ends
    assert len(found.move.due) == 3


def test_a_voter_is_not_given_up_for_one_missed_reply():
    def after(text, settings=STATIC, **keys):
        """In the poll before, every task answered."""
        return decide_next(text, None, settings, history={"silent_since": {}}, **keys)

    move = after(ONE_REPLACED, n1=DOWN).move
    assert (move.reason, move.step, len(move.due)) == (
        "n1 just stopped responding. Waiting for another poll to confirm.",
        None,
        2,
    )
    assert get_step_or_rule(after(ONE_REPLACED)) == "release n1"
    assert get_step_or_rule(after(THREE_OLD_ONE_NEW, MANAGED, n3=NOT_A_MEMBER)) == "admit n3"
    dead = "good0 good0 good0:failed new1 > new1"
    assert get_step_or_rule(after(dead, MANAGED, n2=DEAD, n3=NOT_A_MEMBER)) == "remove n2"
    unlock = Unlock(0, 2000, {"s1": ()})
    seen = {
        "state": replace(GuardState.from_record(three_service_record()), unlock=unlock),
        "tasks": mark_unlocked(unlock, build_observation(ONE_REPLACED, desired=1).tasks),
    }
    assert get_step_or_rule(after(ONE_REPLACED, seen=seen, n1=DOWN)) == "release n1"


@pytest.mark.parametrize(("seconds", "released"), [(29.5, False), (30, True)])
def test_unresponsive_voter_is_released_only_after_30_seconds(seconds, released):
    history = {"silent_since": {"s1/good0/0": 1000 - seconds}}
    assert (
        get_step_or_rule(decide_next(ONE_REPLACED, history=history, n1=DOWN)) == "release n1"
    ) is released
    assert decide_next(ONE_REPLACED, history=history).poll.history.silent_since == {}


def test_deployment_continues_if_a_stack_update_removes_a_service_from_the_guard():
    four = build_record("new1 " * 4, "good0 " * 4)
    assert get_step_or_rule(decide_next(ONE_REPLACED, four)) == "release n1"
    assert decide_next(ALL_NEW, four).poll.phase is Phase.DEPLOYED


NEEDED = reporting(needed="has the only copy")
TWO_NEW = "good0 | new1 | new1"


def test_completion_waits_while_a_majority_of_nodes_are_unsafe_to_stop():
    poll = decide_next(TWO_NEW, three_service_record("- new1 new1"), n1=NEEDED, n2=NEEDED).poll
    assert (poll.assessment, poll.rule) == (WAIT, Rule.QUORUM_NEEDS_IT)
    assert poll.waits_for == "n1 has the only copy."


@pytest.mark.parametrize(
    ("text", "known", "keys"),
    [
        pytest.param(ALL_NEW, three_service_record(), {"n2": {}}, id="only one is needed"),
        pytest.param(
            "good0 | good0 | new1", three_service_record("- - new1"), {}, id="only one was replaced"
        ),
        pytest.param("good2 | good2 | good2", rolling_back_record(), {}, id="a rollback"),
        pytest.param(
            ALL_NEW,
            three_service_record(),
            {
                "seen": {
                    "state": replace(
                        GuardState.from_record(three_service_record()), unlock=Unlock(0, 950, {})
                    )
                }
            },
            id="the operator has released them",
        ),
    ],
)
def test_nodes_that_are_unsafe_to_stop_do_not_delay_completion_in_exempt_cases(text, known, keys):
    poll = decide_next(text, known, **{"n1": NEEDED, "n2": NEEDED} | keys).poll
    assert poll.assessment.decision is DeploymentDecision.SUCCEEDED
