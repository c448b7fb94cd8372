"""Tests ``rehearse --baseline``, which compares deployments without and with quorumshift.

Each of the two runs is a subprocess, called an *arm*. In the baseline arm, new nodes join the
cluster on their own.
"""

import json
import signal
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from quorumshift.domain.cluster.observation import RaftRole
from quorumshift_rehearsal.membership_events import describe_cluster_changes
from quorumshift_rehearsal.observer import ObservedMember, ObserverSnapshot
from quorumshift_rehearsal.samples import ETCD
from tests.rehearsal.fleet import until

COMMAND = [sys.executable, "-m", "quorumshift.cli.main", "rehearse", "--baseline"]
COMMAND += ["--service", "etcd"]
ARM = [
    sys.executable,
    "-m",
    "quorumshift_rehearsal.command.arms",
    "baseline",
    "--config",
    str(ETCD.configuration),
]


# Quorum messages


def test_quorum_loss_and_recovery_are_each_reported_once() -> None:
    good, bad = make_snapshot(answering=4, lost=0.0), make_snapshot(answering=3, lost=0.1)
    lost = describe_cluster_changes(good, bad)
    assert lost == ["quorum lost: 3 of 6 voters responding (4 required)"]
    assert describe_cluster_changes(bad, bad) == []
    assert describe_cluster_changes(bad, make_snapshot(answering=4, lost=2.0)) == [
        "quorum restored: 4 of 6 voters responding (4 required)"
    ]


def test_first_quorum_of_a_new_cluster_is_not_reported_as_restored() -> None:
    assert (
        describe_cluster_changes(
            make_snapshot(answering=3, lost=0.0), make_snapshot(answering=4, lost=0.0)
        )
        == []
    )


def make_snapshot(answering: int, lost: float) -> ObserverSnapshot:
    """Return a snapshot of six voters, of which ``answering`` respond, after ``lost`` seconds
    without a quorum."""
    members = tuple(
        ObservedMember(
            f"127.0.0.{index}", RaftRole.VOTER, is_leader=False, answering=index < answering
        )
        for index in range(6)
    )
    return ObserverSnapshot(
        at=1.0,
        members=members,
        term=2,
        leader=None,
        has_quorum=answering >= 4,
        quorum_lost_seconds=lost,
        leader_changes=0,
        longest_gap_seconds=0.0,
    )


# Full rehearsals


@pytest.mark.slow
def test_the_baseline_loses_the_quorum() -> None:
    """Runs only the arm without quorumshift. Every other rehearsal covers the arm with it."""
    run = subprocess.run([*ARM, "--rate", "50"], capture_output=True, text=True, check=False)
    assert run.stdout, run.stderr[-4000:]
    result: dict[str, Any] = json.loads(run.stdout)
    assert run.returncode == 0
    assert result["outcome"] == "Deployed", result  # CodeDeploy knows of no quorum
    assert result["quorum"]["lostSeconds"] > 5
    assert result["quorum"]["lostAtEnd"]
    assert result["requests"]["failed"] > result["writes"]["failed"] > 0
    assert result["writes"]["unreadable"] == result["writes"]["acknowledged"] > 0
    # None of quorumshift's hooks, state machines or Lambda functions ran.
    assert (result["hooks"], result["states"], result["apiCalls"]) == ([], [], 0)
    assert "(6 voters)" in run.stderr  # three old nodes and three new ones
    assert "quorum lost: 3 of 6 voters responding (4 required)" in run.stderr


@pytest.mark.slow
@pytest.mark.parametrize("number", [signal.SIGINT, signal.SIGKILL])
def test_interrupted_or_killed_baseline_leaves_no_processes(number: signal.Signals) -> None:
    with subprocess.Popen(
        [*COMMAND, "--rate", "20"], stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True
    ) as run:
        assert run.stderr is not None
        said = next(line for line in run.stderr if "starting the simulated AWS" in line)
        (arm,) = list_child_pids(run.pid)
        started = until(lambda: set(list_child_pids(arm)))
        run.send_signal(number)
        rest = run.stderr.read()  # until the last process that shares it has ended
        code = run.wait(20)
    assert code == (-number if number is signal.SIGKILL else 130), said + rest
    assert rest.count("interrupted; all of the rehearsal's processes were stopped") == (
        number is not signal.SIGKILL
    )
    until(lambda: not any(Path(f"/proc/{pid}").exists() for pid in (arm, *started)))


def list_child_pids(parent: int) -> Iterator[int]:
    for stat in Path("/proc").glob("[0-9]*/stat"):
        try:
            fields = stat.read_text().rpartition(")")[2].split()
        except OSError:
            continue  # it has just ended
        if int(fields[1]) == parent:
            yield int(stat.parent.name)
