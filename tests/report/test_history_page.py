"""Tests the text output of ``quorumshift history``."""

from dataclasses import replace

import pytest

from quorumshift.domain.messages.execution import ExecutionResult
from quorumshift.domain.snapshots.occasions import CompletedRestore
from quorumshift.domain.snapshots.retention import SavedSnapshot
from quorumshift.report.model.execution import Revision
from quorumshift.report.render.history import describe_previous_rollback
from quorumshift.report.render.history import format_history_page as history
from tests.report.sample_status import RECORD

REVISION = Revision("", "arn:aws:ecs:r:1:task-definition/app:4", "app@sha256:2", registered=True)


def test_history_prints_a_table_row_for_each_execution() -> None:
    row = replace(RECORD, revision=REVISION)
    assert history([row, RECORD]).splitlines() == [
        "started              outcome      revision  took  started by  execution",
        "2026-11-23 06:48:40  Rolled back  app:4     1:15  ada         one",
        "2026-11-23 06:48:40  Rolled back  image v2  1:15  ada         one",
    ]


def test_rolled_back_image_gets_a_warning_until_a_later_deployment_succeeds() -> None:
    """The executions are listed newest first."""
    bad = replace(RECORD, revision=REVISION, error="AlarmActive")
    good = replace(bad, ending=ExecutionResult.DEPLOYED, error="")
    assert describe_previous_rollback([RECORD, bad, good], "app@sha256:2") == (
        "this image was rolled back when it was deployed on 2026-11-23 06:48 UTC (AlarmActive); "
        "`quorumshift report one` shows what happened"
    )
    assert describe_previous_rollback([RECORD, good, bad], "app@sha256:2") == ""
    assert describe_previous_rollback([bad], "app@sha256:3") == ""


@pytest.mark.parametrize(
    "request_",
    [{"asServed": True, "taskDefinition": "app:4"}, {"taskDefinition": "previous"}],
    ids=["quorumshift rollback", "the GitHub action"],
)
def test_a_requested_rollback_is_told_apart_from_a_release_and_from_a_failed_release(request_):
    rollback = replace(RECORD, ending=ExecutionResult.DEPLOYED, request=request_, revision=REVISION)
    assert "  Rollback deployed  app:4 " in history([rollback])
    assert "  Refused  app:4 " in history([replace(rollback, ending=ExecutionResult.REFUSED)])


def test_a_description_appears_below_its_row_unless_the_guard_only_followed_a_deployment():
    typed = replace(RECORD, request={"description": "fix the\nmenu"})
    followed = replace(RECORD, request={"description": "started outside", "follow": True})
    assert history([typed]).splitlines()[2:] == ["  fix the menu"]
    assert history([followed]).splitlines()[2:] == []


def test_restores_are_listed_among_the_deployments_in_order():
    snapshot = SavedSnapshot("s3://kept/one.db", "2026-11-22 04:00 UTC", 1)
    restore = CompletedRestore(snapshot, at=1795420120.0)  # an hour after RECORD started
    later = replace(RECORD, execution="two", started="2026-11-24T00:00:00Z")
    assert history([later, RECORD], restores=[restore]).splitlines()[1:] == [
        "2026-11-24 00:00:00  Rolled back        image v2  1:15  ada         two",
        "2026-11-23 07:48:40  Snapshot restored  -         -     -           -",
        "  from s3://kept/one.db, saved at 2026-11-22 04:00 UTC",
        "2026-11-23 06:48:40  Rolled back        image v2  1:15  ada         one",
    ]
    assert "Snapshot restored" in history([], restores=[restore])
