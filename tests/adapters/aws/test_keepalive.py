"""Tests that a silent call to AWS sends probes before a NAT gateway forgets its connection."""

import socket

import pytest
import urllib3.util.connection

from quorumshift.adapters.aws.account import Account
from quorumshift.adapters.aws.call_limits import build_no_retry_limits
from quorumshift.names import Names
from tests.adapters.aws.loopback import Reply, make_loopback_client, serve_fake_aws

NAT_IDLE_SECONDS = 350


@pytest.mark.parametrize("caller", ["command", "Lambda function"])
def test_a_long_call_probes_its_connection_before_nat_forgets_it(caller, monkeypatch):
    connect, sockets = urllib3.util.connection.create_connection, []

    def connect_and_record(*arguments, **options):
        sockets.append(connect(*arguments, **options))
        return sockets[-1]

    def answer(*_):
        (connection,) = sockets
        seen.append(connection.getsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE))
        seen.append(connection.getsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPIDLE))
        return Reply(b"{}")

    seen = []
    monkeypatch.setattr(urllib3.util.connection, "create_connection", connect_and_record)
    for name in ("AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY"):
        monkeypatch.setenv(name, "testing")
    with serve_fake_aws(answer) as url:
        monkeypatch.setenv("AWS_ENDPOINT_URL", url)
        if caller == "command":
            lambdas = Account(Names("orders"), "us-east-1", None).client("lambda", 900)
        else:
            lambdas = make_loopback_client("lambda", url, build_no_retry_limits(900))
        lambdas.invoke(FunctionName="orders-recover")
    is_enabled, idle_seconds = seen
    assert is_enabled
    assert idle_seconds < NAT_IDLE_SECONDS
