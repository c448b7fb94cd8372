"""Times the handover planner and its model check."""

import multiprocessing
import os
import re
import statistics
import subprocess
import sys
import time
from dataclasses import dataclass, replace
from multiprocessing.pool import Pool

from benchmarks import page
from quorumshift.domain.cluster.observation import (
    ClusterObservation,
    Colour,
    MemberStatus,
    RaftRole,
)
from quorumshift.domain.cluster.policy import Policy
from quorumshift.domain.handover.goal import goal_for
from quorumshift.domain.handover.planner import plan_handover
from quorumshift.domain.handover.steps import Plan, PlanDecision, Step, StepKind
from quorumshift.registry import server_kind
from quorumshift_rehearsal.faults.matrix import build_pre_handover_observation

VOTERS = 9
MAX_PLAN_MS = 50.0
MAX_CHECK_SECONDS = 60.0
RUNS = 3
"""How often each plan is timed; the median counts. The planner caches its searches, so each run
uses a new process, like a Lambda cold start."""
_LOCKED_UNTIL = 1e9
_POLICY = Policy()


def measure(command: str) -> page.Section:
    """Time the planner at every step of a nine-voter handover, with and without an unresponsive
    voter, and then time the model check."""
    with multiprocessing.get_context("fork").Pool(1, maxtasksperchild=1) as pool:
        healthy = pool.apply(simulate_handover, (VOTERS,))
        degraded = [
            variant
            for observation in healthy
            for variant in pool.apply(list_degraded_variants, (observation,))
        ]
        times = {"healthy": _time_plans(pool, healthy), "ill": _time_plans(pool, degraded)}
    check = _run_model_check()
    label = f"{VOTERS} → {VOTERS}, {len(healthy)} configurations on the way"
    rows = [
        (f"{label}, to green and to blue, ms", page.format_spread(times["healthy"])),
        (
            f"the same with any one voter silent, {len(degraded)} of them, ms",
            page.format_spread(times["ill"]),
        ),
        (
            "model check (tests/domain/handover/model/test_model_check.py in one process), s",
            f"{check.seconds:.1f}",
        ),
        ("of that on a processor, s", f"{check.processor:.1f}"),
        ("worlds that it visits", f"{check.worlds:,}"),
    ]
    worst = max(*times["healthy"], *times["ill"])
    missed = []
    if worst > MAX_PLAN_MS:
        missed.append(f"a plan took {worst:.0f} ms (goal {MAX_PLAN_MS:.0f})")
    if check.seconds > MAX_CHECK_SECONDS:
        took = f"{check.seconds:.0f} s (goal {MAX_CHECK_SECONDS:.0f})"
        missed.append(f"the model check took {took}")
    return page.Section(page.format_section(command, rows), tuple(missed))


def build_first_observation(voters: int) -> ClusterObservation:
    """Build a cluster in which blue votes and leads, and green's tasks are running."""
    observation = build_pre_handover_observation(voters)
    leader = next(node.report.leader for node in observation.voters if node.report)
    return _with_leader(observation, leader or "")


def simulate_handover(voters: int) -> list[ClusterObservation]:
    """Return the observation before a handover to green, and the one after each step."""
    observation = build_first_observation(voters)
    observations = [observation]
    while (plan := _plan(observation, Colour.GREEN)).decision is PlanDecision.STEP:
        assert plan.step is not None
        observation = apply_step(observation, plan.step)
        observations.append(observation)
    if plan.decision is not PlanDecision.DONE:
        raise RuntimeError(f"the handover does not end: {plan.sentence}")
    return observations


def apply_step(observation: ClusterObservation, step: Step) -> ClusterObservation:
    """Return the observation that would follow if the step succeeded."""
    leader = next(n.report.leader for n in observation.nodes if n.report and n.report.leader)
    if step.kind is StepKind.TRANSFER:
        return _with_leader(observation, step.raft_id or "")
    nodes = []
    for node in observation.nodes:
        if node.task in step.tasks:
            until = _LOCKED_UNTIL if step.kind is StepKind.LOCK else None
            nodes.append(replace(node, locked_until=until))
        elif node.address != step.address:
            nodes.append(node)
        elif step.kind is StepKind.ADMIT:
            nodes.append(replace(node, role=RaftRole.LEARNER, raft_id=f"id-{node.address}"))
        elif step.kind is StepKind.PROMOTE:
            nodes.append(replace(node, role=RaftRole.VOTER))
        elif step.kind is StepKind.REMOVE:
            nodes.append(replace(node, role=RaftRole.NON_MEMBER, raft_id=None, report=None))
        else:
            raise ValueError(f"{step.kind} is not played here")
    return _with_leader(replace(observation, nodes=tuple(nodes)), leader)


def list_degraded_variants(observation: ClusterObservation) -> list[ClusterObservation]:
    """Return a copy of the observation for each follower, in which that voter doesn't respond."""
    followers = [n for n in observation.voters if n.report and n.report.leader != n.raft_id]
    return [
        replace(
            observation,
            nodes=tuple(replace(n, report=None) if n is follower else n for n in observation.nodes),
        )
        for follower in followers
    ]


def _with_leader(observation: ClusterObservation, leader: str) -> ClusterObservation:
    """Return the observation with every member caught up and reporting this leader's ID."""
    nodes = tuple(
        replace(node, report=MemberStatus(node.raft_id, 2, leader, 100, 100))
        if node.raft_id
        else node
        for node in observation.nodes
    )
    return replace(observation, nodes=nodes)


def _plan(observation: ClusterObservation, goal: Colour) -> Plan:
    return plan_handover(
        observation, goal_for(observation, goal), server_kind("etcd").capabilities(), _POLICY
    )


def _time_plans(pool: Pool, observations: list[ClusterObservation]) -> list[float]:
    """Return the median milliseconds to plan from each observation, to green and to blue."""
    jobs = [
        (observation, goal) for observation in observations for goal in (Colour.GREEN, Colour.BLUE)
    ]
    timings = [[pool.apply(_time_plan_ms, job) for _ in range(RUNS)] for job in jobs]
    return [statistics.median(runs) for runs in timings]


def _time_plan_ms(observation: ClusterObservation, goal: Colour) -> float:
    began = time.perf_counter()
    _plan(observation, goal)
    return (time.perf_counter() - began) * 1000


@dataclass(frozen=True, slots=True)
class ModelCheckResult:
    """The model check's elapsed seconds, its CPU seconds, and how many states it visited."""

    seconds: float
    processor: float
    worlds: int


def _run_model_check() -> ModelCheckResult:
    began, before = time.monotonic(), os.times()
    result = subprocess.run(
        [
            sys.executable,
            "-m",
            "pytest",
            "-n",
            "0",
            "-rP",
            "tests/domain/handover/model/test_model_check.py",
        ],
        cwd=page.ROOT,
        capture_output=True,
        text=True,
        check=True,
    )
    seconds, now = time.monotonic() - began, os.times()
    cpu_seconds = now.children_user + now.children_system
    cpu_seconds -= before.children_user + before.children_system
    worlds = sum(int(count) for count in re.findall(r"(?m): (\d+) worlds, ", result.stdout))
    return ModelCheckResult(seconds, cpu_seconds, worlds)
