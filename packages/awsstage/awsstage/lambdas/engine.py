"""Lambda: the packaged code of each function, run in processes of its own.

Everything that invokes a function in moto (the API, SNS, EventBridge) ends in
``LambdaFunction.invoke``; Step Functions comes through :meth:`LambdaEngine.invoke`. When
invocations of one function overlap, another environment is started, up to its reserved concurrency.
Functions without a reservation share what is left of the account's quota.
"""

from __future__ import annotations

import base64
import json
import math
import socket
import threading
import time
import uuid
from collections import Counter
from collections.abc import Callable, Mapping, Sequence
from typing import Any

from awsstage.cloudwatch.embedded_metrics import extract_metrics
from awsstage.core.calls import CallLog
from awsstage.core.patching import patch_moto
from awsstage.core.permissions import denial
from awsstage.core.world import ACCOUNT, REGION, World
from awsstage.core.wrapping import wrap_moto_method
from awsstage.lambdas.code import PackageCache
from awsstage.lambdas.environment import (
    Died,
    Environment,
    Outcome,
    RuntimeResponse,
    build_fatal_response,
    build_service_failure,
    fingerprint_function,
)
from awsstage.lambdas.queue import AsyncQueue
from awsstage.vpc.network import NetworkEngine

Around = Callable[[Any, Callable[[], Outcome]], Outcome]
"""Stands around an invocation, given its event and what does it."""
WAKING_SECONDS = 90.0
"""AWS's seconds from the first call of an inactive function until it runs again."""
_PENDING = "Lambda.CodeArtifactUserPendingException"
_THROTTLED = "Lambda.TooManyRequestsException"
_INITIALIZING = "Lambda is initializing your function. It will be ready to invoke shortly."


