"""``quorumshift stop`` while a deployment runs that is not its execution's."""

from __future__ import annotations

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
from quorumshift.report import pages as history
from quorumshift.report import record as chronicle
from quorumshift_rehearsal.samples import ETCD
from tests.usecases.stop_account import ADA, FAILED, Account, stop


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
def test_it_names_a_deployment_that_goes_on(
    monkeypatch: pytest.MonkeyPatch,
    capsys: pytest.CaptureFixture[str],
    ours: DeploymentStatus,
    active: Deployment | None,
    warns: bool,
) -> None:
    deployments = SimpleNamespace(
        find_by_execution=lambda *_: "d-1",
        describe={"d-1": Deployment("d-1", ours), "d-2": active}.get,
        active=lambda: active and active.id,
        stop=lambda _: None,
    )
    executions = SimpleNamespace(find=lambda _: FAILED, describe=lambda _: FAILED)
    monkeypatch.setattr(Service, "deployments", deployments)
    monkeypatch.setattr(Service, "executions", executions)
    storage = SimpleNamespace(evidence=SimpleNamespace(write=lambda *_: None))
    monkeypatch.setattr("quorumshift.engines.base.Engine.storage", lambda *_: storage)
    assert main(["stop", "--config", str(ETCD.configuration)]) == 0
    assert ("is still in progress" in capsys.readouterr().out) is warns


def stopped(monkeypatch: pytest.MonkeyPatch, account: Account, **deployments: Any) -> int:
    """The exit code, for an execution that has no deployment yet."""
    executions = SimpleNamespace(find=account.describe, describe=account.describe)
    stopping = SimpleNamespace(stop=lambda _: stop(account))
    monkeypatch.setattr(Service, "executions", executions)
    monkeypatch.setattr(Service, "stopping", lambda *_: stopping)
    monkeypatch.setattr(Service, "deployments", SimpleNamespace(**deployments))
    return main(["stop", "--config", str(ETCD.configuration)])


def test_a_stop_that_was_made_is_told_even_if_the_look_for_another_one_fails(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    def throttled() -> str:
        raise Transient("AWS could not serve list_deployments")

    assert stopped(monkeypatch, Account(), active=throttled) == 0
    said = " ".join(capsys.readouterr().out.split())
    assert "stopped execution one" in said
    assert "Could not check whether another deployment is in progress" in said


def test_what_was_stopped_to_make_room_is_not_said_to_go_on(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    """CodeDeploy still lists a deployment as running while its stop is pending."""
    account = Account(state="WaitForRoom", data={"room": {"deployment": "d-0", "stopped": True}})
    pending = {"d-0": Deployment("d-0", DeploymentStatus.RUNNING)}
    assert stopped(monkeypatch, account, active=lambda: "d-0", describe=pending.get) == 0
    said = " ".join(capsys.readouterr().out.split())
    assert "d-0 was already stopped to make way for it" in said
    assert "is still in progress" not in said


def test_the_operator_and_the_reason_are_in_the_cause_of_the_rollback():
    ended = Deployment("d-1", DeploymentStatus.STOPPED, ended_by=EndedBy.REQUEST)
    meaning = assess_deployment(
        DeploymentObservation(0, 0, 60, ended, checks=(ADA.record,)), Policy()
    )
    assert meaning.error == "StoppedByRequest"
    assert (
        meaning.cause
        == "the deployment was stopped by ada (before the first stage): the menu: empty"
    )
    assert "who" not in meaning.advice


@pytest.mark.parametrize(
    ("cause", "data"),
    [(ADA.cause, {}), ("", {"observation": {"checks": [to_json(ADA.record)]}})],
)
def test_history_and_the_page_show_who_stopped_it_and_why(cause, data):
    found = chronicle.build_execution_record(
        replace(FAILED, cause=cause), Position("Failed", data), 0
    )
    assert history.format_history_page([found]).endswith("\n  stopped by ada: the menu: empty")
    facts = chronicle.describe_record_fields(found)
    assert (facts["stopped by"], facts["reason"]) == ("ada", "the menu: empty")
