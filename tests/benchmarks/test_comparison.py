"""Tests the benchmark that compares plain ECS, two deployment scripts and the guard.

Both scripts update one service at a time, and the careful script also watches a canary. A result
such as ``Result(0, 180)``, or ``0 / 180`` in a table, means 0 seconds without quorum and 180
seconds degraded. ``O`` means that an operator had to act.
"""

import pytest

from benchmarks.comparison import report
from benchmarks.comparison.cluster import NEVER_JOINS
from benchmarks.comparison.report import Result
from benchmarks.comparison.scenarios import SCENARIOS, Scenario
from benchmarks.comparison.team import Approach, Team
from quorumshift import starter
from quorumshift.config import load
from quorumshift.config.settings import Settings

PLAIN, SERIAL, CAREFUL, GUARD = Approach
RESTART_SECONDS = 62
"""ECS reacts in 2 seconds, and a task starts in 60."""


def run_scenario(match, approach, size=3):
    """Run the scenario whose number or title matches, on a cluster of ``size`` nodes."""
    (scenario,) = report.select(match)
    return report.run(scenario, approach, size)


@pytest.mark.parametrize(
    ("approach", "size", "expected"),
    [
        (PLAIN, 3, (RESTART_SECONDS, RESTART_SECONDS)),
        (SERIAL, 3, (0, 3 * RESTART_SECONDS)),
        (SERIAL, 5, (0, 5 * RESTART_SECONDS)),
    ],
)
def test_a_good_image_costs_one_restart_per_node(approach, size, expected):
    """Scenario 1 deploys a good image. Plain ECS restarts all nodes at once."""
    result = run_scenario("1", approach, size)
    assert (result.without_quorum, result.degraded) == expected


@pytest.mark.parametrize(("approach", "wrong_result"), [(PLAIN, True), (SERIAL, False)])
def test_the_circuit_breaker_rolls_back_a_missing_image(approach, wrong_result):
    """``wrong_result`` means that the CI job passed although the version was broken."""
    result = run_scenario("can't be pulled", approach)
    assert not result.operator_acted
    assert result.wrong_result == wrong_result
    assert result.recovered


@pytest.mark.parametrize("scenario", ["never joins", "crashes after 2 min"])
def test_the_careful_script_rolls_back_a_failed_canary(scenario):
    assert run_scenario(scenario, SERIAL).without_quorum > 0
    result = run_scenario(scenario, CAREFUL)
    assert (result.without_quorum, result.operator_acted, result.wrong_result) == (0, False, False)


def test_the_careful_script_does_not_delay_a_hotfix_during_an_outage():
    assert (
        run_scenario("All nodes hang", CAREFUL).cell()
        == run_scenario("All nodes hang", SERIAL).cell()
    )


@pytest.mark.extended
def test_the_guarded_pipeline_gets_its_exit_code_from_wait():
    result = run_scenario("crashes after 2 min", GUARD)
    assert "CI job 1 exited with 3" in result.timeline  # rolled back
    assert (result.without_quorum, result.wrong_result, result.recovered) == (0, False, True)


def test_a_cluster_that_never_recovers_is_reported():
    def script(team, cluster):
        team.deploy(cluster.new_image(NEVER_JOINS))

    assert report.run(Scenario(0, "No fix", 1, script), PLAIN, 3).cell().endswith("stuck")


def test_the_guard_has_the_settings_that_init_writes(tmp_path):
    file = tmp_path / "quorumshift.toml"
    file.write_bytes(starter.build_files("etcd", "sample", "rolling")[file.name])
    drafted, used = Settings.unprovisioned(load(file)), Team(GUARD, 3).cluster.world.settings
    timing = ("node_bake_seconds", "node_minutes", "poll_seconds", "deadline_minutes")
    for name in ("policy", "roll_back_others", "replace_due_nodes", *timing):
        assert getattr(used, name) == getattr(drafted, name), name


def test_the_tables_weight_scenarios_and_highlight_where_the_guard_loses():
    """The scenarios happen 10 and 0.5 times. The totals are in minutes."""
    others = {PLAIN: Result(60, 60), SERIAL: Result(0, 180), CAREFUL: Result(0, 190)}
    results = {
        Scenario(1, "Common", 10, print): {**others, GUARD: Result(0, 180)},
        Scenario(2, "Rare", 0.5, print): {**others, GUARD: Result(120, 120, operator_acted=True)},
    }
    # Minutes without quorum, minutes degraded, operator actions, and wrong CI results.
    assert "| Guard, 3 nodes | 1.0 | 31.0 | 0.5 | 0.0 |" in report.format_totals({3: results})
    assert report.format_details(3, results).splitlines()[2:] == [
        "| 1. Common | 10 | 60 / 60 | 0 / 180 | 0 / 190 | 0 / 180 |",
        "| 2. Rare | 0.5 | 60 / 60 | 0 / 180 | 0 / 190 | **120 / 120 O** |",
    ]


def test_publishing_replaces_only_the_generated_part(tmp_path):
    page = tmp_path / "totals.md"
    page.write_text(f"before\n{report.START}old\n{report.END}after\n")
    report.publish("sums\n\nthree\n\nfive\n", page)
    assert page.read_text() == f"before\n{report.START}\nsums\n\n{report.END}after\n"


@pytest.mark.extended
def test_published_results_are_current_for_the_approaches_without_a_guard():
    page = report.TOTALS_PAGE.read_text(encoding="utf-8")
    results = {
        scenario: {
            **{
                approach: report.run(scenario, approach, 3) for approach in (PLAIN, SERIAL, CAREFUL)
            },
            GUARD: Result(0, 0),  # too slow to simulate here
        }
        for scenario in SCENARIOS
    }
    *rows, _guard_row = report.format_totals({3: results}).splitlines()
    for row in rows:
        assert row in page, "run make bench ARGS='--only comparison --publish'"
