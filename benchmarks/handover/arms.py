"""Runs the handover benchmark's *arms*: the treatments that it compares.

All arms take turns on one cluster under one load, so that other activity on the machine affects
them equally. Handovers go from blue to green and back, and leaders are killed while blue votes. The
*product* is quorumshift, and a *goal* is the colour that should vote after a repetition.
"""

import os
import sys
import time
from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from enum import StrEnum

from benchmarks.handover.bare import Script
from benchmarks.handover.executions import FinishedExecution, run_handover
from benchmarks.handover.stage import Stage, Stuck
from benchmarks.handover.traffic import Window
from quorumshift.domain.cluster.observation import Colour

SETTLE_TIMEOUT_SECONDS = 90.0
GAP_SECONDS = 2.0
"""The pause between repetitions, so that no second of load statistics belongs to two of them."""
QUIET_SECONDS = 12.0
WINDOW_MARGIN_SECONDS = 1.0
"""How long measuring continues after a repetition, to catch a write that stalls at its end."""


class Arm(StrEnum):
    """What is done in a repetition."""

    PRODUCT = "handover"
    BARE = "bare script"
    QUIET = "nothing done"
    KILL = "leader killed"


@dataclass(frozen=True, slots=True)
class Repetition:
    """The measurements from one run of an arm.

    ``seconds``: the handover's duration, or the time from a kill until writes succeeded again.
    ``window``: the load's statistics for that period.
    ``spent``, ``states``: seconds by handover step, and by state machine state.
    ``busy``: the machine's one-minute load average. Above the core count, everything is delayed.
    ``changes``: the kinds of Raft change that were made, in order.
    ``problem``: what went wrong, or an empty string.
    ``without_quorum``: seconds in which fewer than a quorum of voters answered the observer.
    """

    arm: Arm
    goal: Colour
    seconds: float
    window: Window
    spent: Mapping[str, float]
    states: Mapping[str, float]
    busy: float
    changes: tuple[str, ...] = ()
    problem: str = ""
    without_quorum: float = 0.0


