"""Tests ``quorumshift raft check`` against in-memory clusters behind real HTTP servers.

``--change`` lets the command test membership changes, and ``--spare`` is a non-member that it may
add, promote and remove. A failed check has the state ``ng``, and makes the command exit with 4.
"""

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
from tests.report.schema_validation import parse_validated_json
from tests.servers.bench import retry_while_transient, until
from tests.servers.http.admin_api import COMPLETE
from tests.servers.http.cluster import PORT, REQUEST_TIMEOUT, Answer, HttpBench, start_json_server

pytestmark = pytest.mark.extended

NEVER_STARTING_SPARE = 3
"""The index of the spare address whose node never starts."""
NEED_DATA_ENDPOINTS = {
    *("copies", "forwarding", "checksum", "snapshot", "restore", "pause"),
    *("test restore", "restored log", "restored members"),
    *("health without a quorum", "restarting alone"),
}
"""The checks that this cluster skips. tests/servers/examples runs them."""
CHANGE_WITH_SHORT_TIMEOUT = ("--change", "--patience", "2")


class TickingCluster(HttpBench):
    """A cluster whose clock advances in a background thread, and whose admitted nodes start at
    once."""

    def __init__(self) -> None:
        super().__init__()
        self._over = threading.Event()
        self._clock = threading.Thread(target=self._tick, daemon=True)
        self._clock.start()

    def _tick(self) -> None:
        while not self._over.wait(0.005):
            self.pause()
            cluster = self._memory.cluster
            for node in list(cluster.nodes.values()):
                if (
                    not node.up
                    and node.address != self.spare(NEVER_STARTING_SPARE)
                    and cluster.at(node.address)
                ):
                    self._memory.boot(node.address)
                    if node.address not in self._servers:
                        self._serve(node.address)

    def close(self) -> None:
        self._over.set()
        self._clock.join()
        super().close()


@pytest.fixture
def cluster(monkeypatch: pytest.MonkeyPatch) -> Iterator[TickingCluster]:
    monkeypatch.setattr(HttpRaft.__init__, "__defaults__", (None, REQUEST_TIMEOUT))
    with contextlib.closing(TickingCluster()) as ticking_cluster:
        while not ticking_cluster.write("ready", "yes", ticking_cluster.voters[0]):
            pass
        yield ticking_cluster


def run_raft_check(
    capsys: pytest.CaptureFixture[str], cluster: HttpBench, *options: str
) -> tuple[int, dict[str, tuple[str, str]]]:
    """Check all voters. Return the exit code, and each check's state and message by its name."""
    urls = [f"http://{address}:{PORT}" for address in cluster.voters]
    code = main(["raft", "check", *urls, "--output", "json", *options])
    groups = parse_validated_json("raft", capsys.readouterr().out)["groups"]
    return code, {
        check["name"]: (check["state"], check["seen"])
        for group in groups
        for check in group["checks"]
    }


def test_a_healthy_cluster_passes_every_check_and_keeps_its_original_members(
    cluster: TickingCluster, capsys: pytest.CaptureFixture[str]
) -> None:
    code, found = run_raft_check(capsys, cluster, "--change", "--spare", cluster.spare(0))
    others = {name: state for name, (state, _) in found.items() if state != "ok"}
    assert (code, others) == (0, dict.fromkeys(NEED_DATA_ENDPOINTS, "skip")), found
    # The check plans a handover from the cluster's three voters to three new nodes.
    assert "possible in 15 steps, with a minimum failure tolerance of 1" in found["handover"][1]
    assert set(found) >= {"status", "leadership", "admission", "promotion", "removal"}
    members = {one.address for one in cluster.control.observe(cluster.voters).members}
    assert members == set(cluster.voters), "everything is as it was"


@pytest.mark.parametrize("listed", ["127.0.0.1", "localhost"])
def test_nodes_that_share_an_address_are_distinguished_by_their_ports(cluster, capsys, listed):
    """The spare node has an address and a port of its own."""

    def respond(address, *request):
        status, body = cluster._respond(address, *request)
        for member in (body or {}).get("members", ()):
            if member["address"] in cluster.voters:
                member["address"] = listed
        return status, body

    for address in cluster.voters:
        cluster._stop(address)
        cluster._servers[address] = start_json_server(
            "127.0.0.1", partial(respond, address), port=0
        )
    urls = [f"localhost:{cluster._servers[one].server_port}" for one in cluster.voters]
    code = main(["raft", "check", *urls, "--change", "--spare", f"{cluster.spare(0)}:{PORT}"])
    page = capsys.readouterr().out
    assert code == 0, page
    assert f" {len(NEED_DATA_ENDPOINTS)} SKIP" in page, page
    assert "transferred to 127.0.0.1:" in page, page
    assert main(["raft", "check", urls[0], "--change"]) == 4
    assert "several members share the address 127.0.0.1" in capsys.readouterr().out


