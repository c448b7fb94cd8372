"""Runs asynchronous Lambda invocations, with their retries, maximum event age and destinations
(Lambda developer guide, "Asynchronous invocation").

Durations are in simulated seconds. ``Outcome.in_lambda`` means that the Lambda service failed,
rather than the function.
"""

import json
import threading
import time
import uuid
from collections.abc import Callable
from dataclasses import dataclass
from datetime import UTC, datetime
from typing import Any

from awsstage.core.calls import CallLog, iam_action
from awsstage.core.permissions import refusal
from awsstage.core.world import World
from awsstage.eventbridge.events import send_to_target
from awsstage.lambdas.environment import Outcome

RETRY_SECONDS = (60.0, 120.0)
"""The pauses before the two retries after a function error."""
MAX_EVENT_AGE_SECONDS = 6 * 3600.0
"""How long an event is kept, by default, while the Lambda service is failing."""
MIN_BACKOFF_SECONDS = 1.0
MAX_BACKOFF_SECONDS = 300.0
"""While the Lambda service is failing, the pause between attempts doubles up to this limit."""

Invoke = Callable[[Any, Any, str], Outcome]


@dataclass(frozen=True, slots=True)
class EventInvokeConfig:
    """A function's settings for asynchronous invocation. ``destination`` and ``on_success`` are the
    ARNs of its on-failure and on-success destinations."""

    retries: int = len(RETRY_SECONDS)
    max_age_seconds: float = MAX_EVENT_AGE_SECONDS
    destination: str | None = None
    on_success: str | None = None

    @classmethod
    def of(cls, function: Any) -> EventInvokeConfig:
        """Read the function's event invoke configuration."""
        config = cls()
        for entry in function.event_invoke_config:
            settings = entry.config
            destinations = settings.get("DestinationConfig") or {}
            config = cls(
                int(settings.get("MaximumRetryAttempts", config.retries)),
                float(settings.get("MaximumEventAgeInSeconds", config.max_age_seconds)),
                (destinations.get("OnFailure") or {}).get("Destination"),
                (destinations.get("OnSuccess") or {}).get("Destination"),
            )
        return config


class AsyncQueue:
    """Processes each event in its own thread, by calling ``invoke(function, event,
    request_id)``."""

    def __init__(self, world: World, calls: CallLog, invoke: Invoke) -> None:
        self._world = world
        self._calls = calls
        self._invoke = invoke

    def put(self, function: Any, event: Any) -> None:
        """Invoke a function in the background. By default, as on Lambda, a function error is
        retried after one minute and again after two more, and a service failure is retried for
        hours."""
        threading.Thread(
            target=self._process_event, args=(function, event), name="lambda-event", daemon=True
        ).start()

    def _process_event(self, function: Any, event: Any) -> None:
        """Invoke the function until it succeeds or the event is discarded, then notify the
        destination."""
        config = EventInvokeConfig.of(function)
        request_id = str(uuid.uuid4())
        deadline = time.monotonic() + self._world.real(config.max_age_seconds)
        attempts = 0
        for pause in (*RETRY_SECONDS[: config.retries], None):  # None marks the last attempt
            outcome = self._invoke_with_backoff(function, event, request_id, deadline)
            if not outcome.in_lambda:
                attempts += 1
            if not outcome.failed:
                is_dropped = self._world.drops_events.is_set() or self._world.stopping.is_set()
                if config.on_success and not is_dropped:
                    record = _build_invocation_record(
                        function, request_id, "Success", attempts, event, outcome
                    )
                    self._send_record(function.function_name, config.on_success, record)
                return
            if outcome.in_lambda or pause is None or self._world.sleep(pause):
                break
        if self._world.stopping.is_set():
            return
        name = function.function_name
        condition = "RetriesExhausted"
        message = f"{name}: discarded an asynchronous event after {attempts} attempts"
        if outcome.in_lambda:
            condition = "EventAgeExceeded"
            message = (
                f"{name}: discarded an asynchronous event older than {config.max_age_seconds:.0f} s"
            )
        self._world.events.say("lambda", message, function=name, gaveUp=True)
        if config.destination:
            record = _build_invocation_record(
                function, request_id, condition, attempts, event, outcome
            )
            self._send_record(function.function_name, config.destination, record)

    def _invoke_with_backoff(
        self, function: Any, event: Any, request_id: str, deadline: float
    ) -> Outcome:
        """Invoke the function, retrying service failures until ``deadline``. Return the last
        outcome."""
        pause = MIN_BACKOFF_SECONDS
        while True:
            outcome = self._invoke(function, event, request_id)
            if not outcome.in_lambda or time.monotonic() > deadline or self._world.sleep(pause):
                return outcome
            pause = min(2 * pause, MAX_BACKOFF_SECONDS)

    def _send_record(self, function: str, destination: str, record: dict[str, Any]) -> None:
        """Send an invocation record to a function or a queue, and log any failure. The call is made
        on behalf of ``function``, whose role must allow it."""
        service = destination.split(":")[2]
        operation = "SendMessage" if service == "sqs" else "Invoke"
        if denial := refusal(function, iam_action(service, operation)):
            self._world.events.say("error", f"{denial}; the invocation record was not delivered")
            return
        self._calls.add(service, operation, function, "")
        if service != "sqs" and ":function:" not in destination:
            message = (
                f"cannot deliver the invocation record to unsupported destination {destination}"
            )
            self._world.events.say("error", message)
            return
        try:
            if service == "sqs":
                send_to_target(destination, json.dumps(record))
            else:
                self._world.client("lambda").invoke(
                    FunctionName=destination, InvocationType="Event", Payload=json.dumps(record)
                )
        except Exception as error:  # noqa: BLE001 # Lambda only counts failed deliveries
            # The destination's stack may have been deleted.
            message = (
                f"{function}: failed to deliver the invocation record to {destination}: {error}"
            )
            self._world.events.say("lambda", message, function=function)


def _build_invocation_record(
    function: Any, request_id: str, condition: str, attempts: int, event: Any, outcome: Outcome
) -> dict[str, Any]:
    """Return the record for a destination. It has no response if the Lambda service failed."""
    record: dict[str, Any] = {
        "version": "1.0",
        "timestamp": datetime.now(UTC).isoformat(),
        "requestContext": {
            "requestId": request_id,
            "functionArn": f"{function.function_arn}:$LATEST",
            "condition": condition,
            "approximateInvokeCount": attempts,
        },
        "requestPayload": event,
    }
    if not outcome.in_lambda:
        record["responseContext"] = {
            "statusCode": 200,
            "executedVersion": "$LATEST",
            **({"functionError": "Unhandled"} if outcome.failed else {}),
        }
        record["responsePayload"] = json.loads(outcome.payload)
    return record
