"""Combines what the nodes report into one view of their cluster."""

import ipaddress
from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass, field, replace

from quorumshift.adapters.connection import has_port
from quorumshift.domain.cluster.observation import (
    MemberListSource,
    MemberStatus,
    RaftMember,
    RaftRole,
    RaftView,
)
from quorumshift.domain.cluster.server_state import ServerState
from quorumshift.domain.cluster.unfinished_restore import UnfinishedRestore
from quorumshift.domain.errors import MissingResource, Transient

_OBSERVATION_SECONDS = 30.0
"""How long the credentials must stay valid. This is longer than an observation takes."""


def voters_of(members: Iterable[RaftMember]) -> frozenset[str]:
    """Return the voters' Raft IDs."""
    return frozenset(member.raft_id for member in members if member.role is RaftRole.VOTER)


def leader_of(view: RaftView) -> str | None:
    """Return the leader's Raft ID if the members in the highest term agree on it, or else
    ``None``."""
    ids = {member.raft_id for member in view.members}
    reports = [report for report in view.reports.values() if report.raft_id in ids]
    term = max((report.term for report in reports), default=0)
    leaders = {report.leader for report in reports if report.term == term} - {None}
    return leaders.pop() if len(leaders) == 1 else None


def locate_member(raft_id: str | None, view: RaftView) -> tuple[MemberStatus | None, str]:
    """Return a member's status and the address at which it responded.

    For an unreachable member, return ``None`` and its address in the member list. For an unknown
    ID, return ``None`` and an empty string.
    """
    for address, report in view.reports.items():
        if report.raft_id == raft_id:
            return report, address
    return None, next((m.address for m in view.members if m.raft_id == raft_id), "")


def describe_unconfirmed_list(address: str, reason: str) -> str:
    """Return the warning about a member list that only one node reported."""
    return (
        f"The member list from {address} may be out of date, because a quorum did not confirm it "
        f"({reason})."
    )


@dataclass(frozen=True, slots=True)
class NodeStatus:
    """One node's own status.

    ``address``: where it answered.
    ``cluster``: the id of its cluster.
    ``report``: its term, leader and log position.
    ``members``: the member list that it knows; ``None`` for a learner's, which may be out of date.
    ``restore``: the restore that the node has a record of, if any.
    """

    address: str
    cluster: str
    report: MemberStatus
    members: tuple[RaftMember, ...] | None
    restore: UnfinishedRestore | None = field(default=None, kw_only=True)


@dataclass(frozen=True, slots=True)
class UnreachableReason:
    """Why a node counts as unreachable.

    ``why``: the reason, for the operator.
    ``tls_at``: the node's address, if it requires TLS and we connected without.
    ``untrusted``: the node's address, if its certificate cannot be verified.
    ``refused``: the HTTP status with which the node rejects all clients like ours, or 0.
    ``denied``: the node's address and error text, if it only rejects our user.
    ``refused_snapshot``: it has no status because it couldn't load a peer's snapshot correctly.
    ``server``: what it reports about its server, although it has no member's status.
    """

    why: str
    tls_at: str = ""
    untrusted: str = ""
    refused: int = 0
    denied: tuple[str, str] = ("", "")
    refused_snapshot: bool = False
    server: ServerState = field(default_factory=ServerState)


def resolve_member_addresses(
    members: Sequence[RaftMember], statuses: Sequence[NodeStatus]
) -> tuple[tuple[RaftMember, ...], tuple[str, ...]]:
    """Replace each member's host name with the address of the node that reports the member's ID.

    A node that was queried on its own port may share an IP address, so it's matched by ID too.
    Returns the members, and a warning for each unresolved name (except a read replica's), because
    we can't tell whether that member's task has stopped.
    """
    address_by_id = {status.report.raft_id: status.address for status in statuses}
    resolved, warnings = [], []
    for member in members:
        responding_address = address_by_id.get(member.raft_id, "")
        has_host_name = normalize_ip(member.address) is None
        if has_port(member.address):
            pass  # the adapter has identified the node
        elif responding_address and (has_host_name or has_port(responding_address)):
            member = replace(member, address=responding_address)
        elif has_host_name and not member.replica:
            warnings.append(member.why_not_located())
        resolved.append(member)
    return tuple(resolved), tuple(warnings)


def normalize_ip(host: str) -> str | None:
    """Return an IP address in its compressed form, or ``None`` if ``host`` isn't an IP address."""
    try:
        return ipaddress.ip_address(host).compressed
    except ValueError:
        return None


def index_reports_by_address(statuses: Sequence[NodeStatus]) -> dict[str, MemberStatus]:
    """Map each node's address to its report, whether or not the node is a member. A removed member
    still reports its own ID, and so does a new node at an old member's address."""
    return {status.address: status.report for status in statuses}


