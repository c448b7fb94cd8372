"""Tests that only one handover execution runs at a time, whoever starts, stops or resumes it.

``hand_back`` requests a reverse handover for a rollback. ``resume`` is how the watchdog Lambda
function redrives a stopped execution.

``start`` takes a deployment, a hook's ID and the colour that should vote. ``ReverseHandovers``
holds whether a handover is running, how many reverse ones have ended, and the last one's cause.
"""

from collections.abc import Callable
from datetime import UTC, datetime
from typing import Any

import pytest
from botocore.exceptions import ClientError

from quorumshift.adapters.aws.client import Client
from quorumshift.adapters.aws.stepfunctions.handovers import StepFunctionsHandovers
from quorumshift.domain.cluster.observation import Colour
from quorumshift.domain.deployment.rollback import MAX_REVERSE_HANDOVERS, ReverseHandovers
from tests.adapters.aws.api import Api, make_client_error

STATES = "arn:aws:states:us-east-1:123456789012:"
MACHINE = f"{STATES}stateMachine:sample-handover"
FORWARD_ARN = f"{STATES}execution:sample-handover:d-1-green"
REVERSE_ARN_PREFIX = f"{STATES}execution:sample-handover:d-1-blue-"


class FakeStateMachine:
    """In-memory executions that follow Step Functions' rules for names, redrives and tokens.

    ``ours``: the adapter under test.
    ``meanwhile``: maps an API call's number (from 0) to a function to run before that call.
    """

    def __init__(self) -> None:
        self.executions: dict[str, dict[str, Any]] = {}
        self.tokens: set[str] = set()
        self.meanwhile: dict[int, Callable[[], object]] = {}
        self.operations = 0
        self.api = Api(
            "stepfunctions",
            start_execution=self.start,
            describe_execution=self.describe,
            redrive_execution=self.redrive,
        )
        self.ours = StepFunctionsHandovers(Client(lambda: self.api), MACHINE)

    def start(self, stateMachineArn: str, name: str, input: str) -> Any:
        self.interrupt()
        arn = stateMachineArn.replace(":stateMachine:", ":execution:") + ":" + name
        existing = self.executions.get(arn)
        if existing and (existing["status"] != "RUNNING" or existing["input"] != input):
            return make_client_error("ExecutionAlreadyExists")
        if not existing:
            self.executions[arn] = {
                "executionArn": arn,
                "stateMachineArn": stateMachineArn,
                "startDate": datetime.now(UTC),
                "input": input,
                "redriveCount": 0,
            }
        self.run(arn)
        return {"executionArn": arn, "startDate": datetime.now(UTC)}

    def run(self, arn: str) -> None:
        """Mark the execution as running, and assert that no other execution is."""
        self.executions[arn]["status"] = "RUNNING"
        assert self.running() == [arn], "two handovers at once"

    def running(self) -> list[str]:
        return [
            arn for arn, execution in self.executions.items() if execution["status"] == "RUNNING"
        ]

    def describe(self, executionArn: str) -> Any:
        self.interrupt()
        return self.executions.get(executionArn) or make_client_error("ExecutionDoesNotExist")

    def redrive(self, executionArn: str, clientToken: str) -> Any:
        self.interrupt()
        execution = self.executions[executionArn]
        if clientToken not in self.tokens:
            if execution["status"] in ("RUNNING", "SUCCEEDED") or "redriveStatus" in execution:
                return make_client_error("ExecutionNotRedrivable")
            self.tokens.add(clientToken)
            execution["redriveCount"] += 1
            self.run(executionArn)
        return {"redriveDate": datetime.now(UTC)}

    def interrupt(self) -> None:
        self.operations += 1
        if action := self.meanwhile.pop(self.operations - 1, None):
            action()

    def end(self, arn: str, status: str, cause: str = "") -> None:
        self.executions[arn].update(status=status, cause=cause)


