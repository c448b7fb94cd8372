"""The longest possible execution fits into the history that Step Functions allows."""

import math
from typing import Any

import pytest
from hypothesis import example, given, settings
from hypothesis import strategies as st

from quorumshift.config.checks import MAX_COMMAND_SECONDS
from quorumshift.domain.deployment.budgets import (
    EVENTS_PER_COMMAND_STEP,
    EVENTS_PER_FAILED_POLL,
    EVENTS_PER_POLL,
    EVENTS_PER_RETRIED_POLL,
    MAX_EARLY_POLLS,
    MAX_FAILED_POLLS,
    MAX_HISTORY_EVENTS,
    MAX_UNPAUSED_ITERATIONS,
    OTHER_EVENTS,
    PREEMPTION_TIMEOUT_SECONDS,
    THROTTLE_SECONDS,
    choose_poll_seconds,
    get_min_pause_seconds,
    list_pre_deploy_loops,
)
from quorumshift.domain.deployment.ownership import MAX_FUNCTION_STEPS_SECONDS
from quorumshift.domain.deployment.rollback import MAX_REVERSE_HANDOVERS
from quorumshift.domain.deployment.step_task import ECS_DELAY_SECONDS
from quorumshift.domain.handover.steps import LONGEST_SECONDS
from quorumshift.domain.request.request import BUILD_DEADLINE_SECONDS
from tests.workflows.event_costs import (
    START_AND_END_EVENTS,
    count_loop_events,
    count_visit_events,
    count_worst_case_events,
    list_next_states,
)
from tests.workflows.interpreter import get_state_type
from workflows.rendered import machine

