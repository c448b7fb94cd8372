"""Tests the text output of ``quorumshift status``, ``verify`` and ``history``.

``fleet(3, 0)`` observes three healthy blue voters, b1 to b3, and no green tasks.
"""

from __future__ import annotations

from typing import Any

import pytest

from quorumshift.domain.cluster.health import assess_health
from quorumshift.domain.cluster.policy import Policy
from quorumshift.domain.serialization import to_json
from quorumshift.report.nodes import build_node_rows, format_node_table
from quorumshift.report.pages import format_status_page, format_verdict
from quorumshift.report.render.history import describe_previous_rollback
from quorumshift.report.render.history import format_history_page as history
from quorumshift.report.status_summary import summarize_status
from tests.domain.strategies import fleet

RECORD = {
    "execution": "one",
    "executionArn": "arn:aws:states:eu-west-1:123456789012:execution:app-deploy:one",
    "ending": "rolledBack",
    "state": "PollDeployment",
    "cause": "an alarm rang.",
    "request": {"image": "v2", "initiator": "ada"},
    "revision": None,
    "started": "2026-11-23T06:48:40Z",
    "seconds": 75.0,
}
IDLE_STATUS: dict[str, Any] = {
    "service": "app",
    "serving": {
        "taskDefinition": "arn:aws:ecs:r:1:task-definition/app:3",
        "image": "app:v1",
        "users": "app:3 serves all traffic: 3 healthy targets",
    },
    "deployment": None,
    "execution": None,
    "last": RECORD,
    "cluster": {**to_json(assess_health(fleet(3, 0), Policy())), "reasons": ["All is well."]},
    "tasks": "3 tasks, 3 voting (target 3)",
    "trouble": "",
}


def test_idle_status_shows_the_quorum_service_and_last_execution() -> None:
    assert format_status_page(IDLE_STATUS).splitlines() == [
        "quorum     OK: 3 of 3 voters healthy (2 required)",
        "tolerance  1 more node can fail without losing quorum",
        "next       nothing",
        "",
        "service    app",
        "revision   app:3, app:v1",
        "users      app:3 serves all traffic: 3 healthy targets",
        "deployment none in progress",
        "last       one, 2026-11-23T06:48:40Z: rolled back. an alarm rang.",
        "cluster    All is well.",
        "nodes      3 tasks, 3 voting (target 3)",
    ]


def test_status_during_a_rollback_shows_the_deployment_traffic_and_execution() -> None:
    deployment = {
        "id": "d-2",
        "stage": None,
        "undoes": "d-1",
        "traffic": {"blue": 90.0, "green": 10.0},
    }
    found = {**IDLE_STATUS, "deployment": deployment, "execution": RECORD, "last": None}
    page = format_status_page(found)
    assert "deployment d-2 at the start, rolling back d-1\n" in page
    assert "traffic    blue 90%, green 10%\n" in page
    assert "execution  one at PollDeployment for 1:15: image v2, started by ada; " in page
    assert f"executions/details/{RECORD['executionArn']}\n" in page
    assert "last" not in page


def test_status_reports_an_unreachable_cluster_as_unknown() -> None:
    found = {**IDLE_STATUS, "cluster": None, "tasks": "", "trouble": "no reply"}
    page = format_status_page(found)
    assert page.endswith("cluster    unknown: no reply")


@pytest.mark.parametrize(
    ("more", "quorum", "tolerance", "then"),
    [
        ({"cluster": None}, None, None, "`quorumshift doctor`"),
        # `gaps` are problems that the periodic reconciler also reports.
        ({"gaps": [{"code": "quorum-lost"}], "execution": RECORD}, False, None, "recover"),
        # `ways` describes how to end the hold.
        ({"hold": {"ways": "run `quorumshift stop`"}}, True, 1, "`quorumshift stop`"),
        ({"deployment": {"waits": "before-traffic"}, "execution": RECORD}, True, 1, "approve"),
        ({"execution": RECORD}, True, 1, "`quorumshift watch`"),
        ({"gaps": [{"code": "too-few-tasks", "fix": "raise the count"}]}, True, 1, "raise the"),
        # A due node's replacement awaits approval, so the advice points to the `due` row.
        ({"due": {"rule": "approval"}, "risk": "some"}, True, 1, "`due`"),
    ],
)
def test_status_summary_reports_the_quorum_tolerance_and_next_step(more, quorum, tolerance, then):
    """``more`` overrides fields of an idle status, and ``then`` is part of the expected advice."""
    summary = summarize_status({**IDLE_STATUS, **more})
    assert summary["quorum"] == quorum
    assert summary["tolerance"] == tolerance
    assert then in summary["next"]


def test_node_table_follows_the_summary_and_lock_notes_come_last() -> None:
    rows = build_node_rows(fleet(3, 0, locked="b1 b3"), Policy(), deploying=True)
    lines = format_status_page(IDLE_STATUS, rows, 80).splitlines()
    assert lines[3:9] == ["", *format_node_table(rows), ""]
    assert lines[-2:] == [
        "locks      b2 is not locked: only a quorum of voters needs to be locked during a",
        "           deployment.",
    ]


def test_status_shows_a_running_execution_that_has_no_deployment_yet() -> None:
    page = format_status_page({**IDLE_STATUS, "execution": RECORD, "last": None})
    assert "deployment none right now\nexecution  one at PollDeployment" in page
    assert "last" not in page


def test_verify_warns_that_a_running_deployment_blocks_new_deployments() -> None:
    page = format_verdict(assess_health(fleet(3, 0), Policy()), "d-1")
    assert page.endswith("\n  deployment d-1 is in progress, so a new deployment would be rejected")


def test_status_reports_that_nothing_has_been_deployed_yet() -> None:
    assert "last       nothing has been deployed yet" in format_status_page(
        {**IDLE_STATUS, "last": None}
    )


def test_history_prints_a_table_row_for_each_execution() -> None:
    row = {**RECORD, "revision": {"to": "arn:aws:ecs:r:1:task-definition/app:4"}}
    assert history([row, RECORD]).splitlines() == [
        "started              outcome      revision  took  started by  execution",
        "2026-11-23 06:48:40  Rolled back  app:4     1:15  ada         one",
        "2026-11-23 06:48:40  Rolled back  image v2  1:15  ada         one",
    ]


def test_rolled_back_image_gets_a_warning_until_a_later_deployment_succeeds() -> None:
    """The executions are listed newest first."""
    bad = {**RECORD, "revision": {"image": "app@sha256:2"}, "error": "AlarmActive"}
    good = {**bad, "ending": "deployed", "error": ""}
    assert describe_previous_rollback([RECORD, bad, good], "app@sha256:2") == (
        "this image was rolled back when it was deployed on 2026-11-23 06:48 UTC (AlarmActive); "
        "`quorumshift report one` shows what happened"
    )
    assert describe_previous_rollback([RECORD, good, bad], "app@sha256:2") == ""
    assert describe_previous_rollback([bad], "app@sha256:3") == ""