def test_change_is_rejected_for_nodes_on_one_host_if_the_api_identifies_them_by_address(
    tmp_path, capsys
):
    file = tmp_path / "api.toml"
    table = {**COMPLETE, "remove": "DELETE /members/{address}"}
    keys = "".join(f"{name} = {json.dumps(text)}\n" for name, text in table.items())
    file.write_text(f'[raft]\ndialect = "http"\n[raft.http]\n{keys}')
    urls = ["localhost:1", "localhost:2"]
    assert main(["raft", "check", *urls, "--api", str(file), "--change"]) == 2
    assert "identifies members by {address}" in capsys.readouterr().err


def test_the_unknown_member_check_passes_when_the_nodes_include_a_read_replica(
    cluster: TickingCluster, capsys: pytest.CaptureFixture[str]
) -> None:
    """The HTTP contract lets a replica reject changes with status 421, so none may be sent to
    it."""
    replica = cluster.spare(0)
    retry_while_transient(cluster, lambda: cluster.control.admit(replica, cluster.voters))
    until(cluster, "it", lambda: replica in cluster.control.observe([replica]).reports)
    cluster.voters = (*cluster.voters, replica)
    state, seen = run_raft_check(capsys, cluster, "--change")[1]["members that do not exist"]
    assert state == "ok", seen


def test_raft_check_is_read_only_without_the_change_option(
    cluster: TickingCluster, capsys: pytest.CaptureFixture[str]
) -> None:
    before = len(cluster._memory.cluster.log)
    code, found = run_raft_check(capsys, cluster)
    assert code == 0
    assert "leadership" not in found
    assert len(cluster._memory.cluster.log) == before
    assert main(["raft", "check", "http://10.0.0.1", "--spare", "10.0.0.2"]) == 2
    assert "--spare requires --change" in capsys.readouterr().err


def intercept_responses(cluster: HttpBench, change: Any) -> None:
    """Make every node respond with ``change(method, answer)``.

    Calling ``answer()`` executes the request and returns the real response.
    """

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
def test_an_invalid_or_unconfirmed_status_response_fails_with_the_reason(
    cluster: TickingCluster,
    capsys: pytest.CaptureFixture[str],
    spoilt: dict[str, Any],
    name: str,
    said: str,
) -> None:
    """``spoilt`` overrides fields in each response. The check ``name`` must fail with the text
    ``said``."""

    def change(method: str, answer: Callable[[], tuple[int, Any]]) -> Answer:
        status, body = answer()
        return status, {**body, **spoilt}

    intercept_responses(cluster, change)
    code, found = run_raft_check(capsys, cluster)
    assert (code, found[name][0]) == (4, "ng")
    assert said in found[name][1]


def test_checks_fail_if_the_server_acknowledges_changes_without_applying_them(
    cluster: TickingCluster, capsys: pytest.CaptureFixture[str]
) -> None:
    intercept_responses(
        cluster, lambda method, answer: answer() if method == "GET" else (204, None)
    )
    code, found = run_raft_check(
        capsys, cluster, *CHANGE_WITH_SHORT_TIMEOUT, "--spare", cluster.spare(0)
    )
    assert code == 4
    assert found["members that do not exist"][1].startswith(
        "promoting an unknown member must be rejected (409), but"
    )
    for name in ("leadership", "admission"):
        assert "succeeded, but the leader's member list does not show the change" in found[name][1]
    assert found["promotion"] == ("skip", "because admission failed")


def test_the_members_check_reports_a_member_missing_from_the_command_line(
    cluster: TickingCluster, capsys: pytest.CaptureFixture[str]
) -> None:
    last = cluster.voters[-1]
    cluster.voters = cluster.voters[:-1]
    code, found = run_raft_check(capsys, cluster)
    assert (code, found["members"][0]) == (4, "ng")
    assert found["members"][1] == f"the cluster has members that you didn't pass: {last}"


