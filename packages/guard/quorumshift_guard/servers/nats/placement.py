"""Decides what must move off a server, and whether it can.

NATS picks a move's target itself (``selectPeerGroup`` in ``server/jetstream_cluster.go``). It does
not check that a stream without ``max_bytes`` fits there. So its choice is worked out here
beforehand, and no stream moves unless all of them can.

When it chooses the next server to replace in a single service, the guard prefers one whose streams
aren't tied to it by placement tags or zones.

A replica's ``wanted`` is its configured replica count, and only durable consumers have
``progress``. A server is ``temporary`` if it has no ``store_dir``, so its files aren't on a volume.
"""

from collections import defaultdict
from collections.abc import Iterator, Sequence
from typing import NamedTuple

from quorumshift.domain.text import and_list
from quorumshift.domain.version_numbers import format_version
from quorumshift_guard.servers.nats.replies import Replica, Server
from quorumshift_guard.servers.nats.versions import COPIES_SEALED, MOVES_CONSUMERS

MAX_CONCURRENT_MOVES = 10
_TAKES_NO_STREAM = "!jetstream"
_STORAGE_LIMIT_OPTION = {True: "max_memory_store", False: "max_file_store"}
"""The server option that limits a stream's storage, keyed by whether the stream is in memory."""


class Obstacle(NamedTuple):
    """Why a stream cannot move, and what to do. Each is a sentence without its full stop."""

    problem: str
    fix: str


def find_sole_copies(server: Server, *, managed: bool) -> list[Replica]:
    """Return the streams and durable consumers that a restart of this server would lose. A lost
    stream's consumers aren't listed separately.

    With ``managed`` membership, the server's files are lost with its task.
    """
    unreplicated = [
        replica for replica in server.replicas if replica.wanted == 1 and replica.is_durable
    ]
    lost = [replica for replica in unreplicated if managed or replica.in_memory or server.temporary]
    streams = {_get_stream_key(replica) for replica in lost if not replica.consumer}
    return [
        replica
        for replica in lost
        if not (replica.consumer and _get_stream_key(replica) in streams)
    ]


def find_streams_to_move(server: Server, *, managed: bool) -> list[Replica]:
    """Return the streams to move before a restart. A consumer moves only with its stream."""
    keys = {_get_stream_key(replica) for replica in find_sole_copies(server, managed=managed)}
    return [replica for replica in _list_streams(server) if _get_stream_key(replica) in keys]


def choose_next_moves(streams: Sequence[Replica]) -> list[Replica]:
    """Choose the streams to start moving now, within each account's storage limit. The extra copy
    counts toward that limit until the move ends, and an account over its limit rejects messages."""
    chosen: list[Replica] = []
    moving = [stream for stream in streams if _is_moving(stream)]
    for stream in streams:
        under_way = [*moving, *chosen]
        if len(under_way) >= MAX_CONCURRENT_MOVES:
            break
        sharing_quota = (
            other
            for other in under_way
            if (other.account, other.in_memory) == (stream.account, stream.in_memory)
        )
        needed_bytes = sum(other.messages.size for other in (stream, *sharing_quota))
        if not _is_moving(stream) and (not stream.quota or needed_bytes <= stream.quota.free):
            chosen.append(stream)
    return chosen


def find_obstacles(
    server: Server, streams: Sequence[Replica], members: Sequence[Server]
) -> Iterator[Obstacle]:
    """Yield why any of these streams cannot move off this server to the other members."""
    if not streams:
        return
    plan = _MovePlan(server, members)
    for stream in streams:
        if not _is_moving(stream) and (obstacle := plan.add(stream)):
            yield obstacle


def predict_obstacles(
    server: Server, members: Sequence[Server], *, managed: bool
) -> Iterator[Obstacle]:
    """Yield the obstacles that a deployment would meet when it moves streams off this server.

    With ``managed`` membership, streams move to new servers, whose tags and free space aren't known
    yet. Those servers are assumed to run this server's version.
    """
    if not managed:
        yield from find_obstacles(server, find_streams_to_move(server, managed=False), members)
        return
    plan = _MovePlan(server, members)
    yield from filter(
        None, (plan.find_move_risk(stream, server) for stream in _list_streams(server))
    )


