"""Tests the warnings about certificates, with real TLS handshakes."""

import contextlib
import socketserver
import ssl
import threading
import time
from datetime import UTC, datetime, timedelta
from types import SimpleNamespace

import pytest
import trustme

from quorumshift.adapters.access import Access, NodeCredentials
from quorumshift.adapters.certificates import NodeCertificates
from quorumshift.adapters.connection import LOCALHOST
from quorumshift.adapters.new_secrets import create_authority
from quorumshift.domain.cluster.observation import (
    ClusterObservation,
    Colour,
    MemberListSource,
    Node,
    RaftRole,
)
from quorumshift.usecases.cluster.cluster_warnings import ClusterWarnings


def create_ca(days=None):
    """Return a CA that expires in this many days, or never."""
    with pytest.MonkeyPatch.context() as patch:
        if days is not None:
            patch.setattr("quorumshift.adapters.new_secrets._NEVER", in_days(days))
        return trustme.CA.from_pem(*map(str.encode, create_authority("orders")))


def in_days(days):
    return datetime.now(UTC) + timedelta(days=days)


def pem(blob):
    return blob.bytes().decode()


@contextlib.contextmanager
def serve(ca, days=400, greeting=b""):
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    ca.issue_cert(LOCALHOST, not_after=in_days(days)).configure_cert(tls)

    class Handler(socketserver.BaseRequestHandler):
        def handle(self):
            with contextlib.suppress(OSError):
                self.request.sendall(greeting)
                with tls.wrap_socket(self.request, server_side=True) as connection:
                    connection.recv(1)

    with socketserver.ThreadingTCPServer((LOCALHOST, 0), Handler) as server:
        threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        yield server.server_address[1]
        server.shutdown()


def find_causes(port, **credentials):
    access = Access(lambda: NodeCredentials(**credentials), tls=True)
    node = Node(LOCALHOST, Colour.BLUE, RaftRole.NON_MEMBER, task="arn")
    cluster = ClusterObservation(time.time(), (node,), 1, MemberListSource.UNKNOWN)
    warnings = ClusterWarnings(SimpleNamespace(abilities=()), NodeCertificates(access, port))
    return [warning.cause for warning in warnings.find(lambda: cluster)]


@pytest.mark.parametrize("greeting", [b"", b"INFO {}\r\n"], ids=["etcd", "NATS"])
@pytest.mark.parametrize(
    ("ca_days", "node_days", "expected"),
    [
        (None, 31, None),
        (None, 29, f"The certificate of {LOCALHOST} expires at"),
        (2, 400, "The CA certificate 'orders' expires at"),
        (-0.5, 400, 'The last CA certificate in "ca" of raft.secret expired at'),
    ],
)
def test_a_certificate_is_reported_30_days_ahead(greeting, ca_days, node_days, expected):
    ca = create_ca(ca_days)
    with serve(ca, node_days, greeting) as port:
        causes = find_causes(port, ca=pem(ca.cert_pem))
    assert [cause.partition(" 20")[0] for cause in causes] == ([expected] if expected else [])


def test_an_expiring_ca_that_no_node_uses_is_ignored():
    used, retired = trustme.CA(), create_ca(2)
    with serve(used) as port:
        assert find_causes(port, ca=pem(retired.cert_pem) + pem(used.cert_pem)) == []


def test_our_own_certificate_is_reported():
    ca = create_ca()
    client = ca.issue_cert("quorumshift.test", not_after=in_days(1))
    own = {"certificate": pem(client.cert_chain_pems[0]), "key": pem(client.private_key_pem)}
    with serve(ca) as port:
        (cause,) = find_causes(port, ca=pem(ca.cert_pem), **own)
    assert cause.startswith("The client certificate in raft.secret expires")


def test_a_ca_that_was_replaced_too_early_is_reported():
    old, new = trustme.CA(), trustme.CA()
    previous = NodeCredentials(ca=pem(old.cert_pem))
    with serve(old) as port:
        (cause,) = find_causes(port, ca=pem(new.cert_pem), previous=previous)
        assert "is no longer in raft.secret" in cause
        assert find_causes(port, ca=previous.ca + pem(new.cert_pem), previous=previous) == []
    with serve(new) as port:
        assert find_causes(port, ca=pem(new.cert_pem), previous=previous) == []
