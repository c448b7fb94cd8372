"""Rehearses every fault at every injection point, and compares the outcome with the expected one.

The test suite rehearses only a few (tests/rehearsal/blue_green/test_rehearsal.py). This benchmark
runs them all, including those too slow for the suite, and prints each row to standard error when
it's ready.

A row's *name* is a fault followed by options for ``rehearse``: ``stop@remove-2 --engine ecs``.
"""

import json
import re
import subprocess
import sys
import time
from collections.abc import Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor, as_completed
from pathlib import Path
from typing import Any

from benchmarks import page
from quorumshift_rehearsal import CODEDEPLOY, ECS
from quorumshift_rehearsal.faults.matrix import (
    all_faults,
    expected_outcomes,
    get_expected_cause,
    loses_quorum,
    max_failed_requests,
)
from quorumshift_rehearsal.result import Outcome

HEAD = (
    "fault",
    "expected",
    "seen",
    "requests failed",
    "writes lost",
    "without leader, s",
    "without quorum, s",
)
BROKEN = "broken"
RATE = 50
"""Requests a second: several rehearsals share the machine."""
MIGRATION = "(migration)"
"""The row for the deployment that moves SnakeTron to the extended contract, with no fault."""
VERSION_BY_OUTCOME = {Outcome.DEPLOYED: "2", Outcome.ROLLED_BACK: "1"}
"""The version that serves afterwards. After ``Failed`` it may be either."""
_ECS_OPTION = f"--engine {ECS}"
_SNAKETRON = "--service snaketron --players 30"
_VARIANTS = ("", _ECS_OPTION, "--service http", _SNAKETRON, f"{_ECS_OPTION} {_SNAKETRON}")
"""The sets of ``rehearse`` options with which each fault runs."""
_HARMLESS_FAULTS = ("move-leader@promote-2",)
_ROLLBACK_FAULTS = ("stop@remove-2", "alarm@remove-2")
"""Faults that cause a rollback when blue alone no longer has a quorum."""
UNCERTAIN = {
    "protected=leave asks_before_shift=false resets_weights=false": (
        *_HARMLESS_FAULTS,
        *_ROLLBACK_FAULTS,
    ),
    "protected=end alarms_wait_for_hooks=true shows_hook_details=false": (
        *_HARMLESS_FAULTS,
        *_ROLLBACK_FAULTS,
    ),
    "rollback=move-ask-end protects_in_rollback=false": _ROLLBACK_FAULTS,
    "rollback=move-end-ask": _ROLLBACK_FAULTS,
    "guards_rollback=false": _ROLLBACK_FAULTS,
    "guards_rollback=false protected=leave": _ROLLBACK_FAULTS,
    "survivor=completed": ("preempt@promote-2",),
}
"""Settings for undocumented ECS behaviour that may affect the quorum, and faults that test them."""
_AT_HANDOVER_STEP = re.compile(r"@[a-z]+-")
_ETCD = ("--service", "etcd")
_MIGRATION_OPTIONS = ("--service", "snaketron", "--players", "60", "--contract", "migration")
_TIMEOUT_SECONDS = 900.0
_EXIT_CODES_WITH_RESULT = (0, 1, 3, 4, 5)

Row = tuple[str, ...]


def measure(match: str, jobs: int, command: str) -> page.Section:
    """Rehearse the rows whose names match the regular expression ``match``, ``jobs`` at a time."""
    names = list_row_names()
    rows: dict[str, Row] = {}
    chosen = [name for name in names if re.search(match, name)]
    if not chosen:
        print(f"no fault to rehearse: none of {len(names)} matches", file=sys.stderr)
    for number, row in enumerate(_rehearse_all(chosen, jobs), 1):
        rows[row[0]] = row
        print(f"fault {number} of {len(chosen)}: {', '.join(row)}", file=sys.stderr, flush=True)
    problems = [problem for name in chosen if (problem := explain_problem(rows[name]))]
    return page.Section(format_report(names, rows, command), tuple(problems))


def list_row_names() -> list[str]:
    names = (
        f"{fault} {options}"
        for options in _VARIANTS
        for fault in all_faults(engine=_parse_engine(options))
    )
    return [*map(str.strip, names), *_list_uncertain_names(), MIGRATION]


def _list_uncertain_names() -> Iterator[str]:
    """Yield a row name for each combination of settings and fault in ``UNCERTAIN``."""
    for settings, faults in UNCERTAIN.items():
        options = " ".join(f"--uncertain {setting}" for setting in settings.split())
        yield from (f"{fault} {_ECS_OPTION} {options}" for fault in faults)


def _parse_engine(name: str) -> str:
    return ECS if _ECS_OPTION in name else CODEDEPLOY


def _parse_fault(name: str) -> str:
    return name.partition(" ")[0]


