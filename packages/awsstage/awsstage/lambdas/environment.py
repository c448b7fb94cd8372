"""Controls a Lambda execution environment: a process, forked by ``runtime``, that runs one
function."""

import contextlib
import ctypes
import json
import os
import secrets
import select
import signal
import socket
import string
import threading
import time
import uuid
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from awsstage.cloudmap import hosts
from awsstage.core.limits import ProcessTimeout
from awsstage.core.world import REGION
from awsstage.lambdas.runtime import receive, send

INIT_SECONDS = 10.0
"""How long a function may take to import its code (Lambda: 10 s)."""
FORK_SECONDS = 60.0
"""How long the runtime may take to warm up and fork; far more than it needs."""
_POLL_MILLISECONDS = 100
_KEY_LETTERS = string.ascii_uppercase + string.digits


@dataclass(frozen=True, slots=True)
class Outcome:
    """The result of an invocation, as its caller sees it.

    ``payload``: the JSON result, or ``{"errorMessage", "errorType", …}`` if ``failed``.
    ``log``: the function's output, surrounded by Lambda's own log lines.
    ``in_lambda``: whether the Lambda service itself failed. If so, the function may or may not have
    run.
    """

    payload: str
    failed: bool
    log: str
    in_lambda: bool = False


@dataclass(frozen=True, slots=True)
class RuntimeResponse:
    """An execution environment's response to one invocation.

    ``dead``: ``None`` if the environment can be reused. Otherwise, the line to log, which may be
    empty.
    """

    payload: str
    failed: bool = False
    peak_mb: int = 0
    dead: str | None = None


def build_fatal_response(error_type: str, message: str) -> RuntimeResponse:
    """Return the error response for an environment that timed out or exited without responding."""
    payload = json.dumps({"errorMessage": message, "errorType": error_type})
    return RuntimeResponse(payload, failed=True, dead=message)


def build_service_failure(error_type: str, message: str) -> Outcome:
    """Return the outcome of an invocation whose response was lost by Lambda or the network.
    ``error_type`` is the error's name in Step Functions, such as ``Lambda.ServiceException``."""
    payload = json.dumps({"errorMessage": message, "errorType": error_type})
    return Outcome(payload, failed=True, log="", in_lambda=True)


class Died(Exception):
    """The environment's process ended, or was ended, before it answered."""


def fingerprint_function(function: Any) -> tuple[str, ...]:
    """Return a function's code hash, handler and variables. If any changes, it needs a new
    environment."""
    return (
        str(function.code_sha_256),
        str(function.handler),
        json.dumps(function.environment_vars, sort_keys=True),
    )


