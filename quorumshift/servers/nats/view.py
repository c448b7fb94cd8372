"""Combines what the NATS servers report into one view of their cluster.

**The member list** is that of the meta group, and only its leader reports it. The leader lists a
change before it is committed. So the list is confirmed only if a majority of the listed servers
themselves name that leader, and count as many members.

**The other groups.** No call of the system account lists all streams, and a server reports only
those that it runs. But each server's health check fails while the meta group assigns it a stream or
consumer that it does not run, or that is catching up. So if every member answers and passes its
check, the reported groups are all that exist, and no list from an earlier poll is needed. Such a
list could not tell a lost group from a deleted one.
"""

from __future__ import annotations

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
from quorumshift.servers.nats.config import MANUAL
from quorumshift.servers.nats.placement import cannot_leave, foreseen, over_limit, sole_copies
from quorumshift.servers.nats.replies import Peer, Replica, Server, raft_id_of
from quorumshift.servers.nats.versions import OLDEST, bridge, dotted, too_old
from quorumshift.servers.statuses import UnreachableReason, ip_address, own_list, tls_troubles

HEARD_SECONDS = 3.0
"""A peer that was heard more recently than three heartbeats is alive."""
_MOST_NAMED = 5
"""How many groups a view names. An execution stores it, and a cluster may have thousands."""
_ADDRESS_IN_NAME = re.compile(r"(?<!\d)\d{1,3}([.-])\d{1,3}\1\d{1,3}\1\d{1,3}(?!\d)")


def view_of(
    answers: Mapping[str, Server | UnreachableReason], trailing: int, *, managed: bool
) -> RaftView:
    """Return the view. ``answers``: by address. ``trailing``: how many entries a replica may be
    behind. ``managed``: a node's data end with its task."""
    silent = {at: one for at, one in answers.items() if isinstance(one, UnreachableReason)}
    answering = [one for one in answers.values() if isinstance(one, Server)]
    servers = [one for one in answering if one.size]
    leader = meta_leader(servers)
    unsupported = tuple(_unsupported(answering, list(silent.values()), leader))
    reports = {one.address: _report(one, servers, leader, trailing, managed) for one in servers}
    if leader is None:
        because = (
            "; ".join(one.why for one in silent.values())
            or "all nodes responded to the status request"
        )
        text = f"Cannot read the member list: the JetStream meta group has no leader ({because})."
        return RaftView((), MemberListSource.UNKNOWN, reports, (text,), unsupported)
    where = {one.raft_id: one.address for one in answering}
    places = {peer: where.get(peer.raft_id) or _place(peer) for peer in leader.peers}
    members = (
        RaftMember(leader.raft_id, leader.address, RaftRole.VOTER),
        *(RaftMember(peer.raft_id, at, RaftRole.VOTER) for peer, at in places.items()),
    )
    listed = [one for one in servers if one.raft_id in {member.raft_id for member in members}]
    if doubt := _unconfirmed(leader, listed):
        warning = own_list(leader.address, doubt)
        return RaftView(members, MemberListSource.LOCAL, reports, (warning,), unsupported)
    absent = {peer: at for peer, at in places.items() if peer.raft_id not in where}
    unknown = tuple(_unlocated(absent, silent.keys() - set(places.values())))
    incomplete = _some(list(_incomplete(listed, len(members), trailing)), "{} more not shown.")
    view = RaftView(members, MemberListSource.CONFIRMED, reports, unknown, unsupported)
    data = {server.address: _describe_data(server) for server in listed}
    return replace(view, incomplete=incomplete, warnings=_warnings(listed, managed), data=data)


def _describe_data(server: Server) -> NodeData:
    """Leave out the copies that the guard moves to another server before every restart."""
    alone = {replica.title for replica in sole_copies(server, managed=True)}
    moved = {replica.title for replica in sole_copies(server, managed=False)}
    return NodeData((server.store_dir,) if server.store_dir else (), min(alone - moved, default=""))


def meta_leader(servers: Sequence[Server]) -> Server | None:
    """Return the server that claims to lead; of several, the one that most others name."""
    claims = (one for one in servers if one.size and one.leader == one.name)
    return max(claims, key=lambda one: sum(o.leader == one.name for o in servers), default=None)


def _unconfirmed(leader: Server, listed: Sequence[Server]) -> str:
    size = len(leader.peers) + 1
    if leader.size != size:
        return f"the leader lists {size} members but reports a cluster size of {leader.size}"
    agreeing = {one.name for one in listed if (one.leader, one.size) == (leader.name, size)}
    if len(agreeing) < quorum(size):
        return f"only {len(agreeing)} of {size} members agree on the leader and the cluster size"
    return ""


def _place(peer: Peer) -> str:
    """NATS lists its members by name. That of an unreachable one may have its address in it."""
    found = _ADDRESS_IN_NAME.search(peer.name)
    return (found and ip_address(found[0].replace("-", "."))) or peer.name


def _unlocated(absent: Mapping[Peer, str], unmatched: set[str]) -> Iterator[str]:
    """Yield why a member that did not answer must not be taken for one whose task is gone.
    ``unmatched``: the unreachable addresses at which no member is listed."""
    for peer, place in absent.items():
        if ip_address(place):
            continue
        if unmatched:
            yield RaftMember(peer.raft_id, place, RaftRole.VOTER).why_not_located()
        elif not peer.offline and peer.silent < HEARD_SECONDS:
            yield (
                f"Server {peer.name} votes in the JetStream meta group, but is not one of the "
                "service's tasks. Every JetStream server must run in the service, including any "
                "that join the domain through a gateway or leafnodes block."
            )


