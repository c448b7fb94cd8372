"""Lists each fault at each moment (point in a deployment), with its expected outcome.

Tests and ``make bench ARGS='--only faults'`` compare these expectations with the actual outcomes.

With one service per node, the guard locks a restarted node before that node is voting again. For
Consul and Nomad, the node can take about 20 more seconds to regain its vote. By default, the
``kill-blue-leader`` and ``kill-blue-follower`` faults are injected only after the restarted node is
a voter again. If you add ``@lock-1``, they're injected as soon as it's locked, so two nodes are
down at once. A three-node cluster then loses its quorum, but a cluster started with ``--nodes 5``
keeps it.

With one service per node, the ``retirement-of-all`` scenario simulates an AWS retirement notice
with a deadline in six hours instead of a week. With a later deadline, the guard would wait up to
four hours between node restarts.
"""

from collections import Counter
from collections.abc import Iterator

from quorumshift.domain.cluster.observation import (
    ClusterObservation,
    Colour,
    MemberListSource,
    MemberStatus,
    Node,
    RaftRole,
    quorum,
)
from quorumshift.domain.cluster.policy import Policy
from quorumshift.domain.handover.goal import goal_for
from quorumshift.domain.handover.planner import plan_handover
from quorumshift.domain.handover.steps import StepKind
from quorumshift.registry import server_kind
from quorumshift_rehearsal import CODEDEPLOY, ECS
from quorumshift_rehearsal.faults.moments import Moment, Phase
from quorumshift_rehearsal.faults.table import FAULTS, Action, Fault, parse_fault
from quorumshift_rehearsal.result import Outcome

_LOCK_SECONDS = 7200.0


def handover_steps(nodes: int) -> list[Moment]:
    """Return a moment for each step that the planner chooses in a fault-free handover from
    ``nodes`` blue tasks to as many green ones, in order."""
    observation = build_pre_handover_observation(nodes)
    path = plan_handover(
        observation,
        goal_for(observation, Colour.GREEN),
        server_kind("etcd").capabilities(),
        Policy(),
    ).path
    count: Counter[StepKind] = Counter()
    moments = []
    for row in path:
        if row.step is not None:
            count[row.step.kind] += 1
            moments.append(Moment(Phase.STEP, count[row.step.kind], row.step.kind))
    return moments


def build_pre_handover_observation(nodes: int) -> ClusterObservation:
    """Build a cluster as BeforeInstall and Install leave it: a quorum of the blue voters is locked,
    and the green tasks are running but haven't joined."""
    ids = [f"{number:x}" for number in range(1, nodes + 1)]
    reports = [
        MemberStatus(raft_id, term=2, leader=ids[0], last_index=9, applied_index=9)
        for raft_id in ids
    ]
    blue = [
        Node(
            address=f"10.0.0.{number}",
            colour=Colour.BLUE,
            role=RaftRole.VOTER,
            task=f"blue-{number}",
            ready=True,
            locked_until=_LOCK_SECONDS if number < quorum(nodes) else None,
            raft_id=report.raft_id,
            report=report,
        )
        for number, report in enumerate(reports)
    ]
    green = [
        Node(f"10.0.1.{number}", Colour.GREEN, RaftRole.NON_MEMBER, f"green-{number}", ready=True)
        for number in range(nodes)
    ]
    return ClusterObservation(0.0, (*blue, *green), nodes, MemberListSource.CONFIRMED)


def all_faults(nodes: int = 3, engine: str = CODEDEPLOY) -> list[str]:
    """List every fault at every moment for this cluster size and engine, in ``--fault`` syntax.

    Kills, a partitioned leader and an operator's stop occur before, during and after the traffic
    shift, and at each handover step. An alarm also occurs at each step of the traffic shift.
    """
    return [
        name
        for fault in FAULTS.values()
        if fault.engine in ("", engine)
        for name in _list_variants(fault, handover_steps(max(nodes, fault.nodes)))
    ]


