"""Tests ``[raft.declared]`` checks and ``quorumshift raft check`` against a local HTTP server.

The server's responses are in ``fake_node.py``; for example, ``/ready`` returns 200, ``/busy`` 503
and ``/secret`` 401. The ``spare`` check asks whether a node is safe to stop, and a report's
``needed`` is the reason why it isn't. The check syntax is described in docs/servers/any-server.md.

``/empty`` returns 204, and ``/state`` returns ``STATE``: status "green", term 1, ``ok`` true and
the list ``[{"a/b": 2}]``. ``node.otherwise`` is the response for unknown paths (404 by default).
``node.asked`` lists the requests as ``(method, path, body, Authorization header)``.
"""

import asyncio
import contextlib
import json
import ssl
import tomllib

import pytest
import trustme

from guard_tests.servers.declared.fake_node import HTML, JSON, RESPONSES_BY_PATH, serve_fake_node
from quorumshift.adapters.access import Access, NodeCredentials
from quorumshift.adopt import presets
from quorumshift.cli.main import main
from quorumshift.domain.cluster.observation import Colour, MemberListSource, Task
from quorumshift.domain.errors import ChangeRefused, Transient
from quorumshift_guard.servers.declared import KIND
from quorumshift_guard.servers.declared.config import Declaration
from quorumshift_guard.servers.declared.control import DeclaredNodes
from quorumshift_guard.servers.declared.members import find_stray_nodes

pytestmark = pytest.mark.extended


@pytest.fixture
def node():
    with serve_fake_node() as server:
        yield server


def make_client(node, credentials=NodeCredentials, **keys):
    port, capabilities = node.server_port, KIND.full_capabilities
    return DeclaredNodes(Declaration(**keys), port, Access(credentials), capabilities)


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
        ("/state#/status == green", ""),
        ("/ready\n/state#/ok = true", ""),
        ('/state unless list[?"a/b" > `2`]', ""),
        ("/ready\n/busy", "returned 503"),
        ("/state unless term > `0` && role", "with leader"),
        ("/state unless misspelt", "matched nothing"),
        ("/state unless role > `0`", "has an unexpected type"),
        ("/state unless keys(misspelt)", "is missing"),
        ("/empty", "GET /empty returned 204"),
        ("/busy#/status = green", "returned 503"),
        ("/state#/status = yellow", "#/status = green"),
        ("/state#/list = true", "an object or array"),
        ("/state#/colour = green", "the response has no 'colour'"),
        ("/text#/status = green", "not valid JSON"),
        ("/deep#/status = green", "not valid JSON"),
        ("/huge#/status = green", "over 1,048,576 bytes"),
        ("/moved", "a redirect"),
        ("/login", "may be a login form"),
        ("/secret", "raft.secret"),
        ("/wrong", "unknown path"),
    ],
)
def test_node_is_healthy_only_if_the_response_matches_the_ready_check(node, ready, complaint):
    said = (
        make_client(node, ready=ready)
        .observe([node.address])
        .reports[node.address]
        .unhealthy_reason
    )
    assert bool(said) == bool(complaint), said
    assert complaint in said, said


@pytest.mark.parametrize(("spare", "needed"), [("/ready", False), ("/busy", True), ("/x", True)])
def test_node_may_stop_only_if_its_spare_check_passes(node, spare, needed):
    view = make_client(node, ready="/ready", spare=spare).observe([node.address])
    assert bool(view.reports[node.address].needed) == needed


def test_a_node_that_does_not_answer_is_a_member_without_a_report(node):
    nodes, silent = make_client(node, ready="/ready"), f"127.0.0.2:{node.server_port}"
    view = nodes.observe([node.address, silent])
    assert (len(view.members), [*view.reports]) == (2, [node.address])
    alone = nodes.observe([silent])
    assert alone.membership == MemberListSource.UNKNOWN
    assert "cannot connect" in alone.unknown[0]


