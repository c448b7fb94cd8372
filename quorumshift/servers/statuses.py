"""Combines what the nodes report into one view of their cluster."""

from __future__ import annotations

import ipaddress
from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass, replace

from quorumshift.adapters.connection import has_port
from quorumshift.domain.cluster.observation import (
    MemberListSource,
    MemberStatus,
    RaftMember,
    RaftRole,
    RaftView,
)
from quorumshift.domain.errors import MissingResource, Transient

_OBSERVATION_SECONDS = 30.0
"""More than one observation takes."""


def voters_of(members: Iterable[RaftMember]) -> frozenset[str]:
    """The Raft ids of the voters."""
    return frozenset(member.raft_id for member in members if member.role is RaftRole.VOTER)


def leader_of(view: RaftView) -> str | None:
    """The leader's Raft id, if the members in the highest term agree on it."""
    ids = {member.raft_id for member in view.members}
    reports = [report for report in view.reports.values() if report.raft_id in ids]
    term = max((report.term for report in reports), default=0)
    leaders = {report.leader for report in reports if report.term == term} - {None}
    return leaders.pop() if len(leaders) == 1 else None


def find(raft_id: str | None, view: RaftView) -> tuple[MemberStatus | None, str]:
    """This member's report and address.

    The address is where the node answers. An unreachable member has no report, and the address in
    the member list. A non-member has neither.
    """
    for address, report in view.reports.items():
        if report.raft_id == raft_id:
            return report, address
    return None, next((m.address for m in view.members if m.raft_id == raft_id), "")


def own_list(address: str, because: str) -> str:
    """Return the warning about a member list that only one node reported."""
    return (
        f"The member list from {address} may be out of date, because a quorum did not confirm it "
        f"({because})."
    )


@dataclass(frozen=True, slots=True)
class NodeStatus:
    """One node's own status.

    ``address``: where it answered.
    ``cluster``: the id of its cluster.
    ``report``: its term, leader and log position.
    ``members``: the member list that it knows; ``None`` for a learner's, which may be out of date.
    """

    address: str
    cluster: str
    report: MemberStatus
    members: tuple[RaftMember, ...] | None


@dataclass(frozen=True, slots=True)
class UnreachableReason:
    """Why a node counts as unreachable.

    ``why``: the reason, for the operator.
    ``tls_at``: its address, if it only speaks TLS, and we do not.
    ``untrusted``: its address, if its certificate cannot be verified.
    ``refused``: the HTTP status with which it refuses all clients like ours; 0: it did not.
    ``denied``: its address and its error, if it only refuses our user.
    """

    why: str
    tls_at: str = ""
    untrusted: str = ""
    refused: int = 0
    denied: tuple[str, str] = ("", "")


def with_addresses(
    members: Sequence[RaftMember], statuses: Sequence[NodeStatus]
) -> tuple[tuple[RaftMember, ...], tuple[str, ...]]:
    """Return the members with IP addresses in place of host names, and a warning for each member
    whose name stays because it is unreachable: nobody can tell whether its task is gone. A node
    with a port of its own may share its address, so it too is found by its id."""
    where = {one.report.raft_id: one.address for one in statuses}
    found, warnings = [], []
    for member in members:
        answers_at = where.get(member.raft_id, "")
        by_name = ip_address(member.address) is None
        if has_port(member.address):
            pass  # the adapter has identified the node
        elif answers_at and (by_name or has_port(answers_at)):
            member = replace(member, address=answers_at)
        elif by_name and not member.replica:
            warnings.append(member.why_not_located())
        found.append(member)
    return tuple(found), tuple(warnings)


def ip_address(host: str) -> str | None:
    """The address in its short form; ``None``: it is a host name."""
    try:
        return ipaddress.ip_address(host).compressed
    except ValueError:
        return None


def reports(statuses: Sequence[NodeStatus]) -> dict[str, MemberStatus]:
    """Reports by address. A removed member still reports its own id, and so does a new node at
    the address of an old one."""
    return {one.address: one.report for one in statuses}


