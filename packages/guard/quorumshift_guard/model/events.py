"""The events that can happen to a deployment. ``decisions.change`` applies them to the state."""

from collections.abc import Mapping
from dataclasses import dataclass, field

from quorumshift.domain.handover.cluster_analysis import ClusterAnalysis
from quorumshift.domain.request.request import Request
from quorumshift.domain.rules import ReplacementReason, Rule
from quorumshift.domain.unlock import Unlock
from quorumshift.domain.upgrades import IrreversibleUpgrades, Release
from quorumshift_guard.model.services import EcsDeploymentRef, Services, may_have_twins
from quorumshift_guard.model.state import GuardState


@dataclass(frozen=True, slots=True)
class Requested:
    """An execution is ready to deploy, or to follow what ECS deploys."""

    execution: str
    """The execution's ARN."""
    request: Request
    revision: str
    """The ARN of the revision for the first service."""
    automatic: bool = False
    """Whether the reconciler started the execution, rather than an operator."""
    irreversible: bool = False
    """Whether the request is marked as irreversible, and is known to change something."""
    unguardable_reason: str = ""
    due: Mapping[str, ReplacementReason] = field(default_factory=dict)
    firing_alarms: tuple[str, ...] = ()
    firing_since: Mapping[str, float] = field(default_factory=dict)
    """Alarm → when it began to fire, as far as that is known."""
    lacks_snapshot: str = ""


@dataclass(frozen=True, slots=True)
class AtRest:
    """The cluster was observed while no execution follows a deployment."""

    analysis: ClusterAnalysis
    steady: bool = False
    """Whether all voters are healthy, and are the same tasks as ten minutes ago."""


@dataclass(frozen=True, slots=True)
class WatchEnded:
    """The watch after a deployment has made all its observations, or a restore makes it moot."""


@dataclass(frozen=True, slots=True)
class Unlocked:
    """The operator has unlocked nodes, or has ended an unlock."""

    unlock: Unlock


@dataclass(frozen=True, slots=True)
class DeploymentEvent:
    """An event that is ignored unless ``deployment`` is the ID of the newest deployment."""

    deployment: str


@dataclass(frozen=True, slots=True)
class Updated(DeploymentEvent):
    """ECS has accepted the guard's UpdateService calls. ``back`` is true for a rollback."""

    targets: Mapping[str, EcsDeploymentRef]
    back: bool = False
    omitted: Mapping[str, tuple[str, ...]] = field(default_factory=dict)
    """The settings of each service that a rollback had to leave as they were."""


@dataclass(frozen=True, slots=True)
class Observed(DeploymentEvent):
    """The execution has read the services. ``shown`` holds the targets that ECS has previously
    listed as primary."""

    shown: Mapping[str, EcsDeploymentRef] = field(default_factory=dict)
    unguardable_reason: str = ""
    """Why a service that was updated late cannot be deployed one node at a time."""
    old_version_is_down: bool = False


@dataclass(frozen=True, slots=True)
class Completed(DeploymentEvent):
    """Every node is replaced and healthy. ``baked`` identifies what has passed a bake."""

    baked: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True)
class FailureDetected(DeploymentEvent):
    """The deployment must not continue. ``urgent`` means that a hold wouldn't last."""

    why: str
    urgent: bool = False
    of_cluster: bool = False
    """The evidence is about the whole cluster, and not about a new task."""
    blameless: bool = False
    """The version isn't known to be bad, but the guard can't assess it or keep holding it."""


@dataclass(frozen=True, slots=True)
class Expiring(DeploymentEvent):
    """ECS refuses to renew the locks that protect the old tasks."""

    why: str


@dataclass(frozen=True, slots=True)
class SnapshotTried(DeploymentEvent):
    """The snapshot that the deployment needs was retried. ``error`` is empty on success."""

    error: str


@dataclass(frozen=True, slots=True)
class SnapshotOutdated(DeploymentEvent):
    """The first replacement is delayed, so a new snapshot is needed before it begins."""


@dataclass(frozen=True, slots=True)
class Stuck(DeploymentEvent):
    """The deployment can neither continue nor roll back; if ``frozen``, until a freeze ends."""

    why: str
    frozen: bool = False
    overdue: bool = False
    """The deployment timed out or lost its execution, but its version hasn't failed."""


@dataclass(frozen=True, slots=True)
class Stopped(DeploymentEvent):
    """The operator wants a rollback; if ``preempted``, to make way for another deployment."""

    preempted: bool = False


@dataclass(frozen=True, slots=True)
class Straggling(DeploymentEvent):
    """During a rollback, some services are still deploying a version other than the good one."""


@dataclass(frozen=True, slots=True)
class Orphaned(DeploymentEvent):
    """The execution has ended, but its deployment is still open.

    ``succeeded``: the execution succeeded, and only failed to store that.
    ``preempted``: another deployment is waiting to take over.
    """

    succeeded: bool = False
    preempted: bool = False
    needs_new_tasks: bool = False
    """A rollback would stop a new voter that has no lock yet."""


@dataclass(frozen=True, slots=True)
class Paused(DeploymentEvent):
    """The operator named in ``by`` has paused the deployment. An empty ``by`` ends the pause."""

    by: str


@dataclass(frozen=True, slots=True)
class Skipping(DeploymentEvent):
    """The operator lets the deployment skip a rule."""

    rule: Rule


Event = Requested | AtRest | WatchEnded | Unlocked | DeploymentEvent


@dataclass(frozen=True, slots=True)
class TransitionContext:
    """The state of the ECS services when an event happens, and the relevant settings."""

    services: Services
    now: float
    static: bool = False
    roll_back_others: bool | None = None
    irreversible_upgrades: IrreversibleUpgrades | None = None
    image_gone: str = ""
    """Why an image of the good version cannot be pulled."""
    bake_seconds: int = 0
    old_release: Release = ()
    """The oldest release that a voter reports, if the nodes were asked."""
    new_release: Release = ()
    """The newest release that an up-to-date task reports."""

    @property
    def has_twins(self) -> bool:
        """Whether a static node may be running twice."""
        return self.static and may_have_twins(self.services)


@dataclass(frozen=True, slots=True)
class Outcome:
    """The state to store after an event, and what to do afterwards."""

    state: GuardState
    rolls_back: bool = False
    """The services must be sent back to the good version."""
    refusal: str = ""
    """Why a request or a stop has changed nothing."""
    withdraws: tuple[str, ...] = ()
    """The services whose deployment ECS must cancel, so that their old tasks are current again."""