def test_container_health_needs_no_request_and_no_secret(node):
    def unreadable():
        raise AssertionError("the secret was read")

    tasks = [
        Task("a", "10.0.0.1", Colour.BLUE, True, healthy=("app", "probe")),
        Task("b", "10.0.0.2", Colour.BLUE, True, healthy=("app",)),
    ]
    view = make_client(node, unreadable, ready_container="probe").observe_tasks(tasks)
    assert [bool(one.unhealthy_reason) for one in view.reports.values()] == [False, True]
    assert node.asked == []


@pytest.mark.parametrize(
    ("known", "header"),
    [({"username": "a", "password": "b"}, "Basic YTpi"), ({"token": "t"}, "Bearer t")],
)
def test_credentials_are_sent_in_the_authorization_header(node, known, header):
    make_client(node, lambda: NodeCredentials(**known), ready="/ready").observe([node.address])
    assert node.asked[0][3] == header


@pytest.mark.parametrize(("path", "sent"), [("/ready", 1), ("/secret", 2)])
def test_previous_credentials_are_tried_only_after_a_401(node, path, sent):
    # User "a" has password "b", and previously had "c". In base64, these are YTpi and YTpj.
    known = NodeCredentials("", "", "", "a", "b", previous=NodeCredentials("", "", "", "a", "c"))
    make_client(node, lambda: known, ready=path).observe([node.address])
    assert [one[3] for one in node.asked] == ["Basic YTpi", "Basic YTpj"][:sent]


@pytest.mark.seam("declared")
def test_drain_is_sent_to_the_node_and_done_to_the_first_reachable_node(node):
    keys = {"drain": 'PUT /ready {"at": "{address}"}', "done": "POST /empty"}
    nodes = make_client(node, ready="/ready", **keys)
    nodes.drain(node.address, [])
    nodes.done([f"127.0.0.2:{node.server_port}", node.address, node.address])
    sent = [one[:3] for one in node.asked]
    assert sent == [("PUT", "/ready", '{"at": "127.0.0.1"}'), ("POST", "/empty", "{}")]


@pytest.mark.parametrize(("path", "error"), [("/busy", Transient), ("/wrong", ChangeRefused)])
def test_failed_done_request_error_includes_the_key_and_the_request(node, path, error):
    with pytest.raises(error, match=f"raft.declared.done: POST {path} returned"):
        make_client(node, ready="/ready", done=f"POST {path}").done([node.address])


def test_failed_spare_check_quotes_the_servers_reason(node):
    """``/critical`` returns 503 with a queue named "jobs"."""
    nodes = make_client(node, ready="/ready", spare="/critical unless queues[].name")
    assert '["jobs"]' in nodes.observe([node.address]).reports[node.address].needed


@pytest.mark.parametrize(
    ("healthy", "containers", "needed"),
    [(("spare",), ("spare",), False), ((), ("spare",), True), ((), (), False)],
)
def test_unhealthy_spare_container_blocks_a_stop_only_if_the_task_has_that_container(
    node, healthy, containers, needed
):
    task = Task("a", node.address, Colour.BLUE, True, healthy=healthy, containers=containers)
    view = make_client(node, ready="/ready", spare_container="spare").observe_tasks([task])
    assert bool(view.reports[node.address].needed) == needed


@pytest.mark.parametrize(
    ("answers", "locked", "outside"),
    [
        ({"a": 3, "b": 3, "c": 1}, "", "c"),
        ({"a": ["a", "b"], "b": ["a", "b", "c"], "c": ["c"]}, "", "c"),
        ({"a": "x", "b": "x", "c": "y"}, "", "c"),
        ({"a": "x", "b": "y", "c": "y"}, "a", "bc"),
        ({"a": "x", "b": "y"}, "", "ab"),
        ({"a": "x"}, "", ""),
    ],
)
def test_find_stray_nodes_returns_nodes_that_are_alone_or_in_another_cluster(
    answers, locked, outside
):
    """``answers`` maps each node to the member count, member list or cluster ID that it reports.

    ``locked`` and ``outside`` (the expected result) have one letter per node.
    """
    assert "".join(sorted(find_stray_nodes(answers, locked))) == outside


