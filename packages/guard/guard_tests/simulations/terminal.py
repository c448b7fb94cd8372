"""Runs the real commands and Lambda functions against a simulated cluster, in virtual time.

``terminal("static,outside", folder, "bad:voter@0+60")`` takes two notations, which are defined
under ``tests/crash``:

- The *setup* is a shape and its options, separated by commas. ``static`` is one service per node
  with static membership, and ``double`` is one service at 100/200; ``rolling/scheduler.py`` has all
  the shapes. ``outside`` means that an external tool deploys; ``rolling/world.py`` has all the
  options.
- Each *fault* is ``KIND@AT[+SECONDS][#WHICH]`` (see ``faults.py``). In the example, each new node
  crashes 60 seconds after it becomes a voter. ``world.py``, ``everyday.py`` and ``incidents.py`` in
  ``rolling/`` list the kinds.

The cluster starts with three nodes on revision 11, at 10.0.0.x. New revisions start at 12, and new
tasks are at 10.1.0.x. The periodic reconciler first runs after 600 seconds.
"""

import contextlib
import io
import json
from collections.abc import Callable, Iterator
from dataclasses import asdict
from pathlib import Path
from types import SimpleNamespace
from typing import Any
from unittest import mock

import tomli_w
from greenlet import getcurrent

from guard_tests.crash.everyday import SETUPS
from guard_tests.crash.world import FIRST, KINDS, RollingWorld
from quorumshift.cli.main import main
from quorumshift.cli.service import Service
from quorumshift.config import load
from quorumshift.domain.releases import VERSION
from quorumshift.domain.serialization import to_json
from tests.adapters.aws.api import Api, make_client_error
from tests.crash.aws import ALARM, when
from tests.crash.faults import read
from tests.crash.machines import ARNS, DEPLOY, Execution
from tests.crash.recording import Invocation
from tests.install.account import build_guard_template
from tests.report.schema_validation import list_schema_errors
from tests.sample import ACCOUNT, REPOSITORY

_CONFIGURATION = """
format = 3
[service]
name = "sample"
desired_count = {size}
[raft]
port = 2379
{server}
[deployment]
engine = "rolling"
{deployment}
[alarms]
own = ["{alarm}"]
"""
_PER_NODE = """
[names]
family = "sample"
[cluster]
services = {services}
membership = "{membership}"
[adopt]
service = true
cluster = true
vpc = "vpc-0123456789abcdef0"
private_subnets = ["subnet-0123456789abcdef0", "subnet-0123456789abcdef1"]
tasks_security_group = "sg-0123456789abcdef0"
"""
_MAX_WAIT_SECONDS = 4 * 3600
ADDRESS = " --guard shop --region us-east-1"


class _History(list):
    """The names of the states that an execution has entered. ``events`` has them in
    GetExecutionHistory's format."""

    def __init__(self, execution: Execution, now: Callable[[], float]) -> None:
        self.events: list[dict[str, Any]] = []
        self._one, self._now = execution, now

    def append(self, name: str) -> None:
        if self:
            left = {"name": self[-1], "output": json.dumps(self._one.data, default=to_json)}
            self._add("TaskStateExited", stateExitedEventDetails=left)
        self._add("TaskStateEntered", stateEnteredEventDetails={"name": name})
        super().append(name)

    def _add(self, kind: str, **details: Any) -> None:
        number = len(self.events) + 1
        self.events.append({"id": number, "type": kind, "timestamp": self._now(), **details})


def record_histories(world: Any) -> dict[str, _History]:
    """Make the simulation answer GetExecutionHistory. Return the histories by execution ARN."""
    histories: dict[str, _History] = {}
    start, steps = world.machines.start, world.aws.operations["stepfunctions"]
    describe = steps["describe_execution"]

    def started(machine: str, name: str, execution_input: str) -> Execution | None:
        execution = start(machine, name, execution_input)
        if execution and execution.arn not in histories:
            execution.states = histories[execution.arn] = _History(execution, lambda: world.hub.now)
        return execution

    def described(executionArn: str) -> dict[str, Any]:
        description, end = describe(executionArn), world.machines.named(executionArn).ended
        return description | ({"error": end.error, "cause": end.cause} if end else {})

    def read_history(executionArn: str, **_: Any) -> dict[str, Any]:
        if executionArn not in histories:
            describe(executionArn)  # raises ExecutionDoesNotExist
        return {"events": histories[executionArn].events[::-1]}

    world.machines.start = started
    steps["describe_execution"] = described
    steps["get_execution_history"] = read_history
    return histories