def has_pinned_streams(server: Server, members: Sequence[Server]) -> bool:
    """Whether tags or zones keep a stream on this server. Free space is ignored, because a server
    that has just been emptied would be mistaken for a target."""
    if not any(member.tags for member in members):
        return False
    plan = _MovePlan(server, members)
    streams = (stream for stream in _list_streams(server) if not _is_moving(stream))
    return any(isinstance(plan.find_targets(stream), Obstacle) for stream in streams)


def describe_exceeded_limit(server: Server) -> str:
    """Describe the storage limit that a server exceeds, to follow its name in a sentence. Return an
    empty string if it exceeds none."""
    for in_memory, usage in server.room.items():
        if usage.used > usage.limit:
            return (
                f"stores {usage.used:,} bytes, which exceeds its "
                f"{_STORAGE_LIMIT_OPTION[in_memory]} limit of {usage.limit:,}"
            )
    return ""


class _MovePlan:
    """The moves off one server, as NATS would place them one after the other."""

    def __init__(self, source: Server, members: Sequence[Server]) -> None:
        self._source = source
        self._oldest_version = min(server.version for server in (source, *members))
        self._others = [server for server in members if server.name != source.name]
        # The meta group's leader places the streams, so its setting is the one that applies.
        self._unique_tag = next(
            (server.unique_tag for server in members if server.leader == server.name), ""
        )
        self._unreplicated_consumers: dict[tuple[str, str], list[Replica]] = defaultdict(list)
        for replica in source.replicas:
            if replica.progress and replica.wanted == 1:
                self._unreplicated_consumers[_get_stream_key(replica)].append(replica)
        self._replicated_counts = {
            server.name: sum(stream.wanted > 1 for stream in _list_streams(server))
            for server in self._others
        }
        self._free_bytes = {
            (server.name, in_memory): room.free
            for server in self._others
            for in_memory, room in server.room.items()
        }

    def add(self, stream: Replica) -> Obstacle | None:
        """Reserve space on the server that NATS would choose, and return any obstacle to the move.

        NATS prefers the server with the most free space. For a replicated stream, it first prefers
        the servers with the fewest replicated streams.
        """
        targets = self.find_targets(stream)
        if isinstance(targets, Obstacle):
            return targets

        def free_bytes(server: Server) -> int:
            return self._free_bytes.get((server.name, stream.in_memory), 0)

        def rank(server: Server) -> tuple[int, int]:
            replicated = self._replicated_counts[server.name] if stream.wanted > 1 else 0
            return replicated, -free_bytes(server)

        with_space = [server for server in targets if free_bytes(server) >= stream.max_bytes]
        target = min(with_space or targets, key=rank)
        needed_bytes = max(stream.messages.size, stream.max_bytes)
        if needed_bytes > free_bytes(target):
            why = (
                f"it needs {needed_bytes:,} bytes, but {target.address} has only "
                f"{free_bytes(target):,} free"
            )
            return _build_obstacle(
                stream, why, f"raise that server's {_STORAGE_LIMIT_OPTION[stream.in_memory]}"
            )
        if stream.quota and stream.messages.size > stream.quota.free:
            why = (
                f"another replica would exceed the account's limit of {stream.quota.limit:,} bytes"
            )
            limit = "max_mem" if stream.in_memory else "max_file"
            return _build_obstacle(stream, why, f"raise the account's {limit}")
        self._free_bytes[target.name, stream.in_memory] = free_bytes(target) - needed_bytes
        if stream.wanted > 1:
            self._replicated_counts[target.name] += 1
        return self.find_move_risk(stream, target)

    def find_targets(self, stream: Replica) -> list[Server] | Obstacle:
        """Return the servers on which the stream may live, or why there is none."""
        holders = {peer.name for peer in stream.peers}
        candidates = [server for server in self._others if server.name not in holders]
        if not candidates:
            why, fix = "every server already has a replica", "let ECS start another server first"
            if consumers := self._unreplicated_consumers.get(_get_stream_key(stream)):
                why += f", and only {self._source.address} has its consumer {consumers[0].consumer}"
                fix = f"give that consumer {stream.wanted} replicas"
            return _build_obstacle(stream, why, fix)
        candidates = [server for server in candidates if _TAKES_NO_STREAM not in server.tags]
        if not candidates:
            why = f"the other servers have {_TAKES_NO_STREAM} in their server_tags"
            return _build_obstacle(stream, why, "start a server without that tag")
        candidates = [server for server in candidates if _matches_tags(stream.tags, server)]
        if not candidates:
            why = f"no other server matches its placement tags {and_list(stream.tags)}"
            return _build_obstacle(
                stream,
                why,
                "start a server with matching server_tags, or change the stream's placement",
            )
        # NATS ignores unique_tag for a stream whose placement tags already choose a zone.
        if not self._unique_tag or any(tag.startswith(self._unique_tag) for tag in stream.tags):
            return candidates
        used_zones = {self._find_zone(server) for server in self._others if server.name in holders}
        candidates = [
            server for server in candidates if self._find_zone(server) not in {"", *used_zones}
        ]
        if not candidates:
            why = (
                f"unique_tag {self._unique_tag!r} allows one replica per zone, and no server "
                "is in an unused zone"
            )
            zone = self._find_zone(self._source) or "an unused zone"
            return _build_obstacle(stream, why, f"start the new task in {zone}")
        return candidates

    def find_move_risk(self, stream: Replica, target: Server) -> Obstacle | None:
        """Return an obstacle if the move can't be requested, or may lose data on these versions."""
        if "." in stream.account:
            why = (
                "its account name contains a dot, which is not valid in the move request's subject"
            )
            return _build_obstacle(stream, why, "store the data on volumes")
        if stream.sealed and stream.messages.count and target.version < COPIES_SEALED:
            why = (
                f"it is sealed, and nats-server {format_version(target.version)} may leave the new "
                "replica empty"
            )
            fix = (
                "copy the messages to an unsealed stream and delete the sealed one, or store the "
                f"data on volumes (nats-server {format_version(COPIES_SEALED)} "
                "can move sealed streams)"
            )
            return _build_obstacle(stream, why, fix)
        if self._oldest_version >= MOVES_CONSUMERS:
            return None
        consumers = self._unreplicated_consumers.get(_get_stream_key(stream), ())
        in_use = (
            replica for replica in consumers if replica.progress and replica.progress.delivered
        )
        if at_risk := next(in_use, None):
            why = (
                f"its consumer {at_risk.consumer} has one replica, and nats-server "
                f"{format_version(self._oldest_version)} may lose the consumer's acknowledgements "
                "during the move"
            )
            fix = (
                "configure three replicas for both the stream and the consumer (nats-server "
                f"{format_version(MOVES_CONSUMERS)} can move them without extra replicas)"
            )
            return _build_obstacle(stream, why, fix)
        return None

    def _find_zone(self, server: Server) -> str:
        """Return the server's tag that starts with ``unique_tag``, or an empty string."""
        return min((tag for tag in server.tags if tag.startswith(self._unique_tag)), default="")


def _build_obstacle(stream: Replica, why: str, fix: str) -> Obstacle:
    return Obstacle(f"{stream.title} cannot be moved because {why}", fix)


def _matches_tags(tags: Sequence[str], server: Server) -> bool:
    """Whether a server satisfies all placement tags. ``!x`` excludes the servers tagged ``x``."""
    return all((tag.removeprefix("!") in server.tags) != tag.startswith("!") for tag in tags)


def _list_streams(server: Server) -> list[Replica]:
    return [replica for replica in server.replicas if not replica.consumer]


def _is_moving(stream: Replica) -> bool:
    """Whether the stream has more replicas than configured. ``peers`` omits this replica."""
    return len(stream.peers) >= stream.wanted


def _get_stream_key(replica: Replica) -> tuple[str, str]:
    return replica.account, replica.stream
