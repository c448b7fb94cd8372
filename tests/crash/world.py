"""Assembles the simulated cluster and AWS account, and runs a deployment under a fault schedule."""

import functools
import io
import json
import os
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, contextmanager, redirect_stderr, redirect_stdout
from dataclasses import dataclass, replace
from typing import Any
from unittest import mock

import tasks.wiring
from quorumshift.config.settings import Settings
from quorumshift.domain.cluster.observation import MemberStatus, RaftView
from quorumshift.domain.deployment.approval import PAUSES
from quorumshift.domain.reconciler.periodic import RECONCILER_INTERVAL_SECONDS
from quorumshift_rehearsal import CODEDEPLOY, ECS
from tests.crash.alike import outcome
from tests.crash.aws import Aws
from tests.crash.by_ecs import OwnDeployments
from tests.crash.calls import Calls, FaultyProbe, FaultyRaft
from tests.crash.cluster import JumpingCluster, RememberingRaft
from tests.crash.engine import Engine
from tests.crash.external_faults import Deeds
from tests.crash.faults import APPROVE, BUILD, USERS, Schedule
from tests.crash.functions import Clock, Functions
from tests.crash.invariants import Watcher
from tests.crash.machines import DEPLOY, Execution, Machines
from tests.crash.recording import Invocation, Recording
from tests.crash.service import Service, Task
from tests.crash.shortcuts import SHORTCUTS
from tests.crash.source import PROJECT, SOURCE
from tests.crash.verdict import Wrong, judge
from tests.crash.virtual_time import Hub
from tests.crash.waits import Waits
from tests.sample import DEFINITION, SETTINGS
from tests.workflows.interpreter import through_json

BEGAN = 1_800_000_000.0
SERVICE = replace(SETTINGS, poll_seconds=30, deadline_minutes=180, project=PROJECT)
FIRST = "one"
"""The name of the first ``deploy`` execution, whose key in ``Ran.ends`` is ``deploy/one``."""
LONGEST_SECONDS = 14 * 3600.0
"""A run's time limit. An execution that is still running then is reported as stuck."""


@dataclass(frozen=True, slots=True)
class Ran:
    """The result of a run.

    ``ends``: each execution's final state, or its status if it reached none, by ``MACHINE/NAME``.
    ``wrong``: a description of each invariant violation.
    ``kinds``: the names of the violated invariants.
    ``lasted``: the seconds until the last execution ended.
    ``calls``: the number of calls that the Lambda functions made.
    ``alike``: whether the run ended early, and took its result from an equivalent one.
    """

    schedule: Schedule
    ends: dict[str, str]
    wrong: tuple[str, ...]
    lasted: float
    calls: int
    kinds: tuple[str, ...] = ()
    alike: bool = False
    forced: str = ""
    """Why the quorum was lost, if no guard could have kept it."""
    twin_died: bool = False
    """Whether the same scenario ends without a quorum when it has no guard, so that comparing the
    two runs says little."""


def status_changed(execution: Execution) -> dict[str, Any]:
    """Build the EventBridge event for an execution's status change."""
    return {
        "source": "aws.states",
        "detail": {
            "executionArn": execution.arn,
            "stateMachineArn": SETTINGS.deploy
            if execution.machine == DEPLOY
            else SETTINGS.handover,
            "name": execution.name,
            "status": execution.status,
            "startDate": round(execution.started * 1000),
            "stopDate": round((execution.stopped or 0) * 1000),
            "input": execution.given,
            "redriveCount": execution.redrives,
        },
    }