def _report(
    server: Server, servers: Sequence[Server], leader: Server | None, trailing: int, managed: bool
) -> MemberStatus:
    # Terms are compared, so they count only if every server reports one.
    comparable = all(one.position for one in servers)
    term, last, applied = server.position if comparable and server.position else (0, 0, 0)
    peers = leader.peers if leader else ()
    lagging = (_behind(one, trailing) for one in peers if one.raft_id == server.raft_id)
    alone = sole_copies(server, managed=managed)
    return MemberStatus(
        raft_id=server.raft_id,
        term=term,
        leader=raft_id_of(server.leader) if server.leader else None,
        last_index=last,
        applied_index=applied,
        unhealthy_reason=_too_old(server)
        or (_too_new(server, servers) if managed else "")
        or next(lagging, ""),
        sole_copies=_some([one.title for one in alone], "{} more"),
        cannot_leave=managed and cannot_leave(server, servers),
        no_space_reason=_no_room(server, servers),
    )


def _behind(peer: Peer, trailing: int) -> str:
    """Under load a healthy follower is often not ``current``, by an entry or two."""
    if peer.offline or peer.silent >= HEARD_SECONDS:
        return "has lost contact with its leader"
    if peer.current or 0 < peer.lag <= trailing:
        return ""
    return f"is {peer.lag:,} entries behind" if peer.lag else "has not caught up"


def _incomplete(members: Sequence[Server], size: int, trailing: int) -> Iterator[str]:
    groups: dict[str, dict[str, Replica]] = {}
    for server in members:
        for replica in server.replicas:
            groups.setdefault(replica.title, {})[server.name] = replica
    for title, copies in sorted(groups.items()):
        if flaw := _flaw(copies, trailing):
            yield f"The {title} {flaw}."
    for server in members:
        if server.unready:
            yield f"{server.address} is not ready: {server.unready}."
    if missing := size - len(members):
        yield (
            f"The stream list may be incomplete, because {missing} of the members did not report "
            "their streams."
        )


def _flaw(copies: Mapping[str, Replica], trailing: int) -> str:
    """What a group lacks. ``copies``: by the name of their server."""
    leaders = [name for name, one in copies.items() if one.leader == name]
    if len(leaders) != 1:
        return f"has more than one leader ({and_list(leaders)})" if leaders else "has no leader"
    led = copies[leaders[0]]
    size = len(led.peers) + 1
    # After a removal, NATS puts a durable consumer on all servers of its stream.
    if size < led.wanted or (size > led.wanted and not led.consumer):
        return f"has {size} replicas instead of {led.wanted}"
    for peer in led.peers:
        follows = peer.name in copies and copies[peer.name].leader == led.leader
        if why := _behind(peer, trailing) or ("" if follows else "is not following its leader"):
            return f"has a replica on {peer.name} that {why}"
    return ""


def _warnings(members: Sequence[Server], managed: bool) -> dict[str, str]:
    warnings = {}
    if alone := {one.title for server in members for one in sole_copies(server, managed=True)}:
        seen = f"there is only one replica of {and_list(_some(sorted(alone), '{} more'))}"
        warnings[seen] = (
            "configure three replicas. Without a volume, the data is lost if the task that hosts "
            "it crashes"
        )
    found = (one for server in members for one in foreseen(server, members, managed=managed))
    for one in list(dict.fromkeys(found))[:_MOST_NAMED]:
        when = " (without volumes, a deployment has to move the stream)" if managed else ""
        warnings[one.seen + when] = one.fix
    return warnings


def _no_room(server: Server, servers: Sequence[Server]) -> str:
    """If most servers are full, a deployment may be what brings more room."""
    if sum(bool(over_limit(one)) for one in servers) * 2 >= len(servers):
        return ""
    return over_limit(server)


def _some(texts: Sequence[str], rest: str) -> tuple[str, ...]:
    more = len(texts) - _MOST_NAMED
    return (*texts[:_MOST_NAMED], *([rest.format(more)] if more > 0 else ()))


def _too_old(server: Server) -> str:
    if not too_old(server.version):
        return ""
    return f"runs nats-server {dotted(server.version)}, but {dotted(OLDEST)} or later is required"


def _too_new(server: Server, servers: Sequence[Server]) -> str:
    oldest = min(one.version for one in servers)
    if not (needed := bridge(oldest, server.version)):
        return ""
    return (
        f"runs nats-server {dotted(server.version)}, which cannot receive streams from "
        f"{dotted(oldest)}. Deploy {needed} or a later patch release first"
    )


def _unsupported(
    servers: Sequence[Server], silent: Sequence[UnreachableReason], leader: Server | None
) -> Iterator[str]:
    """A new task with wrong settings only fails to join. So most of these count only while they
    keep us from seeing the cluster."""
    if leader and _too_old(leader):
        yield f"{leader.address} {_too_old(leader)}. Upgrade the cluster without quorumshift first."
    if len({one.cluster for one in servers if one.size}) > 1:
        sides = comma_list(f"{one.address} ({one.cluster})" for one in servers if one.size)
        yield (
            f"The servers are in different NATS clusters: {sides}. Use the same cluster name on "
            "all of them."
        )
    if leader:
        return
    yield from tls_troubles(silent)
    if denied := [one.denied for one in silent if any(one.denied)]:
        yield (
            f"{comma_list((at for at, _ in denied))} rejected the credentials: {denied[0][1]}. "
            "raft.secret must contain a system account user with the permissions listed in "
            f"{MANUAL}. If you use auth_callout, add the user to auth_users. If you use "
            "verify_and_map, the certificate must identify the user. The user's "
            "allowed_connection_types must include STANDARD. NKeys, operator JWTs and "
            "proxy_required are not supported."
        )
    if servers and not silent and not any(one.size for one in servers):
        yield "No server is running clustered JetStream, so there is no quorum to guard."
