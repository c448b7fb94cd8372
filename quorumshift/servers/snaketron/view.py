"""Queries all nodes for their status, and combines the responses into one view of the cluster.

A node implements either the *first contract*, whose status has no node ID or member list, or the
*extension*, which adds both. We use the leader's member list if a quorum confirmed it. If the
leader only has the first contract, we use another node's list, or infer one from the nodes that
respond. The leader is found by ID, because followers leave its address empty.

proto3 omits default values: an empty ``leader_id`` means that the node knows no leader, and an
empty ``node_id`` means the first contract. An invalid status raises ``ValueError`` and is ignored.
"""

import functools
import ipaddress
from collections import Counter
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from typing import Protocol
from urllib.parse import urlsplit

from quorumshift.adapters.connection import LONGEST_TEXT, NoReply, NotSent, in_parallel
from quorumshift.adapters.grpc import UNIMPLEMENTED, Declined
from quorumshift.domain.cluster.observation import (
    MemberListSource,
    MemberStatus,
    NodeCapabilities,
    RaftMember,
    RaftRole,
    RaftView,
)
from quorumshift.domain.errors import Transient
from quorumshift.servers.snaketron import game_relay_pb2 as pb
from quorumshift.servers.snaketron import relay
from quorumshift.servers.snaketron.relay import Call, ChangeReply
from quorumshift.servers.statuses import describe_unconfirmed_list, voters_of

MIN_LEARNER_LAG_ENTRIES = 10
"""A starting node requests its promotion when it is fewer entries behind than this."""
_HINTS = {
    "UNAVAILABLE": "Raft has not started on the node",
    UNIMPLEMENTED: "the node is not running a SnakeTron version that implements this call",
}


@dataclass(frozen=True, slots=True)
class NodeStatus:
    """One node's own status.

    ``address``: where it answered.
    ``raft_id``: its own id; empty if it did not report it.
    ``extended``: it speaks the extension of the contract.
    ``leads``: it claims to be the leader.
    ``leader``: the id of the leader that it knows.
    ``term``: its Raft term.
    ``last_index``: the end of its log.
    ``applied_index``: the last log entry that it has applied.
    ``members``: the member list that it knows; empty if it did not report it.
    ``confirmed``: it leads, and a quorum confirmed ``members`` after we asked.
    ``connections``: players connected to it; ``None`` if it cannot count them.
    """

    address: str
    raft_id: str
    extended: bool
    leads: bool
    leader: str | None
    term: int
    last_index: int
    applied_index: int
    members: tuple[RaftMember, ...]
    confirmed: bool
    connections: int | None

    @property
    def freshness(self) -> tuple[int, int]:
        """A sort key: the greater, the more up to date."""
        return self.term, self.applied_index

    def to_member_status(self, raft_id: str) -> MemberStatus:
        """Convert to a ``MemberStatus``. The caller supplies the ID, which the node may not
        report."""
        # A non-leader that reports itself as the leader is about to lead, or has just stepped down.
        leader_id = None if self.leader == raft_id and not self.leads else self.leader
        return MemberStatus(
            raft_id=raft_id,
            term=self.term,
            leader=leader_id,
            last_index=self.last_index,
            applied_index=self.applied_index,
            voters=voters_of(self.members) if self.members else None,
            capabilities=NodeCapabilities.FULL if self.extended else NodeCapabilities.LIMITED,
            connections=self.connections,
        )


def parse_status(address: str, status: pb.RaftStatusResponse) -> NodeStatus:
    """Parse a status response, or raise ``ValueError`` if it's invalid or contradicts itself.

    Fields that belong to the extension are used only if the node reports a ``node_id``.
    """
    node_id, leader = _validate_raft_id(status.node_id), _validate_raft_id(status.leader_id)
    if status.is_leader and not leader:
        raise ValueError("the node claims to be the leader, but reports no Raft ID")
    if status.is_leader and node_id not in ("", leader):
        raise ValueError(
            f"node {node_id} claims to be the leader, but also reports node {leader} as the leader"
        )
    return NodeStatus(
        address=address,
        raft_id=node_id or (leader if status.is_leader else ""),
        extended=bool(node_id),
        leads=status.is_leader,
        leader=leader or None,
        term=status.current_term,
        last_index=status.last_log_index,
        applied_index=status.last_applied,
        members=_parse_members(status.members) if node_id else (),
        confirmed=status.is_leader and status.members_confirmed and bool(node_id),
        connections=status.open_connections if node_id else None,
    )


