"""Locks while nobody tells who votes."""

from __future__ import annotations

from dataclasses import replace
from itertools import combinations

import pytest

from quorumshift.domain.cluster.observation import ClusterObservation, Membership, Standing, quorum
from quorumshift.domain.cluster.policy import Policy
from quorumshift.domain.handover.locks import blind_lock_step
from quorumshift.domain.handover.memory import updated_memory
from quorumshift.domain.handover.steps import Step, StepKind
from tests.domain.strategies import fleet


def test_only_tasks_are_remembered() -> None:
    blind = replace(fleet(3, 3), membership=Membership.UNKNOWN)
    gone = Step(StepKind.REMOVE, "b4", "4", None, "")
    assert updated_memory(blind, None, gone, "", Policy()).voted == ()


def locked_blindly(seen: ClusterObservation, lost: str = "", step: Step | None = None) -> set[str]:
    """Who is locked when no node answers after this look and this step, and a task is lost."""
    nodes = tuple(
        replace(node, standing=Standing.OUTSIDE, raft_id=None, report=None)
        for node in seen.nodes
        if node.address != lost
    )
    blind = replace(seen, nodes=nodes, membership=Membership.UNKNOWN)
    memory = updated_memory(seen, None, None, "", Policy())
    assert blind_lock_step(seen, memory.voted) is None, "while votes are seen, the planner locks"
    for tried in (step, None):
        memory = updated_memory(blind, memory, tried, "", Policy())
    lock = blind_lock_step(blind, memory.voted)
    return {node.address for node in nodes if lock and node.task in lock.tasks}


@pytest.mark.parametrize("size", [3, 4, 5])
def test_whichever_task_is_lost_a_rollback_leaves_a_quorum(size: int) -> None:
    """All voters among three blue and three green tasks, with every quorum of them locked."""
    for voters in combinations(("b1", "b2", "b3", "g1", "g2", "g3"), size):
        for held in combinations(voters, quorum(size)):
            seen = fleet(3, 3, voters=" ".join(voters), leader=voters[0], locked=" ".join(held))
            for lost in voters:
                locked = (set(held) - {lost}) | locked_blindly(seen, lost)
                left = [one for one in voters if one != lost and (one in locked or "b" in one)]
                assert len(left) >= quorum(size), (voters, held, lost)
                assert len(locked) <= seen.desired
                assert locked <= set(voters)


@pytest.mark.parametrize(
    ("kind", "address", "held", "then"),
    [
        (StepKind.ADMIT, "g3", "g1 g2", {"g3"}),
        (StepKind.PROMOTE, "g3", "g1 g2", {"g3"}),
        (StepKind.PROMOTE, "g3", "b1 g1", {"g2"}),
        (StepKind.REMOVE, "g1", "b1 b2", {"g2"}),
        (StepKind.TRANSFER, "g1", "b1 b2", {"g1"}),
        (StepKind.TRANSFER, "g1", "b1 b2 b3 g3", set()),
    ],
)
def test_a_vote_that_the_last_step_may_have_moved_comes_last(
    kind: StepKind, address: str, held: str, then: set[str]
) -> None:
    seen = fleet(3, 3, voters="b1 b2 g1 g2", locked=held)
    (task,) = (node.task for node in seen.nodes if node.address == address)
    assert locked_blindly(seen, step=Step(kind, address, None, task, "")) == then
