"""``[raft.http]`` with APIs that say little, or something odd."""

from __future__ import annotations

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
from tests.report.matching import fitting
from tests.sample import SETTINGS, wired
from tests.servers.http.admin_api import COMPLETE, EXAMPLES
from tests.servers.http.cluster import PATIENCE, PORT, Answer, serve

pytestmark = pytest.mark.extended

STATE = COMPLETE["status"]


@dataclass
class Nodes:
    """Four servers. ``says``: address → path → answer. Changes are ``sent`` and answered with
    ``status``, and change nothing."""

    at: list[str]
    says: dict[str, dict[str, Any]] = field(default_factory=dict)
    sent: list[tuple[str, str, Any]] = field(default_factory=list)
    status: int = 200

    def respond_at(self, address: str) -> Callable[..., Answer]:
        def respond(method: str, path: str, body: Any) -> Answer:
            if method != "GET":
                self.sent.append((address, path, body))
                return self.status, {}
            said = self.says.get(address, {}).get(path)
            return (200, said) if said else (404, {})

        return respond

    def play(self, name: str) -> None:
        text = (ROOT / "tests" / "testdata" / "admin-apis" / f"{name}.json").read_text()
        for number, address in enumerate(self.at, 1):
            text = text.replace(f"192.0.2.{number}", address)
        self.says = json.loads(text)["answers"]


@pytest.fixture
def nodes(monkeypatch: pytest.MonkeyPatch) -> Iterator[Nodes]:
    monkeypatch.setattr(HttpRaft.__init__, "__defaults__", (None, PATIENCE))
    block = take_block()
    found = Nodes([f"{block.prefix}.{number}" for number in range(11, 15)])
    with contextlib.closing(block.lock), contextlib.ExitStack() as stack:
        for address in found.at:
            stack.callback(stack.enter_context(serve(address, found.respond_at(address))).shutdown)
        yield found


@pytest.fixture
def state(nodes: Nodes) -> dict[str, Any]:
    """What the first node says, which leads alone beside a silent learner."""
    peers = [{"node": n, "url": nodes.at[n], "voter": n == 0} for n in range(2)]
    raft = {"term": 2, "leader": 0, "last": 9, "applied": 8}
    said = {"node": 0, "cluster": 7, "raft": raft, "config": {"peers": peers, "index": 8}}
    nodes.says[nodes.at[0]] = {STATE: said}
    return said


def mapped(**changed: str) -> MappedRaft:
    return MappedRaft(AdminApi({k: v for k, v in (COMPLETE | changed).items() if v}), PORT)


def checked(nodes: Nodes, name: str, capsys: pytest.CaptureFixture[str]) -> dict[str, str]:
    urls = [f"http://{one}:{PORT}" for one in nodes.at]
    api = str(EXAMPLES / f"{name}.toml")
    assert main(["raft", "check", *urls, "--api", api, "--change", "--output", "json"]) == 4
    groups = fitting("raft", capsys.readouterr().out)["groups"]
    return {c["name"]: f"{c['state']} {c['seen']}" for one in groups for c in one["checks"]}


