"""Starts and resumes ``handover`` executions, and tracks and wakes ``deploy`` executions.

``list_handover_names`` lists a deployment's execution names: first the forward handover, then each
possible reverse handover. To *resume* is to redrive an execution that someone stopped.
"""

import itertools
import json
from dataclasses import dataclass
from datetime import datetime
from typing import Any

from botocore.exceptions import ClientError

from quorumshift.adapters.aws.client import aws_error_code, paginate
from quorumshift.domain.cluster.observation import Colour
from quorumshift.domain.deployment.budgets import build_wait_result
from quorumshift.domain.deployment.metadata import build_metadata
from quorumshift.domain.deployment.rollback import ReverseHandovers, list_handover_names
from quorumshift.domain.errors import Transient
from quorumshift.domain.handover.steps import HandoverInput
from quorumshift.ports.deployments import RECONCILE
from quorumshift.ports.system import Clock

_SUCCEEDED = "SUCCEEDED"
_MAX_ATTEMPTS_TO_BLUE = 30
"""Limits the attempts to move the votes to blue before a deployment continues. A stuck attempt
takes forty minutes, and ECS waits for a day."""
_MAX_HANDOVERS_SEARCHED = 100
"""How many executions are searched for one of the same cause. A day has fewer."""
_RUNNING_STATUSES = ("RUNNING", "PENDING_REDRIVE")
_MAX_DEPLOYS_SEARCHED = 1000
NEXT_WAIT_SECONDS = 4
"""How long to wait for the next token. An execution has none while it polls, and that poll may have
begun before the event. It is shorter than a client's read timeout."""
_MAX_MESSAGES_PER_CALL = 10
_EXPIRED_TOKEN_CODES = ("TaskTimedOut", "TaskDoesNotExist", "InvalidToken")


@dataclass(frozen=True, slots=True)
class HandoverExecution:
    """The state of one execution.

    ``redriven``: it was resumed once.
    ``resumable``: somebody stopped it, and it can still be resumed.
    ``hook``: the hook invocation that it was started for.
    ``why``: the cause of its failure, or else its status.
    ``ended``: epoch seconds; 0 while it runs.
    """

    name: str
    running: bool
    redriven: bool
    resumable: bool
    hook: str
    why: str
    ended: float


