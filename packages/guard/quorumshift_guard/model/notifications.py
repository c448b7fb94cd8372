"""The messages that a decision can request. ``views.messages`` writes their text."""

from dataclasses import dataclass, field
from typing import TYPE_CHECKING

from quorumshift.domain.cluster.state import LostQuorum
from quorumshift.domain.deployment.approval import ApprovalPoint
from quorumshift.domain.messages.headlines import Headline
from quorumshift.domain.reconciler.gaps import ProtectionGap
from quorumshift.domain.unlock import Unlock
from quorumshift_guard.model.actions import Action
from quorumshift_guard.model.alerts import AlertKind
from quorumshift_guard.model.state import Watch

if TYPE_CHECKING:
    from quorumshift.domain.messages.notice import Notification


@dataclass(frozen=True, slots=True)
class Notify(Action):
    """Send a message, unless one was already sent with the deduplication key ``once``."""

    name = "message"
    once: str = field(default="", kw_only=True)
    can_wait: bool = field(default=False, kw_only=True)
    """Whether to downgrade a critical message to a warning."""


@dataclass(frozen=True, slots=True)
class Publish(Action):
    """Send a message whose text is already written."""

    name = Notify.name
    notification: Notification
    can_wait: bool = False
    """Whether to downgrade a critical message to a warning."""
    is_urgent: bool = False
    """Whether to make the message critical, if its kind allows that (``AlertKind.may_page``)."""


@dataclass(frozen=True, slots=True)
class ResolveAlert(Notify):
    """Resolve an alert that opened at ``since``. ``advice`` says what the nodes still need."""

    kind: AlertKind
    since: float
    advice: str = ""


@dataclass(frozen=True, slots=True)
class Waits(Notify):
    """A deployment is waiting. ``pause`` is the approval that it needs, if any."""

    deployment: str
    headline: Headline
    text: str
    pause: ApprovalPoint | None = None


@dataclass(frozen=True, slots=True)
class UnlockChanged(Notify):
    """An unlock has begun or ended."""

    unlock: Unlock
    is_on: bool


@dataclass(frozen=True, slots=True)
class NodesDown(Notify):
    """Too many static nodes are down. ``leaderless``: the quorum is known to be lost."""

    text: str
    leaderless: bool


@dataclass(frozen=True, slots=True)
class QuorumLost(Notify):
    """Managed members have lost their quorum."""

    lost: LostQuorum


@dataclass(frozen=True, slots=True)
class NotGuarded(Notify):
    """The guard has these gaps."""

    gaps: tuple[ProtectionGap, ...]


@dataclass(frozen=True, slots=True)
class HealthChanged(Notify):
    """The cluster tolerates more or fewer failures."""

    text: str
    advice: str
    is_well: bool


@dataclass(frozen=True, slots=True)
class SnapshotMissing(Notify):
    """The scheduled snapshot has failed."""

    cause: str


@dataclass(frozen=True, slots=True)
class FailedLate(Notify):
    """A voter failed soon after a deployment. ``advice`` applies if a rollback wouldn't help."""

    watch: Watch
    text: str
    advice: str


@dataclass(frozen=True, slots=True)
class DeploymentSeen(Notify):
    """The report on a deployment in observe-only mode."""

    text: str
    lost_quorum: bool | None
    """``None`` if the quorum may have been lost, but that isn't certain."""
    advice: str = ""


@dataclass(frozen=True, slots=True)
class NodesDue(Notify):
    """AWS is going to stop nodes, and they cannot be replaced now."""

    text: str
