"""Tests ``quorumshift rehearse`` end to end: the outcome after a fault, and process cleanup."""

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
    assert_expected_outcome_without_losses,
    assert_no_processes_remain,
    rehearse,
)
from tests.rehearsal.quick_config import write_quick_config

pytestmark = pytest.mark.slow


def test_scheduled_deployment_succeeds_although_its_handover_is_killed(tmp_path: Path) -> None:
    """The schedule redeploys the running version, 1. The nodes use the ``http`` dialect, like a
    team's own service.

    test_every_verb.py covers a rehearsal without a fault, and tests/wheels covers a lost task. The
    crash matrix's ``skip`` scenario and the benchmarks cover a schedule that fires during a
    deployment.
    """
    described = ("--config", str(write_quick_config(HTTP, tmp_path)), "--start", "schedule")
    code, result = rehearse("--fault", "handover-killed", *described)
    assert_expected_outcome_without_losses("handover-killed", result, version="1")
    assert (code, result["initiator"]) == (0, "schedule")


@pytest.mark.parametrize("signal_number", [signal.SIGINT, signal.SIGKILL])
def test_interrupted_or_killed_rehearsal_leaves_no_processes(
    signal_number: signal.Signals, tmp_path: Path
) -> None:
    """test_every_verb.py covers SIGTERM."""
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
    assert_no_processes_remain(folder)
