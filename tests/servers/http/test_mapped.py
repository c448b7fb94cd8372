"""Tests the adapter for custom admin APIs (``[raft.http]``) with incomplete or unusual
responses.

In the Consul, Vault and rqlite responses, node 0 leads, nodes 0 to 2 vote, and node 3 doesn't. The
complete example removes a member with ``DELETE /admin/peer?node={id}``, and declares status 400 a
permanent rejection.
"""

import contextlib
import json
import tomllib
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field, replace
from typing import Any

import pytest

from awsstage.core.block import take_block
from quorumshift.cli.main import main
from quorumshift.domain.cluster.observation import MemberListSource, RaftRole
from quorumshift.domain.errors import ChangeRefused, Transient
from quorumshift.servers.http.config import AdminApi
from quorumshift.servers.http.control import HttpRaft
from quorumshift.servers.http.mapped import MappedRaft
from tests.config.files import ROOT
from tests.report.schema_validation import parse_validated_json
from tests.sample import SETTINGS, build_raft_client
from tests.servers.http.admin_api import COMPLETE, EXAMPLES
from tests.servers.http.cluster import PORT, REQUEST_TIMEOUT, Answer, start_json_server

pytestmark = pytest.mark.extended

STATUS_PATH = COMPLETE["status"]


@dataclass
class FakeNodes:
    """Four fake servers, which record change requests but never apply them.

    ``at``: their addresses.
    ``says``: the responses to GET requests, by address and path.
    ``sent``: the change requests received, as ``(address, path, body)``.
    ``status``: the HTTP status for change requests.
    """

    at: list[str]
    says: dict[str, dict[str, Any]] = field(default_factory=dict)
    sent: list[tuple[str, str, Any]] = field(default_factory=list)
    status: int = 200

    def respond_at(self, address: str) -> Callable[..., Answer]:
        def respond(method: str, path: str, body: Any) -> Answer:
            if method != "GET":
                self.sent.append((address, path, body))
                return self.status, {}
            response = self.says.get(address, {}).get(path)
            return (200, response) if response else (404, {})

        return respond

    def play(self, name: str) -> None:
        """Load the responses from ``tests/testdata/admin-apis/<name>.json``."""
        text = (ROOT / "tests" / "testdata" / "admin-apis" / f"{name}.json").read_text()
        for number, address in enumerate(self.at, 1):
            text = text.replace(f"192.0.2.{number}", address)
        self.says = json.loads(text)["answers"]


@pytest.fixture
def nodes(monkeypatch: pytest.MonkeyPatch) -> Iterator[FakeNodes]:
    monkeypatch.setattr(HttpRaft.__init__, "__defaults__", (None, REQUEST_TIMEOUT))
    block = take_block()
    fake_nodes = FakeNodes([f"{block.prefix}.{number}" for number in range(11, 15)])
    with contextlib.closing(block.lock), contextlib.ExitStack() as stack:
        for address in fake_nodes.at:
            stack.callback(
                stack.enter_context(
                    start_json_server(address, fake_nodes.respond_at(address))
                ).shutdown
            )
        yield fake_nodes


@pytest.fixture
def state(nodes: FakeNodes) -> dict[str, Any]:
    """Node 0's status response, which tests can edit. Node 0 is the leader and the only voter. Node
    1 is a learner that returns no status."""
    peers = [{"node": n, "url": nodes.at[n], "voter": n == 0} for n in range(2)]
    raft = {"term": 2, "leader": 0, "last": 9, "applied": 8}
    response = {"node": 0, "cluster": 7, "raft": raft, "config": {"peers": peers, "index": 8}}
    nodes.says[nodes.at[0]] = {STATUS_PATH: response}
    return response


def build_adapter(**overrides: str) -> MappedRaft:
    """Return an adapter for the complete example, with these keys overridden. An empty value
    removes the key."""
    return MappedRaft(AdminApi({k: v for k, v in (COMPLETE | overrides).items() if v}), PORT)


