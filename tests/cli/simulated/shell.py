"""Runs shell commands, such as the manual's, against a simulated cluster.

``/bin/sh`` does the quoting and expansion, and reports the arguments that each program would get.
The real quorumshift and AWS CLIs then run in this process, where they can reach the simulation.
"""

import contextlib
import io
import json
import os
import shlex
import subprocess
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace
from typing import Any
from unittest import mock

from greenlet import getcurrent

from awsstage.testing.isolation import NO_ACCOUNT
from quorumshift.cli.main import main
from quorumshift.config import load
from tests.cli.simulated.operator_calls import OperatorCalls
from tests.cli.simulated.terminal import Terminal, patch_cli
from tests.config.files import PLAIN_HTTP_TOML
from tests.crash.aws import ALARM
from tests.crash.faults import read
from tests.crash.recording import Invocation
from tests.crash.stack import SimulatedStack
from tests.crash.world import World
from tests.guard_harness import import_guard_harness
from tests.sample import ACCOUNT, SETTINGS

SHARED, PER_NODE, PER_NODE_MANAGED = "rolling:double", "rolling:static", "rolling:each"
GUARDED = (SHARED, PER_NODE)
"""Rolling layouts: one service for all nodes, or one per node with static membership."""
BLUE_GREEN = ("codedeploy", "ecs")
_shared: dict[str, Any] = {}
TASKS = f"arn:aws:ecs:us-east-1:{ACCOUNT}:task/{SETTINGS.cluster}/"
"""Turns the ID of a simulated task into a full ARN."""

_BLUE_GREEN_CONFIGURATION = """
format = 3
[service]
name = "sample"
desired_count = 3
[raft]
port = 2379
dialect = "etcd"
[deployment]
engine = "{engine}"
[alarms]
own = ["{alarm}"]
"""
_PROGRAMS = r"""
quorumshift() { printf '%s\0' quorumshift "$@"; echo; }
aws() { printf '%s\0' aws "$@"; echo; }
date() { [ "$*" = +%s ] && echo "$SIMULATED_TIME"; }
"""


class _Tty(io.StringIO):
    def isatty(self) -> bool:
        return True


class Shell(Terminal):
    """A terminal whose user confirms every prompt."""

    def __init__(self, world: World, folder: Path, configuration: str) -> None:
        super().__init__(
            world, folder, configuration.replace("[raft]", "[raft]\nrecovery_port = 2381")
        )
        operations = world.aws.operations
        invoke = operations["lambda"]["invoke"]

        def invoke_any(FunctionName: str, Payload: bytes, **more: Any) -> dict[str, Any]:
            if FunctionName != "sample-recover":
                return invoke(FunctionName, Payload, **more)
            response = world.functions.call("Recover", json.loads(Payload))
            return {"Payload": io.BytesIO(json.dumps(response).encode())}

        operations["lambda"]["invoke"] = invoke_any
        operations["codedeploy"]["get_deployment_config"] = lambda **_: {"deploymentConfigInfo": {}}
        if world.settings.engine in BLUE_GREEN:
            OperatorCalls(world).install()

    def record_stack_revision(self) -> None:
        """Add the stack record, without which ``deploy --source`` is refused."""
        if load(self._configuration).adopt.service:
            return
        stack = SimulatedStack(self.world.aws.source)
        stack.record(min(self.world.aws.source.revisions))
        self.world.aws.operations["ecs"]["describe_task_definition"] = stack.describe

    def paste(self, script: str, code: int = 0, **variables: str) -> None:
        """Run a script with these variables. Each of its commands must exit with ``code``."""
        # Nothing is on this PATH, so a recipe can't start a real program.
        environment = {"PATH": os.devnull, "SIMULATED_TIME": f"{self.world.hub.now:.0f}"}
        expanded = subprocess.check_output(
            ["/bin/sh", "-euc", _PROGRAMS + script],
            env={**NO_ACCOUNT, **environment, **variables},
            cwd=self.folder,
            text=True,
        )
        for command in expanded.splitlines():
            program, *arguments = command.split("\0")[:-1]
            if program == "aws":
                assert self._aws(arguments) == code
            else:
                self.run(code, shlex.join(arguments))

    def typed(self, line: str) -> tuple[int, str, str]:
        """Run quorumshift. The output includes whatever the Lambda functions log meanwhile."""
        out, err = io.StringIO(), _Tty()
        self.world.functions.running[id(getcurrent())] = Invocation("command", self.world.hub.now)
        with mock.patch.multiple("sys", stdin=_Tty("y\nsample\n"), stdout=out, stderr=err):
            code = main([*shlex.split(line), "--config", str(self._configuration)])
        return code, out.getvalue(), err.getvalue()

    def _aws(self, arguments: list[str]) -> int:
        from awscli.clidriver import create_clidriver

        driver = create_clidriver()
        # Reading AWS's service models takes most of a command's time, so all commands share them.
        loader = _shared.setdefault("data_loader", driver.session.get_component("data_loader"))
        driver.session.register_component("data_loader", loader)
        driver.session.register("before-parameter-build", self._remember_request)
        driver.session.register("before-call", self._respond)
        return driver.main([*arguments, "--region", "us-east-1", "--no-sign-request"])

    def _remember_request(self, params: dict[str, Any], context: dict[str, Any], **_: Any) -> None:
        context["request"] = params

    def _respond(self, model: Any, context: dict[str, Any], **_: Any) -> tuple[Any, Any]:
        """Give the AWS CLI's request to the simulation instead of sending it."""
        from botocore import xform_name

        operation, request = xform_name(model.name), context["request"]
        # The simulation assumes these values, but AWS doesn't.
        if operation == "update_task_protection":
            assert request["cluster"] == SETTINGS.cluster
            request["tasks"] = [task.removeprefix(TASKS) for task in request["tasks"]]
        elif operation == "stop_deployment":
            assert request["autoRollbackEnabled"]
        elif operation == "stop_service_deployment":
            assert request["stopType"] == "ROLLBACK"
        elif operation == "start_execution":
            request.setdefault("name", "generated-by-aws")
        response = self.world.aws.operations[model.service_model.service_name][operation](**request)
        return SimpleNamespace(status_code=200), response


@contextlib.contextmanager
def open_shell(layout: str, folder: Path, faults: str) -> Iterator[Shell]:
    """Start a healthy three-node cluster. The test fails if it violates a safety invariant."""
    import awscli  # noqa: F401 # sets AWS_DATA_PATH only once, so do it before os.environ is patched

    if layout in BLUE_GREEN:
        world = World(read(faults), engine=layout, strict=True)
        text = _BLUE_GREEN_CONFIGURATION.format(engine=layout, alarm=ALARM) + PLAIN_HTTP_TOML
        patched_cli = patch_cli(world)
    else:
        guard = import_guard_harness("simulations.terminal")
        world = guard.RollingWorld(read(faults, guard.KINDS), engine=layout, strict=True)
        text, patched_cli = guard.build_configuration(world), guard.keyboard(world)
    world.settings = replace(world.settings, recovery_port=2381)
    # Rereading the execution history every two simulated seconds would dominate the run time.
    slow_polls = mock.patch("quorumshift.cli.commands.watch.PAUSE_SECONDS", 60)
    with world.patched(), patched_cli, slow_polls, contextlib.closing(world.hub):
        world.hub.after(0, world._keep)
        shell = Shell(world, folder, text)
        shell.wait(60)
        yield shell
        assert world.watcher.wrong == {}, world.watcher.wrong
