"""Tests Vault's adapter with fake responses, and its container and configuration checks.

A view's ``unsupported`` lists problems that an operator must fix, and ``unknown`` explains why the
member list isn't confirmed.
"""

import gzip
import json
import socket
import threading
from dataclasses import replace
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import pytest

from quorumshift import starter
from quorumshift.adapters.access import Access, NodeCredentials
from quorumshift.config import load
from quorumshift.domain.cluster.observation import MemberListSource
from quorumshift.domain.ecs.task_definitions import parse_container
from quorumshift.domain.errors import InvalidConfiguration, Transient
from quorumshift_guard.servers.vault import KIND
from quorumshift_guard.servers.vault.client import RAFT, VaultClient
from quorumshift_guard.servers.vault.control import VaultRaft
from quorumshift_guard.servers.vault.view import Peer, Status, Survey, build_view

LOCALHOST, TOKEN = "127.0.0.1", "the-token"
SEAL = {
    "type": "awskms",
    "initialized": True,
    "sealed": False,
    "version": "2.0.1",
    "storage_type": "raft",
}
LEADER = {"is_self": True, "active_time": "then", "leader_cluster_address": "https://one:8201"}
SERVER = {"node_id": "one", "address": f"{LOCALHOST}:8201", "voter": True}
MEMBERS_PATH = f"{RAFT}/configuration"


def make_member_list(*servers):
    return {"data": {"config": {"servers": servers}}}


@pytest.fixture
def node():
    """Yield a function that overrides a fake active node's responses by path, and returns a client.

    A response is a body, a (status, body) tuple, or a list of those to return in order.
    """
    permitted_paths = (
        MEMBERS_PATH,
        f"{RAFT}/autopilot/state",
        f"{RAFT}/remove-peer",
        "sys/step-down",
    )
    responses = {
        "sys/seal-status": SEAL | {"cluster_id": "ours"},
        "sys/leader": LEADER,
        "sys/capabilities-self": {"data": {path: ["root"] for path in permitted_paths}},
        MEMBERS_PATH: make_member_list(SERVER),
    }

    class Handler(BaseHTTPRequestHandler):
        def do_GET(self):
            self.rfile.read(int(self.headers.get("Content-Length") or 0))
            answer = responses.get(self.path.removeprefix("/v1/"), {})
            answer = answer.pop(0) if isinstance(answer, list) else answer
            status, answer = answer if isinstance(answer, tuple) else (200, answer)
            self.send_response(status)
            self.end_headers()
            self.wfile.write(answer if isinstance(answer, bytes) else json.dumps(answer).encode())

        do_POST = do_GET  # the name that http.server calls

        def log_message(self, *_):
            pass

    def client(answers):
        responses.update(answers)
        return VaultClient(server.server_port, Access(lambda: NodeCredentials(token=TOKEN)))

    with ThreadingHTTPServer((LOCALHOST, 0), Handler) as server:
        threading.Thread(target=server.serve_forever, args=(0.01,)).start()
        yield client
        server.shutdown()


def observe(client):
    return VaultRaft(client, KIND.full_capabilities).observe([LOCALHOST])


@pytest.mark.parametrize(
    ("answers", "why"),
    [
        ({"sys/seal-status": b"<html>"}, "no valid response"),
        ({"sys/seal-status": {"status": "ok"}}, "check that the server is Vault"),
        ({"sys/leader": (404, b"<html>")}, "not in Vault's error format"),
        ({MEMBERS_PATH: {"data": {"config": None}}}, "the response could not be parsed"),
        (
            {MEMBERS_PATH: make_member_list(SERVER | {"address": 7})},
            "the response could not be parsed",
        ),
        (
            {MEMBERS_PATH: [make_member_list(SERVER), make_member_list()]},
            "changed during the check",
        ),
        ({"sys/leader": [LEADER, LEADER | {"active_time": "now"}]}, "changed during the check"),
        # The test write fails, and the token in its error is redacted.
        ({"cubbyhole/quorumshift": (500, {"errors": [f"lost {TOKEN}"]})}, "lost ***"),
        (
            {
                MEMBERS_PATH: (403, {"errors": []}),
                "sys/leader": [LEADER, LEADER | {"is_self": False}],
            },
            "no longer active",
        ),
    ],
)
def test_member_list_is_not_confirmed_after_a_bad_response_or_a_concurrent_change(
    node, answers, why
):
    view = observe(node(answers))
    assert view.membership is not MemberListSource.CONFIRMED
    assert why in view.unknown[0]
    assert view.unsupported == ()


