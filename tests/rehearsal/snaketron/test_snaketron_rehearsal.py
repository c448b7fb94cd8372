"""Tests full blue/green rehearsals of the SnakeTron game server, with connected players and
database migrations."""

import json
import subprocess
import sys
from pathlib import Path
from typing import Any

import pytest

from quorumshift_rehearsal.samples import SNAKETRON
from tests.rehearsal.quick_config import write_quick_config

pytestmark = pytest.mark.slow

COMMAND = [sys.executable, "-m", "quorumshift.cli.main", "rehearse", "--output", "json"]


def rehearse(*arguments: str) -> tuple[int, dict[str, Any]]:
    run = subprocess.run(
        [*COMMAND, "--rate", "20", "--players", "30", *arguments],
        capture_output=True,
        text=True,
        check=False,
    )
    assert run.stdout, run.stderr[-4000:]
    result = json.loads(run.stdout)
    assert result["writes"]["lost"] == 0, result
    assert result["players"]["commandsLost"] == 0, result
    assert result["players"]["commandsAcknowledged"] > 0
    return run.returncode, result


def test_players_move_to_green_with_at_most_a_second_disconnected(tmp_path: Path) -> None:
    code, result = rehearse("--config", str(write_quick_config(SNAKETRON, tmp_path)))
    assert (code, result["outcome"], result["versionServed"]) == (0, "Deployed", "2"), result
    assert result["requests"]["failed"] == 0
    assert result["quorum"]["lostSeconds"] == 0
    players = result["players"]
    assert players["longestGapSeconds"] <= 1.0, players
    assert players["reconnects"] > players["broken"]  # some were graceful, at the server's request
    first, last = players["timeline"][1], players["timeline"][-1]
    assert set(first["versions"]) == {"1"}
    assert set(last["versions"]) == {"2"}


def test_server_with_the_legacy_grpc_api_is_refused_before_a_deployment_is_created() -> None:
    code, result = rehearse("--contract", "legacy")
    assert (code, result["outcome"], result["versionServed"]) == (4, "Failed", "1"), result
    assert "CreateDeployment" not in result["states"]
    # The error names the calls that the legacy API lacks.
    for word in ("RequestRemoval", "RequestLeadershipTransfer", "docs/servers/snaketron.md"):
        assert word in result["cause"], result["cause"]
    assert result["requests"]["failed"] == 0
    assert result["quorum"]["lostSeconds"] == 0


def test_stop_during_the_handover_rolls_back_and_returns_players_to_blue(tmp_path: Path) -> None:
    described = ("--config", str(write_quick_config(SNAKETRON, tmp_path)))
    # An operator stops the deployment at the second promotion of a green node.
    code, result = rehearse("--fault", "stop@promote-2", *described)
    assert (code, result["outcome"], result["versionServed"]) == (3, "RolledBack", "1"), result
    assert result["quorum"]["lostSeconds"] == 0
    assert result["players"]["longestGapSeconds"] <= 1.0


def test_brief_voter_stall_during_the_traffic_shift_causes_no_rollback() -> None:
    """A follower is suspended for six seconds, which is less than a poll interval on real AWS."""
    command = [sys.executable, "-m", "tests.rehearsal.snaketron.late_voter"]
    result = json.loads(subprocess.check_output(command))
    assert (result["outcome"], result["requests"]["failed"]) == ("Deployed", 0), result["cause"]
    assert result["writes"]["longestStallMs"] > 4000  # clients did notice the stall


def rehearse_migration(folder, statement, *arguments):
    script = Path(__file__).with_name("migrate.py")
    command = json.dumps([sys.executable, str(script), statement, str(folder / "report")])
    step = f'\n[[checks]]\nname = "migrate"\nwhen = "pre-deploy"\ncommand = {command}\n'
    file = write_quick_config(SNAKETRON, folder)
    file.write_text(file.read_text() + step)
    return rehearse("--config", str(file), "--run-pre-deploy", *arguments)


def test_a_command_step_migrates_postgresql_once_before_green_starts(tmp_path):
    code, result = rehearse_migration(tmp_path, "ALTER TABLE servers ADD COLUMN season integer")
    assert code == 0, result["cause"]
    assert result["versionServed"] == "2"
    assert result["quorum"]["lostSeconds"] == 0
    (report,) = map(json.loads, (tmp_path / "report").read_text().splitlines())
    assert "season" in report["columns"]
    assert report["servers"] == 3  # every node adds a row when it starts
    assert report["task"]["Family"] == "pre-deploy-snaketron-prod-server"


def test_a_failed_migration_deploys_nothing_and_shows_the_databases_error(tmp_path):
    statement = "ALTER TABLE seasons ADD COLUMN name text"
    code, result = rehearse_migration(tmp_path, statement, "--engine", "ecs")
    assert code == 4, result["cause"]
    assert result["versionServed"] == "1"
    assert "CreateDeployment" not in result["states"]
    assert 'pre-deploy step "migrate" exited with code 1' in result["cause"]
    assert 'relation "seasons" does not exist' in result["cause"]
