"""The baseline: nodes that join by themselves, and both ways to deploy side by side."""

from __future__ import annotations

import json
import signal
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from quorumshift.domain.cluster.observation import RaftRole
from quorumshift_rehearsal.membership_events import changes
from quorumshift_rehearsal.observer import MemberSeen, ObserverSnapshot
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


# What is told of it


def test_a_lost_quorum_is_news_once_and_so_is_its_return() -> None:
    good, bad = seen(answering=4, lost=0.0), seen(answering=3, lost=0.1)
    lost = changes(good, bad)
    assert lost == ["quorum lost: 3 of 6 voters responding (4 required)"]
    assert changes(bad, bad) == []
    assert changes(bad, seen(answering=4, lost=2.0)) == [
        "quorum restored: 4 of 6 voters responding (4 required)"
    ]


def test_a_cluster_that_was_just_founded_has_found_no_quorum_again() -> None:
    assert changes(seen(answering=3, lost=0.0), seen(answering=4, lost=0.0)) == []


def seen(answering: int, lost: float) -> ObserverSnapshot:
    members = tuple(
        MemberSeen(f"127.0.0.{at}", RaftRole.VOTER, is_leader=False, answering=at < answering)
        for at in range(6)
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


# Whole


@pytest.mark.slow
def test_the_baseline_loses_the_quorum() -> None:
    """The first arm alone. That the second keeps the quorum is what every other rehearsal shows."""
    run = subprocess.run([*ARM, "--rate", "50"], capture_output=True, text=True, check=False)
    assert run.stdout, run.stderr[-4000:]
    today: dict[str, Any] = json.loads(run.stdout)
    assert run.returncode == 0
    assert today["outcome"] == "Deployed", today  # CodeDeploy knows of no quorum
    assert today["quorum"]["lostSeconds"] > 5
    assert today["quorum"]["lostAtEnd"]
    assert today["requests"]["failed"] > today["writes"]["failed"] > 0
    assert today["writes"]["unreadable"] == today["writes"]["acknowledged"] > 0
    assert (today["hooks"], today["states"], today["apiCalls"]) == ([], [], 0)
    assert "(6 voters)" in run.stderr
    assert "quorum lost: 3 of 6 voters responding (4 required)" in run.stderr


@pytest.mark.slow
@pytest.mark.parametrize("number", [signal.SIGINT, signal.SIGKILL])
def test_nothing_is_left_of_an_arm(number: signal.Signals) -> None:
    with subprocess.Popen(
        [*COMMAND, "--rate", "20"], stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True
    ) as run:
        assert run.stderr is not None
        said = next(line for line in run.stderr if "starting the simulated AWS" in line)
        (arm,) = children(run.pid)
        started = until(lambda: set(children(arm)))
        run.send_signal(number)
        rest = run.stderr.read()  # until the last process that shares it has ended
        code = run.wait(20)
    assert code == (-number if number is signal.SIGKILL else 130), said + rest
    assert rest.count("interrupted; all of the rehearsal's processes were stopped") == (
        number is not signal.SIGKILL
    )
    until(lambda: not any(Path(f"/proc/{pid}").exists() for pid in (arm, *started)))


def children(parent: int) -> Iterator[int]:
    """The process ids of the direct children of ``parent``."""
    for stat in Path("/proc").glob("[0-9]*/stat"):
        try:
            fields = stat.read_text().rpartition(")")[2].split()
        except OSError:
            continue  # it has just ended
        if int(fields[1]) == parent:
            yield int(stat.parent.name)
