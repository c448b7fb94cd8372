"""What the guard stores in observe-only mode. Times are epoch seconds."""

from collections.abc import Mapping
from dataclasses import dataclass, field
from enum import StrEnum

from quorumshift.domain.identity import Identity


class Condition(StrEnum):
    """The cluster's health. In an ``OUTAGE``, no quorum is confirmed or two declared nodes are
    out."""

    WELL = "well"
    SICK = "sick"
    OUTAGE = "outage"


@dataclass(frozen=True, slots=True)
class Sample:
    """A summary of one observation. Nodes are named after their services, so names may repeat."""

    at: float
    nodes: int
    """The services' total desired count."""
    down: tuple[str, ...]
    """The nodes that have no ready ECS task, or that report that they aren't serving."""
    unreachable: tuple[str, ...]
    """The nodes whose tasks are ready, but don't respond as members. They may still be serving."""
    quorum: bool | None
    """Whether the cluster has a quorum, or ``None`` if that's unknown."""
    condition: Condition

    @property
    def out(self) -> tuple[str, ...]:
        """The nodes that are down or unreachable."""
        return (*self.down, *self.unreachable)


@dataclass(frozen=True, slots=True)
class Tally:
    """The statistics collected so far about one unguarded deployment."""

    services: tuple[str, ...]
    """The services that were updated, in order."""
    began: float
    first_seen: float
    last: Sample
    worst: Sample
    """The sample with the most nodes down or unreachable."""
    moved_at: float
    """When a service was last updated, or an old task told to stop."""
    busy_at: float = 0.0
    """When the deployment was last seen in progress, or 0 if it never was."""
    lost_seconds: float = 0.0
    """The total time between consecutive observations that both showed no quorum."""
    unsure_seconds: float = 0.0
    """The total time between observations that disagreed or were unsure about the quorum."""
    unseen_seconds: float = 0.0
    """The total time between observations that were too far apart to draw a conclusion."""
    has_timestamps: bool = False
    """ECS's timestamps have shown a node down before the first observation."""
    was_lost: bool = False
    waits: Mapping[str, tuple[str, ...]] = field(default_factory=dict)
    """Service → the nodes that were already out when ECS stopped one of that service's tasks."""
    unbaked: bool = False
    """A second old task was stopped before a bake could have ended."""
    twins: bool = False
    identity: Identity | None = None
    """The cluster's identity at the first observation."""
    failed: tuple[str, ...] = ()
    """The services in which a new task has failed."""


@dataclass(frozen=True, slots=True)
class ObserveOnlyState:
    """Everything that the guard remembers between observations in observe-only mode."""

    condition: Condition
    reported: Condition
    """The condition that the last message reported."""
    deployments: tuple[str, ...] = ()
    """The ids of ECS's primary deployments."""
    outdated: int = 0
    """How many tasks of other deployments still ran."""
    tally: Tally | None = None
    report: str = ""
    """The text of the report on the last deployment."""
    since: float = 0.0
    """When ``condition`` began."""
    reported_at: float = 0.0
    times: int = 0
    """How many consecutive messages have reported the same condition."""
