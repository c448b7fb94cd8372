"""Runs the real ``status`` and ``recover`` commands, and their Lambda functions, against a bench.

The operator sits at a wide terminal, and confirms every prompt. The service is the bench's
starter, with blue/green, and has never been deployed to.
"""

import contextlib
import functools
import io
import json
import re
import shlex
import tempfile
from dataclasses import dataclass
from pathlib import Path
from types import SimpleNamespace
from unittest import mock

from quorumshift import starter
from quorumshift.cli.main import build_parser
from quorumshift.config import load
from quorumshift.domain.cluster.state import ClusterState
from quorumshift.domain.errors import QuorumshiftError
from quorumshift.logs import logger
from quorumshift.names import RECOVER
from quorumshift.report.read import blue_green, snapshots, status
from quorumshift.report.read.live_service import LiveService
from quorumshift.wiring.repairs import RepairWiring
from tasks.recover import run_recovery
from tests.launcher.restore.bench import LAMBDA_SECONDS, Killed

NAME = "orders"
_get_parser = functools.cache(build_parser)


@dataclass(frozen=True)
class Output:
    """What a command printed on both streams, and its exit code."""

    command: str
    code: int
    text: str

    def __str__(self):
        return f"$ {self.command}\n{self.text.rstrip()}\n[exit {self.code}]"


class _Screen(io.StringIO):
    def isatty(self):
        return True


@functools.cache
def _load_configuration(server):
    with tempfile.TemporaryDirectory() as folder:
        file = Path(folder, starter.CONFIGURATION)
        file.write_bytes(starter.build_files(server, NAME)[starter.CONFIGURATION])
        return load(file)


class Functions:
    """A Lambda client that runs ``Recover`` and ``SaveSnapshot`` in this process.

    ``deadline``: when Lambda ends the current invocation.
    """

    def __init__(self, bench):
        self.deadline = float("inf")
        self._bench = bench

    def invoke(self, FunctionName, Payload):
        is_recover = FunctionName == _load_configuration(self._bench.server).names.function(RECOVER)
        self.deadline = self._bench.clock.now() + LAMBDA_SECONDS
        try:
            with mock.patch.object(logger, "disabled", True):
                reply = (self._recover if is_recover else self._save)(json.loads(Payload))
        except (QuorumshiftError, Killed) as error:
            reply = {"errorType": type(error).__name__, "errorMessage": str(error) or "it exited"}
        finally:
            self.deadline = float("inf")
        error_field = {"FunctionError": "Unhandled"} if "errorType" in reply else {}
        return {"Payload": io.BytesIO(json.dumps(reply).encode()), **error_field}

    def _recover(self, event):
        context = SimpleNamespace(get_remaining_time_in_millis=lambda: LAMBDA_SECONDS * 1000)
        return run_recovery(self._bench.build_recovery(), event, context)

    def _save(self, event):
        """Number the snapshots in place of their time, which is real and so may repeat."""
        number = f"{len(self._bench.bucket.saved):06}"
        name = re.sub(r"\d{6}", number, event["execution"]["name"], count=1)
        saver = self._bench.build_recovery().saver
        location, _ = saver.save(f"2027-01-15/{name}.db", LAMBDA_SECONDS, event["address"])
        return {"location": location}


def _leave_out_aws(bench):
    """Make the readers skip the load balancer and the alerts, and read the bench's bucket."""
    stand_ins = (
        (snapshots, "fetch_snapshots", lambda _: bench.bucket.newest_first()),
        (blue_green, "_follows_restore", lambda _: bool(bench.stopping)),
        (blue_green, "check_traffic", lambda *_: (None, "")),
        (blue_green, "describe_serving", lambda *_: (f"{NAME}:1", "")),
        (blue_green, "complete_status", lambda _, document: document),
        (status, "check_recipients", lambda _, document: document),
        (status, "check_alarms", lambda _, document: document),
        (status, "read_unformed", lambda *_: None),
        (status, "describe_pending_settings", lambda _: ""),
    )
    patches = contextlib.ExitStack()
    for module, name, function in stand_ins:
        patches.enter_context(mock.patch.object(module, name, function))
    return patches


class Terminal:
    """The operator's shell."""

    def __init__(self, bench):
        self.functions = Functions(bench)
        self._bench = bench

    def run(self, command, *, confirms=True):
        """Run a ``quorumshift`` command line, and return its output."""
        words = shlex.split(command)[1:]
        screen, keyboard = _Screen(), _Screen(f"y\n{NAME}\n" if confirms else "n\n")
        with (
            mock.patch("quorumshift.cli.running.Service", self._build_service),
            mock.patch("quorumshift.cli.running.enable_interrupts"),
            _leave_out_aws(self._bench),
            mock.patch.dict("os.environ", COLUMNS="200"),
            mock.patch("sys.stdin", keyboard),
            contextlib.redirect_stdout(screen),
            contextlib.redirect_stderr(screen),
        ):
            options = _get_parser(words[0]).parse_args(words)
            code = options.run(options)
        return Output(command, int(code), screen.getvalue())

    def _build_service(self, options):
        bench, configuration = self._bench, _load_configuration(self._bench.server)
        settings = SimpleNamespace(observe_only=False, ecs_services=(NAME,))
        no_plans = SimpleNamespace(newest_first=lambda since: iter(()))
        shared = {
            "configuration": configuration,
            "names": configuration.names,
            "installed_environment": "",
            "account": SimpleNamespace(region="us-east-1", client=lambda *_: self.functions),
            "client": lambda *_: None,
            "wiring": SimpleNamespace(
                settings=settings,
                policy=bench.policy,
                dialect=bench.connect().dialect,
                deployments=SimpleNamespace(active=lambda: None),
                executions=SimpleNamespace(latest=lambda: None),
                job={RepairWiring: SimpleNamespace(due_plans=no_plans)}.__getitem__,
                definitions=SimpleNamespace(image=lambda _: f"{NAME}:v1"),
            ),
        }
        live = SimpleNamespace(
            **shared,
            settings=settings,
            observe=SimpleNamespace(observe=lambda _: ClusterState(bench.observe(), stopped=False)),
        )
        live.look = functools.partial(LiveService.look, live)
        live.verdict = functools.partial(LiveService.verdict, live)
        return SimpleNamespace(
            **shared,
            options=options,
            written=None,
            live=live,
            why_other_release=lambda: "",
            why_no_guard=lambda: "",
        )