def _list_variants(fault: Fault, steps: list[Moment]) -> Iterator[str]:
    """Yield ``NAME@MOMENT`` for each moment to test, or just the name if the timing is fixed."""
    if not fault.moments:
        yield fault.name
    for phase in fault.moments:
        moments = [Moment(phase)]
        if phase is Phase.STEP:
            moments = [step for step in steps if _has_target(fault.action, step, steps)]
        elif phase is Phase.TRAFFIC:
            moments = _TRAFFIC_MOMENTS if fault.action is Action.FIRE_ALARM else []
        yield from (f"{fault.name}@{moment}" for moment in moments)


_TRAFFIC_MOMENTS = [Moment(Phase.TRAFFIC, percent) for percent in range(10, 101, 10)]
"""The traffic shift steps in the sample's deployment configuration."""


def _has_target(action: Action, step: Moment, steps: list[Moment]) -> bool:
    """Return whether the blue leader or follower that the action needs still exists before
    ``step``.

    Until leadership is transferred, one of the remaining blue voters is the leader.
    """
    transfer_index = steps.index(Moment(Phase.STEP, 1, StepKind.TRANSFER))
    step_index = steps.index(step)
    if action in _BLUE_LEADER_ACTIONS:
        return step_index <= transfer_index
    if action in _BLUE_FOLLOWER_ACTIONS:
        removed = [moment for moment in steps[:step_index] if moment.kind is StepKind.REMOVE]
        blue_voters = sum(moment.kind is StepKind.REMOVE for moment in steps) - len(removed)
        return blue_voters > (1 if step_index <= transfer_index else 0)
    return True


_OUTCOMES = {
    "bad-image": Outcome.ROLLED_BACK,
    "late-crash": Outcome.ROLLED_BACK,
    "hang": Outcome.ROLLED_BACK,
    "hung-majority": Outcome.DEPLOYED,
    "moved-tag": Outcome.ROLLED_BACK,
    "twins": Outcome.ROLLED_BACK,
    "unhealthy-green": Outcome.ROLLED_BACK,
    "slow-green": Outcome.ROLLED_BACK,
    "failing-green": Outcome.ROLLED_BACK,
    "slow-learner": Outcome.ROLLED_BACK,
    "degraded": Outcome.FAILED,
    "lost-task": Outcome.DEPLOYED,
    "no-events": Outcome.DEPLOYED,
    "unapproved": Outcome.ROLLED_BACK,
    "unapproved-handover": Outcome.ROLLED_BACK,
    "hook-crash": Outcome.ROLLED_BACK,
    "hook-silent": Outcome.ROLLED_BACK,
    "hook-killed": Outcome.ROLLED_BACK,
    "schedule": Outcome.DEPLOYED,
    "move-leader": Outcome.DEPLOYED,
    "scale-in": Outcome.DEPLOYED,
    "scale-out": Outcome.DEPLOYED,
    "saw-tooth": Outcome.DEPLOYED,
    "replace": Outcome.DEPLOYED,
    "alarm": Outcome.ROLLED_BACK,
    "stop": Outcome.ROLLED_BACK,
    "stop-without-functions": Outcome.ROLLED_BACK,
    "functions-down": Outcome.ROLLED_BACK,
    "lost-quorum": Outcome.ROLLED_BACK,
    "deploy-killed": Outcome.FAILED,
    "second": Outcome.DEPLOYED,
    "preempt": Outcome.ROLLED_BACK,
    "stack-update": Outcome.DEPLOYED,
    "handover-killed": Outcome.DEPLOYED,
    "lost-reply": Outcome.DEPLOYED,
    "api-outage": Outcome.DEPLOYED,
}
"""The expected outcomes of the faults whose timing makes no difference."""
_ECS_OUTCOMES = _OUTCOMES | {
    "stop-without-functions": Outcome.FAILED,
    "functions-down": Outcome.FAILED,
    "stack-update": Outcome.ROLLED_BACK,
}

_BLUE_LEADER_ACTIONS = (
    Action.KILL_BLUE_LEADER,
    Action.INTERRUPT,
    Action.INTERRUPT_TWO,
    Action.RETIRE,
)
_BLUE_FOLLOWER_ACTIONS = (Action.KILL_BLUE_FOLLOWER, Action.INTERRUPT_FOLLOWER)
_ZONE_ACTIONS = (Action.LOSE_ZONE, Action.LOSE_ZONE_FOR_A_WHILE)
_TIMING_DEPENDENT_ACTIONS = (
    *_BLUE_LEADER_ACTIONS,
    *_BLUE_FOLLOWER_ACTIONS,
    *_ZONE_ACTIONS,
    *(Action.KILL_GREEN, Action.CUT_LEADER),
)

