"""Tests how the fault benchmark compares each rehearsal's result with the expected outcome.

A table row starts with the fault's name and its expected outcome. Checking a row returns what's
wrong with it, or an empty string.
"""

from __future__ import annotations

from benchmarks import faults


def result(
    outcome: str, lost_seconds: float = 0.0, lost: int = 0, failed: int = 0, **others: object
) -> dict[str, object]:
    """Build the fields of a rehearsal's JSON result that the benchmark reads.

    ``lost_seconds`` is the time without quorum, ``lost`` counts writes, and ``failed`` counts
    requests. Version 1 is the old version, and 2 is the new one.
    """
    return {
        "outcome": outcome,
        "versionServed": "2" if outcome == "Deployed" else "1",
        "cause": "exit; tolerate 0 failures",
        "requests": {"failed": failed},
        "writes": {"lost": lost},
        "leader": {"lostSeconds": 1.25},
        "quorum": {"lostSeconds": lost_seconds},
        "losses": [],
        **others,
    }


def test_unexpected_outcome_lost_quorum_or_lost_writes_are_flagged() -> None:
    def judged(name: str, found: dict[str, object] | None) -> str:
        return faults.wrong(faults.read(name, found))

    assert judged("bad-image", result("RolledBack")) == ""
    assert "Deployed instead of RolledBack" in judged("bad-image", result("Deployed"))
    assert "0.4 s without quorum" in judged("bad-image", result("RolledBack", 0.4))
    assert "2 acknowledged writes" in judged("bad-image", result("RolledBack", lost=2))
    assert "broken" in judged("bad-image", None)
    assert judged("kill-blue-leader@after", result("Deployed")) == ""
    assert judged("kill-blue-leader@after", result("RolledBack")) == ""
    assert judged("kill-blue-leader@after", result("Failed")) != ""
    assert judged("degraded", result("Failed")) == ""


def test_wrong_version_wrong_cause_failed_requests_or_stale_reads_are_flagged() -> None:
    def judged(name: str, found: dict[str, object]) -> str:
        return faults.wrong(faults.read(name, found))

    assert "yet version 2 serves" in judged("stop", result("RolledBack", versionServed="2"))
    assert "yet version 1 serves" in judged("lost-task", result("Deployed", versionServed="1"))
    assert "does not say: health" in judged("unhealthy-green", result("RolledBack"))
    assert judged("deploy-killed@handed-over", result("Failed", versionServed="2")) == ""
    assert judged("kill-green", result("Deployed", failed=5)) == ""
    assert "6 requests failed" in judged("kill-green", result("Deployed", failed=6))
    assert "1 requests failed" in judged("move-leader", result("Deployed", failed=1))
    assert judged(faults.MIGRATION, result("Deployed")) == ""
    lost = result("Deployed", losses=["stale reads: 3"])
    assert "stale reads: 3" in judged(faults.MIGRATION, lost)
    assert "instead of Deployed" in judged(faults.MIGRATION, result("Failed"))


def test_faults_and_expected_outcomes_depend_on_the_engine() -> None:
    names = faults.all_names()
    assert "hook-silent" not in names
    assert "hook-silent --engine ecs" in names
    assert faults.read("stack-update@during", None)[1] == "Deployed"
    assert faults.read("stack-update@during --engine ecs", None)[1] == "RolledBack"


def test_every_fault_has_an_expected_outcome() -> None:
    """Building a row raises an error for a fault whose outcome isn't listed."""
    assert [name for name in faults.all_names() if not faults.read(name, None)[1]] == []
