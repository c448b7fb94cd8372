"""What a probe makes of one look at its deployment."""

from __future__ import annotations

import pytest

from quorumshift.probe.questions import SandboxState, infer_rollback_order


@pytest.mark.parametrize(
    ("statuses", "over", "turned"),
    [
        ("PENDING IN_PROGRESS", False, False),
        ("SUCCESSFUL", True, False),
        ("STOP_REQUESTED ROLLBACK_REQUESTED ROLLBACK_IN_PROGRESS", False, True),
        ("STOPPED ROLLBACK_SUCCESSFUL ROLLBACK_FAILED", True, True),
    ],
)
def test_each_status_of_ecs_tells_whether_it_is_over_and_has_turned(
    statuses: str, over: bool, turned: bool
) -> None:
    for status in statuses.split():
        seen = SandboxState(status, "", 1, 1, 0)
        assert (seen.has_ended, seen.is_aborted) == (over, turned), status


def test_a_look_names_stage_and_reason_if_there_are_any() -> None:
    tasks = "old tasks 1, new tasks 2, 10% of traffic on new tasks"
    assert str(SandboxState("PENDING", "", 1, 2, 10)) == f"PENDING: {tasks}"
    stopped = SandboxState("STOPPED", "BAKE_TIME", 1, 2, 10, "an alarm")
    assert str(stopped) == f"STOPPED at BAKE_TIME: {tasks} (an alarm)"


@pytest.mark.parametrize(
    ("new", "share", "order"),
    [(1, 100, "ask-move-end"), (1, 0, "move-ask-end"), (0, 0, "move-end-ask")],
)
def test_what_a_held_rollback_has_done_comes_before_the_hooks(
    new: int, share: int, order: str
) -> None:
    assert infer_rollback_order(SandboxState("ROLLBACK_IN_PROGRESS", "", 1, new, share)) == order
