"""Every call that goes out of a function: numbered, and failed as the schedule says."""

from __future__ import annotations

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
from tests.adapters.aws.api import model, refusal
from tests.crash.faults import Schedule
from tests.crash.functions import Functions
from tests.crash.recording import LATENCY, Call, reads, strikes
from tests.crash.virtual_time import Hub, Killed

Do = Callable[[str, str, Any], Any]
"""What a call does in the world: the API, the operation, its arguments."""
TRIES_SECONDS = 15.0
"""What the SDK's tries take before it gives up."""
_UPDATE = "update_service"
"""Begins a deployment, so the client sends it once, as JSON."""
_ONCE = frozenset((*map(xform_name, NON_RETRYABLE_OPERATIONS), _UPDATE))
_WITH_RAW = ("describe_services", "describe_task_definition", "register_task_definition", _UPDATE)
"""Their JSON goes around botocore (``adapters/aws/newer_fields.py``)."""
FRESH_SECONDS = 30.0
"""How old a stale answer may be."""
_MAY_BE_EMPTY = ("list_builds_for_project", "get_item")
"""What AWS itself may answer with nothing: there a proxy's page is refused before it is read."""
_LEAVE_TRACES = ("get_task_protection", "observe")
"""Reads that the world remembers."""
SILENT = RaftView((), MemberListSource.UNKNOWN, {}, ("No voter returned the member list.",))
_REFUSALS = (botocore.exceptions.ClientError, ChangeRefused, Transient)


class Calls:
    """``made``: all so far. ``began``: when the run did."""

    def __init__(
        self, hub: Hub, functions: Functions, schedule: Schedule, began: float, do: Do
    ) -> None:
        self.made: list[Call] = []
        self.authorize: Callable[[Call], None] = lambda call: None
        """Raises if the caller's role lacks the call."""
        self._do = do
        self._hub = hub
        self._functions = functions
        self._faults = {int(one.at): one for one in schedule if one.of_a_call}
        self._outages = [
            (one.api, began + one.at, began + one.at + one.seconds) for one in schedule if one.api
        ]
        self._last_stale = max((one.at for one in schedule if one.kind == "stale"), default=-1)
        self._answers: list[tuple[float, tuple[str, str, Any], Any]] = []

    def outage(self, api: str, seconds: float) -> None:
        """Have it answer nobody from now on."""
        self._outages.append((api, self._hub.now, self._hub.now + seconds))

    def out(self, api: str) -> bool:
        """Whether it is out of order now."""
        now = self._hub.now
        return any(begin <= now < end and _covers(it, api) for it, begin, end in self._outages)

    def worked(self, api: str) -> float:
        """When it worked last: now, or when it went out of order."""
        now = self._hub.now
        its = ((begin, end) for name, begin, end in self._outages if _covers(name, api))
        return min((begin for begin, end in its if begin <= now < end), default=now)

    def make(self, api: str, operation: str, given: Any) -> Any:
        """Do it, or fail as the schedule says."""
        invocation = self._functions.running[id(getcurrent())]
        number = len(self.made)
        fault = self._faults.get(number)
        call = Call(number, self._hub.now, invocation.state, api, operation)
        if fault and strikes(fault.kind, call):
            call.fault = fault.kind
        self.made.append(call)
        invocation.deeds.append((call, given))
        self._hub.sleep(LATENCY)
        if self._outages and self.out(api):
            self._no_connection(api)
        self.authorize(call)
        answer = self._fail(call, given) if call.fault else self._do(api, operation, given)
        if number < self._last_stale:
            self._remember(call, given, answer)
        return answer

    def repeat(self, call: Call, given: Any) -> None:
        """Make a call of a recording: nobody needs the answer."""
        remembers = len(self.made) < self._last_stale
        self.made.append(call)
        self._hub.sleep(LATENCY)
        if remembers or not reads(call.operation) or call.operation in _LEAVE_TRACES:
            with contextlib.suppress(*_REFUSALS):
                answer = self._do(call.api, call.operation, given)
                if remembers:
                    self._remember(call, given, answer)

    def _remember(self, call: Call, given: Any, answer: Any) -> None:
        if reads(call.operation):
            self._answers.append((self._hub.now, (call.api, call.operation, given), answer))

    def _answer_before(self, question: tuple[str, str, Any], now: Any) -> Any:
        since = self._hub.now - FRESH_SECONDS
        before = [old for at, asked, old in self._answers if at >= since and asked == question]
        return before[-1] if before else now

    def _no_connection(self, api: str) -> None:
        self._hub.sleep(TRIES_SECONDS)
        raise botocore.exceptions.EndpointConnectionError(endpoint_url=f"https://{api}.example")

    def _fail(self, call: Call, given: Any) -> Any:
        kind, api, operation = call.fault, call.api, call.operation
        do = functools.partial(self._do, api, operation, given)
        if kind == "refused":
            self._no_connection(api)
        if kind == "slow":
            self._hub.sleep(TRIES_SECONDS)
            return do()
        if kind == "throttled":
            self._hub.sleep(TRIES_SECONDS)
            raise refusal("ThrottlingException")
        if kind == "denied":
            raise refusal("AccessDeniedException")
        if kind == "stale":
            return self._answer_before((api, operation, given), do())
        if kind == "strange":
            if operation in _MAY_BE_EMPTY:
                raise Transient(f"something that is not AWS answered {operation}")
            return {}  # what botocore makes of a page of HTML (``adapters/aws/client.py``)
        if kind == "ignored":
            return None
        if kind == "twice" and operation != _UPDATE:
            first = do()
            try:
                return do()
            except botocore.exceptions.ClientError:
                return first
        answer = do()
        if kind == "killed":
            raise Killed
        if kind != "lost":
            return answer
        if operation in _ONCE:
            raise botocore.exceptions.ReadTimeoutError(endpoint_url=f"https://{api}.example")
        if api == "raft":
            raise botocore.exceptions.ReadTimeoutError(endpoint_url="http://node.example")
        self._hub.sleep(1)
        return do() or answer

    def client(self, api: str) -> Client:
        """Stands for ``tasks.wiring.client``."""
        return _KeptOperations(lambda: _Api(self, api))


