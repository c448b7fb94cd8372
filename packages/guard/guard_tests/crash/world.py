"""Simulates a guarded cluster during rolling deployments, and defines the scenario notation.

A scenario has an *engine string* and a fault schedule (see ``KINDS``). The engine string is
``rolling:SHAPE,OPTION,...``, and most test helpers add the prefix. The *shape* is the service
layout:

- ``double``, ``one-more``, ``stop-first``: one shared service at 100/200, 100/134 or 66/100.
- ``each``, ``each-stop-first``: one service per node, at 100/200 or 0/100.
- ``static``: one service per node at 0/100, with static membership.
- ``joining``, ``each-joining``: like ``one-more`` and ``each-stop-first``, but new nodes become
  voters automatically.
- ``pool``, ``pool-beside``: one shared service for a declared server. ``pool`` stops the old task
  first, and ``pool-beside`` starts the new task first.

These options describe the deployment and its environment:

- ``outside``: the team's own tool deploys, instead of quorumshift.
- ``deaf``: all ECS and Step Functions events are lost.
- ``same``: the running revision is deployed again.
- ``tagged``: every revision uses the same image tag, which each build moves.
- ``forced``: like ``tagged``, but the tool forces a deployment without registering a revision.
- ``stingy``: ECS refuses to renew an outdated task's lock.
- ``anew``: ECS's own rollback replaces every task, and resolves the image tag again.
- ``declared``: a declared server. ``declared.Server`` explains ``early``, ``wide`` and ``lone``.

These options change ``quorumshift.toml``, which otherwise has the values that ``init`` writes:

- ``hold``: ``roll_back_others = false``.
- ``older``: ``roll_back_others`` isn't set.
- ``unbaked``: there is no bake.
- ``passive``: ``replace_due_nodes = false``.
- ``asks``: deployments need an approval.
- ``one-way``: deployments are irreversible, and the new version converts its volume.
- ``sleeps``: ``may_scale_to_zero = true``.
- ``observes``: observe-only mode (see ``observing``).

The cluster starts on revision 11, and the first deployment normally registers revision 12.
"""

import functools
import hashlib
import json
import random
from collections.abc import Callable, Iterator, Sequence
from dataclasses import replace
from datetime import UTC, datetime
from typing import Any
from urllib.parse import urlsplit

from guard_tests.crash import everyday, incidents, roles
from guard_tests.crash.declared import DECLARATION, IN_TURN, Nodes, Server
from guard_tests.crash.ecs import RollingAws
from guard_tests.crash.invariants import OLD, RollingWatcher, judge
from guard_tests.crash.scheduler import (
    ALARMS,
    BAD,
    CRASHES_AS_VOTER,
    DRAINED,
    FAILS_CHECK,
    FIRST_GROUP,
    HANGS_AS_VOTER,
    JOINING,
    OTHER_GROUP,
    POOLS,
    RETIRED,
    SHAPES,
    Scheduler,
)
from quorumshift import registry
from quorumshift.config.checks import OwnCheck
from quorumshift.config.keys import MANAGED, STATIC
from quorumshift.config.settings import Settings
from quorumshift.domain.cluster.observation import RaftView
from quorumshift.domain.cluster.policy import Capabilities, Policy
from quorumshift.domain.handover.lock_record import MAX_PROTECTION_MINUTES, TAG, LockRecord
from quorumshift.domain.serialization import build_timestamped_key, to_json
from quorumshift_guard.model.record import derive_record_id
from quorumshift_guard.model.services import ServiceState
from quorumshift_guard.model.state import EarlierVersion, GuardState
from quorumshift_guard.model.versions import Image, Version, fingerprint
from tests.adapters.aws.api import make_client_error
from tests.crash.aws import ALARM
from tests.crash.external_faults import Deeds, retirement
from tests.crash.faults import Fault, Schedule
from tests.crash.functions import TIMEOUT
from tests.crash.machines import DEPLOY, HANDOVER, Execution
from tests.crash.recording import Call
from tests.crash.service import LOST, Task
from tests.crash.verdict import Wrong
from tests.crash.world import BEGAN, FIRST, SERVICE, Ran, World, status_changed
from tests.sample import DEFINITION, DIGEST, FUNCTIONS_OF, REPOSITORY

