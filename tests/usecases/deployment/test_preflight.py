"""Tests the preflight check that keeps a deployment from starting while the voters are changing.

Executions named ``reconcile-*`` adjust the voters between deployments. Any other name is a
deployment's handover or reverse handover.
"""

from collections.abc import Sequence

import pytest

from quorumshift.domain.errors import DeploymentActive, Transient
from quorumshift.usecases.deployment.preflight import HANDOVER_WAIT_SECONDS, Preflight


class FakeExecutions:
    """A fake for the running executions, the deployments and the clock.

    ``looks``: the executions that are running at each poll. The last entry repeats.
    ``own``: the deployment that this execution has already created.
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


def measure_preflight_wait(world: FakeExecutions) -> float:
    """Run the preflight check, and return how many seconds it waited."""
    before = world.seconds
    preflight = Preflight(world, world, world)
    preflight.wait_for_handovers("e-1", "2026-11-22")
    return world.seconds - before


def test_preflight_does_not_wait_if_no_handover_is_running() -> None:
    world = FakeExecutions([()])
    assert measure_preflight_wait(world) == 0
    assert world.asked == []  # no deployment was looked up


def test_preflight_does_not_wait_if_the_execution_already_has_a_deployment() -> None:
    world = FakeExecutions([("handover-d-1",)], own="d-1")
    assert measure_preflight_wait(world) == 0
    assert world.asked == [("e-1", "2026-11-22")]


def test_preflight_waits_for_a_running_reconciliation() -> None:
    busy = ("reconcile-1",)
    assert (
        0 < measure_preflight_wait(FakeExecutions([busy, busy, busy, ()])) < HANDOVER_WAIT_SECONDS
    )


def test_preflight_raises_a_retryable_error_if_a_reconciliation_takes_too_long() -> None:
    world = FakeExecutions([("reconcile-1",)])
    with pytest.raises(Transient, match="reconcile-1 is moving votes"):
        measure_preflight_wait(world)
    assert world.seconds == 1000 + HANDOVER_WAIT_SECONDS


@pytest.mark.parametrize("others", [(), ("reconcile-1",)])
def test_a_running_reverse_handover_blocks_a_new_deployment_immediately(
    others: tuple[str, ...],
) -> None:
    """A concurrent reconciliation makes no difference, wherever it's listed."""
    for mover in ("back-d-1", "way-back-d-1"):
        for running in ((*others, mover), (mover, *others)):
            world = FakeExecutions([running])
            with pytest.raises(DeploymentActive, match=f"{mover} is still moving votes"):
                measure_preflight_wait(world)
            assert world.seconds == 1000


def test_a_handover_that_starts_during_the_wait_blocks_a_new_deployment() -> None:
    with pytest.raises(DeploymentActive, match="handover-d-2"):
        measure_preflight_wait(
            FakeExecutions([("reconcile-1",), ("reconcile-1",), ("handover-d-2",)])
        )
