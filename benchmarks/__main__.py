"""``make bench``: runs the benchmarks and prints their results. Some are in benchmarks/README.md.

python -m benchmarks --only handover --runs 50 --kills 10
python -m benchmarks --only faults --match kill-green
python -m benchmarks --only comparison --match 28
"""

import argparse
import sys

from benchmarks import (
    bad_versions,
    between_deployments,
    copies,
    cost,
    fargate_pace,
    faults,
    handover,
    launcher,
    listing,
    nats_backups,
    packages,
    partitions,
    planner,
    rolling,
    serial_updates,
    snapshots,
    streams,
)
from benchmarks.comparison import report as comparison
from benchmarks.handover.arms import Arm
from benchmarks.page import Section, format_section
from benchmarks.restore import own_server
from benchmarks.restore import run as restore
from tests.crash.quiet_week import MOST, quiet_week


def main() -> int:
    """Run the selected benchmarks and print their results. Return 1 if any missed a goal."""
    options = _parse_options()
    missed = False
    for name, measure in SECTIONS.items():
        if options.only not in (None, name):
            continue
        result = measure(options)
        print(result.text, flush=True)
        for goal in result.missed:
            print(f"{name}: missed: {goal}", file=sys.stderr, flush=True)
            missed = True
    return 1 if missed else 0


def _parse_options() -> argparse.Namespace:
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
        help="only faults or loads (a regular expression), scenarios, servers or shapes of this "
        "name; for the comparison, a scenario's number or part of its title",
    )
    parser.add_argument("--jobs", type=int, default=2, help="stages side by side (default 2)")
    parser.add_argument(
        "--publish",
        action="store_true",
        help="update the comparison's totals in docs/internals/performance.md",
    )
    options = parser.parse_args()
    if options.publish and (options.only != "comparison" or options.match):
        parser.error("--publish needs --only comparison, without --match")
    if options.only == "comparison" and not comparison.select(options.match):
        parser.error(
            f"no scenario matches {options.match!r}; see benchmarks/comparison/scenarios.py"
        )
    return options


def measure_handovers(options: argparse.Namespace) -> Section:
    """Compare quorumshift's handover with a bare script and with killing the leader."""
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
    return handover.build_report(measured, f"make bench ARGS='{arguments}'")


def measure_planner(_options: argparse.Namespace) -> Section:
    """Time the handover planner and its model check."""
    return planner.measure("make bench ARGS='--only planner'")


def measure_packaging(_options: argparse.Namespace) -> Section:
    """Measure the build time of the templates and Lambda packages, and the packages' size."""
    return packages.measure("make bench ARGS='--only package'")


def measure_launcher(options: argparse.Namespace) -> Section:
    """Compare the launcher's cost per request with etcd's own port and with other proxies."""
    runs = options.runs or 3
    command = f"make bench ARGS='--only launcher --runs {runs}'"
    return launcher.measure(command, options.match, runs)


def measure_own_restore(_options: argparse.Namespace) -> Section:
    """Measure saving and restoring a snapshot of the Go example."""
    return own_server.measure("make bench ARGS='--only own-restore'")


def measure_restore(_options: argparse.Namespace) -> Section:
    """Measure saving and restoring large snapshots, and how long a restore blocks writes."""
    return restore.measure("make bench ARGS='--only restore'")


def measure_snapshots(_options: argparse.Namespace) -> Section:
    """Measure a client's latency during a snapshot, and estimate what the schedule costs."""
    return snapshots.measure("make bench ARGS='--only snapshots'")


def measure_replica_comparison(_options: argparse.Namespace) -> Section:
    """Measure the cost of checking that all members have the same data."""
    return copies.measure("make bench ARGS='--only copies'")


def measure_nats_streams(_options: argparse.Namespace) -> Section:
    """Time a poll and a replica comparison of a NATS cluster with 1,000 streams."""
    return streams.measure("make bench ARGS='--only streams'")


def measure_nats_backups(_options: argparse.Namespace) -> Section:
    """Time a backup and a restore of NATS, with 10 MB and with 500 MB."""
    return nats_backups.measure("make bench ARGS='--only nats-restore'")


def measure_kafka_partitions(_options: argparse.Namespace) -> Section:
    """Measure a poll of a Kafka cluster with 1,000 and with 10,000 partitions."""
    return partitions.measure("make bench ARGS='--only partitions'")


