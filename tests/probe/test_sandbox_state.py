"""Tests how ``quorumshift probe`` interprets one observation of its sandbox deployment.

``SandboxState`` takes the ECS status, the stage, the numbers of old and new tasks, and the new
tasks' percentage of the traffic.
"""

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
def test_ecs_status_determines_whether_the_deployment_has_ended_or_is_aborted(
    statuses: str, over: bool, turned: bool
) -> None:
    for status in statuses.split():
        seen = SandboxState(status, "", 1, 1, 0)
        assert (seen.has_ended, seen.is_aborted) == (over, turned), status


def test_sandbox_state_text_includes_the_stage_and_reason_only_if_present() -> None:
    tasks = "old tasks 1, new tasks 2, 10% of traffic on new tasks"
    assert str(SandboxState("PENDING", "", 1, 2, 10)) == f"PENDING: {tasks}"
    stopped = SandboxState("STOPPED", "BAKE_TIME", 1, 2, 10, "an alarm")
    assert str(stopped) == f"STOPPED at BAKE_TIME: {tasks} (an alarm)"


@pytest.mark.parametrize(
    ("new", "share", "order"),
    [(1, 100, "ask-move-end"), (1, 0, "move-ask-end"), (0, 0, "move-end-ask")],
)
def test_rollback_order_is_inferred_from_the_tasks_and_traffic_while_a_hook_blocks(
    new: int, share: int, order: str
) -> None:
    """``order`` is the order in which ECS calls the hook (``ask``), moves the traffic back
    (``move``) and stops the new tasks (``end``). Whatever has already happened comes before the
    hook."""
    assert infer_rollback_order(SandboxState("ROLLBACK_IN_PROGRESS", "", 1, new, share)) == order
