"""Tests that the adapter reports etcd options that block the JSON gateway, and suggests gRPC."""

import contextlib
import socket

import pytest

from quorumshift.adapters.access import Access
from quorumshift.domain.version_numbers import parse_version
from quorumshift.servers.etcd.client import EtcdClient
from quorumshift.servers.etcd.control import EtcdRaft
from tests.servers.bench import until
from tests.servers.etcd.cluster import CLIENT, EtcdBench, server_version
from tests.servers.etcd.fake_servers import run_fake_server

HTTP2_SETTINGS_FRAME = b"\0\0\0\x04\0\0\0\0\0"


@pytest.mark.parametrize(
    ("to_http", "to_preface", "named"),
    [
        (b"", HTTP2_SETTINGS_FRAME, True),
        (HTTP2_SETTINGS_FRAME, HTTP2_SETTINGS_FRAME, True),
        (b"", b"", False),
        (b"?\n", b"?\n", False),
    ],
)
def test_grpc_is_suggested_for_a_grpc_only_port_but_not_for_a_broken_port(
    tmp_path, to_http, to_preface, named
):
    """The fake server sends ``to_http`` in response to HTTP/1.1, and ``to_preface`` in response to
    the HTTP/2 preface."""

    def talk(connection):
        connection.sendall(to_preface if connection.recv(4096).startswith(b"PRI") else to_http)
        connection.shutdown(socket.SHUT_WR)
        connection.recv(4096)

    with (
        contextlib.closing(EtcdBench(tmp_path, size=0)) as bench,
        run_fake_server(bench.spare(0), talk),
    ):
        view = bench.control.observe([bench.spare(0)])
    assert (
        "--listen-client-http-urls is set. Set raft.grpc" in " ".join(view.unsupported)
    ) is named


@pytest.mark.slow
@pytest.mark.parametrize(
    ("option", "value", "secured"),
    [
        ("host-whitelist", "etcd.example", False),
        ("listen-client-http-urls", "http://{at}:2382", False),
        ("listen-client-http-urls", "https://{at}:2382", True),
    ],
)
@pytest.mark.may_skip
def test_option_that_blocks_the_json_gateway_is_reported_and_grpc_still_works(
    tmp_path, option, value, secured
):
    if "urls" in option and parse_version(server_version()) < (3, 5, 8):
        pytest.skip("this etcd lacks the option; `make etcds` has newer ones")
    with contextlib.closing(EtcdBench(tmp_path, 1, secured=secured, **{option: value})) as bench:

        def raft(grpc):
            access = Access(bench.authority.credentials, tls=True) if secured else None
            return EtcdRaft(EtcdClient(CLIENT, access, grpc=grpc), 5)

        until(bench, "an answer over gRPC", lambda: bool(raft(True).observe(bench.voters).reports))
        view = raft(False).observe(bench.voters)
        said = " ".join(view.unsupported or view.unknown)
        assert f"--{option}" in said
        assert "raft.grpc = true" in said