def test_token_header_replaces_the_authorization_header(node):
    nodes = make_client(
        node, lambda: NodeCredentials(token="t"), ready="/ready", token_header="X-Key"
    )
    nodes.observe([node.address])
    assert (node.key, node.asked[0][3]) == ("t", None)  # the X-Key and Authorization headers


@pytest.mark.parametrize(("ours", "sent"), [("true", ["/empty?id=leader"]), ("false", [])])
def test_done_is_sent_only_if_done_if_passes(node, ours, sent):
    keys = {"id": "/state#/role", "done": "POST /empty?id={id}"}
    make_client(node, ready="/ready", done_if=f"/state#/ok = {ours}", **keys).done([node.address])
    assert [path for method, path, *_ in node.asked if method == "POST"] == sent


def test_leader_counts_as_undrained_and_drain_sends_the_handover_request(node):
    nodes = make_client(
        node, ready="/ready", leader="/state#/role = leader", handover="POST /empty"
    )
    assert nodes.observe([node.address]).reports[node.address].undrained == "is still the leader"
    nodes.drain(node.address, [])
    assert node.asked[-1][:2] == ("POST", "/empty")


@pytest.mark.parametrize(
    ("name", "trusted"),
    [
        *(("*.shop.test", True), ("db-*.shop.test", True), ("a.test,db-1.shop.test", True)),
        *(("*.test", False), ("*.other.test", False), ("a.test,b.test", False)),
    ],
)
def test_tls_name_matches_certificates_by_wildcard_or_list(node, name, trusted):
    authority, tls = trustme.CA(), ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    authority.issue_cert("db-1.shop.test").configure_cert(tls)
    accept = node.get_request
    node.get_request = lambda: (tls.wrap_socket((got := accept())[0], server_side=True), got[1])
    node.handle_error = lambda *_: None
    known = NodeCredentials(authority.cert_pem.bytes().decode())
    access = Access(lambda: known, tls=True, name=name)
    nodes = DeclaredNodes(Declaration(ready="/ready"), 0, access, KIND.full_capabilities)
    assert bool(nodes.observe([node.address]).reports) == trusted == bool(node.asked)

    async def connect():  # as the client of NATS does
        _, writer = await asyncio.open_connection(*node.server_address, ssl=access.security.tls)
        writer.transport.abort()

    with contextlib.nullcontext() if trusted else pytest.raises(ssl.SSLCertVerificationError):
        asyncio.run(connect())


def run_raft_check(node, tmp_path, capsys, table, *arguments):
    """Return the exit code and output of ``raft check`` for a ``[raft.declared]`` table."""
    file = tmp_path / "api.toml"
    file.write_text(f'[raft]\ndialect = "declared"\n[raft.declared]\n{table}')
    code = main(
        ["raft", "check", "--dialect", "declared", "--api", str(file), node.address, *arguments]
    )
    return code, " ".join("".join(capsys.readouterr()).split())


