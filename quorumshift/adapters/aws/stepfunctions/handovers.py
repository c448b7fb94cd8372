"""Starts and resumes executions of the state machine ``handover``, and reads their state."""

from __future__ import annotations

import itertools
import json
from dataclasses import dataclass
from datetime import datetime
from typing import Any

from botocore.exceptions import ClientError

from quorumshift.adapters.aws.client import aws_error_code, paginate
from quorumshift.domain.cluster.observation import Colour
from quorumshift.domain.deployment.budgets import woken_after
from quorumshift.domain.deployment.metadata import build_metadata
from quorumshift.domain.handover.steps import HandoverInput
from quorumshift.domain.recovery.rollback import ReverseHandovers, names_of_handovers
from quorumshift.ports.deployments import RECONCILE
from quorumshift.ports.system import Clock

_SUCCEEDED = "SUCCEEDED"
_TRIES = 30
"""How often votes are moved to blue before a deployment goes on. A try that gets stuck takes forty
minutes, and ECS waits for a day."""
_RECENT = 100
"""How many executions are searched for one of the same cause. A day has fewer."""
_RUNS = ("RUNNING", "PENDING_REDRIVE")
_MOST = 1000
NEXT_WAIT_SECONDS = 4
"""How long to wait for the next token. An execution has none while it polls, and that poll may have
begun before the event. It is shorter than a client's read timeout."""
_AT_ONCE = 10
"""The most messages that one call of ReceiveMessage returns."""
_OVER = ("TaskTimedOut", "TaskDoesNotExist", "InvalidToken")


@dataclass(frozen=True, slots=True)
class HandoverExecution:
    """The state of one execution.

    ``name``: the execution's.
    ``running``: it has not ended.
    ``redriven``: it was resumed once.
    ``resumable``: somebody stopped it, and it can still be resumed.
    ``hook``: the hook invocation that it was started for.
    ``why``: why it ended.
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
        """Move the votes to ``goal``, and then complete the invocation ``hook`` (empty: none).

        The same invocation twice starts one execution. Returns ``False`` if an execution for
        another invocation has the name. A move to blue has more attempts: nothing goes on before
        the votes are there.
        """
        name = f"{deployment}-{goal.value}"
        again = range(2, _TRIES + 1) if goal is Colour.BLUE else ()
        for each in (name, *(f"{name}-try-{number}" for number in again)):
            if self._start(each, HandoverInput(deployment, hook, goal)):
                return True
            known = self._describe(each)
            if known is None or known.hook != hook:
                return False
            if known.running:
                break
        return True

    def resume(self, deployment: str, execution: str) -> bool:
        """Let an execution (its ARN) that somebody stopped continue from there. Returns whether
        it runs now.

        This works once, and not if another execution works on the deployment or came later. The
        caller must know that it was stopped: DescribeExecution may be out of date.
        """
        names, name = names_of_handovers(deployment), execution.rpartition(":")[2]
        if name not in names:
            return False
        own = self._describe(name)
        if own is not None and own.redriven:
            return own.running
        at = names.index(name)
        before = [self._describe(other) for other in names[:at]]
        if any(one.running for one in before if one) or any(map(self._describe, names[at + 1 :])):
            return False
        return self._resume(name)

    def hand_back(self, deployment: str) -> None:
        """Move the votes back to blue, unless an execution already does.

        A handover that still runs reverses by itself when it sees that the deployment was
        stopped. So does one that is resumed here.
        """
        known = self._started(deployment)
        if any(one.running for one in known):
            return
        if known and known[-1].resumable and self._resume(known[-1].name):
            return
        for name in names_of_handovers(deployment)[1:]:
            if self._start(name, HandoverInput(deployment, "", Colour.BLUE)):
                return

    def state(self, deployment: str) -> ReverseHandovers:
        """Read the state of the handover and of the reverse handovers. An execution that can be
        resumed does not count as ended."""
        known = self._started(deployment)
        ended = [one for one in known if one.name != names_of_handovers(deployment)[0]]
        if ended and (ended[-1].running or ended[-1].resumable):
            del ended[-1]
        why = ended[-1].why if ended else ""
        return ReverseHandovers(any(one.running for one in known), len(ended), why)

    def succeeded(self, deployment: str, by: float) -> bool | None:
        """Whether the deployment's handover succeeded; ``None``: not known yet."""
        known = self._describe(names_of_handovers(deployment)[0])
        if known is None or known.running or (known.resumable and known.ended > by):
            return None
        return known.why == _SUCCEEDED

    def unanswered(self, deployment: str, by: float) -> str:
        """The hook invocation of the deployment's handover. Empty if the handover succeeded, and so
        completed it, or if it ended after ``by``, because it may still be resumed."""
        known = self._describe(names_of_handovers(deployment)[0])
        if known is None or known.running or known.why == _SUCCEEDED or known.ended > by:
            return ""
        return known.hook

    def reconcile(self, cause: str) -> str:
        """Start a handover outside any deployment, named after its cause.

        The same cause starts a new execution only after the last one has succeeded. While that one
        runs, or after it failed and was reported, it is not repeated. Two may run at once if
        :meth:`running` was out of date. That does no harm: each plans from what it sees, and every
        step may be done twice.
        """
        name = f"{RECONCILE}{cause}"
        before = paginate(
            self._stepfunctions.list_executions,
            "executions",
            stateMachineArn=self._machine,
            statusFilter="SUCCEEDED",
            maxResults=_RECENT,
        )
        recent = itertools.islice(before, _RECENT)
        ended = sum(str(one["name"]).startswith(name) for one in recent)
        name = f"{name}-{ended + 1}" if ended else name
        return name if self._start(name, HandoverInput(goal=Colour.BLUE)) else ""

    def running(self) -> tuple[str, ...]:
        """The names of all running handovers. ListExecutions may be out of date."""
        found = paginate(
            self._stepfunctions.list_executions,
            "executions",
            stateMachineArn=self._machine,
            statusFilter="RUNNING",
        )
        return tuple(str(one["name"]) for one in found)

    def _started(self, deployment: str) -> list[HandoverExecution]:
        """The handovers that were started for a deployment, in order."""
        return [found for name in names_of_handovers(deployment) if (found := self._describe(name))]

    def _start(self, name: str, asked: HandoverInput) -> bool:
        try:
            self._stepfunctions.start_execution(
                stateMachineArn=self._machine, name=name, input=asked.text()
            )
        except ClientError as error:
            if aws_error_code(error) == "ExecutionAlreadyExists":
                return False
            raise
        return True

    def _resume(self, name: str) -> bool:
        try:
            self._stepfunctions.redrive_execution(
                executionArn=self._arn(name), clientToken=f"{name}-resumed"
            )
        except ClientError as error:
            if aws_error_code(error) != "ExecutionNotRedrivable":
                raise
            now = self._describe(name)
            return now is not None and now.running  # the operator has resumed it already
        return True

    def _arn(self, name: str) -> str:
        return self._machine.replace(":stateMachine:", ":execution:") + f":{name}"

    def _describe(self, name: str) -> HandoverExecution | None:
        try:
            found = self._stepfunctions.describe_execution(executionArn=self._arn(name))
        except ClientError as error:
            if aws_error_code(error) == "ExecutionDoesNotExist":
                return None
            raise
        return HandoverExecution(
            name=name,
            running=found["status"] == "RUNNING",
            redriven=bool(found.get("redriveCount")),
            resumable=found["status"] == "ABORTED"
            and not found.get("redriveCount")
            and found.get("redriveStatus") != "NOT_REDRIVABLE",
            hook=HandoverInput.read(json.loads(found.get("input") or "{}")).hook,
            why=str(found.get("cause") or found["status"]),
            ended=found["stopDate"].timestamp() if found.get("stopDate") else 0.0,
        )


