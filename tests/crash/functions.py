"""Simulates Lambda, which runs the real handlers synchronously, or asynchronously with retries.

A ``state`` is a function's name, such as ``PollDeployment``.
"""

import functools
import importlib
import types
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import Any

from greenlet import getcurrent

from quorumshift.engines.base import Engine
from quorumshift.function_specs import SPECS, build_engine_specs
from quorumshift.names import to_kebab_case
from tasks.wiring import engine
from tests.crash.recording import Call, Invocation
from tests.crash.virtual_time import Hub, Process

_SETTLES_SECONDS = 600
"""The minimum timeout of a function that waits for the cluster to settle."""
TIMEOUT = {
    spec.name: max(spec.timeout_seconds, _SETTLES_SECONDS if spec.settles else 0) for spec in SPECS
}
PAUSES = (60.0, 120.0)
"""The delays before the two retries of an asynchronous invocation (Lambda Developer Guide,
"Asynchronous invocation")."""
OUT_OF_ORDER = "Lambda.ServiceException"
KEPT_SECONDS = 6 * 3600.0
LONGEST_PAUSE = 300.0
"""During its own outage, Lambda keeps an asynchronous event for six hours, and tries it at least
every five minutes (same page). Those attempts don't count as retries."""


class FunctionError(Exception):
    """A failed invocation, as Step Functions sees it. ``asl`` is the error's name."""

    def __init__(self, asl: str, message: str) -> None:
        super().__init__(message)
        self.asl = asl


def handler(state: str) -> Callable[[Any, object], Any]:
    """Return a function's real handler, for the engine that the environment selects."""
    function: Callable[[Any, object], Any] = _import_handler_module(engine(), state).handler
    return function


@functools.cache
def _import_handler_module(engine: Engine, state: str) -> types.ModuleType:
    return importlib.import_module(build_engine_specs(engine)[state].module)


class Context:
    """The context object that Lambda passes to a handler."""

    def __init__(self, hub: Hub, until: float) -> None:
        self._hub, self._until = hub, until

    def get_remaining_time_in_millis(self) -> int:
        return round((self._until - self._hub.now) * 1000)


