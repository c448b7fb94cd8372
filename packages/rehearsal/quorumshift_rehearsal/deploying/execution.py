"""One execution of the state machine ``deploy``, followed through its history."""

from __future__ import annotations

import json
import uuid
from collections.abc import Mapping
from typing import Any

from awsstage.core.world import ACCOUNT, REGION, Event, World
from quorumshift.adapters.aws.stepfunctions.history import read_event
from quorumshift.domain.messages.execution import ExecutionResult, classify_execution
from quorumshift.names import WATCH, Names
from quorumshift.report.execution_data import list_check_results
from quorumshift.report.timeline import Timeline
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
    """Deploys what ``request`` asks for with an execution, and reads from its history, the only
    store there is. ``arn``: the execution's, once it has started."""

    def __init__(self, world: World, names: Names, request: Mapping[str, Any]) -> None:
        self._names = names
        self._request = request
        self._client = world.client("stepfunctions")
        self.arn = ""
        self._told: dict[tuple[str, str], str] = {}
        self._whole: Timeline | None = None
        world.events.listen(self._hear)

    def start(self) -> None:
        """Start it."""
        self.arn = self._client.start_execution(
            stateMachineArn=machine_arn(self._names.deploy),
            name=f"rehearsal-{uuid.uuid4().hex[:8]}",
            input=json.dumps({**self._request, "initiator": INITIATOR}),
        )["executionArn"]

    def ended(self) -> bool:
        """Whether it has ended. The embedded AWS announces of every change, so nobody is asked: to
        ask ten times a second was a sixth of what a rehearsal computed."""
        machine, name = self.arn.split(":")[-2:]
        return self._told.get((machine, name), RUNNING) != RUNNING

    def outcome(self) -> tuple[Outcome, str]:
        """How it ended, and the cause where it failed; what was stopped has failed.

        Raises ``RuntimeError`` when it broke: it ended in no state that ends a deployment.
        """
        described = self._describe()
        if described["status"] == "ABORTED":
            return Outcome.FAILED, f"the execution was stopped: {described.get('cause', '')}"
        place = self._chronicle().position
        found = _OUTCOMES.get(classify_execution(described["status"], place))
        if found is None or STATES[place.state].type not in (StateType.SUCCEED, StateType.FAIL):
            raise RuntimeError(
                f"the execution ended with status {described['status']} in the {place.state} "
                f"state: {described.get('error', '')} {described.get('cause', '')}"
            )
        return found, str(described.get("cause") or "")

    def error(self) -> str:
        """The name of the error with which it failed; empty: it did not."""
        return str(self._describe().get("error") or "")

    def states(self) -> tuple[str, ...]:
        """The states that were entered, each once, in the order of their first entries."""
        return tuple(dict.fromkeys(visit.state for visit in self._chronicle().visits))

    def hooks(self) -> tuple[Hook, ...]:
        """The hooks' answers, as the latest state that reports them has them."""
        return tuple(
            Hook(check["name"], "proceed" if check["passed"] else "abort", check["reason"])
            for check in list_check_results(self._chronicle().document)
        )

    def initiator(self) -> str:
        """Who asked for it, as its input says."""
        return str(json.loads(self._describe()["input"]).get("initiator", ""))

    def _describe(self) -> dict[str, Any]:
        return dict(self._client.describe_execution(executionArn=self.arn))

    def _hear(self, event: Event) -> None:
        if event.kind == "execution":
            self._told[event.data["machine"], event.data["execution"]] = event.data["status"]
            self._whole = None

    def _chronicle(self) -> Timeline:
        """Read once after its end, when it has hundreds of events and grows no more."""
        ended = self.ended()
        found = self._whole or self._read()
        if ended:
            self._whole = found
        return found

    def _read(self) -> Timeline:
        found = Timeline()
        pages = self._client.get_paginator("get_execution_history").paginate(executionArn=self.arn)
        for page in pages:
            for event in filter(None, map(read_event, page["events"])):
                found.add_event(event)
        return found


def running(world: World, machine: str) -> list[str]:
    """ARNs of the machine's executions that run, and do more than watch."""
    found = world.client("stepfunctions").list_executions(
        stateMachineArn=machine_arn(machine), statusFilter=RUNNING
    )
    busy = (one for one in found["executions"] if not one["name"].startswith(f"{WATCH}-"))
    return [execution["executionArn"] for execution in busy]


def machine_arn(machine: str) -> str:
    """The ARN of a state machine."""
    return f"arn:aws:states:{REGION}:{ACCOUNT}:stateMachine:{machine}"
