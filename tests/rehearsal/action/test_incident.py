"""The GitHub action deploys real etcd under load: during an incident, and after a push.

The scenarios are in ``incident.py``. ``fix`` deploys version 2 and a migration while the
``orders-errors`` alarm is firing, with ``ignore-firing-alarms``. ``second-alarm`` also fires
``orders-latency`` once a green node votes. ``hung-node`` suspends an old follower, and deploys with
``allow-degraded``. ``push`` uses the repository's own workflow and ``quorumshift.toml``.
"""

import json
import subprocess
import sys

import pytest

from tests.rehearsal.action.action_runner import ROOT

pytestmark = pytest.mark.slow

ENGINES = pytest.mark.parametrize("engine", ["codedeploy", "ecs"])


def rehearse(scenario, engine, folder):
    """Return the outcome, the serving version and the action's exit code; and the whole result."""
    command = [
        sys.executable,
        "-m",
        "tests.rehearsal.action.incident",
        scenario,
        engine,
        str(folder),
    ]
    run = subprocess.run(command, capture_output=True, text=True, check=False, cwd=ROOT)
    assert run.returncode == 0, run.stderr[-4000:]
    print(run.stdout)
    result = json.loads(run.stdout)
    assert result["writes"]["acknowledged"] > 0
    assert (result["writes"]["lost"], result["writes"]["unreadable"]) == (0, 0)
    assert result["quorum"]["lostSeconds"] == 0
    code = int((folder / "exit-code").read_text())
    return (result["outcome"], result["versionServed"], code), result


def assert_migrated_once_before_any_new_task(folder):
    (call,) = map(json.loads, (folder / "migrations").read_text().splitlines())
    assert (call["tasks"], call["versions"]) == (3, 1)  # only the three old tasks existed
    assert call["taskDefinition"] != call["previousTaskDefinition"]
    assert "pre-deploy step migrate: pass. applied 1 migration" in (folder / "log").read_text()


@ENGINES
def test_the_fix_is_deployed_while_its_alarm_fires(engine, tmp_path):
    ending, _ = rehearse("fix", engine, tmp_path)
    assert ending == ("Deployed", "2", 0)
    assert_migrated_once_before_any_new_task(tmp_path)
    assert "ignored: orders-errors" in (tmp_path / "summary").read_text()


@ENGINES
def test_the_fix_is_deployed_while_an_old_node_is_hung(engine, tmp_path):
    ending, _ = rehearse("hung-node", engine, tmp_path)
    assert ending == ("Deployed", "2", 0)
    # ECS creates a service with a blue/green deployment, which already swaps the target groups.
    old_group = "green" if engine == "ecs" else "blue"
    assert f"sample-{old_group}-unhealthy-hosts" in (tmp_path / "summary").read_text()


@ENGINES
def test_a_different_alarm_rolls_the_fix_back(engine, tmp_path):
    ending, result = rehearse("second-alarm", engine, tmp_path)
    assert ending == ("RolledBack", "1", 3)
    assert result["cause"].startswith("an alarm fired: orders-latency")
    assert "orders-errors" not in result["cause"]
    assert_migrated_once_before_any_new_task(tmp_path)


def test_a_push_to_release_deploys_the_root_configuration(tmp_path):
    ending, result = rehearse("push", "codedeploy", tmp_path)
    assert ending == ("Deployed", "2", 0)
    assert "StartBuild" in result["states"]
