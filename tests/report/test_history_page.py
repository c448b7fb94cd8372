"""Tests the text output of ``quorumshift history``."""

from dataclasses import replace

from quorumshift.domain.messages.execution import ExecutionResult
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
