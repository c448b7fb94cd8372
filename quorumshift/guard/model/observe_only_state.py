"""What a guard that only observes has seen. Times are epoch seconds."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from enum import StrEnum

from quorumshift.guard.model.journals import Identity


class Condition(StrEnum):
    """How the cluster is. ``OUTAGE``: no quorum is confirmed, or two declared nodes are out."""

    WELL = "well"
    SICK = "sick"
    OUTAGE = "outage"


@dataclass(frozen=True, slots=True)
class Sample:
    """One observation in brief. A node is named by its service, so a name may repeat."""

    at: float
    nodes: int
    """How many the services want."""
    down: tuple[str, ...]
    """ECS has no ready task for them, or they say themselves that they do not serve."""
    unreachable: tuple[str, ...]
    """Their tasks are ready, and do not answer as members. They may serve all the same."""
    quorum: bool | None
    """``None``: it is not known whether there is one."""
    condition: Condition

    @property
    def out(self) -> tuple[str, ...]:
        """The nodes that are down or unreachable."""
        return (*self.down, *self.unreachable)


@dataclass(frozen=True, slots=True)
class Tally:
    """What has been seen of one deployment of the team's."""

    services: tuple[str, ...]
    """Those that it has updated, in that order."""
    began: float
    first_seen: float
    last: Sample
    worst: Sample
    """The one with the most nodes out."""
    moved_at: float
    """When a service was last updated, or an old task told to stop."""
    busy_at: float = 0.0
    """When it was last seen unfinished; 0: never."""
    lost_seconds: float = 0.0
    """Between observations that both showed no quorum."""
    unsure_seconds: float = 0.0
    """Between other observations, unless both showed a quorum."""
    unseen_seconds: float = 0.0
    """Between observations that were too far apart to tell."""
    has_timestamps: bool = False
    """ECS's timestamps have shown a node down before the first observation."""
    was_lost: bool = False
    waits: Mapping[str, tuple[str, ...]] = field(default_factory=dict)
    """Service → the nodes that were out when ECS stopped one of its own."""
    unbaked: bool = False
    """A second old task was stopped before a bake could have ended."""
    twins: bool = False
    identity: Identity | None = None
    """Of the cluster at the first observation."""
    failed: tuple[str, ...] = ()
    """The services in which a new task has failed."""


@dataclass(frozen=True, slots=True)
class ObserveOnlyState:
    """All that an observing guard remembers."""

    condition: Condition
    reported: Condition
    """The condition by its last message."""
    deployments: tuple[str, ...] = ()
    """The ids of ECS's primary deployments."""
    outdated: int = 0
    """How many tasks of other deployments still ran."""
    tally: Tally | None = None
    report: str = ""
    """What it has said about the last deployment."""
    since: float = 0.0
    """When ``condition`` began."""
    reported_at: float = 0.0
    times: int = 0
    """How many messages have said ``reported``."""
