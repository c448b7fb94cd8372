"""Numbers every call that a Lambda function makes, and injects the schedule's faults into them."""

import contextlib
import functools
import types
from collections.abc import Callable, Sequence
from typing import Any

import botocore.exceptions
from botocore import xform_name
from greenlet import getcurrent

from quorumshift.adapters.aws.client import NON_RETRYABLE_OPERATIONS, Client
from quorumshift.adapters.aws.newer_fields import RAW
from quorumshift.domain.cluster.observation import MemberListSource, RaftView
from quorumshift.domain.cluster.policy import Capabilities
from quorumshift.domain.errors import ChangeRefused, Transient
from quorumshift.ports.traffic import Reply, StatusProbeResult
from tests.adapters.aws.api import load_service_model, make_client_error
from tests.crash.faults import Schedule
from tests.crash.functions import Functions
from tests.crash.recording import LATENCY, Call, reads, strikes
from tests.crash.virtual_time import Hub, Killed

Do = Callable[[str, str, Any], Any]
"""Applies a call to the simulation, given the API, the operation and its arguments."""
TRIES_SECONDS = 15.0
"""How long the SDK retries before it gives up."""
_UPDATE = "update_service"
"""This operation starts a deployment, so the client sends it only once, as raw JSON."""
_ONCE = frozenset((*map(xform_name, NON_RETRYABLE_OPERATIONS), _UPDATE))
_WITH_RAW = ("describe_services", "describe_task_definition", "register_task_definition", _UPDATE)
"""Operations whose JSON bypasses botocore's model (``adapters/aws/newer_fields.py``)."""
FRESH_SECONDS = 30.0
"""The maximum age of a stale response."""
_MAY_BE_EMPTY = ("list_builds_for_project", "get_item")
"""Operations whose real response can be empty. For these, the client rejects a proxy's page before
parsing it."""
_READS_WITH_SIDE_EFFECTS = ("get_task_protection", "observe")
"""Reads that change the simulation's state, so a replay can't skip them."""
SILENT = RaftView((), MemberListSource.UNKNOWN, {}, ("No voter returned the member list.",))
_REFUSALS = (botocore.exceptions.ClientError, ChangeRefused, Transient)


class Calls:
    """Passes calls to the simulation. ``made`` lists all calls so far, and ``began`` is the run's
    start in epoch seconds."""

    def __init__(
        self, hub: Hub, functions: Functions, schedule: Schedule, began: float, do: Do
    ) -> None:
        self.made: list[Call] = []
        self.authorize: Callable[[Call], None] = lambda call: None
        """Raises if the caller's role lacks the call."""
        self._do = do
        self._hub = hub
        self._functions = functions
        self._faults = {int(fault.at): fault for fault in schedule if fault.of_a_call}
        self._outages = [
            (fault.api, began + fault.at, began + fault.at + fault.seconds)
            for fault in schedule
            if fault.api
        ]
        self._last_stale = max(
            (fault.at for fault in schedule if fault.kind == "stale"), default=-1
        )
        self._answers: list[tuple[float, tuple[str, str, Any], Any]] = []

    def outage(self, api: str, seconds: float) -> None:
        """Start an outage of this API now."""
        self._outages.append((api, self._hub.now, self._hub.now + seconds))

    def out(self, api: str) -> bool:
        """Return whether this API is down now."""
        now = self._hub.now
        return any(
            begin <= now < end and _affects_api(name, api) for name, begin, end in self._outages
        )

    def worked(self, api: str) -> float:
        """Return when this API last worked: now, or at the start of its current outage."""
        now = self._hub.now
        outages = ((begin, end) for name, begin, end in self._outages if _affects_api(name, api))
        return min((begin for begin, end in outages if begin <= now < end), default=now)

    def make(self, api: str, operation: str, arguments: Any) -> Any:
        """Record and perform a call, applying any scheduled fault or outage."""
        invocation = self._functions.running[id(getcurrent())]
        number = len(self.made)
        fault = self._faults.get(number)
        call = Call(number, self._hub.now, invocation.state, api, operation)
        if fault and strikes(fault.kind, call):
            call.fault = fault.kind
        self.made.append(call)
        invocation.deeds.append((call, arguments))
        self._hub.sleep(LATENCY)
        if self._outages and self.out(api):
            self._no_connection(api)
        self.authorize(call)
        response = (
            self._fail(call, arguments) if call.fault else self._do(api, operation, arguments)
        )
        if number < self._last_stale:
            self._remember(call, arguments, response)
        return response

    def repeat(self, call: Call, arguments: Any) -> None:
        """Replay a recorded call for its side effects, and discard the response."""
        remembers = len(self.made) < self._last_stale
        self.made.append(call)
        self._hub.sleep(LATENCY)
        if remembers or not reads(call.operation) or call.operation in _READS_WITH_SIDE_EFFECTS:
            with contextlib.suppress(*_REFUSALS):
                response = self._do(call.api, call.operation, arguments)
                if remembers:
                    self._remember(call, arguments, response)

    def _remember(self, call: Call, arguments: Any, response: Any) -> None:
        if reads(call.operation):
            self._answers.append((self._hub.now, (call.api, call.operation, arguments), response))

    def _answer_before(self, request: tuple[str, str, Any], current: Any) -> Any:
        """Return the last recent response to the same request, or ``current`` if there is none."""
        since = self._hub.now - FRESH_SECONDS
        earlier = [old for at, sent, old in self._answers if at >= since and sent == request]
        return earlier[-1] if earlier else current

    def _no_connection(self, api: str) -> None:
        self._hub.sleep(TRIES_SECONDS)
        raise botocore.exceptions.EndpointConnectionError(endpoint_url=f"https://{api}.example")

    def _fail(self, call: Call, arguments: Any) -> Any:
        """Perform the call with its fault. ``faults.CALLS`` describes each kind."""
        kind, api, operation = call.fault, call.api, call.operation
        perform = functools.partial(self._do, api, operation, arguments)
        if kind == "refused":
            self._no_connection(api)
        if kind == "slow":
            self._hub.sleep(TRIES_SECONDS)
            return perform()
        if kind == "throttled":
            self._hub.sleep(TRIES_SECONDS)
            raise make_client_error("ThrottlingException")
        if kind == "denied":
            raise make_client_error("AccessDeniedException")
        if kind == "stale":
            return self._answer_before((api, operation, arguments), perform())
        if kind == "strange":
            if operation in _MAY_BE_EMPTY:
                raise Transient(f"something that is not AWS answered {operation}")
            return {}  # what botocore makes of a page of HTML (``adapters/aws/client.py``)
        if kind == "ignored":
            return None
        if kind == "twice" and operation != _UPDATE:
            first = perform()
            try:
                return perform()
            except botocore.exceptions.ClientError:
                return first
        response = perform()
        if kind == "killed":
            raise Killed
        if kind != "lost":
            return response
        if operation in _ONCE:
            raise botocore.exceptions.ReadTimeoutError(endpoint_url=f"https://{api}.example")
        if api == "raft":
            raise botocore.exceptions.ReadTimeoutError(endpoint_url="http://node.example")
        self._hub.sleep(1)
        return perform() or response

    def client(self, api: str) -> Client:
        """Return a simulated client, in place of ``tasks.wiring.client``."""
        return _CachingClient(lambda: _BotocoreClient(self, api))


