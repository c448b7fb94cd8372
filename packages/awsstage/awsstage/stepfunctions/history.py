"""Makes execution histories behave as on AWS, and copies state transitions to the event log.

The patches fix these differences in moto:

- GetExecutionHistory ignores the order and page size.
- DescribeExecution omits the stop date of an execution that timed out.
- Histories are unlimited, whereas AWS fails an execution at 25,000 events.
- After a stop or a timeout, the history grows until the current Lambda function returns. On AWS, it
  ends with the execution, although the function keeps running.

``env`` is the state of moto's interpreter, and its ``event_manager`` holds the history.
"""

import datetime
import threading
from typing import Any

from awsstage.core.patching import patch_moto
from awsstage.core.world import World

MAX_HISTORY_EVENTS = 25_000
"""AWS Step Functions Developer Guide, "Service quotas", Standard workflows."""
_DEFAULT_PAGE_SIZE = 1000
_VERBS = {"stateEnteredEventDetails": "entered", "stateExitedEventDetails": "left"}


class TooManyEvents(Exception):
    """The history is full. The execution fails, and no Catch can prevent that."""


def install(world: World) -> None:
    """Patch moto's history."""
    _patch_reporting(world)
    _patch_reading()


def _patch_reporting(world: World) -> None:
    """Enforce the history limit, ignore events once a history is closed, and log state
    transitions."""
    from moto.stepfunctions.parser.asl.eval.event.event_manager import EventManager
    from moto.stepfunctions.parser.backend.execution_worker import ExecutionWorker

    def _get_evaluation_environment(self: Any) -> Any:
        """Complete the ``$$.Execution`` context object, and add our attributes to the event
        manager."""
        env = original_get_environment(self)
        execution = self._evaluation_details.execution_details
        machine = self._evaluation_details.state_machine_details
        execution_context = env.states.context_object.context_object_data["Execution"]
        execution_context |= {
            "StartTime": format_context_time(execution.start_time),
            "RedriveCount": 0,
        }
        events = env.event_manager
        events.machine_and_execution = (machine.name, execution.name)
        events.closed = False
        events.closing = threading.RLock()
        return env

    def add_event(
        self: Any,
        context: Any,
        event_type: Any,
        event_details: Any = None,
        timestamp: Any = None,
        update_source_event_id: bool = True,
    ) -> int:
        with self.closing:
            if self.closed:
                return int(context.last_published_event_id)
            _check_history_limit(self, event_type)
            return int(
                original_add_event(
                    self, context, event_type, event_details, timestamp, update_source_event_id
                )
            )

    def _publish_history_event(
        self: Any,
        event_id: int,
        source_event_id: int,
        event_type: Any,
        timestamp: Any,
        event_details: Any,
    ) -> None:
        original_publish(self, event_id, source_event_id, event_type, timestamp, event_details)
        _log_state_transition(world, self.machine_and_execution, event_details or {})

    original_get_environment = patch_moto(
        ExecutionWorker, "_get_evaluation_environment", _get_evaluation_environment, "self"
    )
    parameters = "self context event_type event_details timestamp update_source_event_id"
    original_add_event = patch_moto(EventManager, "add_event", add_event, parameters)
    parameters = "self event_id source_event_id event_type timestamp event_details"
    original_publish = patch_moto(
        EventManager, "_publish_history_event", _publish_history_event, parameters
    )


def _check_history_limit(events: Any, event_type: Any) -> None:
    """Raise :class:`TooManyEvents` if the history has room only for the event that ends the
    execution. Every later event raises again, so neither Retry nor Catch can recover."""
    ends_execution = (
        event_type.name.startswith("Execution") and event_type.name != "ExecutionRedriven"
    )
    if len(events._history_event_list) >= MAX_HISTORY_EVENTS - 1 and not ends_execution:
        raise TooManyEvents(
            f"The execution reached the maximum number of history events ({MAX_HISTORY_EVENTS})."
        )


def close_history(env: Any, event_type: Any, event_details: Any = None) -> None:
    """Add a final event to the history and close it, unless it's already closed."""
    events = env.event_manager
    with events.closing:
        env.event_history_context.source_event_id = 0
        events.add_event(env.event_history_context, event_type, event_details)
        events.closed = True


def transfer_history(old_env: Any, env: Any) -> None:
    """Continue the history of ``old_env`` in ``env``, and stop ``old_env`` from adding to it."""
    old_events = old_env.event_manager
    events = env.event_manager
    with old_events.closing:
        old_events.closed = True
        events._history_event_list = old_events._history_event_list
        events._event_id_gen = old_events._event_id_gen
    last_event_id = old_events._history_event_list[-1]["id"]
    env.event_history_context.source_event_id = last_event_id
    env.event_history_context.last_published_event_id = last_event_id


def _log_state_transition(world: World, names: tuple[str, str], details: Any) -> None:
    """If a history event enters or leaves a state, add it to the event log for the live view."""
    machine, execution = names
    for key, verb in _VERBS.items():
        if key in details:
            state = details[key]["name"]
            world.events.say(
                "state",
                f"{state} {verb}",
                machine=machine,
                execution=execution,
                state=state,
                verb=verb,
            )


def _patch_reading() -> None:
    """Add ordering and pagination to GetExecutionHistory, and the stop date to
    DescribeExecution."""
    from moto.core.responses import ActionResult
    from moto.stepfunctions.parser.asl.eval.event.event_manager import EventManager
    from moto.stepfunctions.responses import StepFunctionResponse

    def get_event_history(self: Any) -> list[Any]:
        """Return a shallow copy. Events never change, so moto's deep copy on every read is
        unnecessary."""
        with self._mutex:
            return list(self._history_event_list)

    def get_execution_history(self: Any) -> Any:
        arn = self._get_param("executionArn")
        events = list(self.stepfunction_backend.get_execution_history(arn)["events"])
        # A token counts from the oldest event. Counted from the newest, it would move with a
        # history that grows, and the next page would repeat events.
        token = self._get_param("nextToken")
        size = int(self._get_param("maxResults") or _DEFAULT_PAGE_SIZE)
        if self._get_param("reverseOrder"):
            remaining = events[: int(token or len(events))][::-1]
            next_token = len(remaining) - size
        else:
            remaining = events[int(token or 0) :]
            next_token = int(token or 0) + size
        response: dict[str, Any] = {"events": remaining[:size]}
        if len(remaining) > size:
            response["nextToken"] = str(next_token)
        return ActionResult(response)

    def describe_execution(self: Any) -> Any:
        result = original_describe(self)
        arn = self._get_param("executionArn")
        execution = self.stepfunction_backend.describe_execution(arn)
        if execution.stop_date is not None:
            result.result["stopDate"] = execution.stop_date
        return result

    patch_moto(EventManager, "get_event_history", get_event_history, "self")
    patch_moto(StepFunctionResponse, "get_execution_history", get_execution_history, "self")
    original_describe = patch_moto(
        StepFunctionResponse, "describe_execution", describe_execution, "self"
    )


def format_context_time(time: datetime.datetime) -> str:
    """Format a time as in the context object: ``2026-11-22T20:14:13.192Z``."""
    return time.astimezone(datetime.UTC).isoformat(timespec="milliseconds").replace("+00:00", "Z")
