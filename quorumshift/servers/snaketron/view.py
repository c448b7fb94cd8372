"""Queries all nodes for their status, and combines the responses into one view of the cluster.

If the leader speaks the extension and a quorum confirmed its member list, that list counts. A
leader that speaks the first contract has no list: then we take the list of another node, or infer
one from the nodes that respond. The leader is found by its id, because followers leave its address
empty.

proto3 leaves out a field with its default value: an empty ``leader_id`` means that the node knows
no leader, an empty ``node_id`` that it speaks the first contract. A status that does not fit raises
``ValueError``, and nothing is decided by it.
"""

from __future__ import annotations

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
from quorumshift.servers.statuses import own_list, voters_of

LEARNS = 10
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
    def fresh(self) -> tuple[int, int]:
        """A sort key: the greater, the more up to date."""
        return self.term, self.applied_index

    def report(self, raft_id: str) -> MemberStatus:
        """The node's report. ``raft_id``: its id."""
        # A node that names itself and does not lead will lead soon, or has just stopped.
        named = None if self.leader == raft_id and not self.leads else self.leader
        return MemberStatus(
            raft_id=raft_id,
            term=self.term,
            leader=named,
            last_index=self.last_index,
            applied_index=self.applied_index,
            voters=voters_of(self.members) if self.members else None,
            capabilities=NodeCapabilities.FULL if self.extended else NodeCapabilities.LIMITED,
            connections=self.connections,
        )


def read_status(address: str, status: pb.RaftStatusResponse) -> NodeStatus:
    """Read one status."""
    node_id, leader = _id(status.node_id), _id(status.leader_id)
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
        members=_members(status.members) if node_id else (),
        confirmed=status.is_leader and status.members_confirmed and bool(node_id),
        connections=status.open_connections if node_id else None,
    )


def _members(listed: Iterable[pb.RaftMember]) -> tuple[RaftMember, ...]:
    members = []
    for entry in listed:
        raft_id = _id(entry.node_id)
        if not raft_id:
            raise ValueError(f"the member at {entry.grpc_addr!r} has no ID")
        role = RaftRole.LEARNER if entry.is_learner else RaftRole.VOTER
        members.append(RaftMember(raft_id, _host(raft_id, entry.grpc_addr), role))
    if len({member.raft_id for member in members}) < len(members):
        raise ValueError("two members have the same ID")
    return tuple(members)


def _id(text: str) -> str:
    if text and not (text.isascii() and text.isdigit()):
        raise ValueError(f"{text[:40]!r} is not a valid Raft ID: expected a decimal number")
    return text


def _host(raft_id: str, grpc_addr: str) -> str:
    """The IP address, by which members are matched with tasks."""
    try:
        host = urlsplit(f"//{grpc_addr.removeprefix('http://')}").hostname
        return str(ipaddress.ip_address(host or ""))
    except ValueError:
        raise ValueError(
            f"member {raft_id} has the address {grpc_addr[:80]!r}: expected IP:port"
        ) from None


@dataclass(frozen=True, slots=True)
class Table:
    """The table of servers, which has the Raft ids of nodes that do not report theirs.

    The row of a dead server counts as alive for half a minute after its last heartbeat, and a new
    node may have its address by then. So a row counts only if the node reports no id itself.

    ``servers``: the rows of live servers. ``warnings``: what could not be read, one sentence each.
    """

    servers: tuple[Server, ...] = ()
    warnings: tuple[str, ...] = ()

    def ids(self, address: str) -> tuple[str, ...]:
        """The Raft ids in the rows of this address."""
        return tuple(row.raft_id for row in self.servers if row.address == address)

    def raft_id(self, address: str) -> str:
        """The id of this address; empty if there is none, or more than one."""
        ids = self.ids(address)
        return ids[0] if len(ids) == 1 else ""

    def contradicted(self, statuses: Iterable[NodeStatus]) -> tuple[str, ...]:
        """The rows that the node at their address contradicts, one sentence each."""
        return tuple(
            f"The servers table lists {one.address} as node {row}, but the node at that address "
            f"reports ID {one.raft_id}. Wait 30 s for the row's heartbeat to expire. If it keeps "
            "being updated, check whether two servers share the address."
            for one in statuses
            if one.raft_id
            for row in self.ids(one.address)
            if row != one.raft_id
        )


