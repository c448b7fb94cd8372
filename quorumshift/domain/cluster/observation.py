"""Holds what is known of a Raft cluster at one time: its nodes, its voters, and their reports.

A *node* is one task of the service together with its Raft member, if it has one. Either may be
missing; ``matching`` decides which task is which member. Within one observation a node is known by
its address: a task has an address before it has a Raft id, and a member keeps its address after its
task has stopped.
"""

from collections.abc import Mapping
from dataclasses import dataclass, field
from enum import StrEnum

from quorumshift.domain.cluster.server_state import ServerState
from quorumshift.domain.cluster.storage import NodeData, StorageChange
from quorumshift.domain.cluster.unfinished_restore import UnfinishedRestore
from quorumshift.domain.serialization import OPTIONAL, once_stored_as, stored_as

REFUSED_SNAPSHOT = "refused the leader's snapshot, because it could not load the same data from it"
"""The complaint about a node with ``refused_snapshot``, worded to follow its address."""


class Colour(StrEnum):
    """Which task set a node belongs to.

    ``NONE``: to neither. Its task has stopped, or belongs to a later deployment, or was left over.
    """

    BLUE = "blue"
    GREEN = "green"
    NONE = "none"


class RaftRole(StrEnum):
    """A node's role in the Raft cluster."""

    NON_MEMBER = "outside"
    LEARNER = "learner"
    VOTER = "voter"


class MemberListSource(StrEnum):
    """Where the member list comes from.

    ``CONFIRMED``: read through a quorum. ``LOCAL``: one node's own view, which may be stale.
    ``INFERRED``: derived from the nodes' reports, because the server cannot list its members.
    ``UNKNOWN``: no node returned it. ``DECLARED``: there is none; each task counts as a voter, and
    says only whether it is ready.
    """

    CONFIRMED = "confirmed"
    LOCAL = "local"
    INFERRED = "inferred"
    UNKNOWN = "unknown"
    DECLARED = "declared"


class NodeCapabilities(StrEnum):
    """What a node's software can do with the membership while the node leads.

    ``FULL``: list, admit, promote and remove members, and transfer leadership. ``LIMITED``: admit
    and promote members, and nothing else.
    """

    FULL = "full"
    LIMITED = "limited"


def _parse_legacy_capabilities(joins_only: object) -> NodeCapabilities:
    """Convert the ``joinsOnly`` flag that earlier releases stored."""
    return NodeCapabilities.FULL if joins_only is False else NodeCapabilities.LIMITED


@dataclass(frozen=True, slots=True)
class MemberStatus:
    """What one member reports about itself. Indexes count log entries."""

    raft_id: str
    """Its own Raft id."""
    term: int
    """The Raft term that it is in."""
    leader: str | None
    """The Raft id of the leader that it follows, or ``None`` if it knows of no leader."""
    last_index: int
    """The last entry in its log."""
    applied_index: int
    """The last entry that it has applied."""
    voters: frozenset[str] | None = None
    """The Raft ids of the voters that it knows, or ``None`` if the server can't report them."""
    capabilities: NodeCapabilities = field(
        default=NodeCapabilities.FULL,
        metadata=once_stored_as("joinsOnly", _parse_legacy_capabilities),
    )
    """What it can do while it leads."""
    connections: int | None = None
    """The number of connected users, or ``None`` if the server doesn't report it."""
    alarms: tuple[str, ...] = ()
    """Why its cluster refuses writes, or what else is wrong; each with what to do about it."""
    learns: bool = False
    """Whether it believes that it is a learner."""
    unhealthy_reason: str = field(default="", metadata=stored_as("complaint"))
    """Why this node alone is not healthy, as the rest of a sentence that begins with its
    address."""
    sole_copies: tuple[str, ...] = ()
    """The names of data that no other node has (see ``ports.raft.Draining``)."""
    cannot_leave: bool = False
    """Whether other nodes should go first, for example because only this one has some data."""
    cluster: str = ""
    """The id of its cluster, or an empty string if the server has no cluster ids."""
    damaged: tuple[str, ...] = ()
    """The Raft ids of the members whose data is corrupt, according to the server's own alarm."""
    no_space_reason: str = field(default="", metadata=stored_as("noRoom"))
    """Why it has no room for its copy of the data, as the rest of a sentence that begins with its
    address."""
    needed: str = ""
    """Why the server reports that this node must not stop now, worded to follow its address."""
    undrained: str = ""
    """Like ``needed``, for a reason that draining the node would remove."""
    loses_data: bool = False
    """Whether stopping it could delete the only copy of some data, even if it has a volume."""
    data_places: tuple[int, ...] = ()
    """A checksum of each data directory's place on its volume, if the server reports them."""
    must_keep_places: bool = False
    """Whether its data directories hold unreplicated data, which its replacement must find."""
    release: tuple[int, ...] = ()
    """The server's major, minor and patch version, if it reports them."""
    lacks_checksum: bool = False
    """Whether it's a team's own server that can't compute a checksum of its data."""
    last_term: int | None = None
    """The term of the last entry in its log, or ``None`` if the server doesn't report it."""


