"""Lints the Go program, and plants one fault of each kind to show that its checks can fail."""

import base64
from pathlib import Path

import pytest

from tests.etcd_clients.program import EtcdClients
from tests.launcher.tasks import b64, launch_fleet, request_json
from tests.rehearsal.fleet import until
from tests.servers.examples.programs import run_go

pytestmark = pytest.mark.slow

FOLDER = Path(__file__).parent


@pytest.fixture(scope="module")
def node(tmp_path_factory):
    with launch_fleet(tmp_path_factory.mktemp("node"), 1) as fleet:
        yield next(iter(fleet.tasks))


def read_revision(node):
    return int(request_json(node, "/v3/kv/range", {"key": b64("any")})[1]["header"]["revision"])


def wait_for_writes(node):
    first = read_revision(node)
    until(lambda: read_revision(node) > first + 50)


def find_held_key(node, kind):
    """Return the key with which the newest run's client 0 holds its lock or election."""
    everything = {"key": b64("etcd-clients/"), "range_end": b64("etcd-clients0")}
    entries = request_json(node, "/v3/kv/range", everything | {"sort_target": "CREATE"})[1]["kvs"]
    names = [(base64.b64decode(entry["key"]).decode().split("/"), entry) for entry in entries]
    newest = max(name[1] for name, _ in names)
    return next(entry for name, entry in names if name[1:4] == [newest, kind, "0"])


def test_the_program_passes_go_vet():
    """``run_go`` raises if the command fails."""
    run_go("vet", folder=FOLDER)


def test_a_healthy_cluster_passes(node):
    with EtcdClients(f"{node}:8080") as clients:
        wait_for_writes(node)
    assert (clients.report.problems, clients.report.failed_calls) == ({}, [])
    assert clients.report.events > 50
    clients.report.check()


@pytest.mark.parametrize(
    ("fault", "kind", "message"),
    [
        ("stale-read", "history", "is Illegal"),
        ("missed-event", "watch", "events for"),
        ("repeated-event", "watch", "got revision"),
    ],
)
def test_a_wrong_response_fails_even_if_a_node_was_killed(node, fault, kind, message):
    with EtcdClients(f"{node}:8080", plant=fault) as clients:
        wait_for_writes(node)
    assert list(clients.report.problems) == [kind]
    with pytest.raises(AssertionError, match=message):
        clients.report.check(node_was_killed=True)


@pytest.mark.parametrize("kind", ["lock", "election"])
def test_a_deleted_key_is_reported_by_its_owner_and_by_the_rival(node, kind):
    with EtcdClients(f"{node}:8080") as clients:
        wait_for_writes(node)
        request_json(node, "/v3/kv/deleterange", {"key": find_held_key(node, kind)["key"]})
        wait_for_writes(node)
    assert list(clients.report.problems) == [kind]
    rival, owner = clients.report.problems[kind]
    assert "client 4 stopped waiting for client 0" in rival
    assert f"client 0 lost its {kind}" in owner


def test_a_lost_lease_fails_unless_a_node_was_killed(node):
    with EtcdClients(f"{node}:8080") as clients:
        request_json(node, "/v3/lease/revoke", {"ID": find_held_key(node, "lock")["lease"]})
    with pytest.raises(AssertionError, match="client 0 lost its lease"):
        clients.report.check()
    clients.report.check(node_was_killed=True)
