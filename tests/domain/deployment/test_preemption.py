"""What is logged for a rollout that is stopped to make room."""

from __future__ import annotations

from quorumshift.domain.deployment.marks import make_room
from quorumshift.domain.deployment.progress import HookResult


def test_it_names_the_execution_to_follow_also_if_nobody_is_known_to_have_asked() -> None:
    reason = "the execution two deploys image v2 instead"
    assert make_room("two", "", "image v2") == HookResult(
        "Continue", False, reason, {"execution": "two"}
    )
