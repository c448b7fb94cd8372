"""What can happen to a deployment. ``change`` says what follows from each."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field

from quorumshift.domain.handover.cluster_analysis import ClusterAnalysis
from quorumshift.domain.request.request import Request
from quorumshift.domain.rules import ReplacementReason, Rule
from quorumshift.guard.model.services import EcsDeploymentRef, Services, runs_twice
from quorumshift.guard.model.state import GuardState
from quorumshift.guard.model.unlocking import Unlock
from quorumshift.guard.model.versions import IrreversibleUpgrades


@dataclass(frozen=True, slots=True)
class Requested:
    """An execution is ready to deploy, or to follow what ECS deploys."""

    execution: str
    """Its ARN."""
    request: Request
    revision: str
    """ARN of what the first service gets."""
    automatic: bool = False
    """The reconciler has started it, and not the operator."""
    irreversible: bool = False
    """The request says so, and is known to change something."""
    unfit: str = ""
    due: Mapping[str, ReplacementReason] = field(default_factory=dict)
    firing: tuple[str, ...] = ()
    """The alarms that fire now."""
    firing_since: Mapping[str, float] = field(default_factory=dict)
    """Alarm → when it began to fire, as far as that is known."""
    lacks_snapshot: str = ""


@dataclass(frozen=True, slots=True)
class AtRest:
    """The cluster was observed while no execution follows a deployment."""

    facts: ClusterAnalysis
    steady: bool = False
    """All voters are healthy, and the same were ten minutes ago."""


@dataclass(frozen=True, slots=True)
class Unwatched:
    """The watch after a deployment has made all its observations."""


@dataclass(frozen=True, slots=True)
class Unlocked:
    """The operator has unlocked nodes, or has ended that."""

    unlock: Unlock


@dataclass(frozen=True, slots=True)
class OfDeployment:
    """An event that counts only while the deployment with this id is the newest."""

    deployment: str


@dataclass(frozen=True, slots=True)
class Updated(OfDeployment):
    """ECS has accepted our UpdateService for these services, forward or back."""

    targets: Mapping[str, EcsDeploymentRef]
    back: bool = False
    omitted: Mapping[str, tuple[str, ...]] = field(default_factory=dict)
    """The settings of each service that a rollback had to leave as they were."""


@dataclass(frozen=True, slots=True)
class Observed(OfDeployment):
    """Its execution has read the services. ``shown``: the targets that were primary before."""

    shown: Mapping[str, EcsDeploymentRef] = field(default_factory=dict)
    unfit: str = ""
    """Why a service that was updated late cannot be deployed one node at a time."""
    old_version_is_down: bool = False


@dataclass(frozen=True, slots=True)
class Completed(OfDeployment):
    """Every node is replaced, and the cluster is whole. ``baked``: what its bakes have proven."""

    baked: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True)
class FailureDetected(OfDeployment):
    """It must not go on. ``urgent``: a hold would not last."""

    why: str
    urgent: bool = False
    of_cluster: bool = False
    """The evidence is about the whole cluster, and not about a new task."""
    blameless: bool = False
    """There is no evidence: the guard cannot judge the version, or cannot keep holding it."""


@dataclass(frozen=True, slots=True)
class Expiring(OfDeployment):
    """ECS does not renew the locks that keep it from the old tasks."""

    why: str


@dataclass(frozen=True, slots=True)
class SnapshotTried(OfDeployment):
    """The snapshot that it waits for was tried again. ``error``: empty if it is saved."""

    error: str


@dataclass(frozen=True, slots=True)
class SnapshotOutdated(OfDeployment):
    """Its first node waits, so the snapshot must be saved again afterwards."""


@dataclass(frozen=True, slots=True)
class Stuck(OfDeployment):
    """It can go neither on nor back. ``frozen``: only until a freeze ends."""

    why: str
    frozen: bool = False
    overdue: bool = False
    """Nothing speaks against its version."""


@dataclass(frozen=True, slots=True)
class Stopped(OfDeployment):
    """The operator wants it rolled back. ``preempted``: for another deployment."""

    preempted: bool = False


@dataclass(frozen=True, slots=True)
class Straggling(OfDeployment):
    """During its rollback, some services still head for another version than the good one."""


@dataclass(frozen=True, slots=True)
class Orphaned(OfDeployment):
    """Its execution has ended before it. ``succeeded``: it could only not store the end.
    ``preempted``: another deployment waits to take its place."""

    succeeded: bool = False
    preempted: bool = False
    needs_new_tasks: bool = False
    """A rollback would stop a new voter that has no lock yet."""


@dataclass(frozen=True, slots=True)
class Paused(OfDeployment):
    """The operator wants no further node replaced for now. ``by``: who; empty: it may go on."""

    by: str


@dataclass(frozen=True, slots=True)
class Skipping(OfDeployment):
    """The operator lets it pass a rule."""

    rule: Rule


Event = Requested | AtRest | Unwatched | Unlocked | OfDeployment


@dataclass(frozen=True, slots=True)
class TransitionContext:
    """What ECS shows when an event happens, and the keys that matter."""

    services: Services
    now: float
    static: bool = False
    roll_back_others: bool | None = None
    one_way: IrreversibleUpgrades | None = None
    image_gone: str = ""
    """Why an image of the good version cannot be pulled."""
    bake_seconds: int = 0

    @property
    def has_twins(self) -> bool:
        """Whether a static node may be running twice."""
        return self.static and runs_twice(self.services)


@dataclass(frozen=True, slots=True)
class Outcome:
    """What to store, and what to do afterwards."""

    state: GuardState
    rolls_back: bool = False
    """The services must be sent back to the good version."""
    refusal: str = ""
    """Why a request or a stop has changed nothing."""
    withdraws: tuple[str, ...] = ()
    """The services whose deployment ECS must give up, so that their old tasks are current."""