def _covers(outage: str, api: str) -> bool:
    return outage == api or (outage == "all" and api not in ("raft", "lambda"))


class _KeptOperations(Client):
    """Looks each operation up once."""

    def __getattr__(self, name: str) -> Any:
        return vars(self).setdefault(name, super().__getattr__(name))


class _Silent:
    """No events: nothing of botocore's own runs here."""

    def register(self, *_: Any, **__: Any) -> None:
        """Nobody is ever told."""

    register_first = register_last = register


class _Api:
    """One client of botocore."""

    def __init__(self, calls: Calls, api: str) -> None:
        self.meta = types.SimpleNamespace(service_model=model(api), events=_Silent())
        self._calls, self._api = calls, api

    def __getattr__(self, name: str) -> Callable[..., Any]:
        if name not in _WITH_RAW:
            make, api = self._calls.make, self._api
            return lambda **given: make(api, name, given)

        def call(**given: Any) -> Any:
            raw = given.pop(RAW, None)
            sent = {**given, **raw} if raw and name == _UPDATE else given
            answer = self._calls.make(self._api, name, sent)
            # What the client tells besides, of one that answers what its model knows alone.
            newer = "taskDefinition" in answer or "services" in answer
            return {**answer, RAW: answer} if newer else answer

        return call


class FaultyRaft:
    """``ports.RaftControl`` with the same faults. ``healthy``: how many voters are up."""

    def __init__(self, calls: Calls, dialect: Capabilities, healthy: Callable[[], int]) -> None:
        self.dialect = dialect
        self._calls = calls
        self._healthy = healthy

    def observe(self, addresses: Sequence[str]) -> RaftView:
        """Never raises: who does not answer is missing."""
        try:
            found: RaftView = self._calls.make("raft", "observe", list(addresses))
        except (botocore.exceptions.BotoCoreError, botocore.exceptions.ClientError):
            return SILENT
        return found

    def admit(self, address: str, via: Sequence[str]) -> None:
        """See ``ports``."""
        self._change("admit", address, via)

    def promote(self, raft_id: str, via: Sequence[str]) -> None:
        """See ``ports``."""
        self._change("promote", raft_id, via)

    def transfer(self, raft_id: str, via: Sequence[str]) -> None:
        """See ``ports``."""
        self._change("transfer", raft_id, via)

    def remove(self, raft_id: str, via: Sequence[str]) -> None:
        """See ``ports``."""
        self._change("remove", raft_id, via)

    def _change(self, operation: str, whom: str, via: Sequence[str]) -> None:
        try:
            self._calls.make("raft", operation, (whom, via, self._healthy()))
        except botocore.exceptions.ClientError as error:
            raise ChangeRefused(f"cannot {operation} {whom}: {error}") from error
        except botocore.exceptions.BotoCoreError as error:
            raise Transient(f"cannot {operation} {whom}: {error}") from error


class FaultyProbe:
    """``ports.Probe``: every healthy task answers."""

    def __init__(self, calls: Calls) -> None:
        self._calls = calls

    def get(self, url: str) -> Reply:
        """Never raises."""
        try:
            self._calls.make("probe", "get", url)
        except (botocore.exceptions.BotoCoreError, botocore.exceptions.ClientError) as error:
            return Reply(False, str(error))
        return Reply(True, url)

    websocket = get

    def status(self, url: str, seconds: float) -> StatusProbeResult:
        """Never raises."""
        try:
            return StatusProbeResult(self._calls.make("probe", "status", url), url)
        except (botocore.exceptions.BotoCoreError, botocore.exceptions.ClientError) as error:
            return StatusProbeResult(0, str(error))
