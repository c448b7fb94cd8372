"""Tests killing a Lambda execution environment, with ``sleep`` standing in for its process."""

import contextlib
import os
import signal
import socket
import subprocess
import threading
from collections.abc import Iterator
from pathlib import Path
from types import SimpleNamespace

import pytest

from awsstage.lambdas.environment import Died, Environment
from awsstage.lambdas.runtime import send

FUNCTION = SimpleNamespace(
    function_name="sample",
    function_arn="arn:sample",
    handler="sample.handler",
    memory_size=128,
    run_time="python3.14",
    code_sha_256="",
    environment_vars={},
    vpc_config=None,
    logs_group_name="/aws/lambda/sample",
)


@pytest.fixture
def process() -> Iterator[subprocess.Popen[bytes]]:
    with subprocess.Popen(["sleep", "60"]) as process:
        yield process
        process.kill()


def test_an_environment_can_be_killed_on_a_python_without_pidfd_open(
    process: subprocess.Popen[bytes], tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """conda-forge's Python (3.12 to 3.15) has no ``pidfd_open``."""
    monkeypatch.delattr("os.pidfd_open", raising=False)
    monkeypatch.delattr("signal.pidfd_send_signal", raising=False)
    with contextlib.ExitStack() as kept:

        def fork(connection: int, _: int) -> None:
            send(kept.enter_context(socket.socket(fileno=os.dup(connection))), {"pid": process.pid})

        environment = Environment(FUNCTION, tmp_path, tmp_path, "http://aws.example", fork)
        environment.kill()
        assert process.wait(10) == -signal.SIGKILL
        environment.end()  # it has ended already
        with pytest.raises(Died):
            Environment(FUNCTION, tmp_path, tmp_path, "http://aws.example", fork)


def test_killing_an_environment_while_it_closes_does_not_use_the_closed_descriptor(
    process: subprocess.Popen[bytes], tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The simulator can shut down just as a function ends. By then, the descriptor for the signal
    may be closed or refer to another process."""

    theirs: list[socket.socket] = []

    def fork(connection: int, _: int) -> None:
        theirs.append(socket.socket(fileno=os.dup(connection)))
        send(theirs[0], {"pid": process.pid})

    environment = Environment(FUNCTION, tmp_path, tmp_path, "http://aws.example", fork)
    close, errors = os.close, list[OSError]()

    def kill() -> None:
        try:
            environment.kill()
        except OSError as error:
            errors.append(error)

    killer = threading.Thread(target=kill)

    def closing(descriptor: int) -> None:
        close(descriptor)
        if killer.ident is None:
            killer.start()
            killer.join(0.2)  # kill() may block until end() returns

    monkeypatch.setattr(os, "close", closing)
    environment.end()
    killer.join(10)
    theirs[0].close()
    assert errors == []
    assert not killer.is_alive()
    assert process.wait(10) != 0