def read_table(registry: NodeRegistry | None) -> Table:
    """Read the table; it is empty without a registry. Raises ``MissingResource`` as the registry
    does."""
    if registry is None:
        return Table()
    try:
        read = registry.servers()
    except Transient as error:
        return Table(warnings=(f"Could not read the servers table: {str(error).rstrip('.')}.",))
    return Table(read.servers, read.unknown)


@dataclass(frozen=True, slots=True)
class Round:
    """What all nodes answered at one time.

    ``statuses``: of the nodes that answered.
    ``unreachable``: address of every other node → why it has no usable status.
    ``table``: the table of servers.
    """

    statuses: Sequence[NodeStatus]
    unreachable: dict[str, str]
    table: Table

    def raft_id(self, one: NodeStatus) -> str:
        """A node's id: as it reports it, or else the table's. Empty if neither has it."""
        return one.raft_id or self.table.raft_id(one.address)

    @property
    def leaders(self) -> list[NodeStatus]:
        """The nodes that lead in the highest term. More than one: these nodes are not one Raft
        cluster."""
        term = max((one.term for one in self.statuses), default=0)
        return [one for one in self.statuses if one.leads and one.term == term]

    @property
    def because(self) -> str:
        """Why a member list is not confirmed."""
        why = [f"the leader {one.address} could not confirm the list" for one in self.leaders]
        return "; ".join([*why, *self.unreachable.values()]) or "there is no leader"


def view_of(answers: Round) -> RaftView:
    """Build the cluster's view. Its ``unknown`` is empty when the first contract is the only reason
    why the member list is not confirmed."""
    members, membership, warnings = _listed(answers)
    warnings = (
        *answers.table.warnings,
        *warnings,
        *answers.table.contradicted(answers.statuses),
        *_same_ids(answers),
        *_unlisted_leaders(answers, members),
    )
    return RaftView(members, membership, _reports(answers, members), warnings)


def _listed(
    answers: Round,
) -> tuple[tuple[RaftMember, ...], MemberListSource, tuple[str, ...]]:
    """The member list, how it was learnt, and the warnings about it."""
    confirmed = [one for one in answers.statuses if one.confirmed and one.members]
    if confirmed:
        return max(confirmed, key=lambda one: one.fresh).members, MemberListSource.CONFIRMED, ()
    own = max((one for one in answers.statuses if one.members), key=lambda o: o.fresh, default=None)
    if any(not one.extended for one in answers.leaders):
        if own is not None:
            return own.members, MemberListSource.INFERRED, ()
        return _inferred(answers)
    if own is not None:
        return own.members, MemberListSource.LOCAL, (own_list(own.address, answers.because),)
    text = f"No node returned the member list ({answers.because})."
    return (), MemberListSource.UNKNOWN, (text,)


def _inferred(
    answers: Round,
) -> tuple[tuple[RaftMember, ...], MemberListSource, tuple[str, ...]]:
    """The members of a cluster that speaks the first contract, pieced together from who answers.

    Every living node joined by itself, and votes unless it is still catching up. A node that speaks
    the extension does not join by itself: it waits as a non-member and has no term. If it had one,
    it would have sent the list.
    """
    members, warnings = [], []
    for one in answers.statuses:
        if one.extended:
            if one.term:
                warnings.append(
                    f"{one.address} (node {one.raft_id}) did not report whether it is a voter. "
                    "Wait for it to receive the member list."
                )
            continue
        if not (raft_id := answers.raft_id(one)):
            rows = ", ".join(answers.table.ids(one.address)) or "none"
            warnings.append(
                f"The Raft ID of {one.address} is unknown, because its SnakeTron version does not "
                "report one. Wait until the servers table has exactly one ID for that address "
                f"(currently: {rows})."
            )
            continue
        learns = one.last_index - one.applied_index >= LEARNS
        role = RaftRole.LEARNER if learns else RaftRole.VOTER
        members.append(RaftMember(raft_id, one.address, role))
    warnings += [
        f"The servers table lists {address} as alive, but its voting status is unknown: {why}. "
        "Wait until the node responds or its last heartbeat is 30 s old."
        for address, why in answers.unreachable.items()
        if answers.table.ids(address)
    ]
    return tuple(members), MemberListSource.INFERRED, tuple(warnings)