@pytest.mark.parametrize(
    ("differs", "why"),
    [
        ({"version": "1.13.9"}, "runs Vault 1.13.9, but quorumshift only supports 1.14 to 2.x"),
        ({"version": "3.0.0"}, "runs Vault 3.0.0"),
        ({"version": "unknown"}, "runs Vault unknown"),
        ({"version": ""}, "Remove redact_version"),
        ({"storage_type": "dynamodb"}, "uses the 'dynamodb' storage backend"),
        ({"type": "shamir"}, "uses a Shamir seal"),
    ],
)
def test_unsupported_version_storage_or_seal_is_reported(node, differs, why):
    (refusal,) = observe(
        node({"sys/seal-status": SEAL | differs | {"cluster_id": "a"}})
    ).unsupported
    assert why in refusal


def test_node_without_an_id_header_is_matched_by_resolving_its_hostname(node, monkeypatch):
    resolve = socket.getaddrinfo
    monkeypatch.setattr(socket, "getaddrinfo", lambda _, *more: resolve(LOCALHOST, *more))
    view = observe(
        node({MEMBERS_PATH: make_member_list(SERVER | {"address": "one.internal:8201"})})
    )
    assert (view.membership, view.unknown) == (MemberListSource.CONFIRMED, ())
    assert (view.members[0].address, view.reports[LOCALHOST].leader) == (LOCALHOST, "one")


@pytest.mark.parametrize(
    "archive",
    [
        gzip.compress(b"SHA256SUMS", mtime=0),
        gzip.compress(b"SHA256SUMS.sealed", mtime=0)[:-4],
        b"text",
    ],
)
def test_an_incomplete_snapshot_is_not_saved(node, archive):
    """A complete snapshot is an intact gzip archive whose last file is ``SHA256SUMS.sealed``."""
    with pytest.raises(Transient, match="no snapshot was saved"):
        list(node({f"{RAFT}/snapshot": archive}).snapshot(LOCALHOST, 30))


def make_survey(*versions):
    """Return the statuses of voters that run these versions. IDs count from 0, and node 0 is
    active."""
    nodes = tuple(
        Status(
            f"10.0.0.{index}",
            str(index),
            version,
            "raft",
            "awskms",
            True,
            False,
            False,
            "ours",
            "0",
        )
        for index, version in enumerate(versions)
    )
    return Survey(
        nodes, (), nodes[0], tuple(Peer(status.node_id, status.address, True) for status in nodes)
    )


@pytest.mark.parametrize(
    ("versions", "unhealthy"),
    [
        ("1.21.4 2.0.1 2.0.1", ""),
        ("2.0.1 2.0.1 2.0.0", "2"),
        ("2.0.1 1.21.4 1.21.4", ""),  # an election overtook the upgrade, which must continue
        ("2.0.1 1.21.4 1.21.4 2.0.1 2.0.1", "12"),  # the newer voters form a quorum
        ("2.0.1 3.0.0 2.0.1", "1"),  # 3.x is unsupported
    ],
)
def test_static_member_with_a_downgraded_or_unsupported_version_is_unhealthy(versions, unhealthy):
    """``unhealthy`` has one digit per expected node ID."""
    view = build_view(make_survey(*versions.split()), managed=False)
    assert (
        "".join(one.raft_id for one in view.reports.values() if one.unhealthy_reason) == unhealthy
    )
    assert view.unsupported == ()


