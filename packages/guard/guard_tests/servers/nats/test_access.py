"""Tests connecting to NATS with TLS and credentials, and the errors when that fails.

``release`` is the Debian release whose nats-server is used.

User ``guard`` has the documented permissions, ``reader`` can't remove servers, and ``app`` isn't in
the system account. The 250 passed to ``NatsRaft`` is how many log entries a replica may lag.
"""

import json
import ssl
import time
from dataclasses import asdict, replace

import pytest

from awsstage.core.block import take_block
from guard_tests.servers.nats.cluster import PASSWORD, PORT
from quorumshift.adapters.access import Access
from quorumshift.cli.main import main
from quorumshift.domain.cluster.observation import MemberListSource
from quorumshift.domain.errors import ChangeRefused
from quorumshift_guard.servers.nats.client import NatsClient
from quorumshift_guard.servers.nats.control import NatsRaft
from tests.servers.bench import find_agreed_leader, get_ids_by_address
from tests.servers.etcd import fake_servers


@pytest.mark.slow
@pytest.mark.parametrize("release", ["bookworm", "sid"])
def test_wrong_credentials_or_tls_settings_are_explained_without_leaking_passwords(start, release):
    bench = start(release, secured=True)
    before = bench.wait_whole()
    good = bench.credentials("guard")

    def adapter(known, *, managed=True, **how):
        access = Access(lambda: known, **{"tls": True, **how})
        return NatsRaft(NatsClient(PORT, access), 250, managed=managed)

    for raft, says in (
        (adapter(replace(good, password="hunter2")), "Authorization Violation"),
        (adapter(replace(good, username="app")), "not in the system account"),
        (adapter(replace(good, username="reader")), "$js.api.server.remove"),
        (adapter(replace(good, ca="")), 'The "ca" key in raft.secret'),
        (adapter(good, name="nats.example"), "raft.tls_name"),
        (adapter(good, tls=False), "Set raft.tls"),
    ):
        (limit,) = raft.observe(bench.voters).unsupported
        assert says in limit
        assert "hunter2" not in limit
        assert PASSWORD not in limit
        with pytest.raises(ChangeRefused):
            raft.remove(get_ids_by_address(before)[bench.voters[0]], bench.voters)

    for known in (replace(good, password="hunter2", previous=good), replace(good, previous=good)):
        rotating = adapter(known).observe(bench.voters)
        assert (rotating.unsupported, len(rotating.reports)) == ((), len(bench.voters))
    after = adapter(replace(good, username="reader"), managed=False).observe(bench.voters)
    assert after.membership is MemberListSource.CONFIRMED
    assert (find_agreed_leader(after), get_ids_by_address(after)) == (
        find_agreed_leader(before),
        get_ids_by_address(before),
    )  # the probes did nothing


@pytest.mark.slow
def test_missing_raft_tls_is_reported_even_if_the_system_cas_load_slowly(start, monkeypatch):
    """Unless it gets a TLS context, nats-py loads the system CAs for each connection."""
    bench, load = start(secured=True), ssl.create_default_context
    bench.wait_whole()
    client = NatsClient(PORT, Access(lambda: bench.credentials("guard")))
    monkeypatch.setattr(ssl, "create_default_context", lambda: time.sleep(2.5) or load())
    (limit,) = NatsRaft(client, 250, managed=True).observe(bench.voters[:1]).unsupported
    assert "Set raft.tls" in limit


@pytest.mark.slow
def test_raft_check_transfers_leadership_and_reports_the_single_replica_stream(
    start, tmp_path, capsys
):
    bench = start(secured=True)
    bench.create_streams()  # stream "one" has a single replica
    (file := tmp_path / "secret.json").write_text(json.dumps(asdict(bench.credentials("guard"))))
    urls = [f"https://{at}:{PORT}" for at in bench.voters]
    command = ["raft", "check", *urls, "--dialect", "nats", "--secret-file", str(file), "--change"]
    code, page = main(command), " ".join(capsys.readouterr().out.split())
    assert code == 0, page
    assert "OK leadership" in page
    assert "stream APP/one" in page
    assert main([*command, "--spare", bench.spare(0)]) == 2  # a usage error


@pytest.mark.parametrize(
    "greeting",
    [b"", b"HTTP/1.1 400 Bad Request\r\n", b"INFO [\r\n", b"INFO []\r\n", b"INFO {}\r\nPONG\r\n"],
)
def test_server_with_an_invalid_nats_greeting_is_unreachable(greeting):
    def talk(connection):
        connection.sendall(greeting)
        while greeting and connection.recv(4096):
            pass

    block = take_block()
    raft = NatsRaft(NatsClient(fake_servers.PORT, Access(), 0.3, 0.3), 250, managed=True)
    with block.lock, fake_servers.run_fake_server(block.task(0), talk):
        view = raft.observe([block.task(0)])
    assert (view.membership, view.reports) == (MemberListSource.UNKNOWN, {})
    assert block.task(0) in view.unknown[0]


def test_status_request_has_a_separate_timeout_from_the_login():
    """With a thousand streams, the status request takes longer than the login timeout."""

    def talk(connection):
        connection.sendall(b'INFO {"server_id": "A", "version": "2.15.1"}\r\n')
        connection.recv(4096)
        connection.sendall(b"PONG\r\n")
        while connection.recv(4096):
            pass

    block = take_block()
    with block.lock, fake_servers.run_fake_server(block.task(0), talk):
        # The login may take 20 seconds, and the status request 0.1.
        (found,) = NatsClient(fake_servers.PORT, Access(), 20, 0.1).servers([block.task(0)], {})
    assert found.why.endswith("request timed out after 0.1 s")
