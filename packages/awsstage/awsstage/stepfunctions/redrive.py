"""Implements RedriveExecution, which moto lacks. It resumes an aborted, failed or timed-out
execution.

As on AWS (Step Functions Developer Guide, "Restarting state machine executions with redrive"; API
Reference, "RedriveExecution"), the execution keeps its ARN, start date and history. It resumes at
the unsuccessful state, with that state's input, and doesn't repeat successful states. Retry counts
and the state machine's timeout are reset. In a Map or Parallel state, AWS reruns only the failed
branches. The simulator doesn't support that, and raises an error.
"""

import datetime
import json
import threading
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Any

from awsstage.core.patching import patch_moto
from awsstage.core.unsupported import NotStaged, Refused
from awsstage.stepfunctions import history

REDRIVABLE = frozenset({"ABORTED", "FAILED", "TIMED_OUT"})
_MAX_CLIENT_TOKENS = 10


class NotRedrivable(Refused):
    """The execution's status doesn't allow a redrive."""

    code = "ExecutionNotRedrivable"


@dataclass
class Redrives:
    """An execution's redrives. ``date`` is that of the latest, and ``tokens`` has the date for each
    client token, so that a repeated request gets the same response."""

    count: int = 0
    date: datetime.datetime | None = None
    tokens: dict[str, datetime.datetime] = field(default_factory=dict)

    def add(self, token: str) -> datetime.datetime:
        """Record a redrive and return its date. Like AWS, remember only the last ten client
        tokens."""
        self.count += 1
        self.date = datetime.datetime.now(tz=datetime.UTC)
        self.tokens[token] = self.date
        while len(self.tokens) > _MAX_CLIENT_TOKENS:
            del self.tokens[next(iter(self.tokens))]
        return self.date


def get_redrives(execution: Any) -> Redrives:
    """Return the redrive record that we attach to moto's execution, creating it on first use."""
    record: Redrives = execution.__dict__.setdefault("redrives", Redrives())
    return record


def describe_redrives(execution: Any) -> dict[str, Any]:
    """Return DescribeExecution's redrive fields, with ``None`` for those that don't apply."""
    record = get_redrives(execution)
    is_redrivable = execution.status in REDRIVABLE
    return {
        "redriveCount": record.count,
        "redriveDate": record.date,
        "redriveStatus": "REDRIVABLE" if is_redrivable else "NOT_REDRIVABLE",
        "redriveStatusReason": None if is_redrivable else _explain_not_redrivable(execution),
    }


def install(status_lock: threading.Lock, on_status_change: Callable[[Any], None]) -> None:
    """Add RedriveExecution, and the redrive fields of DescribeExecution. ``status_lock`` is held
    while an execution's status changes, and ``on_status_change(execution)`` is called afterwards.
    """
    _patch_progress()
    _patch_describing()
    _add_operation(status_lock, on_status_change)


def _patch_progress() -> None:
    """Keep the interpreter's position in ``env.progress``, so that a redrive knows where to
    resume."""
    from moto.stepfunctions.parser.asl.component.program.program import Program

    def evaluate(self: Any, env: Any) -> None:
        env.next_state_name = self.start_at.start_at_name
        env.progress = env._program_state  # still names the current state after the execution ends
        original(self, env)

    original = patch_moto(Program, "eval", evaluate, "self env")


def _patch_describing() -> None:
    """Add the redrive fields to DescribeExecution."""
    from moto.stepfunctions.responses import StepFunctionResponse

    def describe_execution(self: Any) -> Any:
        response = original(self)
        execution = self.stepfunction_backend.describe_execution(self._get_param("executionArn"))
        fields = describe_redrives(execution)
        response.result.update({key: value for key, value in fields.items() if value is not None})
        return response

    original = patch_moto(StepFunctionResponse, "describe_execution", describe_execution, "self")


def _add_operation(status_lock: threading.Lock, on_status_change: Callable[[Any], None]) -> None:
    """Add the RedriveExecution handler to moto."""
    from moto.core.responses import ActionResult
    from moto.stepfunctions.responses import StepFunctionResponse

    def redrive_execution(self: Any) -> Any:
        arn = self._get_param("executionArn")
        token = self._get_param("clientToken")
        execution = self.stepfunction_backend.describe_execution(arn)
        with status_lock:
            if earlier_date := get_redrives(execution).tokens.get(token):
                return ActionResult({"redriveDate": earlier_date})
            if execution.status not in REDRIVABLE:
                raise NotRedrivable(_explain_not_redrivable(execution))
            resume = _prepare_interpreter(execution)
            date = get_redrives(execution).add(token)
            _mark_redriven(execution, date)
        on_status_change(execution)
        threading.Thread(target=resume, daemon=True).start()
        return ActionResult({"redriveDate": date})

    if hasattr(StepFunctionResponse, "redrive_execution"):
        raise RuntimeError("moto has RedriveExecution by now: compare the two, and keep one")
    setattr(StepFunctionResponse, "redrive_execution", redrive_execution)  # noqa: B010 # new method


def _explain_not_redrivable(execution: Any) -> str:
    return f"Execution is {execution.status} and cannot be redriven"


def _prepare_interpreter(execution: Any) -> Callable[[], None]:
    """Give the execution a new interpreter at the unsuccessful state, and return a function that
    runs it. The old interpreter may still be waiting for a Lambda function, but its result is
    ignored."""
    old_env = execution.exec_worker.env
    worker = execution._get_start_execution_worker()
    program = worker._get_evaluation_entrypoint()
    state_name, state_input = _find_resume_point(old_env, program)
    env = worker._get_evaluation_environment()
    history.transfer_history(old_env, env)
    env.states.reset(state_input)
    env.variable_store = old_env.variable_store
    program.start_at.start_at_name = state_name
    worker.env = env
    execution.exec_worker = worker

    def resume() -> None:
        program.eval(env)
        worker._execution_communication.terminated()

    return resume


def _find_resume_point(env: Any, program: Any) -> tuple[str, Any]:
    """Return the name and input of the state that didn't succeed."""
    from moto.stepfunctions.parser.asl.component.state.state_type import StateType

    name = env.progress.next_state_name
    if program.states.states[name].state_type in (StateType.Map, StateType.Parallel):
        raise NotStaged(f"{name}: of a Map or Parallel state no single branch is run again")
    events = env.event_manager.get_event_history()
    entered = [details for event in events if (details := event.get("stateEnteredEventDetails"))]
    if entered and entered[-1]["name"] == name:
        return name, json.loads(entered[-1]["input"])
    return name, env.states.get_input()  # the execution ended between two states


def _mark_redriven(execution: Any, date: datetime.datetime) -> None:
    """Set the execution back to RUNNING, and record the redrive in its context object and
    history."""
    from moto.stepfunctions.parser.api import ExecutionStatus, HistoryEventType

    record = get_redrives(execution)
    env = execution.exec_worker.env
    execution.exec_status = ExecutionStatus.RUNNING
    execution.stop_date = execution.error = execution.cause = None
    execution_context = env.states.context_object.context_object_data["Execution"]
    execution_context |= {
        "RedriveCount": record.count,
        "RedriveTime": history.format_context_time(date),
    }
    env.event_manager.add_event(
        context=env.event_history_context,
        event_type=HistoryEventType.ExecutionRedriven,
        event_details={"executionRedrivenEventDetails": {"redriveCount": record.count}},
    )
