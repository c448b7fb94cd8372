"""Checks the Go example with ``go vet``, and deploys its binary in a rehearsal."""

from __future__ import annotations

import pytest

from tests.rehearsal.command_runner import rehearse
from tests.servers.examples.programs import HASHICORP, build_hashicorp, run_go

pytestmark = pytest.mark.slow


def test_the_example_passes_go_vet():
    """``run_go`` raises if the command fails."""
    run_go("vet")


def test_rehearsal_deploys_the_go_example_without_failed_requests_or_quorum_loss():
    """Version "2" is the new one. A rehearsal can't write to a user's own program, so it doesn't
    measure writes."""
    file = HASHICORP / "quorumshift.toml"
    code, result = rehearse("--config", str(file), "--command", build_hashicorp())
    assert (code, result["standIn"], result["versionServed"]) == (0, False, "2")
    assert (result["requests"]["failed"], result["quorum"]["lostSeconds"]) == (0, 0)
    assert (result["writes"]["measured"], result["quorum"]["measured"]) == (False, True)
