"""Every scenario between deployments: its end, and what users noticed of it.

Each run is a whole rehearsal at the scenario's own speed, one after another.
"""

from __future__ import annotations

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
IN_FLIGHT = 10
"""Requests that may break with a zone's two tasks, which die while they serve them."""
LONGEST_MOVE = 10.0
"""Seconds from AWS's notice to the vote that leaves."""
PLANNED, KILLED = "spot-leader", "zone-lost"
LONGEST_SHARE = 0.1
"""The stall of a write when the leader leaves as planned, of that when it is killed. The medians
are compared, because any other process on the machine can delay a single write."""
RUNS = {"scale-in": 20, PLANNED: 20, KILLED: 5}
"""How often a scenario is rehearsed, if not once. These have goals under a load of writes only."""
RATE = 200
"""Requests a second."""
HALF, ALL = 50, 100
"""Percent of them that write."""

Row = tuple[str, ...]
Result = Mapping[str, Any]


def measure(match: str, wanted: int | None, command: str) -> page.Section:
    """Rehearse all scenarios whose names hold ``match``, as often as ``wanted`` or as ``RUNS``
    says."""
    rows: dict[str, Row] = {}
    seen: dict[str, list[Result]] = {name: [] for name in SCENARIOS if match in name}
    for name, results in seen.items():
        runs = wanted or RUNS.get(name, 1)
        for number in range(1, runs + 1):
            results.append(_rehearse(name))
            said = f"{', '.join(read(results[-1:]))} {results[-1]['cause']}"
            print(f"{number} of {runs}: {said}", file=sys.stderr, flush=True)
        rows[name] = read(results)
    return page.Section(text(rows, command), tuple(missed(seen)))


def _rehearse(name: str) -> Result:
    load = "--rate", str(RATE), "--writes", str(_writes(name))
    return rehearse("--service", "etcd", "--between", name, *load)


def _writes(name: str) -> int:
    return ALL if name in RUNS else HALF


def text(rows: Mapping[str, Row], command: str) -> str:
    """The section: a row a scenario, in the order of their table."""
    there = [rows[name] for name in SCENARIOS if name in rows]
    return f"{page.measured_by(command)}\n\n{page.table(HEAD, there)}"


def read(results: Sequence[Result]) -> Row:
    """The row of a scenario's runs."""
    settled = sum(one["outcome"] == "Settled" for one in results)
    name = results[0]["between"]["scenario"]
    return (
        name,
        f"{settled} of {len(results)}",
        str(RATE * _writes(name) // 100),
        str(sum(one["requests"]["failed"] for one in results)),
        str(sum(one["writes"]["lost"] for one in results)),
        f"{sum(one['quorum']['lostSeconds'] for one in results):g}",
        _spread([one["writes"]["longestStallMs"] for one in results], 0),
        _spread(_stalls(results), 0),
        _spread(_seconds(results, "voteLeftSeconds"), 1),
        _spread(_seconds(results, "settledSeconds"), 1),
    )


def missed(seen: Mapping[str, Sequence[Result]]) -> Iterator[str]:
    """The goals that were not reached."""
    for name, results in seen.items():
        for number, one in enumerate(results, 1):
            yield from (f"{name}, run {number}: {said}" for said in _missed(name, one))
    planned, killed = (_stalls(seen.get(name, ())) for name in (PLANNED, KILLED))
    if planned and killed and median(planned) > median(killed) * LONGEST_SHARE:
        yield f"{PLANNED}: a write took {median(planned):g} ms, {median(killed):g} ms in {KILLED}"


def _missed(name: str, one: Result) -> Iterator[str]:
    if one["outcome"] != "Settled":
        yield f"{one['outcome']} instead of Settled"
    if SCENARIOS[name].loses_quorum:
        return
    if one["requests"]["failed"] > may_fail(name):
        yield f"{one['requests']['failed']} requests failed"
    if one["writes"]["lost"]:
        yield f"{one['writes']['lost']} acknowledged writes were lost"
    if one["quorum"]["lostSeconds"]:
        yield f"{one['quorum']['lostSeconds']} s without quorum"
    left = one["between"]["voteLeftSeconds"]
    if name == PLANNED and (left is None or left > LONGEST_MOVE):
        yield f"the vote left after {left} s"


def may_fail(name: str) -> int:
    """How many requests may fail: those that a task was serving when it was killed."""
    killed = (Trigger.LOSE_ZONE, Trigger.REBALANCE)
    return IN_FLIGHT if SCENARIOS[name].trigger in killed else 0


def _stalls(results: Sequence[Result]) -> list[float]:
    """From what happened until a second after the last vote had left."""
    return [one["between"]["longestStallMs"] for one in results]


def _seconds(results: Sequence[Result], what: str) -> list[float]:
    """Of the runs in which it came."""
    return [found for one in results if (found := one["between"][what]) is not None]


def _spread(values: list[float], digits: int) -> str:
    """The only value, or minimum / median / maximum."""
    return f"{values[0]:,.{digits}f}" if len(values) == 1 else page.spread(values, digits)
