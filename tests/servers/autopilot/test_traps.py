"""What is refused without a running server: versions, settings, and answers of other programs."""

import contextlib
import gzip
import json
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import pytest

from quorumshift.adapters.access import Access, NodeCredentials
from quorumshift.domain.cluster.observation import MemberListSource
from quorumshift.domain.errors import Transient
from quorumshift.servers.autopilot.control import AutopilotRaft, AutopilotSnapshots
from quorumshift.servers.consul import KIND as CONSUL

HERE = "127.0.0.1"


def verdicts(container, serving=None):
    found = CONSUL.check_container(container, serving or container)
    return ["refused" if one.blocks_deployment else "unsure" for one in found if one.fix]


@pytest.mark.parametrize(
    ("old", "new", "expected"),
    [
        ("hashicorp/consul:1.19.2", "hashicorp/consul:1.21.0", []),
        ("hashicorp/consul:1.19.2", "hashicorp/consul:1.19", []),
        ("consul:1.9", "public.ecr.aws/hashicorp/consul:1.12.0-ubi", ["refused"]),
        ("hashicorp/consul:1.10.0", "docker.io/library/consul:1.9.17", ["refused"]),
        ("hashicorp/consul:1.19.2", "hashicorp/consul:1.19.1", ["unsure"]),
        ("hashicorp/consul:1.21.7", "hashicorp/consul:2.0.0", ["unsure"]),
        ("hashicorp/consul:latest", "consul:1.6.10", ["refused"]),
        ("example.com/consul:3.0.0", "example.com/consul:1.0.0", []),
    ],
)
def test_versions_of_the_official_image(old, new, expected):
    assert verdicts({"image": new}, {"image": old}) == expected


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
def test_new_tasks_must_not_bootstrap_by_themselves(command, variable, refused):
    environment = [{"name": "CONSUL_LOCAL_CONFIG", "value": variable}]
    container = {"command": command.split(), "environment": environment}
    assert verdicts(container) == ["refused"] * refused


def status(build="1.7.3:", leaves=True, **raft):
    return {
        "DebugConfig": {"LeaveOnTerm": leaves},
        "Member": {"Addr": HERE, "Port": 8301, "Tags": {"id": "a", "build": build}},
        "Stats": {
            "consul": {"leader_addr": f"{HERE}:8300"},
            "raft": {
                **dict.fromkeys(("term", "last_log_index", "applied_index"), "2"),
                "protocol_version": "3",
                "state": "Leader",
                "latest_configuration": f"[{{Suffrage:Voter ID:a Address:{HERE}:8300}}]",
                **raft,
            },
        },
    }


@contextlib.contextmanager
def serving(*reads, write=False):
    """Yield the port of a server that answers one read after the other, and the last for ever."""
    left = list(reads)

    class Handler(BaseHTTPRequestHandler):
        def do_GET(self):
            self.answer(left.pop(0) if left[1:] else left[0])

        def do_PUT(self):
            self.rfile.read(int(self.headers.get("Content-Length", 0)))
            self.answer(write)

        def answer(self, body):
            self.send_response_only(200)
            self.end_headers()
            self.wfile.write(body if isinstance(body, bytes) else json.dumps(body).encode())

    with ThreadingHTTPServer((HERE, 0), Handler) as server:
        threading.Thread(target=server.serve_forever, args=(0.01,)).start()
        try:
            yield server.server_port
        finally:
            server.shutdown()


def observe(*reads, without=("transfer",), managed=True, **options):
    with serving(*reads, **options) as port:
        access = Access(lambda: NodeCredentials(token="t"))
        raft = AutopilotRaft(CONSUL, port, access, CONSUL.capabilities(without), managed=managed)
        return raft.observe([HERE])


@pytest.mark.parametrize(
    ("answer", "refusal"),
    [
        (status("1.6.10:"), "the oldest supported version is 1.7"),
        (status(protocol_version="2"), "raft_protocol = 3"),
        (status("unknown"), "does not look like a Consul server"),
        (status(latest_configuration="[{Voter a}]"), "does not look like a Consul server"),
        (status(term=None), "does not look like a Consul server"),
        (
            {**status(), "Stats": {"consul": {"server": "false"}}},
            "does not look like a Consul server",
        ),
        (b"<html>", "does not look like a Consul server"),
    ],
)
def test_what_cannot_be_worked_with_is_refused_by_name(answer, refusal):
    assert refusal in " ".join(observe(answer).unsupported)


def test_a_transfer_needs_a_release_that_has_one():
    assert "raft.without" in observe(status("1.14.9"), without=()).unsupported[0]
    assert observe(status("1.15.0"), without=()).unsupported == ()


@pytest.mark.parametrize(
    ("second", "write", "membership"),
    [
        (status(), False, MemberListSource.CONFIRMED),
        (status(), "<html>", MemberListSource.LOCAL),
        (status(term="4"), False, MemberListSource.LOCAL),
        (status(state="Follower"), False, MemberListSource.LOCAL),
        (status(latest_configuration="[]"), False, MemberListSource.LOCAL),
    ],
)
def test_nothing_may_change_around_the_write(second, write, membership):
    assert observe(status(), second, write=write).membership is membership


@pytest.mark.parametrize("leaves", [False, True])
@pytest.mark.parametrize("managed", [False, True])
def test_servers_should_leave_when_they_are_stopped(managed, leaves):
    assert bool(observe(status(leaves=leaves), managed=managed).warnings) is not leaves


@pytest.mark.parametrize("damage", [lambda whole: whole[:-3], lambda whole: whole[:-8] + bytes(8)])
def test_a_damaged_snapshot_is_not_saved(damage):
    with serving(damage(gzip.compress(b"state"))) as port, pytest.raises(Transient):
        list(AutopilotSnapshots(CONSUL, port, Access()).snapshot(HERE, 5))