ROLLING = "rolling"
ROLLING_ENGINES = tuple(
    f"{ROLLING}:{engine}"
    for engine in (
        *(
            shape + options
            for options in ("", ",outside", ",outside,deaf")
            for shape in SHAPES | JOINING
        ),
        *("double,deaf", "one-more,same", "each,outside,same", "static,outside,older,stingy"),
        *(f"{shape},outside,hold" for shape in ("double", "static", "each-joining")),
        *(f"{shape},outside,tagged" for shape in ("double", "static", "each-joining")),
        *(f"{shape},outside,forced" for shape in ("one-more", "static", "each")),
        *("static,outside,tagged,anew", "stop-first,anew", "double,outside,deaf,forced,anew"),
        "static,outside,one-way",
    )
)
"""The count is prime, so that a seed's engine doesn't determine its cluster size."""
DECLARED_ENGINES = tuple(
    f"{ROLLING}:static,declared{options}"
    for options in ("", ",outside", ",outside,deaf", ",outside,older", ",deaf")
)
SHAPES_AND_ANSWERS = (
    *(f"{ROLLING}:static,declared,outside,{answers}" for answers in ("wide", "lone", "early")),
    *(
        f"{ROLLING}:{shape},declared{options}"
        for shape in POOLS
        for options in ("", ",outside", ",outside,wide", ",outside,lone")
    ),
    f"{ROLLING}:pool,declared,outside,early",
    f"{ROLLING}:pool-beside,declared,outside,older",
)
"""Declared servers in each layout, and with each kind of misleading readiness check."""
BREAKER, UPDATE, REVERT, CHECKS, CLOSED = "breaker", "update", "revert", "checks", "closed"
TWINS, RETIRE, DRAIN = "twins", "retire", "drain"
NO_TABLE = "outage:dynamodb"
HANG, CUT, FLAKY, LATE = _OF_SICK_DAYS = ("hang", "cut", "flaky", "late")
KINDS = (*BAD, BREAKER, UPDATE, REVERT, TWINS, RETIRE, DRAIN, CHECKS, CLOSED, NO_TABLE)
KINDS += (*_OF_SICK_DAYS, *everyday.SETUPS, *everyday.DEEDS, incidents.UNREACHABLE)
"""The kinds that rolling scenarios add to ``tests/crash/faults.py``, written ``kind@AT+SECONDS#N``.

- ``bad:crashes``, ``bad:joins``, ``bad:alarm``, ``bad:check``: new-version tasks that start after
  AT crash, never join, trigger the alarm, or fail the custom check.
- ``bad:voter``, ``bad:hangs``: those tasks crash or hang SECONDS after they become voters.
- ``update``: another tool deploys a third revision.
- ``twins``: like ``update``, but with ECS's default percentages.
- ``revert``: another tool deploys the initial revision again.
- ``retire``: AWS announces that it will stop all current tasks in SECONDS.
- ``drain``: the instances of N voters are drained, and terminated after SECONDS.
- ``hang``: N old voters stop responding for good, even if that loses the quorum.
- ``cut``: N old voters are partitioned from their peers, but still respond to the guard. The first
  voter is never affected.
- ``flaky``: from AT on, 2% of the nodes' responses are lost. N is the random seed.
- ``late``: the first deployment starts at AT.
- ``breaker``: ECS's circuit breaker is enabled, with rollback.
- ``checks``: a custom check is configured.
- ``closed``: a deployment freeze, in whole minutes.

``everyday`` and ``incidents`` describe the remaining kinds.
"""
LOST_REPLIES = 0.02
TAG_OF_IMAGE = "stable"
APART_SECONDS = 4.0
"""The delay between another tool's updates of two services."""
READABLE_SECONDS = 2.0
"""The delay before a line written to CloudWatch Logs can be read."""
AUTOMATIC = Capabilities("joining", 0, True, True, automatic_promotion=True)
_SPECS, _POLLS = FUNCTIONS_OF[ROLLING], ("PollDeployment", "PollRollback", "Repair")


