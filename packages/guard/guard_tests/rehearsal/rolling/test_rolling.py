"""Tests ``rehearse --engine rolling`` with real servers, templates and Lambda functions.

A rehearsal deploys version 2 over version 1. It exits with 0 if deployed, 3 if rolled back, and 1
if failed or held. ``--baseline`` adds a run without the guard.

``--deployed-by outside`` deploys as another tool would. ``--between`` rehearses an event between
deployments. Of the faults, ``bad-image`` exits at startup, ``late-crash`` and ``hang`` hit new
voters after a minute, ``twins`` runs two tasks for each node, and ``alarm`` fires the
``sample-errors`` alarm. The simulator logs ``ERROR`` for problems such as a call that IAM denied.
"""

import json
import re
import subprocess
import sys

import pytest

from quorumshift import starter
from quorumshift.cli.main import main
from quorumshift.config import load
from quorumshift_rehearsal.options import Options
from quorumshift_rehearsal.rolling.shapes import SHAPES
from tests.config.files import ROOT
from tests.rehearsal.command_runner import COMMAND

pytestmark = pytest.mark.extended

ROLLING = ["--engine", "rolling", "--service", "etcd", "--rate", "20"]
PER_NODE, OUTSIDE = "--shape service-per-node", "--deployed-by outside"
CRASHES = "twice during the bake|after it became a voter|new tasks stopped"
"""The launcher restarts etcd a few times before its task stops. A poll may see either first."""


def rehearse(arguments):
    run = subprocess.run([*COMMAND, *ROLLING, *arguments.split()], capture_output=True, text=True)
    assert run.stdout, run.stderr[-4000:]
    assert " ERROR " not in run.stderr, run.stderr[-4000:]  # such as a call that IAM denied
    return run.returncode, json.loads(run.stdout)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("arguments", "code", "version", "cause"),
    [
        pytest.param("", 0, "2", "", marks=pytest.mark.seam("rolling")),
        (f"{PER_NODE} --fault kill-blue-leader", 0, "2", ""),
        (f"{PER_NODE} --fault bad-image", 3, "1", "new tasks stopped"),
        (f"{PER_NODE} {OUTSIDE} --fault bad-image", 1, "1", "held"),
        (f"{OUTSIDE} --fault stop", 3, "1", "stopped"),
        ("--fault late-crash", 3, "1", CRASHES),
        (f"{PER_NODE} --fault hang", 3, "1", "(was|became) unhealthy|new tasks stopped"),
        (f"{PER_NODE} --fault twins", 1, "1", "a second task with the same member ID"),
        ("--fault alarm", 3, "1", "sample-errors"),
    ],
)
def test_deployment_ends_as_expected_under_each_fault_without_losses(
    arguments, code, version, cause
):
    exit_code, result = rehearse(arguments)
    assert (exit_code, result["versionServed"], result["losses"]) == (code, version, []), result
    assert re.search(cause, result["cause"])
    assert result["writes"]["acknowledged"] > 100
    # The default five-minute bake, at 60 times real speed.
    assert result["bake"] == {"seconds": 5, "configuredSeconds": 300}


@pytest.mark.slow
@pytest.mark.timeout(1500)
@pytest.mark.parametrize(
    "which", ["etcd one-service", "etcd service-per-node", "zookeeper service-per-node"]
)
def test_bad_image_pushed_to_the_running_tag_reaches_one_node_and_the_fix_reaches_all(which):
    command = [sys.executable, "-m", "guard_tests.rehearsal.rolling.moved_tag", *which.split()]
    process = subprocess.run(command, cwd=ROOT, capture_output=True, text=True)
    assert process.returncode == 0, process.stderr[-6000:]
    assert " ERROR " not in process.stderr, process.stderr[-6000:]


@pytest.mark.slow
@pytest.mark.timeout(1500)
@pytest.mark.parametrize("shape", SHAPES)
def test_task_retirement_with_a_bad_secret_is_held_after_one_node_until_fixed(shape):
    command = [sys.executable, "-m", "guard_tests.rehearsal.rolling.bad_secret", shape]
    process = subprocess.run(command, cwd=ROOT, stderr=subprocess.PIPE, text=True)
    assert process.returncode == 0, process.stderr[-6000:]
    assert " ERROR " not in process.stderr, process.stderr[-6000:]


@pytest.mark.slow
@pytest.mark.timeout(900)
def test_steps_printed_by_recover_restore_the_snapshot_after_all_volumes_are_lost():
    command = [sys.executable, "-m", "guard_tests.rehearsal.rolling.lost_volumes"]
    process = subprocess.run(command, cwd=ROOT, stderr=subprocess.PIPE, text=True)
    print(process.stderr)
    assert process.returncode == 0, process.stderr[-6000:]
    assert process.stderr.index("the guard works again") > process.stderr.rindex("quorum restored")
    assert " ERROR " not in process.stderr, process.stderr[-6000:]


