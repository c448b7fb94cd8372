"""A declaration against real HTTP servers: the client, and ``quorumshift raft check``."""

from __future__ import annotations

import contextlib
import json
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import pytest

from quorumshift.adapters.access import Access, NodeCredentials
from quorumshift.cli.main import main
from quorumshift.domain.cluster.observation import Colour, Membership, Task
from quorumshift.domain.errors import ChangeRefused, Transient
from quorumshift.servers.declared import KIND
from quorumshift.servers.declared.config import Declaration
from quorumshift.servers.declared.control import DeclaredNodes

JSON, HTML = "application/json", "text/html"
STATE = {"status": "green", "term": 1, "ok": True, "ip": "127.0.0.1", "list": [{"a/b": 2}]}
STATE["role"] = "leader"
ANSWERS = {
    "/ready": (200, JSON, "{}"),
    "/empty": (204, JSON, ""),
    "/busy": (503, JSON, '{"status": "green"}'),
    "/state": (200, JSON, json.dumps(STATE)),
    "/text": (200, "text/plain", "fine"),
    "/huge": (200, JSON, json.dumps({"status": "green", "more": "x" * 2**20})),
    "/deep": (200, JSON, "[" * 100_000),
    "/moved": (302, HTML, ""),
    "/login": (200, HTML, "<html>Sign in</html>"),
    "/secret": (401, JSON, "{}"),
}


class Node(BaseHTTPRequestHandler):
    def do_GET(self):
        body = self.rfile.read(int(self.headers.get("Content-Length", 0))).decode()
        self.server.asked.append((self.command, self.path, body, self.headers["Authorization"]))
        status, kind, text = ANSWERS.get(self.path.partition("?")[0], self.server.otherwise)
        self.send_response(status)
        self.send_header("Content-Type", kind)
        self.end_headers()
        self.wfile.write(text.encode())

    do_POST = do_PUT = do_GET

    def log_message(self, *_):
        pass


@contextlib.contextmanager
def serving():
    with ThreadingHTTPServer(("127.0.0.1", 0), Node) as server:
        server.asked, server.otherwise = [], (404, JSON, "{}")
        server.address = f"127.0.0.1:{server.server_port}"
        threading.Thread(target=server.serve_forever, args=(0.01,)).start()
        try:
            yield server
        finally:
            server.shutdown()


@pytest.fixture
def node():
    with serving() as server:
        yield server


def client(node, credentials=NodeCredentials, **keys):
    port, can = node.server_port, KIND.full_capabilities
    return DeclaredNodes(Declaration(**keys), port, Access(credentials), can)


@pytest.mark.parametrize(
    ("ready", "complaint"),
    [
        ("/ready", ""),
        ("GET /ready?sync=1", ""),
        ("/empty = 200 | 204", ""),
        ("/state#/status = green | yellow", ""),
        ("/state#/ok = true", ""),
        ("/state#/term = 1", ""),
        ("/state#/list/0/a~1b = 2", ""),
        ("/state#/ip = {address}", ""),
        ("/empty", "GET /empty answered 204"),
        ("/busy#/status = green", "answered 503"),
        ("/state#/status = yellow", "#/status = green"),
        ("/state#/list = true", "no single value"),
        ("/state#/colour = green", "the answer has no 'colour'"),
        ("/text#/status = green", "no JSON"),
        ("/deep#/status = green", "no JSON"),
        ("/huge#/status = green", "over 1,048,576 bytes"),
        ("/moved", "a redirect"),
        ("/login", "perhaps for a login"),
        ("/secret", "raft.secret"),
        ("/wrong", "an unknown path"),
    ],
)
def test_a_node_is_ready_only_by_the_declared_answer(node, ready, complaint):
    said = client(node, ready=ready).observe([node.address]).reports[node.address].complaint
    assert (bool(said), complaint in said) == (bool(complaint), True), said


@pytest.mark.parametrize(("spare", "needed"), [("/ready", False), ("/busy", True), ("/x", True)])
def test_only_a_yes_spares_a_node(node, spare, needed):
    view = client(node, ready="/ready", spare=spare).observe([node.address])
    assert bool(view.reports[node.address].needed) == needed


def test_a_node_that_does_not_answer_is_a_member_without_a_report(node):
    nodes, silent = client(node, ready="/ready"), f"127.0.0.2:{node.server_port}"
    view = nodes.observe([node.address, silent])
    assert (len(view.members), [*view.reports]) == (2, [node.address])
    alone = nodes.observe([silent])
    assert (alone.membership, "no connection" in alone.unknown[0]) == (Membership.UNKNOWN, True)


