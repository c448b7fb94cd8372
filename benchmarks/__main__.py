"""``make bench``: measures, and prints the rows. docs/performance.md keeps a few of them.

python -m benchmarks --only rehearse --runs 10
python -m benchmarks --only handover --runs 50 --kills 10
python -m benchmarks --only faults --match kill-green
"""

from __future__ import annotations

import argparse
import json
import os
import subprocess
import sys
import tempfile
import time
from collections.abc import Mapping
from pathlib import Path

from benchmarks import (
    bad_versions,
    between,
    browser,
    calls,
    copies,
    cost,
    faults,
    handover,
    imports,
    launcher,
    packages,
    page,
    planner,
    rolling,
    streams,
    verify,
)
from benchmarks.handover.arms import Arm
from benchmarks.page import ROOT, Section, section, spread
from benchmarks.peers.measure import beside_the_peers
from benchmarks.peers.tools import ACTION_FROM
from benchmarks.rehearsals import RATE, Run, rehearse
from quorumshift.domain.data import from_json
from quorumshift_rehearsal.result import Outcome, Result
from quorumshift_rehearsal.views.side_by_side import as_text
from tests.crash.quiet_week import MOST, quiet_week

MEBI = 1024 * 1024


def main() -> int:
    """Measure and print. 1: a goal was missed."""
    options = _options()
    missed = False
    for name, measure in SECTIONS.items():
        if options.only not in (None, name):
            continue
        measured = measure(options)
        print(measured.text, flush=True)
        for goal in measured.missed:
            print(f"{name}: missed: {goal}", file=sys.stderr, flush=True)
            missed = True
    return 1 if missed else 0


def _options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="python -m benchmarks")
    parser.add_argument("--only", choices=list(SECTIONS), help="one section alone")
    parser.add_argument(
        "--runs",
        type=int,
        help="rehearsals (default 10), handovers (default 50), rolling deployments (default 20), "
        "or of each scenario (default 1 to 20)",
    )
    parser.add_argument("--kills", type=int, default=10, help="of leaders (default 10)")
    parser.add_argument("--bare", type=int, default=6, help="bare scripts (default 6)")
    parser.add_argument("--nine", type=int, default=2, help="deployments of nine nodes (default 2)")
    parser.add_argument("--quiet", type=int, default=6, help="times with nothing done (default 6)")
    parser.add_argument(
        "--pace",
        type=float,
        default=handover.PACE,
        help="AWS's seconds in a real one during handovers (default 1, AWS's own; a rehearsal's "
        f"is {handover.SPEED:g})",
    )
    parser.add_argument(
        "--match",
        default="",
        help="only faults (a regular expression), scenarios, servers or shapes of this name",
    )
    parser.add_argument("--jobs", type=int, default=2, help="stages side by side (default 2)")
    parser.add_argument(
        "--action-from", default=ACTION_FROM, help="a git repository with AWS's GitHub action"
    )
    return parser.parse_args()


def rehearsals(options: argparse.Namespace) -> Section:
    """So many whole rehearsals at the default speed."""
    runs = options.runs or 10
    seen: list[Run] = []
    for number in range(runs):
        seen.append(rehearse())
        last = seen[-1]
        print(
            f"run {number + 1} of {runs}: {last.result['outcome']}, {last.seconds:.1f} s, "
            f"{last.result['requests']}",
            file=sys.stderr,
        )
    deployed = sum(run.result["outcome"] == "Deployed" for run in seen)
    rows = [
        ("deployed", f"{deployed} of {runs}"),
        ("requests, least in a run", f"{min(r.result['requests']['total'] for r in seen):,}"),
        ("requests failed, all runs", f"{sum(r.result['requests']['failed'] for r in seen)}"),
        ("acknowledged writes lost", f"{sum(r.result['writes']['lost'] for r in seen)}"),
        ("seconds without quorum", f"{sum(r.result['quorum']['lostSeconds'] for r in seen):g}"),
        ("players, least connected in the end", f"{min(_players(r, 'connected') for r in seen)}"),
        (
            "players' connections that broke, all runs",
            f"{sum(_players(r, 'broken') for r in seen)}",
        ),
        (
            "a player's longest time without a connection, s",
            spread([_players(r, "longestGapSeconds") for r in seen]),
        ),
        (
            "commands acknowledged, least in a run",
            f"{min(_players(r, 'commandsAcknowledged') for r in seen):,}",
        ),
        ("commands lost, all runs", f"{sum(_players(r, 'commandsLost') for r in seen)}"),
        ("command to exit, s", spread([r.seconds for r in seen])),
        ("99th percentile, ms", spread([r.result["requests"]["p99Ms"] for r in seen])),
        (
            "longest stall of a write, ms",
            spread([r.result["writes"]["longestStallMs"] for r in seen]),
        ),
        ("peak memory of all processes, MiB (PSS)", spread([r.peak_bytes / MEBI for r in seen])),
    ]
    return Section(section(f"make bench ARGS='--only rehearse --runs {runs}'", rows))


