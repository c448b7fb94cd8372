"""A run with rolling deployments. Its engine is ``rolling:SHAPE``, and after commas ``outside``
(somebody else deploys), ``deaf`` (all events are lost), ``same`` (the revision that runs is
deployed again) and ``undo`` (``roll_back_others``)."""

from __future__ import annotations

import functools
import hashlib
import json
import random
from collections.abc import Callable, Iterator, Sequence
from dataclasses import replace
from datetime import UTC, datetime
from typing import Any
from urllib.parse import urlsplit

from quorumshift import registry
from quorumshift.config.checks import OwnCheck
from quorumshift.config.keys import MANAGED, STATIC
from quorumshift.config.settings import Settings
from quorumshift.domain.cluster.observation import RaftView
from quorumshift.domain.cluster.policy import Capabilities
from quorumshift.domain.data import key_at
from quorumshift.domain.handover.lock_record import TAG, LockRecord
from quorumshift.engines.rolling.records import id_for
from tests.crash.aws import ALARM
from tests.crash.deeds import Deeds
from tests.crash.faults import Fault, Schedule
from tests.crash.functions import TIMEOUT
from tests.crash.machines import DEPLOY, Execution
from tests.crash.rolling.ecs import RollingAws
from tests.crash.rolling.judges import RollingWatcher, judge
from tests.crash.rolling.scheduler import (
    ALARMS,
    BAD,
    CRASHES_AS_VOTER,
    FAILS_CHECK,
    JOINING,
    SHAPES,
    Scheduler,
)
from tests.crash.service import Task
from tests.crash.verdict import Wrong
from tests.crash.world import BEGAN, FIRST, SERVICE, World, status_changed
from tests.sample import DEFINITION, FUNCTIONS_OF, REPOSITORY

ROLLING = "rolling"
ROLLING_ENGINES = (
    *(f"{ROLLING}:{shape}{who}" for who in ("", ",outside", ",outside,deaf") for shape in SHAPES),
    *(f"{ROLLING}:{one}" for one in ("double,deaf", "one-more,same", "each,outside,same,undo")),
    *(f"{ROLLING}:{shape},outside,undo" for shape in ("double", "static")),
)
"""Their number is a prime, so that a seed's engine does not decide its size."""
BREAKER, UPDATE, REVERT, CHECKS, CLOSED = "breaker", "update", "revert", "checks", "closed"
KINDS = (*BAD, BREAKER, UPDATE, REVERT, CHECKS, CLOSED)
"""Further faults. ``bad:``: tasks of the new version that start from then on crash, never join,
make the alarm fire, fail the check, or crash so many seconds after they got a vote. ``update``:
somebody deploys a third revision. ``revert``: somebody deploys the first one again. No faults:
``breaker`` (ECS's circuit breaker rolls back), ``checks`` (one is configured) and ``closed`` (a
deployment freeze, in whole minutes)."""
APART_SECONDS = 4.0
"""Between the updates of two services by somebody else."""
READABLE_SECONDS = 2.0
"""From when a line is written to CloudWatch Logs until it can be read."""
AUTOMATIC = Capabilities("joining", 0, True, True, automatic_promotion=True)
MOST_CRASHES = 8
"""Of voters. A version that has been deployed and keeps crashing would let no run end."""
OLD = f"{DEFINITION}11"
_SPECS, _POLLS = FUNCTIONS_OF[ROLLING], ("PollDeployment", "PollRollback")


def own_faults(seed: int, begin: float, end: float) -> Schedule:
    """What a seed adds to the faults of every engine. The nodes are replaced between these
    seconds."""
    dice = random.Random(f"{ROLLING} {seed}")
    at = round(dice.uniform(begin, end), 1)
    bad = [Fault(dice.choice(BAD), dice.choice((0, at)))] if dice.random() < 0.4 else []
    breaker = [Fault(BREAKER, 0)] if bad and dice.random() < 0.3 else []
    later = Fault(dice.choice((UPDATE, REVERT)), round(dice.uniform(begin, end + 60), 1))
    others = [later] if dice.random() < 0.3 else []
    kinds = {one.kind for one in bad}
    if CRASHES_AS_VOTER in kinds:
        bad = [replace(bad[0], seconds=dice.choice((1, 8, 25)))]
    checks = FAILS_CHECK in kinds or dice.random() < 0.2
    closed = Fault(CLOSED, dice.choice((0, 60, 120)), dice.choice((60, 900, 4 * 3600)))
    gates = [Fault(CHECKS, 0)] * checks + [closed] * (dice.random() < 0.15)
    return (*bad, *breaker, *others, *gates)


