"""Simulates the task tokens and the SQS queue through which events wake a ``deploy`` execution."""

import json
from collections.abc import Callable
from datetime import UTC, datetime
from typing import Any

from tests.adapters.aws.api import make_client_error
from tests.crash.functions import FunctionError
from tests.crash.virtual_time import Hub, Signal

KEPT_SECONDS = 60


class Waits:
    """The pending task tokens. ``out`` returns whether SQS is down."""

    def __init__(self, hub: Hub, out: Callable[[], bool]) -> None:
        self._hub = hub
        self._out = out
        self._queue: list[tuple[float, str]] = []
        self._sent = Signal(hub)
        self._open: dict[str, Signal] = {}
        self._outputs: dict[str, Any] = {}

    def listen(self, seconds: int) -> Any:
        """Queue a task token and wait, as a state does. Return its output, or ``None`` on
        timeout."""
        if self._out():
            raise FunctionError("SQS.SdkClientException", "SQS is out of order")
        token = f"token-{len(self._outputs)}"
        self._outputs[token] = None
        self._queue.append((self._hub.now, token))
        self._open[token] = Signal(self._hub)
        self._sent.ring()
        try:
            self._open[token].wait(seconds)
        finally:
            self._open.pop(token, None)
        return self._outputs[token]

    def receive(self, **request: Any) -> dict[str, Any]:
        """ReceiveMessage. A queue with few messages often returns only one of them."""
        self._queue = [
            message for message in self._queue if self._hub.now - message[0] < KEPT_SECONDS
        ]
        if not self._queue:
            self._sent.wait(request["WaitTimeSeconds"])
        if not self._queue:
            return {}
        at, token = self._queue.pop(0)
        since = datetime.fromtimestamp(at, UTC).isoformat()
        return {"Messages": [{"Body": json.dumps({"token": token, "since": since})}]}

    def succeed(self, **request: Any) -> dict[str, Any]:
        """SendTaskSuccess."""
        token = request["taskToken"]
        if token not in self._open:
            raise make_client_error("TaskTimedOut")
        self._outputs[token] = json.loads(request["output"])
        self._open.pop(token).ring()
        return {}