def _players(run: Run, what: str) -> float:
    return run.result["players"][what]


def fresh(_options: argparse.Namespace) -> Section:
    """A fresh clone with empty caches, to the first line of progress and to the result."""
    with tempfile.TemporaryDirectory() as folder:
        clone = Path(folder) / "clone"
        began = time.monotonic()
        subprocess.run(["git", "clone", "-q", str(ROOT), str(clone)], check=True)
        environment = {
            name: value
            for name, value in os.environ.items()
            if not name.startswith(("UV_", "VIRTUAL_ENV", "XDG_CACHE"))
        } | {"HOME": folder}
        with subprocess.Popen(
            ["make", "-s", "rehearse", "ARGS=--output json"],
            cwd=clone,
            env=environment,
            stdout=subprocess.DEVNULL,
            stderr=subprocess.PIPE,
            text=True,
        ) as process:
            assert process.stderr is not None
            first = next(time.monotonic() - began for line in process.stderr if "rehearsal" in line)
            process.stderr.read()
        whole = time.monotonic() - began
    rows = [
        ("to the first line of progress, s", f"{first:.1f}"),
        ("to the result, s", f"{whole:.1f}"),
        ("exit code", str(process.returncode)),
    ]
    return Section(section("make bench ARGS='--only fresh'", rows))


def calls_of_aws(_options: argparse.Namespace) -> Section:
    """How often a deployment calls AWS, and how soon it notices a change."""
    return calls.measure("make bench ARGS='--only calls'")


def handovers(options: argparse.Namespace) -> Section:
    """The product against the bare script and against killed leaders, in one run."""
    counts = {
        Arm.PRODUCT: options.runs or 50,
        Arm.BARE: options.bare,
        Arm.QUIET: options.quiet,
        Arm.KILL: options.kills,
    }
    arguments = (
        f"--only handover --runs {counts[Arm.PRODUCT]} --bare {options.bare} "
        f"--quiet {options.quiet} --kills {options.kills} --pace {options.pace:g}"
    )
    measured = handover.measure(counts, options.pace)
    return handover.report(measured, f"make bench ARGS='{arguments}'")


def baseline(_options: argparse.Namespace) -> Section:
    """CodeDeploy's deployment alone beside the product's, as the command prints it."""
    command = [str(Path(sys.executable).parent / "quorumshift"), "rehearse", "--baseline"]
    command += ["--rate", str(RATE), "--output", "json"]
    run = subprocess.run(command, cwd=ROOT, stdout=subprocess.PIPE, text=True, check=True)
    both = {name: from_json(Result, arm) for name, arm in json.loads(run.stdout).items()}
    shown = "\n".join(line for line in as_text(both).splitlines() if not line.startswith("logs"))
    measured = page.measured_by("make bench ARGS='--only baseline'")
    missed = baseline_missed(both)
    return Section(f"{measured}\n\n```text\n{shown.rstrip()}\n```\n", tuple(missed))


def baseline_missed(both: Mapping[str, Result]) -> list[str]:
    """What contradicts what the comparison is there to show."""
    today, ours = both["baseline"], both["quorumshift"]
    kept = {
        "the baseline kept its quorum": not today.quorum.lost_at_end,
        f"{ours.outcome} instead of Deployed": ours.outcome is not Outcome.DEPLOYED,
        f"{ours.quorum.lost_seconds} s without quorum": ours.quorum.lost_seconds > 0,
        f"{ours.requests.failed} requests failed": ours.requests.failed > 0,
        f"{ours.writes.lost} acknowledged writes were lost": ours.writes.lost != 0,
    }
    return [text for text, holds in kept.items() if holds]


def peers(options: argparse.Namespace) -> Section:
    """Beside the tools in use today, and one engine beside the other."""
    runs = options.runs or 1
    return beside_the_peers(
        runs, options.action_from, f"make bench ARGS='--only peers --runs {runs}'"
    )