@dataclass(frozen=True, slots=True)
class RaftMember:
    """One entry of the cluster's member list."""

    raft_id: str
    """The member's Raft id."""
    address: str
    """The address at which the other members expect it. With managed membership, this must be the
    task's address even while the node doesn't respond, or the task is treated as a non-member."""
    role: RaftRole = field(metadata=stored_as("standing"))
    """Whether it is a learner or a voter."""
    replica: bool = False
    """Whether it is a learner that is labelled as a read replica."""

    def why_not_located(self) -> str:
        """Return the warning for an unreachable member that is listed by a host name."""
        return (
            f"Member {self.raft_id} did not respond. It is listed at {self.address[:160]!r}, which "
            "is not an IP address, so quorumshift cannot check whether its task has stopped. "
            "Bring the member back or remove it, and use IP addresses in the member list."
        )


@dataclass(frozen=True, slots=True)
class RaftView:
    """The Raft cluster's replies: its member list, and a report from each address that answered."""

    members: tuple[RaftMember, ...]
    """The member list."""
    membership: MemberListSource
    """How the member list was obtained."""
    reports: Mapping[str, MemberStatus]
    """The report from each address that answered in time, member or not. The Raft id in a report
    decides which member is at that address."""
    unknown: tuple[str, ...] = ()
    """Why the member list is not confirmed, a sentence each."""
    unsupported: tuple[str, ...] = field(default=(), metadata=stored_as("unworkable"))
    """What the adapter cannot work with in this cluster, and what to do, a sentence each."""
    other_cluster: Mapping[str, str] = field(default_factory=dict)
    """The addresses that answer for another cluster, and so have no report here. The value says
    what the node did and what to do about it, as the rest of a sentence that begins with the
    address."""
    incomplete: tuple[str, ...] = ()
    """Why no healthy node can be spared yet, a sentence each: further Raft groups lack replicas."""
    warnings: Mapping[str, str] = field(default_factory=dict)
    """The advice for each risky setting of the running servers. ``doctor``, ``plan`` and ``raft
    check`` show these warnings, which never block anything."""
    data: Mapping[str, NodeData] = field(default_factory=dict)
    """What each address reports about its files, for ``data_loss.protect_data``."""
    restore: UnfinishedRestore | None = None
    """The restore that a member list records, if any."""
    refused_snapshot: tuple[str, ...] = ()
    """The addresses of the nodes that have refused a peer's snapshot, with or without a report."""
    servers: Mapping[str, ServerState] = field(default_factory=dict)
    """What each address reports about its server, with or without a report."""


