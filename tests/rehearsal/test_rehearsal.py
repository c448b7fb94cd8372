"""Whole rehearsals through the command: each fault ends as documented, and nothing is left."""

from __future__ import annotations

import os
import signal
import subprocess
from pathlib import Path

import pytest

from quorumshift_rehearsal.samples import HTTP
from tests.rehearsal.command_runner import (
    COMMAND,
    _open_files,
    _processes_in,
    ended_as_documented,
    nothing_is_left_in,
    rehearse,
)
from tests.rehearsal.quick import quick

pytestmark = pytest.mark.slow


def test_a_rehearsal_ends_as_documented(tmp_path: Path) -> None:
    """Its schedule starts it, which deploys what serves; and its nodes are asked about their Raft
    as those of a team's own service are. The one without a fault is the stage of
    test_every_verb.py; the one with a lost task runs from the wheels (tests/wheels). A schedule
    that comes due while a deployment runs: the crash matrix's ``skip``, and the bench."""
    described = ("--config", str(quick(HTTP, tmp_path)), "--start", "schedule")
    code, result = rehearse("--fault", "handover-killed", *described)
    ended_as_documented("handover-killed", result, version="1")
    assert (code, result["initiator"]) == (0, "schedule")


@pytest.mark.parametrize("signal_number", [signal.SIGINT, signal.SIGKILL])
def test_nothing_is_left_behind(signal_number: signal.Signals, tmp_path: Path) -> None:
    """After SIGTERM: test_every_verb.py."""
    mark = f"QUORUMSHIFT_TEST_MARK={tmp_path.name}"
    environment = {**os.environ, **dict([mark.split("=")])}
    with subprocess.Popen(
        [*COMMAND, "--service", "etcd", "--rate", "20"],
        env=environment,
        stderr=subprocess.PIPE,
        stdout=subprocess.PIPE,
        text=True,
    ) as run:
        assert run.stderr is not None
        for line in run.stderr:
            if "ValidateRequest" in line:
                break  # everything is up and under load
        folder = next(
            Path(arg).parent for arg in _open_files(run.pid) if "quorumshift-rehearsal-" in arg
        )
        assert list(_processes_in(folder)), "the rehearsal had no processes to leave behind"
        run.send_signal(signal_number)
        run.stderr.read()
        code = run.wait(60)
    assert code == (-signal.SIGKILL if signal_number is signal.SIGKILL else 130)
    nothing_is_left_in(folder)