@pytest.mark.slow
def test_updating_all_services_at_once_loses_the_quorum_only_without_the_guard():
    code, both = rehearse(f"{PER_NODE} {OUTSIDE} --baseline")
    assert (code, [result["outcome"] for result in both.values()]) == (0, ["Deployed", "Deployed"])
    assert both["baseline"]["quorum"]["lostSeconds"] > 0
    assert both["quorumshift"]["quorum"]["lostSeconds"] == 0
    assert [result["writes"]["lost"] for result in both.values()] == [0, 0]  # the volumes stay


@pytest.mark.slow
@pytest.mark.timeout(900)
@pytest.mark.parametrize("arguments", ["--baseline", "--service zookeeper"])
def test_fix_is_deployed_while_a_majority_of_nodes_is_hung(arguments):
    code, found = rehearse(f"{PER_NODE} {OUTSIDE} --fault hung-majority {arguments}")
    for result in found.values() if "baseline" in found else [found]:
        assert (code, result["outcome"], result["versionServed"]) == (0, "Deployed", "2"), result
        assert result["writes"]["lost"] == 0
        assert result["quorum"]["lostSeconds"] > 0
        assert result["writes"]["acknowledged"] > 10


@pytest.mark.slow
@pytest.mark.parametrize(
    "arguments",
    [
        "--between retirement-of-all",
        "--between draining",
        f"--between draining {PER_NODE} --ec2 bridge",
        "--between retirement-of-all --service zookeeper",
        f"--between retirement-of-all --service zookeeper {PER_NODE}",
        "--between draining --service zookeeper",
        f"--between draining --service zookeeper {PER_NODE} --ec2 host",
    ],
)
def test_task_retirement_and_instance_draining_lose_no_write_or_quorum(arguments):
    exit_code, result = rehearse(arguments)
    assert (exit_code, result["outcome"], result["losses"]) == (0, "Settled", []), result
    assert (result["quorum"]["lostSeconds"], result["writes"]["lost"]) == (0, 0)


@pytest.mark.slow
@pytest.mark.parametrize("scenario", ["retirement-of-all", "draining --ec2 host"])
def test_retirement_and_draining_lose_the_quorum_only_without_the_guard(scenario):
    code, both = rehearse(f"{PER_NODE} --between {scenario} --baseline")
    lost = [result["quorum"]["lostSeconds"] > 0 for result in both.values()]
    assert (code, lost) == (0, [True, False]), both


@pytest.mark.parametrize(
    ("arguments", "said"),
    [
        ("--fault hook-crash", "--fault hook-crash does not apply to a rolling deployment"),
        (
            f"{PER_NODE} --fault scale-out",
            "does not apply to a rolling deployment with one service per",
        ),
        ("--fault twins", "does not apply to a rolling deployment with a single service;"),
        ("--fault late-crash --engine ecs", "requires --engine rolling"),
        ("--fault hang --start schedule", "can't be combined with --start schedule"),
        ("--fault stop@30%", "the timing must be @before, @during, or a step"),
        ("--between replace", "only --between scenarios are retirement-of-all and draining"),
        ("--ec2 host", "requires --shape service-per-node"),
        ("--ec2 awsvpc --between retirement-of-all", "applies only to Fargate"),
        ("--engine ecs --between draining", "require --engine rolling"),
        ("--service snaketron", "the snaketron sample doesn't support"),
        (f"{PER_NODE} --service http", "the http sample doesn't support"),
        (f"{PER_NODE} --engine ecs", "require --engine rolling"),
        (f"{OUTSIDE} --engine ecs --baseline", "require --engine rolling"),
        (f"{OUTSIDE} --build", "can't be combined with --between, --build or --start"),
    ],
)
def test_incompatible_options_are_rejected_with_the_reason(arguments, said, capsys):
    assert main(["rehearse", *ROLLING, *arguments.split()]) == 2
    assert said in " ".join(capsys.readouterr().err.split())


def write_init_config(folder, *keys):
    """The configuration that ``init --server etcd --engine rolling`` writes, with more keys."""
    assert main(["init", "--name", "orders", "--server", "etcd", "--engine", "rolling"]) == 0
    file = folder / starter.CONFIGURATION
    file.write_text("\n".join([file.read_text(), *keys]))
    return file


@pytest.mark.parametrize(
    ("configured", "speed", "rehearsed"),
    [(300, 1, 300), (300, 20, 15), (300, 120, 5), (7200, 60, 120), (2, 60, 2), (0, 60, 0)],
)
def test_the_bake_is_shortened_by_the_speed_to_no_less_than_five_seconds(
    configured, speed, rehearsed, tmp_path, monkeypatch
):
    monkeypatch.chdir(tmp_path)
    file = write_init_config(tmp_path, f"node_bake_seconds = {configured}")
    overrides = Options(3, 20, 50, speed, None, file).overrides
    assert load(file, overrides).deployment.node_bake_seconds == rehearsed


@pytest.mark.parametrize("engine", ["codedeploy", "ecs"])
def test_a_rolling_file_can_be_rehearsed_with_another_engine(engine, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    file = write_init_config(tmp_path, "node_bake_seconds = 60", "node_minutes = 20")
    (tmp_path / "copy").mkdir()
    copy = Options(3, 20, 50, 60, None, file, engine=engine).write_effective_config(
        tmp_path / "copy"
    )
    assert load(copy).deployment.engine == engine