def test_container_health_needs_no_request_and_no_secret(node):
    def unreadable():
        raise AssertionError("the secret was read")

    tasks = [
        Task("a", "10.0.0.1", Colour.BLUE, True, healthy=("app", "probe")),
        Task("b", "10.0.0.2", Colour.BLUE, True, healthy=("app",)),
    ]
    view = client(node, unreadable, ready_container="probe").observe_tasks(tasks)
    assert [bool(one.complaint) for one in view.reports.values()] == [False, True]
    assert node.asked == []


@pytest.mark.parametrize(
    ("known", "header"),
    [({"username": "a", "password": "b"}, "Basic YTpi"), ({"token": "t"}, "Bearer t")],
)
def test_the_secret_is_sent(node, known, header):
    client(node, lambda: NodeCredentials(**known), ready="/ready").observe([node.address])
    assert node.asked[0][3] == header


@pytest.mark.parametrize(("path", "sent"), [("/ready", 1), ("/secret", 2)])
def test_its_previous_version_is_sent_only_after_a_refusal(node, path, sent):
    known = NodeCredentials("", "", "", "a", "b", previous=NodeCredentials("", "", "", "a", "c"))
    client(node, lambda: known, ready=path).observe([node.address])
    assert [one[3] for one in node.asked] == ["Basic YTpi", "Basic YTpj"][:sent]


@pytest.mark.seam("declared")
def test_drain_goes_to_its_node_and_done_to_the_first_that_takes_it(node):
    keys = {"drain": 'PUT /ready {"at": "{address}"}', "done": "POST /empty"}
    nodes = client(node, ready="/ready", **keys)
    nodes.drain(node.address, [])
    nodes.done([f"127.0.0.2:{node.server_port}", node.address, node.address])
    sent = [one[:3] for one in node.asked]
    assert sent == [("PUT", "/ready", '{"at": "127.0.0.1"}'), ("POST", "/empty", "{}")]


@pytest.mark.parametrize(("path", "error"), [("/busy", Transient), ("/wrong", ChangeRefused)])
def test_a_request_that_fails_is_named(node, path, error):
    with pytest.raises(error, match=f"raft.declared.done: POST {path} answered"):
        client(node, ready="/ready", done=f"POST {path}").done([node.address])


def check(node, tmp_path, capsys, table, *more):
    file = tmp_path / "api.toml"
    file.write_text(f'[raft]\ndialect = "declared"\n[raft.declared]\n{table}')
    code = main(["raft", "check", "--dialect", "declared", "--api", str(file), node.address, *more])
    return code, " ".join("".join(capsys.readouterr()).split())


@pytest.mark.parametrize(
    ("table", "code", "said"),
    [
        ('ready = "/ready"', 0, "GET /ready answered 200: ready"),
        ('ready = "/ready"\nleader = "/state#/term = 2"', 0, "#/term = 1: it does not lead"),
        ('ready = "/ready"\nspare = "/busy"', 4, "503: it must not stop now"),
        ('ready = "/wrong"', 4, "GET /wrong answered 404, an unknown path"),
        ('ready = "/state#/up = true"', 4, "the answer has no 'up'"),
        ('ready = "/moved"', 4, "a redirect"),
        ('ready = "/login"', 4, "perhaps for a login"),
        ('ready_container = "probe"', 0, "only ECS knows it"),
        ("", 1, "api.toml:3: raft.declared.ready is missing"),
        ('ready = "ready"', 1, 'api.toml:4: raft.declared.ready must be like "/ready"'),
        ('ready = "/state#/ok"', 1, "must say which value means yes"),
        ('ready = "/state = green"', 1, "must be statuses"),
        ('ready = "/{id}"', 1, "has only an {address}"),
        ('ready = "/ready"\ndrain = "POST /off"', 1, "needs done"),
        ('ready = "/ready"\ndone = "/on"', 1, "must be like 'POST /drain'"),
        ('ready = "/ready"\ndone = "POST /on {x"', 1, "not JSON"),
    ],
)
def test_raft_check_shows_each_request_and_names_each_mistake(
    node, tmp_path, capsys, table, code, said
):
    ended, printed = check(node, tmp_path, capsys, table)
    assert (ended, said in printed, "WARNING" in printed) == (code, True, False), printed


def test_a_ready_that_passes_for_any_path_gets_a_warning(node, tmp_path, capsys):
    node.otherwise = ANSWERS["/ready"]
    assert "WARNING: GET /typo answered 200" in check(node, tmp_path, capsys, 'ready = "/typo"')[1]


@pytest.mark.parametrize(("more", "sent"), [((), []), (["--change"], ["/empty", "/ready"])])
def test_raft_check_drains_only_with_change(node, tmp_path, capsys, more, sent):
    table = 'ready = "/ready"\ndrain = "POST /empty"\ndone = "POST /ready"'
    assert check(node, tmp_path, capsys, table, *more)[0] == 0
    assert [path for method, path, *_ in node.asked if method == "POST"] == sent
