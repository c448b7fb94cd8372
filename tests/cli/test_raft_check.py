"""``quorumshift raft check`` against clusters in memory behind real HTTP servers."""

from __future__ import annotations

import contextlib
import json
import subprocess
import sys
import threading
from collections.abc import Callable, Iterator
from functools import partial
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from quorumshift.cli.main import main
from quorumshift.servers.http.control import HttpRaft
from tests.report.matching import fitting
from tests.servers.bench import persist, until
from tests.servers.http.admin_api import COMPLETE
from tests.servers.http.cluster import PATIENCE, PORT, Answer, HttpBench, serve

pytestmark = pytest.mark.extended

DEAF = 3
"""Which address outside is of a node that never starts."""
BRIEFLY = ("--change", "--patience", "2")


class Ticking(HttpBench):
    """Its time passes by itself, and nodes that are admitted start at once."""

    def __init__(self) -> None:
        super().__init__()
        self._over = threading.Event()
        self._clock = threading.Thread(target=self._tick, daemon=True)
        self._clock.start()

    def _tick(self) -> None:
        while not self._over.wait(0.005):
            self.pause()
            cluster = self._memory.cluster
            for one in list(cluster.nodes.values()):
                if not one.up and one.address != self.spare(DEAF) and cluster.at(one.address):
                    self._memory.boot(one.address)
                    if one.address not in self._servers:
                        self._serve(one.address)

    def close(self) -> None:
        self._over.set()
        self._clock.join()
        super().close()


@pytest.fixture
def cluster(monkeypatch: pytest.MonkeyPatch) -> Iterator[Ticking]:
    monkeypatch.setattr(HttpRaft.__init__, "__defaults__", (None, PATIENCE))
    with contextlib.closing(Ticking()) as found:
        while not found.write("ready", "yes", found.voters[0]):
            pass
        yield found


def checked(
    capsys: pytest.CaptureFixture[str], cluster: HttpBench, *options: str
) -> tuple[int, dict[str, tuple[str, str]]]:
    """The exit code; and what was found, by the names of the checks."""
    urls = [f"http://{one}:{PORT}" for one in cluster.voters]
    code = main(["raft", "check", *urls, "--output", "json", *options])
    groups = fitting("raft", capsys.readouterr().out)["groups"]
    return code, {
        check["name"]: (check["state"], check["seen"])
        for group in groups
        for check in group["checks"]
    }


def test_a_cluster_that_can_be_handed_over(
    cluster: Ticking, capsys: pytest.CaptureFixture[str]
) -> None:
    code, found = checked(capsys, cluster, "--change", "--spare", cluster.spare(0))
    assert (code, {state for state, _ in found.values()}) == (0, {"ok"}), found
    assert "possible in 15 steps, with a minimum failure tolerance of 1" in found["handover"][1]
    assert set(found) >= {"status", "leadership", "admission", "promotion", "removal"}
    members = {one.address for one in cluster.control.observe(cluster.voters).members}
    assert members == set(cluster.voters), "everything is as it was"


@pytest.mark.parametrize("listed", ["127.0.0.1", "localhost"])
def test_nodes_on_one_machine_are_told_apart_by_their_ports(cluster, capsys, listed):
    """The spare node has an address and a port of its own."""

    def respond(address, *request):
        status, body = cluster._respond(address, *request)
        for member in (body or {}).get("members", ()):
            if member["address"] in cluster.voters:
                member["address"] = listed
        return status, body

    for address in cluster.voters:
        cluster._stop(address)
        cluster._servers[address] = serve("127.0.0.1", partial(respond, address), port=0)
    urls = [f"localhost:{cluster._servers[one].server_port}" for one in cluster.voters]
    code = main(["raft", "check", *urls, "--change", "--spare", f"{cluster.spare(0)}:{PORT}"])
    page = capsys.readouterr().out
    assert code == 0, page
    assert " 0 SKIP" in page, page
    assert "transferred to 127.0.0.1:" in page, page
    assert main(["raft", "check", urls[0], "--change"]) == 4
    assert "several members share the address 127.0.0.1" in capsys.readouterr().out


def test_an_api_that_names_members_by_address_cannot_change_nodes_on_one_machine(tmp_path, capsys):
    file = tmp_path / "api.toml"
    table = {**COMPLETE, "remove": "DELETE /members/{address}"}
    keys = "".join(f"{name} = {json.dumps(text)}\n" for name, text in table.items())
    file.write_text(f'[raft]\ndialect = "http"\n[raft.http]\n{keys}')
    urls = ["localhost:1", "localhost:2"]
    assert main(["raft", "check", *urls, "--api", str(file), "--change"]) == 2
    assert "identifies members by {address}" in capsys.readouterr().err


