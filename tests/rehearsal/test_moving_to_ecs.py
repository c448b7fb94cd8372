"""Tests moving a service from CodeDeploy to the ``ecs`` engine under load."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path

import pytest

from quorumshift.config import load
from tests.rehearsal.blue_green_steps import found_by_doctor, while_nothing_runs
from tests.rehearsal.command_runner import ended_as_documented
from tests.rehearsal.stage import Stage, kept

pytestmark = [pytest.mark.slow, pytest.mark.timeout(1200)]


def test_move_from_codedeploy_to_ecs_loses_no_request_write_or_quorum(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    with kept(tmp_path, monkeypatch, capsys, "--engine", "codedeploy-to-ecs") as stage:
        ended_as_documented(None, stage.result)
        assert "controller: ECS" in stage.run(0, "doctor", "--all")[0]
        while_nothing_runs(stage)
        without_our_hooks_it_is_adopted(stage, tmp_path / "drafted.toml")


def without_our_hooks_it_is_adopted(stage: Stage, file: Path) -> None:
    """Remove quorumshift's hooks, and check that ``init`` adopts the resulting plain ECS blue/green
    service.

    Its deployments begin in the same way as the move. See tests/engines/ecs/test_takeover.py.
    """
    plain = {
        "strategy": "BLUE_GREEN",
        "bakeTimeInMinutes": 15,
        "lifecycleHooks": [],
        "alarms": {"alarmNames": [], "enable": False, "rollback": False},
    }
    stage.client("ecs").update_service(
        cluster="sample-cluster", service="sample", deploymentConfiguration=plain
    )
    stage = replace(stage, described=file)
    todo = stage.run(0, "init", "--from-service", "sample-cluster/sample")[1]
    assert todo.count("to do:") == 1
    assert "sample-deployment" in todo  # its stacks still exist
    assert load(file).adopted_from_ecs
    assert found_by_doctor(stage) == {"lifecycle hooks"}