class _Stream(io.StringIO):
    """Keeps what the command writes, and drops what the functions log meanwhile."""

    writer = None

    def write(self, text: str) -> int:
        return super().write(text) if getcurrent() is self.writer else len(text)


class Terminal:
    """An operator's terminal. ``printed`` is the commands' text output so far.

    In ``world``, ``hub`` is the virtual clock, ``service`` is ECS, ``cluster`` is the Raft cluster,
    ``first`` is the first ``deploy`` execution, ``deeds`` injects faults, and ``watcher.wrong``
    holds the broken invariants.
    """

    def __init__(self, world: RollingWorld, folder: Path, deployment: str) -> None:
        self.world, self.folder, self.printed = world, folder, ""
        if (others := world.settings.roll_back_others) is not None:
            deployment += f"\nroll_back_others = {json.dumps(others)}"
        if world.settings.observe_only:
            deployment += "\nobserve_only = true"
        server = f'dialect = "{world.settings.dialect}"\n'
        if world.server:
            server += tomli_w.dumps({"raft": {"declared": asdict(world.settings.raft_options)}})
        text = _CONFIGURATION.format(
            alarm=ALARM, deployment=deployment, server=server, size=world.size
        )
        if (services := list(world.settings.services)) or world.settings.pooled:
            membership = world.settings.membership
            text += _PER_NODE.format(services=json.dumps(services), membership=membership)
        self._configuration = folder / "quorumshift.toml"
        self._configuration.write_text(text, encoding="utf-8")
        self._histories = record_histories(world)

        def invoke(FunctionName: str, Payload: bytes, InvocationType: str = "") -> dict[str, Any]:
            if (FunctionName, InvocationType) == ("sample-reconcile", "Event"):
                world.functions.send("Reconcile", json.loads(Payload))
                return {}
            assert FunctionName == "sample-observe"
            response = world.functions.call("Observe", json.loads(Payload))
            return {"Payload": io.BytesIO(json.dumps(response).encode())}

        world.aws.operations["lambda"] = {"invoke": invoke}
        subscriptions = {"Subscriptions": [{"SubscriptionArn": "arn:aws:sns:on-call"}]}
        world.aws.operations["sns"]["list_subscriptions_by_topic"] = lambda **_: subscriptions

    def run(self, code: int, line: str) -> str:
        """Run a command that must exit with ``code``. Return its stderr and stdout, joined into one
        line."""
        return " ".join("".join(self._run(code, line)[::-1]).split())

    def json(self, code: int, line: str) -> Any:
        """Like ``run``, but return the JSON output, which must match the command's schema."""
        document = json.loads(self._run(code, f"{line} --output json")[0])
        schema_errors = list_schema_errors(
            "actions" if "--actions" in line else line.split()[0], document
        )
        assert not schema_errors, schema_errors
        return document

    def typed(self, line: str) -> tuple[int, str, str]:
        """Run a command from inside a simulated process. Return its exit code, stdout and
        stderr."""
        world, out, err = self.world, _Stream(), _Stream()
        out.writer = err.writer = getcurrent()
        world.functions.running[id(getcurrent())] = Invocation("command", world.hub.now)
        with contextlib.redirect_stdout(out), contextlib.redirect_stderr(err):
            code = main([*line.split(), "--config", str(self._configuration)])
        return code, out.getvalue(), err.getvalue()

    def _run(self, code: int, line: str) -> tuple[str, str]:
        process = self.world.hub.spawn(lambda: self.typed(line))
        self.until(lambda: process.over)
        if process.error:
            raise process.error
        exit_code, out, err = process.value
        transcript = f"$ quorumshift {line}\n{err}{out}"
        self.printed += "" if "--output json" in line else transcript
        assert exit_code == code, transcript
        return out, err

    def install_stack(self, environment: str = "prod", version: str = VERSION) -> None:
        """Give the guard a CloudFormation stack, which stores the file's configuration under this
        environment name, and outputs this version."""
        stored = load(self._configuration, {"environment.name": environment})
        account: Any = Service.account  # the stand-in from `keyboard`
        template = {"TemplateBody": build_guard_template(stored, version=version)}
        stacks = SimpleNamespace(get_template=lambda **_: template)
        other_client = account.client
        account.client = lambda name, *_: stacks if name == "cloudformation" else other_client(name)

    def until(self, holds: Callable[[], object]) -> None:
        """Advance virtual time until the condition is true, or fail after four hours."""
        self.world.hub.run(lambda: bool(holds()), _MAX_WAIT_SECONDS)
        assert holds()

    def wait(self, seconds: float) -> None:
        """Advance virtual time."""
        pause = self.world.hub.spawn(lambda: self.world.hub.sleep(seconds))
        self.until(lambda: pause.over)

    def somebody_deploys(self) -> None:
        """Update every service as an external tool would, and wait for the guard's execution to
        start."""
        self.world.update_all(self.world.register(FIRST))
        self.until(lambda: self.world.first.status == "RUNNING")

    def until_ended(self) -> None:
        """Let time pass until no execution of ``deploy`` runs."""
        deploys = self.world.machines.all.values()
        self.until(
            lambda: all(
                execution.status != "RUNNING"
                for execution in deploys
                if execution.machine == DEPLOY
            )
        )

    def history(self) -> list[dict[str, Any]]:
        """The events of the first execution, oldest first."""
        return self._histories[self.world.first.arn].events

    def last_execution(self) -> tuple[dict[str, Any], list[dict[str, Any]]]:
        """The description and the events of the last deployment."""
        arn = [
            execution.arn
            for execution in self.world.machines.all.values()
            if execution.machine == DEPLOY
        ][-1]
        describe = self.world.aws.operations["stepfunctions"]["describe_execution"]
        return describe(arn), self._histories[arn].events

    def revisions(self) -> list[str]:
        """Return the revision number of each task that isn't stopping."""
        return [task.set.revision.rpartition(":")[2] for task in self.world.service.staying]

    def message(self, subject: str) -> str:
        """Return the body of the last notification whose subject contains this text, as one line.
        ``--guard`` and ``--region`` are removed, so that its commands match those in ``status``."""
        bodies = [text for _, title, text in self.world.aws.messages if subject in title]
        return " ".join(bodies[-1].split()).replace(ADDRESS, "")