def own_faults(seed: int, begin: float, end: float, *, may_end_holds: bool) -> Schedule:
    """Generate a seed's rolling-specific faults. Nodes are replaced from ``begin`` to ``end``.

    AWS maintenance is only added with ``may_end_holds``, because a guard that may not end a hold
    can't protect the cluster from it.
    """
    rng = random.Random(f"{ROLLING} {seed}")
    at = round(rng.uniform(begin, end), 1)
    bad = [Fault(rng.choice(BAD), rng.choice((0, at)))] if rng.random() < 0.4 else []
    breaker = [Fault(BREAKER, 0)] if bad and rng.random() < 0.3 else []
    later = Fault(rng.choice((UPDATE, REVERT)), round(rng.uniform(begin, end + 60), 1))
    others = [later] if rng.random() < 0.3 else []
    kinds = {fault.kind for fault in bad}
    if kinds & {CRASHES_AS_VOTER, HANGS_AS_VOTER}:  # every task of the version, within the bake
        bad = [Fault(bad[0].kind, 0, rng.choice((1, 8, 25, 60, 180, 280)))]
    checks = FAILS_CHECK in kinds or rng.random() < 0.2
    # A freeze of hours costs as much as twenty other runs.
    freeze = Fault(CLOSED, rng.choice((0, 60, 360)), *rng.choices((60, 900, 4 * 3600), (9, 9, 2)))
    gates = [Fault(CHECKS, 0)] * checks + [freeze] * (rng.random() < 0.15)
    when = round(rng.uniform(0, end + 60), 1)
    maintenance = rng.choice((Fault(RETIRE, when, 3 * 3600), Fault(DRAIN, when, 3 * 3600, 2)))
    # AWS gives days, not three hours. A freeze of hours would not last for those.
    others += [maintenance] * (rng.random() < 0.05 and may_end_holds and freeze.seconds < 3600)
    table_outage = Fault(NO_TABLE, round(rng.uniform(0, end + 60), 1), rng.choice((20, 200, 1800)))
    others += [table_outage] * (rng.random() < 0.15)
    return (*bad, *breaker, *others, *gates)