def schedule_repetitions(counts: Mapping[Arm, int]) -> list[tuple[Arm, Colour]]:
    """Return the (arm, goal) pairs to run, with each arm spread evenly over the benchmark.

    A handover to green is directly followed by one back to blue, so handover counts are rounded up
    to even numbers, and the other arms always run while blue votes.
    """
    positions: list[tuple[float, Arm]] = []
    for arm, count in counts.items():
        rounds = -(-count // len(_GOALS[arm]))  # division, rounded up
        positions += [((number + 0.5) / rounds, arm) for number in range(rounds)]
    positions.sort(key=lambda entry: entry[0])
    return [(arm, goal) for _, arm in positions for goal in _GOALS[arm]]


_THERE_AND_BACK = (Colour.GREEN, Colour.BLUE)
_GOALS = {
    Arm.PRODUCT: _THERE_AND_BACK,
    Arm.BARE: _THERE_AND_BACK,
    Arm.QUIET: (Colour.BLUE,),
    Arm.KILL: (Colour.BLUE,),
}


def run_repetitions(
    stage: Stage, order: Sequence[tuple[Arm, Colour]], pace: float
) -> Iterator[Repetition]:
    """Run, print and yield each repetition, always starting from a healthy cluster.

    ``pace`` is the simulated seconds per real second during the product's handovers. After a kill
    or a problem, an extra handover repairs the cluster. Raises :class:`Stuck` if that fails.
    """
    runners: dict[Arm, Callable[[Stage, Colour, float], Repetition]] = {
        Arm.PRODUCT: run_product_arm,
        Arm.BARE: run_bare_arm,
        Arm.QUIET: run_quiet_arm,
        Arm.KILL: run_kill_arm,
    }
    done: Counter[Arm] = Counter()
    totals = Counter(arm for arm, _ in order)
    for arm, goal in order:
        began = time.time()
        lost_before = stage.without_quorum()
        try:
            repetition = runners[arm](stage, goal, pace)
        except Stuck as error:
            repetition = _finish_repetition(
                stage, arm, goal, began, time.time(), problem=str(error)
            )
        repetition = replace(repetition, without_quorum=stage.without_quorum() - lost_before)
        done[arm] += 1
        print(
            f"{arm} {done[arm]} of {totals[arm]}: {describe_repetition(repetition)}",
            file=sys.stderr,
            flush=True,
        )
        yield repetition
        _settle(stage, goal, heal=arm is Arm.KILL or bool(repetition.problem))


def _settle(stage: Stage, goal: Colour, *, heal: bool) -> None:
    """Wait until only the ``goal`` colour votes, or raise :class:`Stuck`. With ``heal``, first run
    a handover to repair the membership."""
    if heal:
        execution = run_handover(stage, goal)
        if execution.problem:
            raise Stuck(f"the product could not bring the votes to {goal}: {execution.problem}")
    stage.wait_until(lambda: stage.settled(goal), f"{goal} alone to vote", SETTLE_TIMEOUT_SECONDS)
    stage.pause(GAP_SECONDS)


def run_product_arm(stage: Stage, goal: Colour, pace: float) -> Repetition:
    """Measure quorumshift's handover, as it would run after a deployment's traffic has moved."""
    with stage.pace(pace):
        execution = run_handover(stage, goal)
    changes = tuple(kind for kind, _ in execution.changes)
    return _finish_repetition(
        stage,
        Arm.PRODUCT,
        goal,
        execution.began,
        execution.ended,
        spent=sum_seconds_by_step(execution),
        states=sum_seconds_by_state(execution),
        changes=changes,
        problem=execution.problem,
    )


def run_bare_arm(stage: Stage, goal: Colour, _pace: float) -> Repetition:
    """Measure a script that makes only the handover's etcd calls."""
    script = Script(stage, goal)
    began = time.time()
    seconds = script.run()
    by_step = _sum_by_name((kind, took) for kind, _, took in script.took)
    changes = tuple(kind for kind, _, _ in script.took)
    return _finish_repetition(
        stage, Arm.BARE, goal, began, began + seconds, spent=by_step, changes=changes
    )


def run_quiet_arm(stage: Stage, goal: Colour, _pace: float) -> Repetition:
    """Do nothing, to measure how long writes normally stall on this machine."""
    began = time.time()
    stage.pause(QUIET_SECONDS)
    return _finish_repetition(stage, Arm.QUIET, goal, began, time.time())


def run_kill_arm(stage: Stage, goal: Colour, _pace: float) -> Repetition:
    """Kill the leader's task, as an unguarded deployment would, and wait for writes to recover."""
    leader = stage.leader()
    if leader is None:
        raise Stuck("nobody leads, so nobody can be killed")
    began = time.time()
    stage.kill(leader)
    stage.wait_until(lambda: stage.leader() not in (None, leader), "another leader", 30)
    elected_at = time.time()
    stage.wait_until(lambda: stage.traffic.flows(elected_at, stage.rate), "writes to flow", 30)
    return _finish_repetition(stage, Arm.KILL, goal, began, time.time())


def _finish_repetition(
    stage: Stage,
    arm: Arm,
    goal: Colour,
    began: float,
    ended: float,
    *,
    spent: Mapping[str, float] | None = None,
    states: Mapping[str, float] | None = None,
    changes: tuple[str, ...] = (),
    problem: str = "",
) -> Repetition:
    """Wait for late writes, then build the result for ``began`` to ``ended`` (epoch seconds)."""
    stage.pause(WINDOW_MARGIN_SECONDS)
    return Repetition(
        arm=arm,
        goal=goal,
        seconds=ended - began,
        window=stage.traffic.window(began, ended + WINDOW_MARGIN_SECONDS),
        spent=spent or {},
        states=states or {},
        busy=os.getloadavg()[0],
        changes=changes,
        problem=problem,
    )


def sum_seconds_by_step(execution: FinishedExecution) -> dict[str, float]:
    """Attribute an execution's time to its steps.

    A step gets all the time since the previous one succeeded, including waits and rejected
    attempts. The time after the last step is listed as ``answer``.
    """
    parts: list[tuple[str, float]] = []
    elapsed = 0.0
    for visit in execution.visits:
        elapsed += visit.seconds
        if visit.step and not visit.refused:
            parts.append((visit.step, elapsed))
            elapsed = 0.0
    return _sum_by_name([*parts, ("answer", elapsed)])


def sum_seconds_by_state(execution: FinishedExecution) -> dict[str, float]:
    """Total an execution's time in each state. Time outside any state is listed as ``between``."""
    seconds_in_states = sum(visit.seconds for visit in execution.visits)
    visits = [(visit.state, visit.seconds) for visit in execution.visits]
    return _sum_by_name([*visits, ("between", execution.seconds - seconds_in_states)])


def _sum_by_name(parts: Iterable[tuple[str, float]]) -> dict[str, float]:
    sums: dict[str, float] = {}
    for name, seconds in parts:
        sums[name] = sums.get(name, 0.0) + seconds
    return sums


def describe_repetition(repetition: Repetition) -> str:
    window = repetition.window
    text = (
        f"to {repetition.goal}, {repetition.seconds:.2f} s, "
        f"longest write {window.longest_write_ms:.1f} ms, "
        f"{window.failed} of {window.total:,} failed, load average {repetition.busy:.1f}"
    )
    return f"{text}; PROBLEM: {repetition.problem}" if repetition.problem else text
