"""Combines what the NATS servers report into one view of their cluster.

**The member list** is that of the meta group, and only its leader reports it. The leader lists a
change before it is committed. So the list is confirmed only if a majority of the listed servers
themselves name that leader, and count as many members.

**The other groups.** No call of the system account lists all streams, and a server reports only
those that it runs. But each server's health check fails while the meta group assigns it a stream or
consumer that it does not run, or that is catching up. So if every member answers and passes its
check, the reported groups are all that exist, and no list from an earlier poll is needed. Such a
list could not tell a lost group from a deleted one.

A server's ``size`` is the size of its meta group, or 0 if it isn't in one. A replica's ``wanted``
is its configured replica count, and ``peers`` never includes the reporting server.
"""

import re
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace

from quorumshift.domain.cluster.observation import (
    MemberListSource,
    MemberStatus,
    RaftMember,
    RaftRole,
    RaftView,
    quorum,
)
from quorumshift.domain.cluster.storage import NodeData
from quorumshift.domain.text import and_list, comma_list
from quorumshift.domain.version_numbers import format_version
from quorumshift.servers.statuses import (
    UnreachableReason,
    describe_tls_problems,
    describe_unconfirmed_list,
    normalize_ip,
)
from quorumshift_guard.servers.nats.config import MANUAL
from quorumshift_guard.servers.nats.placement import (
    describe_exceeded_limit,
    find_sole_copies,
    has_pinned_streams,
    predict_obstacles,
)
from quorumshift_guard.servers.nats.replies import Peer, Replica, Server, derive_raft_id
from quorumshift_guard.servers.nats.versions import (
    OLDEST,
    SAVES_MEMORY_STREAMS,
    find_intermediate_version,
    is_too_old,
)

HEARD_SECONDS = 3.0
"""A peer that was heard more recently than three heartbeats is alive."""
_MAX_LISTED_GROUPS = 5
"""How many groups a view names. An execution stores it, and a cluster may have thousands."""
_ADDRESS_IN_NAME = re.compile(r"(?<!\d)\d{1,3}([.-])\d{1,3}\1\d{1,3}\1\d{1,3}(?!\d)")


def build_view(
    answers: Mapping[str, Server | UnreachableReason], trailing: int, *, managed: bool
) -> RaftView:
    """Combine the servers' answers, which are keyed by address, into a view of the cluster.

    ``trailing`` is how many entries a healthy replica may lag. With ``managed`` membership, a
    node's data is lost with its task.
    """
    unreachable = {
        address: answer
        for address, answer in answers.items()
        if isinstance(answer, UnreachableReason)
    }
    answering = [answer for answer in answers.values() if isinstance(answer, Server)]
    servers = [server for server in answering if server.size]  # those in a meta group
    leader = find_meta_leader(servers)
    unsupported = tuple(_list_unsupported_reasons(answering, list(unreachable.values()), leader))
    reports = {
        server.address: _build_member_status(server, servers, leader, trailing, managed)
        for server in servers
    }
    if leader is None:
        cause = (
            "; ".join(failure.why for failure in unreachable.values())
            or "all nodes responded to the status request"
        )
        text = f"Cannot read the member list: the JetStream meta group has no leader ({cause})."
        return RaftView(
            (), MemberListSource.UNKNOWN, reports, unknown=(text,), unsupported=unsupported
        )
    address_by_id = {server.raft_id: server.address for server in answering}
    peer_addresses = {
        peer: address_by_id.get(peer.raft_id) or _guess_address(peer) for peer in leader.peers
    }
    members = (
        RaftMember(leader.raft_id, leader.address, RaftRole.VOTER),
        *(
            RaftMember(peer.raft_id, address, RaftRole.VOTER)
            for peer, address in peer_addresses.items()
        ),
    )
    listed = [
        server for server in servers if server.raft_id in {member.raft_id for member in members}
    ]
    if doubt := _explain_unconfirmed(leader, listed):
        warning = describe_unconfirmed_list(leader.address, doubt)
        return RaftView(
            members, MemberListSource.LOCAL, reports, unknown=(warning,), unsupported=unsupported
        )
    absent = {
        peer: address
        for peer, address in peer_addresses.items()
        if peer.raft_id not in address_by_id
    }
    unknown = tuple(_explain_unlocated(absent, unreachable.keys() - set(peer_addresses.values())))
    incomplete = _truncate_list(
        list(_list_replication_problems(listed, len(members), trailing)), "{} more not shown."
    )
    view = RaftView(members, MemberListSource.CONFIRMED, reports, unknown, unsupported)
    data = {server.address: _describe_data(server) for server in listed}
    return replace(view, incomplete=incomplete, warnings=_find_warnings(listed, managed), data=data)


def _describe_data(server: Server) -> NodeData:
    """Return a server's data directory, and an example of a group that is stored only there. Ignore
    the groups that the guard moves to another server before every restart."""
    # managed=True lists every unreplicated group, and False only those that no volume would keep.
    unreplicated = {replica.title for replica in find_sole_copies(server, managed=True)}
    moved = {replica.title for replica in find_sole_copies(server, managed=False)}
    return NodeData(
        (server.store_dir,) if server.store_dir else (),
        only_copy=min(unreplicated - moved, default=""),
    )