def test_a_read_replica_is_not_asked_for_a_change(
    cluster: Ticking, capsys: pytest.CaptureFixture[str]
) -> None:
    """It says 421, as the contract lets it."""
    replica = cluster.spare(0)
    persist(cluster, lambda: cluster.control.admit(replica, cluster.voters))
    until(cluster, "it", lambda: replica in cluster.control.observe([replica]).reports)
    cluster.voters = (*cluster.voters, replica)
    state, seen = checked(capsys, cluster, "--change")[1]["members that do not exist"]
    assert state == "ok", seen


def test_nothing_changes_unless_it_is_asked_for(
    cluster: Ticking, capsys: pytest.CaptureFixture[str]
) -> None:
    before = len(cluster._memory.cluster.log)
    code, found = checked(capsys, cluster)
    assert code == 0
    assert "leadership" not in found
    assert len(cluster._memory.cluster.log) == before
    assert main(["raft", "check", "http://10.0.0.1", "--spare", "10.0.0.2"]) == 2
    assert "--spare requires --change" in capsys.readouterr().err


def answering(cluster: HttpBench, change: Any) -> None:
    """Have every node answer what ``change(method, answer)`` makes of its answer, which it only
    gives when it is asked for."""

    def respond_at(address: str) -> Any:
        def respond(method: str, path: str, body: Any) -> Answer:
            return change(method, lambda: cluster._respond(address, method, path, body))

        return respond

    for address in cluster.voters:
        cluster._stop(address)
        cluster.serve(address, respond_at(address))


@pytest.mark.parametrize(
    ("spoilt", "name", "said"),
    [
        ({"term": "7"}, "status", "`term` must be a non-negative integer"),
        ({"members": None}, "status", "has no `members` list"),
        ({"members": [{"id": "1", "address": "10.0.0.1:7", "role": "voter"}]}, "status", ":7'"),
        (
            {"membersCommitted": False},
            "member list",
            "reports that its member list is not committed",
        ),
        (
            {"confirmed": False},
            "member list",
            "reports that a quorum has not confirmed its leadership",
        ),
    ],
)
def test_what_a_status_lacks_is_named(
    cluster: Ticking,
    capsys: pytest.CaptureFixture[str],
    spoilt: dict[str, Any],
    name: str,
    said: str,
) -> None:
    def change(method: str, answer: Callable[[], tuple[int, Any]]) -> Answer:
        status, body = answer()
        return status, {**body, **spoilt}

    answering(cluster, change)
    code, found = checked(capsys, cluster)
    assert (code, found[name][0]) == (4, "ng")
    assert said in found[name][1]


def test_a_change_that_is_not_made_is_found(
    cluster: Ticking, capsys: pytest.CaptureFixture[str]
) -> None:
    """The service says yes to everything, and does nothing."""
    answering(cluster, lambda method, answer: answer() if method == "GET" else (204, None))
    code, found = checked(capsys, cluster, *BRIEFLY, "--spare", cluster.spare(0))
    assert code == 4
    assert found["members that do not exist"][1].startswith(
        "promoting an unknown member must be rejected (409), but"
    )
    for name in ("leadership", "admission"):
        assert "succeeded, but the leader's member list does not show the change" in found[name][1]
    assert found["promotion"] == ("skip", "because admission failed")


def test_a_node_that_was_not_named_is(cluster: Ticking, capsys: pytest.CaptureFixture[str]) -> None:
    last = cluster.voters[-1]
    cluster.voters = cluster.voters[:-1]
    code, found = checked(capsys, cluster)
    assert (code, found["members"][0]) == (4, "ng")
    assert found["members"][1] == f"the cluster has members that you didn't pass: {last}"


