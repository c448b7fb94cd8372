"""Reads what a NATS server reports about itself (nats-server, ``server/monitor.go``)."""

import hashlib
import math
import string
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from datetime import datetime
from typing import Any

from quorumshift.domain.version_numbers import Version, parse_version
from quorumshift_guard.servers.nats.config import META_GROUP

Json = Mapping[str, Any]
_DIGITS = string.digits + string.ascii_uppercase + string.ascii_lowercase
_DEFAULT_STORE = "/tmp/nats/jetstream"
_UNLIMITED = 1 << 62
"""An account without a limit reports -1 as an unsigned number."""


@dataclass(frozen=True, slots=True)
class Peer:
    """Another member of a Raft group, as its leader sees it. ``silent``: seconds since the leader
    last heard from it. ``lag``: in log entries."""

    raft_id: str
    name: str
    current: bool
    offline: bool
    silent: float
    lag: int


@dataclass(frozen=True, slots=True)
class Messages:
    """The messages in one copy of a stream. ``first`` and ``last`` are sequence numbers, and
    ``size`` is in bytes.

    ``expiring`` means that timers or acknowledgements remove messages, which each server does in
    its own time. ``overdue`` means that this copy has messages older than ``max_age``. ``consumed``
    is the highest sequence that acknowledgements may have removed, as far as this server knows.
    """

    count: int = 0
    first: int = 0
    last: int = 0
    size: int = 0
    expiring: bool = False
    overdue: bool = False
    consumed: int = 0


@dataclass(frozen=True, slots=True)
class ConsumerProgress:
    """A durable consumer's position, as stream sequence numbers. ``acknowledged`` is its ack
    floor."""

    delivered: int = 0
    acknowledged: int = 0


@dataclass(frozen=True, slots=True)
class StorageUsage:
    """A limit on storage, and its use, in bytes. ``reserved``: by streams with ``max_bytes``."""

    limit: int
    used: int
    reserved: int = 0

    @property
    def free(self) -> int:
        """The bytes available for another stream."""
        return max(0, self.limit - max(self.used, self.reserved))


@dataclass(frozen=True, slots=True)
class Replica:
    """One server's copy of a stream or consumer, each of which is a Raft group of its own.

    ``consumer``: the consumer's name, or empty for the stream itself.
    ``wanted``: the configured number of replicas.
    ``leader``: the leading server's name, or empty if it's unknown.
    ``peers``: the group's other members.
    ``messages``: the stream's messages, even for a consumer.
    ``progress``: set only for a durable consumer.
    ``tags``, ``max_bytes``, ``sealed``: settings from a stream's configuration.
    ``quota``: the account's limit on this kind of storage, across all servers.
    """

    account: str
    stream: str
    consumer: str
    wanted: int
    leader: str
    peers: tuple[Peer, ...]
    in_memory: bool
    messages: Messages = Messages()
    progress: ConsumerProgress | None = None
    tags: tuple[str, ...] = ()
    max_bytes: int = 0
    sealed: bool = False
    quota: StorageUsage | None = None

    @property
    def is_durable(self) -> bool:
        """Whether this is a stream or a durable consumer. Clients recreate ephemeral consumers."""
        return not self.consumer or self.progress is not None

    @property
    def title(self) -> str:
        """The group's name in messages."""
        stream = f"stream {self.account}/{self.stream}"
        return f"consumer {self.consumer} of {stream}" if self.consumer else stream


@dataclass(frozen=True, slots=True)
class Server:
    """One server's own status.

    ``process``: an ID that changes at each start.
    ``routes``: the process IDs of the connected servers.
    ``enabled``: whether it runs JetStream, which a removed server turns off.
    ``leader``, ``size``: describe the meta group, which holds the member list. The size is 0 if the
    server isn't in a meta group.
    ``peers``: the other members, if this server leads.
    ``unready``: why its own health check fails.
    ``position``: its term, last index and applied index in the meta group, if it reports them.
    ``tags``, ``unique_tag``: placement settings. NATS 2.9 doesn't report ``unique_tag``.
    ``room``: its use of memory (key ``True``) and file storage (key ``False``).
    ``temporary``: whether it lacks a ``store_dir``, so that its files aren't on a volume.
    ``accounts``: the accounts that have JetStream, even if this server has none of their streams.
    ``newest_route_age``: seconds since it last connected to another server. It and every server
    that it's connected to have been running for at least that long.
    """

    address: str
    name: str
    process: str
    routes: frozenset[str]
    version: Version
    cluster: str
    enabled: bool
    leader: str
    size: int
    peers: tuple[Peer, ...]
    replicas: tuple[Replica, ...]
    unready: str
    position: tuple[int, int, int] | None
    tags: frozenset[str] = frozenset()
    unique_tag: str = ""
    room: Mapping[bool, StorageUsage] = field(default_factory=dict)
    temporary: bool = False
    store_dir: str = ""
    accounts: tuple[str, ...] = ()
    newest_route_age: float = math.inf

    @property
    def raft_id(self) -> str:
        """Its id in every group."""
        return derive_raft_id(self.name)


def derive_raft_id(name: str) -> str:
    """Return the peer id that NATS derives from a server's name (``server/events.go``)."""
    digest = hashlib.sha256(name.encode()).digest()
    return "".join(_DIGITS[byte % len(_DIGITS)] for byte in digest[:8])


