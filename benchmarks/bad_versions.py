"""Measures the impact of a bad version on a rolling deployment of three nodes, in virtual time.

A *shape* is a layout of ECS services and membership in the ``tests/crash`` simulation. The
*verdict* is the guard's decision that the deployment has failed.
"""

import statistics
from dataclasses import dataclass

from benchmarks.page import Section, format_caption, format_table
from guard_tests.crash.scheduler import JOINING, SHAPES
from guard_tests.crash.world import KINDS, RollingWorld
from quorumshift.domain.cluster.observation import quorum
from quorumshift.states import POLL_DEPLOYMENT
from tests.crash.faults import read

MAX_ROLLBACK_DELAY_SECONDS = 10.0
"""The goal for the time from the verdict to the rollback, at the 95th percentile."""
FLAWS = {
    "crashes at its start": ("bad:crashes@0",),
    "crashes as a voter": tuple(f"bad:voter@0+{seconds}" for seconds in (20, 60, 180)),
    "hangs as a voter": tuple(f"bad:hangs@0+{seconds}" for seconds in (20, 60, 180)),
}
"""The fault schedules to simulate for each column of the table."""


@dataclass(frozen=True, slots=True)
class Cost:
    """The impact of one bad version.

    ``until_rollback``: seconds from the observation that led to the verdict until the rollback.
    ``without_tolerance``: seconds during which the cluster couldn't spare another voter.
    ``wrong``: the invariant violations that the simulation found.
    """

    until_rollback: float
    without_tolerance: float
    wrong: tuple[str, ...]


def simulate_bad_version(shape: str, flaw: str) -> Cost:
    """Simulate an external tool deploying a version with this flaw, and return the impact."""
    world = RollingWorld(read(flaw, KINDS), 3, engine=f"rolling:{shape},outside")
    check_invariants = world.watcher.look
    exposed_seconds = 0.0
    exposed_since: float | None = None

    def track_tolerance() -> None:
        nonlocal exposed_seconds, exposed_since
        check_invariants()
        voters = world.cluster.voters()
        if exposed_since:
            exposed_seconds += world.hub.now - exposed_since
        has_tolerance = sum(voter.up for voter in voters) > quorum(len(voters))
        exposed_since = None if has_tolerance else world.hub.now

    world.hub.looks = track_tolerance
    violations = world.run().wrong
    verdict_at = max(
        call.at for call in world.calls.made if (call.by, call.api) == (POLL_DEPLOYMENT, "raft")
    )
    rollback_operations = ("update_service", "stop_service_deployment")
    update_times = (call.at for call in world.calls.made if call.operation in rollback_operations)
    rollback_at = min(at for at in update_times if at > verdict_at)
    return Cost(rollback_at - verdict_at, exposed_seconds, violations)


def measure(command: str) -> Section:
    """Simulate each flaw in each shape, and tabulate the longest time without tolerance."""
    rows, costs = [], []
    for shape in SHAPES | JOINING:
        costs_by_flaw = [
            [simulate_bad_version(shape, flaw) for flaw in flaws] for flaws in FLAWS.values()
        ]
        cells = [f"{max(run.without_tolerance for run in runs):.0f}" for runs in costs_by_flaw]
        rows.append([shape, *cells])
        costs += [run for runs in costs_by_flaw for run in runs]
    p95 = statistics.quantiles([run.until_rollback for run in costs], n=20)[-1]
    text = (
        f"{format_caption(command)}\n\n"
        f"{format_table(['seconds without tolerance, at most', *FLAWS], rows)}\n"
        f"From the verdict to the rollback: {p95:.1f} s (p95 of {len(costs)} runs).\n"
    )
    missed = []
    if p95 > MAX_ROLLBACK_DELAY_SECONDS:
        missed.append(f"{p95:.1f} s until the rollback (goal {MAX_ROLLBACK_DELAY_SECONDS:g})")
    return Section(text, (*missed, *(violation for run in costs for violation in run.wrong)))