class RollingDeeds(Deeds):
    """Injects the timed faults in ``KINDS``.

    ``struck``: the times at which a voter was lost or stopped responding.
    ``deadlines``: for each service, the time from which AWS may stop its tasks.
    """

    _world: RollingWorld
    _service: Scheduler

    def __init__(self, world: RollingWorld) -> None:
        super().__init__(world)
        self.struck: list[float] = []
        self.deadlines: dict[str, float] = {}
        self.reverted = False
        """Whether the schedule has let the team or ECS roll back."""
        self.new_node_was_unreachable = False

    def do(self, fault: Fault) -> None:
        """Inject the fault now."""
        world, service = self._world, self._service
        self.reverted |= fault.kind in (REVERT, BREAKER, "stop:deployment")
        if fault.kind in (*everyday.SETUPS, *everyday.DEEDS):
            self._do_everyday(fault)
        elif fault.kind in BAD:
            service.bad |= dict.fromkeys(world.bad_versions, fault.kind)
            service.votes_for = fault.seconds
        elif fault.kind == BREAKER:
            service.breaker = True
        elif fault.kind in (UPDATE, TWINS, REVERT):
            revision = world.revert() if fault.kind == REVERT else world.register(fault.kind)
            world.update_all(revision, (100, 200) if fault.kind == TWINS else None)
        elif fault.kind == RETIRE:
            self._retire(service.staying, fault.seconds)
        elif fault.kind == DRAIN:
            for task in self._shifted(world.watcher.voting())[: fault.which]:
                self._drain(task, fault.seconds)
        elif fault.kind in (HANG, CUT):
            self._sicken(fault)
        elif fault.kind == incidents.UNREACHABLE:
            self._make_unreachable(fault)
        elif fault.kind == FLAKY:
            world.dice = random.Random(fault.which)
        elif fault.kind == "stop:deployment":
            for name in service.counts:
                service.roll_back(name)
        elif not (fault.kind == "few" and service.shape.per_node):
            before = world.watcher.voting()
            super().do(fault)
            self._note_losses(before)

    def _do_everyday(self, fault: Fault) -> None:
        service, watcher = self._service, self._world.watcher
        if fault.kind == everyday.SECRET:
            service.of_moment = everyday.OF_A_SECRET[fault.which]
            service.votes_for = service.votes_for or 60
            self._hub.after(fault.seconds, lambda: setattr(service, "of_moment", ""))
        elif fault.kind == everyday.NOTICE:
            self._retire(service.staying, everyday.WEEK)
        elif fault.kind == everyday.ZONE and (voting := watcher.voting()):
            task = voting[fault.which % len(voting)]
            service.no_room.add(task.set.group)
            self._hub.after(fault.seconds, lambda: (service.no_room.clear(), service.sweep()))
            if watcher.tolerates({task.address}):
                service.end(task, LOST)
                self._note_losses(voting)

    def _note_losses(self, before: list[Task]) -> None:
        watcher = self._world.watcher
        lost = [task for task in before if task not in watcher.voting()]
        self.struck += [self._hub.now] * len(lost)
        watcher.failures += lost

    def _shifted(self, tasks: list[Task]) -> list[Task]:
        shift = self._world.setup.get(incidents.SHIFT)
        first = shift.which if shift else 0
        return tasks[first:] + tasks[:first]

    def _sicken(self, fault: Fault) -> None:
        """Inject a ``hang`` or ``cut`` fault."""
        service, before = self._service, self._world.watcher.voting()
        old = self._shifted([task for task in before if task.set.made < BEGAN])
        for task in old[fault.kind == CUT :][: fault.which]:
            node = self._cluster.at(task.address)
            node.up, node.cut = False, fault.kind == CUT
        service.touch()
        self._note_losses(before)

    def _make_unreachable(self, fault: Fault) -> None:
        cluster, unreachable = self._cluster, self._world.unreachable
        healthy = [node for node in cluster.voters() if node.up]
        healthy.sort(key=lambda node: node.raft_id != cluster.leader)
        if healthy:
            address = healthy[fault.which % len(healthy)].address
            unreachable.add(address)
            self.new_node_was_unreachable |= any(
                task.address == address and task.set.made >= BEGAN for task in self._service.tasks
            )
            self._hub.after(fault.seconds, lambda: unreachable.discard(address))

    def _retire(self, tasks: list[Task], seconds: float) -> None:
        """Announce a retirement. AWS Health delivery is durable, so ``deaf`` doesn't affect it."""
        date, names = self._hub.now + seconds, sorted({task.set.group for task in tasks})
        self.deadlines |= dict.fromkeys(names, date)
        named = [f"{SERVICE.cluster}|{name}" for name in names]
        self._world.functions.send("Reconcile", retirement(named, date))
        self._hub.after(seconds, lambda: [self._service.evict(task, RETIRED) for task in tasks])

    def _drain(self, task: Task, seconds: float) -> None:
        self.deadlines[task.set.group], self._service.on_ec2 = self._hub.now, True
        self._service.evict(task, DRAINED)
        self._world.event("ECS Container Instance State Change")
        self._hub.after(seconds, lambda: self._service.end(task, LOST))

    def _deployment(self) -> str:
        first = self._world.first
        return derive_record_id(first.arn) if first.status == "RUNNING" else ""


