"""The tables about the Raft cluster. ``docs/configuration.md`` explains every key in full."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, fields

from quorumshift.domain.cluster.policy import Policy
from quorumshift.domain.description.admin_api import KEYS
from quorumshift.domain.description.choices import (
    DIALECTS,
    DISCOVERIES,
    ETCD_PEER_PORT,
    ETCD_PORT,
    OPTIONAL,
    TLS,
    TLS_OFF,
)
from quorumshift.domain.description.keys import OPTIONAL_SECRET, PORT, VARIABLE, key, one_of

_POLICY = Policy()


@dataclass(frozen=True, slots=True)
class Raft:
    """``[raft]``: how the nodes are asked, and what must always hold. The keys that
    :class:`~quorumshift.domain.cluster.policy.Policy` has too are explained there."""

    dialect: str = key(DIALECTS[0], **one_of(DIALECTS))
    """The Raft that the service speaks."""
    without: tuple[str, ...] = key(
        (),
        pattern="|".join(OPTIONAL),
        says="learners or transfer (without removal the old votes would stay for ever)",
    )
    """What this Raft lacks."""
    port: int = key(ETCD_PORT, **PORT)
    """Where a node is asked."""
    peer_port: int = key(ETCD_PEER_PORT, **PORT)
    """Where the nodes talk to each other."""
    recovery_port: int = key(0, least=0, most=65535)
    """Where a task can be asked to start its member again alone (docs/recovery.md); 0: nowhere."""
    grpc: bool = key(False)
    """Whether etcd is asked over gRPC, and not through its JSON gateway."""
    max_learners: int = key(1, least=1, most=99)
    """What every member of etcd has as ``--max-learners``."""
    tls: str = key(TLS_OFF, **one_of(TLS))
    """How the functions connect to etcd."""
    tls_name: str = key("", pattern=r"|[A-Za-z0-9*.-]{1,253}", says="a host name, or empty")
    """What the nodes' certificates must name; empty: the node's address."""
    secret: str = key("", **OPTIONAL_SECRET)
    """JSON in Secrets Manager, with what etcd wants to know of its clients."""
    http: Mapping[str, str] = key({}, names="|".join(KEYS))
    """Where an admin API that exists already has what the dialect ``http`` needs."""
    waits_with: str = key(
        "",
        pattern=rf"|(?=.{{,80}}$){VARIABLE}=.+",
        says="NAME=value in up to 80 characters, or empty",
    )
    """The container's variable without which a new node takes a vote by itself."""
    tolerance: int = key(_POLICY.tolerance, least=0, most=4)
    minimum_voters: int = key(_POLICY.minimum_voters, least=1, most=9)
    voters: str = key(
        _POLICY.voters, pattern="all|odd|[1-9]", says='"all", "odd" or 1 to 9', numbers=True
    )
    trailing_entries: int = key(_POLICY.trailing_entries, least=0, most=1_000_000)
    stabilisation_seconds: float = key(_POLICY.stabilisation_seconds, least=0, most=300)
    settle_deadline_seconds: float = key(_POLICY.settle_deadline_seconds, least=1, most=600)
    lock_minutes: int = key(_POLICY.lock_minutes, least=1, most=2880, says="60 to 2,880")
    bake_before_majority: bool = key(_POLICY.bake_before_majority)
    allow_unlocked: bool = key(_POLICY.allow_unlocked)
    allow_inferred: bool = key(_POLICY.allow_inferred)
    drain_connections: int = key(_POLICY.drain_connections, least=0, most=1_000_000)
    drain_minutes: int = key(_POLICY.drain_minutes, least=0, most=30)
    reconcile: bool = key(_POLICY.reconcile)
    snapshot_days: int = key(0, least=0, most=3650)
    """How long the snapshot that is saved before each deployment is kept; 0: none is saved."""

    @property
    def recovery_ports(self) -> tuple[int, ...]:
        """``recovery_port``, if there is one."""
        return (self.recovery_port,) if self.recovery_port else ()

    @property
    def admin_api(self) -> Mapping[str, str] | None:
        """``http``, if there is such a table."""
        return dict(self.http) or None

    @property
    def policy(self) -> Policy:
        """The keys that the domain decides by."""
        return Policy(**{one.name: getattr(self, one.name) for one in fields(Policy)})


@dataclass(frozen=True, slots=True)
class Discovery:
    """``[discovery]``: who knows the Raft id of each node: the node itself (``ecs``), or a table in
    the service's database (``postgres``). Which tasks exist is always read from ECS."""

    kind: str = key(DISCOVERIES[0], **one_of(DISCOVERIES))


@dataclass(frozen=True, slots=True)
class Database:
    """``[database]``: the service's PostgreSQL, which exists already."""

    secret: str = key("", **OPTIONAL_SECRET)
    """JSON in Secrets Manager, as RDS writes it."""
    reader_secret: str = key("", **OPTIONAL_SECRET)
    """The same for a user who may only read the table of servers."""
    tls: str = key(TLS[0], **one_of(TLS))
    """How the functions connect."""
    ca_file: str = key("")
    """A PEM file with the authorities to trust; an absolute path once the file was read."""
    region: str = key("", pattern=r"|[A-Za-z0-9._-]{1,50}", says="up to 50 letters, or empty")
    """The value in the table's column ``region``."""
    environment: Mapping[str, str] = key(
        {},
        names=VARIABLE,
        pattern="host|port|username|password|dbname",
        says="host, port, username, password or dbname",
    )
    """Variable of the container → key of ``secret``."""

    @property
    def certificates(self) -> str:
        """The file with the authorities to trust; empty when it is not needed."""
        return self.ca_file if self.tls == TLS[0] else ""

    @property
    def secret_of_functions(self) -> str:
        """The secret that the functions sign in with."""
        return self.reader_secret or self.secret
