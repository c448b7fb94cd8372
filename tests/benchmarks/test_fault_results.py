"""Tests how the fault benchmark compares each rehearsal's result with the expected outcome.

A table row starts with the fault's name and its expected outcome. Checking a row returns what's
wrong with it, or an empty string.

A name is a rehearsal fault, optionally with ``@`` and the moment of injection. Each fault's
expected outcomes and cause are in ``quorumshift_rehearsal.faults.matrix``.
"""

from benchmarks import faults


def build_result(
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
        return faults.explain_problem(faults.build_row(name, found))

    assert judged("bad-image", build_result("RolledBack")) == ""
    assert "Deployed instead of RolledBack" in judged("bad-image", build_result("Deployed"))
    assert "0.4 s without quorum" in judged("bad-image", build_result("RolledBack", 0.4))
    assert "2 acknowledged writes" in judged("bad-image", build_result("RolledBack", lost=2))
    assert "broken" in judged("bad-image", None)  # the rehearsal produced no result
    assert judged("kill-blue-leader@after", build_result("Deployed")) == ""
    assert judged("kill-blue-leader@after", build_result("RolledBack")) == ""
    assert judged("kill-blue-leader@after", build_result("Failed")) != ""
    assert judged("degraded", build_result("Failed")) == ""


def test_wrong_version_wrong_cause_failed_requests_or_stale_reads_are_flagged() -> None:
    def judged(name: str, found: dict[str, object]) -> str:
        return faults.explain_problem(faults.build_row(name, found))

    assert "yet version 2 serves" in judged("stop", build_result("RolledBack", versionServed="2"))
    assert "yet version 1 serves" in judged(
        "lost-task", build_result("Deployed", versionServed="1")
    )
    assert "does not say: health" in judged("unhealthy-green", build_result("RolledBack"))
    assert judged("deploy-killed@handed-over", build_result("Failed", versionServed="2")) == ""
    # Five requests may fail when a task is killed, but none when leadership moves.
    assert judged("kill-green", build_result("Deployed", failed=5)) == ""
    assert "6 requests failed" in judged("kill-green", build_result("Deployed", failed=6))
    assert "1 requests failed" in judged("move-leader", build_result("Deployed", failed=1))
    assert judged(faults.MIGRATION, build_result("Deployed")) == ""
    lost = build_result("Deployed", losses=["stale reads: 3"])
    assert "stale reads: 3" in judged(faults.MIGRATION, lost)
    assert "instead of Deployed" in judged(faults.MIGRATION, build_result("Failed"))


def test_faults_and_expected_outcomes_depend_on_the_engine() -> None:
    names = faults.list_row_names()
    assert "hook-silent" not in names
    assert "hook-silent --engine ecs" in names
    assert faults.build_row("stack-update@during", None)[1] == "Deployed"
    assert faults.build_row("stack-update@during --engine ecs", None)[1] == "RolledBack"


def test_every_fault_has_an_expected_outcome() -> None:
    """Building a row raises an error for a fault whose outcome isn't listed."""
    assert [name for name in faults.list_row_names() if not faults.build_row(name, None)[1]] == []
