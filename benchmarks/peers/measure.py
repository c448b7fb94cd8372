"""Both engines at the same time. A process can hold only one stage."""

from __future__ import annotations

import multiprocessing
import tempfile
from concurrent.futures import ProcessPoolExecutor
from pathlib import Path

from benchmarks.page import Section
from benchmarks.peers.course import run
from benchmarks.peers.report import report
from benchmarks.peers.tools import fetch_action
from quorumshift_rehearsal import CODEDEPLOY, ECS


def beside_the_peers(runs: int, action_from: str, command: str) -> Section:
    """``action_from``: a git repository that has the public action."""
    with (
        tempfile.TemporaryDirectory() as one,
        tempfile.TemporaryDirectory() as other,
        ProcessPoolExecutor(2, multiprocessing.get_context("spawn")) as pool,
    ):
        no_action = fetch_action(action_from, Path(one))
        codedeploy = pool.submit(run, CODEDEPLOY, runs, Path(one))
        ecs = pool.submit(run, ECS, runs, Path(other))
        return report(codedeploy.result(), ecs.result(), no_action, command)
