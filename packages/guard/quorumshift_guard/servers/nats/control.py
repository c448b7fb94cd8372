"""A NATS JetStream cluster, observed and changed as a user of the system account.

How nats-server changes members (``server/jetstream_cluster.go``, and seen on 2.9.10 to 2.15.1):

- A server that connects to the others gets a vote in the meta group by itself.
- It removes any member on request, and gives its streams to others *without their data*. Replicas
  catch up from their leader, but a stream with one replica comes back empty, and looks healthy. So
  every stream is moved first. Only 2.15 can evacuate a server in one call; all can move a stream.
- An unreachable server may come back with the only copy of a stream. So it is not removed while its
  routes are open. They close as soon as its process ends; ``offline`` comes minutes later.
"""

from __future__ import annotations

import time
from collections.abc import Mapping, Sequence
from typing import NamedTuple

from quorumshift.domain.cluster.observation import MemberListSource, RaftView, quorum
from quorumshift.domain.cluster.replica_consistency import (
    Agreement,
    Comparison,
    build_unknown_comparison,
)
from quorumshift.domain.errors import ChangeRefused, Transient
from quorumshift.domain.text import comma_list
from quorumshift.servers.changes import CHECK_LOG_ADVICE, RETRY_ADVICE, refuse_if_leader
from quorumshift.servers.statuses import UnreachableReason, view_if_unqueryable
from quorumshift_guard.servers.nats import KIND
from quorumshift_guard.servers.nats.client import MOVE, REMOVE, STEP_DOWN, NatsClient, NoAnswerError
from quorumshift_guard.servers.nats.copies import Samples
from quorumshift_guard.servers.nats.placement import (
    MAX_CONCURRENT_MOVES,
    choose_next_moves,
    find_obstacles,
    find_streams_to_move,
)
from quorumshift_guard.servers.nats.replies import Json, Replica, Server, derive_raft_id
from quorumshift_guard.servers.nats.versions import AIMS_LEADERSHIP
from quorumshift_guard.servers.nats.view import build_view, find_meta_leader

_RIGHTS_SECONDS = 300.0
"""How long the user's rights count as tested."""
_NOBODY = "quorumshift-probe"
_PROBES: Mapping[str, Json] = {
    STEP_DOWN: {"placement": {"cluster": _NOBODY}},
    f"{MOVE}.{_NOBODY}.{_NOBODY}": {"server": _NOBODY},
}
"""Requests that test a right, and change nothing: they name what does not exist."""
_COMPARE_SECONDS, _LEAST_ROUNDS = 3.0, 3
"""How long, and in how many samples, a copy must stand still before it counts as different."""
_FIRST_PAUSE, _LONGEST_PAUSE = 0.05, 0.4
_RECENT_SECONDS = 1.0
"""For how long a poll serves as the first sample of a comparison."""
_NO_PEERS = 10005
_NOT_YET = {10008, 10009, 10040, 10044, 10059, 10124, 10202, 10226}
"""Error codes (``server/errors.json``): an election, a server or stream that is gone meanwhile, and
a move or removal that is under way."""


class _Cluster(NamedTuple):
    """One observation with a confirmed member list. ``members``: those that answered, by id.
    ``earlier``: the servers in the poll just before it, if there was one."""

    view: RaftView
    leader: Server
    members: Mapping[str, Server]
    earlier: Sequence[Server]

    def lists(self, raft_id: str) -> bool:
        return any(one.raft_id == raft_id for one in self.view.members)


