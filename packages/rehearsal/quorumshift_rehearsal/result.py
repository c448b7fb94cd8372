"""A rehearsal's result. Its JSON keys are stable, and `quorumshift schema rehearse` lists them."""

from dataclasses import dataclass
from enum import StrEnum
from typing import TYPE_CHECKING

from quorumshift_rehearsal.counting.failures import Failure, Overwrites, Restore

if TYPE_CHECKING:  # so that reading a result doesn't import the code that measures it
    from quorumshift_rehearsal.load import LoadResult
    from quorumshift_rehearsal.observer import ObserverResult
    from quorumshift_rehearsal.players import PlayersResult

INITIATOR = "rehearsal"
"""The initiator that is recorded for a deployment that the rehearsal starts."""


class Outcome(StrEnum):
    """How the deployment ended. ``SETTLED`` means that a scenario between deployments reached its
    expected state."""

    DEPLOYED = "Deployed"
    ROLLED_BACK = "RolledBack"
    FAILED = "Failed"
    SETTLED = "Settled"


@dataclass(frozen=True, slots=True)
class Requests:
    """The load generator's request counts, and their latencies in milliseconds.

    ``sent``: the requests that your own command got, which are ``rehearsal.write`` and
    ``rehearsal.read``, or else a single GET. It's empty if the tasks ran anything else.
    ``errors``: why requests failed.
    """

    total: int
    failed: int
    p50_ms: float
    p99_ms: float
    sent: tuple[str, ...] = ()
    errors: tuple[Failure, ...] = ()

    @classmethod
    def of(cls, load: LoadResult, sent: tuple[str, ...] = ()) -> Requests:
        return cls(load.total, load.failed, load.p50_ms, load.p99_ms, sent, load.errors)


@dataclass(frozen=True, slots=True)
class Writes:
    """The load generator's writes. The acknowledged ones are read back at the end.

    ``longest_stall_ms``: the longest time without an acknowledged write.
    ``failed``: writes that weren't acknowledged.
    ``unreadable``: acknowledged writes that couldn't be read back without a quorum, and may or may
    not be lost.
    """

    acknowledged: int
    lost: int
    longest_stall_ms: float
    failed: int
    unreadable: int
    measured: bool = True

    @classmethod
    def of(cls, load: LoadResult, measured: bool = True) -> Writes:
        """Summarize the load's writes. ``measured`` is false if the load sent only GET requests."""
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
    """The players' open connections by server version, ``at`` seconds after the first player
    connected."""

    at: int
    versions: dict[str, int]


@dataclass(frozen=True, slots=True)
class PlayersFound:
    """The results of the simulated players, who each keep a connection open. Their acknowledged
    commands are read back at the end.

    ``connected``: players who were connected at the end.
    ``reconnects``: connections that a player had to replace.
    ``broken``: reconnects after a dropped connection. The others followed a node's shutdown notice.
    ``longest_gap_seconds``: the longest time that a player was disconnected.
    ``long_gaps``: disconnections of more than a second.
    ``commands_refused``: commands that the server rejected.
    ``commands_unanswered``: commands that got no response.
    ``timeline``: the open connections in each second.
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
        """Convert the report of the players' process to the public result."""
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
            timeline=tuple(Connections(second.at, second.versions) for second in players.timeline),
        )


@dataclass(frozen=True, slots=True)
class GrpcClient:
    """The results of an unmodified etcdctl, which never retries a write.

    ``lost``: acknowledged writes that were missing at the end.
    ``events_lost``: acknowledged writes that its watch didn't report.
    ``lease_kept``: whether the key under the lease that it kept alive still exists.
    """

    acknowledged: int
    failed: int
    lost: int
    events_lost: int
    lease_kept: bool


@dataclass(frozen=True, slots=True)
class Quorum:
    """The time in which fewer than a quorum of the voters responded.

    ``lost_at_end``: whether the quorum was still lost when the rehearsal ended.
    """

    lost_seconds: float
    lost_at_end: bool
    measured: bool = True


