"""The documents of ``status`` and ``verify``."""

import re
from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from typing import Self

from quorumshift.domain.cluster.health import Decision, Verdict
from quorumshift.domain.cluster.warnings import ClusterWarning
from quorumshift.domain.deployment.progress import Alarm, Deployment
from quorumshift.domain.maintenance.plan import DuePlan
from quorumshift.domain.reconciler.gaps import ProtectionGap
from quorumshift.domain.serialization import INLINE, OPTIONAL, stored_as
from quorumshift.domain.snapshots.retention import SavedSnapshot
from quorumshift.domain.unlock import Unlock
from quorumshift.ports.guard import Hold
from quorumshift.report.model.execution import ExecutionRecord, NodeProgress
from quorumshift.report.model.nodes import NodeRow, get_stable_names


@dataclass(frozen=True, slots=True)
class Advice:
    """What the operator should do now.

    ``text``: what the operator should do now, in words.
    ``command``: the command that follows the advice in ``next``, if there is one.
    """

    text: str = field(metadata=stored_as("next"))
    command: str | None = field(metadata=stored_as("nextCommand"))

    @classmethod
    def of(cls, text: str) -> Self:
        """Recommend the first ``quorumshift`` or ``aws elbv2`` command that is in backticks."""
        match = re.search(r"`((?:quorumshift|aws elbv2) [^`]+)`", text)
        return cls(text, match[1] if match else None)


@dataclass(frozen=True, slots=True, kw_only=True)
class ClusterHealth:
    """One observation of the cluster.

    ``quorum``: whether there is one. ``None`` if that isn't known, as during an election.
    ``tolerance``: how many more voters may fail. ``None`` unless there is known to be a quorum.
    ``verdict``: whether the Raft cluster is healthy. If it's ``None``, see ``trouble``.
    ``tasks``: how many tasks there are, and how many vote, in a sentence.
    ``nodes``: the tasks and the members of the cluster.
    ``gaps``: the problems that leave the quorum unprotected.
    ``error``: why the cluster could not be observed, or empty.
    ``warnings``: only if there are any: the problems that will cause an outage later.
    ``misrouted``: only with blue/green: present if traffic isn't reaching the right tasks.
    ``traffic_unchecked``: only with blue/green: why the listener couldn't be read, if it couldn't.
    ``repair``: the advice for a full database and, with blue/green, for a missing or hung voter or
    a lost quorum. Only if there is any.
    ``no_data``: only if quorumshift bootstraps the cluster, and every task reports being empty.
    """

    quorum: bool | None
    tolerance: int | None
    verdict: Verdict | None = field(metadata=stored_as("cluster"))
    tasks: str
    nodes: tuple[NodeRow, ...] | None
    gaps: tuple[ProtectionGap, ...]
    error: str = field(metadata=stored_as("trouble"))
    warnings: tuple[ClusterWarning, ...] = field(default=(), metadata=OPTIONAL)
    misrouted: ProtectionGap | None = field(default=None, metadata=OPTIONAL)
    traffic_unchecked: str = field(default="", metadata=OPTIONAL)
    repair: str = field(default="", metadata=OPTIONAL)
    no_data: bool = field(default=False, metadata=OPTIONAL)

    @property
    def is_healthy(self) -> bool:
        return self.verdict is not None and self.verdict.decision is Decision.PROCEED

    @property
    def node_names(self) -> Mapping[str, str]:
        return get_stable_names(self.nodes or ())

    def without_quorum(self) -> ClusterHealth:
        return replace(self, quorum=False, tolerance=None)


@dataclass(frozen=True, slots=True)
class Serving:
    """The revision that serves production traffic.

    ``task_definition``: the revision's ARN. With a guard, the newest on a healthy node, or empty.
    ``image``: its image.
    ``users``: where user traffic goes, as measured now. With a guard, which revisions run.
    ``image_tags``: the tags that it has in ECR now, if only a digest names it.
    """

    task_definition: str
    image: str
    users: str
    image_tags: tuple[str, ...]


@dataclass(frozen=True, slots=True)
class ActiveDeployment:
    """The deployment that is in progress or held.

    ``stage``: the last stage that it has begun.
    ``waits``: where it waits for an approval now, or empty.
    """

    details: Deployment = field(metadata=INLINE)
    stage: str | None
    waits: str


