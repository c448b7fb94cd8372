"""One service, all that deploys it, and what goes wrong: a whole run, and how it ended."""

from __future__ import annotations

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
from quorumshift.domain.recovery.periodic import RECONCILER_INTERVAL_SECONDS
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
LONGEST_SECONDS = 14 * 3600.0
"""Of a run, after which whatever still runs is found to have no end."""


@dataclass(frozen=True, slots=True)
class Ran:
    """``ends``: execution → the state or status it ended with. ``wrong``: what must never be, a
    sentence each, and ``kinds`` of it. ``lasted``: seconds until the last execution had ended;
    ``calls``: how many. ``alike``: whether it stopped where an earlier run had gone on, whose end
    this is."""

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
    """The same day without a guard ends without a quorum, so the comparison says little."""


def status_changed(one: Execution) -> dict[str, Any]:
    """EventBridge's event about an execution."""
    return {
        "source": "aws.states",
        "detail": {
            "executionArn": one.arn,
            "stateMachineArn": SETTINGS.deploy if one.machine == DEPLOY else SETTINGS.handover,
            "name": one.name,
            "status": one.status,
            "startDate": round(one.started * 1000),
            "stopDate": round((one.stopped or 0) * 1000),
            "input": one.given,
            "redriveCount": one.redrives,
        },
    }


