"""Reads a SnakeTron task's settings from its environment."""

import os
import ssl
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path

from quorumshift_rehearsal.service.node import (
    CONTRACTS,
    EXTENDED,
    InvalidNode,
    Node,
    read_node,
    require_variable,
)

SELF, ORCHESTRATED = PROMOTIONS = ("self", "orchestrated")
"""Who requests a learner's promotion: the node itself, or an orchestrator such as quorumshift."""


@dataclass(frozen=True, slots=True)
class Database:
    """The connection settings for PostgreSQL. ``ca`` is its CA's certificate file, if
    configured."""

    host: str
    port: int
    user: str
    password: str = field(repr=False)
    name: str
    ca: Path | None


@dataclass(frozen=True, slots=True)
class Settings:
    """One task's settings.

    ``extended``: whether the node serves the extended gRPC API, rather than the legacy one.
    ``votes_by_itself``: whether the node requests its own promotion once it's a learner.
    """

    node: Node
    database: Database
    ws_port: int
    grpc_port: int
    api_port: int
    region: str
    extended: bool
    votes_by_itself: bool

    @property
    def grpc_address(self) -> str:
        """The ``host:port`` at which other nodes call this node."""
        return f"{self.node.address}:{self.grpc_port}"


def read_settings(environment: Mapping[str, str] = os.environ) -> Settings:
    """Read the task's environment. Raises :class:`InvalidNode`."""
    node = read_node(environment)
    extended = _read_choice(environment, "QUORUMSHIFT_IMAGE_CONTRACT", CONTRACTS) == EXTENDED
    promotion = SELF
    if environment.get("SNAKETRON_RAFT_PROMOTION"):
        promotion = _read_choice(environment, "SNAKETRON_RAFT_PROMOTION", PROMOTIONS)
    require_variable(environment, "SNAKETRON_JWT_SECRET")  # only the real game uses it
    return Settings(
        node=node,
        database=_read_database(environment),
        ws_port=_read_port(environment, "SNAKETRON_WS_PORT", 8080),
        grpc_port=_read_port(environment, "SNAKETRON_GRPC_PORT", 50051),
        api_port=_read_port(environment, "SNAKETRON_API_PORT", 3001),
        region=require_variable(environment, "SNAKETRON_REGION"),
        extended=extended,
        # A legacy node ignores SNAKETRON_RAFT_PROMOTION.
        votes_by_itself=not extended or promotion == SELF or node.behaviour == "self-join",
    )


def _read_database(environment: Mapping[str, str]) -> Database:
    """Read the database settings, and check that the CA file can be loaded."""
    ca = environment.get("SNAKETRON_DB_CA")
    try:
        ssl.create_default_context(cafile=ca or None)
    except OSError as error:
        raise InvalidNode(
            f"SNAKETRON_DB_CA is {ca!r}, which is not a PEM file ({error}); set it to the "
            "database's CA certificate file"
        ) from None
    return Database(
        host=require_variable(environment, "SNAKETRON_DB_HOST"),
        port=_read_port(environment, "SNAKETRON_DB_PORT", 5432),
        user=require_variable(environment, "SNAKETRON_DB_USER"),
        password=require_variable(environment, "SNAKETRON_DB_PASS"),
        name=require_variable(environment, "SNAKETRON_DB_NAME"),
        ca=Path(ca) if ca else None,
    )


def _read_choice(environment: Mapping[str, str], name: str, allowed: Sequence[str]) -> str:
    value = require_variable(environment, name)
    if value not in allowed:
        raise InvalidNode(f"{name} is {value!r}; allowed: {', '.join(allowed)}")
    return value


def _read_port(environment: Mapping[str, str], name: str, default: int) -> int:
    value = environment.get(name) or str(default)
    if not value.isdecimal() or not 0 < int(value) < 65536:
        raise InvalidNode(f"{name} is {value!r}; set it to a port, from 1 to 65535")
    return int(value)
