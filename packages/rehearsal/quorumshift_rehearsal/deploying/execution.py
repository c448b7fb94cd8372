"""Starts an execution of the ``deploy`` state machine, and reads its results from its history."""

import json
import uuid
from collections.abc import Mapping
from typing import Any

from awsstage.core.world import ACCOUNT, REGION, Event, World
from quorumshift.adapters.aws.stepfunctions.history import read_event
from quorumshift.domain.messages.execution import ExecutionResult, classify_execution
from quorumshift.names import WATCH, Names
from quorumshift.report.read.timeline import Timeline
from quorumshift.states import STATES, StateType
from quorumshift_rehearsal.result import INITIATOR, Hook, Outcome

_OUTCOMES = {
    ExecutionResult.DEPLOYED: Outcome.DEPLOYED,
    ExecutionResult.ROLLED_BACK: Outcome.ROLLED_BACK,
    ExecutionResult.REFUSED: Outcome.FAILED,
    ExecutionResult.FAILED: Outcome.FAILED,
}
RUNNING = "RUNNING"


class Execution:
    """A ``Deployer`` that starts an execution with ``request`` as its input. ``arn`` is empty until
    the execution has started."""

    def __init__(self, world: World, names: Names, request: Mapping[str, Any]) -> None:
        self._names = names
        self._request = request
        self._client = world.client("stepfunctions")
        self.arn = ""
        self._statuses: dict[tuple[str, str], str] = {}
        self._final_timeline: Timeline | None = None
        world.events.listen(self._on_event)

    def start(self) -> None:
        self.arn = self._client.start_execution(
            stateMachineArn=machine_arn(self._names.deploy),
            name=f"rehearsal-{uuid.uuid4().hex[:8]}",
            input=json.dumps({**self._request, "initiator": INITIATOR}),
        )["executionArn"]

    def ended(self) -> bool:
        """Return whether the execution has ended, according to the simulator's events. Polling the
        API ten times a second would take a sixth of a rehearsal's CPU time."""
        machine, name = self.arn.split(":")[-2:]
        return self._statuses.get((machine, name), RUNNING) != RUNNING

    def outcome(self) -> tuple[Outcome, str]:
        """Return the outcome, and the cause of any failure. A stopped execution counts as failed.

        Raises ``RuntimeError`` if the execution crashed instead of reaching one of a deployment's
        final states.
        """
        description = self._describe()
        if description["status"] == "ABORTED":
            return Outcome.FAILED, f"the execution was stopped: {description.get('cause', '')}"
        position = self._get_timeline().position
        outcome = _OUTCOMES.get(classify_execution(description["status"], position))
        if outcome is None or STATES[position.state].type not in (
            StateType.SUCCEED,
            StateType.FAIL,
        ):
            raise RuntimeError(
                f"the execution ended with status {description['status']} in the {position.state} "
                f"state: {description.get('error', '')} {description.get('cause', '')}"
            )
        return outcome, str(description.get("cause") or "")

    def error(self) -> str:
        """Return the name of the execution's error, or an empty string if it didn't fail."""
        return str(self._describe().get("error") or "")

    def states(self) -> tuple[str, ...]:
        """Return the distinct states that the execution entered, in order of first entry."""
        return tuple(dict.fromkeys(visit.state for visit in self._get_timeline().visits))

    def hooks(self) -> tuple[Hook, ...]:
        """Return the lifecycle hooks' results, from the latest state that reports them."""
        return tuple(
            Hook(check.name, "proceed" if check.passed else "abort", check.reason)
            for check in self._get_timeline().progress.checks
        )

    def initiator(self) -> str:
        """Return who requested the deployment, according to the execution's input."""
        return str(json.loads(self._describe()["input"]).get("initiator", ""))

    def _describe(self) -> dict[str, Any]:
        return dict(self._client.describe_execution(executionArn=self.arn))

    def _on_event(self, event: Event) -> None:
        """Record any execution's new status, and invalidate the cached timeline."""
        if event.kind == "execution":
            self._statuses[event.data["machine"], event.data["execution"]] = event.data["status"]
            self._final_timeline = None

    def _get_timeline(self) -> Timeline:
        """Return the execution's timeline. It has hundreds of events, so it's cached once the
        execution has ended."""
        ended = self.ended()
        timeline = self._final_timeline or self._fetch_timeline()
        if ended:
            self._final_timeline = timeline
        return timeline

    def _fetch_timeline(self) -> Timeline:
        timeline = Timeline()
        pages = self._client.get_paginator("get_execution_history").paginate(executionArn=self.arn)
        for page in pages:
            for event in filter(None, map(read_event, page["events"])):
                timeline.add_event(event)
        return timeline


def list_active_executions(world: World, machine: str) -> list[str]:
    """Return the ARNs of a state machine's running executions, except those that only watch the
    cluster."""
    response = world.client("stepfunctions").list_executions(
        stateMachineArn=machine_arn(machine), statusFilter=RUNNING
    )
    busy = (
        execution
        for execution in response["executions"]
        if not execution["name"].startswith(f"{WATCH}-")
    )
    return [execution["executionArn"] for execution in busy]


def machine_arn(machine: str) -> str:
    """Return the ARN of the state machine with this name in the simulated account."""
    return f"arn:aws:states:{REGION}:{ACCOUNT}:stateMachine:{machine}"
