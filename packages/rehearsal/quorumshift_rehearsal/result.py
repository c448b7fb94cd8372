"""What a rehearsal found. The JSON keys stay; `quorumshift schema rehearse` lists them."""

from __future__ import annotations

from dataclasses import dataclass
from enum import StrEnum
from typing import TYPE_CHECKING

from quorumshift_rehearsal.counting.failures import Overwrites

if TYPE_CHECKING:  # the command line reads results without anything that makes them
    from quorumshift_rehearsal.load import LoadResult
    from quorumshift_rehearsal.observer import ObserverResult
    from quorumshift_rehearsal.players import PlayersResult

INITIATOR = "rehearsal"
"""Who asks for a deployment that the rehearsal starts."""


class Outcome(StrEnum):
    """How the deployment ended. ``SETTLED``: nothing was deployed, and the end was the expected
    one."""

    DEPLOYED = "Deployed"
    ROLLED_BACK = "RolledBack"
    FAILED = "Failed"
    SETTLED = "Settled"


@dataclass(frozen=True, slots=True)
class Requests:
    """What the load saw; times in milliseconds."""

    total: int
    failed: int
    p50_ms: float
    p99_ms: float

    @classmethod
    def of(cls, load: LoadResult) -> Requests:
        """What the load counted."""
        return cls(load.total, load.failed, load.p50_ms, load.p99_ms)


@dataclass(frozen=True, slots=True)
class Writes:
    """Acknowledged writes are read back at the end; without a quorum they are ``unreadable``, and
    nobody knows how many of them are lost. ``longest_stall_ms``: of a single write. ``failed``:
    writes that were not acknowledged."""

    acknowledged: int
    lost: int
    longest_stall_ms: float
    failed: int
    unreadable: int
    measured: bool = True

    @classmethod
    def of(cls, load: LoadResult, measured: bool = True) -> Writes:
        """What the load counted."""
        return cls(
            acknowledged=load.acknowledged,
            lost=load.lost,
            longest_stall_ms=load.longest_stall_ms,
            failed=load.failed_writes,
            unreadable=load.unreadable,
            measured=measured,
        )


@dataclass(frozen=True, slots=True)
class Connections:
    """Open connections of players ``at`` seconds after the first of them came, by version."""

    at: int
    versions: dict[str, int]


@dataclass(frozen=True, slots=True)
class PlayersFound:
    """What the players went through, each on a connection that should stay.

    ``connected``: in the end. ``reconnects``: connections that a player had to replace by another,
    ``broken`` of them because the old one broke, the others because its node told them that it
    ends. ``longest_gap_seconds``: the longest time that a player had none; ``long_gaps``: those of
    more than a second. Acknowledged commands are read back, as writes are; ``commands_refused``
    were answered with a no, ``commands_unanswered`` not at all. ``timeline``: every second.
    """

    connected: int
    reconnects: int
    broken: int
    longest_gap_seconds: float
    long_gaps: int
    commands_acknowledged: int
    commands_refused: int
    commands_unanswered: int
    commands_lost: int
    commands_unreadable: int
    timeline: tuple[Connections, ...] = ()

    @classmethod
    def of(cls, players: PlayersResult) -> PlayersFound:
        """What the players counted."""
        return cls(
            connected=players.connected,
            reconnects=players.reconnects,
            broken=players.broken,
            longest_gap_seconds=players.longest_gap_seconds,
            long_gaps=players.long_gaps,
            commands_acknowledged=players.acknowledged,
            commands_refused=players.nacked,
            commands_unanswered=players.unanswered,
            commands_lost=players.lost,
            commands_unreadable=players.unreadable,
            timeline=tuple(Connections(each.at, each.versions) for each in players.timeline),
        )


@dataclass(frozen=True, slots=True)
class GrpcClient:
    """What an unmodified etcdctl saw. It repeats no write. ``lost``: acknowledged writes that are
    not there in the end. ``events_lost``: those that its watch did not show. ``lease_kept``: the
    key of the lease that it kept alive is still there."""

    acknowledged: int
    failed: int
    lost: int
    events_lost: int
    lease_kept: bool


@dataclass(frozen=True, slots=True)
class Quorum:
    """Seconds in which fewer than a quorum of the voters answered. ``lost_at_end``: it was still
    so when the rehearsal ended."""

    lost_seconds: float
    lost_at_end: bool
    measured: bool = True


