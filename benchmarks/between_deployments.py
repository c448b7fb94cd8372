"""Rehearses each scenario between deployments, and reports its outcome and its impact on clients.

Each run is a complete rehearsal at the scenario's own speed, and runs don't overlap. A vote has
*left* once the departing task is no longer a voter.
"""

import sys
from collections.abc import Iterator, Mapping, Sequence
from statistics import median
from typing import Any

from benchmarks import page
from benchmarks.rehearsals import rehearse
from quorumshift_rehearsal.between_deployments.scenarios import SCENARIOS, Trigger

HEAD = (
    "scenario",
    "settled",
    "writes a second",
    "requests failed",
    "writes lost",
    "without quorum, s",
    "longest stall of a write, ms",
    "until the vote had left, ms",
    "last vote left after, s",
    "expected end after, s",
)
MAX_IN_FLIGHT_FAILURES = 10
"""How many requests may fail because a zone's two tasks are killed while serving them."""
MAX_VOTE_MOVE_SECONDS = 10.0
"""The goal for the time from AWS's interruption notice until the task is no longer a voter."""
PLANNED, KILLED = "spot-leader", "zone-lost"
MAX_STALL_RATIO = 0.1
"""The goal for the write stall when the leader leaves as planned, divided by the stall when it is
killed. The medians are compared, because any other process on the machine can delay a single write.
"""
RUNS = {"scale-in": 20, PLANNED: 20, KILLED: 5}
"""Run counts for the scenarios that are repeated. Their goals apply to a write-only load."""
RATE = 200
"""Requests a second."""
HALF, ALL = 50, 100
"""The percentage of requests that are writes."""

Row = tuple[str, ...]
Result = Mapping[str, Any]


def measure(match: str, run_count: int | None, command: str) -> page.Section:
    """Rehearse each scenario whose name contains ``match``. ``run_count`` overrides ``RUNS``."""
    rows: dict[str, Row] = {}
    results_by_name: dict[str, list[Result]] = {name: [] for name in SCENARIOS if match in name}
    for name, results in results_by_name.items():
        runs = run_count or RUNS.get(name, 1)
        for number in range(1, runs + 1):
            results.append(_rehearse(name))
            summary = f"{', '.join(build_row(results[-1:]))} {results[-1]['cause']}"
            print(f"{number} of {runs}: {summary}", file=sys.stderr, flush=True)
        rows[name] = build_row(results)
    return page.Section(format_report(rows, command), tuple(find_missed_goals(results_by_name)))


def _rehearse(name: str) -> Result:
    load = "--rate", str(RATE), "--writes", str(_choose_write_percent(name))
    return rehearse("--service", "etcd", "--between", name, *load)


def _choose_write_percent(name: str) -> int:
    return ALL if name in RUNS else HALF


def format_report(rows: Mapping[str, Row], command: str) -> str:
    """Format a table with one row per scenario, in the order of ``SCENARIOS``."""
    ordered_rows = [rows[name] for name in SCENARIOS if name in rows]
    return f"{page.format_caption(command)}\n\n{page.format_table(HEAD, ordered_rows)}"


def build_row(results: Sequence[Result]) -> Row:
    """Summarize all runs of one scenario in the columns of ``HEAD``."""
    settled = sum(result["outcome"] == "Settled" for result in results)
    name = results[0]["between"]["scenario"]
    return (
        name,
        f"{settled} of {len(results)}",
        str(RATE * _choose_write_percent(name) // 100),
        str(sum(result["requests"]["failed"] for result in results)),
        str(sum(result["writes"]["lost"] for result in results)),
        f"{sum(result['quorum']['lostSeconds'] for result in results):g}",
        _format_values([result["writes"]["longestStallMs"] for result in results], 0),
        _format_values(_list_stalls_ms(results), 0),
        _format_values(_list_seconds(results, "voteLeftSeconds"), 1),
        _format_values(_list_seconds(results, "settledSeconds"), 1),
    )


def find_missed_goals(results_by_name: Mapping[str, Sequence[Result]]) -> Iterator[str]:
    """Yield a message for each missed goal, first per run and then across scenarios."""
    for name, results in results_by_name.items():
        for number, result in enumerate(results, 1):
            yield from (
                f"{name}, run {number}: {message}"
                for message in _find_missed_goals_in_run(name, result)
            )
    planned, killed = (_list_stalls_ms(results_by_name.get(name, ())) for name in (PLANNED, KILLED))
    if planned and killed and median(planned) > median(killed) * MAX_STALL_RATIO:
        yield f"{PLANNED}: a write took {median(planned):g} ms, {median(killed):g} ms in {KILLED}"


def _find_missed_goals_in_run(name: str, result: Result) -> Iterator[str]:
    if result["outcome"] != "Settled":
        yield f"{result['outcome']} instead of Settled"
    if SCENARIOS[name].loses_quorum:
        return
    if result["requests"]["failed"] > count_allowed_failures(name):
        yield f"{result['requests']['failed']} requests failed"
    if result["writes"]["lost"]:
        yield f"{result['writes']['lost']} acknowledged writes were lost"
    if result["quorum"]["lostSeconds"]:
        yield f"{result['quorum']['lostSeconds']} s without quorum"
    vote_left_seconds = result["between"]["voteLeftSeconds"]
    if name == PLANNED and (vote_left_seconds is None or vote_left_seconds > MAX_VOTE_MOVE_SECONDS):
        yield f"the vote left after {vote_left_seconds} s"


def count_allowed_failures(name: str) -> int:
    """Return how many requests may fail. Only requests in flight on a killed task may."""
    killing_triggers = (Trigger.LOSE_ZONE, Trigger.REBALANCE)
    return MAX_IN_FLIGHT_FAILURES if SCENARIOS[name].trigger in killing_triggers else 0


def _list_stalls_ms(results: Sequence[Result]) -> list[float]:
    """List each run's longest write between the trigger and a second after the last vote left."""
    return [result["between"]["longestStallMs"] for result in results]


def _list_seconds(results: Sequence[Result], key: str) -> list[float]:
    """List the duration under ``key`` for each run, skipping runs that never reached that point."""
    return [seconds for result in results if (seconds := result["between"][key]) is not None]


def _format_values(values: list[float], digits: int) -> str:
    """Format a single value as it is, and several as minimum / median / maximum."""
    return f"{values[0]:,.{digits}f}" if len(values) == 1 else page.format_spread(values, digits)