class Functions:
    """The simulated Lambda service."""

    def __init__(
        self,
        hub: Hub,
        out: Callable[[], bool],
        repeat: Callable[[Call, Any], None],
        shown: Sequence[Invocation | None] = (),
        ended: Callable[[int, Invocation], None] = lambda number, invocation: None,
    ) -> None:
        """Set up Lambda for one run.

        ``out``: returns whether Lambda is down.
        ``repeat``: replays a recorded call.
        ``shown``: for each invocation, a recording to replay, or ``None`` to run the handler.
        ``ended``: called with the index and the invocation when a handler ends or is killed.
        """
        self.hub = hub
        self.timeouts = TIMEOUT
        self.running: dict[int, Invocation] = {}
        """The invocation that each greenlet is running, by the greenlet's ID."""
        self.invocations: list[Invocation] = []
        """All invocations, in the order in which they started."""
        self.undelivered: list[tuple[str, str]] = []
        """The function and error of each event that ran out of retries and had no destination."""
        self._waiting = 0
        self._out = out
        self._repeat = repeat
        self._shown = shown
        self._ended = ended

    def start(
        self, state: str, event: Any, ended: Callable[[Process], None] | None = None
    ) -> Process:
        """Start one invocation, which is killed at the function's timeout."""
        until = self.hub.now + self.timeouts[state]
        process = self.hub.spawn(lambda: self._run(state, event, until), ended)
        self.hub.after(self.timeouts[state], process.kill)
        return process

    def _run(self, state: str, event: Any, until: float) -> Any:
        number = len(self.invocations)
        recorded = self._shown[number] if number < len(self._shown) else None
        if recorded is not None and (recorded.state, recorded.began) != (state, self.hub.now):
            # Replayed functions warm no caches, so this run has fallen behind the recording.
            # Stop replaying, because a call that succeeded there may be rejected now.
            self._shown, recorded = (), None
        invocation = recorded or Invocation(state, self.hub.now)
        self.invocations.append(invocation)
        if recorded is not None:
            return self._again(recorded)
        self.running[id(getcurrent())] = invocation  # lets Calls identify the caller
        try:
            if self._out():
                raise FunctionError(OUT_OF_ORDER, "Lambda is out of order")
            invocation.value = handler(state)(event, Context(self.hub, until))
            invocation.ended = self.hub.now
        except Exception as error:
            invocation.error, invocation.ended = error, self.hub.now
            raise
        finally:
            self._ended(number, invocation)
        return invocation.value

    def _again(self, invocation: Invocation) -> Any:
        """Replay a recorded invocation's calls, pauses and result, without running its handler."""
        for action in invocation.deeds:
            if isinstance(action, tuple):
                self._repeat(*action)
            else:
                self.hub.sleep(action)
        if invocation.error is not None:
            raise invocation.error.with_traceback(None)
        return invocation.value

    def pause(self, seconds: float) -> None:
        """Sleep in the current invocation, and record the pause."""
        self.running[id(getcurrent())].deeds.append(seconds)
        self.hub.sleep(seconds)

    def busy(self) -> bool:
        """Return whether an asynchronous invocation is running or waiting for a retry."""
        return self._waiting > 0

    def call(self, state: str, event: Any) -> Any:
        """Invoke a function synchronously. Raises ``FunctionError``."""
        process = self.start(state, event)
        process.join()
        if process.killed:
            raise FunctionError("Lambda.Unknown", f"{state} died")
        if process.error is not None:
            error = process.error
            raise FunctionError(getattr(error, "asl", type(error).__name__), str(error))
        return process.value

    def send(self, state: str, event: Any, failed: Callable[[Any], None] | None = None) -> None:
        """Invoke a function asynchronously, with up to two retries. ``failed`` is the on-failure
        destination."""
        self._waiting += 1
        self._try(_AsyncEvent(state, event, failed, self.hub.now))

    def _try(self, sent: _AsyncEvent) -> None:
        self.start(sent.state, sent.event, lambda process: self._tried(sent, process))

    def _tried(self, sent: _AsyncEvent, process: Process) -> None:
        """After a failed attempt, schedule a retry or give up."""
        if not process.killed and process.error is None:
            self._waiting -= 1
            return
        is_outage = getattr(process.error, "asl", "") == OUT_OF_ORDER
        if is_outage and self.hub.now - sent.at < KEPT_SECONDS:
            sent.kept += 1
            self.hub.after(min(LONGEST_PAUSE, 2.0**sent.kept), lambda: self._try(sent))
        elif not is_outage and sent.tried < len(PAUSES):
            sent.tried += 1
            self.hub.after(PAUSES[sent.tried - 1], lambda: self._try(sent))
        else:
            self._waiting -= 1
            name = "Sandbox.Timedout" if process.killed else type(process.error).__name__
            message = f"{sent.state} died" if process.killed else str(process.error)
            if sent.failed is None:
                self.undelivered.append((sent.state, f"{name}: {message}"))
            else:
                sent.failed(_build_failure_record(sent.state, sent.event, name, message))


class Clock:
    """A ``ports.Clock`` in virtual time."""

    def __init__(self, functions: Functions) -> None:
        self._functions = functions

    def now(self) -> float:
        """Epoch seconds."""
        return self._functions.hub.now

    def sleep(self, seconds: float) -> None:
        """Sleep, while the rest of the simulation continues."""
        self._functions.pause(seconds)


@dataclass
class _AsyncEvent:
    """A queued event. ``tried`` counts the function's failures, and ``kept`` counts the attempts
    that a Lambda outage prevented."""

    state: str
    event: Any
    failed: Callable[[Any], None] | None
    at: float
    tried: int = 0
    kept: int = 0


def _build_failure_record(state: str, event: Any, error: str, message: str) -> dict[str, Any]:
    """A record for an on-failure destination (Lambda Developer Guide, "Capturing records of
    asynchronous invocations")."""
    arn = f"arn:aws:lambda:us-east-1:123456789012:function:sample-{to_kebab_case(state)}:$LATEST"
    return {
        "version": "1.0",
        "requestContext": {
            "functionArn": arn,
            "condition": "RetriesExhausted",
            "approximateInvokeCount": 1 + len(PAUSES),
        },
        "requestPayload": event,
        "responsePayload": {"errorType": error, "errorMessage": message},
    }