class World:
    """See the modules for its parts."""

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
        """``engine``: who deploys the service (``by_ecs.py`` has the others). ``strict``: payloads
        pass through JSON, which takes time, and which a handler that does not write into
        its event never notices. ``known``: a run of the same size that begins as this one
        does. ``alike``: runs that went well, by their :func:`outcome`; only for a schedule
        that ends with a fault of one call. ``shortcuts``: see ``shortcuts.py``."""
        self._shortcuts = SHORTCUTS if shortcuts else {}
        self.schedule = schedule
        self.size = size
        self._timed = [one for one in schedule if not one.of_a_call]
        blue = [f"10.0.0.{number}" for number in range(1, size + 1)]
        self.cluster = JumpingCluster(blue, BEGAN)
        self.hub = Hub(BEGAN, self.cluster.pass_to)
        self.functions = Functions(
            self.hub,
            lambda: self.calls.out("lambda"),
            lambda call, given: self.calls.repeat(call, given),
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
        self._users = max((one.seconds for one in schedule if one.kind == USERS), default=0)
        if self._users:
            draining = replace(SERVICE.policy, drain_minutes=5)
            self.settings = replace(self.settings, policy=draining)
        self._blue = self.service.primary
        own = None
        if self.settings.engine == ECS:
            own = OwnDeployments(self.hub, self.service, self.functions.start, engine)
        self.engine = own or Engine(self.hub, self.service, self._ask)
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
        if own is not None:
            self.aws.operations["ecs"] |= own.operations()
            self.aws.operations["elbv2"]["describe_rules"] = own.rules
        protect = self.aws.operations["ecs"]["update_task_protection"]
        self.aws.operations["ecs"]["update_task_protection"] = lambda **given: self._step(
            "lock" if given["protectionEnabled"] else "release",
            ", ".join(given["tasks"]),
            lambda: protect(**given),
        )
        self.engine.rings = lambda one: self.aws.listens and bool(self.aws.alarms - one.unwatched)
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
        """The execution that the run is about."""
        return self.machines.all[f"{DEPLOY}/{FIRST}"]

    def faults_left(self) -> bool:
        """Whether something is still to happen, or is out of order."""
        return self.hub.now < BEGAN + max((one.at + one.seconds for one in self._timed), default=0)

    def recording(self) -> Recording:
        """What this run has shown, once it is over."""
        calls, invocations = tuple(self.calls.made), tuple(self.functions.invocations)
        return Recording(self.schedule, BEGAN, calls, invocations)

    def _call(self, api: str, operation: str, given: Any) -> Any:
        """What a call of a function does."""
        if api == "probe":
            return None
        if api != "raft":
            return self.aws.operations[api][operation](**given)
        if operation == "observe":
            return self._observe(given)
        whom, via, sent = given
        return self._step(operation, whom, lambda: getattr(self.raft, operation)(whom, via), sent)

    def _observe(self, addresses: Sequence[str]) -> RaftView:
        """A blue task reports its users even when it is no member any more."""
        view = self.raft.observe(addresses)
        if self.hub.now >= BEGAN + self._users:
            return view
        reports = dict(view.reports)
        for task in self._blue.tasks:
            if task.running and (task.address in reports or not self.cluster.at(task.address)):
                report = reports.get(task.address) or MemberStatus(task.arn, 0, None, 0, 0)
                reports[task.address] = replace(report, connections=5)
        return replace(view, reports=reports)

    def _function_ended(self, number: int, one: Invocation) -> None:
        if self._alike is not None and not self._outcome:
            self._outcome = outcome(self.schedule, number, one)
            self._like = self._alike.get(self._outcome)

    def _is_over(self) -> bool:
        return self._like is not None or self.watcher.at_rest()

    # What AWS does by itself.

    def _ask(self, stage: str, event: dict[str, str]) -> None:
        self.functions.send(stage, event, lambda record: self.functions.send("Watchdog", record))

    def _wake(self) -> None:
        if self.deeds.events_arrive:
            self.functions.start("Wake", {})

    def _task_changed(self, task: Task, status: str) -> None:
        self.hub.after(1, lambda: self.functions.send("Reconcile", {"source": "aws.ecs"}))

    def _execution_changed(self, one: Execution) -> None:
        event = status_changed(one)
        if one.status in ("ABORTED", "TIMED_OUT", "FAILED"):
            self.functions.send("Watchdog", event)
        if one.machine == DEPLOY or one.status == "SUCCEEDED":
            self.functions.send("Reconcile", event)
        if one.machine != DEPLOY:
            self._wake()

    def _step(self, operation: str, whom: str, do: Callable[[], Any], sent: int = 0) -> Any:
        """A change that a function of ours makes. ``sent``: how many voters were up when it left:
        who dies or comes back while it is under way is not its doing."""
        before, stood = self.watcher.healthy_voters(), self.cluster.has_quorum()
        done = do()
        self.watcher.stepped(f"{operation} {whom}", before, stood, sent - before if sent else 0)
        if operation == "admit":
            self.service.admitted(whom)
        return done

    def _keep(self) -> None:
        if self.keeps:
            self.functions.send("Keep", {})
        self.hub.after(RECONCILER_INTERVAL_SECONDS, self._keep)

    # A run.

    def begin(self, name: str, given: dict[str, Any]) -> None:
        """Start an execution that deploys."""
        self.machines.start(DEPLOY, name, json.dumps(given))

    def run(self) -> Ran:
        """Everything, until nothing is left to be done."""
        with self._wired():
            kinds = {fault.kind for fault in self.schedule}
            given = {"source": SOURCE} if BUILD in kinds else self.request
            self.begin(FIRST, {"approval": list(PAUSES), **given} if APPROVE in kinds else given)
            self.hub.after(RECONCILER_INTERVAL_SECONDS, self._keep)
            for fault in self.schedule:
                if not (fault.of_a_call or fault.api):
                    self.hub.after(fault.at, functools.partial(self.deeds.do, fault))
            self.hub.run(self._is_over, LONGEST_SECONDS)
            ran = self._ran()
            self.hub.close()
        return ran

    def _ran(self) -> Ran:
        if self._like is not None:
            return replace(self._like, schedule=self.schedule, alike=True)
        for kind, said in self._judge():
            self.watcher.say(kind, said)
        ends = {
            name: one.ended.at if one.ended else one.status
            for name, one in self.machines.all.items()
        }
        wrong = tuple(self.watcher.wrong.values())
        lasted, kinds = self.watcher.rested - BEGAN, tuple(self.watcher.wrong)
        ran = Ran(self.schedule, ends, wrong, lasted, len(self.calls.made), kinds)
        if self._alike is not None and self._outcome and not wrong:
            self._alike[self._outcome] = ran
        return ran

    @contextmanager
    def _wired(self) -> Iterator[None]:
        with self.patched(), redirect_stdout(io.StringIO()), redirect_stderr(io.StringIO()):
            yield

    @contextmanager
    def patched(self) -> Iterator[None]:
        """Handlers called from here on see this world."""
        clients: dict[str, Any] = {}

        def client(name: str, read_seconds: int = 0) -> Any:
            if name not in clients:
                clients[name] = self.calls.client(name)
            return clients[name]

        raft = FaultyRaft(self.calls, self.raft.dialect, self.watcher.healthy_voters)
        places = {
            "tasks.wiring.client": client,
            "quorumshift.wiring.Wiring.raft": self._wrapped(raft),
            "quorumshift.adapters.clock.SystemClock": lambda: Clock(self.functions),
            "quorumshift.adapters.http_probe.HttpProbe": lambda **_: FaultyProbe(self.calls),
            **self._shortcuts,
        }
        with ExitStack() as stack:
            stack.enter_context(mock.patch.dict(os.environ, self.settings.environment()))
            for place, value in places.items():
                stack.enter_context(mock.patch(place, value))
            tasks.wiring.wiring.cache_clear()
            stack.callback(tasks.wiring.wiring.cache_clear)
            yield