def _parse_members(entries: Iterable[pb.RaftMember]) -> tuple[RaftMember, ...]:
    members = []
    for entry in entries:
        raft_id = _validate_raft_id(entry.node_id)
        if not raft_id:
            raise ValueError(f"the member at {entry.grpc_addr!r} has no ID")
        role = RaftRole.LEARNER if entry.is_learner else RaftRole.VOTER
        members.append(RaftMember(raft_id, _parse_member_ip(raft_id, entry.grpc_addr), role))
    if len({member.raft_id for member in members}) < len(members):
        raise ValueError("two members have the same ID")
    return tuple(members)


def _validate_raft_id(text: str) -> str:
    if text and not (text.isascii() and text.isdigit()):
        raise ValueError(f"{text[:40]!r} is not a valid Raft ID: expected a decimal number")
    return text


def _parse_member_ip(raft_id: str, grpc_addr: str) -> str:
    """Extract the IP address from a member's gRPC address, to match the member with its task."""
    try:
        host = urlsplit(f"//{grpc_addr.removeprefix('http://')}").hostname
        return str(ipaddress.ip_address(host or ""))
    except ValueError:
        raise ValueError(
            f"member {raft_id} has the address {grpc_addr[:80]!r}: expected IP:port"
        ) from None


@dataclass(frozen=True, slots=True)
class ServersTable:
    """The table of servers, which has the Raft ids of nodes that do not report theirs.

    The row of a dead server counts as alive for half a minute after its last heartbeat, and a new
    node may have its address by then. So a row counts only if the node reports no id itself.

    ``servers``: the rows of live servers. ``warnings``: what could not be read, one sentence each.
    """

    servers: tuple[Server, ...] = ()
    warnings: tuple[str, ...] = ()

    def list_ids_at(self, address: str) -> tuple[str, ...]:
        """Return the Raft IDs of all rows with this address."""
        return tuple(row.raft_id for row in self.servers if row.address == address)

    def raft_id(self, address: str) -> str:
        """Return the ID registered at this address, or an empty string unless there's exactly
        one."""
        ids = self.list_ids_at(address)
        return ids[0] if len(ids) == 1 else ""

    def describe_id_conflicts(self, statuses: Iterable[NodeStatus]) -> tuple[str, ...]:
        """Return a warning for each row whose ID differs from what the node at its address
        reports."""
        return tuple(
            f"The servers table lists {status.address} as node {row_id}, but the node at that "
            f"address reports ID {status.raft_id}. Wait 30 s for the row's heartbeat to expire. If "
            "it keeps being updated, check whether two servers share the address."
            for status in statuses
            if status.raft_id
            for row_id in self.list_ids_at(status.address)
            if row_id != status.raft_id
        )


def read_table(registry: NodeRegistry | None) -> ServersTable:
    """Read the ``servers`` table. It's empty without a registry, and a temporary failure becomes a
    warning. Raises ``MissingResource`` for a permanent failure."""
    if registry is None:
        return ServersTable()
    try:
        registered = registry.servers()
    except Transient as error:
        return ServersTable(
            warnings=(f"Could not read the servers table: {str(error).rstrip('.')}.",)
        )
    return ServersTable(registered.servers, registered.unknown)


@dataclass(frozen=True, slots=True)
class StatusPoll:
    """What all nodes answered at one time.

    ``statuses``: of the nodes that answered.
    ``unreachable``: address of every other node → why it has no usable status.
    ``table``: the table of servers.
    """

    statuses: Sequence[NodeStatus]
    unreachable: dict[str, str]
    table: ServersTable

    def raft_id(self, status: NodeStatus) -> str:
        """Return the ID that the node reported, or else its ID in the table, or an empty string."""
        return status.raft_id or self.table.raft_id(status.address)

    @property
    def leaders(self) -> list[NodeStatus]:
        """The nodes that claim to lead in the highest term. Several leaders mean several
        clusters."""
        term = max((status.term for status in self.statuses), default=0)
        return [status for status in self.statuses if status.leads and status.term == term]

    @property
    def why_unconfirmed(self) -> str:
        """Why a member list is not confirmed."""
        reasons = [
            f"the leader {status.address} could not confirm the list" for status in self.leaders
        ]
        return "; ".join([*reasons, *self.unreachable.values()]) or "there is no leader"


