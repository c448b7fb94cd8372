"""Tests that each rule blocks a node's replacement in the situation that it's meant for.

The voters are b1 to b3. b1 leads, so b2 is replaced first.
``packages/guard/guard_tests/simulations/test_gates.py`` covers the rules that need a running
deployment.
"""

from dataclasses import replace

import pytest

from guard_tests.decisions.sample_analyses import FAR_FUTURE, build_analysis
from quorumshift.domain.cluster.observation import MemberListSource
from quorumshift.domain.cluster.replica_consistency import Agreement, Comparison
from quorumshift.domain.handover.steps import StepKind
from quorumshift.domain.maintenance.plan import (
    Circumstances,
    DuePlan,
    DueVoter,
    Placement,
    plan_due_replacements,
)
from quorumshift.domain.rules import ReplacementReason, Rule
from quorumshift_guard.decisions import copies
from quorumshift_guard.decisions.nodes import next_move
from quorumshift_guard.model.services import ServiceTasks

NAMES = ("b1", "b2", "b3")


def build_services(current=(), **changes):
    """Return one service per node. Its task is outdated unless the node is listed in
    ``current``."""
    tasks = {name: frozenset({f"arn:task/{name}"}) for name in NAMES}
    return [
        replace(
            ServiceTasks(name, 1, arns, frozenset() if name in current else arns, surges=False),
            **changes,
        )
        for name, arns in tasks.items()
    ]


def find_blocking_rule(analysis=None, each=None, *, managed=False):
    """Return the rule that blocks the next node, and check that no node is released or removed.
    ``each`` has the tasks of each service."""
    move = next_move(analysis or build_analysis(), each or build_services(), None, managed=managed)
    assert (move.step and move.step.kind) not in (StepKind.RELEASE, StepKind.REMOVE)
    return move.due[0].rule


def test_without_a_rule_the_first_follower_is_released():
    move = next_move(build_analysis(), build_services(), None, managed=False)
    assert (move.step.kind, move.step.address, move.due[0].rule) == (StepKind.RELEASE, "b2", None)


def test_twins_rule_blocks_when_a_static_service_has_a_second_task():
    first, *others = build_services()
    assert (
        find_blocking_rule(each=[replace(first, tasks=first.tasks | {"twin"}), *others])
        is Rule.TWINS
    )


def test_cluster_unknown_rule_blocks_without_a_member_list():
    assert (
        find_blocking_rule(build_analysis(membership=MemberListSource.UNKNOWN))
        is Rule.CLUSTER_UNKNOWN
    )


def test_bad_version_rule_blocks_when_new_tasks_may_not_replace_voters():
    assert find_blocking_rule(each=build_services(may_retire=False)) is Rule.BAD_VERSION


def test_protected_by_others_rule_blocks_an_externally_protected_task():
    seen = build_analysis(b2={"foreign_until": FAR_FUTURE})
    assert (
        find_blocking_rule(seen, build_services(current=("b1", "b3"))) is Rule.PROTECTED_BY_OTHERS
    )


def test_one_at_a_time_rule_blocks_while_another_node_is_down_or_ahead():
    assert (
        find_blocking_rule(build_analysis(down=["b3"]), build_services(current=["b3"]))
        is Rule.ONE_AT_A_TIME
    )
    move = next_move(build_analysis(), build_services(), None, managed=False)
    assert [one.rule for one in move.due[1:]] == [Rule.ONE_AT_A_TIME] * 2


def test_locks_missing_rule_blocks_while_another_voter_is_unlocked():
    assert (
        find_blocking_rule(build_analysis(b3={"locked_until": None}), build_services(["b3"]))
        is Rule.LOCKS_MISSING
    )


def test_copy_alarm_rule_blocks_while_another_member_has_corrupt_data():
    seen = build_analysis(b1={"says": {"damaged": ("id-b3",)}})
    assert find_blocking_rule(seen, build_services(current=["b3"])) is Rule.COPY_ALARM


def test_no_room_rule_blocks_while_another_member_is_out_of_space():
    seen = build_analysis(b3={"says": {"no_space_reason": "is full"}})
    assert find_blocking_rule(seen, build_services(current=["b3"])) is Rule.NO_ROOM


def test_quorum_needs_it_rule_blocks_when_both_followers_lag():
    """Both followers lag. They still count for the quorum, so neither may go."""
    lags = {"says": {"last_index": 0, "applied_index": 0}}
    ahead = {"says": {"last_index": FAR_FUTURE, "applied_index": FAR_FUTURE}}
    assert find_blocking_rule(build_analysis(b1=ahead, b2=lags, b3=lags)) is Rule.QUORUM_NEEDS_IT


def test_successor_not_ready_rule_blocks_until_a_new_task_is_ready():
    assert (
        find_blocking_rule(each=build_services(surges=True), managed=True)
        is Rule.SUCCESSOR_NOT_READY
    )


@pytest.mark.parametrize(
    ("agreement", "rule"),
    [
        pytest.param(Agreement.UNKNOWN, Rule.COPIES_UNKNOWN, id="copies-unknown"),
        pytest.param(Agreement.DIFFER, Rule.COPIES_DIFFER, id="copies-differ"),
        (Agreement.AGREE, None),
    ],
)
def test_copies_rules_block_unless_the_members_data_agrees(agreement, rule):
    seen, each = build_analysis(), build_services()
    compared = copies.ComparisonHistory.from_result(
        None, Comparison(agreement, "keys"), seen, 1000.0
    )
    move = next_move(seen, each, None, managed=False)
    move = copies.require_consistent_copies(move, seen, each, compared, undo=False)
    assert move.rule == rule
    assert (move.step is None) == (rule is not None)


@pytest.mark.parametrize(
    ("given", "rule"),
    [
        pytest.param(Circumstances(enabled=False), Rule.DISABLED, id="disabled"),
        pytest.param(Circumstances(enabled=True, failed_at=900.0), Rule.BACKOFF, id="backoff"),
        pytest.param(Circumstances(enabled=True, failing=True), None, id="urgent"),
        (Circumstances(enabled=True), None),
    ],
)
def test_draining_node_is_replaced_unless_maintenance_is_disabled_or_backing_off(given, rule):
    draining = [Placement("arn:task/b2", "b2", 0.0, draining=True)]
    assert plan_due_replacements(build_analysis(), draining, (), given).rule is rule


@pytest.mark.parametrize(("failing", "rule"), [(True, Rule.BACKOFF), (False, None)])
def test_zone_rebalancing_waits_while_new_tasks_are_failing(failing, rule):
    seen = build_analysis(b1={"zone": "a"}, b2={"zone": "a"}, b3={"zone": "b"})
    crowded = [Placement("arn:task/b2", "b2", 0.0, unbalanced=True)]
    assert (
        plan_due_replacements(seen, crowded, (), Circumstances(enabled=True, failing=failing)).rule
        is rule
    )


@pytest.mark.parametrize(("deadline", "has_time"), [(None, True), (1500.0, True), (1499.0, False)])
def test_there_is_time_for_a_bake_if_each_node_still_meets_its_deadline(deadline, has_time):
    """A 300-second bake and two 100-second replacements last from second 1000 to 1500."""
    nodes = tuple(
        DueVoter(name, name, name, ReplacementReason.RETIRING, deadline) for name in NAMES[:2]
    )
    assert DuePlan(1000.0, nodes).has_time(300, 100) is has_time