class NatsRaft:
    """Implements ``RaftControl``, ``Draining`` and ``Comparing`` of ``ports.raft``.

    ``trailing``: how many entries a replica may be behind. ``managed``: whether servers are
    removed, not restarted on their volumes. ``known``: addresses that every change asks too,
    because one server alone confirms no member list.
    """

    dialect = KIND.full_capabilities
    abilities = KIND.abilities

    def __init__(
        self, client: NatsClient, trailing: int, *, managed: bool, known: Sequence[str] = ()
    ) -> None:
        self._client, self._trailing, self._known = client, trailing, known
        self._probes = {**_PROBES, **({REMOVE: {"peer_id": _NOBODY}} if managed else {})}
        self._managed, self._allowed_until = managed, 0.0
        self._last_poll: tuple[float, Sequence[Server]] = 0.0, ()

    def observe(self, addresses: Sequence[str]) -> RaftView:
        """Ask all addresses at once. Never raises."""
        return self._observe(addresses)[0]

    def compare(self, addresses: Sequence[str]) -> Comparison:
        """See ``ports.Comparing``."""
        if view := view_if_unqueryable(addresses, self._client.access.refresh):
            return build_unknown_comparison(" ".join(view.unknown).removesuffix("."))
        earlier = self._recent()
        answers = self._client.servers(list(dict.fromkeys(addresses)), {})
        if silent := [one.why for one in answers if isinstance(one, UnreachableReason)]:
            return build_unknown_comparison("; ".join(silent))
        servers = [one for one in answers if isinstance(one, Server)]
        return self._sample(servers, earlier, moving=True).comparison()

    def why_unreachable(self, address: str) -> str:
        """See ``ports.CheckedRaft``."""
        (found,) = self._client.servers([address], {})
        if isinstance(found, UnreachableReason):
            return found.why
        return (
            ""
            if found.size
            else f"{address} is not running clustered JetStream, or was removed from the cluster"
        )

    def admit(self, address: str, via: Sequence[str]) -> None:
        """Do nothing, because a server joins by itself. Refuses one that cannot."""
        _, servers = self._observe([address])
        if any(not one.enabled for one in servers):
            raise ChangeRefused(
                f"Cannot add {address} to the cluster: JetStream is disabled there, which happens "
                "after a server is removed. Stop its task, and use a new server_name for the "
                "replacement"
            )

    def promote(self, raft_id: str, via: Sequence[str]) -> None:
        """Refuse: NATS has no learners."""
        raise ChangeRefused(
            f"Cannot promote member {raft_id}: every NATS member is already a voter"
        )

    def transfer(self, raft_id: str, via: Sequence[str]) -> None:
        """Have the meta leader step down, unless it is this member. An old version picks the
        successor itself."""
        what = f"transfer leadership to member {raft_id}"
        cluster = self._confirmed(what, via)
        if not cluster.lists(raft_id):
            raise ChangeRefused(f"Cannot {what}: member not found. Check the current member list")
        if raft_id not in cluster.members:
            raise Transient(f"Cannot {what}: the member did not respond. {RETRY_ADVICE}")
        if cluster.leader.raft_id != raft_id:
            aim = {"placement": {"preferred": cluster.members[raft_id].name}}
            aims = cluster.leader.version >= AIMS_LEADERSHIP
            self._request(what, cluster.leader, {STEP_DOWN: aim if aims else {}})

    def drain(self, raft_id: str, via: Sequence[str]) -> None:
        """Begin to move what a restart of this member would lose to other servers."""
        what = f"move the streams off member {raft_id}"
        cluster = self._confirmed(what, via)
        if raft_id not in cluster.members:
            raise Transient(f"Cannot {what}: the member did not respond. {RETRY_ADVICE}")
        server = cluster.members[raft_id]
        self._move(what, cluster, server, find_streams_to_move(server, managed=self._managed))

    def remove(self, raft_id: str, via: Sequence[str]) -> None:
        """Move every stream off a member, and remove it. ``Transient`` until they have moved."""
        what = f"remove member {raft_id}"
        cluster = self._confirmed(what, via)
        if not cluster.lists(raft_id):
            return
        refuse_if_leader(what, raft_id, cluster.view)
        staying = cluster.members.keys() - {raft_id}
        if len(staying) < quorum(len(cluster.view.members) - 1):
            raise Transient(
                f"Cannot {what}: too few of the other members responded to form a quorum. "
                f"{RETRY_ADVICE}"
            )
        if server := cluster.members.get(raft_id):
            self._evacuate(what, cluster, server)
        elif self._may_be_connected(raft_id, cluster):
            raise Transient(
                f"Cannot {what}: the member did not respond, but may still be connected and hold "
                f"the only copy of a stream. {RETRY_ADVICE}. If this persists, stop its task"
            )
        self._request(what, cluster.leader, {REMOVE: {"peer_id": raft_id}})

    def _may_be_connected(self, raft_id: str, cluster: _Cluster) -> bool:
        """Whether a route of the leader may lead to this member. Version 2.9 does not name a
        route's server, so each unknown one is asked through the leader."""
        leader = cluster.leader
        unknown = leader.routes - {one.process for one in cluster.members.values()}
        try:
            return raft_id in map(
                derive_raft_id, self._client.names(leader.address, sorted(unknown))
            )
        except NoAnswerError:
            return True

    def _evacuate(self, what: str, cluster: _Cluster, server: Server) -> None:
        """Return if this server has no stream, and the others are whole without it."""
        if streams := [one for one in server.replicas if not one.consumer]:
            self._move(what, cluster, server, streams)
            names = comma_list(one.title for one in streams[:MAX_CONCURRENT_MOVES])
            raise Transient(f"Cannot {what} yet: the member still hosts {names}. {RETRY_ADVICE}")
        if cluster.view.incomplete:
            raise Transient(f"Cannot {what} yet: {cluster.view.incomplete[0]} {RETRY_ADVICE}")

    def _move(
        self, what: str, cluster: _Cluster, server: Server, streams: Sequence[Replica]
    ) -> None:
        """Start the next moves, unless one of the streams cannot move. NATS adds a replica, waits
        until it has caught up, and then drops this server's. The consumers move with it."""
        members = list(cluster.members.values())
        if found := next(find_obstacles(server, streams, members), None):
            raise ChangeRefused(f"Cannot {what}: {found.problem}. To continue, {found.fix}")
        if moves := choose_next_moves(streams):
            if any(one.wanted > 1 for one in moves):
                self._require_sound_copies(what, cluster, server)
            source = {"server": server.name}
            requests = {f"{MOVE}.{one.account}.{one.stream}": source for one in moves}
            self._request(what, cluster.leader, requests)

    def _require_sound_copies(self, what: str, cluster: _Cluster, server: Server) -> None:
        """NATS drops the old replica by itself, whatever the new one holds. So the copies are
        compared before each batch of moves."""
        samples = self._sample(list(cluster.members.values()), cluster.earlier, moving=False)
        if samples.can_spare(server.address):
            return
        found = samples.comparison()
        if found.agreement is Agreement.UNKNOWN:
            raise Transient(f"Cannot {what} yet: {found.sentence} {RETRY_ADVICE}")
        raise ChangeRefused(f"Cannot {what}: {found.sentence.removesuffix('.')}")

    def _sample(
        self, servers: Sequence[Server], earlier: Sequence[Server], *, moving: bool
    ) -> Samples:
        """Ask the servers again until all copies agree, or the time is over."""
        samples, end = Samples(servers, earlier, moving=moving), time.monotonic() + _COMPARE_SECONDS
        addresses = [one.address for one in servers]
        while samples.open and (samples.rounds < _LEAST_ROUNDS or time.monotonic() < end):
            time.sleep(min(_LONGEST_PAUSE, _FIRST_PAUSE * 2 ** (samples.rounds - 1)))
            samples.add([s for s in self._client.servers(addresses, {}) if isinstance(s, Server)])
        return samples

    def _observe(self, addresses: Sequence[str]) -> tuple[RaftView, list[Server]]:
        if view := view_if_unqueryable(addresses, self._client.access.refresh):
            return view, []
        addresses, now = list(dict.fromkeys(addresses)), time.monotonic()
        probes = self._probes if now >= self._allowed_until else {}
        answers = dict(zip(addresses, self._client.servers(addresses, probes), strict=True))
        view = build_view(answers, self._trailing, managed=self._managed)
        if probes and view.membership is MemberListSource.CONFIRMED:
            self._allowed_until = now + _RIGHTS_SECONDS
        servers = [one for one in answers.values() if isinstance(one, Server)]
        self._last_poll = time.time(), servers
        return view, servers

    def _recent(self) -> Sequence[Server]:
        """The wall clock also runs while a function is frozen."""
        at, servers = self._last_poll
        return servers if 0 <= time.time() - at < _RECENT_SECONDS else ()

    def _confirmed(self, what: str, via: Sequence[str]) -> _Cluster:
        earlier = self._recent()
        view, servers = self._observe([*via, *self._known])
        leader = find_meta_leader(servers)
        if view.unsupported:
            raise ChangeRefused(f"Cannot {what}: {' '.join(view.unsupported)}")
        if leader is None or view.membership is not MemberListSource.CONFIRMED:
            raise Transient(f"Cannot {what}: {' '.join(view.unknown)} {RETRY_ADVICE}")
        listed = {one.raft_id for one in view.members}
        members = {one.raft_id: one for one in servers if one.size and one.raft_id in listed}
        return _Cluster(view, leader, members, earlier)

    def _request(self, what: str, leader: Server, requests: Mapping[str, Json]) -> None:
        try:
            replies = self._client.request(leader.address, requests)
        except NoAnswerError as error:
            raise Transient(f"Cannot {what}: {error}. {RETRY_ADVICE}") from None
        for subject, reply in zip(requests, replies, strict=True):
            if not isinstance(error := reply.get("error"), dict):
                continue
            seen = f"Cannot {what}: NATS returned {error.get('description')!r} for {subject}"
            code = error.get("err_code")
            if code in _NOT_YET or (code, subject) == (_NO_PEERS, STEP_DOWN):
                raise Transient(f"{seen}. {RETRY_ADVICE}")
            if code == _NO_PEERS:
                raise ChangeRefused(
                    f"{seen}. The move requires another server with the stream's placement tags, "
                    "enough storage, and fewer Raft groups than max_ha_assets. If unique_tag is "
                    "set, that server must be in a zone that has no replica yet"
                )
            raise ChangeRefused(f"{seen}. {CHECK_LOG_ADVICE}")
