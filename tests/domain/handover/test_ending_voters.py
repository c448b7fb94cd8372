"""AWS may tell so many voters to stop at once that the others are no quorum. Until they end they
still answer, so their votes can be taken in time."""

from __future__ import annotations

from dataclasses import replace

import pytest

from quorumshift.domain.cluster.observation import (
    ClusterObservation,
    Colour,
    MemberListSource,
    MemberStatus,
    Node,
    RaftRole,
    quorum,
)
from quorumshift.domain.cluster.policy import Policy
from quorumshift.domain.handover.goal import goal_for
from quorumshift.domain.handover.planner import plan_handover
from quorumshift.domain.handover.steps import Plan, PlanDecision, StepKind
from tests.domain.strategies import ETCD


def voter(name: str, leader: str, state: str) -> Node:
    """``state``: ``runs``, ``stops`` (and answers) or ``gone``."""
    runs = state == "runs"
    report = MemberStatus(name, term=2, leader=leader, last_index=9, applied_index=9)
    return Node(
        address=name,
        colour=Colour.BLUE if runs else Colour.NONE,
        role=RaftRole.VOTER,
        task=f"task/{name}" if runs else None,
        ready=runs,
        locked_until=7200.0 if runs else None,
        raft_id=name,
        report=None if state == "gone" else report,
        stopping=state == "stops",
    )


def cluster(leader: str, **states: str) -> ClusterObservation:
    """One voter a keyword; the service wants three tasks."""
    nodes = tuple(voter(name, leader, state) for name, state in states.items())
    return ClusterObservation(0.0, nodes, 3, MemberListSource.CONFIRMED)


def planned(seen: ClusterObservation) -> Plan:
    return plan_handover(seen, goal_for(seen, Colour.BLUE), ETCD, Policy())


def done(seen: ClusterObservation, found: Plan) -> ClusterObservation:
    """What is seen after the step."""
    assert found.step is not None
    if found.step.kind is StepKind.TRANSFER:
        leader = found.step.address
        nodes = [
            replace(node, report=replace(node.report, leader=leader)) if node.report else node
            for node in seen.nodes
        ]
    else:
        assert found.step.kind is StepKind.REMOVE
        nodes = [node for node in seen.nodes if node.address != found.step.address]
    return replace(seen, nodes=tuple(nodes))


@pytest.mark.parametrize(
    ("states", "steps"),
    [
        ({"a": "stops", "b": "stops", "c": "runs"}, ["transfer c", "remove a", "remove b"]),
        ({"a": "runs", "b": "stops", "c": "stops"}, ["remove b", "remove c"]),
        ({"a": "runs", "b": "gone", "c": "stops"}, ["remove b", "remove c"]),
        (
            {"a": "stops", "b": "stops", "c": "stops", "d": "runs", "e": "runs"},
            ["transfer d", "remove a", "remove b"],
        ),
    ],
)
def test_votes_leave_before_their_tasks_end(states: dict[str, str], steps: list[str]) -> None:
    seen = cluster("a", **states)
    for step in steps:
        found = planned(seen)
        assert found.step is not None, found.reason
        assert f"{found.step.kind} {found.step.address}" == step
        seen = done(seen, found)
        answering = sum(node.report is not None for node in seen.voters)
        assert answering >= quorum(len(seen.voters))
    staying = sum(node.task is not None for node in seen.voters)
    assert staying >= quorum(len(seen.voters))


def test_a_quorum_that_is_lost_already_is_waited_for() -> None:
    assert planned(cluster("a", a="runs", b="gone", c="gone")).decision is PlanDecision.WAIT


def test_without_anybody_who_stays_nothing_is_removed() -> None:
    assert planned(cluster("a", a="stops", b="stops", c="stops")).decision is PlanDecision.WAIT


def test_without_anybody_who_stays_a_ready_task_joins_and_votes_once_it_has_caught_up() -> None:
    seen = cluster("a", a="stops", b="stops", c="stops")
    learner = replace(voter("d", "a", "runs"), role=RaftRole.LEARNER, locked_until=None)
    outside = replace(learner, role=RaftRole.NON_MEMBER, raft_id=None, report=None)
    steps = [
        (step := planned(replace(seen, nodes=(*seen.nodes, node))).step) and step.kind
        for node in (replace(outside, ready=False), outside, replace(learner, report=None), learner)
    ]
    assert steps == [None, StepKind.ADMIT, None, StepKind.PROMOTE]