class StepFunctionsHandovers:
    """Implements ``ports.Handovers``.

    Two executions never work on one deployment at the same time, whoever starts them:

    - An execution's name is made from the deployment's id. A second start finds the first.
    - The next name is only used when the execution before has ended for good.
    - A request to resume an execution has a token made from its name, so Step Functions resumes it
      once (``RedriveExecution``, ``clientToken``).
    """

    def __init__(self, stepfunctions: Any, machine: str) -> None:
        self._stepfunctions = stepfunctions
        self._machine = machine

    def start(self, deployment: str, hook: str, goal: Colour) -> bool:
        """Start moving the votes to ``goal``. The execution then completes the ``hook`` invocation,
        if any.

        Repeating the call starts no second execution, except that a move to blue that has ended is
        tried again: the deployment can't continue until blue has the votes. Returns ``False`` if
        the name belongs to another invocation's execution.
        """
        name = f"{deployment}-{goal.value}"
        retries = range(2, _MAX_ATTEMPTS_TO_BLUE + 1) if goal is Colour.BLUE else ()
        for attempt_name in (name, *(f"{name}-try-{number}" for number in retries)):
            if self._start(attempt_name, HandoverInput(deployment, hook, goal)):
                return True
            handover = self._describe(attempt_name)
            if handover is None or handover.hook != hook:
                return False
            if handover.running:
                break
        return True

    def resume(self, deployment: str, execution: str) -> bool:
        """Resume a stopped execution (ARN), and return whether it's now running.

        This works only once, and not if an earlier handover is running or a later one exists. The
        caller must know that the execution was stopped, because DescribeExecution may be out of
        date.
        """
        names = list_handover_names(deployment)
        name = execution.rpartition(":")[2]
        if name not in names:
            return False
        stopped = self._describe(name)
        if stopped is not None and stopped.redriven:
            return stopped.running
        index = names.index(name)
        earlier = [self._describe(other) for other in names[:index]]
        if any(handover.running for handover in earlier if handover):
            return False
        if any(map(self._describe, names[index + 1 :])):
            return False
        return self._redrive(name)

    def hand_back(self, deployment: str) -> None:
        """Move the votes back to blue, unless an execution already does.

        A handover that still runs reverses by itself when it sees that the deployment was
        stopped. So does one that is resumed here.
        """
        handovers = self._list_started(deployment)
        if any(handover.running for handover in handovers):
            return
        if handovers and handovers[-1].resumable and self._redrive(handovers[-1].name):
            return
        for name in list_handover_names(deployment)[1:]:
            if self._start(name, HandoverInput(deployment, hook="", goal=Colour.BLUE)):
                return

    def state(self, deployment: str) -> ReverseHandovers:
        """Report whether any handover is running, how many reverse handovers have ended, and the
        last one's outcome. The latest doesn't count as ended while it can be resumed."""
        handovers = self._list_started(deployment)
        ended = [
            handover
            for handover in handovers
            if handover.name != list_handover_names(deployment)[0]
        ]
        if ended and (ended[-1].running or ended[-1].resumable):
            del ended[-1]
        last_outcome = ended[-1].why if ended else ""
        return ReverseHandovers(
            any(handover.running for handover in handovers), len(ended), last_outcome
        )

    def succeeded(self, deployment: str, by: float) -> bool | None:
        """Whether the forward handover succeeded. Return ``None`` if it hasn't started, is running,
        or was stopped after ``by`` (epoch seconds) and may be resumed."""
        handover = self._describe(list_handover_names(deployment)[0])
        if handover is None or handover.running or (handover.resumable and handover.ended > by):
            return None
        return handover.why == _SUCCEEDED

    def find_unanswered_hook(self, deployment: str, by: float) -> str:
        """Return the hook invocation that a failed forward handover left incomplete, or an empty
        string. A handover that ended after ``by`` (epoch seconds) doesn't count, as it may be
        resumed."""
        handover = self._describe(list_handover_names(deployment)[0])
        if (
            handover is None
            or handover.running
            or handover.why == _SUCCEEDED
            or handover.ended > by
        ):
            return ""
        return handover.hook

    def reconcile(self, cause: str) -> str:
        """Start a handover outside any deployment, named after its cause.

        The same cause starts a new execution only after the last one has succeeded. While that one
        runs, or after it failed and was reported, it is not repeated. Two may run at once if
        :meth:`running` was out of date. That does no harm: each plans from what it sees, and every
        step may be done twice.

        ``cause`` is a hash of the cluster's state. Between deployments, the serving tasks count as
        blue. Returns the execution's name, or an empty string if that name was taken.
        """
        name = f"{RECONCILE}{cause}"
        succeeded = paginate(
            self._stepfunctions.list_executions,
            "executions",
            stateMachineArn=self._machine,
            statusFilter="SUCCEEDED",
            maxResults=_MAX_HANDOVERS_SEARCHED,
        )
        recent = itertools.islice(succeeded, _MAX_HANDOVERS_SEARCHED)
        earlier_runs = sum(str(handover["name"]).startswith(name) for handover in recent)
        name = f"{name}-{earlier_runs + 1}" if earlier_runs else name
        return name if self._start(name, HandoverInput(goal=Colour.BLUE)) else ""

    def running(self) -> tuple[str, ...]:
        """The names of all running handovers. ListExecutions may be out of date."""
        handovers = paginate(
            self._stepfunctions.list_executions,
            "executions",
            stateMachineArn=self._machine,
            statusFilter="RUNNING",
        )
        return tuple(str(handover["name"]) for handover in handovers)

    def _list_started(self, deployment: str) -> list[HandoverExecution]:
        """The handovers that were started for a deployment, in order."""
        return [
            handover
            for name in list_handover_names(deployment)
            if (handover := self._describe(name))
        ]

    def _start(self, name: str, handover_input: HandoverInput) -> bool:
        """Start an execution. Return ``False`` if Step Functions reports that its name is taken."""
        try:
            self._stepfunctions.start_execution(
                stateMachineArn=self._machine, name=name, input=handover_input.text()
            )
        except ClientError as error:
            if aws_error_code(error) == "ExecutionAlreadyExists":
                return False
            raise
        return True

    def _redrive(self, name: str) -> bool:
        """Redrive an execution, and return whether it's now running."""
        try:
            self._stepfunctions.redrive_execution(
                executionArn=self._build_execution_arn(name), clientToken=f"{name}-resumed"
            )
        except ClientError as error:
            if aws_error_code(error) != "ExecutionNotRedrivable":
                raise
            handover = self._describe(name)
            return handover is not None and handover.running  # the operator has resumed it already
        return True

    def _build_execution_arn(self, name: str) -> str:
        return self._machine.replace(":stateMachine:", ":execution:") + f":{name}"

    def _describe(self, name: str) -> HandoverExecution | None:
        try:
            response = self._stepfunctions.describe_execution(
                executionArn=self._build_execution_arn(name)
            )
        except ClientError as error:
            if aws_error_code(error) == "ExecutionDoesNotExist":
                return None
            raise
        return HandoverExecution(
            name=name,
            running=response["status"] == "RUNNING",
            redriven=bool(response.get("redriveCount")),
            resumable=response["status"] == "ABORTED"
            and not response.get("redriveCount")
            and response.get("redriveStatus") != "NOT_REDRIVABLE",
            hook=HandoverInput.read(json.loads(response.get("input") or "{}")).hook,
            why=str(response.get("cause") or response["status"]),
            ended=response["stopDate"].timestamp() if response.get("stopDate") else 0.0,
        )