class World:
    """A simulation of one service with ``size`` tasks, its Raft cluster and its AWS account.

    ``request`` is the first execution's input, and ``keeps`` enables the periodic reconciler.
    """

    aws_kind, watcher_kind, deeds_kind = Aws, Watcher, Deeds

    def __init__(
        self,
        schedule: Schedule = (),
        size: int = 3,
        *,
        strict: bool = False,
        known: Recording | None = None,
        alike: dict[str, Ran] | None = None,
        engine: str = CODEDEPLOY,
        shortcuts: bool = False,
    ) -> None:
        """Build the simulation, without starting it.

        ``strict``: pass payloads through JSON. This is slower, and only matters to a handler that
        modifies its event.
        ``known``: a recording to replay, from a run of the same size that starts like this one.
        ``alike``: earlier runs without violations, by their :func:`outcome`. Only for a schedule
        that ends with a call fault.
        ``engine``: ``codedeploy``, or a variant from ``by_ecs.py``.
        ``shortcuts``: use the faster functions in ``shortcuts.py``.
        """
        self._shortcuts = SHORTCUTS if shortcuts else {}
        self.schedule = schedule
        self.size = size
        self._timed = [fault for fault in schedule if not fault.of_a_call]
        blue = [f"10.0.0.{number}" for number in range(1, size + 1)]
        self.cluster = JumpingCluster(blue, BEGAN)
        self.hub = Hub(BEGAN, self.cluster.pass_to)
        self.functions = Functions(
            self.hub,
            lambda: self.calls.out("lambda"),
            lambda call, arguments: self.calls.repeat(call, arguments),
            known.shown(schedule) if known else (),
            self._function_ended,
        )
        self._alike = alike
        self._outcome = ""
        self._like: Ran | None = None
        self.calls = Calls(self.hub, self.functions, schedule, BEGAN, self._call)
        self.service = self._make_service()
        self.service.changed = self._task_changed
        self.settings = self._make_settings(engine.partition(":")[0])
        self._users = max((fault.seconds for fault in schedule if fault.kind == USERS), default=0)
        if self._users:
            draining = replace(SERVICE.policy, drain_minutes=5)
            self.settings = replace(self.settings, policy=draining)
        self._blue = self.service.primary
        ecs_engine = None
        if self.settings.engine == ECS:
            ecs_engine = OwnDeployments(self.hub, self.service, self.functions.start, engine)
        self.engine = ecs_engine or Engine(self.hub, self.service, self._ask)
        self.engine.tell = self._wake
        waits = Waits(self.hub, lambda: self.calls.out("sqs"))
        self.machines = Machines(
            self.hub,
            self.functions,
            self._execution_changed,
            through_json if strict else lambda data: data,
            waits.listen,
        )
        self.aws = self.aws_kind(self.hub, self.service, self.engine, self.machines)
        self.aws.operations["sqs"] = {"receive_message": waits.receive}
        self.aws.operations["stepfunctions"]["send_task_success"] = waits.succeed
        if ecs_engine is not None:
            self.aws.operations["ecs"] |= ecs_engine.operations()
            self.aws.operations["elbv2"]["describe_rules"] = ecs_engine.rules
        protect = self.aws.operations["ecs"]["update_task_protection"]
        self.aws.operations["ecs"]["update_task_protection"] = lambda **arguments: self._step(
            "lock" if arguments["protectionEnabled"] else "release",
            ", ".join(arguments["tasks"]),
            lambda: protect(**arguments),
        )
        self.engine.rings = lambda _: self.aws.listens and bool(self.aws.alarms)
        if self.settings.engine in (CODEDEPLOY, ECS):  # CloudWatch never loses an alarm's event
            self.aws.alarms.on_firing = lambda: self.functions.start("Wake", {})
        self.watcher = self.watcher_kind(self)
        self.hub.looks = self.watcher.look
        self.raft = RememberingRaft(self.cluster)
        self.keeps = True
        self.request: dict[str, Any] = {}
        self.deeds = self.deeds_kind(self)

    began = BEGAN

    def _make_service(self) -> Service:
        return Service(self.hub, self.cluster, self.size, f"{DEFINITION}11")

    def _make_settings(self, engine: str) -> Settings:
        return replace(SERVICE, engine=engine)

    def _wrapped(self, raft: FaultyRaft) -> Any:
        return raft

    def _judge(self) -> Iterator[Wrong]:
        return judge(self)

    @functools.cached_property
    def first(self) -> Execution:
        """The ``deploy`` execution that the run starts with."""
        return self.machines.all[f"{DEPLOY}/{FIRST}"]

    def faults_left(self) -> bool:
        """Return whether a timed fault is still in effect, or hasn't started yet."""
        return self.hub.now < BEGAN + max(
            (fault.at + fault.seconds for fault in self._timed), default=0
        )

    def recording(self) -> Recording:
        """Return the calls and invocations of this finished run."""
        calls, invocations = tuple(self.calls.made), tuple(self.functions.invocations)
        return Recording(self.schedule, BEGAN, calls, invocations)

    def _call(self, api: str, operation: str, arguments: Any) -> Any:
        """Apply a Lambda function's call to the simulation, and return the response."""
        if api == "probe":
            return None
        if api != "raft":
            return self.aws.operations[api][operation](**arguments)
        if operation == "observe":
            return self._observe(arguments)
        member, via, sent = arguments
        return self._step(
            operation, member, lambda: getattr(self.raft, operation)(member, via), sent
        )

    def _observe(self, addresses: Sequence[str]) -> RaftView:
        """Return the cluster's state. A blue task reports its connections even after its
        removal."""
        view = self.raft.observe(addresses)
        if self.hub.now >= BEGAN + self._users:
            return view
        reports = dict(view.reports)
        for task in self._blue.tasks:
            if task.running and (task.address in reports or not self.cluster.at(task.address)):
                report = reports.get(task.address) or MemberStatus(task.arn, 0, None, 0, 0)
                reports[task.address] = replace(report, connections=5)
        return replace(view, reports=reports)

    def _function_ended(self, number: int, invocation: Invocation) -> None:
        if self._alike is not None and not self._outcome:
            self._outcome = outcome(self.schedule, number, invocation)
            self._like = self._alike.get(self._outcome)

    def _is_over(self) -> bool:
        return self._like is not None or self.watcher.at_rest()

    # Hooks, events and schedules that AWS triggers.

    def _ask(self, stage: str, event: dict[str, str]) -> None:
        """Invoke a CodeDeploy hook, with the watchdog as its on-failure destination."""
        self.functions.send(stage, event, lambda record: self.functions.send("Watchdog", record))

    def _wake(self) -> None:
        if self.deeds.events_arrive:
            self.functions.start("Wake", {})

    def _task_changed(self, task: Task, status: str) -> None:
        self.hub.after(1, lambda: self.functions.send("Reconcile", {"source": "aws.ecs"}))

    def _execution_changed(self, execution: Execution) -> None:
        event = status_changed(execution)
        if execution.status in ("ABORTED", "TIMED_OUT", "FAILED"):
            self.functions.send("Watchdog", event)
        if execution.machine == DEPLOY or execution.status == "SUCCEEDED":
            self.functions.send("Reconcile", event)
        if execution.machine != DEPLOY:
            self._wake()

    def _step(self, operation: str, whom: str, do: Callable[[], Any], sent: int = 0) -> Any:
        """Apply a lock or membership change by calling ``do``, and check the invariants.

        ``sent`` is the number of healthy voters when the request was sent. The change isn't blamed
        for voters that fail or recover while it's in flight.
        """
        before, had_quorum = self.watcher.healthy_voters(), self.cluster.has_quorum()
        response = do()
        self.watcher.stepped(
            f"{operation} {whom}", before, had_quorum, sent - before if sent else 0
        )
        if operation == "admit":
            self.service.admitted(whom)
        return response

    def _keep(self) -> None:
        """Invoke the periodic reconciler, and schedule its next run."""
        if self.keeps:
            self.functions.send("Keep", {})
        self.hub.after(RECONCILER_INTERVAL_SECONDS, self._keep)

    # A run.

    def begin(self, name: str, request: dict[str, Any]) -> None:
        """Start a ``deploy`` execution."""
        self.machines.start(DEPLOY, name, json.dumps(request))

    def run(self) -> Ran:
        """Start a deployment, inject the faults, and run until the simulation is idle."""
        with self._wired():
            kinds = {fault.kind for fault in self.schedule}
            request = {"source": SOURCE} if BUILD in kinds else self.request
            self.begin(
                FIRST, {"approval": list(PAUSES), **request} if APPROVE in kinds else request
            )
            self.hub.after(RECONCILER_INTERVAL_SECONDS, self._keep)
            for fault in self.schedule:
                if not (fault.of_a_call or fault.api):
                    self.hub.after(fault.at, functools.partial(self.deeds.do, fault))
            self.hub.run(self._is_over, LONGEST_SECONDS)
            result = self._ran()
            self.hub.close()
        return result

    def _ran(self) -> Ran:
        """Run the final checks, and build the result."""
        if self._like is not None:
            return replace(self._like, schedule=self.schedule, alike=True)
        for kind, violation in self._judge():
            self.watcher.say(kind, violation)
        ends = {
            name: execution.ended.at if execution.ended else execution.status
            for name, execution in self.machines.all.items()
        }
        wrong = tuple(self.watcher.wrong.values())
        lasted, kinds = self.watcher.rested - BEGAN, tuple(self.watcher.wrong)
        result = Ran(self.schedule, ends, wrong, lasted, len(self.calls.made), kinds)
        if self._alike is not None and self._outcome and not wrong:
            self._alike[self._outcome] = result
        return result

    @contextmanager
    def _wired(self) -> Iterator[None]:
        """Connect the handlers to this simulation, and discard their output."""
        with self.patched(), redirect_stdout(io.StringIO()), redirect_stderr(io.StringIO()):
            yield

    @contextmanager
    def patched(self) -> Iterator[None]:
        """Connect the handlers to this simulation instead of AWS and real nodes."""
        clients: dict[str, Any] = {}

        def client(name: str, read_seconds: int = 0) -> Any:
            if name not in clients:
                clients[name] = self.calls.client(name)
            return clients[name]

        raft = FaultyRaft(self.calls, self.raft.dialect, self.watcher.healthy_voters)
        patches = {
            "tasks.wiring.client": client,
            "quorumshift.wiring.Wiring.raft": self._wrapped(raft),
            "quorumshift.adapters.clock.SystemClock": lambda: Clock(self.functions),
            "quorumshift.adapters.http_probe.HttpProbe": lambda **_: FaultyProbe(self.calls),
            **self._shortcuts,
        }
        with ExitStack() as stack:
            stack.enter_context(mock.patch.dict(os.environ, self.settings.environment()))
            for target, value in patches.items():
                stack.enter_context(mock.patch(target, value))
            tasks.wiring.wiring.cache_clear()
            stack.callback(tasks.wiring.wiring.cache_clear)
            yield
