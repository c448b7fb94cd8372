"""The Go example, deployed in a rehearsal as the binary that it is."""

from __future__ import annotations

import pytest

from tests.rehearsal.command_runner import rehearse
from tests.servers.examples.programs import HASHICORP, build_hashicorp, run_go

pytestmark = pytest.mark.slow


def test_the_example_passes_go_vet():
    run_go("vet")


def test_it_is_bootstrapped_and_deployed():
    file = HASHICORP / "quorumshift.toml"
    code, result = rehearse("--config", str(file), "--command", build_hashicorp())
    assert (code, result["standIn"], result["versionServed"]) == (0, False, "2")
    assert (result["requests"]["failed"], result["quorum"]["lostSeconds"]) == (0, 0)
    assert (result["writes"]["measured"], result["quorum"]["measured"]) == (False, True)