def test_hook_counts_as_unanswered_only_if_its_handover_was_aborted_by_the_cutoff_time() -> None:
    """The periodic reconciler must not fail a hook whose handover the watchdog is about to
    resume."""
    machine = FakeStateMachine()
    assert machine.ours.start("d-1", "hook-1", Colour.GREEN)
    ended = datetime(2026, 12, 1, 12, tzinfo=UTC)
    assert machine.ours.find_unanswered_hook("d-1", ended.timestamp() + 999) == ""
    machine.executions[FORWARD_ARN] |= {"status": "ABORTED", "stopDate": ended}
    assert machine.ours.find_unanswered_hook("d-1", ended.timestamp() - 1) == ""
    assert machine.ours.find_unanswered_hook("d-1", ended.timestamp()) == "hook-1"
    machine.executions[FORWARD_ARN] |= {"status": "SUCCEEDED"}
    assert machine.ours.find_unanswered_hook("d-1", ended.timestamp()) == ""
    assert machine.ours.find_unanswered_hook("d-2", ended.timestamp()) == ""


def test_repeated_start_for_the_same_hook_creates_one_execution() -> None:
    machine = FakeStateMachine()
    assert machine.ours.start("d-1", "hook-1", Colour.GREEN)
    assert machine.ours.start("d-1", "hook-1", Colour.GREEN)
    machine.end(FORWARD_ARN, "SUCCEEDED")
    assert machine.ours.start("d-1", "hook-1", Colour.GREEN)
    assert not machine.ours.start("d-1", "hook-2", Colour.GREEN)
    assert len(machine.executions) == 1


def test_failed_handover_to_blue_is_retried_in_a_new_execution() -> None:
    """ECS waits until the blue tasks are voters. Without a retry, it would wait for a day."""
    machine, tried = FakeStateMachine(), set[str]()
    for _ in range(3):
        assert machine.ours.start("d-1", "returned", Colour.BLUE)
        assert machine.ours.start("d-1", "returned", Colour.BLUE)
        (running,) = machine.running()
        tried.add(running)
        machine.end(running, "FAILED")
    assert len(tried) == 3
    machine.ours.hand_back("d-1")
    assert machine.running() == [f"{REVERSE_ARN_PREFIX}1"], "the tries of a rollback are its own"


def test_reverse_handovers_run_one_at_a_time_up_to_the_attempt_limit() -> None:
    machine = FakeStateMachine()
    machine.ours.start("d-1", "hook-1", Colour.GREEN)
    machine.ours.hand_back("d-1")  # the running handover reverses automatically
    assert len(machine.executions) == 1
    assert machine.ours.state("d-1") == ReverseHandovers(running=True)
    machine.end(FORWARD_ARN, "FAILED", "blocked")
    assert machine.ours.state("d-1") == ReverseHandovers(running=False)
    for attempt in range(1, MAX_REVERSE_HANDOVERS + 1):
        machine.ours.hand_back("d-1")
        machine.ours.hand_back("d-1")
        assert machine.ours.state("d-1").running
        machine.end(f"{REVERSE_ARN_PREFIX}{attempt}", "FAILED", f"why {attempt}")
    machine.ours.hand_back("d-1")
    assert machine.ours.state("d-1") == ReverseHandovers(
        False, MAX_REVERSE_HANDOVERS, f"why {MAX_REVERSE_HANDOVERS}"
    )
    assert len(machine.executions) == 1 + MAX_REVERSE_HANDOVERS


def test_a_stopped_handover_is_resumed_once() -> None:
    machine = FakeStateMachine()
    machine.ours.start("d-1", "hook-1", Colour.GREEN)
    machine.end(FORWARD_ARN, "ABORTED")
    assert machine.ours.resume("d-1", FORWARD_ARN)
    assert machine.running() == [FORWARD_ARN]
    assert machine.ours.resume("d-1", FORWARD_ARN), "the event came twice"
    assert machine.executions[FORWARD_ARN]["redriveCount"] == 1


def test_a_handover_that_an_operator_has_redriven_is_not_redriven_again() -> None:
    machine = FakeStateMachine()
    machine.ours.start("d-1", "hook-1", Colour.GREEN)
    machine.end(FORWARD_ARN, "ABORTED")
    machine.redrive(FORWARD_ARN, "by hand")
    assert machine.ours.resume("d-1", FORWARD_ARN)
    assert machine.executions[FORWARD_ARN]["redriveCount"] == 1


def test_non_redrivable_execution_is_not_resumed() -> None:
    machine = FakeStateMachine()
    machine.ours.start("d-1", "hook-1", Colour.GREEN)
    machine.end(FORWARD_ARN, "ABORTED")
    machine.executions[FORWARD_ARN]["redriveStatus"] = "NOT_REDRIVABLE"
    assert not machine.ours.resume("d-1", FORWARD_ARN)


