"""The messages that a decision can ask for. ``views.messages`` words them."""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import TYPE_CHECKING

from quorumshift.domain.cluster.state import LostQuorum
from quorumshift.domain.deployment.approval import ApprovalPoint
from quorumshift.domain.messages.headlines import Headline
from quorumshift.domain.recovery.gaps import ProtectionGap
from quorumshift.guard.model.actions import Action
from quorumshift.guard.model.alerts import AlertKind
from quorumshift.guard.model.state import Watch
from quorumshift.guard.model.unlocking import Unlock

if TYPE_CHECKING:
    from quorumshift.domain.messages.notice import Notification


@dataclass(frozen=True, slots=True)
class Notify(Action):
    """``once``: it is left out if a message with this cause was sent."""

    name = "message"
    once: str = field(default="", kw_only=True)
    can_wait: bool = field(default=False, kw_only=True)
    """It is only a warning, although its kind is critical."""


@dataclass(frozen=True, slots=True)
class Publish(Action):
    """A message that is already worded."""

    name = Notify.name
    notification: Notification
    can_wait: bool = False
    """See ``Notify``."""


@dataclass(frozen=True, slots=True)
class ResolveAlert(Notify):
    """The all-clear of a trouble that was first reported at ``since``. ``advice``: what is still to
    do about the nodes."""

    kind: AlertKind
    since: float
    advice: str = ""


@dataclass(frozen=True, slots=True)
class Waits(Notify):
    """A deployment waits. ``pause``: for this approval."""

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
    """The daily snapshot has failed."""

    cause: str


@dataclass(frozen=True, slots=True)
class FailedLate(Notify):
    """A voter has failed during the watch. ``advice``: for the case that there is no way back."""

    watch: Watch
    text: str
    advice: str


@dataclass(frozen=True, slots=True)
class DeploymentSeen(Notify):
    """What a guard that only observes has seen of a deployment."""

    text: str
    lost_quorum: bool | None
    """``None``: it may have."""
    advice: str = ""


@dataclass(frozen=True, slots=True)
class NodesDue(Notify):
    """AWS is going to stop nodes, and they cannot be replaced now."""

    text: str
