"""Tests the heading of a finished deployment's page."""

import re
from dataclasses import replace
from pathlib import Path

import pytest

from quorumshift.domain.deployment.poll import DeploymentObservation
from quorumshift.domain.deployment.progress import (
    Alarm,
    Deployment,
    DeploymentStatus,
    MeasuredVersion,
)
from quorumshift.domain.messages.execution import ExecutionResult
from quorumshift.domain.serialization import to_json
from quorumshift.report.web.heading import SHORT_CAUSES, format_heading, remove_repeated_cause
from tests.report.execution_data import progress_of
from tests.report.sample_status import RECORD

TROUBLESHOOTING = Path(__file__).parents[3] / "docs" / "reference" / "troubleshooting.md"
NEW, OLD, UNKNOWN = MeasuredVersion.NEW, MeasuredVersion.OLD, MeasuredVersion.UNKNOWN


def format_rollback_heading(error, **data):
    record = replace(RECORD, ending=ExecutionResult.ROLLED_BACK, error=error)
    return format_heading(record, progress_of(data))


@pytest.mark.parametrize(
    ("versions", "clause"),
    [
        ([NEW, NEW], " on the new version"),
        ([OLD], " on the old version"),
        ([NEW, OLD], ""),
        ([NEW, UNKNOWN], ""),
        ([], ""),
    ],
)
def test_the_heading_names_a_version_only_if_every_firing_alarm_measured_it(versions, clause):
    alarms = tuple(Alarm("slow", True, measures=version) for version in versions)
    deployment = Deployment("d", DeploymentStatus.RUNNING)
    poll = to_json(DeploymentObservation(0, 0, 600, deployment, alarms=alarms))
    heading = format_rollback_heading("AlarmRang", observation=poll)
    assert heading == f"Rolled back: an alarm fired{clause}"


def test_an_unreadable_poll_leaves_out_the_version():
    heading = format_rollback_heading("AlarmRang", observation={"alarms": "truncated"})
    assert heading == "Rolled back: an alarm fired"


def test_an_unfamiliar_error_is_shown_by_name():
    assert format_rollback_heading("States.Timeout") == "Rolled back: States.Timeout"


@pytest.mark.parametrize(
    ("error", "cause", "shown"),
    [
        ("AlarmRang", "an alarm fired: slow (cleared).", "slow (cleared)."),
        ("DeadlinePassed", "the deployment timed out twice", "the deployment timed out twice"),
        ("States.Timeout", "an alarm fired: slow", "an alarm fired: slow"),
    ],
    ids=["the heading's clause", "a longer sentence", "a clause that the heading lacks"],
)
def test_the_cause_loses_only_a_clause_that_the_heading_has(error, cause, shown):
    assert remove_repeated_cause(error, cause) == shown


def test_every_documented_error_has_a_short_cause():
    text = TROUBLESHOOTING.read_text(encoding="utf-8")
    assert set(re.findall(r"^\| `([A-Z][a-z]\w+)` \|", text, re.M)) == set(SHORT_CAUSES)
