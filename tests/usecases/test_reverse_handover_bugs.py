"""Defects that the reverse handover once had, put in again: its tests must find each of them."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace
from typing import Any

import pytest

from quorumshift.domain.cluster.policy import Policy
from quorumshift.domain.handover import goal
from quorumshift.domain.handover import iteration as turns
from quorumshift.domain.handover import memory as standstill
from quorumshift.domain.handover.memory import Memory
from tests.usecases import test_reverse_handover as tests

Patch = pytest.MonkeyPatch
BUGS: dict[str, tuple[Callable[[Patch], object], Callable[[], object]]] = {
    "the last resort asks for the quorum alone": (
        lambda patch: patch.setattr(goal, "last_resort_policy", _quorum_alone),
        tests.test_if_tasks_never_come_it_says_so_and_keeps_all_voters,
    ),
    "whoever was taken out is admitted again": (
        lambda patch: patch.setattr(goal, "excluded_nodes", lambda *_: frozenset()),
        tests.test_another_ready_task_takes_the_place_of_a_frozen_voter,
    ),
    "who answers is not silent": (
        lambda patch: patch.setattr(Memory, "unreachable", lambda *_: frozenset()),
        tests.test_a_voter_that_answers_only_clients_is_replaced_too,
    ),
    "what is refused is tried for ever": (
        lambda patch: patch.setattr(Memory, "lasting", lambda *_: frozenset()),
        lambda: tests.test_an_unreachable_green_node_does_not_block_the_way_back(
            "b1 b3 g1 g2", "g2"
        ),
    ),
    "only the leader is ever asked": (
        lambda patch: patch.setattr(turns, "_asked_before", lambda *_: 0),
        lambda: tests.test_an_unreachable_green_node_does_not_block_the_way_back("b1 b3 g1", "g1"),
    ),
    "what is answered as done is done": (
        lambda patch: patch.setattr(standstill, "is_done", lambda *_: None),
        lambda: tests.test_another_node_leads_if_the_first_choice_never_does("lying"),
    ),
    "nobody is told": (
        lambda patch: patch.setattr(turns, "_is_rollback_stuck", lambda *_: False),
        lambda: tests.test_missing_tasks_are_waited_for_with_the_minimum_of_voters("b2"),
    ),
}


def _quorum_alone(policy: Policy, **_: Any) -> Policy:
    return replace(policy, tolerance=0, minimum_voters=1, allow_unlocked=True)


@pytest.mark.slow
@pytest.mark.parametrize("name", BUGS)
def test_a_planted_defect_is_found(name: str, monkeypatch: Patch) -> None:
    plant, test = BUGS[name]
    plant(monkeypatch)
    with pytest.raises(AssertionError):
        test()