class Environment:
    """A process that runs one invocation of a function at a time, and stays warm in between.

    ``name``: the function's name.
    ``group``, ``stream``: the log group and log stream.
    ``key``: the access key ID with which the process signs its calls.
    ``killed``: whether :meth:`kill` has been called.
    """

    def __init__(
        self,
        function: Any,
        code: Path,
        log: Path,
        endpoint: str,
        fork: Callable[[int, int], None],
    ) -> None:
        """Start the process with ``fork(socket_fd, log_fd)``. ``code`` and ``log`` are folders.

        Raises :class:`Died` if the runtime couldn't fork, and ``OSError`` if the runtime is gone.
        """
        self.name: str = function.function_name
        self.identity = fingerprint_function(function)
        self.group: str = function.logs_group_name
        # In a custom log group, stream names include the function's name (Lambda Developer Guide,
        # "Configuring CloudWatch log groups").
        stream_prefix = "" if self.group == f"/aws/lambda/{self.name}" else self.name
        self.stream = f"{time.strftime('%Y/%m/%d')}/{stream_prefix}[$LATEST]{uuid.uuid4().hex}"
        self.key = "ASIA" + "".join(secrets.choice(_KEY_LETTERS) for _ in range(16))
        self.killed = False
        self._hosts = log.parent / hosts.HOSTS_FILE  # ``log`` is in the stage's folder
        self._pidfd = -1
        self._pidfd_lock = threading.Lock()
        self.connection, child_socket = socket.socketpair()
        path = log / f"{function.function_name}.{self.stream[-8:]}.log"
        with child_socket, path.open("ab") as log_file:
            fork(child_socket.fileno(), log_file.fileno())
        self._log = path.open("rb", buffering=0)
        self.connection.settimeout(FORK_SECONDS)
        send(self.connection, self._build_init_message(function, code, endpoint))
        try:
            self._pid = int(self._receive()["pid"])
            self._pidfd = open_process(self._pid)
        except ProcessLookupError as error:
            raise Died from error

    def _build_init_message(self, function: Any, code: Path, endpoint: str) -> dict[str, Any]:
        # Only functions in a VPC can resolve Cloud Map names.
        resolver_variables = {hosts.HOSTS_VARIABLE: str(self._hosts)} if function.vpc_config else {}
        return {
            "name": function.function_name,
            "arn": function.function_arn,
            "handler": function.handler,
            "memoryMb": int(function.memory_size),
            "code": str(code),
            "variables": {
                **_build_lambda_variables(function, code),
                "AWS_ACCESS_KEY_ID": self.key,
                "AWS_ENDPOINT_URL": endpoint,
                **resolver_variables,
                "AWS_LAMBDA_LOG_GROUP_NAME": self.group,
                "AWS_LAMBDA_LOG_STREAM_NAME": self.stream,
                **{name: str(value) for name, value in function.environment_vars.items()},
            },
        }

    def ready(self) -> RuntimeResponse | None:
        """Wait until the function's code is imported. Return ``None``, or an error response on
        failure."""
        try:
            import_error = self._receive_within(ProcessTimeout(INIT_SECONDS, self._pid)).get(
                "failed"
            )
        except TimeoutError:
            message = f"Error: the code was not imported within {INIT_SECONDS:.0f} seconds"
            return build_fatal_response("Sandbox.Timedout", message)
        except Died:
            return build_fatal_response(
                "Runtime.ExitError", "Error: Runtime exited without providing a reason"
            )
        return (
            None
            if import_error is None
            else RuntimeResponse(json.dumps(import_error), failed=True, dead="")
        )

    def run(
        self, request_id: str, event: Any, seconds: float, ports: Mapping[str, Any]
    ) -> RuntimeResponse:
        """Run one invocation, with a timeout of ``seconds``. ``ports`` maps each task's address to
        the port ranges that the function can reach."""
        limit = ProcessTimeout(seconds, self._pid)
        try:
            send(
                self.connection,
                {"id": request_id, "event": event, "seconds": seconds, "ports": ports},
            )
            response = self._receive_within(limit)
        except TimeoutError:
            message = f"RequestId: {request_id} Error: Task timed out after {seconds:.2f} seconds"
            return build_fatal_response("Sandbox.Timedout", message)
        except Died, OSError:
            message = f"RequestId: {request_id} Error: Runtime exited without providing a reason"
            return build_fatal_response("Runtime.ExitError", message)
        return RuntimeResponse(response["payload"], response["failed"], response["peakMb"])

    def _receive_within(self, limit: ProcessTimeout) -> Mapping[str, Any]:
        """Return the next message, or raise ``TimeoutError``. ``limit`` excludes time spent waiting
        for a processor, because on AWS no other program competes for it."""
        poller = select.poll()
        poller.register(self.connection, select.POLLIN)
        while not poller.poll(_POLL_MILLISECONDS):
            if limit.is_over():
                raise TimeoutError
        return self._receive()

    def _receive(self) -> Mapping[str, Any]:
        try:
            message = receive(self.connection)
        except ConnectionError as error:
            raise Died from error
        if message is None:
            raise Died
        return message

    def read_new_log_lines(self) -> list[str]:
        """Return the lines that the function has written since the last call."""
        return self._log.read().decode("utf-8", "replace").splitlines()

    def kill(self) -> None:
        """Kill the process. A thread that is waiting for its response sees it exit."""
        self.killed = True
        with self._pidfd_lock:
            if self._pidfd >= 0:
                with contextlib.suppress(ProcessLookupError):  # it has already exited
                    kill_process(self._pidfd)

    def end(self) -> None:
        """Kill the process and close its descriptors. Only the environment's current user may call
        this."""
        self.kill()
        with self._pidfd_lock:  # a closed descriptor may be reused for another process
            if self._pidfd >= 0:
                os.close(self._pidfd)
                self._pidfd = -1
        self.connection.close()
        self._log.close()


def _build_lambda_variables(function: Any, code: Path) -> dict[str, str]:
    """Return the standard environment variables that Lambda sets."""
    return {
        "_HANDLER": str(function.handler),
        "AWS_DEFAULT_REGION": REGION,
        "AWS_EXECUTION_ENV": f"AWS_Lambda_{function.run_time}",
        "AWS_LAMBDA_FUNCTION_MEMORY_SIZE": str(function.memory_size),
        "AWS_LAMBDA_FUNCTION_NAME": str(function.function_name),
        "AWS_LAMBDA_FUNCTION_VERSION": "$LATEST",
        "AWS_LAMBDA_INITIALIZATION_TYPE": "on-demand",
        "AWS_REGION": REGION,
        "AWS_SECRET_ACCESS_KEY": "rehearsal",
        "AWS_SESSION_TOKEN": "rehearsal",
        # On Lambda there is no home, and so no developer's ~/.aws to read.
        "HOME": str(code / "no-home"),
        "LAMBDA_TASK_ROOT": str(code),
        "LANG": "en_US.UTF-8",
        "PATH": "/usr/local/bin:/usr/bin:/bin",
        "TZ": ":UTC",
    }


# Process file descriptors (pidfds). Unlike a PID, an open pidfd never refers to another process.
#
# `os.pidfd_open` is missing in a Python that was built for old kernels, as conda-forge's is. So the
# kernel is asked directly (pidfd_open(2), pidfd_send_signal(2); Linux 5.3).


_SEND_SIGNAL, _OPEN = 424, 434
"""System call numbers, which are the same on x86-64 and arm64."""


def open_process(pid: int) -> int:
    """Return a pidfd, which child processes don't inherit. Raises ``ProcessLookupError``."""
    return _system_call(_OPEN, pid, 0)


def kill_process(descriptor: int) -> None:
    """Send SIGKILL. Raises ``ProcessLookupError`` if the process has ended."""
    _system_call(_SEND_SIGNAL, descriptor, signal.SIGKILL, 0, 0)


def _system_call(*arguments: int) -> int:
    result = int(ctypes.CDLL(None, use_errno=True).syscall(*map(ctypes.c_long, arguments)))
    if result < 0:
        raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()))
    return result