def view_if_unqueryable(
    addresses: Sequence[str], refresh: Callable[[float], None]
) -> RaftView | None:
    """Return the view if no node can be queried; ``None``: they can. ``refresh``: gets the
    credentials for so many seconds, as :meth:`~quorumshift.adapters.access.Access.refresh` does."""
    if not addresses:
        return RaftView(
            (), MemberListSource.UNKNOWN, {}, ("There are no node addresses to query.",)
        )
    try:
        refresh(_OBSERVATION_SECONDS)
    except Transient as error:
        return RaftView((), MemberListSource.UNKNOWN, {}, (f"Could not query the nodes: {error}.",))
    except MissingResource as error:
        limits = (f"{error}.",)
        return RaftView((), MemberListSource.UNKNOWN, {}, ("Could not query the nodes.",), limits)
    return None


def unconfirmed(
    statuses: Sequence[NodeStatus], unreachable: Sequence[str], unsupported: tuple[str, ...]
) -> RaftView:
    """Return the view if no quorum confirmed a member list: the list of the most up-to-date node,
    or none. ``unreachable``: why each of the other nodes does not count."""
    own = [(one.report.applied_index, one.report.term, one) for one in statuses if one.members]
    because = "; ".join(unreachable) or "all nodes responded to the status request"
    if not own:
        text = f"No voter returned the member list ({because})."
        return RaftView((), MemberListSource.UNKNOWN, reports(statuses), (text,), unsupported)
    freshest = max(own, key=lambda entry: entry[:2])[2]
    members, warnings = with_addresses(freshest.members or (), statuses)
    warnings = (own_list(freshest.address, because), *warnings)
    return RaftView(members, MemberListSource.LOCAL, reports(statuses), warnings, unsupported)


def self_bootstrapped(statuses: Sequence[NodeStatus], hint: str = "") -> dict[str, str]:
    """Find the nodes that each bootstrapped a cluster of their own. Returns address → the rest of a
    sentence about it. ``hint``: the server kind's addition to the advice.

    Such a node's member list holds only itself. It is recognised only if at least two other nodes
    respond and all others belong to one cluster. With two clusters of several members, or two lone
    nodes, nobody can tell which cluster is the service's.
    """
    sizes = Counter(one.cluster for one in statuses)
    alone = [
        one for one in statuses if one.members and len(one.members) == 1 and sizes[one.cluster] == 1
    ]
    others = [one for one in statuses if one not in alone]
    if len(others) < 2 or len({one.cluster for one in others}) != 1:
        return {}
    advice = f"stop the node, and make it join the service's cluster{hint}"
    text = f"formed a separate cluster ({advice})"
    return {one.address: text for one in alone}


def several_clusters(statuses: Sequence[NodeStatus], hint: str = "") -> str:
    """Which addresses belong to which cluster, and what to do about it."""
    by_cluster: dict[str, list[str]] = {}
    for one in statuses:
        by_cluster.setdefault(one.cluster, []).append(one.address)
    sides = " and ".join(f"{', '.join(at)} (cluster {name})" for name, at in by_cluster.items())
    return (
        f"The nodes are in different Raft clusters: {sides}. Stop the node that formed a separate "
        f"cluster, and make it join the existing one{hint}."
    )


def tls_troubles(unreachable: Sequence[UnreachableReason]) -> Iterator[str]:
    """Yield a sentence, with its remedy, for each TLS problem that makes nodes unreachable."""
    if secure := [one.tls_at for one in unreachable if one.tls_at]:
        yield (
            f"TLS is required by {', '.join(secure)}, but quorumshift connected without it. Set "
            'raft.tls to "verify-full", and set raft.secret to a secret whose "ca" key contains '
            "the nodes' CA certificate."
        )
    if untrusted := [one for one in unreachable if one.untrusted]:
        yield (
            f'{untrusted[0].why}. The "ca" key in raft.secret must contain the CA that signed the '
            "nodes' certificates, and each certificate must match the node's address or "
            "raft.tls_name."
        )
