"""An operator's terminal, for a simulated cluster in either mode."""

import contextlib
import io
import json
from collections.abc import Callable, Iterator
from pathlib import Path
from types import SimpleNamespace
from typing import Any
from unittest import mock

from greenlet import getcurrent

from quorumshift.cli.main import main
from quorumshift.cli.service import Service
from quorumshift.domain.serialization import to_json
from tests.adapters.aws.api import Api, make_client_error
from tests.crash.aws import when
from tests.crash.machines import ARNS, DEPLOY, Execution
from tests.crash.recording import Invocation
from tests.crash.world import World
from tests.report.schema_validation import list_schema_errors
from tests.sample import ACCOUNT, REPOSITORY

ADDRESS = " --guard shop --region us-east-1"

_MAX_WAIT_SECONDS = 4 * 3600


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

    def __init__(self, world: World, folder: Path, configuration: str) -> None:
        self.world, self.folder, self.printed = world, folder, ""
        self._configuration = folder / "quorumshift.toml"
        self._configuration.write_text(configuration, encoding="utf-8")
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

    def until(self, holds: Callable[[], object]) -> None:
        """Advance virtual time until the condition is true, or fail after four hours."""
        self.world.hub.run(lambda: bool(holds()), _MAX_WAIT_SECONDS)
        assert holds()

    def wait(self, seconds: float) -> None:
        """Advance virtual time."""
        pause = self.world.hub.spawn(lambda: self.world.hub.sleep(seconds))
        self.until(lambda: pause.over)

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

    def message(self, subject: str) -> str:
        """Return the body of the last notification whose subject contains this text, as one line.
        ``--guard`` and ``--region`` are removed, so that its commands match those in ``status``."""
        bodies = [text for _, title, text in self.world.aws.messages if subject in title]
        return " ".join(bodies[-1].split()).replace(ADDRESS, "")


@contextlib.contextmanager
def patch_cli(world: World, *dated_modules: str) -> Iterator[None]:
    """Patch the CLI to use this simulation's AWS account and clock.

    ``dated_modules`` names any further modules that call ``datetime.now``.
    """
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
        **{f"{module}.datetime": clock for module in dated_modules},
    }
    with contextlib.ExitStack() as stack:
        stack.enter_context(mock.patch.object(Service, "account", account))
        for target, value in patches.items():
            stack.enter_context(mock.patch(target, value))
        yield
