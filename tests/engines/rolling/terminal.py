"""Runs the real commands against the crash matrix's world, in its time."""

from __future__ import annotations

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

from quorumshift.cli.main import main
from quorumshift.cli.service import Service
from tests.adapters.aws.api import Api, refusal
from tests.crash.aws import ALARM, when
from tests.crash.faults import read
from tests.crash.machines import ARNS, DEPLOY, Execution
from tests.crash.recording import Invocation
from tests.crash.rolling.everyday import SETUPS
from tests.crash.rolling.world import FIRST, KINDS, RollingWorld
from tests.report.matching import misfits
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
_LONGEST_SECONDS = 4 * 3600
ADDRESS = " --guard shop --region us-east-1"


class _History(list):
    """The states that an execution enters, and their events as GetExecutionHistory has them."""

    def __init__(self, one: Execution, now: Callable[[], float]) -> None:
        self.events: list[dict[str, Any]] = []
        self._one, self._now = one, now

    def append(self, name: str) -> None:
        if self:
            left = {"name": self[-1], "output": json.dumps(self._one.data)}
            self._add("TaskStateExited", stateExitedEventDetails=left)
        self._add("TaskStateEntered", stateEnteredEventDetails={"name": name})
        super().append(name)

    def _add(self, kind: str, **details: Any) -> None:
        number = len(self.events) + 1
        self.events.append({"id": number, "type": kind, "timestamp": self._now(), **details})


class _Stream(io.StringIO):
    """Keeps what the command writes, and drops what the functions log meanwhile."""

    writer = None

    def write(self, text: str) -> int:
        return super().write(text) if getcurrent() is self.writer else len(text)


class Terminal:
    """``printed``: all text that the commands have printed."""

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
        self._histories: dict[str, _History] = {}
        start, steps = world.machines.start, world.aws.operations["stepfunctions"]
        describe = steps["describe_execution"]

        def started(machine: str, name: str, given: str) -> Execution | None:
            one = start(machine, name, given)
            if one and one.arn not in self._histories:
                one.states = self._histories[one.arn] = _History(one, lambda: world.hub.now)
            return one

        def described(executionArn: str) -> dict[str, Any]:
            found, end = describe(executionArn), world.machines.named(executionArn).ended
            return found | ({"error": end.error, "cause": end.cause} if end else {})

        def invoke(FunctionName: str, Payload: bytes, InvocationType: str = "") -> dict[str, Any]:
            if (FunctionName, InvocationType) == ("sample-reconcile", "Event"):
                world.functions.send("Reconcile", json.loads(Payload))
                return {}
            assert FunctionName == "sample-observe"
            answer = world.functions.call("Observe", json.loads(Payload))
            return {"Payload": io.BytesIO(json.dumps(answer).encode())}

        world.machines.start = started
        world.aws.operations["lambda"] = {"invoke": invoke}
        steps["describe_execution"] = described
        steps["get_execution_history"] = lambda executionArn, **_: {
            "events": self._histories[executionArn].events[::-1]
        }

    def run(self, code: int, line: str) -> str:
        """Run a command that must exit with ``code``. Returns what it printed, in one line."""
        return " ".join("".join(self._run(code, line)[::-1]).split())

    def json(self, code: int, line: str) -> Any:
        """The same with JSON output, which must fit the command's schema."""
        found = json.loads(self._run(code, f"{line} --output json")[0])
        wrong = misfits("actions" if "--actions" in line else line.split()[0], found)
        assert not wrong, wrong
        return found

    def typed(self, line: str) -> tuple[int, str, str]:
        """Run a command within a process of the hub. Returns its exit code and both outputs."""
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
        ended, out, err = process.value
        shown = f"$ quorumshift {line}\n{err}{out}"
        self.printed += "" if "--output json" in line else shown
        assert ended == code, shown
        return out, err

    def until(self, holds: Callable[[], object]) -> None:
        """Let time pass."""
        self.world.hub.run(lambda: bool(holds()), _LONGEST_SECONDS)
        assert holds()

    def wait(self, seconds: float) -> None:
        """Let this much time pass."""
        pause = self.world.hub.spawn(lambda: self.world.hub.sleep(seconds))
        self.until(lambda: pause.over)

    def somebody_deploys(self) -> None:
        """Update all services past quorumshift, and wait for the execution."""
        self.world.update_all(self.world.register(FIRST))
        self.until(lambda: self.world.first.status == "RUNNING")

    def until_ended(self) -> None:
        """Let time pass until no execution of ``deploy`` runs."""
        deploys = self.world.machines.all.values()
        self.until(lambda: all(one.status != "RUNNING" for one in deploys if one.machine == DEPLOY))

    def history(self) -> list[dict[str, Any]]:
        """The events of the first execution, oldest first."""
        return self._histories[self.world.first.arn].events

    def last_execution(self) -> tuple[dict[str, Any], list[dict[str, Any]]]:
        """The description and the events of the last deployment."""
        arn = [one.arn for one in self.world.machines.all.values() if one.machine == DEPLOY][-1]
        describe = self.world.aws.operations["stepfunctions"]["describe_execution"]
        return describe(arn), self._histories[arn].events

    def revisions(self) -> list[str]:
        """The number of each task's revision."""
        return [task.set.revision.rpartition(":")[2] for task in self.world.service.staying]

    def message(self, subject: str) -> str:
        """The last notification with this in its subject, in one line. Its commands are as
        ``status`` gives them, without the guard and the region."""
        found = [text for _, title, text in self.world.aws.messages if subject in title]
        return " ".join(found[-1].split()).replace(ADDRESS, "")


@contextlib.contextmanager
def keyboard(world: RollingWorld) -> Iterator[None]:
    """Commands that are run from here on see this world, and its time."""
    hub, stacks = world.hub, Api("cloudformation", get_template=refusal("ValidationError"))
    account = SimpleNamespace(
        client=lambda name, *_: stacks if name == "cloudformation" else world.calls.client(name),
        arn=lambda _, what: ARNS[what.rpartition("-")[2]],
        repository=lambda _: REPOSITORY,
        id=ACCOUNT,
        region="us-east-1",
    )
    clock = SimpleNamespace(now=lambda _: when(hub.now))
    places = {
        "time.time": lambda: hub.now,
        "time.monotonic": lambda: hub.now,
        "time.sleep": hub.sleep,
        **{
            f"quorumshift.cli.commands.{one}.datetime": clock
            for one in ("deploy", "resume", "replace")
        },
    }
    with contextlib.ExitStack() as stack:
        stack.enter_context(mock.patch.object(Service, "account", account))
        for place, value in places.items():
            stack.enter_context(mock.patch(place, value))
        yield


@contextlib.contextmanager
def terminal(
    shape: str, folder: Path, faults: str = "", deployment: str = ""
) -> Iterator[Terminal]:
    """A cluster at rest. ``faults`` strike at once. ``deployment``: more keys of that table."""
    setup = tuple(one for one in read(faults, KINDS) if one.kind in SETUPS)
    world = RollingWorld(schedule=setup, engine=f"rolling:{shape}", strict=True)
    with world.patched(), keyboard(world), contextlib.closing(world.hub):
        world.hub.after(600, world._keep)
        for fault in read(faults, KINDS):
            world.deeds.do(fault)
        yield Terminal(world, folder, deployment)
        assert world.watcher.wrong == {}, world.watcher.wrong
