"""Counts the events that Step Functions writes to an execution's history.

See "HistoryEvent" in the Step Functions API reference. The embedded Step Functions counts the same
way (``tests/rehearsal/simulated_aws/test_step_functions_limits.py``).
"""

from collections.abc import Iterator
from typing import Any

from tests.workflows.interpreter import waits_for_token

START_AND_END_EVENTS = 2
"""ExecutionStarted, and the event that ends the execution."""


def count_visit_events(state: dict[str, Any], tries: int = 1) -> int:
    """Return the number of events for one visit to a state.

    A state is entered and, unless it's a Fail state, exited. Each attempt at a task is scheduled,
    started and finished. A task that waits for a token is also submitted.
    """
    if waits_for_token(state):
        return 6
    return {"Fail": 1, "Task": 2 + 3 * tries}.get(state["Type"], 2)


def count_worst_case_events(state: dict[str, Any]) -> int:
    """Return the number of events for a visit that exhausts every retrier."""
    return count_visit_events(
        state, 1 + sum(retry["MaxAttempts"] for retry in state.get("Retry", ()))
    )


def list_next_states(state: dict[str, Any]) -> Iterator[str]:
    """The names of the states that may come next."""
    for transition in (state, *state.get("Choices", ()), *state.get("Catch", ())):
        if "Next" in transition:
            yield transition["Next"]
    if "Default" in state:
        yield state["Default"]


def count_loop_events(states: dict[str, Any], start: str) -> int:
    """Return the number of events on the most expensive path from a state back to itself."""

    def count_paths(name: str, visited: frozenset[str]) -> Iterator[int]:
        for next_name in list_next_states(states[name]):
            unsent = waits_for_token(states[name]) and states[next_name]["Type"] == "Wait"
            events = count_worst_case_events(states[name]) - unsent
            if next_name == start:
                yield events
            elif next_name not in visited:
                for rest in count_paths(next_name, visited | {next_name}):
                    yield events + rest

    return max(count_paths(start, frozenset({start})))