class LambdaEngine:
    """Runs functions for real. ``calls`` learns which access key id is whose.

    ``names_source``: whether a role with a source condition serves a function in a VPC
    (:mod:`awsstage.lambdas.engine`).
    ``preloaded``: installed libraries that the runtime imports once for all functions. Set it
    before :meth:`start`, and leave out any library that a function's own package contains.
    """

    def __init__(self, world: World, calls: CallLog, network: NetworkEngine) -> None:
        self.world = world
        self._network = network
        self.calls = calls
        self.names_source = False
        self.preloaded: Sequence[str] = ()
        self.folder = world.directory / "lambda"
        self._control, self._theirs = socket.socketpair(socket.AF_UNIX, socket.SOCK_SEQPACKET)
        self._idle: dict[str, list[Environment]] = {}
        self._busy: set[Environment] = set()
        self._invoking: set[int] = set()
        self._concurrent: Counter[str] = Counter()
        self._lock = threading.Lock()
        self._making = threading.Lock()
        self._stopped = False
        self._code = PackageCache(self.folder)
        self._around: dict[str, Around] = {}
        self._down = threading.Event()
        self._inactive: dict[str, float] = {}
        """Function → when it is active again (monotonic); infinite until its next call."""
        self._queue = AsyncQueue(world, calls, self.invoke)

    def install(self) -> None:
        """Take the place of moto's Docker containers."""
        from moto.awslambda.models import LambdaBackend, LambdaFunction
        from moto.sts.models import STSBackend

        engine = self

        def invoke(self: Any, body: Any, request_headers: Any, response_headers: Any) -> bytes:
            kind = request_headers.get("x-amz-invocation-type", "RequestResponse")
            return engine.answer(self, json.loads(body or "{}"), kind, response_headers)

        def send_sns_message(
            self: Any, function_name: str, message: str, subject: Any = None, qualifier: Any = None
        ) -> None:
            sns = {"Type": "Notification", "Message": message, "Subject": subject}
            record = {"EventVersion": "1.0", "EventSource": "aws:sns", "Sns": sns}
            function = self.get_function(function_name, qualifier)
            engine.put(function, {"Records": [record]})

        patch_moto(LambdaFunction, "invoke", invoke, "self body request_headers response_headers")
        names = "self function_name message subject qualifier"
        patch_moto(LambdaBackend, "send_sns_message", send_sns_message, names)
        wrap_moto_method(LambdaBackend, "create_function", "self spec", self._create_function)
        wrap_moto_method(
            STSBackend, "get_caller_identity", "self access_key_id region", self._identity
        )
        names = "self function_name reserved_concurrency"
        wrap_moto_method(LambdaBackend, "put_function_concurrency", names, self._reserve)
        install_account_settings(self.world)

    def _reserve(self, original: Any, _: Any, function_name: str, reserved_concurrency: Any) -> Any:
        """Refuse a reservation that leaves too little for the other functions."""
        from moto.awslambda.exceptions import InvalidParameterValueException

        quota = self.world.quotas.concurrent_executions
        minimum = min(quota, _MIN_UNRESERVED)
        reservations = _list_reservations() | {function_name: int(reserved_concurrency)}
        if quota - sum(reservations.values()) < minimum:
            raise InvalidParameterValueException(
                "Specified ReservedConcurrentExecutions for function decreases account's "
                f"UnreservedConcurrentExecution below its minimum value of [{minimum}]."
            )
        return original(function_name, reserved_concurrency)

    def _identity(
        self, original: Any, _: Any, access_key_id: str, region: str
    ) -> tuple[str, str, str]:
        """To STS a function is a session of its role, named after the function."""
        from moto.awslambda.models import lambda_backends

        if not (name := self.calls.caller(access_key_id)):
            return original(access_key_id, region)
        role = lambda_backends[ACCOUNT][REGION].get_function(name).role.rpartition("/")[2]
        return f"AROASTAGE:{name}", f"arn:aws:sts::{ACCOUNT}:assumed-role/{role}/{name}", ACCOUNT

    def _create_function(self, original: Any, _: Any, spec: dict[str, Any]) -> Any:
        if not self.names_source:
            check_trust(spec)
        function = original(spec)
        if group := (spec.get("LoggingConfig") or {}).get("LogGroup"):  # moto does not read it
            function.logs_group_name = group
        return function

    def start(self) -> None:
        """Start the process that environments are forked from; it warms up by itself."""
        self.folder.mkdir(exist_ok=True)
        self.world.processes.python(
            "awsstage.lambdas.runtime",
            str(self.folder.absolute() / "code-dataclasses"),
            *self.preloaded,
            stdin=self._theirs.fileno(),
            log=self.world.directory / "lambda-runtime.log",
        )
        self._theirs.close()

    def stop(self) -> None:
        """End every environment, and with its socket the process they are forked from."""
        with self._making:
            self._stopped = True
        with self._lock:
            environments = [*self._busy, *(e for idle in self._idle.values() for e in idle)]
            self._idle.clear()
        self._control.close()
        for environment in environments:
            environment.kill()

    def around(self, name: str, around: Around) -> None:
        """Let ``around`` stand around every invocation of the function ``name`` from now on."""
        self._around[name] = around

    def kill(self, name: str) -> bool:
        """SIGKILL for what runs of the function ``name``; whether anything did. What was killed
        before, and is not gone yet, does not count."""
        with self._lock:
            running = [one for one in self._busy if one.name == name and not one.killed]
        for environment in running:
            environment.kill()
        return bool(running)

    def take_down(self) -> None:
        """Let no function run until :meth:`bring_back`, as when Lambda itself is unavailable.

        What runs is killed. Who waits for an answer gets ``Lambda.ServiceException``; events are
        kept and tried again.
        """
        self._down.set()
        with self._lock:
            environments = [*self._busy, *(e for idle in self._idle.values() for e in idle)]
        for environment in environments:
            environment.kill()

    def bring_back(self) -> None:
        """Let functions run again."""
        with self._lock:
            for environment in (e for idle in self._idle.values() for e in idle):
                environment.end()
            self._idle.clear()
        self._down.clear()

    def deactivate(self, name: str) -> None:
        """Make a function inactive, as after 14 idle days. Its next call fails, and so do all for
        :data:`WAKING_SECONDS` after that (Lambda Developer Guide, "Lambda function states")."""
        with self._lock:
            self._inactive[name] = math.inf

    def _is_waking(self, name: str) -> bool:
        now = time.monotonic()
        with self._lock:
            if self._inactive.get(name) == math.inf:
                self._inactive[name] = now + self.world.real(WAKING_SECONDS)
            return now < self._inactive.get(name, now)

    def answer(self, function: Any, event: Any, kind: str, response_headers: Any) -> bytes:
        """What the API ``Invoke`` answers, for each invocation type."""
        if kind == "DryRun":
            return b""
        if self._is_waking(function.function_name):
            raise _refusal(_PENDING.removeprefix("Lambda."), 409, _INITIALIZING)
        if kind == "Event":
            self.put(function, event)
            return b""
        outcome = self.invoke(function, event)
        if outcome.in_lambda:
            error = json.loads(outcome.payload)
            if error["errorType"] == _THROTTLED:
                raise _refusal(_THROTTLED.removeprefix("Lambda."), 429, error["errorMessage"])
            raise _refusal("ServiceException", 500, error["errorMessage"])
        if outcome.failed:
            response_headers["x-amz-function-error"] = "Unhandled"
        tail = base64.b64encode(outcome.log.encode()[-4096:])
        response_headers["x-amz-log-result"] = tail.decode()
        return outcome.payload.encode()

    def put(self, function: Any, event: Any) -> None:
        """Invoke in the background; see :class:`AsyncQueue`."""
        self._queue.put(function, event)

    def invoke(self, function: Any, event: Any, request: str | None = None) -> Outcome:
        """One invocation, from start to answer; never raises for what the function does."""
        around = self._around.get(function.function_name)
        self._invoking.add(threading.get_ident())
        try:
            if around is None:
                return self._invoke(function, event, request)
            return around(event, lambda: self._invoke(function, event, request))
        finally:
            self._invoking.discard(threading.get_ident())

    def is_idle(self) -> bool:
        """Whether no function runs or starts."""
        return not self._invoking

    def _invoke(self, function: Any, event: Any, request: str | None) -> Outcome:
        if self._down.is_set():
            return build_service_failure("Lambda.ServiceException", "Lambda is unavailable")
        if self._is_waking(function.function_name):
            return build_service_failure(_PENDING, _INITIALIZING)
        name, reservations = function.function_name, _list_reservations()
        with self._lock:
            if name in reservations:
                running, limit = self._concurrent[name], reservations[name]
            else:
                running = sum(n for one, n in self._concurrent.items() if one not in reservations)
                limit = self.world.quotas.concurrent_executions - sum(reservations.values())
            if running >= limit:
                self.world.events.say("throttle", f"{name} was throttled", function=name)
                return build_service_failure(_THROTTLED, "Rate Exceeded.")
            self._concurrent[name] += 1
        try:
            return self._run(function, event, request or str(uuid.uuid4()))
        finally:
            with self._lock:
                self._concurrent[name] -= 1

    def _run(self, function: Any, event: Any, request: str) -> Outcome:
        began = time.monotonic()
        environment, answer = self._acquire(function)
        if answer is None and environment is not None and not self._down.is_set():
            began = time.monotonic()
            ports = self._network.open_ports(function)
            answer = environment.run(request, event, float(function.timeout), ports)
        if self._down.is_set() and (answer is None or answer.dead is not None):
            self._give_back(function, environment, keep=False)
            return build_service_failure("Lambda.ServiceException", "Lambda became unavailable")
        assert answer is not None
        seconds = time.monotonic() - began
        log = _report(function, environment, request, seconds, answer) if environment else ""
        self._give_back(function, environment, keep=answer.dead is None)
        self._say(function, seconds, answer)
        return Outcome(answer.payload, answer.failed, log)

    def _acquire(self, function: Any) -> tuple[Environment | None, RuntimeResponse | None]:
        """A warm environment, or a new one; with an answer if none could be had."""
        wanted = fingerprint_function(function)
        with self._lock:
            idle = self._idle.setdefault(function.function_name, [])
            while idle:
                environment = idle.pop()
                if environment.identity == wanted:
                    self._busy.add(environment)
                    return environment, None
                environment.end()
        return self._create(function)

    def _create(self, function: Any) -> tuple[Environment | None, RuntimeResponse | None]:
        name = function.function_name
        with self._making:
            if self._stopped:
                return None, build_fatal_response(
                    "Runtime.ExitError", f"{name}: the simulator has shut down"
                )
            try:
                environment = Environment(
                    function,
                    self._code.unpack(function),
                    self.folder,
                    self.world.endpoint,
                    self._fork,
                )
            except (Died, OSError) as error:
                said = f"no execution environment for {name}: {error or 'the runtime ended'}"
                said += f" (see {self.world.directory / 'lambda-runtime.log'})"
                return None, build_fatal_response("Runtime.ExitError", said)
            with self._lock:
                self._busy.add(environment)
        self.calls.register_access_key(environment.key, name, function.role)
        return environment, environment.ready()

    def _give_back(self, function: Any, environment: Environment | None, *, keep: bool) -> None:
        if environment is None:
            return
        with self._lock:
            self._busy.discard(environment)
            keep = keep and not self.world.stopping.is_set()
            if keep:
                self._idle.setdefault(function.function_name, []).append(environment)
        if not keep:
            environment.end()

    def _say(self, function: Any, seconds: float, answer: RuntimeResponse) -> None:
        name, ms = function.function_name, round(seconds * 1000, 1)
        error = json.loads(answer.payload) if answer.failed else {}
        said = f"{name} {ms:.0f} ms"
        if error:
            said += f", {error['errorType']}: {error['errorMessage']}"
        kind = error.get("errorType", "")
        self.world.events.say("lambda", said, function=name, ms=ms, error=kind)

    def _fork(self, connection: int, log: int) -> None:
        """Have the runtime fork an environment on this connection."""
        socket.send_fds(self._control, [b"fork"], [connection, log])


