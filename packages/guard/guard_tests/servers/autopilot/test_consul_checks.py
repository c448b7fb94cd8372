"""Tests the checks of Consul's versions, settings and API responses, without a real server."""

import contextlib
import gzip
import json
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import pytest

from quorumshift.adapters.access import Access, NodeCredentials
from quorumshift.domain.cluster.observation import MemberListSource
from quorumshift.domain.ecs.task_definitions import parse_container
from quorumshift.domain.errors import Transient
from quorumshift_guard.servers.autopilot.control import AutopilotRaft, AutopilotSnapshots
from quorumshift_guard.servers.consul import KIND as CONSUL

LOCALHOST = "127.0.0.1"


def list_verdicts(container, serving=None):
    """Check a new container against the current one (``serving``).

    Return "refused" for each finding that blocks the deployment, and "unsure" for each warning.
    """
    findings = CONSUL.check_container(
        parse_container(container), parse_container(serving or container)
    )
    return [
        "refused" if finding.blocks_deployment else "unsure" for finding in findings if finding.fix
    ]


@pytest.mark.parametrize(
    ("old", "new", "expected"),
    [
        ("hashicorp/consul:1.19.2", "hashicorp/consul:1.21.0", []),
        ("hashicorp/consul:1.19.2", "hashicorp/consul:1.19", []),
        # More than two minor releases apart.
        ("consul:1.9", "public.ecr.aws/hashicorp/consul:1.12.0-ubi", ["refused"]),
        # Minor downgrade.
        ("hashicorp/consul:1.10.0", "docker.io/library/consul:1.9.17", ["refused"]),
        ("hashicorp/consul:1.19.2", "hashicorp/consul:1.19.1", ["unsure"]),  # patch downgrade
        ("hashicorp/consul:1.21.7", "hashicorp/consul:2.0.0", ["unsure"]),  # new major version
        ("hashicorp/consul:latest", "consul:1.6.10", ["refused"]),  # older than 1.7
        ("example.com/consul:3.0.0", "example.com/consul:1.0.0", []),  # not the official image
    ],
)
def test_risky_version_change_of_the_official_image_is_refused_or_gets_a_warning(
    old, new, expected
):
    assert list_verdicts({"image": new}, {"image": old}) == expected


@pytest.mark.parametrize(
    ("command", "variable", "refused"),
    [
        ("agent -server -bootstrap-expect=3", "", False),
        ("agent -server -bootstrap-expect 12 -bootstrap=false", '{"bootstrap": false}', False),
        ("agent -server -bootstrap-expect 1", "", True),
        ("agent -server -bootstrap -ui", "", True),
        ("agent -dev", "", True),
        ("agent", '{"bootstrap_expect": 2}', True),
        ("agent", '{"bootstrap":true}', True),
    ],
)
def test_settings_that_let_new_tasks_bootstrap_their_own_cluster_are_refused(
    command, variable, refused
):
    environment = [{"name": "CONSUL_LOCAL_CONFIG", "value": variable}]
    container = {"command": command.split(), "environment": environment}
    assert list_verdicts(container) == ["refused"] * refused


def make_agent_status(build="1.7.3:", leaves=True, **raft):
    return {
        "DebugConfig": {"LeaveOnTerm": leaves},
        "Member": {"Addr": LOCALHOST, "Port": 8301, "Tags": {"id": "a", "build": build}},
        "Stats": {
            "consul": {"leader_addr": f"{LOCALHOST}:8300"},
            "raft": {
                **dict.fromkeys(("term", "last_log_index", "applied_index"), "2"),
                "protocol_version": "3",
                "state": "Leader",
                "latest_configuration": f"[{{Suffrage:Voter ID:a Address:{LOCALHOST}:8300}}]",
                **raft,
            },
        },
    }