def test_the_spare_is_removed_after_an_interrupt(
    cluster: Ticking, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    """Ctrl-C, twice, while the new node gets its vote."""
    answers: list[Callable[..., None]] = []
    monkeypatch.setattr("quorumshift.cli.commands.raft.install_signal_handler", answers.append)
    promote = HttpRaft.promote

    def interrupted(self: HttpRaft, *given: Any) -> None:
        for _ in range(2):
            answers[0](2, None)
        promote(self, *given)

    monkeypatch.setattr(HttpRaft, "promote", interrupted)
    monkeypatch.setattr("quorumshift.probe.raft_check.RaftCheck._ask_for_nobody", lambda *_: 0)
    code, found = checked(capsys, cluster, "--change", "--spare", cluster.spare(0))
    assert (code, found["removal"][0]) == (130, "ok")
    assert cluster._memory.cluster.at(cluster.spare(0)) is None


def test_nothing_is_changed_while_a_node_is_silent(
    cluster: Ticking, capsys: pytest.CaptureFixture[str]
) -> None:
    cluster._stop(cluster.voters[1])
    code, found = checked(capsys, cluster, "--change", "--spare", cluster.spare(0))
    assert (code, found["status"][0], found["leadership"][0]) == (4, "ng", "skip")
    assert cluster._memory.cluster.at(cluster.spare(0)) is None


def test_the_hint_fits_what_is_wrong(cluster: Ticking, capsys: pytest.CaptureFixture[str]) -> None:
    answering(cluster, lambda method, answer: (401, None))
    urls = [f"http://{one}:{PORT}" for one in cluster.voters]
    assert main(["raft", "check", *urls]) == 4
    assert "QUORUMSHIFT_RAFT_TOKEN" in capsys.readouterr().out


def test_a_node_that_never_starts_is_taken_out_again(
    cluster: Ticking, capsys: pytest.CaptureFixture[str]
) -> None:
    code, found = checked(capsys, cluster, *BRIEFLY, "--spare", cluster.spare(DEAF))
    assert (code, found["promotion"][0], found["removal"][0]) == (4, "ng", "ok"), found
    assert "not in sync" in found["promotion"][1]


@pytest.mark.parametrize(
    ("nodes", "said"),
    [
        (["http://10.0.0.1:x"], "is not a valid node URL"),
        (["ftp://10.0.0.1"], "is not a valid node URL"),
        (["http://10.0.0.1:8081/raft"], "is not a valid node URL"),
        (["http://node-1:8081"], "must be localhost or an IP address"),
        (["http://127.0.0.1:1", "https://127.0.0.2:1"], "must use the same scheme"),
        (["localhost:1", "--change", "--spare", "127.0.0.1:2"], "its own IP address"),
        (["localhost:1", "--change", "--spare", "https://127.0.0.2"], "the same scheme"),
        (["http://10.0.0.1", "--grpc"], "--grpc requires --dialect etcd"),
        (["http://10.0.0.1", "--tls-name", "etcd"], "require https://"),
    ],
)
def test_urls_that_cannot_be_used(
    nodes: list[str], said: str, capsys: pytest.CaptureFixture[str]
) -> None:
    assert main(["raft", "check", *nodes]) == 2
    assert said in capsys.readouterr().err


def test_three_voters_are_too_few_without_learners(
    capsys: pytest.CaptureFixture[str], cluster: Ticking
) -> None:
    code, found = checked(capsys, cluster, "--without", "learners")
    assert code == 4
    assert "Run at least 4 healthy voters" in found["handover"][1]


@pytest.mark.parametrize(
    ("url", "written", "said"),
    [
        ("https://127.0.0.1", None, "cannot be read (no such file"),
        ("https://127.0.0.1", '"hunter2"', "must contain a JSON object"),
        ("https://127.0.0.1", "hunter2", "line 1: not valid JSON"),
        ("https://127.0.0.1", '{"password": "hunter2"}', "has password but no username"),
        ("https://127.0.0.1", '{"ca": "hunter2"}', "must be PEM text"),
        ("http://127.0.0.1", '{"ca": "hunter2"}', "require https://"),
        ("https://127.0.0.1", '{"certificate": "x", "key": "hunter2"}', "only on Linux"),
        ("https://root:hunter2@node", None, "node URLs can't contain credentials"),
    ],
)
def test_a_secret_that_cannot_be_used_is_not_quoted(
    url: str, written: str | None, said: str, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    file = tmp_path / "hunter2"
    if written:
        file.write_text(written)
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr("quorumshift.cli.commands.raft.sys", SimpleNamespace(platform="darwin"))
        assert main(["raft", "check", url, "--secret-file", str(file)]) == 2
    told = capsys.readouterr().err
    assert said in told
    assert "hunter2" not in told


def test_grpc_names_the_libraries_that_it_lacks(
    capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.delattr("quorumshift.servers.etcd.grpc", raising=False)
    monkeypatch.setitem(sys.modules, "quorumshift.servers.etcd.grpc", None)
    assert main(["raft", "check", "127.0.0.1", "--dialect", "etcd", "--grpc"]) == 2
    assert "pip install -U h2 protobuf" in capsys.readouterr().err


def test_grpc_asks_for_a_newer_protobuf_than_an_old_one() -> None:
    code = (
        "from google.protobuf import runtime_version\nruntime_version.MAJOR = 6\n"
        "from quorumshift.cli.main import main\n"
        "exit(main(['raft', 'check', '127.0.0.1', '--dialect', 'etcd', '--grpc']))"
    )
    ran = subprocess.run([sys.executable, "-c", code], capture_output=True, text=True, check=False)
    assert ran.returncode == 2, ran.stderr
    assert "pip install -U h2 protobuf" in ran.stderr, ran.stderr
