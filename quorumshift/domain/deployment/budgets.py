"""How long an execution may wait, how often it may poll, and how many polls may fail.

Step Functions ends an execution whose history has 25,000 events (AWS Step Functions Developer
Guide, "Service quotas", Standard workflows). No ``Catch`` runs then, and nobody would follow the
deployment any more. So the budget covers the worst case: a build, a deployment and a rollback that
each last until their deadline, with every retry used and as many failed polls as the state machine
allows.

A chain of executions would avoid the limit, but burden every reader of the history.
"""

import math
from collections.abc import Sequence

from quorumshift.domain.deployment.ownership import MAX_FUNCTION_STEPS_SECONDS
from quorumshift.domain.deployment.step_task import ECS_DELAY_SECONDS

MAX_HISTORY_EVENTS = 25_000
EVENTS_PER_POLL = 14
"""The most history events of one poll: the wait for an event fails (5), a plain pause replaces it
(2), then the poll (5) and a Choice (2)."""
EVENTS_PER_FAILED_POLL = 11
"""The events of a failed poll: the poll, the state that counts it, a Choice and a pause."""
MAX_EARLY_POLLS = 60
"""How many waits of a loop count as shortened when an event ends them. The longest traffic shift
causes about 45 events. Later waits count in full, so that a flood of events reaches the deadline
before it fills the history."""
EVENTS_PER_RETRIED_POLL = 15
"""The events of one poll of a build or a preempted deployment. Those loops do not count failed
polls; each poll gets at most three attempts instead."""
EVENTS_PER_COMMAND_STEP = 140
"""The events of starting one pre-deploy task and of the function steps after it, with retries."""
OTHER_EVENTS = 2_400
"""The events of all other states with all their retries, and of the few polls that a rollback may
need after its deadline."""
MAX_FAILED_POLLS = 240
"""How many polls of a loop may fail: two hours at 30 s each. Then the deployment is stopped, or its
rollback is abandoned. None of our functions ran in that time, so nothing could have been done
earlier."""
FAILED_POLL_EVENTS = 2 * MAX_FAILED_POLLS * EVENTS_PER_FAILED_POLL
"""The events of the failed polls of the deployment and of its rollback."""
EARLY_POLL_EVENTS = 2 * MAX_EARLY_POLLS * EVENTS_PER_POLL
"""The events of the early polls of the deployment and of its rollback."""


MAX_UNPAUSED_ITERATIONS = 400
"""How many iterations may follow each other without a pause. No handover that makes progress needs
more."""
THROTTLE_SECONDS = 5
"""The minimum pause after ``MAX_UNPAUSED_ITERATIONS``. A handover that makes no progress then
reaches its own deadline, and reports a reason, before it fills the execution history."""
MAX_EXECUTION_SECONDS = 9 * 86_400.0
"""The longest time that a deployment and its rollback take, in seconds."""
PREEMPTION_TIMEOUT_SECONDS = 3600
"""How long an execution waits for the deployment that it preempts. A rollback takes minutes."""


def build_wait_result(seconds: float) -> dict[str, int]:
    """Build the output of a state machine's wait that an event ended early, after ``seconds``."""
    return {"seconds": max(0, round(seconds))}


def get_min_pause_seconds(iterations: int) -> int:
    """Return the minimum pause before a handover's next iteration, to throttle a runaway loop."""
    return 0 if iterations <= MAX_UNPAUSED_ITERATIONS else THROTTLE_SECONDS


def choose_poll_seconds(requested_seconds: int, loops: Sequence[tuple[int, int]]) -> int:
    """Return the requested poll interval, lengthened if needed to stay within the history limit.

    ``loops`` has a pair for each polling loop: its timeout in seconds, and the events that one poll
    adds. Each loop also makes one final poll after its deadline.
    """
    final_poll_events = sum(events for _, events in loops)
    available_events = (
        MAX_HISTORY_EVENTS
        - OTHER_EVENTS
        - FAILED_POLL_EVENTS
        - EARLY_POLL_EVENTS
        - final_poll_events
    )
    return max(
        requested_seconds,
        math.ceil(sum(seconds * events for seconds, events in loops) / available_events),
    )


def list_pre_deploy_loops(command_timeouts: Sequence[int]) -> list[tuple[int, int]]:
    """Return the loops that pre-deploy steps add, for :func:`choose_poll_seconds`: the wait for an
    earlier execution's steps, and the start and the polls of each command step."""
    loops = [(MAX_FUNCTION_STEPS_SECONDS + sum(command_timeouts), EVENTS_PER_RETRIED_POLL)]
    for seconds in command_timeouts:
        # Starting the task happens once, so it counts as a loop with only a final poll.
        loops.append((0, EVENTS_PER_COMMAND_STEP))
        loops.append((seconds + ECS_DELAY_SECONDS, EVENTS_PER_RETRIED_POLL))
    return loops


def build_failed_poll_counters() -> dict[str, dict[str, int]]:
    """Return the initial failed-poll counters for the deployment and for its rollback. In each,
    ``looks`` is the number of failed polls and ``most`` is the limit.

    The state machine does the counting, because a function that crashed or never ran can't. It then
    continues, since a transient error is no reason to stop a deployment. A failed poll also counts
    as one wait, so that the deadline still applies.
    """
    return {key: {"looks": 0, "most": MAX_FAILED_POLLS} for key in ("missed", "missedOfRollback")}
