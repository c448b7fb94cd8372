"""Tests what ``quorumshift stop`` reports about other deployments, and how a stop is attributed.

``STOP_REQUEST`` comes from the user "ada", with the reason "the menu: empty". ``FAILED`` is a
failed execution, and ``Account`` is a fake account with an execution called "one".
"""

from dataclasses import replace
from types import SimpleNamespace
from typing import Any

import pytest

from quorumshift.cli.main import main
from quorumshift.cli.service import Service
from quorumshift.domain.cluster.policy import Policy
from quorumshift.domain.deployment.poll import DeploymentObservation, assess_deployment
from quorumshift.domain.deployment.progress import Deployment, DeploymentStatus, EndedBy
from quorumshift.domain.errors import Transient
from quorumshift.domain.messages.execution import Position
from quorumshift.domain.serialization import to_json
from quorumshift.report.read.record import read_record
from quorumshift.report.render import history
from quorumshift.report.render.record import describe_record_fields
from quorumshift.wiring import Wiring
from quorumshift_rehearsal.samples import ETCD
from tests.usecases.deployment.stop_account import FAILED, STOP_REQUEST, Account, run_stop


@pytest.mark.parametrize(
    ("ours", "active", "warns"),
    [
        (DeploymentStatus.SUCCEEDED, Deployment("d-2", DeploymentStatus.RUNNING), True),
        (DeploymentStatus.SUCCEEDED, None, False),
        (
            DeploymentStatus.STOPPED,
            Deployment("d-2", DeploymentStatus.RUNNING, undoes="d-1"),
            False,
        ),
        (DeploymentStatus.RUNNING, Deployment("d-1", DeploymentStatus.RUNNING), False),
    ],
)
def test_stop_warns_only_if_an_unrelated_deployment_is_still_in_progress(
    monkeypatch: pytest.MonkeyPatch,
    capsys: pytest.CaptureFixture[str],
    ours: DeploymentStatus,
    active: Deployment | None,
    warns: bool,
) -> None:
    """``ours`` is the status of the execution's own deployment, d-1. Its rollback (``undoes``)
    isn't unrelated."""
    deployments = SimpleNamespace(
        find_by_execution=lambda *_: "d-1",
        describe={"d-1": Deployment("d-1", ours), "d-2": active}.get,
        active=lambda: active and active.id,
        stop=lambda _: None,
    )
    executions = SimpleNamespace(find=lambda _: FAILED, describe=lambda _: FAILED)
    monkeypatch.setattr(Wiring, "deployments", deployments)
    monkeypatch.setattr(Wiring, "executions", executions)
    storage = SimpleNamespace(evidence=SimpleNamespace(write=lambda *_: None))
    monkeypatch.setattr("quorumshift.engines.base.Engine.storage", lambda *_: storage)
    assert main(["stop", "--config", str(ETCD.configuration)]) == 0
    assert ("is still in progress" in capsys.readouterr().out) is warns


def run_stop_command(monkeypatch: pytest.MonkeyPatch, account: Account, **deployments: Any) -> int:
    """Stop an execution that has no deployment yet, and return the exit code."""
    executions = SimpleNamespace(find=account.describe, describe=account.describe)
    stopping = SimpleNamespace(stop=lambda _: run_stop(account))
    monkeypatch.setattr(Wiring, "executions", executions)
    monkeypatch.setattr(Service, "stopping", lambda *_: stopping)
    monkeypatch.setattr(Wiring, "deployments", SimpleNamespace(**deployments))
    return main(["stop", "--config", str(ETCD.configuration)])


def test_stop_reports_success_even_if_the_check_for_other_deployments_fails(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    def throttled() -> str:
        raise Transient("AWS could not serve list_deployments")

    assert run_stop_command(monkeypatch, Account(), active=throttled) == 0
    said = " ".join(capsys.readouterr().out.split())
    assert "stopped execution one" in said
    assert "Could not check whether another deployment is in progress" in said


def test_a_deployment_that_the_execution_already_stopped_is_not_reported_as_in_progress(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    """The execution stopped d-0 in order to replace it. CodeDeploy still lists a deployment as
    running while its stop is pending."""
    account = Account(state="WaitForRoom", data={"room": {"deployment": "d-0", "stopped": True}})
    pending = {"d-0": Deployment("d-0", DeploymentStatus.RUNNING)}
    assert run_stop_command(monkeypatch, account, active=lambda: "d-0", describe=pending.get) == 0
    said = " ".join(capsys.readouterr().out.split())
    assert "d-0 was already stopped to make way for it" in said
    assert "is still in progress" not in said


def test_the_operator_and_the_reason_are_in_the_cause_of_the_rollback():
    ended = Deployment("d-1", DeploymentStatus.STOPPED, ended_by=EndedBy.REQUEST)
    assessment = assess_deployment(
        DeploymentObservation(0, 0, 60, ended, checks=(STOP_REQUEST.record,)), Policy()
    )
    assert assessment.error == "StoppedByRequest"
    assert (
        assessment.cause
        == "the deployment was stopped by ada (before the first stage): the menu: empty"
    )
    # An anonymous stop would advise checking CloudTrail "to see who stopped the deployment".
    assert "who" not in assessment.advice


@pytest.mark.parametrize(
    ("cause", "data"),
    [(STOP_REQUEST.cause, {}), ("", {"observation": {"checks": [to_json(STOP_REQUEST.record)]}})],
)
def test_history_and_the_report_show_who_stopped_an_execution_and_why(cause, data):
    """The stop request is either in the execution's cause, or among the checks in its data."""
    record = read_record(replace(FAILED, cause=cause), Position("Failed", data), 0)
    assert history.format_history_page([record]).endswith("\n  stopped by ada: the menu: empty")
    facts = describe_record_fields(record)
    assert (facts["stopped by"], facts["reason"]) == ("ada", "the menu: empty")
