"""Runs the GitHub action against the real state machines and handlers, in virtual time.

The service starts at v1, and ``push`` pushes the next tag.
"""

import contextlib
import io
import json
import os
from collections import Counter
from dataclasses import dataclass
from itertools import pairwise
from pathlib import Path
from types import SimpleNamespace
from unittest import mock

from botocore.exceptions import ClientError

from quorumshift.cli.action import aws_cli
from quorumshift.cli.action import main as action
from tests.cli.simulated.terminal import record_histories
from tests.crash.machines import ARNS, DEPLOY
from tests.guard_harness import import_guard_harness
from tests.sample import DIGEST
from tests.service_lifecycle.simulation import SimulatedService

GUARD = "guard"
MODES = ("codedeploy", "ecs", GUARD)
ADDRESS = "--name sample --region us-east-1"
_BLUE_GREEN_FILE = """format = 3
service = {name = "sample", port = 8080}
load_balancer = {plain_http = true}
raft = {dialect = "etcd", snapshot_days = 0}
trial = {requests = 0}
"""
_PARAMETERS = {
    "--execution-arn": "executionArn",
    "--state-machine-arn": "stateMachineArn",
    "--name": "name",
    "--input": "input",
}


@dataclass
class Step:
    """The result of one use of the action."""

    code: int
    log: str
    summary: str
    outputs: dict

    @property
    def ending(self):
        return self.outputs.get("ending", "")

    def list_annotations(self, kind):
        return [line for line in self.log.splitlines() if line.startswith(f"::{kind} ")]


class Pipeline:
    """A service in either mode. ``denied`` lists the operations that the job's role lacks,
    ``throttled`` counts the calls of each that will be throttled, and ``cli`` is the guard's
    ``Terminal``."""

    def __init__(self, world, folder, cli=None):
        self.world, self.folder, self.cli = world, folder, cli
        self.denied = set()
        self.throttled = Counter()
        self.calls = []
        self._tags = {"v1": DIGEST}

    def push(self, tag=None, *, crashes=False):
        number = len(self._tags) + 1
        tag = tag or f"v{number}"
        self._tags[tag] = self.world.aws.source.tags[tag] = f"sha256:{number:064}"
        if crashes and self.cli:
            self.world.service.bad[self._tags[tag]] = import_guard_harness(
                "crash.scheduler"
            ).CRASHES
        elif crashes:
            self.world.crashing.add(tag)
        return tag

    @property
    def serving(self):
        """The tag that every voter runs, according to ECS."""
        voters = {voter.address for voter in self.world.cluster.voters()}
        tasks = [task for task in self.world.service.tasks if task.address in voters]
        images = {self.world.aws.source.revisions[task.set.revision] for task in tasks}
        (digest,) = {image.partition("@")[2] or DIGEST for image in images}
        return next(tag for tag, tagged in self._tags.items() if tagged == digest)

    @property
    def executions(self):
        return [one for one in self.world.machines.all.values() if one.machine == DEPLOY]

    def start(self, name, **request):
        """Start an execution as the console does."""
        return self.world.machines.start(DEPLOY, name, json.dumps(request))

    def deploy(self, name, **request):
        execution = self.start(name, **request)
        self.until(lambda: execution.ended)
        self.sleep(60)
        return execution

    def until(self, condition):
        self.world.hub.run(lambda: bool(condition()), 4 * 3600)
        assert condition()

    def sleep(self, seconds):
        pause = self.world.hub.spawn(lambda: self.world.hub.sleep(seconds))
        self.until(lambda: pause.over)

    def step(self, run, job="deploy", attempt=1, event="", **inputs):
        """Run the action to its end. In ``inputs``, write ``_`` for ``-``."""
        outputs, summary, log = self.folder / "outputs", self.folder / "summary", io.StringIO()
        outputs.write_text("")
        summary.write_text("")
        inputs = {"state_machine": ARNS[DEPLOY], "every_seconds": "60", **inputs}
        variables = {f"QUORUMSHIFT_{name.upper()}": value for name, value in inputs.items()} | {
            "GITHUB_RUN_ID": str(run),
            "GITHUB_JOB": job,
            "GITHUB_RUN_ATTEMPT": str(attempt),
            "GITHUB_EVENT_NAME": event,
            "GITHUB_OUTPUT": str(outputs),
            "RUNNER_TEMP": str(self.folder),
            "GITHUB_STEP_SUMMARY": str(summary),
        }
        with mock.patch.multiple(
            action,
            os=SimpleNamespace(environ=variables),
            sys=SimpleNamespace(stdout=log),
            signal=mock.Mock(),
            install_traceback_escaping=mock.Mock(),
        ):
            process = self.world.hub.spawn(action.main)
            self.until(lambda: process.over)
        if process.error:
            raise process.error
        self.sleep(60)
        values = dict(line.split("=", 1) for line in outputs.read_text().splitlines())
        return Step(process.value, log.getvalue(), summary.read_text(), values)

    def run_aws_cli(self, words, **_):
        operation, options = words[2], dict(pairwise(words))
        self.calls.append(operation)
        if operation in self.denied:
            return _build_failure("AccessDeniedException")
        if self.throttled[operation]:
            self.throttled[operation] -= 1
            return _build_failure("ThrottlingException")
        parameters = {_PARAMETERS[key]: options[key] for key in options.keys() & _PARAMETERS}
        if file := options.get("--cli-input-json"):
            parameters = json.loads(Path(file.removeprefix("file://")).read_text())
        try:
            answer = self.world.aws.operations[words[1]][operation.replace("-", "_")](**parameters)
        except ClientError as error:
            return _build_failure(error.response["Error"]["Code"])
        if "events" in answer and len(answer["events"]) > int(options["--max-items"]):
            answer = {"events": answer["events"][: int(options["--max-items"])], "NextToken": "1"}
        return SimpleNamespace(returncode=0, stdout=json.dumps(answer, default=str))


def _build_failure(code):
    return SimpleNamespace(returncode=254, stderr=f"An error occurred ({code})")


@contextlib.contextmanager
def open_pipeline(mode, folder):
    """Yield a ``Pipeline``. ``folder`` becomes the job's checkout, with a quorumshift.toml."""
    with contextlib.ExitStack() as stack:
        stack.enter_context(contextlib.chdir(folder))
        if mode == GUARD:
            terminal = import_guard_harness("simulations.terminal").terminal
            cli = stack.enter_context(terminal("static,unbaked", folder))
            pipeline = Pipeline(cli.world, folder, cli)
            pipeline.sleep(700)  # the guard records the good version
        else:
            service = SimulatedService(mode)
            record_histories(service)
            stack.enter_context(service.running())
            stack.enter_context(mock.patch("time.sleep", service.hub.sleep))
            (folder / "quorumshift.toml").write_text(_BLUE_GREEN_FILE)
            pipeline = Pipeline(service, folder)
        stack.enter_context(mock.patch.dict(os.environ))
        runner = SimpleNamespace(run=pipeline.run_aws_cli, DEVNULL=None)
        stack.enter_context(mock.patch.object(aws_cli, "subprocess", runner))
        yield pipeline
