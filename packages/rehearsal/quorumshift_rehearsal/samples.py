"""The *samples*, which are built-in services that a rehearsal runs in place of the user's, and the
*contracts*, which are the versions of the SnakeTron sample's membership API."""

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


ON_SPOT = {
    "service.capacity_providers": {"FARGATE_SPOT": 1},
    "service.on_demand_base": 0,
    "service.stop_timeout_seconds": 120,
}
"""Overrides that run every task on Fargate Spot, with the longest stop timeout that AWS allows."""


SHORT_LOCKS = {"raft.lock_minutes": 120}
"""Overrides for a Lambda outage that lasts for more than half of a lock's lifetime. At speed 60, a
lock lasts two real minutes. That leaves enough time after the outage to change the voters, which
takes as long as on AWS."""


@dataclass(frozen=True, slots=True)
class Contract:
    """A value of ``--contract``: the membership APIs of the old (``blue``) and new (``green``)
    nodes, and the configuration overrides that they need. ``about`` is the help text."""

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
    """A built-in service.

    ``module``: the Python module that its tasks run, unless they run the launcher.
    ``ports``: the ports that a task uses besides the configured ones.
    ``database``: whether its nodes register in a database.
    ``players``: the number of WebSocket clients at full load.
    ``joins_itself``: the image behaviour with which nodes join as voters on their own, under the
    legacy contract.
    ``contracts``: whether it supports :data:`CONTRACTS`.
    ``etcd``: whether it uses etcd for Raft.
    ``nodes``: the default number of nodes.
    ``speed``: the upper limit on the default clock speed.
    """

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
    """Whether it's an unmodified server from the ``stock`` package."""

    def file(self) -> Path:
        """Return the path of the sample's configuration. For a stock server, first generate the
        file as ``init`` would, and write it atomically to the cache."""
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
    configuration=ROOT / "quorumshift.toml",
    module="quorumshift_rehearsal.snaketron",
    ports=(2379, 2380),
    database=True,
    players=300,
    joins_itself="normal",
    contracts=True,
)
ETCD = Sample(
    "etcd",
    "unmodified etcd, started by the launcher",
    configuration=ROOT / "examples" / "etcd" / "quorumshift.toml",
    module="quorumshift_rehearsal.service",
    ports=(),
    database=False,
    players=0,
    joins_itself="self-join",
    contracts=False,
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
_STOCK_SAMPLES = (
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
SAMPLES = {sample.name: sample for sample in (SNAKETRON, ETCD, HTTP, PYSYNCOBJ, *_STOCK_SAMPLES)}
"""The samples by name. Each server with built-in support has a sample of the same name."""


def sample_of(configuration: Configuration) -> Sample:
    """Return the sample for the configured server, or raise ``CannotStart`` if there is none.
    PySyncObj stands in for a custom server that has no learners."""
    raft = configuration.raft
    if not (sample := SAMPLES.get(registry.server_kind(raft.dialect).server(configuration))):
        raise CannotStart(
            "this server can't be rehearsed, because there is no sample for it. Run `quorumshift "
            "raft check` to test your readiness checks, or `quorumshift rehearse --service "
            "rabbitmq` to see how the guard works"
        )
    if sample.name != raft.dialect and sample is SAMPLES["kafka"]:  # the sample has no sidecars
        raise CannotStart(
            'the Kafka preset can\'t be rehearsed. Set raft.dialect = "kafka" to use the built-in '
            "support, and test it with `quorumshift raft check`"
        )
    return PYSYNCOBJ if LEARNERS in raft.without and not sample.stock else sample