class StepFunctionsFollowers:
    """Implements ``ports.Followers``: finds out whether the execution that started a deployment
    still follows it. ``machine``: the ARN of ``deploy``."""

    def __init__(self, stepfunctions: Any, machine: str, clock: Clock) -> None:
        self._stepfunctions = stepfunctions
        self._machine = machine
        self._clock = clock

    def seconds_since_end(self, mark: str) -> float | None:
        """Return the seconds since the execution whose ARN hashes to ``mark`` ended, or ``None`` if
        it's running or isn't among the last thousand.

        Its status comes from DescribeExecution, because the list may be out of date.
        """
        executions = paginate(
            self._stepfunctions.list_executions,
            "executions",
            stateMachineArn=self._machine,
            maxResults=100,
        )
        for execution in itertools.islice(executions, _MAX_DEPLOYS_SEARCHED):
            # Only the ARN's hash is needed, so "none:0" stands in for the task definition.
            if build_metadata(execution["executionArn"], "none:0").execution == mark:
                return self._seconds_since_end(execution["executionArn"])
        return None

    def _seconds_since_end(self, arn: str) -> float | None:
        response = self._stepfunctions.describe_execution(executionArn=arn)
        if response["status"] in _RUNNING_STATUSES:
            return None
        ended = response.get("stopDate")
        return self._clock.now() - ended.timestamp() if ended else 0.0


class Waits:
    """Wakes a ``deploy`` execution that's waiting between polls.

    Each wait sends its task ``token`` and start time (``since``) to the SQS ``queue`` (a URL). A
    received message stays hidden until SQS expires it, so it needn't be deleted. ``machine`` is
    the ARN of ``deploy``.
    """

    def __init__(
        self, sqs: Any, stepfunctions: Any, queue: str, machine: str, clock: Clock
    ) -> None:
        self._sqs = sqs
        self._stepfunctions = stepfunctions
        self._queue = queue
        self._machine = machine
        self._clock = clock

    def wake(self) -> bool:
        """End the current wait, or the next one. Returns whether there was one. Raises
        ``Transient``."""
        # A new service's first deployment has no execution, and sends its events in a burst. If
        # they all waited for a token, they could use up a new account's concurrent executions.
        if not self._may_have_execution():
            return False
        while waits := self._receive_waits():
            if any(self._end_wait(since, token) for since, token in sorted(waits, reverse=True)):
                return True
        return False

    def _may_have_execution(self) -> bool:
        running = paginate(
            self._stepfunctions.list_executions,
            "executions",
            stateMachineArn=self._machine,
            statusFilter="RUNNING",
        )
        try:
            return any(running)
        except ClientError, Transient:  # an alarm must still reach a running deployment
            return True

    def _receive_waits(self) -> list[tuple[float, str]]:
        """Receive a batch of waits, each as its start time and task token."""
        response = self._sqs.receive_message(
            QueueUrl=self._queue,
            MaxNumberOfMessages=_MAX_MESSAGES_PER_CALL,
            WaitTimeSeconds=NEXT_WAIT_SECONDS,
        )
        waits = (json.loads(message["Body"]) for message in response.get("Messages", ()))
        return [
            (datetime.fromisoformat(wait["since"]).timestamp(), wait["token"]) for wait in waits
        ]

    def _end_wait(self, since: float, token: str) -> bool:
        """Complete a wait's task. Return ``False`` if the wait is already over."""
        output = json.dumps(build_wait_result(self._clock.now() - since))
        try:
            self._stepfunctions.send_task_success(taskToken=token, output=output)
        except ClientError as error:
            if aws_error_code(error) not in _EXPIRED_TOKEN_CODES:
                raise
            return False
        return True