def _affects_api(outage: str, api: str) -> bool:
    return outage == api or (outage == "all" and api not in ("raft", "lambda"))


class _CachingClient(Client):
    """Looks each operation up once."""

    def __getattr__(self, name: str) -> Any:
        return vars(self).setdefault(name, super().__getattr__(name))


class _NoEvents:
    """A stub for botocore's event system, which doesn't run in the simulation."""

    def register(self, *_: Any, **__: Any) -> None:
        """Ignore the event handler."""

    register_first = register_last = register


class _BotocoreClient:
    """A fake botocore client that sends every operation through ``Calls``."""

    def __init__(self, calls: Calls, api: str) -> None:
        self.meta = types.SimpleNamespace(service_model=load_service_model(api), events=_NoEvents())
        self._calls, self._api = calls, api

    def __getattr__(self, name: str) -> Callable[..., Any]:
        if name not in _WITH_RAW:
            make, api = self._calls.make, self._api
            return lambda **arguments: make(api, name, arguments)

        def call(**arguments: Any) -> Any:
            raw = arguments.pop(RAW, None)
            sent = {**arguments, **raw} if raw and name == _UPDATE else arguments
            response = self._calls.make(self._api, name, sent)
            # The real client also returns the raw JSON, which here equals the parsed response.
            newer = "taskDefinition" in response or "services" in response
            return {**response, RAW: response} if newer else response

        return call


class FaultyRaft:
    """A ``ports.RaftControl`` whose calls can fail. ``healthy`` counts the voters that are up."""

    abilities = frozenset()

    def __init__(self, calls: Calls, dialect: Capabilities, healthy: Callable[[], int]) -> None:
        self.dialect = dialect
        self._calls = calls
        self._healthy = healthy

    def observe(self, addresses: Sequence[str]) -> RaftView:
        """Return the cluster's state, or a view without any members if the call fails."""
        try:
            view: RaftView = self._calls.make("raft", "observe", list(addresses))
        except botocore.exceptions.BotoCoreError, botocore.exceptions.ClientError:
            return SILENT
        return view

    def admit(self, address: str, via: Sequence[str]) -> None:
        self._change("admit", address, via)

    def promote(self, raft_id: str, via: Sequence[str]) -> None:
        self._change("promote", raft_id, via)

    def transfer(self, raft_id: str, via: Sequence[str]) -> None:
        self._change("transfer", raft_id, via)

    def remove(self, raft_id: str, via: Sequence[str]) -> None:
        self._change("remove", raft_id, via)

    def _change(self, operation: str, whom: str, via: Sequence[str]) -> None:
        try:
            self._calls.make("raft", operation, (whom, via, self._healthy()))
        except botocore.exceptions.ClientError as error:
            raise ChangeRefused(f"cannot {operation} {whom}: {error}") from error
        except botocore.exceptions.BotoCoreError as error:
            raise Transient(f"cannot {operation} {whom}: {error}") from error


class FaultyProbe:
    """A ``ports.Probe`` that reports an injected fault as a failed probe, and never raises."""

    def __init__(self, calls: Calls) -> None:
        self._calls = calls

    def get(self, url: str) -> Reply:
        try:
            self._calls.make("probe", "get", url)
        except (botocore.exceptions.BotoCoreError, botocore.exceptions.ClientError) as error:
            return Reply(False, str(error))
        return Reply(True, url)

    websocket = get

    def status(self, url: str, seconds: float) -> StatusProbeResult:
        try:
            return StatusProbeResult(self._calls.make("probe", "status", url), url)
        except (botocore.exceptions.BotoCoreError, botocore.exceptions.ClientError) as error:
            return StatusProbeResult(0, str(error))
