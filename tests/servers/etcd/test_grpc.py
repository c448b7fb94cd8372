"""Tests etcd setups that need gRPC. ``test_contract.py`` checks that gRPC can do everything that
the JSON gateway can.

A view's ``unsupported`` lists problems that an operator must fix, and ``unknown`` explains why the
member list isn't confirmed.
"""

import contextlib
import socket
from dataclasses import replace
from pathlib import Path
from unittest import mock

import pytest

from awsstage.core.block import take_block
from quorumshift.adapters.access import Access, NodeCredentials
from quorumshift.domain.cluster.observation import MemberListSource
from quorumshift.servers.etcd.client import EtcdClient, EtcdSnapshots
from quorumshift.servers.etcd.control import EtcdRaft
from quorumshift.wiring import Wiring
from tests.sample import SETTINGS
from tests.servers.bench import retry_while_transient, until
from tests.servers.etcd.cluster import CLIENT, ROOT_USER, EtcdBench
from tests.servers.etcd.fake_servers import build_http_response, run_fake_server
from tests.servers.etcd.fixtures import (
    issue_credentials,
    observe_with_credentials,
    start_single_etcd,
)

pytestmark = pytest.mark.extended

ADVICE = "Set raft.grpc = true, and redeploy the stacks."


def build_grpc_client(node_credentials: NodeCredentials) -> EtcdClient:
    return EtcdClient(CLIENT, Access(lambda: node_credentials, tls=True), grpc=True)


def test_without_the_json_gateway_grpc_works_and_the_json_client_suggests_grpc(
    tmp_path: Path,
) -> None:
    raft = Wiring(replace(SETTINGS, raft_grpc=True), mock.Mock()).raft
    with start_single_etcd(tmp_path / "etcd", enable_grpc_gateway="false") as bench:
        until(
            bench, "it", lambda: raft.observe(bench.voters).membership is MemberListSource.CONFIRMED
        )
        (limit,) = bench.control.observe(bench.voters).unsupported
    assert limit.startswith("etcd's JSON gateway is not enabled")
    assert limit.endswith(ADVICE)


@pytest.mark.slow
def test_common_name_authentication_needs_grpc_and_works_without_a_quorum(
    secured_etcd: EtcdBench,
) -> None:
    """A certificate needs no token, so the surviving node can be observed in every etcd version."""
    bench = secured_etcd
    known = issue_credentials(bench, common_name="root")
    (limit,) = observe_with_credentials(bench, known).unsupported
    assert limit.endswith(f"have a common name. {ADVICE}")
    retry_while_transient(
        bench, lambda: EtcdRaft(build_grpc_client(known)).admit(bench.spare(0), bench.voters)
    )
    *lost, left = bench.voters
    for address in lost:
        bench.crash(address)
    view = EtcdRaft(build_grpc_client(known), 3).observe(bench.voters)
    assert (view.membership, list(view.reports)) == (MemberListSource.LOCAL, [left])


def test_certificate_of_a_read_only_user_is_reported_as_lacking_the_root_role(
    tmp_path: Path,
) -> None:
    # In etcd, the range from \0 to \0 covers every key.
    every_key = {"permType": "READ", "key": "AA==", "range_end": "AA=="}
    with start_single_etcd(tmp_path / "etcd", secured=True) as bench:
        bench.wait_ready()
        for path, body in (
            ("role/add", {"name": "reader"}),
            ("role/grant", {"name": "reader", "perm": every_key}),
            ("user/add", {"name": "reader", "password": ROOT_USER["password"]}),
            ("user/grant", {"user": "reader", "role": "reader"}),
        ):
            assert bench.client.post(bench.voters[0], f"/v3/auth/{path}", body, 30).ok
        reader = build_grpc_client(issue_credentials(bench, common_name="reader"))
        (limit,) = EtcdRaft(reader, 30).observe(bench.voters).unsupported
    assert "permission denied" in limit
    assert "the root role" in limit


@pytest.mark.slow
def test_grpc_downloads_a_large_snapshot_and_reports_a_wrong_password_or_ca(
    secured_etcd: EtcdBench,
) -> None:
    """The snapshot is larger than the HTTP/2 flow-control window."""
    bench, first = secured_etcd, secured_etcd.voters[0]
    known = issue_credentials(bench, common_name="somebody", **ROOT_USER)
    for _ in range(10):
        until(bench, "a write", lambda: bench.write("key", "x" * 500_000, first))
    assert sum(map(len, EtcdSnapshots(build_grpc_client(known)).snapshot(first, 60))) > 5_000_000
    for wrong, said in (
        ({"password": "other"}, "authentication failed"),
        ({"ca": ""}, "not trusted"),
    ):
        (limit,) = (
            EtcdRaft(build_grpc_client(replace(known, **wrong)), 30)
            .observe(bench.voters)
            .unsupported
        )
        assert said in limit


@pytest.mark.parametrize(
    "says", [b"", build_http_response(200, b"{}")], ids=["nothing", "HTTP/1.1"]
)
def test_non_grpc_server_is_reported_as_giving_no_valid_response(says: bytes) -> None:
    def talk(connection: socket.socket) -> None:
        connection.sendall(says)
        while connection.recv(4096):
            pass

    block = take_block()
    with contextlib.closing(block.lock), run_fake_server(block.task(0), talk):
        view = EtcdRaft(EtcdClient(CLIENT, grpc=True)).observe([block.task(0)])
    assert "no valid response on port 2379" in view.unknown[0]
