"""What Step Functions writes into an execution's history, state by state.

AWS Step Functions API reference, "HistoryEvent"; the embedded Step Functions counts the same
(``tests/rehearsal/test_step_functions_limits.py``).
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

from tests.workflows.interpreter import waits_for_token

BOTH_ENDS = 2
"""ExecutionStarted, and how it ended."""


def cost(state: dict[str, Any], tries: int = 1) -> int:
    """Events of one stay: entered, exited (except for Fail), and for each of a task's
    ``tries``: scheduled, started, and succeeded, failed or timed out. One that waits for a token is
    also submitted."""
    if waits_for_token(state):
        return 6
    return {"Fail": 1, "Task": 2 + 3 * tries}.get(state["Type"], 2)


def worst(state: dict[str, Any]) -> int:
    """Events of the longest stay. Each retrier counts separately."""
    return cost(state, 1 + sum(retry["MaxAttempts"] for retry in state.get("Retry", ())))


def following(state: dict[str, Any]) -> Iterator[str]:
    """The names of the states that may come next."""
    for there in (state, *state.get("Choices", ()), *state.get("Catch", ())):
        if "Next" in there:
            yield there["Next"]
    if "Default" in state:
        yield state["Default"]


def dearest_round(states: dict[str, Any], start: str) -> int:
    """Events of the most expensive way from a state back to itself."""

    def ways(name: str, passed: frozenset[str]) -> Iterator[int]:
        for there in following(states[name]):
            unsent = waits_for_token(states[name]) and states[there]["Type"] == "Wait"
            events = worst(states[name]) - unsent
            if there == start:
                yield events
            elif there not in passed:
                for rest in ways(there, passed | {there}):
                    yield events + rest

    return max(ways(start, frozenset({start})))