@pytest.mark.parametrize(
    ("table", "code", "said"),
    [
        ('ready = "/ready"', 0, "GET /ready returned 200: ready"),
        ('ready = "/ready"\nleader = "/state#/term = 2"', 0, "#/term = 1: not the leader"),
        ('ready = "/ready"\nspare = "/busy"', 4, "503: not safe to stop"),
        ('ready = "/wrong"', 4, "GET /wrong returned 404, unknown path"),
        ('ready = "/state#/up = true"', 4, "the response has no 'up'"),
        ('ready = "/moved"', 4, "a redirect"),
        ('ready = "/login"', 4, "may be a login form"),
        ('ready_container = "probe"', 4, "not tested"),
        ("", 1, "api.toml:3: raft.declared.ready is missing"),
        ('ready = "ready"', 1, 'api.toml:4: raft.declared.ready must be a check such as "/ready"'),
        ('ready = "/state#/ok"', 1, "must specify the expected value"),
        ('ready = "/state = green"', 1, "must list HTTP status codes"),
        ('ready = "/state#/status != red"', 1, "can only list passing values"),
        ('ready = "/state unless ["', 1, "invalid JMESPath"),
        ('ready = "/ready"\nmembers = "/state#/term"', 4, "is alone"),
        ('ready = "/ready"\nhandover = "POST /ready"', 1, "requires raft.declared.leader"),
        ('ready = "/{id}"', 1, "raft.declared.id is not set. Set it, or use {address}"),
        ('ready = "/ready"\ndrain = "POST /off"', 1, "requires raft.declared.done"),
        ('ready = "/ready"\ndone = "/on"', 1, "must be a request such as 'POST /drain'"),
        ('ready = "/ready"\ndone = "POST /on {x"', 1, "not valid JSON"),
    ],
)
def test_raft_check_prints_each_result_and_explains_configuration_errors(
    node, tmp_path, capsys, table, code, said
):
    """Exit code 4 means a failed check, and 1 an invalid configuration."""
    ended, printed = run_raft_check(node, tmp_path, capsys, table)
    assert ended == code, printed
    assert said in printed, printed
    assert "WARNING" not in printed, printed


def test_raft_check_warns_if_the_ready_check_passes_for_any_path(node, tmp_path, capsys):
    node.otherwise = RESPONSES_BY_PATH["/ready"]
    assert (
        "WARNING: GET /typo returned 200"
        in run_raft_check(node, tmp_path, capsys, 'ready = "/typo"')[1]
    )


@pytest.mark.parametrize(("more", "sent"), [((), []), (["--change"], ["/empty", "/ready"])])
def test_raft_check_drains_only_with_the_change_option(node, tmp_path, capsys, more, sent):
    table = 'ready = "/ready"\ndrain = "POST /empty"\ndone = "POST /ready"'
    assert run_raft_check(node, tmp_path, capsys, table, *more)[0] == 0
    assert [path for method, path, *_ in node.asked if method == "POST"] == sent


def test_raft_check_warns_that_container_checks_were_not_tested(node, tmp_path, capsys):
    code, said = run_raft_check(
        node, tmp_path, capsys, 'ready = "/ready"\nspare_container = "spare"'
    )
    assert code == 0
    assert "WARNING: not tested" in said


@pytest.mark.parametrize(
    ("cluster", "replica", "reason"),
    [
        ({}, {"replay_lag": 0}, ""),
        ({}, {"replay_lag": "unknown"}, "pg2"),
        ({"pause": True}, {}, "paused"),
        ({}, {"replay_lag": 3_000_000}, "pg2"),  # over the preset's 1 MiB limit
        ({}, {"state": "starting"}, "pg2"),
        ({}, {"state": "running", "tags": {"nofailover": True}}, ""),
    ],
)
def test_patroni_spare_check_fails_while_paused_or_while_a_failover_candidate_lags(
    node, cluster, replica, reason
):
    members = [{"name": "pg2", "role": "replica", "state": "streaming"} | replica]
    answer = {"patroni": {"name": "pg1"}, "members": members} | cluster
    node.otherwise = (200, JSON, json.dumps(answer))
    preset = tomllib.loads(presets.render_tables("patroni", "db"))["raft"]["declared"]
    nodes = make_client(node, id=preset["id"], spare="\n".join(preset["spare"]))
    said = nodes.run_checks("spare", node.address)
    assert said.passed == (not reason)
    assert said.usable is True
    assert reason in said.text


def test_node_must_stay_if_its_leader_check_gets_no_response(node):
    nodes = make_client(node, ready="/ready", leader="/dropped", handover="POST /empty")
    report = nodes.observe([node.address]).reports[node.address]
    assert report.needed.startswith("may be the leader: GET /dropped")
    assert not report.unhealthy_reason


def test_rejected_handover_error_quotes_the_servers_reason(node):
    node.otherwise = (412, HTML, "no good candidates")
    with pytest.raises(Transient, match="412 with 'no good candidates'"):
        make_client(node, leader="/ready", handover="POST /switchover").drain(node.address, [])