def build_view(poll: StatusPoll) -> RaftView:
    """Build the cluster's view. Its ``unknown`` is empty when the first contract is the only reason
    why the member list is not confirmed."""
    members, membership, warnings = _choose_member_list(poll)
    warnings = (
        *poll.table.warnings,
        *warnings,
        *poll.table.describe_id_conflicts(poll.statuses),
        *_describe_duplicate_ids(poll),
        *_describe_unlisted_leaders(poll, members),
    )
    return RaftView(members, membership, _index_reports_by_address(poll, members), unknown=warnings)


def _choose_member_list(
    poll: StatusPoll,
) -> tuple[tuple[RaftMember, ...], MemberListSource, tuple[str, ...]]:
    """Return the best available member list, its source, and any warnings.

    A confirmed list is preferred, then the most up-to-date node's list. A leader with the first
    contract can't confirm any list, so the result then counts as inferred.
    """
    confirmed = [status for status in poll.statuses if status.confirmed and status.members]
    if confirmed:
        return (
            max(confirmed, key=lambda status: status.freshness).members,
            MemberListSource.CONFIRMED,
            (),
        )
    freshest = max(
        (status for status in poll.statuses if status.members),
        key=lambda status: status.freshness,
        default=None,
    )
    if any(not status.extended for status in poll.leaders):
        if freshest is not None:
            return freshest.members, MemberListSource.INFERRED, ()
        return _infer_members(poll)
    if freshest is not None:
        return (
            freshest.members,
            MemberListSource.LOCAL,
            (describe_unconfirmed_list(freshest.address, poll.why_unconfirmed),),
        )
    text = f"No node returned the member list ({poll.why_unconfirmed})."
    return (), MemberListSource.UNKNOWN, (text,)


def _infer_members(
    poll: StatusPoll,
) -> tuple[tuple[RaftMember, ...], MemberListSource, tuple[str, ...]]:
    """Infer the members of a first-contract cluster from the nodes that responded.

    A first-contract node joins automatically, and votes unless it's still catching up. A node with
    the extension waits to be admitted, and has no term until then. If it has a term but sent no
    member list, its role is unknown.
    """
    members, warnings = [], []
    for status in poll.statuses:
        if status.extended:
            if status.term:
                warnings.append(
                    f"{status.address} (node {status.raft_id}) did not report whether it is a "
                    "voter. Wait for it to receive the member list."
                )
            continue
        if not (raft_id := poll.raft_id(status)):
            table_ids = ", ".join(poll.table.list_ids_at(status.address)) or "none"
            warnings.append(
                f"The Raft ID of {status.address} is unknown, because its SnakeTron version does "
                "not report one. Wait until the servers table has exactly one ID for that address "
                f"(currently: {table_ids})."
            )
            continue
        is_learner = status.last_index - status.applied_index >= MIN_LEARNER_LAG_ENTRIES
        role = RaftRole.LEARNER if is_learner else RaftRole.VOTER
        members.append(RaftMember(raft_id, status.address, role))
    warnings += [
        f"The servers table lists {address} as alive, but its voting status is unknown: {reason}. "
        "Wait until the node responds or its last heartbeat is 30 s old."
        for address, reason in poll.unreachable.items()
        if poll.table.list_ids_at(address)
    ]
    return tuple(members), MemberListSource.INFERRED, tuple(warnings)


def _index_reports_by_address(
    poll: StatusPoll, members: Sequence[RaftMember]
) -> dict[str, MemberStatus]:
    """Map each node's address to its status. A node with an unknown ID takes the ID of the only
    member listed at its address, and is otherwise left out."""
    members_per_address = Counter(member.address for member in members)
    id_by_address = {
        member.address: member.raft_id
        for member in members
        if members_per_address[member.address] == 1
    }
    reports = {}
    for status in poll.statuses:
        if raft_id := poll.raft_id(status) or id_by_address.get(status.address, ""):
            reports[status.address] = status.to_member_status(raft_id)
    return reports


