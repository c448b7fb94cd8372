"""Runs ``raft check --change`` on both examples, and on Go programs with a planted bug."""

import contextlib
import json

import pytest

from quorumshift.cli.main import main
from tests.servers.examples.cluster import ExampleBench
from tests.servers.examples.planted import build_with_bug
from tests.servers.examples.programs import HASHICORP
from tests.servers.http.cluster import PORT

pytestmark = pytest.mark.slow


def run_check(bench, capsys):
    """Return the exit code, and the finding of each check that didn't pass, by name."""
    urls = [f"{address}:{PORT}" for address in bench.voters]
    options = [
        "--change",
        "--spare",
        bench.spare(0),
        "--config",
        str(HASHICORP / "quorumshift.toml"),
    ]
    code = main(["raft", "check", *urls, *options, "--output", "json"])
    checks = [
        check
        for group in json.loads(capsys.readouterr().out)["groups"]
        for check in group["checks"]
    ]
    return code, {check["name"]: check["seen"] for check in checks if check["state"] != "ok"}


def test_the_examples_pass_twice_with_the_same_spare_node(bench, capsys):
    assert [run_check(bench, capsys) for _ in range(2)] == [(0, {})] * 2


@pytest.mark.parametrize(
    ("bug", "check", "finding"),
    [
        ("snapshot omits a key", "restore", "did not return all values after the restore"),
        ("restore ignores the hash", "restore", "accepted a snapshot with a wrong hash"),
        ("restarting alone loses the state", "restarting alone", "did not return all values"),
        ("checksum is constant", "checksum", "did not change"),
        ("checksum depends on the node", "copies", "data differs"),
        ("followers don't forward", "forwarding", "must forward to the leader"),
        ("health needs a leader", "health without a quorum", "ECS would stop the survivors"),
        ("no snapshots", "snapshot", "does not implement GET /raft/snapshot"),
    ],
)
def test_a_planted_bug_fails_its_check(bug, check, finding, tmp_path, capsys, monkeypatch):
    monkeypatch.setenv("QUORUMSHIFT_PEERS", "")  # as on a developer's machine
    with contextlib.closing(ExampleBench(tmp_path, build_with_bug(bug, tmp_path / "go"))) as bench:
        bench.found()
        code, findings = run_check(bench, capsys)
    assert code == 4
    assert finding in findings[check]