def _refusal(code: str, status: int, said: str) -> Exception:
    """What the API answers when Lambda does not run a function."""
    from moto.core.exceptions import JsonRESTError

    error = JsonRESTError(code, said)
    error.code = status
    return error


def _report(
    function: Any, environment: Environment, request: str, seconds: float, answer: RuntimeResponse
) -> str:
    """Write the invocation's lines to CloudWatch Logs; they are there before its answer."""
    ms = seconds * 1000
    lines = [
        f"START RequestId: {request} Version: $LATEST",
        *environment.read_new_log_lines(),
        *([answer.dead] if answer.dead else []),
        f"END RequestId: {request}",
        f"REPORT RequestId: {request}\tDuration: {ms:.2f} ms\tBilled Duration: {int(ms) + 1} ms"
        f"\tMemory Size: {function.memory_size} MB\tMax Memory Used: {answer.peak_mb} MB",
    ]
    logs = function.logs_backend
    if not denial(function.role, environment.name, "logs:CreateLogGroup"):
        logs.ensure_log_group(environment.group)
    if environment.group in logs.groups:  # it may have been deleted with its stack
        logs.ensure_log_stream(environment.group, environment.stream)
        now = int(time.time() * 1000)
        events = [{"timestamp": now, "message": line} for line in lines]
        logs.put_log_events(environment.group, environment.stream, events)
    extract_metrics(lines)
    return "\n".join(lines)


