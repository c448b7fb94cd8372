"""The lock before a rollback, against trying every choice of locks."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace
from itertools import combinations, product

import pytest

from quorumshift.domain.cluster.observation import Colour, quorum
from quorumshift.domain.handover.locks import rollback_steps
from quorumshift.domain.handover.steps import StepKind
from tests.domain.strategies import NOW, fleet

TASKS = ("b1", "b2", "b3", "g1", "g2", "g3")
PLACES = 3


def subsets(some: set[str], most: int) -> Iterator[set[str]]:
    """The smallest first."""
    return (set(one) for size in range(most + 1) for one in combinations(sorted(some), size))


@pytest.mark.parametrize("size", [1, 2, 3, 4, 5, 6])
@pytest.mark.parametrize("how", ["gone", "silent"])
def test_the_fewest_locks_that_save_the_quorum_are_taken_and_no_others(size: int, how: str) -> None:
    for voters, held in product(combinations(TASKS, size), subsets(set(TASKS), PLACES)):
        for lost in ("", *voters):
            locked = held - {lost} if how == "gone" else held
            said = {"voters": " ".join(voters), "locked": " ".join(locked)}
            said |= {"gone": lost, "silent": lost} if how == "gone" else {"silent": lost}
            seen = fleet(3, 3, desired=PLACES, leader=voters[0], **said)
            alive = set(voters) - {lost}
            saving = [
                (less, more)
                for less in subsets({one for one in locked if "b" in one}, PLACES)
                for more in subsets(alive - locked, PLACES - len(locked - less))
                if sum("b" in one or one in locked | more for one in alive) >= quorum(size)
            ]
            steps = rollback_steps(seen)
            if not saving or not saving[0][1]:
                assert steps == (), said
                continue
            done = {
                step.kind: {node.address for node in seen.nodes if node.task in step.tasks}
                for step in steps
            }
            less, more = done.get(StepKind.RELEASE, set()), done[StepKind.LOCK]
            assert (less, more) in saving, said
            assert (len(less), len(more)) == tuple(map(len, saving[0])), said
            assert steps[-1].kind is StepKind.LOCK


def test_the_place_comes_from_a_blue_task_without_a_vote_if_there_is_one() -> None:
    seen = fleet(3, 3, voters="b1 g1 g2 g3", silent="g1", locked="b1 b2 g1 g2", desired=4)
    assert [step.address for step in rollback_steps(seen)] == ["b2", "g3"]


def test_the_protection_of_somebody_else_makes_no_place() -> None:
    seen = fleet(3, 3, voters="g1 g2 g3", leader="g2", silent="g1", locked="b1 g1 g2")
    shared = (replace(n, foreign_until=NOW + 60) if n.address == "b1" else n for n in seen.nodes)
    assert rollback_steps(seen)
    assert rollback_steps(replace(seen, nodes=tuple(shared))) == ()


def test_a_voter_of_neither_colour_may_end_too() -> None:
    seen = fleet(3, 3, voters="b1 b2 g1", gone="b2", silent="b2")
    nodes = (replace(n, colour=Colour.NONE) if n.address == "g1" else n for n in seen.nodes)
    (step,) = rollback_steps(replace(seen, nodes=tuple(nodes)))
    assert step.address == "g1"


def test_a_voter_that_answers_though_its_task_is_ending_does_not_count() -> None:
    seen = fleet(3, 3, voters="b1 b2 g1")
    nodes = (replace(n, task=None) if n.address == "b2" else n for n in seen.nodes)
    (step,) = rollback_steps(replace(seen, nodes=tuple(nodes)))
    assert step.address == "g1"