def run_raft_check(
    nodes: FakeNodes, name: str, capsys: pytest.CaptureFixture[str]
) -> dict[str, str]:
    """Run ``raft check --change`` with an example's ``[raft.http]``, and expect it to fail. Return
    "<state> <detail>" for each check, where the state ``ng`` means failed."""
    urls = [f"http://{address}:{PORT}" for address in nodes.at]
    api = str(EXAMPLES / f"{name}.toml")
    assert main(["raft", "check", *urls, "--api", api, "--change", "--output", "json"]) == 4
    groups = parse_validated_json("raft", capsys.readouterr().out)["groups"]
    return {
        check["name"]: f"{check['state']} {check['seen']}"
        for group in groups
        for check in group["checks"]
    }


@pytest.mark.parametrize("name", ["consul", "vault", "rqlite"])
def test_raft_check_reads_incomplete_apis_but_sends_no_changes(
    nodes: FakeNodes, name: str, capsys: pytest.CaptureFixture[str]
) -> None:
    nodes.play(name)
    found = run_raft_check(nodes, name, capsys)
    assert found["members"] == f"ok {', '.join(nodes.at)}"
    assert found["voters"] == f"ok {', '.join(nodes.at[:3])} (not confirmed by a quorum)"
    assert found["leader"] == f"ok the nodes report {nodes.at[0]} as the leader"
    assert found["health"] == "skip because this API doesn't report enough information"
    assert found["handover"].startswith("ng without `")
    assert "without `promote`, new nodes either vote before they are tested" in found["handover"]
    assert found["leadership"] == "skip because this API can't change the membership safely"
    assert nodes.sent == []


@pytest.mark.parametrize("name", ["consul", "vault", "rqlite"])
def test_static_members_are_confirmed_by_a_quorum_and_never_changed(
    nodes: FakeNodes, name: str
) -> None:
    nodes.play(name)
    table = tomllib.loads((EXAMPLES / f"{name}.toml").read_text())["raft"]["http"]
    raft = build_raft_client(
        replace(SETTINGS, dialect="http", raft_port=PORT, raft_http=table, membership="static")
    )
    view = raft.observe(nodes.at)
    assert (view.membership, view.unknown) == (MemberListSource.CONFIRMED, ())
    with pytest.raises(ChangeRefused, match="read-only"):
        raft.remove(view.members[1].raft_id, nodes.at)
    assert nodes.sent == []
    del nodes.says[nodes.at[1]], nodes.says[nodes.at[2]]
    assert raft.observe(nodes.at).membership is MemberListSource.LOCAL


@pytest.mark.parametrize("lost", [1, 4])
def test_leader_check_fails_when_some_or_all_nodes_report_no_leader(
    nodes: FakeNodes, lost: int, capsys: pytest.CaptureFixture[str]
) -> None:
    nodes.play("consul")
    for address in nodes.at[-lost:]:
        nodes.says[address]["/v1/agent/self"]["Stats"]["consul"]["leader_addr"] = ""
    said = run_raft_check(nodes, "consul", capsys)["leader"]
    if lost == 1:
        assert said.startswith("ng the nodes disagree: ")
        assert f"{nodes.at[-1]} reports no leader" in said
    else:
        assert said == "ng the nodes report no leader"


def test_mapping_for_the_wrong_server_reports_the_path_that_returned_404(
    nodes: FakeNodes, capsys: pytest.CaptureFixture[str]
) -> None:
    nodes.play("consul")
    assert (
        "returned 404 '' for GET /v1/sys/leader" in run_raft_check(nodes, "vault", capsys)["status"]
    )


def test_api_file_without_a_raft_http_table_is_rejected(capsys: pytest.CaptureFixture[str]) -> None:
    file = ROOT / "examples" / "http" / "quorumshift.toml"
    assert main(["raft", "check", "127.0.0.1", "--api", str(file)]) == 2
    assert "a file with a [raft.http] table" in capsys.readouterr().err


@pytest.mark.parametrize(
    ("told", "counts"), [(8, True), (True, True), (9, False), (False, False), (0, False)]
)
def test_member_list_is_confirmed_only_if_committed(
    nodes: FakeNodes, state: dict[str, Any], told: Any, counts: bool
) -> None:
    """``told`` is the API's ``committed`` field: either a boolean or the list's log index. The node
    has applied index 8."""
    state["config"]["index"] = told
    assert (build_adapter().observe(nodes.at).membership is MemberListSource.CONFIRMED) is counts


def test_voter_that_returns_the_leaders_status_does_not_confirm_the_member_list(
    nodes: FakeNodes, state: dict[str, Any]
) -> None:
    state["config"]["peers"][1]["voter"] = True
    nodes.says[nodes.at[1]] = {STATUS_PATH: state}
    assert build_adapter().observe(nodes.at).membership is MemberListSource.LOCAL


