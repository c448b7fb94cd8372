"""Tests the planner when AWS stops so many voters at once that the others aren't a quorum.

Stopping tasks respond until they exit, so there is time to remove them from the member list.
"""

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


def build_voter(name: str, leader: str, state: str) -> Node:
    """``state`` is ``runs``, ``stops`` (stopping, but still responding) or ``gone`` (stopped)."""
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


def build_cluster(leader: str, **states: str) -> ClusterObservation:
    """Build an observation with a desired count of three. Each keyword is a voter's address."""
    nodes = tuple(build_voter(name, leader, state) for name, state in states.items())
    return ClusterObservation(0.0, nodes, 3, MemberListSource.CONFIRMED)


def plan_next_step(observation: ClusterObservation) -> Plan:
    return plan_handover(observation, goal_for(observation, Colour.BLUE), ETCD, Policy())


def apply_step(observation: ClusterObservation, plan: Plan) -> ClusterObservation:
    """Return the observation after the plan's next step."""
    assert plan.step is not None
    if plan.step.kind is StepKind.TRANSFER:
        leader = plan.step.address
        nodes = [
            replace(node, report=replace(node.report, leader=leader)) if node.report else node
            for node in observation.nodes
        ]
    else:
        assert plan.step.kind is StepKind.REMOVE
        nodes = [node for node in observation.nodes if node.address != plan.step.address]
    return replace(observation, nodes=tuple(nodes))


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
def test_stopping_voters_are_removed_until_the_running_voters_form_a_quorum(
    states: dict[str, str], steps: list[str]
) -> None:
    observation = build_cluster("a", **states)
    for step in steps:
        plan = plan_next_step(observation)
        assert plan.step is not None, plan.reason
        assert f"{plan.step.kind} {plan.step.address}" == step
        observation = apply_step(observation, plan)
        answering = sum(node.report is not None for node in observation.voters)
        assert answering >= quorum(len(observation.voters))
    staying = sum(node.task is not None for node in observation.voters)
    assert staying >= quorum(len(observation.voters))


def test_planner_waits_if_the_quorum_is_already_lost() -> None:
    assert (
        plan_next_step(build_cluster("a", a="runs", b="gone", c="gone")).decision
        is PlanDecision.WAIT
    )


def test_planner_waits_if_every_voter_is_stopping() -> None:
    assert (
        plan_next_step(build_cluster("a", a="stops", b="stops", c="stops")).decision
        is PlanDecision.WAIT
    )


def test_ready_task_is_admitted_and_promoted_while_every_voter_is_stopping() -> None:
    """Task d is first not ready, then ready, then a silent learner, and then a caught-up one."""
    observation = build_cluster("a", a="stops", b="stops", c="stops")
    learner = replace(build_voter("d", "a", "runs"), role=RaftRole.LEARNER, locked_until=None)
    outside = replace(learner, role=RaftRole.NON_MEMBER, raft_id=None, report=None)
    steps = [
        (step := plan_next_step(replace(observation, nodes=(*observation.nodes, node))).step)
        and step.kind
        for node in (replace(outside, ready=False), outside, replace(learner, report=None), learner)
    ]
    assert steps == [None, StepKind.ADMIT, None, StepKind.PROMOTE]
