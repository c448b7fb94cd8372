"""Tests the deploy state machine's wait between polls, and waking it early, in the simulated AWS.

The ``WaitForDeployment`` state sends its task token to an SQS queue, and ``Waits.wake`` uses the
token to end the wait.
"""

import json
import uuid
from typing import Any
from unittest import mock

import pytest

from awsstage.core.world import World
from awsstage.testing.machines import Machines, list_event_types, start, wait_for_execution
from quorumshift.adapters.aws.stepfunctions import handovers as waits
from quorumshift.adapters.aws.stepfunctions.history import read_event
from quorumshift.adapters.clock import SystemClock
from quorumshift.domain.errors import Transient
from quorumshift.domain.execution_state import DeployState
from quorumshift.report.read.timeline import Timeline
from quorumshift.usecases.deployment.poll_deployment import PollIntervals
from tests.rehearsal.fleet import until
from tests.workflows.event_costs import START_AND_END_EVENTS, count_visit_events
from workflows.rendered import machine as rendered

STATES = rendered("deploy")["States"]
A_DAY = 86_400


class Waiting:
    """A state machine that runs the real wait states once, and its SQS queue."""

    def __init__(self, world: World, machine: Machines) -> None:
        self.world, self.sqs = world, world.client("sqs")
        name, hidden = uuid.uuid4().hex, {"VisibilityTimeout": "3600"}
        self.queue = self.sqs.create_queue(QueueName=name, Attributes=hidden)["QueueUrl"]
        text = json.dumps(
            {state: STATES[state] for state in ("WaitForDeployment", "PauseForDeployment")}
        )
        text = text.replace("${SendToken}", "arn:aws:states:::sqs:sendMessage.waitForTaskToken")
        states = json.loads(text.replace("${Waits}", self.queue))
        self.machine = machine({**states, "PollDeployment": {"Type": "Succeed"}})
        steps = world.client("stepfunctions")
        self.waits = waits.Waits(self.sqs, steps, self.queue, self.machine, SystemClock())

    def begin(self, seconds: int) -> str:
        timing = {"pollSeconds": seconds, "deadlineSeconds": A_DAY}
        return start(self.world, self.machine, {"timing": timing})

    def saved(self, execution: str) -> int:
        """Wait for the execution to end, and return how many seconds early its wait ended."""
        return PollIntervals.from_state(
            DeployState.read(json.loads(wait_for_execution(self.world, execution)["output"]))
        ).seconds_saved

    def news(self, execution: str) -> list[str]:
        """Return the lines of the execution's timeline."""
        steps: Any = self.world.client("stepfunctions")
        events = map(read_event, steps.get_execution_history(executionArn=execution)["events"])
        timeline = Timeline()
        return [
            entry.text
            for event in events
            if event
            for entry in timeline.add_event(event)
            if entry.text
        ]


@pytest.fixture
def waiting(world: World, machine: Machines, monkeypatch: pytest.MonkeyPatch) -> Waiting:
    monkeypatch.setattr(waits, "NEXT_WAIT_SECONDS", 0)
    return Waiting(world, machine)


def test_wait_that_is_not_woken_times_out_without_an_error_in_the_timeline(
    waiting: Waiting,
) -> None:
    execution = waiting.begin(15)
    assert waiting.saved(execution) == 0
    assert waiting.news(execution) == ["WaitForDeployment", "PollDeployment"]
    assert (
        len(list_event_types(waiting.world, execution))
        # The last two events enter and exit PollDeployment.
        == START_AND_END_EVENTS + count_visit_events(STATES["WaitForDeployment"]) + 2
    )
    assert not waiting.waits.wake()


@pytest.mark.slow
def test_wake_ends_the_current_wait_despite_expired_tokens_in_the_queue(waiting: Waiting) -> None:
    for over in [waiting.begin(15) for _ in range(11)]:  # more than one SQS batch of ten
        wait_for_execution(waiting.world, over)
    execution = waiting.begin(A_DAY)
    until(lambda: "TaskSubmitted" in list_event_types(waiting.world, execution))
    assert waiting.waits.wake()
    assert waiting.saved(execution) > A_DAY / 2


def test_wait_falls_back_to_a_fixed_pause_if_the_queue_is_missing(waiting: Waiting) -> None:
    waiting.sqs.delete_queue(QueueUrl=waiting.queue)
    execution = waiting.begin(15)
    assert waiting.saved(execution) == 0
    assert waiting.news(execution) == ["WaitForDeployment", "PauseForDeployment", "PollDeployment"]
    # Five events for the failed wait, and two for each of the other states.
    assert len(list_event_types(waiting.world, execution)) == START_AND_END_EVENTS + 5 + 2 + 2


def test_wake_does_not_wait_for_a_token_while_no_execution_runs(waiting: Waiting) -> None:
    with mock.patch.object(
        waiting.sqs, "receive_message", wraps=waiting.sqs.receive_message
    ) as spy:
        assert not waiting.waits.wake()
        assert not spy.called
        waiting.begin(A_DAY)
        until(waiting.waits.wake)
        assert spy.called


def test_wake_works_while_the_executions_cannot_be_listed(waiting: Waiting) -> None:
    execution = waiting.begin(A_DAY)
    steps = waiting.world.client("stepfunctions")
    with mock.patch.object(steps, "list_executions", side_effect=Transient("throttled")):
        until(waiting.waits.wake)
    assert waiting.saved(execution) > A_DAY / 2
