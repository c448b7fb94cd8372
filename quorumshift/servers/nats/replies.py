"""Reads what a NATS server reports about itself (nats-server, ``server/monitor.go``)."""

from __future__ import annotations

import hashlib
import string
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from typing import Any

from quorumshift.servers.nats.config import META_GROUP
from quorumshift.servers.nats.versions import Version, version_of

Json = Mapping[str, Any]
_DIGITS = string.digits + string.ascii_uppercase + string.ascii_lowercase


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
class Replica:
    """One server's copy of a stream or consumer, each of which is a Raft group of its own.

    ``consumer``: empty for the stream itself. ``wanted``: the configured number of replicas.
    ``leader``: a server's name; empty: it knows none. ``peers``: the other members.
    """

    account: str
    stream: str
    consumer: str
    wanted: int
    leader: str
    peers: tuple[Peer, ...]
    in_memory: bool

    @property
    def title(self) -> str:
        """The group's name in messages."""
        stream = f"stream {self.account}/{self.stream}"
        return f"consumer {self.consumer} of {stream}" if self.consumer else stream


@dataclass(frozen=True, slots=True)
class Server:
    """One server's own status.

    ``process``: an id that changes at each start. ``routes``: those of the servers connected to it.
    ``enabled``: whether it runs JetStream, which a removed server turns off. ``leader``, ``size``:
    of the meta group, which holds the member list; 0: it is in none. ``peers``: the other members,
    if it leads. ``unready``: why its own health check fails. ``position``: its term, last index and
    applied index in the meta group; ``None``: its version does not report them.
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

    @property
    def raft_id(self) -> str:
        """Its id in every group."""
        return raft_id_of(self.name)


def raft_id_of(name: str) -> str:
    """Return the peer id that NATS derives from a server's name (``server/events.go``)."""
    digest = hashlib.sha256(name.encode()).digest()
    return "".join(_DIGITS[byte % len(_DIGITS)] for byte in digest[:8])


def read_server(
    address: str, jsz: Json, healthz: Json, routez: Json, raftz: Json | None = None
) -> Server:
    """Read the replies of one server. Raises ``LookupError``, ``TypeError``, ``ValueError`` or
    ``AttributeError`` for one that is not understood."""
    server, data, health = jsz["server"], jsz["data"], healthz["data"]
    meta = data.get("meta_cluster") or {}
    accounts = ((raftz or {}).get("data") or {}).values()
    log = next((groups[META_GROUP] for groups in accounts if META_GROUP in groups), None)
    return Server(
        address=address,
        name=str(server["name"]),
        process=str(server["id"]),
        routes=frozenset(str(one["remote_id"]) for one in routez["data"].get("routes") or ()),
        version=version_of(server["ver"]),
        cluster=str(server.get("cluster", "")),
        enabled=not data.get("disabled"),
        leader=str(meta.get("leader", "")),
        size=int(meta.get("cluster_size", 0)),
        peers=_peers(meta),
        replicas=tuple(_replicas(data)),
        unready="" if health["status"] == "ok" else str(health.get("error") or health["status"]),
        position=(int(log["term"]), int(log["pindex"]), int(log["applied"])) if log else None,
    )


def _replicas(jsz: Json) -> Iterator[Replica]:
    for account in jsz.get("account_details") or ():
        for stream in account.get("stream_detail") or ():
            where, config = (str(account["id"]), str(stream["name"])), stream["config"]
            wanted = max(1, int(config["num_replicas"]))
            yield _replica(*where, "", wanted, stream)
            for consumer in stream.get("consumer_detail") or ():
                own = consumer["config"]
                # nats-server, `ConsumerConfig.replicas`
                inherits = own.get("durable_name") or config["retention"] != "limits"
                size = min(wanted, int(own.get("num_replicas") or (wanted if inherits else 1)))
                yield _replica(*where, str(consumer["name"]), size, consumer)


def _replica(account: str, stream: str, consumer: str, wanted: int, detail: Json) -> Replica:
    group = detail.get("cluster") or {}
    leader, in_memory = str(group.get("leader", "")), detail["config"].get("storage") == "memory"
    return Replica(account, stream, consumer, wanted, leader, _peers(group), in_memory)


def _peers(group: Json) -> tuple[Peer, ...]:
    return tuple(
        Peer(
            raft_id=str(one.get("peer") or raft_id_of(one["name"])),
            name=str(one["name"]),
            current=bool(one["current"]),
            offline=bool(one.get("offline")),
            silent=one["active"] / 1e9,
            lag=int(one.get("lag", 0)),
        )
        for one in group.get("replicas") or ()
    )