@dataclass(frozen=True, slots=True)
class Task:
    """One task of the service, as ECS describes it. Times are epoch seconds."""

    arn: str
    """The task's ARN."""
    address: str
    """Its IP address."""
    colour: Colour
    """The task set that it belongs to."""
    ready: bool
    """Whether it runs and passes its health check, if it has one."""
    locked_until: float | None = None
    """When its ECS task protection expires, or ``None`` if it isn't protected."""
    foreign_until: float | None = None
    """When protection set outside quorumshift expires, if there is any (see ``lock_record``)."""
    zone: str = ""
    """Its availability zone, if known."""
    spot: bool = False
    """Whether it runs on Fargate Spot, so that AWS may take it back."""
    leaving: bool = False
    """Whether the operator is replacing it, and its vote may now be removed."""
    successor: bool = False
    """Whether it reuses the address of a stopped task, and has never been locked. Between
    deployments every voter is locked, so an unreachable voter at this address is not this task."""
    instance: str = ""
    """The id of its container instance, or an empty string on Fargate."""
    unchecked: bool = False
    """Whether ECS reports no health status for it."""
    healthy: tuple[str, ...] = ()
    """The names of its containers that pass their health check."""
    containers: tuple[str, ...] = ()
    """The names of all its containers."""
    volumes: tuple[str, ...] = ()
    """Where its server's container mounts persistent volumes; see ``ServerKind.needs_volumes``."""
    unproven: bool = False
    """Whether an unfinished deployment started it; see ``ServerKind.checks_replacements``."""
    storage_change: StorageChange | None = None
    """Its storage and its replacement's, if they're known. A revert counts as no change."""

    def explain_data_move(self, reported: tuple[str, ...] = ()) -> str:
        """Return why the task's replacement may not find its data, or an empty string.

        ``reported`` lists the data directories that the running server says it uses.
        """
        return self.storage_change.explain_move(reported) if self.storage_change else ""


@dataclass(frozen=True, slots=True)
class Node:
    """One node: a task, a Raft member, or both."""

    address: str
    """Its address, which no other node of the observation has. A member that is listed at another
    node's address has its id added, ``10.0.0.1 (member 7)``; it has no task and no report, so
    nothing is ever sent there."""
    colour: Colour
    """The task set that its task belongs to."""
    role: RaftRole = field(metadata=stored_as("standing"))
    """Its role in the Raft cluster."""
    task: str | None = None
    """The ARN of its task, or ``None`` if the task has stopped."""
    ready: bool = False
    """Whether its task runs and passes its health check."""
    locked_until: float | None = None
    """When its task's ECS protection expires, in epoch seconds, or ``None`` if it has none."""
    raft_id: str | None = None
    """Its Raft id, or ``None`` if it isn't a member."""
    report: MemberStatus | None = None
    """The status that it reports, or ``None`` if it didn't respond in time or isn't a member."""
    connections: int | None = None
    """The number of connected users, even for a non-member, or ``None`` if it isn't reported."""
    foreign_until: float | None = None
    """When task protection set outside quorumshift expires, in epoch seconds, if there is any."""
    other_cluster: str = ""
    """If it answers for another cluster: what it did and what to do about it, as the rest of a
    sentence that begins with its address."""
    zone: str = ""
    """Its task's availability zone, or an empty string if that isn't known."""
    spot: bool = False
    """Whether its task runs on Fargate Spot."""
    leaving: bool = False
    """Whether the operator is replacing it, so that it should no longer vote."""
    stopping: bool = False
    """Whether AWS has begun to stop its task, as at a Spot interruption. It may still answer for
    two minutes at most, and counts as a member without a task."""
    instance: str = ""
    """The id of its task's container instance, or an empty string if it has none."""
    refused_snapshot: bool = field(default=False, metadata=OPTIONAL)
    """Whether it's a member that can't catch up, because the leader's snapshot doesn't load or
    loads with a different checksum."""
    server: ServerState = field(default=ServerState(), metadata=OPTIONAL)
    """Whether a team's own server has crashed, or is full, halted or stuck."""

    @property
    def knows_leader(self) -> bool:
        """Whether it responded, and reported a leader."""
        return bool(self.report and self.report.leader)

    @property
    def why_needed(self) -> str:
        """Why the server reports that it can't spare this node, or an empty string."""
        return self.report.needed if self.report else ""

    @property
    def loses_data(self) -> bool:
        """Whether the server reports that stopping this node could delete data."""
        return bool(self.report and self.report.loses_data)