@pytest.mark.usefixtures("state")
def test_no_change_is_sent_when_the_mapping_lacks_the_term(nodes: FakeNodes) -> None:
    with pytest.raises(Transient):
        build_adapter(term="").remove("1", nodes.at)
    assert nodes.sent == []


@pytest.mark.parametrize("nobody", [None, "", 0, "0"])
def test_null_empty_or_zero_leader_means_no_leader(
    nodes: FakeNodes, state: dict[str, Any], nobody: Any
) -> None:
    state["node"] = state["config"]["peers"][0]["node"] = 2  # so that 0 isn't a member's ID
    state["raft"]["leader"] = nobody
    assert build_adapter().observe(nodes.at).reports[nodes.at[0]].leader is None


def test_member_without_a_voter_field_is_a_learner_and_its_removal_is_sent(
    nodes: FakeNodes, state: dict[str, Any]
) -> None:
    del state["config"]["peers"][1]["voter"]
    view = build_adapter().observe(nodes.at)
    assert [one.role for one in view.members] == [RaftRole.VOTER, RaftRole.LEARNER]
    with pytest.raises(Transient, match="change is not visible"):
        build_adapter().remove("1", nodes.at)
    assert nodes.sent == [(nodes.at[0], "/admin/peer?node=1", None)]


@pytest.mark.parametrize(
    ("pointer", "other"), [("#/votes", True), ("#/voter", False), ("#/voter", "learner")]
)
def test_missing_voter_field_is_an_error_unless_another_members_field_is_true(
    nodes: FakeNodes, state: dict[str, Any], pointer: str, other: Any
) -> None:
    """A wrong pointer matches nothing in any member. Also, proto3 omits an enum's first value,
    which could mean "voter"."""
    del state["config"]["peers"][0]["voter"]
    state["config"]["peers"][1]["voter"] = other
    assert f"member_votes is '{pointer}'" in build_adapter(member_votes=pointer).why_unreachable(
        nodes.at[0]
    )


def test_an_unknown_role_is_not_guessed(nodes: FakeNodes, state: dict[str, Any]) -> None:
    state["config"]["peers"][1]["voter"] = "Witness"
    assert "member_votes points to 'witness'" in build_adapter().why_unreachable(nodes.at[0])


@pytest.mark.usefixtures("state")
@pytest.mark.parametrize(
    ("status", "error", "said"),
    [
        (200, Transient, "change is not visible"),
        (409, Transient, "409"),
        (400, ChangeRefused, "400"),
        (403, ChangeRefused, "Check the token"),
        (404, ChangeRefused, "Fix raft.http.remove"),
    ],
)
def test_unapplied_removal_raises_an_error_that_depends_on_the_http_status(
    nodes: FakeNodes, status: int, error: type[Exception], said: str
) -> None:
    nodes.status = status
    with pytest.raises(error, match=said):
        build_adapter().remove("1", nodes.at)
    assert nodes.sent == [(nodes.at[0], "/admin/peer?node=1", None)]


def test_removal_by_address_is_refused_when_two_members_share_the_address(
    nodes: FakeNodes, state: dict[str, Any]
) -> None:
    state["config"]["peers"][1]["url"] = nodes.at[0]
    with pytest.raises(ChangeRefused, match="another member also has the address"):
        build_adapter(remove="DELETE /peer/{address}").remove("1", nodes.at)
    assert nodes.sent == []


@pytest.mark.usefixtures("state")
def test_a_new_node_is_asked_for_its_id(nodes: FakeNodes) -> None:
    raft, new = build_adapter(admit='POST /join {"node": {id}}'), nodes.at[2]
    with pytest.raises(Transient, match="did not report its ID"):
        raft.admit(new, nodes.at)
    nodes.says[new] = {STATUS_PATH: {"node": "five"}}
    with pytest.raises(ChangeRefused, match="in quotes"):
        raft.admit(new, nodes.at)
    nodes.says[new] = {STATUS_PATH: {"node": 5}}
    with pytest.raises(Transient, match="change is not visible"):
        raft.admit(new, nodes.at)
    assert nodes.sent == [(nodes.at[0], "/join", {"node": 5})]
