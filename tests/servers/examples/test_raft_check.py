"""Runs ``raft check --change`` on both examples, and on Go programs with a planted bug."""

import contextlib
import json

import pytest

from quorumshift.cli.main import main
from quorumshift.domain.cluster.observation import RaftRole
from tests.servers.examples.cluster import ExampleBench
from tests.servers.examples.planted import build_with_bugs
from tests.servers.examples.programs import HASHICORP, build_hashicorp
from tests.servers.http.cluster import PORT

pytestmark = pytest.mark.slow
CONFIGURATION = (HASHICORP / "quorumshift.toml").read_text()
FAILED = 4


@pytest.fixture
def run_check(tmp_path, capsys):
    def run(bench, configuration=CONFIGURATION):
        """Return the exit code, and the finding and fix of each check that didn't pass, by name.
        Whatever the result, the cluster must have its original voters afterwards."""
        file = tmp_path / "quorumshift.toml"
        file.write_text(configuration)
        urls = [f"{address}:{PORT}" for address in bench.voters]
        options = ["--change", "--spare", bench.spare(0), "--config", str(file), "--patience", "20"]
        code = main(["raft", "check", *urls, *options, "--output", "json"])
        roles = {one.address: one.role for one in bench.control.observe(bench.voters).members}
        assert roles == dict.fromkeys(bench.voters, RaftRole.VOTER)
        return code, {
            check["name"]: f"{check['state']}: {check['seen']} -> {check.get('fix')}"
            for group in json.loads(capsys.readouterr().out)["groups"]
            for check in group["checks"]
            if check["state"] != "ok"
        }

    return run


@pytest.fixture
def start(tmp_path, monkeypatch):
    """Return a function that starts a cluster of the Go example, with a planted bug if any."""
    monkeypatch.setenv("QUORUMSHIFT_PEERS", "")  # as on a developer's machine
    with contextlib.ExitStack() as exits:

        def start_cluster(bug=None):
            program = build_with_bugs(bug) if bug else build_hashicorp()
            bench = exits.enter_context(contextlib.closing(ExampleBench(tmp_path, program)))
            bench.found()
            return bench

        yield start_cluster


def test_the_examples_pass_twice_with_the_same_spare_node(bench, run_check):
    assert [run_check(bench) for _ in range(2)] == [(0, {})] * 2


BAD_HASH = "wrong hash -> refuse an upload"
LOSS = "-> have your snapshot code save and load the whole state"
FINDINGS = {
    "snapshot omits a key": {"test restore": LOSS, "restore": "did not return all values"},
    "loading omits a key": {"test restore": "loaded the cluster's snapshot", "restore": LOSS},
    "test restore saves nothing": {"test restore": "loaded its own snapshot"},
    "test restore keeps the data": {"test restore": "doesn't report that it's empty"},
    "snapshot has no checksums": {"test restore": "send the header Raft-Checksums"},
    "restore ignores the hash": {"test restore": BAD_HASH, "restore": BAD_HASH},
    "restored log continues from the snapshot": {"restored log": "would drop new writes"},
    "restore bypasses Raft": {"restored members": "did not get its data"},
    "restarting alone loses the state": {"restarting alone": "did not return all values"},
    "checksum is constant": {"checksum": "did not change"},
    "checksum depends on the node": {"copies": "data differs"},
    "followers don't forward": {"forwarding": "must forward to the leader"},
    "health needs a leader": {"health without a quorum": "ECS would stop the survivors"},
    "no snapshots": {"snapshot": "does not implement GET /raft/snapshot"},
}


@pytest.mark.parametrize("bug", FINDINGS)
def test_a_planted_bug_fails_its_checks(bug, start, run_check):
    code, findings = run_check(start(bug))
    assert code == FAILED
    for check, finding in FINDINGS[bug].items():
        assert findings[check].startswith("ng: ")
        assert finding in findings[check]


@pytest.mark.parametrize(
    ("bug", "check"), [("no checksums", "checksum"), ("no test restore", "test restore")]
)
def test_a_missing_endpoint_fails_only_if_the_file_requires_checksums(bug, check, start, run_check):
    bench = start(bug)
    code, findings = run_check(bench)
    assert code == FAILED
    assert "which raft.checksums requires" in findings[check]

    code, findings = run_check(bench, CONFIGURATION.replace("checksums = true", ""))
    assert code == 0
    assert findings[check].startswith("skip: ")


def test_nodes_on_another_service_port_fail_with_the_variable_to_set(start, run_check):
    code, findings = run_check(start(), CONFIGURATION.replace("port = 8080", "port = 11000"))
    assert code == FAILED
    assert findings.keys() == {"forwarding", "health without a quorum"}
    assert all("QUORUMSHIFT_SERVICE_PORT=11000" in finding for finding in findings.values())
