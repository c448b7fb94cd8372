"""Tests moving a service from CodeDeploy to the ``ecs`` engine under load.

``stage.run(0, ...)`` runs a command, asserts exit code 0, and returns stdout and stderr.
"""

from dataclasses import replace
from pathlib import Path

import pytest

from quorumshift.config import load
from tests.rehearsal.command_runner import assert_expected_outcome_without_losses
from tests.rehearsal.commands.blue_green_steps import list_failed_doctor_checks, while_nothing_runs
from tests.rehearsal.commands.stage import Stage, start_stage

pytestmark = [pytest.mark.slow, pytest.mark.timeout(1200)]


def test_move_from_codedeploy_to_ecs_loses_no_request_write_or_quorum(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    with start_stage(tmp_path, monkeypatch, capsys, "--engine", "codedeploy-to-ecs") as stage:
        assert_expected_outcome_without_losses(None, stage.result)
        assert "controller: ECS" in stage.run(0, "doctor", "--all")[0]
        while_nothing_runs(stage)  # checks doctor, status, verify, recover and plan
        check_adoption_without_hooks(stage, tmp_path / "drafted.toml")


def check_adoption_without_hooks(stage: Stage, file: Path) -> None:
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
    # The nodes have no volumes, so the draft turns on snapshots, which those stacks lack.
    assert load(file).raft.snapshot_days
    snapshots = {"deployed stacks", "bucket for snapshots"}
    assert list_failed_doctor_checks(stage) == {"lifecycle hooks", *snapshots}