_CAUSES = {
    "bad-image": "exit",
    "unhealthy-green": "health",
    "slow-green": "alarm",
    "failing-green": "alarm",
    "slow-learner": "AfterAllowTraffic",
    "degraded": "tolerate 0 failures",
    "damaged-copy": "differs from the majority",
    "unapproved": "not approved",
    "unapproved-handover": "handover was not approved",
    "hook-crash": "BeforeAllowTraffic",
    "hook-silent": "did not complete within 60 minutes",
    "hook-killed": "failed without reporting a result",
    "alarm": "alarm",
    "stop": "stopped manually",
    "stop-without-functions": "stopped manually",
}
"""Text that the failed deployment's cause must contain, by fault."""
_ECS_CAUSES = _CAUSES | {"hook-killed": "The hook did not record a result"}
"""ECS detects a killed hook itself, so the watchdog doesn't report a result for it."""

_MAX_IN_FLIGHT_REQUESTS = 5
"""How many requests may fail because a task dies while serving them."""
_MAX_REQUESTS_BEFORE_ALARM = 40
"""How many requests may reach a bad version, at 50 a second, before an alarm rolls it back."""


def expected_outcomes(name: str, engine: str = CODEDEPLOY) -> tuple[Outcome, ...]:
    """Return the acceptable outcomes of a fault. Raises ``KeyError`` if none are listed.

    Once the handover has started, it continues without a dead node. If a blue voter dies earlier,
    the old cluster has no failure tolerance, so the deployment rolls back and the blue replacement
    becomes a voter. A partitioned node isn't replaced, so the cluster stays unhealthy unless the
    handover removes that node.
    """
    fault = parse_fault(name)
    if fault.action is Action.DAMAGE_COPY:  # succeeds if the damaged node is removed first
        return (Outcome.ROLLED_BACK, Outcome.DEPLOYED)
    if fault.action not in _TIMING_DEPENDENT_ACTIONS:
        return ((_ECS_OUTCOMES if engine == ECS else _OUTCOMES)[_strip_moment(name)],)
    phase = fault.moment.phase if fault.moment else Phase.START
    if fault.action is Action.KILL_GREEN:
        return (Outcome.ROLLED_BACK if phase is Phase.HANDED_OVER else Outcome.DEPLOYED,)
    if fault.action is Action.CUT_LEADER:
        return (Outcome.DEPLOYED, Outcome.ROLLED_BACK, Outcome.FAILED)
    if phase is Phase.AFTER:
        return (Outcome.DEPLOYED, Outcome.ROLLED_BACK)
    return (Outcome.DEPLOYED if phase is Phase.STEP else Outcome.ROLLED_BACK,)


def get_expected_cause(name: str, engine: str = CODEDEPLOY) -> str:
    """Return text that the cause must contain if the deployment fails, or "" if any cause will
    do."""
    return (_ECS_CAUSES if engine == ECS else _CAUSES).get(_strip_moment(name), "")


def loses_quorum(name: str) -> bool:
    """Return whether the fault deliberately loses the quorum, so all requests fail for a while."""
    return parse_fault(name).action in (Action.LOSE_QUORUM, Action.HANG_MAJORITY)


def max_failed_requests(name: str) -> int:
    """Return how many requests may fail: those that a task was serving when it died, or that
    reached a bad version before an alarm fired."""
    if _strip_moment(name) == "failing-green":
        return _MAX_REQUESTS_BEFORE_ALARM
    if parse_fault(name).action in _ZONE_ACTIONS:
        return 2 * _MAX_IN_FLIGHT_REQUESTS  # a zone has two of five tasks, or four of ten
    return _MAX_IN_FLIGHT_REQUESTS if _strip_moment(name).startswith("kill-") else 0


def _strip_moment(name: str) -> str:
    return name.partition("@")[0]