class RollingDeeds(Deeds):
    """``struck``: when a task was lost or frozen."""

    _world: RollingWorld
    _service: Scheduler

    def __init__(self, world: RollingWorld) -> None:
        super().__init__(world)
        self.struck: list[float] = []

    def do(self, fault: Fault) -> None:
        """Now. What stops the unlocked voters waits while a failure has spent the tolerance."""
        world, service = self._world, self._service
        if fault.kind in BAD:
            service.bad |= {world.new: fault.kind} if world.new != OLD else {}
            service.votes_for = fault.seconds
        elif fault.kind == BREAKER:
            service.breaker = True
        elif fault.kind in (UPDATE, REVERT):
            world.update_all(world.register(fault.kind) if fault.kind == UPDATE else OLD)
        elif fault.kind == "stop:deployment":
            for name in service.counts:
                world.when_survivable(functools.partial(service.roll_back, name))
        elif not (fault.kind == "few" and service.shape.per_node):
            before = world.watcher.healthy_voters()
            super().do(fault)
            self.struck += [self._hub.now] * (before - world.watcher.healthy_voters())

    def _deployment(self) -> str:
        first = self._world.first
        return id_for(first.arn) if first.status == "RUNNING" else ""


class RollingWorld(World):
    """``new``: the revision of the first deployment. ``updates``: which function has updated which
    service."""

    aws_kind, watcher_kind, deeds_kind = RollingAws, RollingWatcher, RollingDeeds
    service: Scheduler
    watcher: RollingWatcher
    deeds: RollingDeeds

    def __init__(self, schedule: Schedule = (), size: int = 3, *, engine: str, **more: Any) -> None:
        shape, *how = (engine.partition(":")[2] or next(iter(SHAPES))).split(",")
        self._shape = (SHAPES | JOINING)[shape]
        self.deploys_itself, self._deaf = "outside" not in how, "deaf" in how
        self._undoes, self._updating = "undo" in how, 0
        closed = (one for one in schedule if one.kind == CLOSED)
        self.freezes = [(BEGAN + one.at, BEGAN + one.at + one.seconds) for one in closed]
        self.updates: list[tuple[str, str]] = []
        self.new = OLD if "same" in how else f"{DEFINITION}12"
        super().__init__(schedule, size, engine=ROLLING, **more)
        self.service.deployed = lambda one, state: self._event("ECS Deployment State Change")
        self.service.may_roll_back = self.watcher.survives_deployment
        if self._shape.joins:
            self.raft.dialect = AUTOMATIC
            self.raft.admit = lambda address, via: None
            self._shortcuts = {**self._shortcuts, "quorumshift.wiring.Wiring.dialect": AUTOMATIC}
        self.service.may_crash = lambda task: (
            not self.deeds.struck or self.watcher.tolerates({task.address})
        )
        self.service.may_lose = self._may_lose
        self.machines.variants[DEPLOY] = "deploy-polling"
        self.functions.timeouts = TIMEOUT | {name: _SPECS[name].timeout_seconds for name in _POLLS}
        until = BEGAN + self.settings.policy.lock_minutes * 60
        for task in self.service.tasks:
            task.tags[key_at(TAG, BEGAN)] = LockRecord(until).text()
            self.service.lock(task, until)

    def _make_service(self) -> Scheduler:
        return Scheduler(self.hub, self.cluster, self.size, OLD, self._shape)

    def _make_settings(self, engine: str) -> Settings:
        checked = any(one.kind in (CHECKS, FAILS_CHECK) for one in self.schedule)
        return replace(
            SERVICE,
            checks=(OwnCheck("ready", "/ready"),) * checked,
            freezes="; ".join(" - ".join(map(_minute, one)) for one in self.freezes),
            engine=engine,
            deployment_config=ROLLING,
            services=tuple(self.service.counts) if self._shape.per_node else (),
            membership=STATIC if self._shape.static else MANAGED,
            watched_alarms=[ALARM],
            node_minutes=5,
            # A new node votes while it starts, so only the stabilisation shows that it crashes.
            policy=replace(SERVICE.policy, stabilisation_seconds=10)
            if self._shape.joins
            else SERVICE.policy,
            roll_back_others=self._undoes,
            listener="",
            test_url="",
        )

    @property
    def first(self) -> Execution:
        """The first execution that deploys or follows; a stand-in while there is none."""
        found = (one for one in self.machines.all.values() if one.machine == DEPLOY)
        return next(found, Execution(DEPLOY, FIRST, "", BEGAN, "NONE"))

    def faults_left(self) -> bool:
        """See there."""
        return bool(self._updating) or super().faults_left()

    # Who deploys

    def begin(self, name: str, given: dict[str, Any]) -> None:
        """Each deployment has another image."""
        same = name == FIRST and self.new == OLD
        if name == FIRST and not self.deploys_itself:
            self.update_all(OLD if same else self.register(name))
        else:
            image = {} if same or "source" in given else {"image": _digest(name)}
            self.machines.start(DEPLOY, name, json.dumps({**image, **given}))

    def register(self, name: str) -> str:
        """Register a revision, and return its ARN."""
        containers = [{"image": f"{REPOSITORY}@{_digest(name)}"}]
        found = self.aws.source.ecs["register_task_definition"](containerDefinitions=containers)
        return str(found["taskDefinition"]["taskDefinitionArn"])

    def update_all(self, revision: str) -> None:
        """Somebody else deploys it to one service after the other."""
        for number, name in enumerate(self.service.counts):
            update = functools.partial(self.service.update, name, revision)
            self.when_survivable(update, number * APART_SECONDS)

    def when_survivable(self, deploy: Callable[[], None], seconds: float = 0.0) -> None:
        """Deploy after so long, or once that is no loss more than the cluster tolerates."""

        def attempt() -> None:
            self._updating -= 1
            if self.watcher.survives_deployment():
                deploy()
            else:
                self.when_survivable(deploy, APART_SECONDS)

        self._updating += 1
        self.hub.after(seconds, attempt)

    # What AWS does by itself

    def _event(self, kind: str) -> None:
        if not self._deaf:
            event = {"source": "aws.ecs", "detail-type": kind}
            self.hub.after(1, lambda: self.functions.send("Reconcile", event))

    def _may_lose(self, task: Task) -> bool:
        """Like every loss, it waits until the cluster tolerates it. A simulated node restarts
        without its log, so it also waits until those have caught up."""
        whole = all(one.applied == len(self.cluster.log) for one in self.cluster.voters() if one.up)
        more = self.service.failed.total() < MOST_CRASHES
        may = whole and more and self.watcher.tolerates({task.address})
        self.deeds.struck += [self.hub.now] * may
        return may

    def _answer_check(self, url: str) -> int:
        for task in self.service.tasks:
            if task.running and task.address == urlsplit(url).hostname:
                fails = self.service.flaws.get(task) == FAILS_CHECK
                self.watcher.was_checked(task, passed=not fails)
                return 500 if fails else 200
        return 0

    def _task_changed(self, task: Task, status: str) -> None:
        self._event("ECS Task State Change")
        service = self.service
        if service.flaws.get(task) == ALARMS:
            fires = any(service.flaws.get(one) == ALARMS for one in service.tasks)
            (self.aws.alarms.add if fires else self.aws.alarms.discard)(ALARM)
            service.touch()

    def _execution_changed(self, one: Execution) -> None:
        if not self._deaf and (one.machine == DEPLOY or one.status == "SUCCEEDED"):
            self.functions.send("Reconcile", status_changed(one))

    # Raft

    def _wrapped(self, raft: Any) -> Any:
        return registry.engine(ROLLING).raft(self, raft)  # it reads only the settings

    def _observe(self, addresses: Sequence[str]) -> RaftView:
        """Static members are listed by DNS name, and answer at it too."""
        if not self._shape.static:
            return super()._observe(addresses)
        nodes = self.service.nodes
        at = {f"{name}.sample.local": node.address for name, node in nodes.items()}
        names = {node.raft_id: f"{name}.sample.local" for name, node in nodes.items()}
        view = self.raft.observe([at.get(one, one) for one in addresses])
        asked = {one: view.reports.get(at.get(one, one)) for one in addresses}
        return replace(
            view,
            members=tuple(replace(one, address=names[one.raft_id]) for one in view.members),
            reports={address: report for address, report in asked.items() if report},
        )

    def _step(self, operation: str, whom: str, do: Callable[[], Any], sent: int = 0) -> Any:
        if self._shape.static and operation in ("admit", "promote", "remove"):
            self.watcher.say("static", f"{operation} {whom} changed a static membership")
        self.watcher.before_step()
        return super()._step(operation, whom, do, sent)

    def _call(self, api: str, operation: str, given: Any) -> Any:
        if api == "probe":
            return self._answer_check(given)
        if operation == "put_log_events":
            self.hub.after(
                READABLE_SECONDS, functools.partial(super()._call, api, operation, given)
            )
            return {}
        if operation == "update_service":
            by = next(one.by for one in reversed(self.calls.made) if one.operation == operation)
            self.updates.append((by, given["service"]))
        return super()._call(api, operation, given)

    def _judge(self) -> Iterator[Wrong]:
        return judge(self)


def _minute(at: float) -> str:
    return f"{datetime.fromtimestamp(at, UTC):%Y-%m-%d %H:%M}"


def _digest(name: str) -> str:
    return f"sha256:{hashlib.sha256(name.encode()).hexdigest()}"
