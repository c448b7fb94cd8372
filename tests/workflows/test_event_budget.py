"""The longest possible execution fits into the history that Step Functions allows."""

from __future__ import annotations

import math
from typing import Any

import pytest
from hypothesis import example, given, settings
from hypothesis import strategies as st

from quorumshift.config.checks import MAX_COMMAND_SECONDS
from quorumshift.domain.deployment.budgets import (
    EVENTS_PER_COMMAND_STEP,
    EVENTS_PER_FAILED_POLL,
    EVENTS_PER_ITERATION,
    EVENTS_PER_POLL,
    EVENTS_PER_RETRIED_POLL,
    MOST_EARLY,
    MOST_EVENTS,
    MOST_FAILED,
    OTHER_EVENTS,
    ROOM_SECONDS,
    SLOW_SECONDS,
    UNPAUSED_ITERATIONS,
    least_pause,
    list_pre_deploy_loops,
    pace,
)
from quorumshift.domain.deployment.ownership import LONGEST_STEPS_SECONDS
from quorumshift.domain.deployment.step_task import ECS_DELAY_SECONDS
from quorumshift.domain.handover.steps import LONGEST_SECONDS
from quorumshift.domain.recovery.rollback import ATTEMPTS
from quorumshift.domain.request.request import BUILD_DEADLINE_SECONDS
from tests.workflows.event_costs import BOTH_ENDS, cost, dearest_round, following, worst
from tests.workflows.interpreter import type_of
from workflows.rendered import machine