class StepFunctionsFollowers:
    """Implements ``ports.Followers``: finds out whether the execution that started a deployment
    still follows it. ``machine``: the ARN of ``deploy``."""

    def __init__(self, stepfunctions: Any, machine: str, clock: Clock) -> None:
        self._stepfunctions = stepfunctions
        self._machine = machine
        self._clock = clock

    def seconds_since_end(self, mark: str) -> float | None:
        """Seconds since the execution ended, if it is among the last thousand. Its status is read
        with DescribeExecution, because the list may be out of date."""
        listed = paginate(
            self._stepfunctions.list_executions,
            "executions",
            stateMachineArn=self._machine,
            maxResults=100,
        )
        for one in itertools.islice(listed, _MOST):
            if build_metadata(one["executionArn"], "none:0").execution == mark:
                return self._seconds_since_end(one["executionArn"])
        return None

    def _seconds_since_end(self, arn: str) -> float | None:
        found = self._stepfunctions.describe_execution(executionArn=arn)
        if found["status"] in _RUNS:
            return None
        ended = found.get("stopDate")
        return self._clock.now() - ended.timestamp() if ended else 0.0


class Waits:
    """Ends a wait of ``deploy`` early.

    Each wait puts ``{"token", "since"}`` into a queue (its URL). A token that was received stays
    hidden until SQS deletes it, so nobody else has to.
    """

    def __init__(self, sqs: Any, stepfunctions: Any, queue: str, clock: Clock) -> None:
        self._sqs = sqs
        self._stepfunctions = stepfunctions
        self._queue = queue
        self._clock = clock

    def wake(self) -> bool:
        """End the current wait, or the next one. Returns whether there was one. Raises
        ``Transient``."""
        while waits := self._received():
            if any(self._end(since, token) for since, token in sorted(waits, reverse=True)):
                return True
        return False

    def _received(self) -> list[tuple[float, str]]:
        answer = self._sqs.receive_message(
            QueueUrl=self._queue, MaxNumberOfMessages=_AT_ONCE, WaitTimeSeconds=NEXT_WAIT_SECONDS
        )
        waits = (json.loads(one["Body"]) for one in answer.get("Messages", ()))
        return [(datetime.fromisoformat(one["since"]).timestamp(), one["token"]) for one in waits]

    def _end(self, since: float, token: str) -> bool:
        output = json.dumps(woken_after(self._clock.now() - since))
        try:
            self._stepfunctions.send_task_success(taskToken=token, output=output)
        except ClientError as error:
            if aws_error_code(error) not in _OVER:
                raise
            return False
        return True
