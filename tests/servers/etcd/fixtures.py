"""Provides helpers for starting a single etcd node and for connecting to a secured cluster."""

import contextlib
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from quorumshift.adapters.access import Access, NodeCredentials
from quorumshift.domain.cluster.observation import RaftView
from quorumshift.servers.etcd.client import EtcdClient
from quorumshift.servers.etcd.control import EtcdRaft
from tests.servers.etcd.cluster import CLIENT, EtcdBench


@contextlib.contextmanager
def start_single_etcd(folder: Path, **options: Any) -> Iterator[EtcdBench]:
    with contextlib.closing(EtcdBench(folder, size=1, **options)) as bench:
        yield bench


def issue_credentials(bench: EtcdBench, **fields: str) -> NodeCredentials:
    assert bench.authority is not None
    return bench.authority.credentials(**fields)


def observe_with_credentials(
    bench: EtcdBench, node_credentials: NodeCredentials, name: str = ""
) -> RaftView:
    """Observe the cluster over TLS. ``name`` is the server name to verify, as in
    ``raft.tls_name``."""
    client = EtcdClient(CLIENT, Access(lambda: node_credentials, tls=True, name=name))
    return EtcdRaft(client, timeout=30).observe(bench.voters)
