"""The services that a rehearsal can deploy, and the contracts that SnakeTron's nodes can speak."""

from __future__ import annotations

import math
import os
from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import TYPE_CHECKING, Any

from awsstage.core.preflight import CannotStart
from quorumshift import bundle, registry, starter
from quorumshift.config.keys import LEARNERS
from quorumshift_rehearsal import stock
from quorumshift_rehearsal.service.node import EXTENDED, LEGACY
from quorumshift_rehearsal.synthesis import cache_folder

if TYPE_CHECKING:
    from quorumshift.config import Configuration


ROOT = bundle.root()


ON_SPOT = {"service.capacity_providers": {"FARGATE_SPOT": 1}, "service.stop_timeout_seconds": 120}
"""What a service's configuration says if AWS may take the capacity of every task back. The tasks
get all the time that AWS gives."""


SHORT_LOCKS = {"raft.lock_minutes": 120}
"""For functions that do not run until more than half of this time has passed. Two real minutes at
speed 60 are left enough to move votes when they are back, which takes as long as on AWS."""


@dataclass(frozen=True, slots=True)
class Contract:
    """What the nodes of version 1 and of version 2 speak, and what the service's configuration
    must say for it. ``about``: for the operator."""

    name: str
    about: str
    blue: str
    green: str
    overrides: Mapping[str, Any] = field(default_factory=dict)


CONTRACTS = {
    contract.name: contract
    for contract in (
        Contract(EXTENDED, "nodes can also list and remove members", EXTENDED, EXTENDED),
        Contract(LEGACY, "the original API: nodes can only join and be promoted", LEGACY, LEGACY),
        Contract(
            "migration",
            "an upgrade from legacy to extended",
            LEGACY,
            EXTENDED,
            {"raft.allow_inferred": True},
        ),
    )
}


@dataclass(frozen=True, slots=True)
class Sample:
    """A service. ``configuration``: how it is described. ``module``: what its tasks run, unless
    they run the launcher. ``ports``: of a task, besides those in its configuration. ``database``:
    it registers its nodes in one. ``players``: how many keep a WebSocket open at full load.
    ``joins_itself``: the behaviour of an image, in the first contract, whose nodes join and vote by
    themselves. ``contracts``: its nodes speak one of :data:`CONTRACTS`. ``etcd``: its Raft is an
    etcd inside. ``nodes``: its default. ``speed``: the highest default that suits it."""

    name: str
    about: str
    configuration: Path
    module: str
    ports: tuple[int, ...]
    database: bool
    players: int
    joins_itself: str
    contracts: bool
    etcd: bool = True
    nodes: int = 3
    speed: float = math.inf
    stock: bool = False
    """It is an unmodified server, of the package ``stock``."""

    def file(self) -> Path:
        """Return its configuration. That of a stock server is written now, as ``init`` does."""
        if not self.stock:
            return self.configuration
        file = cache_folder() / "samples" / self.name / starter.CONFIGURATION
        file.parent.mkdir(parents=True, exist_ok=True)
        draft = file.with_name(f"{os.getpid()}.new")
        draft.write_bytes(starter.build_files(self.name, "sample")[starter.CONFIGURATION])
        return draft.replace(file)


SNAKETRON = Sample(
    "snaketron",
    "a multiplayer game with WebSocket clients, Raft over gRPC and node discovery in PostgreSQL",
    ROOT / "quorumshift.toml",
    "quorumshift_rehearsal.snaketron",
    (2379, 2380),
    True,
    300,
    "normal",
    True,
)
ETCD = Sample(
    "etcd",
    "unmodified etcd, started by the launcher",
    ROOT / "examples" / "etcd" / "quorumshift.toml",
    "quorumshift_rehearsal.service",
    (),
    False,
    0,
    "self-join",
    False,
)
HTTP = replace(
    ETCD,
    name="http",
    about="an example of the five-call HTTP API that your own Raft server can implement",
    configuration=ROOT / "examples" / "http" / "quorumshift.toml",
)
PYSYNCOBJ = replace(
    ETCD,
    name="pysyncobj",
    about="the PySyncObj Raft library, which has no learners or leadership transfer",
    configuration=ROOT / "examples" / "pysyncobj" / "quorumshift.toml",
    module="quorumshift_rehearsal.syncobj",
    etcd=False,
    nodes=5,
    speed=20.0,  # the handover takes real time, and must fit into CodeDeploy's hour
)
_STOCK = (
    replace(
        ETCD,
        name=name,
        about="must be on your PATH",
        etcd=False,
        speed=20.0,  # it starts and stops in real time, within ECS's limits
        stock=True,
    )
    for name in stock.NAMES
)
SAMPLES = {sample.name: sample for sample in (SNAKETRON, ETCD, HTTP, PYSYNCOBJ, *_STOCK)}
"""By name. Each programmed server kind has a sample of its name."""


def sample_of(configuration: Configuration) -> Sample:
    """What stands for the configured service in a rehearsal: the sample of its server.
    Raises ``CannotStart``."""
    raft = configuration.raft
    if not (sample := SAMPLES.get(registry.server_kind(raft.dialect).server(configuration))):
        raise CannotStart(
            "this server can't be rehearsed, because there is no sample for it. Run `quorumshift "
            "raft check` to test your readiness checks, or `quorumshift rehearse --service "
            "rabbitmq` to see how the guard works"
        )
    if sample.name != raft.dialect and sample is SAMPLES["kafka"]:  # it has no sidecars
        raise CannotStart(
            'the Kafka preset can\'t be rehearsed. Set raft.dialect = "kafka" to use the built-in '
            "support, and test it with `quorumshift raft check`"
        )
    return PYSYNCOBJ if LEARNERS in raft.without and not sample.stock else sample