def find_meta_leader(servers: Sequence[Server]) -> Server | None:
    """Return the server that claims to lead the meta group. If several do, choose the one with the
    most followers."""
    claimants = (server for server in servers if server.size and server.leader == server.name)
    return max(
        claimants,
        key=lambda server: sum(other.leader == server.name for other in servers),
        default=None,
    )


def _explain_unconfirmed(leader: Server, listed: Sequence[Server]) -> str:
    """Return why a majority doesn't confirm the leader's member list, or an empty string."""
    size = len(leader.peers) + 1
    if leader.size != size:
        return f"the leader lists {size} members but reports a cluster size of {leader.size}"
    agreeing = {
        server.name for server in listed if (server.leader, server.size) == (leader.name, size)
    }
    if len(agreeing) < quorum(size):
        return f"only {len(agreeing)} of {size} members agree on the leader and the cluster size"
    return ""


def _guess_address(peer: Peer) -> str:
    """Return the IP address in a peer's name, or else the name. NATS lists members only by name."""
    match = _ADDRESS_IN_NAME.search(peer.name)
    return (match and normalize_ip(match[0].replace("-", "."))) or peer.name


def _explain_unlocated(absent: Mapping[Peer, str], unmatched: set[str]) -> Iterator[str]:
    """Yield the reasons why members that didn't respond, and have no known IP address, may still be
    running.

    ``absent`` maps each member that didn't respond to its address or name. ``unmatched`` has the
    unreachable addresses at which no member is listed.
    """
    for peer, address in absent.items():
        if normalize_ip(address):
            continue
        if unmatched:
            yield RaftMember(peer.raft_id, address, RaftRole.VOTER).why_not_located()
        elif not peer.offline and peer.silent < HEARD_SECONDS:
            yield (
                f"Server {peer.name} votes in the JetStream meta group, but is not one of the "
                "service's tasks. Every JetStream server must run in the service, including any "
                "that join the domain through a gateway or leafnodes block."
            )


def _build_member_status(
    server: Server, servers: Sequence[Server], leader: Server | None, max_lag: int, managed: bool
) -> MemberStatus:
    # Terms are compared, so they count only if every server reports one.
    comparable = all(other.position for other in servers)
    term, last, applied = server.position if comparable and server.position else (0, 0, 0)
    peers = leader.peers if leader else ()
    lag_reasons = (_explain_lag(peer, max_lag) for peer in peers if peer.raft_id == server.raft_id)
    unreplicated = find_sole_copies(server, managed=managed)
    return MemberStatus(
        raft_id=server.raft_id,
        term=term,
        leader=derive_raft_id(server.leader) if server.leader else None,
        last_index=last,
        applied_index=applied,
        unhealthy_reason=_explain_too_old(server)
        or (_explain_too_new(server, servers) if managed else "")
        or next(lag_reasons, ""),
        sole_copies=_truncate_list([replica.title for replica in unreplicated], "{} more"),
        cannot_leave=managed and has_pinned_streams(server, servers),
        no_space_reason=_explain_no_space(server, servers),
    )


def _explain_lag(peer: Peer, max_lag: int) -> str:
    """Return how a follower has fallen behind, or an empty string. It may lag by ``max_lag``
    entries, because under load a healthy follower is often an entry or two short of ``current``."""
    if peer.offline or peer.silent >= HEARD_SECONDS:
        return "has lost contact with its leader"
    if peer.current or 0 < peer.lag <= max_lag:
        return ""
    return f"is {peer.lag:,} entries behind" if peer.lag else "has not caught up"


def _list_replication_problems(
    members: Sequence[Server], cluster_size: int, max_lag: int
) -> Iterator[str]:
    """Yield the reasons why some streams or consumers may not be fully replicated."""
    groups: dict[str, dict[str, Replica]] = {}
    for server in members:
        for replica in server.replicas:
            groups.setdefault(replica.title, {})[server.name] = replica
    for title, copies in sorted(groups.items()):
        if problem := _explain_group_problem(copies, max_lag):
            yield f"The {title} {problem}."
    for server in members:
        if server.unready:
            yield f"{server.address} is not ready: {server.unready}."
    if missing := cluster_size - len(members):
        yield (
            f"The stream list may be incomplete, because {missing} of the members did not report "
            "their streams."
        )


