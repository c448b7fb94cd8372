"""``make bench``: measures, and prints the rows. benchmarks/README.md keeps a few of them.

python -m benchmarks --only handover --runs 50 --kills 10
python -m benchmarks --only faults --match kill-green
python -m benchmarks --only comparison --match 28
"""

from __future__ import annotations

import argparse
import sys

from benchmarks import (
    bad_versions,
    between,
    copies,
    cost,
    fargate_pace,
    faults,
    handover,
    in_turn,
    launcher,
    listing,
    packages,
    partitions,
    planner,
    rolling,
    streams,
)
from benchmarks.comparison import report as comparison
from benchmarks.handover.arms import Arm
from benchmarks.page import Section, section
from tests.crash.quiet_week import MOST, quiet_week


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
        help="handovers (default 50), rolling deployments (default 20), "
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
        help="only faults (a regular expression), scenarios, servers or shapes of this name; "
        "for the comparison, a scenario's number or part of its title",
    )
    parser.add_argument("--jobs", type=int, default=2, help="stages side by side (default 2)")
    parser.add_argument(
        "--publish",
        action="store_true",
        help="update the comparison in docs/internals/performance.md and benchmarks/README.md",
    )
    options = parser.parse_args()
    if options.publish and (options.only != "comparison" or options.match):
        parser.error("--publish needs --only comparison, without --match")
    if options.only == "comparison" and not comparison.select(options.match):
        parser.error(f"no scenario matches {options.match!r}; see benchmarks/README.md")
    return options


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


def plans(_options: argparse.Namespace) -> Section:
    """The planner and its model check."""
    return planner.measure("make bench ARGS='--only planner'")


def packaging(_options: argparse.Namespace) -> Section:
    """Templates and packages."""
    return packages.measure("make bench ARGS='--only package'")


def launchers(_options: argparse.Namespace) -> Section:
    """The launcher's memory, and what forwarding adds to a write."""
    return launcher.measure("make bench ARGS='--only launcher'")


def comparisons(_options: argparse.Namespace) -> Section:
    """What it costs to compare the members' copies."""
    return copies.measure("make bench ARGS='--only copies'")


def many_streams(_options: argparse.Namespace) -> Section:
    """What a poll and a comparison of NATS cost with 1,000 streams."""
    return streams.measure("make bench ARGS='--only streams'")


def many_partitions(_options: argparse.Namespace) -> Section:
    """What a poll of Kafka costs with 1,000 and 10,000 partitions."""
    return partitions.measure("make bench ARGS='--only partitions'")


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


def many_guards(_options: argparse.Namespace) -> Section:
    """``quorumshift list`` with 100 guards."""
    return listing.measure("make bench ARGS='--only list'")


def services_in_turn(_options: argparse.Namespace) -> Section:
    """How long five services take one after the other, in virtual time."""
    return in_turn.measure("make bench ARGS='--only in-turn'")


def at_fargate_pace(_options: argparse.Namespace) -> Section:
    """A guarded deployment against a bare script when a task takes two minutes, in simulation."""
    return fargate_pace.measure("make bench ARGS='--only fargate-pace'")


def compare_approaches(options: argparse.Namespace) -> Section:
    """Plain ECS, two serial scripts and the guard on the same simulated scenarios."""
    measured = comparison.measure(comparison.select(options.match))
    if options.publish:
        comparison.publish(measured.text)
    return measured


SECTIONS = {
    "comparison": compare_approaches,
    "planner": plans,
    "package": packaging,
    "launcher": launchers,
    "copies": comparisons,
    "streams": many_streams,
    "partitions": many_partitions,
    "handover": handovers,
    "faults": all_faults,
    "between": scenarios,
    "rolling": rolling_deployments,
    "servers": stock_servers,
    "bad-versions": bad_days,
    "fargate-pace": at_fargate_pace,
    "in-turn": services_in_turn,
    "week": week,
    "cost": costs,
    "list": many_guards,
}


if __name__ == "__main__":
    sys.exit(main())
