"""The clusters that the contract suite runs against."""

from __future__ import annotations

import contextlib
from collections import deque
from collections.abc import Iterator

import pytest

from tests.servers.bench import RaftBench
from tests.servers.etcd.cluster import EtcdBench
from tests.servers.http.admin_api import MappedBench
from tests.servers.http.cluster import HttpBench
from tests.servers.memory_raft import MemoryBench
from tests.servers.snaketron.cluster import RelayBench

AHEAD = {False: 2, True: 1}
"""How many clusters grow old: plain ones, and such with TLS and a user."""


@pytest.fixture(scope="session")
def prestarted() -> Iterator[dict[bool, deque[EtcdBench]]]:
    """Clusters that nobody has used. etcd changes members only when its voters have been connected
    for five seconds, so the next ones grow old while a test runs."""
    started: dict[bool, deque[EtcdBench]] = {False: deque(), True: deque()}
    try:
        yield started
    finally:
        for bench in (*started[False], *started[True]):
            bench.close()


@contextlib.contextmanager
def taken(
    prestarted: dict[bool, deque[EtcdBench]], factory: pytest.TempPathFactory, *, secured: bool
) -> Iterator[EtcdBench]:
    ours = prestarted[secured]
    while len(ours) <= AHEAD[secured]:
        ours.append(EtcdBench(factory.mktemp("etcd"), secured=secured))
    with contextlib.closing(ours.popleft()) as bench:
        bench.wait_ready()
        yield bench


@pytest.fixture
def etcd(
    prestarted: dict[bool, deque[EtcdBench]], tmp_path_factory: pytest.TempPathFactory
) -> Iterator[EtcdBench]:
    """Three real etcds with a leader."""
    with taken(prestarted, tmp_path_factory, secured=False) as bench:
        yield bench


@pytest.fixture
def secured_etcd(
    prestarted: dict[bool, deque[EtcdBench]], tmp_path_factory: pytest.TempPathFactory
) -> Iterator[EtcdBench]:
    """The same, with TLS, certificates for everybody, and a user."""
    with taken(prestarted, tmp_path_factory, secured=True) as bench:
        yield bench


@pytest.fixture
def grpc_etcd(etcd: EtcdBench) -> EtcdBench:
    """The same, and the adapter speaks gRPC."""
    etcd.speak_grpc()
    return etcd


@pytest.fixture
def snaketron() -> Iterator[RelayBench]:
    """Three gRPC servers before a cluster in memory that has a leader."""
    with contextlib.closing(RelayBench()) as bench:
        while not bench.write("ready", "yes", bench.voters[0]):
            bench.pause()
        yield bench


@pytest.fixture
def http_nodes() -> Iterator[HttpBench]:
    """Three HTTP servers before a cluster in memory that has a leader."""
    with ready(HttpBench()) as bench:
        yield bench


@pytest.fixture
def confirming_http_nodes() -> Iterator[HttpBench]:
    """The same, with leaders that say whether a quorum has confirmed them."""
    with ready(HttpBench(confirms=True)) as bench:
        yield bench


@pytest.fixture
def mapped_nodes() -> Iterator[HttpBench]:
    """The same, behind an admin API that ``[raft.http]`` maps."""
    with ready(MappedBench()) as bench:
        yield bench


@contextlib.contextmanager
def ready(bench: HttpBench) -> Iterator[HttpBench]:
    with contextlib.closing(bench):
        while not bench.write("ready", "yes", bench.voters[0]):
            bench.pause()
        yield bench


@pytest.fixture(
    params=[
        "memory",
        pytest.param("etcd", marks=pytest.mark.slow),
        pytest.param("secured_etcd", marks=pytest.mark.slow),
        pytest.param("grpc_etcd", marks=pytest.mark.slow),
        "snaketron",
        "http_nodes",
        "confirming_http_nodes",
        "mapped_nodes",
    ]
)
def bench(request: pytest.FixtureRequest) -> RaftBench:
    """A fresh cluster of three voters: in memory, in memory behind real gRPC and HTTP, and real
    ones."""
    if request.param == "memory":
        memory = MemoryBench()
        while not memory.write("ready", "yes", memory.voters[0]):
            memory.pause()
        return memory
    real: RaftBench = request.getfixturevalue(request.param)
    return real