def _explain_group_problem(copies: Mapping[str, Replica], max_lag: int) -> str:
    """Return what's wrong with a stream's or consumer's Raft group, or an empty string. ``copies``
    is keyed by server name."""
    leaders = [name for name, replica in copies.items() if replica.leader == name]
    if len(leaders) != 1:
        return f"has more than one leader ({and_list(leaders)})" if leaders else "has no leader"
    leader_replica = copies[leaders[0]]
    size = len(leader_replica.peers) + 1
    # After a removal, NATS puts a durable consumer on all servers of its stream.
    has_surplus = size > leader_replica.wanted and not leader_replica.consumer
    if size < leader_replica.wanted or has_surplus:
        return f"has {size} replicas instead of {leader_replica.wanted}"
    for peer in leader_replica.peers:
        follows = peer.name in copies and copies[peer.name].leader == leader_replica.leader
        why = _explain_lag(peer, max_lag)
        if not why and not follows:
            why = "is not following its leader"
        if why:
            return f"has a replica on {peer.name} that {why}"
    return ""


def _find_warnings(members: Sequence[Server], managed: bool) -> dict[str, str]:
    """Warn about groups that are unreplicated, or can't be saved or moved. Map each to its fix."""
    warnings = {}
    # managed=True lists every unreplicated group, whatever the actual membership.
    unreplicated = {
        replica.title for server in members for replica in find_sole_copies(server, managed=True)
    }
    if unreplicated:
        titles = and_list(_truncate_list(sorted(unreplicated), "{} more"))
        problem = f"there is only one replica of {titles}"
        warnings[problem] = (
            "configure three replicas. Without a volume, the data is lost if the task that hosts "
            "it crashes"
        )
    unsaved = {
        replica.title
        for server in members
        for replica in server.replicas
        if replica.in_memory and not replica.consumer and server.version < SAVES_MEMORY_STREAMS
    }
    if unsaved:
        titles = and_list(_truncate_list(sorted(unsaved), "{} more"))
        warnings[f"no snapshot can include {titles}"] = (
            "if you need a backup of a memory stream, upgrade to 2.15. Otherwise, use file storage"
        )
    obstacles = (
        obstacle
        for server in members
        for obstacle in predict_obstacles(server, members, managed=managed)
    )
    for obstacle in list(dict.fromkeys(obstacles))[:_MAX_LISTED_GROUPS]:
        note = " (without volumes, a deployment has to move the stream)" if managed else ""
        warnings[obstacle.problem + note] = obstacle.fix
    return warnings


def _explain_no_space(server: Server, servers: Sequence[Server]) -> str:
    """Describe the storage limit that this server exceeds, if any. Report nothing if at least half
    of the servers are full, because a deployment may be what adds space."""
    if sum(bool(describe_exceeded_limit(other)) for other in servers) * 2 >= len(servers):
        return ""
    return describe_exceeded_limit(server)


def _truncate_list(texts: Sequence[str], overflow_template: str) -> tuple[str, ...]:
    """Keep the first few texts, and replace the rest with their count in ``overflow_template``."""
    omitted = len(texts) - _MAX_LISTED_GROUPS
    if omitted > 0:
        return (*texts[:_MAX_LISTED_GROUPS], overflow_template.format(omitted))
    return tuple(texts)


def _explain_too_old(server: Server) -> str:
    if not is_too_old(server.version):
        return ""
    return (
        f"runs nats-server {format_version(server.version)}, "
        f"but {format_version(OLDEST)} or later is required"
    )


def _explain_too_new(server: Server, servers: Sequence[Server]) -> str:
    """Return why this server can't receive streams from the oldest server, or an empty string."""
    oldest = min(other.version for other in servers)
    if not (intermediate := find_intermediate_version(oldest, server.version)):
        return ""
    return (
        f"runs nats-server {format_version(server.version)}, which cannot receive streams from "
        f"{format_version(oldest)}. Deploy {intermediate} or a later patch release first"
    )


def _list_unsupported_reasons(
    servers: Sequence[Server], unreachable: Sequence[UnreachableReason], leader: Server | None
) -> Iterator[str]:
    """Yield the reasons why quorumshift can't guard this cluster.

    Most are reported only if no leader is visible, because a single new task with the wrong
    settings just fails to join.
    """
    if leader and _explain_too_old(leader):
        yield (
            f"{leader.address} {_explain_too_old(leader)}. Upgrade the cluster without "
            "quorumshift first."
        )
    if len({server.cluster for server in servers if server.size}) > 1:
        sides = comma_list(
            f"{server.address} ({server.cluster})" for server in servers if server.size
        )
        yield (
            f"The servers are in different NATS clusters: {sides}. Use the same cluster name on "
            "all of them."
        )
    if leader:
        return
    yield from describe_tls_problems(unreachable)
    if denied := [failure.denied for failure in unreachable if any(failure.denied)]:
        addresses = comma_list(address for address, _ in denied)
        _, first_error = denied[0]
        yield (
            f"{addresses} rejected the credentials: {first_error}. "
            "raft.secret must contain a system account user with the permissions listed in "
            f"{MANUAL}. If you use auth_callout, add the user to auth_users. If you use "
            "verify_and_map, the certificate must identify the user. The user's "
            "allowed_connection_types must include STANDARD. NKeys, operator JWTs and "
            "proxy_required are not supported."
        )
    if servers and not unreachable and not any(server.size for server in servers):
        yield "No server is running clustered JetStream, so there is no quorum to guard."