def test_the_spare_is_removed_after_an_interrupt(
    cluster: TickingCluster, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    """The user presses Ctrl-C twice while the spare node is being promoted."""
    signal_handlers: list[Callable[..., None]] = []
    monkeypatch.setattr(
        "quorumshift.cli.commands.raft.install_signal_handler", signal_handlers.append
    )
    promote = HttpRaft.promote

    def interrupted(self: HttpRaft, *given: Any) -> None:
        for _ in range(2):
            signal_handlers[0](2, None)
        promote(self, *given)

    monkeypatch.setattr(HttpRaft, "promote", interrupted)
    # Skip the unknown-member check, which also calls promote.
    monkeypatch.setattr("quorumshift.probe.raft_check.RaftCheck._ask_for_nobody", lambda *_: 0)
    code, found = run_raft_check(capsys, cluster, "--change", "--spare", cluster.spare(0))
    assert (code, found["removal"][0]) == (130, "ok")
    assert cluster._memory.cluster.at(cluster.spare(0)) is None


def test_membership_changes_are_skipped_while_a_node_is_unreachable(
    cluster: TickingCluster, capsys: pytest.CaptureFixture[str]
) -> None:
    cluster._stop(cluster.voters[1])
    code, found = run_raft_check(capsys, cluster, "--change", "--spare", cluster.spare(0))
    assert (code, found["status"][0], found["leadership"][0]) == (4, "ng", "skip")
    assert cluster._memory.cluster.at(cluster.spare(0)) is None


def test_a_401_response_suggests_setting_the_token_variable(
    cluster: TickingCluster, capsys: pytest.CaptureFixture[str]
) -> None:
    intercept_responses(cluster, lambda method, answer: (401, None))
    urls = [f"http://{one}:{PORT}" for one in cluster.voters]
    assert main(["raft", "check", *urls]) == 4
    assert "QUORUMSHIFT_RAFT_TOKEN" in capsys.readouterr().out


def test_a_spare_that_never_starts_fails_promotion_and_is_removed(
    cluster: TickingCluster, capsys: pytest.CaptureFixture[str]
) -> None:
    code, found = run_raft_check(
        capsys, cluster, *CHANGE_WITH_SHORT_TIMEOUT, "--spare", cluster.spare(NEVER_STARTING_SPARE)
    )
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
def test_invalid_node_urls_and_conflicting_options_are_usage_errors(
    nodes: list[str], said: str, capsys: pytest.CaptureFixture[str]
) -> None:
    assert main(["raft", "check", *nodes]) == 2
    assert said in capsys.readouterr().err


def test_the_handover_check_requires_four_voters_if_the_server_has_no_learners(
    capsys: pytest.CaptureFixture[str], cluster: TickingCluster
) -> None:
    code, found = run_raft_check(capsys, cluster, "--without", "learners")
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
def test_unusable_credentials_are_rejected_without_printing_the_secret(
    url: str, written: str | None, said: str, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    file = tmp_path / "hunter2"
    if written:
        file.write_text(written)
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr("quorumshift.cli.commands.raft.sys", SimpleNamespace(platform="darwin"))
        assert main(["raft", "check", url, "--secret-file", str(file)]) == 2
    stderr = capsys.readouterr().err
    assert said in stderr
    assert "hunter2" not in stderr


def test_grpc_without_its_libraries_prints_the_install_command(
    capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.delattr("quorumshift.servers.etcd.grpc", raising=False)
    monkeypatch.setitem(sys.modules, "quorumshift.servers.etcd.grpc", None)
    assert main(["raft", "check", "127.0.0.1", "--dialect", "etcd", "--grpc"]) == 2
    assert "h2 and protobuf; to add the `functions` extra, run `" in capsys.readouterr().err


def test_grpc_with_an_outdated_protobuf_prints_the_install_command() -> None:
    code = (
        "from google.protobuf import runtime_version\nruntime_version.MAJOR = 6\n"
        "from quorumshift.cli.main import main\n"
        "exit(main(['raft', 'check', '127.0.0.1', '--dialect', 'etcd', '--grpc']))"
    )
    ran = subprocess.run([sys.executable, "-c", code], capture_output=True, text=True, check=False)
    assert ran.returncode == 2, ran.stderr
    assert "h2 and protobuf; to add the `functions` extra, run `" in ran.stderr, ran.stderr
