"""Tests what ``rehearse --command`` sends to a team's own program, and what it finds out."""

import shlex
import sys
from dataclasses import replace

import pytest

from quorumshift import starter
from quorumshift.cli.main import main
from quorumshift.config import load
from quorumshift_rehearsal.counting.failures import Failure
from quorumshift_rehearsal.options import Options
from quorumshift_rehearsal.samples import HTTP
from quorumshift_rehearsal.security import describe_left_out
from quorumshift_rehearsal.views.outcome import as_text
from tests.rehearsal.blue_green import faulty_server
from tests.rehearsal.command_runner import rehearse
from tests.rehearsal.quick_config import write_quick_config
from tests.report.sample_results import GOOD

pytestmark = pytest.mark.extended

WRITE, READ = "PUT /kv/{key} {value}", "GET /kv/{key}"
WITH_WRITES = {"[raft]": f'[rehearsal]\nwrite = "{WRITE}"\nread = "{READ}"\n[raft]'}


def format_with(**changes):
    return as_text(replace(GOOD, requests=replace(GOOD.requests, **changes)))


def test_the_summary_says_what_was_sent_and_why_requests_failed():
    assert "\nsent      only GET /health\n" in format_with(sent=("GET /health",))
    assert f"\nsent      {WRITE} and {READ}\n" in format_with(sent=(WRITE, READ))
    errors = (Failure(0.1, "GET: 502", 1), Failure(0.2, "PUT: 503 not the leader", 9))
    assert "\nerrors    most often (9): PUT: 503 not the leader\n" in format_with(errors=errors)


@pytest.mark.parametrize(
    ("scenario", "changes", "missing"),
    [
        ("all-lost-restore", {}, ["snapshot_days"]),
        ("all-lost-restore", {"recovery_port = 2381": ""}, ["snapshot_days", "recovery_port"]),
        ("lost-quorum-recover", {"recovery_port = 2381": ""}, ["recovery_port"]),
    ],
)
def test_a_disaster_needs_the_keys_that_production_would(
    scenario, changes, missing, tmp_path, capsys
):
    file = write_quick_config(HTTP, tmp_path, changes)
    assert (
        main(["rehearse", "--config", str(file), "--command", "true", "--between", scenario]) == 2
    )
    error = capsys.readouterr().err
    assert [key for key in ("snapshot_days", "recovery_port") if f"raft.{key}" in error] == missing


@pytest.mark.parametrize(("command", "left_out"), [((), True), (("true",), False)])
def test_the_starters_snapshots_are_left_out_only_if_a_sample_stands_in(
    command, left_out, tmp_path
):
    file = tmp_path / starter.CONFIGURATION
    file.write_bytes(starter.build_files("http", "orders")[starter.CONFIGURATION])
    effective = load(file, Options(3, 20, 50, 60.0, None, file, command=command).overrides)
    assert ("snapshots" in describe_left_out(load(file), effective)) == left_out


def rehearse_with_bug(bug, file):
    command = shlex.join([sys.executable, faulty_server.__file__, bug])
    return rehearse("--config", str(file), "--command", command)


@pytest.mark.slow
def test_followers_that_refuse_writes_cause_failures_and_stop_the_deployment(tmp_path):
    """The alarms keep their defaults, so the deployment is refused (4) or rolled back (3)."""
    file = tmp_path / "quorumshift.toml"
    file.write_text(HTTP.configuration.read_text().replace("[raft]", WITH_WRITES["[raft]"]))
    code, result = rehearse_with_bug("followers_refuse", file)
    assert code in (3, 4), result
    assert result["writes"]["failed"] > result["writes"]["acknowledged"] > 0
    assert result["writes"]["lost"] == 0
    assert result["requests"]["errors"][0]["what"] == "PUT: 503 node is not the leader"


@pytest.mark.slow
def test_one_lost_write_is_reported_with_exit_code_5(tmp_path):
    code, result = rehearse_with_bug(
        "loses_a_write", write_quick_config(HTTP, tmp_path, WITH_WRITES)
    )
    assert (code, result["losses"]) == (5, ["acknowledged writes lost: 1"]), result
    assert result["requests"]["sent"] == [WRITE, READ]