@contextlib.contextmanager
def serve_responses(*reads, write=False):
    """Yield a fake server's port. GETs return ``reads`` in order, and then repeat the last one.

    ``write`` is the response to a PUT. The adapter's test write normally returns ``False``.
    """
    remaining = list(reads)

    class Handler(BaseHTTPRequestHandler):
        def do_GET(self):
            self.answer(remaining.pop(0) if remaining[1:] else remaining[0])

        def do_PUT(self):
            self.rfile.read(int(self.headers.get("Content-Length", 0)))
            self.answer(write)

        def answer(self, body):
            self.send_response_only(200)
            self.end_headers()
            self.wfile.write(body if isinstance(body, bytes) else json.dumps(body).encode())

    with ThreadingHTTPServer((LOCALHOST, 0), Handler) as server:
        threading.Thread(target=server.serve_forever, args=(0.01,)).start()
        try:
            yield server.server_port
        finally:
            server.shutdown()


def observe_fake_server(*reads, without=("transfer",), managed=True, **options):
    """``without`` is ``raft.without``: the server features that the adapter must not use."""
    with serve_responses(*reads, **options) as port:
        access = Access(lambda: NodeCredentials(token="t"))
        raft = AutopilotRaft(CONSUL, port, access, CONSUL.capabilities(without), managed=managed)
        return raft.observe([LOCALHOST])


@pytest.mark.parametrize(
    ("answer", "refusal"),
    [
        (make_agent_status("1.6.10:"), "the oldest supported version is 1.7"),
        (make_agent_status(protocol_version="2"), "raft_protocol = 3"),
        (make_agent_status("unknown"), "does not look like a Consul server"),
        (
            make_agent_status(latest_configuration="[{Voter a}]"),
            "does not look like a Consul server",
        ),
        (make_agent_status(term=None), "does not look like a Consul server"),
        (
            {**make_agent_status(), "Stats": {"consul": {"server": "false"}}},
            "does not look like a Consul server",
        ),
        (b"<html>", "does not look like a Consul server"),
    ],
)
def test_old_version_old_protocol_or_unrecognized_response_is_unsupported(answer, refusal):
    assert refusal in " ".join(observe_fake_server(answer).unsupported)


def test_leadership_transfer_requires_consul_1_15():
    assert (
        "raft.without"
        in observe_fake_server(make_agent_status("1.14.9"), without=()).unsupported[0]
    )
    assert observe_fake_server(make_agent_status("1.15.0"), without=()).unsupported == ()


@pytest.mark.parametrize(
    ("second", "write", "membership"),
    [
        (make_agent_status(), False, MemberListSource.CONFIRMED),
        (make_agent_status(), "<html>", MemberListSource.LOCAL),
        (make_agent_status(term="4"), False, MemberListSource.LOCAL),
        (make_agent_status(state="Follower"), False, MemberListSource.LOCAL),
        (make_agent_status(latest_configuration="[]"), False, MemberListSource.LOCAL),
    ],
)
def test_member_list_is_confirmed_only_if_raft_state_is_unchanged_after_a_valid_write(
    second, write, membership
):
    """The adapter reads the status, sends a test write, and reads the status again (``second``)."""
    assert observe_fake_server(make_agent_status(), second, write=write).membership is membership


@pytest.mark.parametrize("leaves", [False, True])
@pytest.mark.parametrize("managed", [False, True])
def test_disabled_leave_on_terminate_causes_a_warning(managed, leaves):
    assert (
        bool(observe_fake_server(make_agent_status(leaves=leaves), managed=managed).warnings)
        is not leaves
    )


@pytest.mark.parametrize("damage", [lambda whole: whole[:-3], lambda whole: whole[:-8] + bytes(8)])
def test_a_damaged_snapshot_is_not_saved(damage):
    """The gzip trailer, which holds the checksum and length, is truncated or zeroed."""
    with serve_responses(damage(gzip.compress(b"state"))) as port, pytest.raises(Transient):
        list(AutopilotSnapshots(CONSUL, port, Access()).snapshot(LOCALHOST, 5))