# Lambda's GetAccountSettings, which moto lacks: how much of the account's concurrency is reserved.
#
# The seam: `moto.awslambda.urls.url_paths`; it is read when the server gets its first request for
# Lambda.


_MIN_UNRESERVED = 100
"""AWS Lambda Developer Guide, "Configuring reserved concurrency for a function". In an account with
a lower quota, the error names that quota instead (aws-samples/alarm-context-tool, issue 2)."""
_CODE_SIZES = {"TotalCodeSize": 75 << 30, "CodeSizeUnzipped": 250 << 20, "CodeSizeZipped": 50 << 20}


def _list_reservations() -> dict[str, int]:
    """Return the reserved concurrency of each function that has one."""
    from moto.awslambda.models import lambda_backends

    entries = list(lambda_backends[ACCOUNT][REGION]._lambdas._functions.items())
    reserved = {name: entry["latest"].reserved_concurrency for name, entry in entries}
    return {name: int(count) for name, count in reserved.items() if count is not None}


def install_account_settings(world: World) -> None:
    """Let moto answer it."""
    from moto.awslambda import urls
    from moto.awslambda.responses import LambdaResponse

    class Responses(LambdaResponse):
        def get_account_settings(self) -> str:
            """GetAccountSettings."""
            return json.dumps(_settings(world, list(self.backend.list_functions())))

    path = "{0}/2016-08-19/account-settings/?$"
    urls.url_paths[path] = Responses.dispatch  # ty: ignore[invalid-assignment] # as moto does


def _settings(world: World, functions: list[Any]) -> dict[str, Any]:
    quota, reserved = world.quotas.concurrent_executions, sum(_list_reservations().values())
    left = {
        "ConcurrentExecutions": quota,
        "UnreservedConcurrentExecutions": quota - reserved,
    }
    size = sum(int(each.code_size) for each in functions)
    return {
        "AccountLimit": {**_CODE_SIZES, **left},
        "AccountUsage": {"TotalCodeSize": size, "FunctionCount": len(functions)},
    }


# Lambda assumes a function's role to put the function into a VPC, and names no source then.
#
# AWS does not document this. It was seen with `aws:SourceArn`, for the first function of a VPC
# (aws/aws-parallelcluster, pull 6926). The stage assumes the worse case: any source condition, and
# every function in a VPC.


def check_trust(function: Mapping[str, Any]) -> None:
    """Raise ``InvalidParameterValueException`` if this request of CreateFunction would fail."""
    from moto.awslambda.exceptions import InvalidParameterValueException
    from moto.iam.models import iam_backends

    if not (function.get("VpcConfig") or {}).get("SubnetIds"):
        return
    for role in list(iam_backends[ACCOUNT]["aws"].roles.values()):
        if role.arn == function["Role"] and "aws:Source" in str(role.assume_role_policy_document):
            raise InvalidParameterValueException(
                "The function's execution role doesn't have permission to perform this operation."
                f" The trust policy of {role.name} has a source condition; remove it"
            )