def measure_faults(options: argparse.Namespace) -> Section:
    """Rehearse every fault at every point of a deployment at which it can be injected."""
    command = f"make bench ARGS='--only faults --jobs {options.jobs}'"
    return faults.measure(options.match, options.jobs, command)


def measure_between_deployments(options: argparse.Namespace) -> Section:
    """Rehearse the events that can happen between deployments, such as a scale-in."""
    return between_deployments.measure(
        options.match, options.runs, "make bench ARGS='--only between'"
    )


def measure_rolling_deployments(options: argparse.Namespace) -> Section:
    """Compare consecutive rolling deployments of each service layout with a bare script."""
    runs, bare_runs, nine_node_runs = options.runs or 20, options.bare, options.nine
    command = (
        f"make bench ARGS='--only rolling --runs {runs} --bare {bare_runs} --nine {nine_node_runs}'"
    )
    return rolling.measure(options.match, runs, bare_runs, nine_node_runs, command)


def measure_stock_servers(options: argparse.Namespace) -> Section:
    """Deploy each stock server in each service layout: guarded, by a script, and unguarded."""
    runs = options.runs or 1
    command = f"make bench ARGS='--only servers --runs {runs} --jobs {options.jobs}'"
    return rolling.measure_servers(options.match, runs, options.jobs, command)


def measure_bad_versions(_options: argparse.Namespace) -> Section:
    """Measure how long a bad version leaves a cluster without failure tolerance, in simulation."""
    return bad_versions.measure("make bench ARGS='--only bad-versions'")


def measure_quiet_week(_options: argparse.Namespace) -> Section:
    """Count the Lambda calls and state transitions in a simulated week in which nothing happens."""
    usage = quiet_week()
    totals = {"function calls": sum(usage.calls.values()), "state transitions": usage.transitions}
    calls_by_state = ", ".join(f"{state} {count:,}" for state, count in usage.calls.items())
    rows = [(label, f"{count:,}") for label, count in totals.items()]
    missed = [
        f"{count:,} {label} (goal {MOST:,})" for label, count in totals.items() if count > MOST
    ]
    text = format_section("make bench ARGS='--only week'", [*rows, ("the calls", calls_by_state)])
    return Section(text, (*usage.wrong, *missed))


def measure_cost(_options: argparse.Namespace) -> Section:
    """Estimate what a guard costs at AWS's list prices."""
    return cost.measure("make bench ARGS='--only cost'")


def measure_list_command(_options: argparse.Namespace) -> Section:
    """Time ``quorumshift list`` with 100 guards."""
    return listing.measure("make bench ARGS='--only list'")


def measure_serial_updates(_options: argparse.Namespace) -> Section:
    """Time a simulated deployment that updates five services one after the other."""
    return serial_updates.measure("make bench ARGS='--only in-turn'")


def measure_fargate_pace(_options: argparse.Namespace) -> Section:
    """Compare the guard with a bare script in a simulation where each task takes two minutes."""
    return fargate_pace.measure("make bench ARGS='--only fargate-pace'")


def compare_approaches(options: argparse.Namespace) -> Section:
    """Compare plain ECS, two serial scripts and the guard on the same simulated scenarios."""
    result = comparison.measure(comparison.select(options.match))
    if options.publish:
        comparison.publish(result.text)
    return result


SECTIONS = {
    "comparison": compare_approaches,
    "planner": measure_planner,
    "package": measure_packaging,
    "launcher": measure_launcher,
    "restore": measure_restore,
    "own-restore": measure_own_restore,
    "snapshots": measure_snapshots,
    "copies": measure_replica_comparison,
    "streams": measure_nats_streams,
    "nats-restore": measure_nats_backups,
    "partitions": measure_kafka_partitions,
    "handover": measure_handovers,
    "faults": measure_faults,
    "between": measure_between_deployments,
    "rolling": measure_rolling_deployments,
    "servers": measure_stock_servers,
    "bad-versions": measure_bad_versions,
    "fargate-pace": measure_fargate_pace,
    "in-turn": measure_serial_updates,
    "week": measure_quiet_week,
    "cost": measure_cost,
    "list": measure_list_command,
}


if __name__ == "__main__":
    sys.exit(main())
