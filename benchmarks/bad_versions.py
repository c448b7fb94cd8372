"""What a bad version costs a rolling deployment of three nodes, in the crash matrix's time."""

from __future__ import annotations

import statistics
from dataclasses import dataclass

from benchmarks.page import Section, measured_by, table
from quorumshift.domain.cluster.observation import quorum
from quorumshift.states import POLL_DEPLOYMENT
from tests.crash.faults import read
from tests.crash.rolling.scheduler import JOINING, SHAPES
from tests.crash.rolling.world import KINDS, RollingWorld

MOST_SECONDS = 10.0
"""From the verdict to the rollback, at the 95th percentile."""
FLAWS = {
    "crashes at its start": ("bad:crashes@0",),
    "crashes as a voter": tuple(f"bad:voter@0+{seconds}" for seconds in (20, 60, 180)),
    "hangs as a voter": tuple(f"bad:hangs@0+{seconds}" for seconds in (20, 60, 180)),
}


@dataclass(frozen=True, slots=True)
class Cost:
    """In seconds. The verdict counts from the observation that led to it."""

    until_rollback: float
    without_tolerance: float
    wrong: tuple[str, ...]


def cost(shape: str, flaw: str) -> Cost:
    """Let another tool deploy a version with this flaw."""
    world = RollingWorld(read(flaw, KINDS), 3, engine=f"rolling:{shape},outside")
    judge, exposed, since = world.watcher.look, 0.0, None

    def look() -> None:
        nonlocal exposed, since
        judge()
        voters = world.cluster.voters()
        exposed += world.hub.now - since if since else 0
        since = world.hub.now if sum(one.up for one in voters) <= quorum(len(voters)) else None

    world.hub.looks = look
    wrong = world.run().wrong
    verdict = max(c.at for c in world.calls.made if (c.by, c.api) == (POLL_DEPLOYMENT, "raft"))
    back = ("update_service", "stop_service_deployment")
    restored = (one.at for one in world.calls.made if one.operation in back)
    return Cost(min(at for at in restored if at > verdict) - verdict, exposed, wrong)


def measure(command: str) -> Section:
    """Each flaw in each shape."""
    rows, costs = [], []
    for shape in SHAPES | JOINING:
        each = [[cost(shape, flaw) for flaw in flaws] for flaws in FLAWS.values()]
        rows.append([shape, *(f"{max(c.without_tolerance for c in its):.0f}" for its in each)])
        costs += [one for its in each for one in its]
    p95 = statistics.quantiles([one.until_rollback for one in costs], n=20)[-1]
    text = (
        f"{measured_by(command)}\n\n{table(['seconds without tolerance, at most', *FLAWS], rows)}\n"
        f"From the verdict to the rollback: {p95:.1f} s (p95 of {len(costs)} runs).\n"
    )
    late = [f"{p95:.1f} s until the rollback (goal {MOST_SECONDS:g})"] * (p95 > MOST_SECONDS)
    return Section(text, (*late, *(why for one in costs for why in one.wrong)))
