"""No deployment begins while votes are being moved."""

from __future__ import annotations

from collections.abc import Sequence

import pytest

from quorumshift.domain.errors import DeploymentActive, Transient
from quorumshift.usecases.starting import HANDOVER_WAIT_SECONDS, Preflight


class Moving:
    """What runs at each look; the last entry stays. The looks drive the clock.

    ``own``: the deployment that the execution has already started.
    """

    def __init__(self, looks: Sequence[tuple[str, ...]], own: str | None = None) -> None:
        self._looks, self._own = list(looks), own
        self.asked: list[tuple[str, str]] = []
        self.seconds = 1000.0

    def running(self) -> tuple[str, ...]:
        return self._looks.pop(0) if len(self._looks) > 1 else self._looks[0]

    def find_by_execution(self, execution: str, since: str) -> str | None:
        self.asked.append((execution, since))
        return self._own

    def now(self) -> float:
        return self.seconds

    def sleep(self, seconds: float) -> None:
        assert seconds > 0
        self.seconds += seconds


def wait(world: Moving) -> float:
    """How many seconds it took."""
    before = world.seconds
    beginning = Preflight(world, world, world)
    beginning.wait_for_handovers("e-1", "2026-11-22")
    return world.seconds - before


def test_if_no_votes_move_it_begins_at_once() -> None:
    world = Moving([()])
    assert wait(world) == 0
    assert world.asked == []


def test_an_execution_that_already_has_a_deployment_goes_on() -> None:
    world = Moving([("handover-d-1",)], own="d-1")
    assert wait(world) == 0
    assert world.asked == [("e-1", "2026-11-22")]


def test_votes_that_follow_their_tasks_are_waited_for() -> None:
    busy = ("reconcile-1",)
    assert 0 < wait(Moving([busy, busy, busy, ()])) < HANDOVER_WAIT_SECONDS


def test_a_longer_wait_is_tried_again() -> None:
    world = Moving([("reconcile-1",)])
    with pytest.raises(Transient, match="reconcile-1 is moving votes"):
        wait(world)
    assert world.seconds == 1000 + HANDOVER_WAIT_SECONDS


@pytest.mark.parametrize("others", [(), ("reconcile-1",)])
def test_an_earlier_deployment_that_still_moves_votes_refuses(others: tuple[str, ...]) -> None:
    """So it does if votes follow their tasks at the same time, in any order of the list."""
    for mover in ("back-d-1", "way-back-d-1"):
        for running in ((*others, mover), (mover, *others)):
            world = Moving([running])
            with pytest.raises(DeploymentActive, match=f"{mover} is still moving votes"):
                wait(world)
            assert world.seconds == 1000


def test_a_handover_that_starts_during_the_wait_blocks_a_new_deployment() -> None:
    with pytest.raises(DeploymentActive, match="handover-d-2"):
        wait(Moving([("reconcile-1",), ("reconcile-1",), ("handover-d-2",)]))
