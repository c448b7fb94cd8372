"""Tests the text output of ``quorumshift status`` and ``verify``, and the advice in ``status``.

``fleet(3, 0)`` observes three healthy blue voters, b1 to b3, and no green tasks.
"""

from dataclasses import replace

import pytest

from quorumshift.domain.cluster.policy import Policy
from quorumshift.domain.deployment.progress import Deployment, DeploymentStatus, Traffic
from quorumshift.domain.maintenance.plan import DuePlan
from quorumshift.domain.reconciler.gaps import ProtectionGap
from quorumshift.domain.rules import Rule
from quorumshift.ports.guard import Hold
from quorumshift.report.model.status import ActiveDeployment, Advice, GuardStatus, Verification
from quorumshift.report.read.advice import choose_advice
from quorumshift.report.read.nodes import build_node_rows
from quorumshift.report.render.nodes import format_node_table
from quorumshift.report.render.status import format_status_page, format_verification
from tests.domain.strategies import fleet
from tests.report.sample_status import HEALTHY, IDLE, RECORD, with_health

DEPLOYMENT = Deployment("d-2", DeploymentStatus.RUNNING)
RUNNING = replace(IDLE, execution=RECORD, last=None)
UNREACHABLE = with_health(quorum=None, tolerance=None, verdict=None, tasks="", error="no reply")


def test_idle_status_shows_the_quorum_service_and_last_execution() -> None:
    assert format_status_page(IDLE).splitlines() == [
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
    rollback = replace(DEPLOYMENT, undoes="d-1", traffic=Traffic(90.0, 10.0))
    page = format_status_page(replace(RUNNING, deployment=ActiveDeployment(rollback, None, "")))
    assert "deployment d-2 at the start, rolling back d-1\n" in page
    assert "traffic    blue 90%, green 10%\n" in page
    assert "execution  one at PollDeployment for 1:15: image v2, started by ada; " in page
    assert f"executions/details/{RECORD.execution_arn}\n" in page
    assert "last" not in page


def test_status_reports_an_unreachable_cluster_as_unknown() -> None:
    page = format_status_page(UNREACHABLE)
    assert page.startswith(
        "quorum     unknown: cannot read the cluster's state\ntolerance  unknown"
    )
    assert "\ncluster    unknown: no reply\nlogs       `quorumshift logs`" in page


HOLD = Hold("r-1", "a node failed", ways="run `quorumshift stop`", before="app:2")
AWAITING_APPROVAL = ActiveDeployment(DEPLOYMENT, None, waits="before-traffic")
TOO_FEW_TASKS = ProtectionGap("too-few-tasks", "there is one task", "raise the count")
DUE = DuePlan(0.0, (), Rule.APPROVAL)


@pytest.mark.parametrize(
    ("status", "advice"),
    [
        (IDLE, "nothing"),
        (UNREACHABLE, "`quorumshift doctor`"),
        (with_health(RUNNING, quorum=False), "`quorumshift recover`"),
        (replace(IDLE, guard=GuardStatus("", hold=HOLD)), "`quorumshift stop`"),
        (replace(RUNNING, deployment=AWAITING_APPROVAL), "`quorumshift approve`"),
        (RUNNING, "`quorumshift watch`"),
        (with_health(gaps=(TOO_FEW_TASKS,)), "raise the count"),
        (replace(IDLE, guard=GuardStatus("some risk"), due=DUE), "see `due` below"),
        (replace(IDLE, guard=GuardStatus("some risk")), "read `risk` below"),
    ],
    ids=lambda value: value if isinstance(value, str) else "",
)
def test_status_advises_on_the_most_urgent_condition(status, advice):
    assert advice in choose_advice(status)


def test_next_command_is_the_first_command_in_the_advice() -> None:
    advice = Advice.of("see `due`, then run `quorumshift approve` or `quorumshift reject`")
    assert advice.command == "quorumshift approve"
    assert Advice.of("read `risk` below").command is None


def test_node_table_follows_the_summary_and_lock_notes_come_last() -> None:
    rows = build_node_rows(fleet(3, 0, locked="b1 b3"), Policy(), deploying=True)
    lines = format_status_page(with_health(nodes=rows), 80).splitlines()
    assert lines[3:9] == ["", *format_node_table(rows), ""]
    assert lines[-2:] == [
        "locks      b2 is not locked: only a quorum of voters needs to be locked during a",
        "           deployment.",
    ]


def test_status_shows_a_running_execution_that_has_no_deployment_yet() -> None:
    page = format_status_page(RUNNING)
    assert "deployment none right now\nexecution  one at PollDeployment" in page
    assert "last" not in page


def test_verify_warns_that_a_running_deployment_blocks_new_deployments() -> None:
    page = format_verification(Verification(HEALTHY.verdict, "d-1"), {})
    assert page.endswith("\n  deployment d-1 is in progress, so a new deployment would be rejected")


def test_status_reports_that_nothing_has_been_deployed_yet() -> None:
    assert "last       nothing has been deployed yet" in format_status_page(
        replace(IDLE, last=None)
    )
