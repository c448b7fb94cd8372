"""The waits of ``deploy`` that an event can end: their task tokens, and the queue that has them."""

from __future__ import annotations

import json
from collections.abc import Callable
from datetime import UTC, datetime
from typing import Any

from tests.adapters.aws.api import refusal
from tests.crash.functions import FunctionError
from tests.crash.virtual_time import Hub, Signal

KEPT_SECONDS = 60


class Waits:
    """``out``: whether SQS is out of order."""

    def __init__(self, hub: Hub, out: Callable[[], bool]) -> None:
        self._hub = hub
        self._out = out
        self._queue: list[tuple[float, str]] = []
        self._sent = Signal(hub)
        self._open: dict[str, Signal] = {}
        self._outputs: dict[str, Any] = {}

    def listen(self, seconds: int) -> Any:
        """What a state does. ``None``: nobody has returned its token in time."""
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

    def receive(self, **asked: Any) -> dict[str, Any]:
        """ReceiveMessage. A queue with few messages often returns only one of them."""
        self._queue = [one for one in self._queue if self._hub.now - one[0] < KEPT_SECONDS]
        if not self._queue:
            self._sent.wait(asked["WaitTimeSeconds"])
        if not self._queue:
            return {}
        at, token = self._queue.pop(0)
        since = datetime.fromtimestamp(at, UTC).isoformat()
        return {"Messages": [{"Body": json.dumps({"token": token, "since": since})}]}

    def succeed(self, **asked: Any) -> dict[str, Any]:
        """SendTaskSuccess."""
        token = asked["taskToken"]
        if token not in self._open:
            raise refusal("TaskTimedOut")
        self._outputs[token] = json.loads(asked["output"])
        self._open.pop(token).ring()
        return {}