def _reports(answers: Round, members: Sequence[RaftMember]) -> dict[str, MemberStatus]:
    """Reports by address. A node whose id is not known counts as the one member that is listed at
    its address."""
    listed = Counter(member.address for member in members)
    ids = {member.address: member.raft_id for member in members if listed[member.address] == 1}
    reports = {}
    for one in answers.statuses:
        if raft_id := answers.raft_id(one) or ids.get(one.address, ""):
            reports[one.address] = one.report(raft_id)
    return reports


def _unlisted_leaders(answers: Round, members: Sequence[RaftMember]) -> list[str]:
    """Return a warning for each node that leads and is not in the member list."""
    known = {member.raft_id for member in members}
    return [
        f"{one.address} (node {one.raft_id}, term {one.term}) claims to be the leader, but is not "
        "in the other nodes' member list. It either formed a separate cluster or has not yet "
        "detected its removal. If this persists, stop the node."
        for one in answers.statuses
        if known and one.leads and one.raft_id not in known
    ]


def _same_ids(answers: Round) -> list[str]:
    """Return a warning for each id that several nodes claim."""
    ids = Counter(one.raft_id for one in answers.statuses if one.raft_id)
    texts = []
    for raft_id in (raft_id for raft_id, count in ids.items() if count > 1):
        at = " and ".join(one.address for one in answers.statuses if one.raft_id == raft_id)
        texts.append(
            f"{at} both claim to be node {raft_id}, but IDs must be unique. Find out which one is "
            "the real member, and stop the other."
        )
    return texts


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
    def table(self) -> Table:
        """The table of servers."""
        return read_table(self._registry)

    def observe(self) -> RaftView:
        """Query all at once. Unreachable nodes cost one timeout together."""
        rows = (row.address for row in self.table.servers)
        asked = tuple(dict.fromkeys((*self.via, *rows)))
        if not asked:
            return RaftView(
                (),
                MemberListSource.UNKNOWN,
                {},
                (*self.table.warnings, "There are no node addresses to query."),
            )
        answers = in_parallel(self.ask, asked)
        statuses = [answer for answer in answers if isinstance(answer, NodeStatus)]
        unreachable = {
            address: answer
            for address, answer in zip(asked, answers, strict=True)
            if isinstance(answer, str)
        }
        return view_of(Round(statuses, unreachable, self.table))

    def ask(self, address: str) -> NodeStatus | str:
        """The node's status, or why there is none."""
        try:
            status = relay.status(address, self.port, self.timeout)
            return read_status(address, status)
        except Declined as error:
            return declined(address, error)
        except (NotSent, NoReply) as error:
            return f"{address}: {error}"
        except ValueError as error:
            return f"{address} returned an invalid status ({error})"

    def rows(self, address: str) -> str:
        """Describe the table's rows of this address."""
        if self._registry is None:
            return "no servers table is configured"
        ids = ", ".join(self.table.ids(address)) or "none"
        return " ".join(self.table.warnings) or f"IDs in the servers table: {ids}"

    def change(self, address: str, call: Call) -> ChangeReply:
        """Ask one node for a change. Raises ``NotSent``, ``NoReply`` or ``Declined``."""
        return relay.change(address, self.port, call, self.timeout)


def declined(address: str, error: Declined) -> str:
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
class Registered:
    """What the registry holds now.

    ``servers``: the entries of nodes that are alive.
    ``unknown``: what is wrong with other entries, one sentence each.
    """

    servers: tuple[Server, ...]
    unknown: tuple[str, ...] = ()


class NodeRegistry(Protocol):
    """Where the service's nodes register themselves."""

    def servers(self) -> Registered:
        """List the live servers. Raises ``MissingResource`` when another try cannot help."""