@dataclass(frozen=True, slots=True)
class GuardStatus:
    """What only a guard reports.

    ``risk``: only with a guard: the settings that put a deployment at risk, or empty.
    ``hold``: only with a guard: the deployment that is held.
    ``unlock``: only with a guard: the nodes that the operator has unlocked.
    ``paused``: only with a guard: who has paused the deployment and why, or empty.
    """

    risk: str
    hold: Hold | None = None
    unlock: Unlock | None = None
    paused: str = ""


@dataclass(frozen=True, slots=True)
class ObserverStatus:
    """What only a guard in observe-only mode reports.

    ``observed``: only in observe-only mode: the guard's report of the last deployment, or empty.
    ``observing``: only in observe-only mode: the services that are being deployed.
    ``observe_only``: only in observe-only mode, in which nothing is guarded.
    """

    observed: str
    observing: tuple[str, ...]
    observe_only: bool


@dataclass(frozen=True, slots=True)
class SnapshotStatus:
    """The snapshots in a service's bucket."""

    daily: bool
    """Whether snapshots are saved on a schedule, and not only before a deployment."""
    newest: SavedSnapshot | None
    """The newest snapshot, if there is one."""
    age_seconds: int | None
    """The age of the newest snapshot."""
    failure: str
    """Why the scheduled snapshot failed, or empty if it didn't."""
    kept: tuple[SavedSnapshot, ...]
    """The snapshots that don't expire, because the cluster may have lost data after them."""
    interval_seconds: int = 0
    """How often a scheduled snapshot is saved if the data changes."""
    last_test_restore: str | None = None
    """When a backup last passed a deployment's test restore, or empty if none has. It's ``None``
    unless the service deploys your own Raft server blue/green."""


@dataclass(frozen=True, slots=True)
class Backups:
    """``snapshots``: only with a guard or snapshots. ``None`` if they're off or unreadable."""

    snapshots: SnapshotStatus | None


@dataclass(frozen=True, slots=True, kw_only=True)
class Status:
    """The serving revision, the running deployment, and the cluster's health.

    ``service``: its name.
    ``environment``: the installed ``environment.name``, or empty if that's unknown.
    ``address``: only if the stacks created an HTTPS production listener: its URL.
    ``serving``: the revision that serves.
    ``deployment``: the deployment that is in progress.
    ``execution``: the execution that is in progress.
    ``last``: the last execution, if none is in progress.
    ``due``: with a guard, the voters that AWS is going to stop.
    ``missing_image``: only if the serving image is deleted or archived in ECR: its reference.
    ``pending_settings``: only if a stack update left task settings pending: how to apply them.
    ``alerts``: only if no one receives the alerts, or that couldn't be checked: a sentence.
    ``task_logs``: only if the tasks of a service that the stacks created have formed no cluster:
    the last lines of their logs in a terminal, and otherwise the command that prints them.
    ``alarms``: only if there are any: the CloudWatch alarms that watch the service.
    ``alarms_unchecked``: why the alarms couldn't be read, if they couldn't.
    """

    service: str
    environment: str = ""
    address: str = field(default="", metadata=OPTIONAL)
    serving: Serving
    deployment: ActiveDeployment | None
    execution: ExecutionRecord | None
    last: ExecutionRecord | None
    due: DuePlan | None = None
    health: ClusterHealth = field(metadata=INLINE)
    advice: Advice = field(metadata=INLINE)
    guard: GuardStatus | None = field(default=None, metadata=INLINE)
    observer: ObserverStatus | None = field(default=None, metadata=INLINE)
    backups: Backups | None = field(default=None, metadata=INLINE)
    missing_image: str = field(default="", metadata=OPTIONAL)
    pending_settings: str = field(default="", metadata=OPTIONAL)
    alerts: str = field(default="", metadata=OPTIONAL)
    task_logs: tuple[str, ...] = field(default=(), metadata=OPTIONAL)
    alarms: tuple[Alarm, ...] = field(default=(), metadata=OPTIONAL)
    alarms_unchecked: str = field(default="", metadata=OPTIONAL)

    @property
    def firing_alarms(self) -> list[Alarm]:
        return [alarm for alarm in self.alarms if alarm.firing]

    @property
    def hold(self) -> Hold | None:
        return self.guard.hold if self.guard else None

    @property
    def progress(self) -> NodeProgress | None:
        """How many nodes the running execution has replaced, and what it waits for."""
        return self.execution.rolling if self.execution else None


@dataclass(frozen=True, slots=True)
class Verification:
    """Whether the cluster is healthy enough to deploy.

    ``busy``: the ID of the deployment that is in progress, or empty.
    """

    verdict: Verdict = field(metadata=INLINE)
    busy: str
