"""The compiled example, deployed in a rehearsal as the binary that it is."""

from __future__ import annotations

from quorumshift_rehearsal.samples import ROOT
from tests.rehearsal.test_rehearsal import rehearse
from tests.servers.hashicorp.cluster import NODE


def test_it_is_bootstrapped_and_deployed():
    file = ROOT / "examples" / "http" / "hashicorp" / "quorumshift.toml"
    code, result = rehearse("--config", str(file), "--command", NODE)
    assert (code, result["standIn"], result["versionServed"]) == (0, False, "2")
    assert (result["requests"]["failed"], result["quorum"]["lostSeconds"]) == (0, 0)
    assert (result["writes"]["measured"], result["quorum"]["measured"]) == (False, True)