DEPLOY = machine("deploy")
STATES: dict[str, Any] = DEPLOY["States"]
WAITS = sorted(name for name in STATES if name.startswith("WaitFor"))
FAILED_POLL_STATES = {"CountFailedPoll", "CountFailedRollbackPoll"}
WITHOUT_FAILED_POLLS = STATES | {name: {"Type": "Fail"} for name in FAILED_POLL_STATES}
EVENTS_BY_LOOP = {name: count_loop_events(WITHOUT_FAILED_POLLS, name) for name in WAITS}
EVENTS_BY_FAILED_LOOP = {name: count_loop_events(STATES, name) for name in FAILED_POLL_STATES}
LONGEST_MINUTES = 7200
COMMAND_TIMEOUTS = [MAX_COMMAND_SECONDS // 5] * 5
COMMAND_LOOP_EVENTS = count_loop_events(STATES, "RunCommandStep")


def find_looping_states() -> set[str]:
    """Return the states that an execution can enter more than once."""
    return {name for name in STATES if name in _find_reachable(name)}


def _find_reachable(start: str) -> set[str]:
    reached: set[str] = set()
    todo = list(list_next_states(STATES[start]))
    while todo:
        name = todo.pop()
        if name not in reached:
            reached.add(name)
            todo += list_next_states(STATES[name])
    return reached


def count_longest_history(
    interval: int, preemption_seconds: int, build_seconds: int, deadline: int
) -> int:
    """Count the events of an execution that enters every state, and loops as long as it can."""
    rounds = {
        "WaitForOtherSteps": math.ceil(
            (MAX_FUNCTION_STEPS_SECONDS + MAX_COMMAND_SECONDS) / interval
        ),
        "WaitForCommandStep": sum(
            math.ceil((seconds + ECS_DELAY_SECONDS) / interval) for seconds in COMMAND_TIMEOUTS
        ),
        "WaitForRoom": math.ceil(preemption_seconds / interval),
        "WaitForBuild": math.ceil(build_seconds / interval),
        "WaitForDeployment": math.ceil(deadline / interval) + MAX_EARLY_POLLS,
        "WaitForRollback": math.ceil(deadline / interval) + MAX_EARLY_POLLS + MAX_REVERSE_HANDOVERS,
    }
    assert sorted(rounds) == WAITS
    once = sum(
        count_worst_case_events(state)
        for name, state in STATES.items()
        if name not in find_looping_states()
    )
    loops = sum(times * EVENTS_BY_LOOP[name] for name, times in rounds.items())
    loops += (len(COMMAND_TIMEOUTS) + 1) * COMMAND_LOOP_EVENTS
    # Failed polls can continue past the deadline, because only a function can notice it.
    failed_polls = sum(MAX_FAILED_POLLS * events for events in EVENTS_BY_FAILED_LOOP.values())
    return START_AND_END_EVENTS + once + loops + failed_polls


def choose_interval(
    configured_interval: int, preemption_seconds: int, build_seconds: int, deadline: int
) -> int:
    rollout = (deadline, EVENTS_PER_POLL)
    before = [(seconds, EVENTS_PER_RETRIED_POLL) for seconds in (preemption_seconds, build_seconds)]
    before += list_pre_deploy_loops(COMMAND_TIMEOUTS)
    return choose_poll_seconds(configured_interval, (*before, rollout, rollout))


def test_every_loop_can_reach_a_wait_and_only_the_expected_tasks_repeat() -> None:
    for name in find_looping_states():
        assert any(wait == name or wait in _find_reachable(name) for wait in WAITS)
    assert {name for name in find_looping_states() if get_state_type(STATES[name]) == "Task"} == {
        "PollOtherSteps",
        "MakeRoom",
        "PollBuild",
        "RunPreDeploy",
        "RunCommandStep",
        "PollCommandStep",
        "PollDeployment",
        "PollRollback",
    }


def test_each_loop_adds_as_many_history_events_as_the_budget_assumes() -> None:
    assert {
        "WaitForOtherSteps": EVENTS_PER_RETRIED_POLL,
        "WaitForCommandStep": EVENTS_PER_RETRIED_POLL,
        "WaitForRoom": EVENTS_PER_RETRIED_POLL,
        "WaitForBuild": EVENTS_PER_RETRIED_POLL,
        "WaitForDeployment": EVENTS_PER_POLL,
        "WaitForRollback": EVENTS_PER_POLL,
    } == EVENTS_BY_LOOP
    assert COMMAND_LOOP_EVENTS == EVENTS_PER_COMMAND_STEP
    assert set(EVENTS_BY_FAILED_LOOP.values()) == {EVENTS_PER_FAILED_POLL}


@pytest.mark.slow
@settings(deadline=None)
@given(
    st.integers(5, 300),
    st.integers(10, LONGEST_MINUTES).map(lambda minutes: minutes * 60),
    st.sampled_from([0, BUILD_DEADLINE_SECONDS]),
    st.sampled_from([0, PREEMPTION_TIMEOUT_SECONDS]),
)
@example(
    configured_interval=5,
    deadline=208 * 60,
    build_seconds=BUILD_DEADLINE_SECONDS,
    preemption_seconds=PREEMPTION_TIMEOUT_SECONDS,
)
def test_the_worst_build_rollout_and_rollback_fit_into_one_history(
    configured_interval: int, deadline: int, build_seconds: int, preemption_seconds: int
) -> None:
    interval = choose_interval(configured_interval, preemption_seconds, build_seconds, deadline)
    assert interval >= configured_interval
    assert (
        count_longest_history(interval, preemption_seconds, build_seconds, deadline)
        <= MAX_HISTORY_EVENTS
    )
    if interval > configured_interval:  # polling 10% faster would come close to the limit
        assert (
            count_longest_history(
                math.floor(interval * 0.9), preemption_seconds, build_seconds, deadline
            )
            > 0.9 * MAX_HISTORY_EVENTS
        )


def test_the_poll_interval_grows_as_soon_as_the_history_budget_is_exceeded() -> None:
    """``choose_poll_seconds`` takes the configured interval, and each loop's seconds and events per
    poll. Polling every 7 seconds fills the budget exactly, including the 2 polls that follow the
    loops' deadlines."""
    reserved_events = (
        MAX_FAILED_POLLS * sum(EVENTS_BY_FAILED_LOOP.values())
        + 2 * MAX_EARLY_POLLS * EVENTS_PER_POLL
    )
    seconds = 7 * (MAX_HISTORY_EVENTS - OTHER_EVENTS - reserved_events - 2)
    assert choose_poll_seconds(5, ((seconds, 1), (0, 1))) == 7
    assert choose_poll_seconds(5, ((seconds, 1), (1, 1))) == 8
    assert choose_poll_seconds(9, ((seconds, 1), (1, 1))) == 9


def test_a_handover_pauses_between_iterations_only_after_unusually_many() -> None:
    pauses = [
        get_min_pause_seconds(iterations)
        for iterations in (0, 1, MAX_UNPAUSED_ITERATIONS, MAX_UNPAUSED_ITERATIONS + 1)
    ]
    assert pauses == [0, 0, 0, THROTTLE_SECONDS]


def test_the_execution_timeout_exceeds_the_longest_deployment_and_rollback_by_a_day() -> None:
    preparation = BUILD_DEADLINE_SECONDS + 2 * MAX_COMMAND_SECONDS
    assert DEPLOY["TimeoutSeconds"] > 2 * LONGEST_MINUTES * 60 + preparation + 24 * 3600


HANDOVER: dict[str, Any] = machine("handover")["States"]
EVENTS_PER_ITERATION = 19
"""The events of one iteration of ``handover``: three functions (5 each), a Choice and a Wait."""
ITERATION_STATES = ("Observe", "Plan", "WhatNext", "Act", "Settle")


def test_a_handover_iteration_adds_as_many_history_events_as_the_budget_assumes() -> None:
    assert (
        sum(count_visit_events(HANDOVER[name]) for name in ITERATION_STATES) == EVENTS_PER_ITERATION
    )


@given(seconds=st.floats(0, 10))
@example(seconds=0.0)
def test_a_handover_without_progress_reaches_its_deadline_before_the_history_limit(
    seconds: float,
) -> None:
    """Each iteration takes ``seconds``. Each retry adds three events, and jitter halves its pause
    on average."""
    retry = HANDOVER["Observe"]["Retry"][0]
    tries = LONGEST_SECONDS / (retry["MaxDelaySeconds"] / 2)
    events, elapsed, iterations = START_AND_END_EVENTS + 3 * tries, 0.0, 0
    while elapsed <= LONGEST_SECONDS:
        iterations += 1
        events += EVENTS_PER_ITERATION
        elapsed += seconds + get_min_pause_seconds(iterations)
    events += sum(
        count_worst_case_events(HANDOVER[name])
        for name in ("WhichGoal", "Conclude", "WasItAskedFor")
    )
    assert events < MAX_HISTORY_EVENTS


def test_the_longest_deadline_fits_the_history_limit_even_if_five_second_polls_are_configured() -> (
    None
):
    waits = (PREEMPTION_TIMEOUT_SECONDS, BUILD_DEADLINE_SECONDS, LONGEST_MINUTES * 60)
    assert count_longest_history(choose_interval(5, *waits), *waits) <= MAX_HISTORY_EVENTS