def plans(_options: argparse.Namespace) -> Section:
    """The planner and its model check."""
    return planner.measure("make bench ARGS='--only planner'")


def observations(_options: argparse.Namespace) -> Section:
    """How long it takes to see how a cluster stands."""
    return verify.measure("make bench ARGS='--only verify'")


def pages(_options: argparse.Namespace) -> Section:
    """The page of a deployment in Chromium."""
    return browser.measure("make bench ARGS='--only browser'")


def packaging(_options: argparse.Namespace) -> Section:
    """Templates and packages."""
    return packages.measure("make bench ARGS='--only package'")


def cold_imports(_options: argparse.Namespace) -> Section:
    """How long handlers take to import."""
    return imports.measure("make bench ARGS='--only imports'")


def tls_start(_options: argparse.Namespace) -> Section:
    """The start of a function that speaks etcd over TLS, beside one without."""
    return imports.measure_tls("make bench ARGS='--only tls'")


def launchers(_options: argparse.Namespace) -> Section:
    """The launcher's memory, and what forwarding adds to a write."""
    return launcher.measure("make bench ARGS='--only launcher'")


def comparisons(_options: argparse.Namespace) -> Section:
    """What it costs to compare the members' copies."""
    return copies.measure("make bench ARGS='--only copies'")


def many_streams(_options: argparse.Namespace) -> Section:
    """What a poll and a comparison of NATS cost with 1,000 streams."""
    return streams.measure("make bench ARGS='--only streams'")


def all_faults(options: argparse.Namespace) -> Section:
    """Every fault at every moment."""
    command = f"make bench ARGS='--only faults --jobs {options.jobs}'"
    return faults.measure(options.match, options.jobs, command)


def scenarios(options: argparse.Namespace) -> Section:
    """What happens between deployments."""
    return between.measure(options.match, options.runs, "make bench ARGS='--only between'")


def rolling_deployments(options: argparse.Namespace) -> Section:
    """Rolling deployments of each shape in a row, beside a bare script."""
    runs, bare, nine = options.runs or 20, options.bare, options.nine
    command = f"make bench ARGS='--only rolling --runs {runs} --bare {bare} --nine {nine}'"
    return rolling.measure(options.match, runs, bare, nine, command)


def stock_servers(options: argparse.Namespace) -> Section:
    """Each stock server in each shape: guarded, by a bare script, and unguarded."""
    runs = options.runs or 1
    command = f"make bench ARGS='--only servers --runs {runs} --jobs {options.jobs}'"
    return rolling.measure_servers(options.match, runs, options.jobs, command)


def bad_days(_options: argparse.Namespace) -> Section:
    """How long a bad version leaves each shape without tolerance, in virtual time."""
    return bad_versions.measure("make bench ARGS='--only bad-versions'")


def week(_options: argparse.Namespace) -> Section:
    """What a week costs in which nothing happens, in virtual time."""
    seen = quiet_week()
    counted = {"function calls": sum(seen.calls.values()), "state transitions": seen.transitions}
    each = ", ".join(f"{state} {count:,}" for state, count in seen.calls.items())
    rows = [(what, f"{count:,}") for what, count in counted.items()]
    missed = [
        f"{count:,} {what} (goal {MOST:,})" for what, count in counted.items() if count > MOST
    ]
    text = section("make bench ARGS='--only week'", [*rows, ("the calls", each)])
    return Section(text, (*seen.wrong, *missed))


def costs(_options: argparse.Namespace) -> Section:
    """What a guard costs at AWS's list prices."""
    return cost.measure("make bench ARGS='--only cost'")


SECTIONS = {
    "rehearse": rehearsals,
    "fresh": fresh,
    "calls": calls_of_aws,
    "planner": plans,
    "verify": observations,
    "browser": pages,
    "package": packaging,
    "imports": cold_imports,
    "tls": tls_start,
    "launcher": launchers,
    "copies": comparisons,
    "streams": many_streams,
    "handover": handovers,
    "baseline": baseline,
    "peers": peers,
    "faults": all_faults,
    "between": scenarios,
    "rolling": rolling_deployments,
    "servers": stock_servers,
    "bad-versions": bad_days,
    "week": week,
    "cost": costs,
}


if __name__ == "__main__":
    sys.exit(main())
