"""Tests the gRPC probe that hooks use to send test traffic, against a real etcd and a fake load
balancer."""

import contextlib

import pytest
from h2.config import H2Configuration
from h2.connection import H2Connection
from h2.events import RequestReceived

from awsstage.core.block import take_block
from quorumshift.adapters.grpc import GrpcProbe
from quorumshift.config.load_balancer import GRPC_HEALTH_METHOD
from quorumshift.config.settings import GRPC_TRIAL_METHOD
from tests.servers.etcd.cluster import CLIENT, ClusterCA, EtcdBench
from tests.servers.etcd.fake_servers import run_fake_server

HOST = "orders.example.com"
GRPC = {":status": "200", "content-type": "application/grpc"}


@pytest.mark.slow
def test_grpc_probe_passes_valid_calls_to_etcd_and_fails_invalid_calls(tmp_path):
    """A URL that isn't the listener's gets a plain HTTP GET instead."""
    with contextlib.closing(EtcdBench(tmp_path, size=1)) as bench:
        bench.wait_ready()
        url = f"http://{bench.voters[0]}:{CLIENT}"
        probe = GrpcProbe(url, timeout=30)
        assert probe.get(url + GRPC_TRIAL_METHOD).text.endswith("Health/Check: OK")
        assert probe.load(f"{url}/etcdserverpb.Maintenance/Status", 20, 1).failed == ()
        refused = probe.get(f"{url}/etcdserverpb.KV/Range")
        assert refused.ok is False
        assert "key is not provided" in refused.text
        # The load balancer's method, which etcd lacks.
        unknown = probe.get(url + GRPC_HEALTH_METHOD)
        assert unknown.ok is False
        assert "UNIMPLEMENTED" in unknown.text
        of_a_task = GrpcProbe("https://listener.example:9090", timeout=30).get(f"{url}/version")
        assert of_a_task.text == f"GET {url}/version: 200"


@pytest.mark.parametrize(
    ("headers", "message", "ok", "said"),
    [
        (GRPC | {"grpc-status": "12"}, None, True, "UNIMPLEMENTED"),
        (GRPC, b"\x08\x01", True, "OK"),
        (GRPC, b"\x08\x02", False, "not SERVING"),
        (GRPC | {"grpc-status": "14"}, None, False, "UNAVAILABLE"),
        ({":status": "404", "grpc-status": "12"}, None, False, "UNIMPLEMENTED"),
        ({":status": "464"}, None, False, "(HTTP 464)"),
    ],
)
def test_grpc_probe_classifies_health_responses_from_a_tls_listener(
    tmp_path, monkeypatch, headers, message, ok, said
):
    """A load balancer's listener uses HTTP/2 only after ALPN, and its certificate and rule match
    ``HOST``. The last byte of ``message`` is the health status: 1 for SERVING and 2 for
    NOT_SERVING."""
    seen = []

    def talk(connection):
        h2 = H2Connection(H2Configuration(client_side=False, header_encoding="utf-8"))
        h2.initiate_connection()
        while received := connection.recv(65536):
            for event in h2.receive_data(received):
                if isinstance(event, RequestReceived):
                    protocol = connection.selected_alpn_protocol()
                    seen.append((protocol, dict(event.headers)[":authority"]))
                    h2.send_headers(1, list(headers.items()), end_stream=message is None)
                    if message:
                        h2.send_data(1, len(message).to_bytes(5) + message)
                        h2.send_headers(1, [("grpc-status", "0")], end_stream=True)
            connection.sendall(h2.data_to_send())

    authority, block = ClusterCA(tmp_path), take_block()
    monkeypatch.setenv("SSL_CERT_FILE", str(authority.file))
    tls = authority.server(HOST)
    tls.set_alpn_protocols(["h2", "http/1.1"])
    url = f"https://{block.balancer}:{CLIENT}"
    with contextlib.closing(block.lock), run_fake_server(block.balancer, talk, tls):
        reply = GrpcProbe(url, timeout=30, host=HOST).get(url + GRPC_TRIAL_METHOD)
    assert (reply.ok, seen) == (ok, [("h2", HOST)])
    assert said in reply.text