@pytest.mark.parametrize("name", ["consul", "vault", "rqlite"])
def test_known_apis_are_read_and_never_changed(
    nodes: Nodes, name: str, capsys: pytest.CaptureFixture[str]
) -> None:
    nodes.play(name)
    found = checked(nodes, name, capsys)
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
    nodes: Nodes, name: str
) -> None:
    nodes.play(name)
    table = tomllib.loads((EXAMPLES / f"{name}.toml").read_text())["raft"]["http"]
    raft = wired(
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
def test_nodes_without_a_leader_are_noticed(
    nodes: Nodes, lost: int, capsys: pytest.CaptureFixture[str]
) -> None:
    nodes.play("consul")
    for address in nodes.at[-lost:]:
        nodes.says[address]["/v1/agent/self"]["Stats"]["consul"]["leader_addr"] = ""
    said = checked(nodes, "consul", capsys)["leader"]
    if lost == 1:
        assert said.startswith("ng the nodes disagree: ")
        assert f"{nodes.at[-1]} reports no leader" in said
    else:
        assert said == "ng the nodes report no leader"


def test_the_table_of_another_api_names_the_path(
    nodes: Nodes, capsys: pytest.CaptureFixture[str]
) -> None:
    nodes.play("consul")
    assert "returned 404 '' for GET /v1/sys/leader" in checked(nodes, "vault", capsys)["status"]


def test_a_file_without_the_table_is_refused(capsys: pytest.CaptureFixture[str]) -> None:
    file = ROOT / "examples" / "http" / "quorumshift.toml"
    assert main(["raft", "check", "127.0.0.1", "--api", str(file)]) == 2
    assert "a file with a [raft.http] table" in capsys.readouterr().err


@pytest.mark.parametrize(
    ("told", "counts"), [(8, True), (True, True), (9, False), (False, False), (0, False)]
)
def test_only_a_committed_list_counts(
    nodes: Nodes, state: dict[str, Any], told: Any, counts: bool
) -> None:
    state["config"]["index"] = told
    assert (mapped().observe(nodes.at).membership is MemberListSource.CONFIRMED) is counts


def test_voters_that_forward_the_question_confirm_nothing(
    nodes: Nodes, state: dict[str, Any]
) -> None:
    state["config"]["peers"][1]["voter"] = True
    nodes.says[nodes.at[1]] = {STATE: state}
    assert mapped().observe(nodes.at).membership is MemberListSource.LOCAL


@pytest.mark.usefixtures("state")
def test_nothing_is_sent_through_an_api_with_a_gap(nodes: Nodes) -> None:
    with pytest.raises(Transient):
        mapped(term="").remove("1", nodes.at)
    assert nodes.sent == []


@pytest.mark.parametrize("nobody", [None, "", 0, "0"])
def test_no_leader_is_told_in_several_ways(
    nodes: Nodes, state: dict[str, Any], nobody: Any
) -> None:
    state["node"] = state["config"]["peers"][0]["node"] = 2
    state["raft"]["leader"] = nobody
    assert mapped().observe(nodes.at).reports[nodes.at[0]].leader is None


def test_a_learner_whose_false_is_left_out_can_be_removed(
    nodes: Nodes, state: dict[str, Any]
) -> None:
    del state["config"]["peers"][1]["voter"]
    view = mapped().observe(nodes.at)
    assert [one.role for one in view.members] == [RaftRole.VOTER, RaftRole.LEARNER]
    with pytest.raises(Transient, match="change is not visible"):
        mapped().remove("1", nodes.at)
    assert nodes.sent == [(nodes.at[0], "/admin/peer?node=1", None)]


@pytest.mark.parametrize(
    ("pointer", "other"), [("#/votes", True), ("#/voter", False), ("#/voter", "learner")]
)
def test_what_is_left_out_is_false_only_beside_a_true(
    nodes: Nodes, state: dict[str, Any], pointer: str, other: Any
) -> None:
    """A wrong pointer finds nothing anywhere. And proto3 leaves out the first word of an enum,
    which may be the voter's."""
    del state["config"]["peers"][0]["voter"]
    state["config"]["peers"][1]["voter"] = other
    assert f"member_votes is '{pointer}'" in mapped(member_votes=pointer).why_unreachable(
        nodes.at[0]
    )


def test_an_unknown_role_is_not_guessed(nodes: Nodes, state: dict[str, Any]) -> None:
    state["config"]["peers"][1]["voter"] = "Witness"
    assert "member_votes points to 'witness'" in mapped().why_unreachable(nodes.at[0])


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
def test_a_change_that_does_not_show_is_not_made(
    nodes: Nodes, status: int, error: type[Exception], said: str
) -> None:
    nodes.status = status
    with pytest.raises(error, match=said):
        mapped().remove("1", nodes.at)
    assert nodes.sent == [(nodes.at[0], "/admin/peer?node=1", None)]


def test_an_address_that_two_members_have_names_nobody(nodes: Nodes, state: dict[str, Any]) -> None:
    state["config"]["peers"][1]["url"] = nodes.at[0]
    with pytest.raises(ChangeRefused, match="another member also has the address"):
        mapped(remove="DELETE /peer/{address}").remove("1", nodes.at)
    assert nodes.sent == []


@pytest.mark.usefixtures("state")
def test_a_new_node_is_asked_for_its_id(nodes: Nodes) -> None:
    raft, new = mapped(admit='POST /join {"node": {id}}'), nodes.at[2]
    with pytest.raises(Transient, match="did not report its ID"):
        raft.admit(new, nodes.at)
    nodes.says[new] = {STATE: {"node": "five"}}
    with pytest.raises(ChangeRefused, match="in quotes"):
        raft.admit(new, nodes.at)
    nodes.says[new] = {STATE: {"node": 5}}
    with pytest.raises(Transient, match="change is not visible"):
        raft.admit(new, nodes.at)
    assert nodes.sent == [(nodes.at[0], "/join", {"node": 5})]