def test_separately_initialised_task_is_reported_as_another_cluster():
    seen = make_survey("2.0.1", "2.0.1")
    own = replace(seen.statuses[0], address="10.0.0.9", node_id="9", cluster="separate cluster")
    view = build_view(replace(seen, statuses=(*seen.statuses, own)), managed=True)
    assert (view.membership, [*view.other_cluster]) == (MemberListSource.CONFIRMED, [own.address])


def test_node_that_reports_being_removed_causes_a_warning():
    seen = make_survey("2.0.1", "2.0.1")
    # Initialized, sealed and removed.
    gone = Status("10.0.0.9", "9", "2.0.1", "raft", "awskms", True, True, True)
    (named,) = build_view(replace(seen, statuses=(*seen.statuses, gone)), managed=True).warnings
    assert named.startswith("10.0.0.9 was removed")


def make_container(tag, **more):
    return {"image": f"hashicorp/vault:{tag}", "command": ["server"], **more}


def make_container_with_health_check(command):
    return make_container("1.21.4", healthCheck={"command": ["CMD-SHELL", command]})


@pytest.mark.parametrize(
    ("container", "seen", "refuses"),
    [
        (make_container("2.0.1@sha256:0"), "", False),
        (make_container("1.21"), "", False),
        (make_container("latest"), "", False),
        ({"image": "1.dkr.ecr.us-east-1.amazonaws.com/vault:1.0"}, "", False),
        (make_container("1.21.3"), "Vault 1.21.3 would replace 1.21.4", True),
        (make_container("1.9.10"), "Vault 1.9.10", True),
        (make_container("2.0.1", command=[]), "dev server", True),
        (
            make_container(
                "2.0.1", environment=[{"name": "VAULT_LOCAL_CONFIG", "value": "retry_join"}]
            ),
            "set in VAULT_LOCAL_CONFIG",
            False,
        ),
        (
            make_container(
                "2.0.1",
                environment=[{"name": "VAULT_LOCAL_CONFIG", "value": "redact_version=true"}],
            ),
            "set in VAULT_LOCAL_CONFIG",
            False,
        ),
        (
            make_container_with_health_check("wget 0:8200/v1/sys/health"),
            "on standby nodes and while a node is sealed",
            False,
        ),
        (
            make_container_with_health_check("vault status || exit 1"),
            "while a node is sealed",
            False,
        ),
        (
            make_container_with_health_check(
                "wget '0:8200/v1/sys/health?standbyok=true&sealedcode=204'"
            ),
            "",
            False,
        ),
    ],
)
def test_container_check_blocks_downgrades_and_dev_mode_and_warns_about_risky_settings(
    container, seen, refuses
):
    """``seen`` is text from the expected finding, or empty if there must be none."""
    found = list(
        KIND.check_container(parse_container(container), parse_container(make_container("1.21.4")))
    )
    assert [(seen in one.seen, one.blocks_deployment) for one in found] == (
        [(True, refuses)] if seen else []
    )


@pytest.mark.parametrize(
    ("overrides", "why"),
    [
        ({"raft.vault.role": ""}, "requires a login"),
        ({"raft.vault.mount": "/aws/"}, "without leading or trailing slashes"),
        (
            {"deployment.engine": "ecs", "deployment.roll_back_others": False},
            "promotes new nodes automatically",
        ),
    ],
)
def test_starter_configuration_loads_and_unsupported_settings_are_rejected(
    tmp_path, overrides, why
):
    file = tmp_path / starter.CONFIGURATION
    file.write_bytes(starter.build_files("vault", "secrets")[starter.CONFIGURATION])
    assert load(file).raft.options.role == "quorumshift"
    with pytest.raises(InvalidConfiguration, match=why):
        load(file, overrides=overrides)