def test_resume_propagates_access_denied() -> None:
    machine = FakeStateMachine()
    machine.ours.start("d-1", "hook-1", Colour.GREEN)
    machine.end(FORWARD_ARN, "ABORTED")
    machine.api.answers["redrive_execution"] = make_client_error("AccessDeniedException")
    with pytest.raises(ClientError, match="AccessDenied"):
        machine.ours.resume("d-1", FORWARD_ARN)


def test_superseded_or_unknown_execution_is_not_resumed() -> None:
    machine = FakeStateMachine()
    machine.ours.start("d-1", "hook-1", Colour.GREEN)
    machine.end(FORWARD_ARN, "FAILED")
    machine.ours.hand_back("d-1")
    assert not machine.ours.resume("d-1", FORWARD_ARN), "another one came after it"
    assert not machine.ours.resume("d-1", f"{REVERSE_ARN_PREFIX}9"), "not one of ours"
    machine.end(f"{REVERSE_ARN_PREFIX}1", "ABORTED")
    assert not machine.ours.resume("d-1", FORWARD_ARN)
    assert machine.running() == []


def test_hand_back_redrives_an_aborted_execution_once_before_starting_another() -> None:
    machine = FakeStateMachine()
    machine.ours.start("d-1", "hook-1", Colour.GREEN)
    machine.end(FORWARD_ARN, "ABORTED")
    machine.ours.hand_back("d-1")
    assert machine.running() == [FORWARD_ARN]
    machine.end(FORWARD_ARN, "ABORTED")
    for attempt in range(1, MAX_REVERSE_HANDOVERS + 1):
        machine.ours.hand_back("d-1")
        assert machine.running() == [f"{REVERSE_ARN_PREFIX}{attempt}"]
        machine.end(f"{REVERSE_ARN_PREFIX}{attempt}", "ABORTED", "by hand")
        assert machine.ours.state("d-1").ended == attempt - 1, "it can be resumed"
        machine.ours.hand_back("d-1")
        assert machine.running() == [f"{REVERSE_ARN_PREFIX}{attempt}"]
        machine.end(f"{REVERSE_ARN_PREFIX}{attempt}", "ABORTED", "by hand")
        assert machine.ours.state("d-1") == ReverseHandovers(False, attempt, "by hand")
    machine.ours.hand_back("d-1")
    assert machine.running() == []


def test_non_redrivable_reverse_handover_counts_as_ended_and_the_next_attempt_starts() -> None:
    machine = FakeStateMachine()
    machine.ours.hand_back("d-1")
    machine.end(f"{REVERSE_ARN_PREFIX}1", "ABORTED", "by hand")
    machine.executions[f"{REVERSE_ARN_PREFIX}1"]["redriveStatus"] = "NOT_REDRIVABLE"
    assert machine.ours.state("d-1") == ReverseHandovers(False, 1, "by hand")
    machine.ours.hand_back("d-1")
    assert machine.running() == [f"{REVERSE_ARN_PREFIX}2"]


@pytest.mark.parametrize("at", range(12))
@pytest.mark.parametrize("dead", [FORWARD_ARN, f"{REVERSE_ARN_PREFIX}1"])
@pytest.mark.parametrize("first", ["resume", "hand back"])
def test_concurrent_resume_and_hand_back_redrive_the_execution_once(
    at: int, dead: str, first: str
) -> None:
    """Both react to the aborted execution ``dead``. One runs before the other's call number
    ``at``."""
    machine = FakeStateMachine()
    machine.ours.start("d-1", "hook-1", Colour.GREEN)
    if dead != FORWARD_ARN:
        machine.end(FORWARD_ARN, "FAILED")
        machine.ours.hand_back("d-1")
    machine.end(dead, "ABORTED")
    acts: list[Callable[[], object]] = [
        lambda: machine.ours.resume("d-1", dead),
        lambda: machine.ours.hand_back("d-1"),
    ]
    if first == "hand back":
        acts.reverse()
    machine.operations = 0
    machine.meanwhile[at] = acts[1]
    acts[0]()
    if machine.meanwhile:  # the first action finished before that call
        acts[1]()
    assert machine.running() == [dead]
    assert machine.executions[dead]["redriveCount"] == 1
