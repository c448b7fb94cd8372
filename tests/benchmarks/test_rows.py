"""The rows of faults and scenarios, and when they are wrong."""

from __future__ import annotations

from typing import Any

from benchmarks import between, faults, page


def test_a_spread_is_three_values() -> None:
    assert page.spread([3.0, 1.0, 2000.0]) == "1.0 / 3.0 / 2,000.0"
    assert page.spread([]) == "–"


def result(
    outcome: str, lost_seconds: float = 0.0, lost: int = 0, failed: int = 0, **others: object
) -> dict[str, object]:
    """Of a rehearsal, as far as the table reads it."""
    return {
        "outcome": outcome,
        "versionServed": "2" if outcome == "Deployed" else "1",
        "cause": "exit; tolerance is 0",
        "requests": {"failed": failed},
        "writes": {"lost": lost},
        "leader": {"lostSeconds": 1.25},
        "quorum": {"lostSeconds": lost_seconds},
        "losses": [],
        **others,
    }


def test_a_fault_is_wrong_when_its_end_its_quorum_or_its_writes_are() -> None:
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


def test_a_fault_is_wrong_when_another_version_serves_or_another_cause_is_told() -> None:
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


def test_each_engine_has_its_own_faults_and_ends() -> None:
    names = faults.all_names()
    assert ("hook-silent" in names, "hook-silent --engine ecs" in names) == (False, True)
    assert faults.read("stack-update@during", None)[1] == "Deployed"
    assert faults.read("stack-update@during --engine ecs", None)[1] == "RolledBack"


def test_every_fault_has_an_end_that_the_benchmark_compares() -> None:
    """One that nobody wrote down raises."""
    assert [name for name in faults.all_names() if not faults.read(name, None)[1]] == []


def scenario(
    name: str, stall: float = 50.0, left: float | None = 4.0, **others: object
) -> dict[str, Any]:
    """One run that reached every goal, but for what is said."""
    settled = {
        "writes": {"lost": 0, "longestStallMs": stall},
        "between": {
            "scenario": name,
            "voteLeftSeconds": left,
            "settledSeconds": 9.0,
            "longestStallMs": stall,
        },
    }
    return {**result("Settled"), **settled, **others}


def test_a_scenario_has_goals() -> None:
    def missed(*runs: dict[str, Any]) -> list[str]:
        return list(between.missed({run["between"]["scenario"]: [run] for run in runs}))

    assert missed(scenario("scale-in"), scenario("scale-out", left=None)) == []
    for late in (11.0, None):
        assert missed(scenario("spot-leader", left=late)) == [
            f"spot-leader, run 1: the vote left after {late} s"
        ]
    failed = {"failed": 5}
    assert missed(scenario("zone-lost", requests=failed)) == []
    assert missed(scenario("retirement", requests=failed)) == [
        "retirement, run 1: 5 requests failed"
    ]
    assert missed(scenario("saw-tooth", outcome="Failed", quorum={"lostSeconds": 2})) == [
        "saw-tooth, run 1: Failed instead of Settled",
        "saw-tooth, run 1: 2 s without quorum",
    ]
    runs = [scenario("scale-in"), scenario("scale-in", requests=failed)]
    assert list(between.missed({"scale-in": runs})) == ["scale-in, run 2: 5 requests failed"]


def test_a_leader_that_leaves_as_planned_delays_writes_less_than_one_that_is_killed() -> None:
    killed, quick = [scenario("zone-lost", 1500)], scenario("spot-leader", 150)
    slow = [scenario("spot-leader", stall) for stall in (90, 151, 152)]
    wrong = ["spot-leader: a write took 151 ms, 1500 ms in zone-lost"]
    assert list(between.missed({"spot-leader": slow, "zone-lost": killed})) == wrong
    assert list(between.missed({"spot-leader": [quick], "zone-lost": killed})) == []
    assert list(between.missed({"spot-leader": slow})) == []
