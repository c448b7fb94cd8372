"""Polls that failed because the function did not run, or died.

The state machine counts them, because no function can, and goes on: a transient error is no reason
to stop a deployment. Each failed poll also counts as one wait, so that the deadline still holds.
The rollout and the rollback are counted apart.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

MOST_FAILED = 240
"""How many polls of a loop may fail: two hours', at 30 s each. Then the deployment is stopped,
or its rollback is given up. In that time no function of ours has run, so nothing could have been
done earlier."""

OF_ROLLOUT = "missed"
"""The key of the execution's data that counts those of the rollout."""
OF_ROLLBACK = "missedOfRollback"
"""The key that counts those of the rollback."""


def no_failed_polls() -> dict[str, dict[str, int]]:
    """Both counts at the start of an execution."""
    return {count: {"looks": 0, "most": MOST_FAILED} for count in (OF_ROLLOUT, OF_ROLLBACK)}


def failed_polls(state: Mapping[str, Any], count: str) -> int:
    """How many have failed so far. ``state``: the execution's data; ``count``: one of the two
    keys."""
    return int((state.get(count) or {}).get("looks") or 0)


def error_if_given_up(state: Mapping[str, Any]) -> Mapping[str, Any] | None:
    """The error of the last failed poll, ``{"Error", "Cause"}``, if so many failed that the
    deployment or its rollback was given up. Otherwise ``None``."""
    for count in (OF_ROLLBACK, OF_ROLLOUT):
        if failed_polls(state, count) >= MOST_FAILED:
            return state[count].get("last") or {}
    return None