def _describe_unlisted_leaders(poll: StatusPoll, members: Sequence[RaftMember]) -> list[str]:
    """Return a warning for each node that leads and is not in the member list."""
    member_ids = {member.raft_id for member in members}
    return [
        f"{status.address} (node {status.raft_id}, term {status.term}) claims to be the leader, "
        "but is not in the other nodes' member list. It either formed a separate cluster or has "
        "not yet detected its removal. If this persists, stop the node."
        for status in poll.statuses
        if member_ids and status.leads and status.raft_id not in member_ids
    ]


def _describe_duplicate_ids(poll: StatusPoll) -> list[str]:
    """Return a warning for each id that several nodes claim."""
    id_counts = Counter(status.raft_id for status in poll.statuses if status.raft_id)
    warnings = []
    for raft_id in (raft_id for raft_id, count in id_counts.items() if count > 1):
        addresses = " and ".join(
            status.address for status in poll.statuses if status.raft_id == raft_id
        )
        warnings.append(
            f"{addresses} both claim to be node {raft_id}, but IDs must be unique. Find out which "
            "one is the real member, and stop the other."
        )
    return warnings


class SnaketronNodes:
    """The nodes at ``via``, and those that the table of servers lists as alive.

    ``port``: of gRPC. ``timeout``: seconds for one call to one node. ``registry``: the table of
    servers, if there is one; it is read once, when it is first needed.
    """

    def __init__(
        self, via: Sequence[str], port: int, timeout: float, registry: NodeRegistry | None
    ) -> None:
        self.via = tuple(dict.fromkeys(via))
        self.port = port
        self.timeout = timeout
        self._registry = registry

    @functools.cached_property
    def table(self) -> ServersTable:
        """The table of servers."""
        return read_table(self._registry)

    def observe(self) -> RaftView:
        """Query all nodes in parallel, so that unreachable nodes cost only one timeout in total."""
        registered_addresses = (row.address for row in self.table.servers)
        addresses = tuple(dict.fromkeys((*self.via, *registered_addresses)))
        if not addresses:
            return RaftView(
                (),
                MemberListSource.UNKNOWN,
                reports={},
                unknown=(*self.table.warnings, "There are no node addresses to query."),
            )
        results = in_parallel(self.fetch_status, addresses)
        statuses = [result for result in results if isinstance(result, NodeStatus)]
        unreachable = {
            address: result
            for address, result in zip(addresses, results, strict=True)
            if isinstance(result, str)
        }
        return build_view(StatusPoll(statuses, unreachable, self.table))

    def fetch_status(self, address: str) -> NodeStatus | str:
        """Fetch a node's status, or return an error message."""
        try:
            status = relay.fetch_status(address, self.port, self.timeout)
            return parse_status(address, status)
        except Declined as error:
            return describe_grpc_error(address, error)
        except (NotSent, NoReply) as error:
            return f"{address}: {error}"
        except ValueError as error:
            return f"{address} returned an invalid status ({error})"

    def describe_rows(self, address: str) -> str:
        """Describe what the ``servers`` table has for this address, for an error message."""
        if self._registry is None:
            return "no servers table is configured"
        ids = ", ".join(self.table.list_ids_at(address)) or "none"
        return " ".join(self.table.warnings) or f"IDs in the servers table: {ids}"

    def change(self, address: str, call: Call) -> ChangeReply:
        """Ask one node for a change. Raises ``NotSent``, ``NoReply`` or ``Declined``."""
        return relay.send_change(address, self.port, call, self.timeout)


def describe_grpc_error(address: str, error: Declined) -> str:
    """Describe a gRPC status other than OK."""
    hint = f" ({_HINTS[error.code]})" if error.code in _HINTS else ""
    return f"{address} returned {error.code} {str(error)[:LONGEST_TEXT]!r}{hint}"


@dataclass(frozen=True, slots=True)
class Server:
    """A node's own entry in the service's registry.

    ``raft_id``: the node's id in the Raft cluster, a decimal number.
    ``address``: where the node is asked.
    ``status``: the state that the node reports.
    """

    raft_id: str
    address: str
    status: str


@dataclass(frozen=True, slots=True)
class RegisteredServers:
    """What the registry holds now.

    ``servers``: the entries of nodes that are alive.
    ``unknown``: what is wrong with other entries, one sentence each.
    """

    servers: tuple[Server, ...]
    unknown: tuple[str, ...] = ()


class NodeRegistry(Protocol):
    """Where the service's nodes register themselves."""

    def servers(self) -> RegisteredServers:
        """List the live servers. Raises ``MissingResource`` when another try cannot help."""
