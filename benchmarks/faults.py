"""Every fault at every moment: what should come of it, and what did.

The suite rehearses a few whole (tests/rehearsal/test_rehearsal.py); here all of them are, and what
is too long for the suite. Each is a whole rehearsal. Its row goes to standard error
as soon as it ends.
"""

from __future__ import annotations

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
    cause_of,
    expected,
    loses_quorum,
    may_fail,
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
"""SnakeTron's last careful deployment, which leads to the extended contract: no fault at all."""
SERVES = {Outcome.DEPLOYED: "2", Outcome.ROLLED_BACK: "1"}
"""The version that serves afterwards. After ``Failed`` it may be either."""
_BY_ECS = f"--engine {ECS}"
_SNAKETRON = "--service snaketron --players 30"
_VARIANTS = ("", _BY_ECS, "--service http", _SNAKETRON, f"{_BY_ECS} {_SNAKETRON}")
"""What may follow a fault in the name of a row: options of ``rehearse``."""
_DEPLOYS = ("move-leader@promote-2",)
_GOES_BACK = ("stop@remove-2", "alarm@remove-2")
"""By then blue alone has no quorum."""
UNCERTAIN = {
    "protected=leave asks_before_shift=false resets_weights=false": (*_DEPLOYS, *_GOES_BACK),
    "protected=end alarms_wait_for_hooks=true shows_hook_details=false": (*_DEPLOYS, *_GOES_BACK),
    "rollback=move-ask-end protects_in_rollback=false": _GOES_BACK,
    "rollback=move-end-ask": _GOES_BACK,
    "guards_rollback=false": _GOES_BACK,
    "guards_rollback=false protected=leave": _GOES_BACK,
    "survivor=completed": ("preempt@promote-2",),
}
"""Settings of the embedded ECS on which the quorum may depend → the faults that meet them."""
_AT_A_STEP = re.compile(r"@[a-z]+-")
_ETCD = ("--service", "etcd")
_MIGRATES = ("--service", "snaketron", "--players", "60", "--contract", "migration")
_LONGEST_SECONDS = 900.0
_HAS_RESULT = (0, 1, 3, 4, 5)

Row = tuple[str, ...]


def measure(match: str, jobs: int, command: str) -> page.Section:
    """Rehearse all faults in whose names the regular expression ``match`` is found, so many at
    once."""
    names = all_names()
    rows: dict[str, Row] = {}
    chosen = [name for name in names if re.search(match, name)]
    if not chosen:
        print(f"no fault to rehearse: none of {len(names)} matches", file=sys.stderr)
    for number, row in enumerate(_rehearse_all(chosen, jobs), 1):
        rows[row[0]] = row
        print(f"fault {number} of {len(chosen)}: {', '.join(row)}", file=sys.stderr, flush=True)
    bad = [problem for name in chosen if (problem := wrong(rows[name]))]
    return page.Section(text(names, rows, command), tuple(bad))


def all_names() -> list[str]:
    """What there is to rehearse."""
    names = (f"{one} {more}" for more in _VARIANTS for one in all_faults(engine=_engine(more)))
    return [*map(str.strip, names), *_uncertain(), MIGRATION]


def _uncertain() -> Iterator[str]:
    for settings, its in UNCERTAIN.items():
        options = " ".join(f"--uncertain {one}" for one in settings.split())
        yield from (f"{fault} {_BY_ECS} {options}" for fault in its)


def _engine(name: str) -> str:
    return ECS if _BY_ECS in name else CODEDEPLOY


def _fault(name: str) -> str:
    return name.partition(" ")[0]


def text(names: Sequence[str], rows: Mapping[str, Row], command: str) -> str:
    """The section: a row a fault, those that the rehearsal knows, in its order."""
    there = [rows[name] for name in names if name in rows]
    right = sum(not wrong(row) for row in there)
    count = f"{right} of {len(there)} ended as expected, of {len(names)} there are."
    return f"{page.measured_by(command)}\n\n{count}\n\n{page.table(HEAD, there)}"


def wrong(row: Row) -> str:
    """What is wrong with a row; empty: nothing."""
    name, should, seen, failed, lost, _, without_quorum = row
    if seen == BROKEN or seen not in should.split(" or "):
        return f"{name}: {seen} instead of {should}"
    if lost != "0":
        return f"{name}: {lost} acknowledged writes were lost"
    if name != MIGRATION and loses_quorum(_fault(name)):
        return ""
    if float(without_quorum):
        return f"{name}: {without_quorum} s without quorum"
    if int(failed) > _may_fail(name):
        return f"{name}: {failed} requests failed, {_may_fail(name)} may"
    return ""


def read(name: str, result: Mapping[str, Any] | None) -> Row:
    """The row of one rehearsal; ``None``: it broke."""
    should = " or ".join(_expected(name))
    if result is None:
        return (name, should, BROKEN, *("–",) * 4)
    return (
        name,
        should,
        _seen(name, result),
        str(result["requests"]["failed"]),
        str(result["writes"]["lost"]),
        f"{result['leader']['lostSeconds']:g}",
        f"{result['quorum']['lostSeconds']:g}",
    )


def _expected(name: str) -> tuple[Outcome, ...]:
    return (Outcome.DEPLOYED,) if name == MIGRATION else expected(_fault(name), _engine(name))


def _may_fail(name: str) -> int:
    return 0 if name == MIGRATION else may_fail(_fault(name))


def _seen(name: str, result: Mapping[str, Any]) -> str:
    """The outcome, with what contradicts it: then it is not the one that was expected."""
    outcome, version = Outcome(result["outcome"]), str(result["versionServed"])
    seen = str(outcome)
    last = Outcome.DEPLOYED if name.startswith("preempt") else outcome  # the other one succeeds
    if version != SERVES.get(last, version):
        seen += f", yet version {version} serves"
    word = "" if name == MIGRATION else cause_of(_fault(name), _engine(name))
    if outcome is not Outcome.DEPLOYED and word not in str(result["cause"]):
        seen += f", whose cause does not say: {word}"
    return ", and ".join((seen, *result["losses"]))


def _rehearse_all(names: Sequence[str], jobs: int) -> Iterator[Row]:
    with ThreadPoolExecutor(jobs) as pool:
        waiting = [pool.submit(_rehearse, name) for name in names]
        try:
            for done in as_completed(waiting):
                yield done.result()
        finally:
            pool.shutdown(wait=True, cancel_futures=True)


def _rehearse(name: str) -> Row:
    program = str(Path(sys.executable).parent / "quorumshift")
    command = [program, "rehearse", "--output", "json", "--rate", str(RATE)]
    command += _MIGRATES if name == MIGRATION else (*_ETCD, "--fault", *name.split())
    if _BY_ECS in name and _AT_A_STEP.search(name):  # the traffic has moved by then
        command += ["--strategy", "blue-green"]
    began = time.monotonic()
    with subprocess.Popen(
        command, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True
    ) as process:
        try:
            output, progress = process.communicate(timeout=_LONGEST_SECONDS)
        except subprocess.TimeoutExpired:
            process.terminate()  # it ends its own children
            output, progress = process.communicate()
    if process.returncode in _HAS_RESULT and output.strip():
        row = read(name, json.loads(output))
        if wrong(row):
            print(f"{wrong(row)}\n{progress}{output}", file=sys.stderr, flush=True)
        return row
    took = time.monotonic() - began
    print(
        f"{name} broke after {took:.0f} s with exit code {process.returncode}:\n{progress[-2000:]}",
        file=sys.stderr,
        flush=True,
    )
    return read(name, None)