def view_if_unqueryable(
    addresses: Sequence[str], refresh: Callable[[float], None]
) -> RaftView | None:
    """Refresh the credentials, and return ``None`` if the nodes can be queried.

    If there are no addresses or the refresh fails, return an empty view that explains why.
    ``refresh`` works like :meth:`~quorumshift.adapters.access.Access.refresh`.
    """
    if not addresses:
        return RaftView(
            (),
            MemberListSource.UNKNOWN,
            reports={},
            unknown=("There are no node addresses to query.",),
        )
    try:
        refresh(_OBSERVATION_SECONDS)
    except Transient as error:
        return RaftView(
            (),
            MemberListSource.UNKNOWN,
            reports={},
            unknown=(f"Could not query the nodes: {error}.",),
        )
    except MissingResource as error:
        unsupported = (f"{error}.",)
        return RaftView(
            (),
            MemberListSource.UNKNOWN,
            reports={},
            unknown=("Could not query the nodes.",),
            unsupported=unsupported,
        )
    return None


def build_unconfirmed_view(
    statuses: Sequence[NodeStatus], unreachable: Sequence[str], unsupported: tuple[str, ...]
) -> RaftView:
    """Build the view for when no quorum confirmed the member list, using the most up-to-date node's
    list if there is one. ``unreachable`` has a reason for each node without a status."""
    candidates = [status for status in statuses if status.members]
    reason = "; ".join(unreachable) or "all nodes responded to the status request"
    if not candidates:
        text = f"No voter returned the member list ({reason})."
        return RaftView(
            (),
            MemberListSource.UNKNOWN,
            index_reports_by_address(statuses),
            unknown=(text,),
            unsupported=unsupported,
        )
    freshest = max(candidates, key=lambda status: (status.report.applied_index, status.report.term))
    members, warnings = resolve_member_addresses(freshest.members or (), statuses)
    warnings = (describe_unconfirmed_list(freshest.address, reason), *warnings)
    return RaftView(
        members,
        MemberListSource.LOCAL,
        index_reports_by_address(statuses),
        unknown=warnings,
        unsupported=unsupported,
    )


def find_self_bootstrapped_nodes(statuses: Sequence[NodeStatus], hint: str = "") -> dict[str, str]:
    """Find the nodes that each bootstrapped a separate cluster, and map their addresses to a phrase
    that describes the problem. ``hint`` is server-specific text to append to the advice.

    Such a node lists only itself as a member. It's recognized only if at least two other nodes
    respond, and all of those belong to one cluster. With two multi-member clusters, or two lone
    nodes, we can't tell which cluster is the service's.
    """
    cluster_sizes = Counter(status.cluster for status in statuses)
    alone = [
        status
        for status in statuses
        if status.members and len(status.members) == 1 and cluster_sizes[status.cluster] == 1
    ]
    others = [status for status in statuses if status not in alone]
    if len(others) < 2 or len({status.cluster for status in others}) != 1:
        return {}
    advice = f"stop the node, and make it join the service's cluster{hint}"
    text = f"formed a separate cluster ({advice})"
    return {status.address: text for status in alone}


def describe_split_clusters(statuses: Sequence[NodeStatus], hint: str = "") -> str:
    """Build a warning that lists each cluster's nodes. ``hint`` is appended to the advice."""
    by_cluster: dict[str, list[str]] = {}
    for status in statuses:
        by_cluster.setdefault(status.cluster, []).append(status.address)
    sides = " and ".join(
        f"{', '.join(addresses)} (cluster {name})" for name, addresses in by_cluster.items()
    )
    return (
        f"The nodes are in different Raft clusters: {sides}. Stop the node that formed a separate "
        f"cluster, and make it join the existing one{hint}."
    )


def describe_tls_problems(unreachable: Sequence[UnreachableReason]) -> Iterator[str]:
    """Yield a sentence, with its remedy, for each TLS problem that makes nodes unreachable."""
    if tls_only_addresses := [reason.tls_at for reason in unreachable if reason.tls_at]:
        yield (
            f"TLS is required by {', '.join(tls_only_addresses)}, but quorumshift connected "
            "without it. Set "
            'raft.tls to "verify-full", and set raft.secret to a secret whose "ca" key contains '
            "the nodes' CA certificate."
        )
    if untrusted := [reason for reason in unreachable if reason.untrusted]:
        yield (
            f'{untrusted[0].why}. The "ca" key in raft.secret must contain the CA that signed the '
            "nodes' certificates, and each certificate must match the node's address or "
            "raft.tls_name."
        )
