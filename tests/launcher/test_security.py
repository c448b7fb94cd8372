"""Tests the launcher with TLS, client certificates and etcd authentication.

``launch_fleet(path, n)`` starts a cluster of n tasks. ``fleet.listening()`` starts another task,
which isn't a member, and returns its address.
"""

import socket
import ssl

import pytest

from quorumshift.adapters.access import NodeCredentials, build_tls_context
from quorumshift.domain.version_numbers import parse_version
from quorumshift_rehearsal.programs.etcd import find_etcd
from tests.launcher.tasks import (
    build_etcdctl_command,
    get_key,
    launch_fleet,
    put_key,
    request_json,
    run_command,
)
from tests.rehearsal.fleet import PEERS, until

pytestmark = pytest.mark.extended


def get_over_tls(address, path, context):
    """GET ``path`` from the task, verify its certificate against the service's DNS name, and return
    the raw response."""
    with context.wrap_socket(socket.create_connection((address, 8080)), server_hostname=PEERS) as s:
        s.sendall(f"GET {path} HTTP/1.0\r\n\r\n".encode())
        return s.makefile("rb").read()


def test_peers_use_tls_and_clients_can_connect_with_or_without_tls(tmp_path, authority):
    with launch_fleet(tmp_path, 0) as fleet:
        first, _ = fleet.start(**authority), fleet.start(**authority)
        fleet.bootstrap()
        outside = fleet.listening(**authority)
        until(lambda: put_key(outside, "key", "from the load balancer") == 200)
        assert run_command(build_etcdctl_command(outside, "put", "plain", "grpc")).stdout == "OK\n"
        listed = request_json(first, "/v3/cluster/member/list", {})[1]["members"]
        assert [one["peerURLs"][0][:8] for one in listed] == ["https://"] * 2
        context = build_tls_context(NodeCredentials(ca=authority["QUORUMSHIFT_TLS_CA"]))
        assert b'"health":"true"' in get_over_tls(outside, "/health", context)
        with open(f"/proc/{fleet.etcd(first)}/environ") as variables:
            assert "PRIVATE KEY" not in variables.read()  # etcd must not inherit the CA's key


@pytest.mark.slow
def test_a_forwarded_request_does_not_get_the_tasks_certificate(tmp_path, authority):
    with launch_fleet(tmp_path, 0) as fleet:
        address = fleet.listening(**authority, ETCD_CLIENT_CERT_AUTH="true")
        fleet.bootstrap()
        context = build_tls_context(NodeCredentials(ca=authority["QUORUMSHIFT_TLS_CA"]))
        context.load_cert_chain(*(fleet.disks[0] / "tls" / f"task.{x}" for x in ("pem", "key")))

        def healthy():
            try:
                return b'"health":"true"' in get_over_tls(address, "/health", context)
            except ssl.SSLEOFError:  # no member answers yet
                return False

        until(healthy)
        assert put_key(address, "key", "without a certificate") == 503
        assert (
            run_command(build_etcdctl_command(address, "put", "key", "nor over gRPC")).returncode
            != 0
        )


@pytest.mark.slow
def test_proxied_request_uses_the_clients_credentials_and_not_the_launchers(tmp_path):
    with launch_fleet(tmp_path, 1) as fleet:
        (member,) = fleet.tasks
        for words in ("user add root:secret", "user grant-role root root", "auth enable"):
            assert run_command(build_etcdctl_command(member, *words.split())).returncode == 0
        if parse_version(find_etcd().version) >= (3, 5, 28):
            # The member's launcher has no login. Requests can fail until it has found that out.
            until(lambda: "Set QUORUMSHIFT_ETCD_USER" in fleet.log(member).read_text())
        for address in (member, fleet.listening(QUORUMSHIFT_ETCD_USER="root:secret")):
            signed = request_json(
                address, "/v3/auth/authenticate", {"name": "root", "password": "secret"}
            )
            user = {"Authorization": signed[1]["token"]}
            assert put_key(address, "key", "anonymous") == 400
            assert put_key(address, "key", address, headers=user) == 200
            assert get_key(address, "key", headers=user) == address
            # Look for the password in the launcher's lines, before etcd's JSON log begins.
            assert "secret" not in fleet.log(address).read_text().partition("{")[0]