@dataclass(frozen=True, slots=True)
class Replacement:
    """A node that the operator replaces, as recorded in the service's tags (``replacement``)."""

    task: str
    """The id of its task: the last part of the ARN."""
    tasks: int
    """The service's desired count after the replacement. Until then, the count is one higher."""
    since: float
    """When it began, in epoch seconds."""


@dataclass(frozen=True, slots=True)
class ClusterObservation:
    """One observation of all nodes of a service."""

    at: float
    """When it was made, in epoch seconds."""
    nodes: tuple[Node, ...]
    """Every task and every member, except :attr:`read_replicas`."""
    desired: int
    """The service's desired count, which is also the most tasks that ECS protects at once."""
    membership: MemberListSource
    """How the member list was obtained."""
    unknown: tuple[str, ...] = ()
    """What could not be read, or is inconsistent, a sentence each."""
    unsupported: tuple[str, ...] = field(default=(), metadata=stored_as("unworkable"))
    """Why no change can be made or checked, however long one waits, a sentence each."""
    wanted_voters: int | None = None
    """How many of the tasks should vote, or ``None`` for the whole desired count."""
    replacement: Replacement | None = None
    """The node that the operator is replacing, if any."""
    read_replicas: tuple[str, ...] = ()
    """The addresses of learners outside the service that are left alone, and aren't among the
    nodes (see ``matching``)."""
    unrecognized: tuple[str, ...] = ()
    """The addresses of unreachable members at which ECS lists no task, not even a stopped one.
    Labelled read replicas don't count, and only blue/green fills this in."""
    more_votes_at: float | None = None
    """When the delay on new voters after a scale-in ends, in epoch seconds, or ``None`` if no task
    is waiting for that."""
    unreadable: tuple[str, ...] = ()
    """The quorumshift tags whose values can't be parsed, each with its location."""
    incomplete: tuple[str, ...] = ()
    """Why no healthy node can be spared yet, a sentence each: other Raft groups lack replicas."""
    warnings: Mapping[str, str] = field(default_factory=dict)
    """The advice for each risky setting of the running servers. Warnings never block anything."""
    restore: UnfinishedRestore | None = None
    """The restore that is replacing the cluster's data, if any. ``unsupported`` reports it too."""

    @property
    def membership_unknown(self) -> bool:
        """Whether the member list is missing, or comes from a single node and so may be stale."""
        return self.membership in (MemberListSource.LOCAL, MemberListSource.UNKNOWN)

    @property
    def has_proven_quorum(self) -> bool:
        """Whether a quorum has just confirmed the member list, however few nodes responded.

        A node that has bootstrapped a separate cluster also confirms its own list, and an adapter
        can't recognize that while the others are down. So the list must have enough voters.
        """
        return (
            self.membership is MemberListSource.CONFIRMED
            and len(self.voters) >= quorum(self.desired_voters)
            and any(node.report for node in self.nodes)
        )

    @property
    def declared(self) -> bool:
        """Whether this is a declared server, which reports its nodes' readiness but no quorum."""
        return self.membership is MemberListSource.DECLARED

    @property
    def noun(self) -> str:
        """The word for a voter in messages. A declared server doesn't report which nodes vote."""
        return "node" if self.declared else "voter"

    @property
    def desired_voters(self) -> int:
        """How many voters the cluster should have."""
        return self.desired if self.wanted_voters is None else self.wanted_voters

    @property
    def voters(self) -> tuple[Node, ...]:
        """The nodes that vote."""
        return tuple(node for node in self.nodes if node.role is RaftRole.VOTER)

    def node(self, address: str) -> Node | None:
        """The node at ``address``, if there is one."""
        return next((node for node in self.nodes if node.address == address), None)


def quorum(voters: int) -> int:
    """How many of ``voters`` must agree: ⌊n/2⌋ + 1 (dissertation, section 3.1)."""
    return voters // 2 + 1
