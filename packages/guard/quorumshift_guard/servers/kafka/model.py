"""What the adapter reads from a Kafka cluster."""

import math
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from types import MappingProxyType
from typing import NamedTuple

NO_LEADER = -1
FETCH_TIMEOUT_MS = 2000
"""Kafka's default for ``controller.quorum.fetch.timeout.ms``."""
_SESSION_MS = 9000
"""Kafka's default for ``broker.session.timeout.ms``, after which it fences a silent broker."""


@dataclass(frozen=True, slots=True)
class Quorum:
    """The active controller's description of the metadata log."""

    leader: int
    epoch: int
    voters: frozenset[int]
    lag_ms: Mapping[int, float]
    """How long ago each voter and observer last had the whole log, by the leader's clock."""
    fetch_timeout_ms: int = FETCH_TIMEOUT_MS

    def is_caught_up(self, node_id: int) -> bool:
        """Whether a node can be relied on while another one restarts."""
        return self.lag_ms.get(node_id, math.inf) < self.fetch_timeout_ms

    def is_following(self, node_id: int) -> bool:
        """Whether a node is healthy. This allows more lag, so that a short pause for garbage
        collection doesn't roll a deployment back."""
        return self.lag_ms.get(node_id, math.inf) < max(self.fetch_timeout_ms, _SESSION_MS)


class Contact(NamedTuple):
    """A listener that responded. A standby controller has no ``quorum``, and controllers report
    their ``cluster`` ID only to users who can change the cluster, so we don't ask them."""

    address: str
    port: int
    serves_clients: bool
    cluster: str = ""
    quorum: Quorum | None = None


class Server(NamedTuple):
    """A node's own settings. ``stored_topics`` is read only if ACLs could hide a topic."""

    node_id: int
    is_broker: bool
    log_dirs: tuple[str, ...]
    fetch_timeout_ms: int = FETCH_TIMEOUT_MS
    stored_topics: frozenset[str] = frozenset()
    metadata_dir: str = ""

    @property
    def vital_dirs(self) -> tuple[str, ...]:
        """Where a broker stores its partitions, or a controller-only node the metadata log."""
        return self.log_dirs if self.is_broker or not self.metadata_dir else (self.metadata_dir,)


class Failure(NamedTuple):
    """Why a node couldn't be read. ``denied`` means that it rejected our credentials or lacks a
    trusted certificate, which says nothing about its health."""

    why: str
    responded: bool = True
    denied: bool = False


class Partition(NamedTuple):
    """One partition. ``replicas`` omits those that a reassignment is still copying, and ``minimum``
    is the topic's ``min.insync.replicas``."""

    topic: str
    number: int
    replicas: tuple[int, ...]
    in_sync: tuple[int, ...]
    minimum: int
    leader: int
    disputed: tuple[int, ...] = ()
    """The replicas that only one of two brokers lists as in sync."""

    @property
    def name(self) -> str:
        """The name that Kafka's logs and tools use."""
        return f"{self.topic}-{self.number}"

    @property
    def tolerates_restart(self) -> bool:
        """Whether it has a replica to spare when all of them are in sync."""
        return len(self.replicas) > self.minimum


class Metadata(NamedTuple):
    """The brokers that aren't fenced, and all partitions."""

    brokers: frozenset[int]
    partitions: Sequence[Partition]
    advertised: Mapping[int, tuple[str, int]] = MappingProxyType({})
    """The host and port that each broker gives the clients of the guard's listener."""


@dataclass(frozen=True, slots=True)
class Cluster:
    """One observation. Every address is in either ``servers`` or ``failures``."""

    servers: Mapping[str, Server] = field(default_factory=dict)
    failures: Mapping[str, Failure] = field(default_factory=dict)
    quorum: Quorum | None = None
    metadata: Metadata | None = None
    wrong_addresses: Mapping[int, str] = field(default_factory=dict)
    """The replacements' advertised addresses that accept no connection, by node ID."""
