"""Tests the progress lines and the final summary that the CLI prints for an execution.

The executions were recorded in rehearsals (see recorded.py). A replay's ``lines`` are the progress
lines, ``page`` is the final summary, and ``record`` is the JSON output.

Expected IDs, addresses, revisions and durations come from the recordings. ``deployed`` succeeds,
``rolled-back`` has green tasks that exit, and a user stops ``stopped`` during the handover.
"""

import json
import re
from dataclasses import replace

import pytest

from quorumshift.domain.cluster.health import assess_health
from quorumshift.domain.cluster.policy import Policy
from quorumshift.domain.messages.execution import Execution, ExecutionResult, Position
from quorumshift.domain.serialization import to_json
from quorumshift.report.model.execution import RESULT_NAMES
from quorumshift.report.read.record import read_record
from quorumshift.report.render.record import (
    describe_record_fields,
    format_elapsed,
    format_entry,
    format_full_title,
    format_record,
    format_title,
)
from tests.domain.strategies import fleet
from tests.report.execution_data import findings_of
from tests.report.recorded import RECORDING_NAMES, assert_matches_golden_file, replay_recording
from tests.report.sample_status import RECORD


def test_progress_lines_are_built_from_the_execution_history_alone() -> None:
    replay = replay_recording("deployed")
    text = "\n".join(replay.lines)
    assert "revision    sample:2 → sample:3 (registered), " in text
    assert "hook        BeforeInstall: pass. 3 of 3 voters are healthy" in text
    assert "traffic     blue 50%, green 50%" in text
    assert "learners 127.71.2.18; leader 127.71.2.13" in text
    assert "WaitForDeployment" not in text  # polling states aren't printed
    assert not any("alarm" in one for one in replay.lines)  # no alarm is firing
    assert replay.ending is ExecutionResult.DEPLOYED


def test_only_raft_votes_and_traffic_lines_may_repeat() -> None:
    for name in RECORDING_NAMES:
        lines = replay_recording(name).lines
        again = {text.split()[0] for text in lines if lines.count(text) > 1}
        assert again <= {"raft", "votes", "traffic"}


def test_progress_lines_explain_the_cause_of_a_rollback() -> None:
    replay = replay_recording("rolled-back")
    text = "\n".join(replay.lines)
    assert re.search(
        r"green task \w+ stopped: Essential container in task exited, exit code 1\n", text
    )
    assert "skipped" not in text  # stages that never ran aren't listed
    assert "ERROR       TasksDoNotStart: 5 green tasks stopped; the last one: " in text
    assert "fix the image, and deploy it again.\n" in text
    assert "stop        the deployment was stopped\n" in text
    assert "rollback    rolling back with deployment d-MMF82CK64\n" in text
    assert "outcome     5 green tasks stopped; the last one: " in text
    assert replay.ending is ExecutionResult.ROLLED_BACK


def test_stopped_deployment_reports_the_failed_stage_and_the_restored_revision() -> None:
    replay = replay_recording("stopped")
    text = "\n".join(replay.lines)
    assert "stage       AfterAllowTraffic failed: The deployment was stopped by a user." in text
    assert "ERROR       StoppedByRequest: somebody stopped the rollout (after " in text
    assert replay.page.startswith("Rolled back to revision sample:4: revision sample:5 ")
    assert "(StoppedByRequest)\n  execution " in replay.page
    assert "serves all traffic: 3 healthy targets" in replay.page
    assert "started by octocat" in replay.page
    assert all(len(one) <= 100 or "sha256" in one for one in replay.page.splitlines())


def test_execution_record_is_json_serializable_and_describes_the_rollback() -> None:
    document = to_json(replay_recording("rolled-back").record)
    assert json.loads(json.dumps(document)) == document
    assert document["ending"] == "rolledBack"
    assert document["deployment"] == "d-JHGCRM6DJ"
    assert document["rollback"] == "d-MMF82CK64"
    assert document["revision"]["to"].endswith("sample:2")
    assert document["checks"][0]["name"] == "BeforeInstall"
    assert document["seconds"] == pytest.approx(11, abs=1)


@pytest.mark.parametrize(
    ("seconds", "text"), [(0, "0:00"), (65, "1:05"), (3600, "1:00:00"), (-1, "0:00")]
)
def test_elapsed_time_is_formatted_as_hours_minutes_and_seconds(seconds: float, text: str) -> None:
    assert format_elapsed(seconds) == text


def test_every_execution_result_has_a_title() -> None:
    for ending in ExecutionResult:
        record = replace(RECORD, ending=ending, request={"image": "v2"})
        assert format_full_title(record).startswith(f"{RESULT_NAMES[ending]}: image v2")
    refused = replace(RECORD, ending=ExecutionResult.REFUSED)
    assert format_title(refused) == "Refused (nothing was changed)"


@pytest.mark.parametrize(
    ("status", "cause"), [("ABORTED", "was stopped manually"), ("TIMED_OUT", "timed out")]
)
def test_aborted_or_timed_out_execution_gets_a_default_cause(status: str, cause: str) -> None:
    replay = replay_recording("deployed", "WaitForDeployment", status=status)
    assert replay.record.cause == f"the execution {cause}"
    assert "the deployment's result is unknown" in replay.page


def test_final_output_of_a_stopped_deployment_matches_the_golden_file() -> None:
    replay = replay_recording("stopped")
    began = replay.execution.started
    news = [entry for entry in replay.timeline.entries if entry.is_notable]
    lines = [f"{format_elapsed(one.at - began):>8}  {format_entry(one)}" for one in news]
    page = "\n".join([*lines[-8:], replay.page]) + "\n"
    assert_matches_golden_file("stopped.txt", page)


def test_summary_labels_fit_their_column() -> None:
    """The column is 11 characters wide, including the space before the value."""
    request = {"overrideFreeze": "a fix", "description": "why"}
    record = read_record(
        Execution("arn:e", "e", "RUNNING", 0.0, None, request, "", ""),
        Position("", {}),
        1.0,
    )
    assert "  freeze     overridden: a fix" in format_record(record).splitlines()
    assert all(len(name) < 11 for name in describe_record_fields(record))


def test_summary_fits_an_80_column_terminal_except_for_image_digests(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """Otherwise the terminal would wrap lines in the middle of words."""
    monkeypatch.setenv("COLUMNS", "80")
    monkeypatch.setattr("sys.stdout.isatty", lambda: True)
    lines = replay_recording("stopped").page.splitlines()
    assert [one for one in lines if len(one) > 80 and "sha256:" not in one] == []


@pytest.mark.guard
def test_a_guard_omits_the_leaders_address_before_nodes_have_names() -> None:
    """``fleet(3, 0)`` observes three healthy voters in term 7."""
    verdict = to_json(assess_health(fleet(3, 0), Policy()))
    (finding,) = findings_of({"nodeByNode": True, "verification": verdict})
    assert "healthy (one leader, term 7)" in finding.text
