"""Lets the ``install`` and ``synth`` commands of one test share a process for the CDK app.

Each command normally starts its own, which spends most of its time importing the CDK, starting Node
and compiling the Lambda functions. Nothing else is reused: the app runs again for every command.
``tests/wheels`` and ``tests/terminal_display`` cover the command's own process.

Run as a program, this module is the ``quorumshift`` command with that one change.
"""

import json
import os
import socket
import subprocess
import sys
import tempfile
import traceback
import weakref
from pathlib import Path

from awsstage.core.processes import build_child_environment, die_with_parent

_MAX_MESSAGE_BYTES = 65536
_OUTPUTS = (1, 2)


class SharedCdk:
    """The process that runs the CDK app. It ends with this object, and loads the CDK on demand."""

    def __init__(self, root: Path) -> None:
        self._folder = tempfile.TemporaryDirectory(prefix="cdk-")  # a socket's path must be short
        path = f"{self._folder.name}/socket"
        with socket.socket(socket.AF_UNIX, socket.SOCK_SEQPACKET) as listener:
            listener.bind(path)
            listener.listen()
            server = subprocess.Popen(
                [sys.executable, "-c", f"from {__name__} import serve; serve()"],
                cwd=root,
                env=build_child_environment(os.environ | {"PYTHONPATH": str(root)}),
                stdin=listener,
                stdout=subprocess.DEVNULL,
                stderr=subprocess.DEVNULL,
            )
        weakref.finalize(self, _stop, server, self._folder)
        self.python_arguments = ("-m", __name__, path)
        """What replaces ``-m quorumshift.cli.main``."""


def _stop(server: subprocess.Popen[bytes], folder: tempfile.TemporaryDirectory[str]) -> None:
    server.terminate()
    server.wait()
    folder.cleanup()


def serve() -> None:
    """Run the app for each connection to standard input, in the caller's folder and with its
    output."""
    die_with_parent()
    listener = socket.socket(fileno=os.dup(0))
    nowhere = os.open(os.devnull, os.O_WRONLY)
    while True:
        connection, _ = listener.accept()
        with connection:
            request, outputs, _, _ = socket.recv_fds(connection, _MAX_MESSAGE_BYTES, len(_OUTPUTS))
            for output, number in zip(outputs, _OUTPUTS, strict=True):
                os.dup2(output, number)
                os.close(output)
            exit_code = _run_app(**json.loads(request))
            sys.stdout.flush()
            for number in _OUTPUTS:  # or whoever reads the command's output would wait forever
                os.dup2(nowhere, number)
            connection.send(bytes([exit_code]))


def _run_app(folder: str, arguments: list[str]) -> int:
    from infra.app import main

    os.chdir(folder)
    # Node stays in the folder of the first request.
    position = arguments.index("--output") + 1
    arguments[position] = os.path.abspath(arguments[position])
    try:
        main(arguments)
    except SystemExit as end:
        return end.code
    except Exception:  # noqa: BLE001 # reported as the app's own process would
        traceback.print_exc()
        return 1
    return 0


def _run_cli(path: str) -> int:
    from quorumshift.cli import missing_extras
    from quorumshift.cli.main import main

    def run_module(command: str, module: str, *arguments: str) -> int:
        assert module == "infra", f"`{command}` doesn't run the CDK app"
        request = json.dumps({"folder": os.getcwd(), "arguments": arguments})
        with socket.socket(socket.AF_UNIX, socket.SOCK_SEQPACKET) as connection:
            connection.connect(path)
            socket.send_fds(connection, [request.encode()], _OUTPUTS)
            (exit_code,) = connection.recv(1)
        return exit_code

    missing_extras.run_module = run_module  # ``main`` imports a command only when it runs it
    return main()


if __name__ == "__main__":
    sys.exit(_run_cli(sys.argv.pop(1)))
