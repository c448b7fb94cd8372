"""Runs the scenarios, and formats the results as Markdown tables."""

from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path

from benchmarks.comparison.scenarios import SCENARIOS, Scenario
from benchmarks.comparison.team import Approach, Team
from benchmarks.page import ROOT, Section, format_table

SIZES = (3, 5)
TOTALS_PAGE = ROOT / "docs/internals/performance.md"
START, END = "<!-- comparison: generated -->\n", "<!-- comparison: end -->\n"


@dataclass(frozen=True, slots=True)
class Result:
    """One scenario with one approach. Durations are in seconds, and ``Team`` explains the flags."""

    without_quorum: int
    degraded: int
    operator_acted: bool = False
    wrong_result: bool = False
    recovered: bool = True
    timeline: str = ""

    def cell(self) -> str:
        """Format the result for a table."""
        flags = {"O": self.operator_acted, "W": self.wrong_result, "stuck": not self.recovered}
        seconds = f"{self.without_quorum:,} / {self.degraded:,}"
        return " ".join([seconds, *(flag for flag, applies in flags.items() if applies)])

    def is_worse_than(self, other: Result) -> bool:
        """Compare the time without quorum first. If that's equal, any other disadvantage counts."""
        if self.without_quorum != other.without_quorum:
            return self.without_quorum > other.without_quorum
        return (
            self.degraded > other.degraded
            or self.operator_acted > other.operator_acted
            or self.wrong_result > other.wrong_result
        )


Results = dict[Scenario, dict[Approach, Result]]


def run(scenario: Scenario, approach: Approach, size: int) -> Result:
    """Simulate one scenario on a new cluster."""
    team = Team(approach, size)
    cluster = team.cluster

    def script() -> None:
        cluster.sleep(30)  # the guard's first periodic run sees a healthy cluster
        scenario.script(team, cluster)
        team.finish()

    cluster.simulate(script)
    return Result(
        round(cluster.seconds_without_quorum),
        round(cluster.seconds_degraded),
        team.operator_acted,
        team.wrong_result,
        team.recovered,
        cluster.timeline(),
    )


def select(match: str) -> list[Scenario]:
    """Return the scenario with this number, or those with this text in their titles."""
    if match.isdecimal():
        return [scenario for scenario in SCENARIOS if scenario.number == int(match)]
    return [scenario for scenario in SCENARIOS if match.lower() in scenario.title.lower()]


def measure(scenarios: Sequence[Scenario]) -> Section:
    """Run these scenarios with each approach and size. A single one also gets its timelines."""
    by_size: dict[int, Results] = {size: {} for size in SIZES}
    timelines, stuck = [], []
    for size, results in by_size.items():
        for scenario in scenarios:
            results[scenario] = {approach: run(scenario, approach, size) for approach in Approach}
            for approach, result in results[scenario].items():
                name = f"Scenario {scenario.number}, {approach}, {size} nodes"
                timelines.append(f"{name}\n{result.timeline}")
                if not result.recovered:
                    stuck.append(f"{name}: the cluster never became healthy on the wanted version")
    opening = timelines if len(scenarios) == 1 else [format_totals(by_size)]
    tables = [format_details(size, results) for size, results in by_size.items()]
    return Section("\n".join(opening + tables), tuple(stuck))


def format_totals(by_size: dict[int, Results]) -> str:
    """Format the sums over two years, with each scenario weighted by its frequency."""
    rows = []
    for size, results in by_size.items():
        for approach in Approach:
            runs = [(scenario.times, row[approach]) for scenario, row in results.items()]
            sums = (
                sum(times * result.without_quorum for times, result in runs) / 60,
                sum(times * result.degraded for times, result in runs) / 60,
                sum(times for times, result in runs if result.operator_acted),
                sum(times for times, result in runs if result.wrong_result),
            )
            rows.append([f"{approach}, {size} nodes", *(f"{value:,.1f}" for value in sums)])
    minutes = ("Minutes without quorum", "Minutes with a node down")
    return format_table(
        ("Two-year total", *minutes, "Operator interventions", "Wrong CI results"), rows
    )


def format_details(size: int, results: Results) -> str:
    """Format one row per scenario, with the guard in bold where another approach beats it."""
    rows = []
    for scenario, row in results.items():
        cells = {approach: result.cell() for approach, result in row.items()}
        if any(row[Approach.GUARD].is_worse_than(other) for other in row.values()):
            cells[Approach.GUARD] = f"**{cells[Approach.GUARD]}**"
        title = f"{scenario.number}. {scenario.title}"
        rows.append([title, f"{scenario.times:g}", *cells.values()])
    return format_table((f"Scenario, with {size} nodes", "Times in two years", *Approach), rows)


def publish(tables: str, page: Path = TOTALS_PAGE) -> None:
    """Write the first table, which has the totals, to the generated part of the page."""
    text = page.read_text(encoding="utf-8")
    if START not in text or END not in text:
        raise ValueError(f"{page} needs the lines {START.strip()} and {END.strip()}; restore them")
    totals = tables.partition("\n\n")[0]
    before, after = text.partition(START)[0], text.partition(END)[2]
    page.write_text(f"{before}{START}\n{totals}\n\n{END}{after}", encoding="utf-8")
