"""Simulates Step Functions executions of the real state machines, including stops and redrives."""

import functools
import json
from collections.abc import Callable
from dataclasses import dataclass, field
from datetime import UTC, datetime
from typing import Any

from quorumshift.domain.serialization import to_json
from tests.crash.functions import Functions
from tests.crash.virtual_time import Hub, Process
from tests.sample import SETTINGS
from tests.workflows.event_costs import START_AND_END_EVENTS
from tests.workflows.interpreter import Copied, Ended, Listen, run, through_json, waits_for_token
from workflows import rendered

DEPLOY, HANDOVER = "deploy", "handover"
ARNS = {DEPLOY: SETTINGS.deploy, HANDOVER: SETTINGS.handover}


@functools.cache
def definition(machine: str) -> dict[str, Any]:
    """Load a state machine's deployed definition from its golden file."""
    return rendered.machine(machine)


@dataclass
class Execution:
    """One run of a state machine.

    ``given``: its input, as JSON.
    ``state``, ``data``: the last state that it entered, and that state's input.
    ``states``: all the states that it entered, in order.
    ``calls``: the number of Lambda invocations.
    ``ended``: its result, unless it's running, was aborted or timed out.
    """

    machine: str
    name: str
    given: str
    started: float
    status: str = "RUNNING"
    stopped: float | None = None
    redrives: int = 0
    redriven: float | None = None
    state: str = ""
    data: Any = None
    states: list[str] = field(default_factory=list)
    calls: int = 0
    ended: Ended | None = None
    process: Process | None = None
    variant: str = ""
    """The name of the definition's golden file, if that differs from the state machine's name."""

    @property
    def events(self) -> int:
        """The number of history events, including retries (``tests/workflows/event_costs.py``)."""
        states = definition(self.variant or self.machine)["States"]
        tokens = sum(waits_for_token(states[name]) for name in self.states)
        return START_AND_END_EVENTS + 2 * len(self.states) + 3 * self.calls + 4 * tokens

    @property
    def arn(self) -> str:
        return ARNS[self.machine].replace(":stateMachine:", ":execution:") + f":{self.name}"


class Machines:
    """The Step Functions service. ``changed`` is called when an execution ends, in place of
    EventBridge. ``copied`` and ``listen`` are passed to ``tests/workflows/interpreter.py``."""

    def __init__(
        self,
        hub: Hub,
        functions: Functions,
        changed: Callable[[Execution], None],
        copied: Copied = through_json,
        listen: Listen | None = None,
    ) -> None:
        self.all: dict[str, Execution] = {}
        self.variants: dict[str, str] = {}
        self._hub = hub
        self._functions = functions
        self._changed = changed
        self._copied = copied
        self._listen = listen

    def start(self, machine: str, name: str, given: str) -> Execution | None:
        """Start an execution, or return ``None`` if its name is taken. Repeating the name and input
        of a running execution returns that execution (API reference of StartExecution)."""
        existing = self.all.get(f"{machine}/{name}")
        if existing is not None:
            return existing if existing.status == "RUNNING" and existing.given == given else None
        execution = Execution(
            machine, name, given, self._hub.now, variant=self.variants.get(machine, "")
        )
        self.all[f"{machine}/{name}"] = execution
        self._go(execution, "", json.loads(given))
        return execution

    def named(self, arn: str) -> Execution | None:
        """Return the execution with this ARN, if any."""
        return next((execution for execution in self.all.values() if execution.arn == arn), None)

    def list_newest_first(self, machine_arn: str, status: str) -> list[Execution]:
        """List executions in the order of ListExecutions (see its API reference): a running one by
        its start or redrive, and any other by when it stopped."""
        matching = [
            execution
            for execution in self.all.values()
            if ARNS[execution.machine] == machine_arn and status in ("", execution.status)
        ]
        matching.sort(key=lambda one: max(one.started, one.redriven or 0, one.stopped or 0))
        return matching[::-1]

    def read_last_events(self, executionArn: str, **_: Any) -> dict[str, Any]:
        """Answer GetExecutionHistory, in reverse order, with only the latest state transition."""
        execution = self.named(executionArn)
        assert execution is not None
        entered = {"name": execution.state}
        events = [{"type": "TaskStateEntered", "stateEnteredEventDetails": entered}]
        if len(execution.states) > 1:
            output = json.dumps(execution.data, default=to_json)
            left = {"name": execution.states[-2], "output": output}
            events.append({"type": "TaskStateExited", "stateExitedEventDetails": left})
        now = datetime.fromtimestamp(self._hub.now, UTC)
        return {
            "events": [
                event | {"id": execution.events - age, "timestamp": now}
                for age, event in enumerate(events)
            ]
        }

    def stop(self, execution: Execution, status: str = "ABORTED") -> None:
        """Abort an execution. A Lambda function that it has invoked keeps running."""
        if execution.status != "RUNNING":
            return
        execution.status, execution.stopped = status, self._hub.now
        if execution.process is not None:
            execution.process.kill()
        self._hub.after(1, lambda: self._changed(execution))

    def redrive(self, execution: Execution) -> bool:
        """Resume an execution at the state where it ended. Return whether it was redrivable."""
        if execution.status in ("RUNNING", "SUCCEEDED"):
            return False
        execution.status, execution.stopped, execution.ended = "RUNNING", None, None
        execution.redrives += 1
        execution.redriven = self._hub.now
        self._go(execution, execution.state, execution.data)
        return True

    def _go(self, execution: Execution, begin: str, data: Any) -> None:
        """Run an execution in a new process, from the state ``begin`` or else from the start."""
        start_time = (
            datetime.fromtimestamp(execution.started, UTC).isoformat().replace("+00:00", "Z")
        )
        context = {
            "Execution": {"Id": execution.arn, "Name": execution.name, "StartTime": start_time}
        }
        process: Process | None = None

        def record_state(name: str, state: Any) -> None:
            execution.state, execution.data = name, state
            execution.states.append(name)

        def interpret() -> Ended:
            asl = definition(execution.variant or execution.machine)
            sleep = self._hub.sleep

            def call(state: str, payload: Any) -> Any:
                execution.calls += 1
                return self._functions.call(state, payload)

            return run(
                asl, data, call, context, sleep, begin, record_state, self._copied, self._listen
            )

        def record_result(process: Process) -> None:
            if process is not execution.process or execution.status != "RUNNING":
                return
            if process.error is not None:
                raise process.error
            result: Ended = process.value
            execution.ended, execution.stopped = result, self._hub.now
            execution.status = "FAILED" if result.error else "SUCCEEDED"
            self._hub.after(1, lambda: self._changed(execution))

        process = execution.process = self._hub.spawn(interpret, record_result)
        limit = definition(execution.variant or execution.machine)["TimeoutSeconds"]

        def time_out() -> None:
            if process is execution.process:
                self.stop(execution, "TIMED_OUT")

        self._hub.after(limit, time_out)