@dataclass(frozen=True, slots=True)
class Leader:
    """How often leadership moved, the longest time without a leader, and all of them together."""

    changes: int
    longest_gap_seconds: float
    lost_seconds: float
    measured: bool = True

    @classmethod
    def of(cls, seen: ObserverResult, measured: bool = True) -> Leader:
        """What the observer saw."""
        return cls(seen.leader_changes, seen.longest_gap_seconds, seen.leaderless_seconds, measured)


@dataclass(frozen=True, slots=True)
class Hook:
    """A lifecycle hook's answer and what it rested on."""

    name: str
    verdict: str
    reason: str


@dataclass(frozen=True, slots=True)
class Between:
    """The additional results of a scenario between deployments.

    ``locks``: tasks that ECS protects in the end.
    ``vote_left_seconds``: from what happened to when a vote was last taken from a node; ``None``:
    none was.
    ``settled_seconds``: to when the expected end was seen; ``None``: it never was.
    ``longest_stall_ms``: of a single write that was due from what happened until a second after the
    last vote had left, or until the end if none left.
    """

    scenario: str
    voters_before: int
    voters_after: int
    locks: int
    vote_left_seconds: float | None
    settled_seconds: float | None
    longest_stall_ms: float


@dataclass(frozen=True, slots=True)
class Bake:
    """How long the first new node of a rolling deployment must vote: here, and on AWS."""

    seconds: int
    configured_seconds: int

    def __str__(self) -> str:
        if self.seconds == self.configured_seconds:
            return f"{self.seconds} s"
        return f"{self.seconds} s (shortened from {self.configured_seconds:,} s for the rehearsal)"


@dataclass(frozen=True, slots=True)
class Duration:
    """Real seconds from the command to the result."""

    seconds: float


@dataclass(frozen=True, slots=True)
class Result:
    """The whole result. ``states``: in the order in which they were first entered.
    ``api_calls``: calls of AWS made by the deployment's functions. ``logs``: the run's folder.
    ``service``: the sample that stood in for it, or else its own name; ``contract``: what its nodes
    speak, empty where there is one only. ``players``: ``None`` where the service has none.
    ``initiator``: who asked for the deployment, as the execution's input says. ``between``:
    ``None`` of a deployment. ``report``: the page of the deployment; empty where quorumshift
    deployed nothing. ``busy_percent``: of the machine's processors, meanwhile.

    ``stand_in``: a sample played the service, and nothing of the user's ran. ``program``: what ran,
    in words. ``etcd_version``: of the rehearsal's etcd, if the tasks ran it. With the user's own
    command, ``writes``, ``quorum`` and ``leader`` may have ``measured`` false: their numbers then
    say nothing. ``grpc``: ``None`` unless the launcher ran, and a quorum answers in the end.
    ``overwrites``: ``None`` without writes. ``losses``: what was lost and should not have been, a
    sentence each. ``rate``: the requests a second that were offered. ``bake``: ``None`` unless a
    guarded rolling deployment has one."""

    outcome: Outcome
    cause: str
    version_served: str
    fault: str | None
    nodes: int
    requests: Requests
    writes: Writes
    quorum: Quorum
    leader: Leader
    hooks: tuple[Hook, ...]
    states: tuple[str, ...]
    api_calls: int
    duration: Duration
    logs: str
    service: str = ""
    contract: str = ""
    players: PlayersFound | None = None
    initiator: str = ""
    between: Between | None = None
    report: str = ""
    busy_percent: int = 0
    stand_in: bool = True
    program: str = ""
    etcd_version: str = ""
    grpc: GrpcClient | None = None
    overwrites: Overwrites | None = None
    losses: tuple[str, ...] = ()
    rate: int = 0
    bake: Bake | None = None


def losses(result: Result, *, in_outage: bool = False) -> tuple[str, ...]:
    """What a cluster that keeps its quorum and its promises never loses. ``in_outage``: the quorum
    was lost on purpose, and only the data must outlast that. Pure."""
    hot, grpc, players = result.overwrites or Overwrites(), result.grpc, result.players
    counts: dict[str, float] = {
        "acknowledged writes lost": result.writes.lost,
        "stale reads": hot.stale_reads,
        "lost updates": hot.lost_updates,
        "player commands lost": players.commands_lost if players else 0,
        "etcdctl writes lost": grpc.lost if grpc else 0,
    }
    if not in_outage or result.quorum.lost_at_end:
        counts |= {
            "etcdctl watch events missed": grpc.events_lost if grpc else 0,
            "etcdctl leases expired": int(not grpc.lease_kept) if grpc else 0,
            "seconds without a quorum": result.quorum.lost_seconds,
        }
    found = [f"{what}: {count:,}" for what, count in counts.items() if count]
    return (*found, *hot.examples)