@dataclass(frozen=True, slots=True)
class Leader:
    """The number of leader changes, and the longest and total time without a leader."""

    changes: int
    longest_gap_seconds: float
    lost_seconds: float
    measured: bool = True

    @classmethod
    def of(cls, observations: ObserverResult, measured: bool = True) -> Leader:
        """Summarize the observer's results. ``measured`` is false if it couldn't query the
        nodes."""
        return cls(
            observations.leader_changes,
            observations.longest_gap_seconds,
            observations.leaderless_seconds,
            measured,
        )


@dataclass(frozen=True, slots=True)
class Hook:
    """A lifecycle hook's verdict, and the reason for it."""

    name: str
    verdict: str
    reason: str


@dataclass(frozen=True, slots=True)
class Between:
    """The additional results of a scenario between deployments.

    ``locks``: the number of protected tasks at the end.
    ``vote_left_seconds``: the time from the event to the last removal of a voter, or ``None`` if
    none was removed.
    ``settled_seconds``: the time from the event to the expected state, or ``None`` if it wasn't
    reached.
    ``longest_stall_ms``: the longest stall that began from the event until a second after the
    last removal of a voter, or until the end if none was removed.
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
    """The bake time of a rolling deployment's first new node, in the rehearsal and as
    configured."""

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
    """The complete result of a rehearsal. With the user's own command, ``measured`` may be false in
    ``writes``, ``quorum`` and ``leader``, and their numbers are then meaningless.

    ``states``: the deployment's states, in order of first entry.
    ``api_calls``: the AWS API calls that the deployment's Lambda functions made.
    ``logs``: the rehearsal's folder.
    ``service``: the name of the sample that ran, or otherwise of the user's service.
    ``contract``: the nodes' membership API, or empty if the sample has only one.
    ``players``: ``None`` if the service has no players.
    ``initiator``: who requested the deployment, according to the execution's input.
    ``between``: the scenario's results, or ``None`` for a deployment.
    ``report``: the path of the HTML report, or empty if quorumshift deployed nothing.
    ``busy_percent``: the machine's CPU usage during the run.
    ``stand_in``: whether a sample ran in place of the user's code.
    ``program``: a description of what the tasks ran.
    ``etcd_version``: the version of the rehearsal's etcd, if the tasks ran it.
    ``grpc``: ``None`` unless etcdctl ran and could read its writes back.
    ``overwrites``: ``None`` if the load overwrote no keys.
    ``losses``: a description of each unexpected loss.
    ``rate``: the offered load, in requests per second.
    ``bake``: ``None`` unless a guarded rolling deployment had a bake.
    ``left_out``: the TLS, logins and snapshots that are configured, but weren't rehearsed.
    ``restore``: ``None`` unless the scenario restored a snapshot, and the load made writes.
    """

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
    left_out: str = ""
    restore: Restore | None = None


def list_losses(result: Result, *, in_outage: bool = False) -> tuple[str, ...]:
    """Describe each loss of data, consistency or quorum in a result.

    ``in_outage`` means that the quorum was lost on purpose. The outage and its effects on watches
    and leases then count only if the quorum never returned.
    """
    overwrites = result.overwrites or Overwrites()
    grpc = result.grpc
    players = result.players
    counts: dict[str, float] = {
        "acknowledged writes lost": result.writes.lost,
        "stale reads": overwrites.stale_reads,
        "lost updates": overwrites.lost_updates,
        "player commands lost": players.commands_lost if players else 0,
        "etcdctl writes lost": grpc.lost if grpc else 0,
    }
    if not in_outage or result.quorum.lost_at_end:
        counts |= {
            "etcdctl watch events missed": grpc.events_lost if grpc else 0,
            "etcdctl leases expired": int(not grpc.lease_kept) if grpc else 0,
            "seconds without a quorum": result.quorum.lost_seconds,
        }
    messages = [f"{label}: {count:,}" for label, count in counts.items() if count]
    return (*messages, *overwrites.examples)


def list_restore_losses(restore: Restore | None) -> tuple[str, ...]:
    """Describe the losses that a restore doesn't excuse, in a run that lost its quorum on
    purpose."""
    if restore is None or not restore.lost:
        return ()
    return (f"writes from before the snapshot or after the restore: {restore.lost:,}",)