class RollingWorld(World):
    """One scenario. The module docstring explains ``engine``.

    ``new``: the first deployment's revision.
    ``setup``: the schedule's scenario options, by kind.
    ``updates``: the calling function and the service for each ``UpdateService`` call.
    """

    aws_kind, watcher_kind, deeds_kind = RollingAws, RollingWatcher, RollingDeeds
    service: Scheduler
    watcher: RollingWatcher
    deeds: RollingDeeds

    def __init__(self, schedule: Schedule = (), size: int = 3, *, engine: str, **more: Any) -> None:
        shape, *options = (engine.partition(":")[2] or next(iter(SHAPES))).split(",")
        self._shape = (SHAPES | JOINING | POOLS)[shape]
        self.deploys_itself, self.is_deaf = "outside" not in options, "deaf" in options
        self._how, self._updating = options, 0
        self.setup = {fault.kind: fault for fault in schedule if fault.kind in everyday.SETUPS}
        self.has_given_up = False
        """Whether the team's script has timed out."""
        self._script: Iterator[float] | None = None
        self.dice: random.Random | None = None
        self.unreachable: set[str] = set()
        """The addresses of the healthy tasks that don't respond to the guard's polls."""
        closed = (fault for fault in schedule if fault.kind == CLOSED)
        self.freezes = [
            (BEGAN + freeze.at, BEGAN + freeze.at + freeze.seconds) for freeze in closed
        ]
        self.updates: list[tuple[str, str]] = []
        self.new = OLD if {"same", "forced"} & {*options} else f"{DEFINITION}12"
        self.is_tagged = bool({"tagged", "forced"} & {*options})
        super().__init__(schedule, size, engine=ROLLING, **more)
        self.service.deployed = lambda deployment, state: self.event("ECS Deployment State Change")
        self.calls.authorize = self._authorize
        source = self.aws.source
        self.service.resolve, self.service.deleted = source.version, source.deleted
        self.service.keeps_tasks, self.service.converts = (
            "anew" not in options,
            "one-way" in options,
        )
        if self.is_tagged:
            source.revisions[OLD] = f"{REPOSITORY}:{TAG_OF_IMAGE}"
            self.service.digests = dict.fromkeys(self.service.made, DIGEST)
        self.service.renews = "stingy" not in options and everyday.EXPIRE not in self.setup
        self.service.revives = everyday.REVIVE in self.setup
        if leader := self.setup.get(incidents.LEADER):
            self.cluster.leader = self.cluster.voters()[leader.which].raft_id
        if decayed := self.setup.get(incidents.DECAYED):
            self.service.bad[DIGEST] = incidents.OLD_VERSION_FLAWS[decayed.which]
            self.service.votes_for = decayed.seconds
        if pace := self.setup.get(everyday.PACE):
            self._shortcuts = {**self._shortcuts, **everyday.paced(pace.seconds)}
        if saves := self.setup.get(everyday.SAVE):
            self.bucket = everyday.Bucket(self, BEGAN + saves.seconds)
            self._shortcuts = {
                **self._shortcuts,
                "quorumshift.wiring.backups.BackupWiring.bucket": self.bucket,
                "quorumshift.servers.etcd.client.EtcdSnapshots.snapshot": self.bucket.snapshot,
            }
        self.service.flawed = self.watcher.flaw_strikes
        if self._shape.joins and not self._shape.pooled:
            self.raft.dialect = AUTOMATIC
            self.raft.admit = lambda address, via: None
            self._shortcuts = {**self._shortcuts, "quorumshift.wiring.Wiring.dialect": AUTOMATIC}
        self.server = Server(self, options) if "declared" in options else None
        if self.server:
            self.raft.drain, self.raft.done = self.server.drain, self.server.done
            self._shortcuts = {**self._shortcuts, **IN_TURN}
        self.machines.variants = {DEPLOY: "guard", HANDOVER: "repair"}
        self.functions.timeouts = TIMEOUT | {name: _SPECS[name].timeout_seconds for name in _POLLS}
        if self.settings.observe_only:  # `install` ends with this call, and locks nothing
            self.hub.after(0, lambda: self.functions.send("Keep", {}))
            return
        until = BEGAN + self.settings.policy.lock_minutes * 60
        for task in self.service.tasks:
            task.tags[build_timestamped_key(TAG, BEGAN)] = LockRecord(until).text()
            self.service.lock(task, until)
        item = {"id": {"S": "state"}, "serial": {"N": "1"}}
        installed = json.dumps(to_json(self._installed()))
        self.aws.tables.items["state"] = item | {"value": {"S": installed}}

    def _installed(self) -> GuardState:
        """Return the state that ``install`` stores. A test may still change the revision's
        image."""
        names = [*self.service.counts]
        state = GuardState(good=dict.fromkeys(names, Version(OLD)))
        if everyday.EARLIER in self.setup and not self.is_tagged:
            earlier = EarlierVersion(dict.fromkeys(names, Version(self.register(FIRST))))
            state = replace(state, earlier=(earlier,))
        if self.setup:  # these scenarios may lose a task before the guard's first poll
            setup = ServiceState(self.aws._described(names[0])).setup_json
            version = Version(
                OLD, (Image("app", "", DIGEST),), setup_fingerprint=fingerprint(setup)
            )
            good = {
                name: replace(version, deployment=self.service.primaries[name].id) for name in names
            }
            state = replace(state, good=good, setups={version.setup_fingerprint: setup})
        return state

    def _make_service(self) -> Scheduler:
        return Scheduler(self.hub, self.cluster, self.size, OLD, self._shape)

    def _make_settings(self, engine: str) -> Settings:
        checked = any(fault.kind in (CHECKS, FAILS_CHECK) for fault in self.schedule)
        declaration = replace(DECLARATION, empty_disk=self._shape.pooled)
        declared = {"dialect": "declared", "raft_options": declaration}
        policy = Policy(
            lock_minutes=60 if everyday.EXPIRE in self.setup else MAX_PROTECTION_MINUTES
        )
        if everyday.STEADY in self.setup:
            policy = replace(policy, stabilisation_seconds=60)
        return replace(
            SERVICE,
            **(declared if "declared" in self._how else {}),
            checks=(OwnCheck("ready", "/ready"),) * checked,
            freezes="; ".join(" - ".join(map(_format_minute, freeze)) for freeze in self.freezes),
            engine=engine,
            deployment_config=ROLLING,
            services=tuple(self.service.counts) if self._shape.per_node else (),
            membership=STATIC if self._shape.static or self._shape.pooled else MANAGED,
            pooled=self._shape.pooled,
            watched_alarms=[ALARM],
            policy=policy,
            snapshots="snapshots" * (everyday.SAVE in self.setup),
            node_bake_seconds=0 if "unbaked" in self._how else SERVICE.node_bake_seconds,
            roll_back_others=None if "older" in self._how else "hold" not in self._how,
            replace_due_nodes="passive" not in self._how,
            observe_only="observes" in self._how or None,
            may_scale_to_zero="sleeps" in self._how,
            approve=("before-traffic",) * ("asks" in self._how),
            irreversible="one-way" in self._how,
            listener="",
            test_url="",
        )

    @property
    def first(self) -> Execution:
        """The first ``deploy`` execution, or a placeholder if none has started."""
        executions = (
            execution for execution in self.machines.all.values() if execution.machine == DEPLOY
        )
        return next(executions, Execution(DEPLOY, FIRST, "", BEGAN, "NONE"))

    @property
    def bad_versions(self) -> list[str]:
        """The revisions, digests or security groups that a ``bad:`` fault applies to."""
        if everyday.REGROUP in self.setup:
            return [OTHER_GROUP]
        if incidents.VALUES in self.setup:
            return [f"{DIGEST}+{incidents.OTHER_VALUE}"]
        if self.is_tagged or self.setup:
            return [_digest(FIRST)]
        return [self.new] * (self.new != OLD)

    @property
    def is_flaky(self) -> bool:
        """Whether some of the nodes' responses are being lost."""
        return self.dice is not None

    def faults_left(self) -> bool:
        """Whether a fault or a service update is still pending or in effect."""
        return bool(self._updating or self._script) or super().faults_left()

    # Starting deployments

    def begin(self, name: str, request: dict[str, Any]) -> None:
        """Start a deployment with the request ``request``. A ``late`` fault delays the first
        one."""
        delay = max((fault.at for fault in self.schedule if fault.kind == LATE), default=0)
        if name == FIRST and delay:
            self.hub.after(delay, lambda: self._deploy(name, request))
        else:
            self._deploy(name, request)

    def _deploy(self, name: str, given: dict[str, Any]) -> None:
        """Deploy an image whose digest is derived from ``name``."""
        same = name == FIRST and "same" in self._how
        if name == FIRST and not self.deploys_itself:
            self.deploy_as_team()
        else:
            image = {} if same or "source" in given else {"image": _digest(name)}
            self.machines.start(DEPLOY, name, json.dumps({**image, **given}))

    def deploy_as_team(self) -> None:
        """Start the scenario's first deployment with the team's own tool."""
        setup, service = self.setup, self.service
        if everyday.IDLE in setup:
            return
        same = "same" in self._how or setup.keys() & {everyday.RESTART, everyday.REGROUP}
        if values := setup.get(incidents.VALUES):
            revisions = {
                name: self.edit(incidents.GOOD_VALUE if n < values.which else incidents.OTHER_VALUE)
                for n, name in enumerate(service.counts)
            }
        else:
            revisions = dict.fromkeys(service.counts, OLD if same else self.register(FIRST))
        group = OTHER_GROUP if everyday.REGROUP in setup else FIRST_GROUP
        if not (chain := setup.get(everyday.CHAIN)):
            self.update_all(revisions, security_group=group)
            return

        def update(name: str) -> None:
            service.update(name, revisions[name] or service.primaries[name].revision, group)

        self._script = everyday.in_turn(self, update, chain)
        self._run_script()

    def _run_script(self) -> None:
        if self._script and (seconds := next(self._script, None)) is not None:
            self.hub.after(seconds, self._run_script)
        else:
            self._script = None

    def register(self, name: str) -> str:
        """Push an image, and return the ARN of the revision that deploys it."""
        source = self.aws.source
        source.tags[TAG_OF_IMAGE] = _digest(name)
        if "forced" in self._how:
            return ""
        image = source.revisions[OLD] if self.is_tagged else f"{REPOSITORY}@{_digest(name)}"
        containers = [{"image": image}]
        response = self.aws.source.ecs["register_task_definition"](containerDefinitions=containers)
        return str(response["taskDefinition"]["taskDefinitionArn"])

    def edit(self, value: str) -> str:
        """Register the first image with this value of a variable, and return the revision."""
        source = self.aws.source
        container = {
            "image": source.revisions[OLD],
            "environment": [{"name": "HEAP", "value": value}],
        }
        response = source.ecs["register_task_definition"](containerDefinitions=[container])
        return str(response["taskDefinition"]["taskDefinitionArn"])

    def revert(self) -> str:
        """Give the first image its tag again, and return the revision that deploys it."""
        self.aws.source.tags[TAG_OF_IMAGE] = DIGEST
        return "" if "forced" in self._how else OLD

    def image_of(self, revision: str) -> str:
        """The image of a revision (its ARN)."""
        response = self.aws.source.ecs["describe_task_definition"](taskDefinition=revision)
        return str(response["taskDefinition"]["containerDefinitions"][0]["image"])

    def update_all(
        self,
        revision: str | dict[str, str],
        percent: tuple[int, int] | None = None,
        security_group: str = FIRST_GROUP,
    ) -> None:
        """Deploy a revision to every service, a few seconds apart, as another tool would.

        An empty revision forces a new deployment of the current one. Any running ``chain`` script
        is cancelled.
        """
        self._script = None

        def update(name: str) -> None:
            self._updating -= 1
            self.service.percent[name] = percent or self.service.percent[name]
            own = revision if isinstance(revision, str) else revision[name]
            self.service.update(name, own or self.service.primaries[name].revision, security_group)

        for number, name in enumerate(self.service.counts):
            self._updating += 1
            self.hub.after(number * APART_SECONDS, functools.partial(update, name))

    # Events and responses from AWS

    def event(self, kind: str) -> None:
        """Have ECS send an event of this type."""
        if not self.is_deaf:
            event = {"source": "aws.ecs", "detail-type": kind}
            self.hub.after(1, lambda: self.functions.send("Reconcile", event))

    def _answer_check(self, url: str) -> int:
        for task in self.service.tasks:
            if task.running and task.address == urlsplit(url).hostname:
                fails = self.service.flaws.get(task) == FAILS_CHECK
                self.watcher.was_checked(task, passed=not fails)
                return 500 if fails else 200
        return 0

    def _task_changed(self, task: Task, status: str) -> None:
        self.event("ECS Task State Change")
        service = self.service
        if service.flaws.get(task) == ALARMS:
            fires = any(service.flaws.get(other) == ALARMS for other in service.tasks)
            (self.aws.alarms.add if fires else self.aws.alarms.discard)(ALARM)
            service.touch()

    def _execution_changed(self, execution: Execution) -> None:
        if not self.is_deaf and (execution.machine == DEPLOY or execution.status == "SUCCEEDED"):
            self.functions.send("Reconcile", status_changed(execution))

    # Raft

    def _wrapped(self, raft: Any) -> Any:
        raft = Nodes(self.server, raft) if self.server else raft
        return registry.engine(ROLLING).raft(self, raft)  # it reads only the settings

    def _observe(self, addresses: Sequence[str]) -> RaftView:
        view = self._query_nodes(addresses)
        if incidents.ANONYMOUS not in self.setup or self.server:
            return view
        responding = {report.raft_id for report in view.reports.values()}
        reports = {
            address: report if report.leader in responding else replace(report, leader=None)
            for address, report in view.reports.items()
        }
        return replace(view, reports=reports)

    def _query_nodes(self, addresses: Sequence[str]) -> RaftView:
        """Observe the nodes. Static members are listed by DNS name, and respond at that name
        too."""
        lost = {address for address in addresses if self.dice and self.dice.random() < LOST_REPLIES}
        addresses = [address for address in addresses if address not in lost | self.unreachable]
        if not self._shape.static:
            return super()._observe(addresses)
        nodes = self.service.nodes
        ips = {f"{name}.sample.local": node.address for name, node in nodes.items()}
        names = {node.raft_id: f"{name}.sample.local" for name, node in nodes.items()}
        addresses = [address for address in addresses if ips.get(address) not in self.unreachable]
        view = self.raft.observe([ips.get(address, address) for address in addresses])
        reports = {address: view.reports.get(ips.get(address, address)) for address in addresses}
        return replace(
            view,
            members=tuple(
                replace(member, address=names[member.raft_id]) for member in view.members
            ),
            reports={address: report for address, report in reports.items() if report},
        )

    def _step(self, operation: str, whom: str, do: Callable[[], Any], sent: int = 0) -> Any:
        if self._shape.static and operation in ("admit", "promote", "remove"):
            self.watcher.say("static", f"{operation} {whom} changed a static membership")
        self.watcher.before_step()
        return super()._step(operation, whom, do, sent)

    def _authorize(self, call: Call) -> None:
        if action := roles.lacking(self.settings, call.by, call.api, call.operation):
            self.watcher.say("denied", f"{call.by} may not call {action}")
            raise make_client_error("AccessDeniedException")

    def _call(self, api: str, operation: str, arguments: Any) -> Any:
        if api == "probe":
            return self._answer_check(arguments)
        if operation == "put_log_events":
            self.hub.after(
                READABLE_SECONDS, functools.partial(super()._call, api, operation, arguments)
            )
            return {}
        if operation == "update_service":
            caller = next(
                call.by for call in reversed(self.calls.made) if call.operation == operation
            )
            self.updates.append((caller, arguments["service"]))
        return super()._call(api, operation, arguments)

    def _is_over(self) -> bool:
        return self.watcher.is_lost or super()._is_over()

    def _judge(self) -> Iterator[Wrong]:
        return iter(()) if self.watcher.is_lost else judge(self)

    def _ran(self) -> Ran:
        return replace(super()._ran(), forced=self.watcher.forced or self.watcher.ignored_alarm)


def _format_minute(at: float) -> str:
    return f"{datetime.fromtimestamp(at, UTC):%Y-%m-%d %H:%M}"


def _digest(name: str) -> str:
    return f"sha256:{hashlib.sha256(name.encode()).hexdigest()}"