DEPLOY = machine("deploy")
STATES: dict[str, Any] = DEPLOY["States"]
WAITS = sorted(name for name in STATES if name.startswith("WaitFor"))
COUNTING = {"CountFailedPoll", "CountFailedRollbackPoll"}
SEEING = STATES | {name: {"Type": "Fail"} for name in COUNTING}
SEEN = {name: dearest_round(SEEING, name) for name in WAITS}
MISSED = {name: dearest_round(STATES, name) for name in COUNTING}
LONGEST_MINUTES = 7200
COMMAND_TIMEOUTS = [MAX_COMMAND_SECONDS // 5] * 5
NEXT_STEP = dearest_round(STATES, "RunCommandStep")


def looped() -> set[str]:
    """The states that an execution may pass more than once: those on a way back to a Wait."""
    return {name for name in STATES if name in _reached(name)}


def _reached(start: str) -> set[str]:
    reached: set[str] = set()
    todo = list(following(STATES[start]))
    while todo:
        here = todo.pop()
        if here not in reached:
            reached.add(here)
            todo += following(STATES[here])
    return reached


def most_events(poll: int, room: int, build: int, deadline: int) -> int:
    """An execution that enters every other state once and waits as long as possible in each."""
    rounds = {
        "WaitForOtherSteps": math.ceil((LONGEST_STEPS_SECONDS + MAX_COMMAND_SECONDS) / poll),
        "WaitForCommandStep": sum(
            math.ceil((seconds + ECS_DELAY_SECONDS) / poll) for seconds in COMMAND_TIMEOUTS
        ),
        "WaitForRoom": math.ceil(room / poll),
        "WaitForBuild": math.ceil(build / poll),
        "WaitForDeployment": math.ceil(deadline / poll) + MOST_EARLY,
        "WaitForRollback": math.ceil(deadline / poll) + MOST_EARLY + ATTEMPTS,
    }
    assert sorted(rounds) == WAITS
    once = sum(worst(state) for name, state in STATES.items() if name not in looped())
    loops = sum(times * SEEN[name] for name, times in rounds.items())
    loops += (len(COMMAND_TIMEOUTS) + 1) * NEXT_STEP
    # Where no function runs any more, nobody sees that the deadline has passed.
    unseen = sum(MOST_FAILED * events for events in MISSED.values())
    return BOTH_ENDS + once + loops + unseen


def paced(asked: int, room: int, build: int, deadline: int) -> int:
    rollout = (deadline, EVENTS_PER_POLL)
    before = [(one, EVENTS_PER_RETRIED_POLL) for one in (room, build)]
    before += list_pre_deploy_loops(COMMAND_TIMEOUTS)
    return pace(asked, (*before, rollout, rollout))


def test_no_state_is_passed_again_but_after_a_wait() -> None:
    for name in looped():
        assert any(wait == name or wait in _reached(name) for wait in WAITS)
    assert {name for name in looped() if type_of(STATES[name]) == "Task"} == {
        "PollOtherSteps",
        "MakeRoom",
        "PollBuild",
        "RunPreDeploy",
        "RunCommandStep",
        "PollCommandStep",
        "PollDeployment",
        "PollRollback",
    }


def test_a_poll_adds_as_many_events_as_the_budget_assumes() -> None:
    assert {
        "WaitForOtherSteps": EVENTS_PER_RETRIED_POLL,
        "WaitForCommandStep": EVENTS_PER_RETRIED_POLL,
        "WaitForRoom": EVENTS_PER_RETRIED_POLL,
        "WaitForBuild": EVENTS_PER_RETRIED_POLL,
        "WaitForDeployment": EVENTS_PER_POLL,
        "WaitForRollback": EVENTS_PER_POLL,
    } == SEEN
    assert NEXT_STEP == EVENTS_PER_COMMAND_STEP
    assert set(MISSED.values()) == {EVENTS_PER_FAILED_POLL}


@pytest.mark.slow
@settings(deadline=None)
@given(
    st.integers(5, 300),
    st.integers(10, LONGEST_MINUTES).map(lambda minutes: minutes * 60),
    st.sampled_from([0, BUILD_DEADLINE_SECONDS]),
    st.sampled_from([0, ROOM_SECONDS]),
)
@example(asked=5, deadline=208 * 60, build=BUILD_DEADLINE_SECONDS, room=ROOM_SECONDS)
def test_the_worst_build_rollout_and_rollback_fit_into_one_history(
    asked: int, deadline: int, build: int, room: int
) -> None:
    poll = paced(asked, room, build, deadline)
    assert poll >= asked
    assert most_events(poll, room, build, deadline) <= MOST_EVENTS
    if poll > asked:  # no slower than needed, by a tenth
        assert most_events(math.floor(poll * 0.9), room, build, deadline) > 0.9 * MOST_EVENTS


def test_if_one_more_poll_does_not_fit_the_pause_grows() -> None:
    """The last poll of each loop comes after its deadline, and counts too."""
    more = MOST_FAILED * sum(MISSED.values()) + 2 * MOST_EARLY * EVENTS_PER_POLL
    seconds = 7 * (MOST_EVENTS - OTHER_EVENTS - more - 2)
    assert pace(5, ((seconds, 1), (0, 1))) == 7
    assert pace(5, ((seconds, 1), (1, 1))) == 8
    assert pace(9, ((seconds, 1), (1, 1))) == 9


def test_only_a_handover_that_gets_nowhere_is_slowed_down() -> None:
    pauses = [least_pause(turns) for turns in (0, 1, UNPAUSED_ITERATIONS, UNPAUSED_ITERATIONS + 1)]
    assert pauses == [0, 0, 0, SLOW_SECONDS]


def test_the_worst_deployment_ends_before_its_execution_does() -> None:
    preparation = BUILD_DEADLINE_SECONDS + 2 * MAX_COMMAND_SECONDS
    assert DEPLOY["TimeoutSeconds"] > 2 * LONGEST_MINUTES * 60 + preparation + 24 * 3600


HANDOVER: dict[str, Any] = machine("handover")["States"]
A_TURN = ("Observe", "Plan", "WhatNext", "Act", "Settle")


def test_a_turn_of_the_handover_adds_as_many_events_as_assumed() -> None:
    assert sum(cost(HANDOVER[name]) for name in A_TURN) == EVENTS_PER_ITERATION


@given(seconds=st.floats(0, 10))
@example(seconds=0.0)
def test_a_handover_that_acts_and_gets_nowhere_ends_by_itself(seconds: float) -> None:
    """``seconds``: that the functions of a turn take. A try more costs three events, and a pause
    whose jitter is half of the longest one on the average."""
    retry = HANDOVER["Observe"]["Retry"][0]
    tries = LONGEST_SECONDS / (retry["MaxDelaySeconds"] / 2)
    events, began, turns = BOTH_ENDS + 3 * tries, 0.0, 0
    while began <= LONGEST_SECONDS:
        turns += 1
        events += EVENTS_PER_ITERATION
        began += seconds + least_pause(turns)
    events += sum(worst(HANDOVER[name]) for name in ("WhichGoal", "Conclude", "WasItAskedFor"))
    assert events < MOST_EVENTS


def test_the_longest_deadline_slows_the_polls_down_enough() -> None:
    waits = (ROOM_SECONDS, BUILD_DEADLINE_SECONDS, LONGEST_MINUTES * 60)
    assert most_events(paced(5, *waits), *waits) <= MOST_EVENTS
