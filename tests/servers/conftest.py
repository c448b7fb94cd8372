"""Provides the clusters that the Raft contract tests run against."""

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

PRESTARTED_COUNT = {False: 2, True: 1}
"""How many etcd clusters to start in advance, keyed by whether they use TLS and authentication."""


@pytest.fixture(scope="session")
def prestarted() -> Iterator[dict[bool, deque[EtcdBench]]]:
    """Unused etcd clusters, keyed by whether they're secured. etcd accepts membership changes only
    after its voters have been connected for five seconds, so the next clusters start while a test
    runs."""
    started: dict[bool, deque[EtcdBench]] = {False: deque(), True: deque()}
    try:
        yield started
    finally:
        for bench in (*started[False], *started[True]):
            bench.close()


@contextlib.contextmanager
def take_prestarted_cluster(
    prestarted: dict[bool, deque[EtcdBench]], factory: pytest.TempPathFactory, *, secured: bool
) -> Iterator[EtcdBench]:
    """Refill the queue, and yield its oldest cluster once that has a leader."""
    queue = prestarted[secured]
    while len(queue) <= PRESTARTED_COUNT[secured]:
        queue.append(EtcdBench(factory.mktemp("etcd"), secured=secured))
    with contextlib.closing(queue.popleft()) as bench:
        bench.wait_ready()
        yield bench


@pytest.fixture
def etcd(
    prestarted: dict[bool, deque[EtcdBench]], tmp_path_factory: pytest.TempPathFactory
) -> Iterator[EtcdBench]:
    """A real three-node etcd cluster with a leader."""
    with take_prestarted_cluster(prestarted, tmp_path_factory, secured=False) as bench:
        yield bench


@pytest.fixture
def secured_etcd(
    prestarted: dict[bool, deque[EtcdBench]], tmp_path_factory: pytest.TempPathFactory
) -> Iterator[EtcdBench]:
    """A real three-node etcd cluster that requires TLS, client certificates and authentication."""
    with take_prestarted_cluster(prestarted, tmp_path_factory, secured=True) as bench:
        yield bench


@pytest.fixture
def grpc_etcd(etcd: EtcdBench) -> EtcdBench:
    """A real three-node etcd cluster whose adapter uses gRPC."""
    etcd.speak_grpc()
    return etcd


@pytest.fixture
def snaketron() -> Iterator[RelayBench]:
    """An in-memory cluster with a leader, behind three SnakeTron gRPC servers."""
    with contextlib.closing(RelayBench()) as bench:
        while not bench.write("ready", "yes", bench.voters[0]):
            bench.pause()
        yield bench


@pytest.fixture
def http_nodes() -> Iterator[HttpBench]:
    """An in-memory cluster with a leader, behind three HTTP servers."""
    with yield_when_writable(HttpBench()) as bench:
        yield bench


@pytest.fixture
def confirming_http_nodes() -> Iterator[HttpBench]:
    """Like ``http_nodes``, but the leader reports whether a quorum has confirmed its leadership."""
    with yield_when_writable(HttpBench(confirms=True)) as bench:
        yield bench


@pytest.fixture
def mapped_nodes() -> Iterator[HttpBench]:
    """Like ``http_nodes``, but with a custom admin API that ``[raft.http]`` describes."""
    with yield_when_writable(MappedBench()) as bench:
        yield bench


@contextlib.contextmanager
def yield_when_writable(bench: HttpBench) -> Iterator[HttpBench]:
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
    """A fresh three-voter cluster of each kind: in memory, in memory behind gRPC or HTTP servers,
    and real etcd."""
    if request.param == "memory":
        memory = MemoryBench()
        while not memory.write("ready", "yes", memory.voters[0]):
            memory.pause()
        return memory
    real: RaftBench = request.getfixturevalue(request.param)
    return real
