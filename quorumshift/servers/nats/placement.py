"""Decides what must move off a server, and whether it can.

NATS picks a move's target itself (``selectPeerGroup`` in ``server/jetstream_cluster.go``). It does
not check that a stream without ``max_bytes`` fits there. So its choice is worked out here
beforehand, and no stream moves unless all of them can.

When it chooses the next server to replace in a single service, the guard prefers one whose streams
aren't tied to it by placement tags or zones.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator, Sequence
from typing import NamedTuple

from quorumshift.domain.text import and_list
from quorumshift.servers.nats.replies import Replica, Server
from quorumshift.servers.nats.versions import COPIES_SEALED, MOVES_CONSUMERS, dotted

AT_ONCE = 10
"""How many streams are copied at a time."""
_TAKES_NO_STREAM = "!jetstream"
_LIMIT = {True: "max_memory_store", False: "max_file_store"}


class Obstacle(NamedTuple):
    """Why a stream cannot move, and what to do. Each is a sentence without its full stop."""

    seen: str
    fix: str


def sole_copies(server: Server, *, managed: bool) -> list[Replica]:
    """Return the streams and durable consumers that a restart of this server would lose.
    ``managed``: its files end with its task."""
    alone = [one for one in server.replicas if one.wanted == 1 and one.lasts]
    lost = [one for one in alone if managed or one.in_memory or server.temporary]
    streams = {_key(one) for one in lost if not one.consumer}
    return [one for one in lost if not (one.consumer and _key(one) in streams)]


def must_move(server: Server, *, managed: bool) -> list[Replica]:
    """Return the streams to move before a restart. A consumer moves only with its stream."""
    keys = {_key(one) for one in sole_copies(server, managed=managed)}
    return [one for one in _streams(server) if _key(one) in keys]


def next_moves(streams: Sequence[Replica]) -> list[Replica]:
    """Return the streams whose moves begin now. Until a move ends, its account pays for one copy
    more, and an account over its limit takes no message."""
    chosen: list[Replica] = []
    moving = [one for one in streams if _is_moving(one)]
    for one in streams:
        under_way = [*moving, *chosen]
        if len(under_way) >= AT_ONCE:
            break
        same = (s for s in under_way if (s.account, s.in_memory) == (one.account, one.in_memory))
        needed = sum(s.messages.size for s in (one, *same))
        if not _is_moving(one) and (not one.quota or needed <= one.quota.free):
            chosen.append(one)
    return chosen


def obstacles(
    server: Server, streams: Sequence[Replica], members: Sequence[Server]
) -> Iterator[Obstacle]:
    """Yield why any of these streams cannot move off this server to the other members."""
    if not streams:
        return
    plan = _Plan(server, members)
    for stream in streams:
        if not _is_moving(stream) and (found := plan.add(stream)):
            yield found


def foreseen(server: Server, members: Sequence[Server], *, managed: bool) -> Iterator[Obstacle]:
    """Yield the obstacles that a deployment would meet. ``managed``: it brings new servers, whose
    tags and room are not known yet; their version is taken to be the same."""
    if not managed:
        yield from obstacles(server, must_move(server, managed=False), members)
        return
    plan = _Plan(server, members)
    yield from filter(None, (plan.danger(one, server) for one in _streams(server)))


def cannot_leave(server: Server, members: Sequence[Server]) -> bool:
    """Whether tags or zones keep a stream on this server. Room does not count: a server that has
    just been emptied would be taken for a target."""
    if not any(one.tags for one in members):
        return False
    plan, streams = _Plan(server, members), (s for s in _streams(server) if not _is_moving(s))
    return any(isinstance(plan.targets(one), Obstacle) for one in streams)


def over_limit(server: Server) -> str:
    """Return which limit this server has passed, as the rest of a sentence; empty: none."""
    for in_memory, room in server.room.items():
        if room.used > room.limit:
            return (
                f"stores {room.used:,} bytes, which exceeds its {_LIMIT[in_memory]} limit of "
                f"{room.limit:,}"
            )
    return ""


class _Plan:
    """The moves off one server, as NATS would place them one after the other."""

    def __init__(self, source: Server, members: Sequence[Server]) -> None:
        self._source, self._oldest = source, min(one.version for one in (source, *members))
        self._others = [one for one in members if one.name != source.name]
        self._unique = next((one.unique_tag for one in members if one.leader == one.name), "")
        self._lone: dict[tuple[str, str], list[Replica]] = defaultdict(list)
        for one in source.replicas:
            if one.progress and one.wanted == 1:
                self._lone[_key(one)].append(one)
        self._groups = {o.name: sum(s.wanted > 1 for s in _streams(o)) for o in self._others}
        self._free = {
            (one.name, in_memory): room.free
            for one in self._others
            for in_memory, room in one.room.items()
        }

    def add(self, stream: Replica) -> Obstacle | None:
        """Place the stream, or return why it cannot move."""
        targets = self.targets(stream)
        if isinstance(targets, Obstacle):
            return targets

        def free(server: Server) -> int:
            return self._free.get((server.name, stream.in_memory), 0)

        targets = [one for one in targets if free(one) >= stream.max_bytes] or targets
        target = min(targets, key=lambda s: (self._groups[s.name] * (stream.wanted > 1), -free(s)))
        needed = max(stream.messages.size, stream.max_bytes)
        if needed > free(target):
            why = f"it needs {needed:,} bytes, but {target.address} has only {free(target):,} free"
            return _stays(stream, why, f"raise that server's {_LIMIT[stream.in_memory]}")
        if stream.quota and stream.messages.size > stream.quota.free:
            why = (
                f"another replica would exceed the account's limit of {stream.quota.limit:,} bytes"
            )
            limit = "max_mem" if stream.in_memory else "max_file"
            return _stays(stream, why, f"raise the account's {limit}")
        self._free[target.name, stream.in_memory] = free(target) - needed
        self._groups[target.name] += stream.wanted > 1
        return self.danger(stream, target)

    def targets(self, stream: Replica) -> list[Server] | Obstacle:
        """Return the servers on which the stream may live, or why there is none."""
        holders = {peer.name for peer in stream.peers}
        found = [one for one in self._others if one.name not in holders]
        if not found:
            why, fix = "every server already has a replica", "let ECS start another server first"
            if lone := self._lone.get(_key(stream)):
                why += f", and only {self._source.address} has its consumer {lone[0].consumer}"
                fix = f"give that consumer {stream.wanted} replicas"
            return _stays(stream, why, fix)
        if not (found := [one for one in found if _TAKES_NO_STREAM not in one.tags]):
            why = f"the other servers have {_TAKES_NO_STREAM} in their server_tags"
            return _stays(stream, why, "start a server without that tag")
        if not (found := [one for one in found if _matches(stream.tags, one)]):
            why = f"no other server matches its placement tags {and_list(stream.tags)}"
            return _stays(
                stream,
                why,
                "start a server with matching server_tags, or change the stream's placement",
            )
        if not self._unique or any(tag.startswith(self._unique) for tag in stream.tags):
            return found
        taken = {self._zone(one) for one in self._others if one.name in holders}
        if not (found := [one for one in found if self._zone(one) not in {"", *taken}]):
            why = (
                f"unique_tag {self._unique!r} allows one replica per zone, and no server is in an "
                "unused zone"
            )
            where = self._zone(self._source) or "an unused zone"
            return _stays(stream, why, f"start the new task in {where}")
        return found

    def danger(self, stream: Replica, target: Server) -> Obstacle | None:
        """Return what this move would lose, or why it cannot be requested."""
        if "." in stream.account:
            why = (
                "its account name contains a dot, which is not valid in the move request's subject"
            )
            return _stays(stream, why, "store the data on volumes")
        if stream.sealed and stream.messages.count and target.version < COPIES_SEALED:
            why = (
                f"it is sealed, and nats-server {dotted(target.version)} may leave the new "
                "replica empty"
            )
            fix = (
                "copy the messages to an unsealed stream and delete the sealed one, or store the "
                f"data on volumes (nats-server {dotted(COPIES_SEALED)} can move sealed streams)"
            )
            return _stays(stream, why, fix)
        lone = self._lone.get(_key(stream), ()) if self._oldest < MOVES_CONSUMERS else ()
        if used := next((one for one in lone if one.progress and one.progress.delivered), None):
            why = (
                f"its consumer {used.consumer} has one replica, and nats-server "
                f"{dotted(self._oldest)} may lose the consumer's acknowledgements during the move"
            )
            fix = (
                "configure three replicas for both the stream and the consumer (nats-server "
                f"{dotted(MOVES_CONSUMERS)} can move them without extra replicas)"
            )
            return _stays(stream, why, fix)
        return None

    def _zone(self, server: Server) -> str:
        return min((tag for tag in server.tags if tag.startswith(self._unique)), default="")


def _stays(stream: Replica, why: str, fix: str) -> Obstacle:
    return Obstacle(f"{stream.title} cannot be moved because {why}", fix)


def _matches(tags: Sequence[str], server: Server) -> bool:
    """A tag that begins with ``!`` excludes the servers that have the rest of it."""
    return all((tag.removeprefix("!") in server.tags) != tag.startswith("!") for tag in tags)


def _streams(server: Server) -> list[Replica]:
    return [one for one in server.replicas if not one.consumer]


def _is_moving(stream: Replica) -> bool:
    return len(stream.peers) >= stream.wanted


def _key(replica: Replica) -> tuple[str, str]:
    return replica.account, replica.stream