def format_report(names: Sequence[str], rows: Mapping[str, Row], command: str) -> str:
    """Format the number of rows that ended as expected, and a table in the order of ``names``."""
    ordered_rows = [rows[name] for name in names if name in rows]
    passed = sum(not explain_problem(row) for row in ordered_rows)
    count = f"{passed} of {len(ordered_rows)} ended as expected, of {len(names)} there are."
    return f"{page.format_caption(command)}\n\n{count}\n\n{page.format_table(HEAD, ordered_rows)}"


def explain_problem(row: Row) -> str:
    """Return how a row differs from what its fault should cause, or an empty string."""
    name, expected_outcomes, outcome, failed, lost, _, without_quorum = row
    if outcome == BROKEN or outcome not in expected_outcomes.split(" or "):
        return f"{name}: {outcome} instead of {expected_outcomes}"
    if lost != "0":
        return f"{name}: {lost} acknowledged writes were lost"
    if name != MIGRATION and loses_quorum(_parse_fault(name)):
        return ""
    if float(without_quorum):
        return f"{name}: {without_quorum} s without quorum"
    if int(failed) > _count_allowed_failures(name):
        return f"{name}: {failed} requests failed, {_count_allowed_failures(name)} may"
    return ""


def build_row(name: str, result: Mapping[str, Any] | None) -> Row:
    """Build a rehearsal's table row. ``result`` is ``None`` if the rehearsal produced no result."""
    expected_outcomes = " or ".join(_list_expected_outcomes(name))
    if result is None:
        return (name, expected_outcomes, BROKEN, *("–",) * 4)
    return (
        name,
        expected_outcomes,
        _describe_outcome(name, result),
        str(result["requests"]["failed"]),
        str(result["writes"]["lost"]),
        f"{result['leader']['lostSeconds']:g}",
        f"{result['quorum']['lostSeconds']:g}",
    )


def _list_expected_outcomes(name: str) -> tuple[Outcome, ...]:
    return (
        (Outcome.DEPLOYED,)
        if name == MIGRATION
        else expected_outcomes(_parse_fault(name), _parse_engine(name))
    )


def _count_allowed_failures(name: str) -> int:
    return 0 if name == MIGRATION else max_failed_requests(_parse_fault(name))


def _describe_outcome(name: str, result: Mapping[str, Any]) -> str:
    """Return the outcome, followed by any wrong version, wrong cause or losses.

    With such an addition, the text no longer equals an expected outcome, so the row fails.
    """
    outcome, version = Outcome(result["outcome"]), str(result["versionServed"])
    description = str(outcome)
    final = Outcome.DEPLOYED if name.startswith("preempt") else outcome  # the newer one succeeds
    if version != VERSION_BY_OUTCOME.get(final, version):
        description += f", yet version {version} serves"
    expected_cause = (
        "" if name == MIGRATION else get_expected_cause(_parse_fault(name), _parse_engine(name))
    )
    if outcome is not Outcome.DEPLOYED and expected_cause not in str(result["cause"]):
        description += f", whose cause does not say: {expected_cause}"
    return ", and ".join((description, *result["losses"]))


def _rehearse_all(names: Sequence[str], jobs: int) -> Iterator[Row]:
    """Run ``jobs`` rehearsals at a time, and yield each row as its rehearsal ends."""
    with ThreadPoolExecutor(jobs) as pool:
        futures = [pool.submit(_rehearse, name) for name in names]
        try:
            for future in as_completed(futures):
                yield future.result()
        finally:
            pool.shutdown(wait=True, cancel_futures=True)


def _rehearse(name: str) -> Row:
    """Run ``quorumshift rehearse`` and return its row. Print its output if anything went wrong."""
    program = str(Path(sys.executable).parent / "quorumshift")
    command = [program, "rehearse", "--output", "json", "--rate", str(RATE)]
    command += _MIGRATION_OPTIONS if name == MIGRATION else (*_ETCD, "--fault", *name.split())
    if _ECS_OPTION in name and _AT_HANDOVER_STEP.search(name):  # the traffic has moved by then
        command += ["--strategy", "blue-green"]
    began = time.monotonic()
    with subprocess.Popen(
        command, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True
    ) as process:
        try:
            output, progress = process.communicate(timeout=_TIMEOUT_SECONDS)
        except subprocess.TimeoutExpired:
            process.terminate()  # it ends its own children
            output, progress = process.communicate()
    if process.returncode in _EXIT_CODES_WITH_RESULT and output.strip():
        row = build_row(name, json.loads(output))
        if explain_problem(row):
            print(f"{explain_problem(row)}\n{progress}{output}", file=sys.stderr, flush=True)
        return row
    took = time.monotonic() - began
    print(
        f"{name} broke after {took:.0f} s with exit code {process.returncode}:\n{progress[-2000:]}",
        file=sys.stderr,
        flush=True,
    )
    return build_row(name, None)