@contextlib.contextmanager
def keyboard(world: RollingWorld) -> Iterator[None]:
    """Patch the CLI to use this simulation's AWS account and clock."""
    hub, stacks = (
        world.hub,
        Api("cloudformation", get_template=make_client_error("ValidationError")),
    )
    account = SimpleNamespace(
        client=lambda name, *_: stacks if name == "cloudformation" else world.calls.client(name),
        arn=lambda _, resource: ARNS.get(resource.rpartition("-")[2], resource),
        repository=lambda _: REPOSITORY,
        id=ACCOUNT,
        region="us-east-1",
    )
    clock = SimpleNamespace(now=lambda _: when(hub.now))
    patches = {
        "time.time": lambda: hub.now,
        "time.monotonic": lambda: hub.now,
        "time.sleep": hub.sleep,
        "quorumshift.cli.commands.deploy.datetime": clock,
        "quorumshift_guard.cli.replace.datetime": clock,
        "quorumshift_guard.cli.resume.datetime": clock,
    }
    with contextlib.ExitStack() as stack:
        stack.enter_context(mock.patch.object(Service, "account", account))
        for target, value in patches.items():
            stack.enter_context(mock.patch(target, value))
        yield


@contextlib.contextmanager
def terminal(
    shape: str, folder: Path, faults: str = "", deployment: str = ""
) -> Iterator[Terminal]:
    """Yield a ``Terminal`` for an idle cluster, and check afterwards that no invariant was broken.

    ``faults`` are injected immediately. ``deployment`` is extra TOML for the ``[deployment]``
    table.
    """
    setup = tuple(fault for fault in read(faults, KINDS) if fault.kind in SETUPS)
    world = RollingWorld(schedule=setup, engine=f"rolling:{shape}", strict=True)
    with world.patched(), keyboard(world), contextlib.closing(world.hub):
        world.hub.after(600, world._keep)
        for fault in read(faults, KINDS):
            world.deeds.do(fault)
        yield Terminal(world, folder, deployment)
        assert world.watcher.wrong == {}, world.watcher.wrong