def read_server(
    address: str, jsz: Json, healthz: Json, routez: Json, raftz: Json | None = None
) -> Server:
    """Parse one server's monitoring replies. A malformed reply raises ``LookupError``,
    ``TypeError``, ``ValueError`` or ``AttributeError``."""
    server, data, health = jsz["server"], jsz["data"], healthz["data"]
    meta, config = data.get("meta_cluster") or {}, data.get("config") or {}
    accounts = ((raftz or {}).get("data") or {}).values()
    log = next((groups[META_GROUP] for groups in accounts if META_GROUP in groups), None)
    return Server(
        address=address,
        name=str(server["name"]),
        process=str(server["id"]),
        routes=frozenset(str(route["remote_id"]) for route in routez["data"].get("routes") or ()),
        version=parse_version(server["ver"]),
        cluster=str(server.get("cluster", "")),
        enabled=not data.get("disabled"),
        leader=str(meta.get("leader", "")),
        size=int(meta.get("cluster_size", 0)),
        peers=_parse_peers(meta),
        replicas=tuple(_parse_replicas(data)),
        unready="" if health["status"] == "ok" else str(health.get("error") or health["status"]),
        position=(int(log["term"]), int(log["pindex"]), int(log["applied"])) if log else None,
        tags=frozenset(server.get("tags") or ()),
        unique_tag=str(config.get("unique_tag", "")),
        room={
            name == "memory": StorageUsage(
                int(limit), int(data[name]), int(data[f"reserved_{name}"])
            )
            for name in ("memory", "storage")
            if (limit := config.get(f"max_{name}")) is not None
        },
        temporary=config.get("store_dir") == _DEFAULT_STORE,
        store_dir=str(config.get("store_dir", "")).removesuffix("/jetstream"),
        accounts=tuple(sorted(str(one["id"]) for one in data.get("account_details") or ())),
        newest_route_age=min(_parse_route_ages(routez["data"]), default=math.inf),
    )


def _parse_route_ages(routez: Json) -> Iterator[float]:
    for route in routez.get("routes") or ():
        age = datetime.fromisoformat(routez["now"]) - datetime.fromisoformat(route["start"])
        yield age.total_seconds()


def _parse_replicas(jsz: Json) -> Iterator[Replica]:
    for account in jsz.get("account_details") or ():
        for detail in account.get("stream_detail") or ():
            consumers = detail.get("consumer_detail") or ()
            stream = _parse_stream(account, detail, _parse_messages(detail, consumers, jsz["now"]))
            yield stream
            for consumer in consumers:
                yield _parse_consumer(stream, consumer, detail["config"]["retention"])


def _parse_stream(account: Json, detail: Json, messages: Messages) -> Replica:
    config, group = detail["config"], detail.get("cluster") or {}
    storage = "memory" if config["storage"] == "memory" else "storage"
    limit = int(account.get(f"reserved_{storage}", 0))
    return Replica(
        account=str(account["id"]),
        stream=str(detail["name"]),
        consumer="",
        wanted=max(1, int(config["num_replicas"])),
        leader=str(group.get("leader", "")),
        peers=_parse_peers(group),
        in_memory=storage == "memory",
        messages=messages,
        tags=tuple(tag.lower() for tag in (config.get("placement") or {}).get("tags") or ()),
        max_bytes=max(0, int(config["max_bytes"])),
        sealed=bool(config.get("sealed")),
        quota=StorageUsage(limit, int(account[storage])) if 0 < limit < _UNLIMITED else None,
    )


def _parse_messages(stream: Json, consumers: Sequence[Json], now: str) -> Messages:
    """Parse a stream's state, and work out which messages its retention policy may have removed."""
    config, state = stream["config"], stream["state"]
    count, first, last = (int(state[name]) for name in ("messages", "first_seq", "last_seq"))
    retention = config["retention"]
    max_age = config["max_age"] / 1e9  # from nanoseconds
    overdue, consumed = False, 0
    if count and max_age:
        age = datetime.fromisoformat(now) - datetime.fromisoformat(state["first_ts"])
        overdue = age.total_seconds() > max_age
    # "interest" and "workqueue" streams remove acknowledged messages. An "interest" stream without
    # consumers keeps none.
    if retention != "limits":
        floors = (int(consumer["ack_floor"]["stream_seq"]) for consumer in consumers)
        consumed = max(floors, default=last if retention == "interest" else 0)
    expiring = bool(retention != "limits" or max_age or config.get("allow_msg_ttl"))
    return Messages(count, first, last, int(state["bytes"]), expiring, overdue, consumed)


def _parse_consumer(stream: Replica, detail: Json, retention: str) -> Replica:
    config, group = detail["config"], detail.get("cluster") or {}
    durable = bool(config.get("durable_name"))
    # nats-server, `ConsumerConfig.replicas`
    default_replicas = stream.wanted if durable or retention != "limits" else 1
    # Before its first delivery, only its leader knows at which sequence it begins.
    delivered, acknowledged = (
        int(detail[name]["stream_seq"]) if detail[name]["consumer_seq"] else 0
        for name in ("delivered", "ack_floor")
    )
    return Replica(
        account=stream.account,
        stream=stream.stream,
        consumer=str(detail["name"]),
        wanted=min(stream.wanted, int(config.get("num_replicas") or default_replicas)),
        leader=str(group.get("leader", "")),
        peers=_parse_peers(group),
        in_memory=stream.in_memory or bool(config.get("mem_storage")),
        messages=stream.messages,
        progress=ConsumerProgress(delivered, acknowledged) if durable else None,
    )


def _parse_peers(group: Json) -> tuple[Peer, ...]:
    return tuple(
        Peer(
            raft_id=str(peer.get("peer") or derive_raft_id(peer["name"])),
            name=str(peer["name"]),
            current=bool(peer["current"]),
            offline=bool(peer.get("offline")),
            silent=peer["active"] / 1e9,  # from nanoseconds
            lag=int(peer.get("lag", 0)),
        )
        for peer in group.get("replicas") or ()
    )
