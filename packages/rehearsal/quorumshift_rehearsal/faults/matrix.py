"""Every fault at every moment, and how each should end: as data, for tests and benchmarks.

``make bench ARGS='--only faults'`` compares it with what comes of each.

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

from __future__ import annotations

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

_HOURS = 7200.0


def handover_steps(nodes: int) -> list[Moment]:
    """The steps of a handover from ``nodes`` tasks to as many in which nothing goes wrong, in
    their order: the planner's own path."""
    seen = before_the_handover(nodes)
    path = plan_handover(
        seen, goal_for(seen, Colour.GREEN), server_kind("etcd").capabilities(), Policy()
    ).path
    count: Counter[StepKind] = Counter()
    moments = []
    for row in path:
        if row.step is not None:
            count[row.step.kind] += 1
            moments.append(Moment(Phase.STEP, count[row.step.kind], row.step.kind))
    return moments


def before_the_handover(nodes: int) -> ClusterObservation:
    """As BeforeInstall and Install leave it: a quorum of blue is locked, green runs."""
    ids = [f"{number:x}" for number in range(1, nodes + 1)]
    said = [
        MemberStatus(each, term=2, leader=ids[0], last_index=9, applied_index=9) for each in ids
    ]
    blue = [
        Node(
            address=f"10.0.0.{number}",
            colour=Colour.BLUE,
            role=RaftRole.VOTER,
            task=f"blue-{number}",
            ready=True,
            locked_until=_HOURS if number < quorum(nodes) else None,
            raft_id=report.raft_id,
            report=report,
        )
        for number, report in enumerate(said)
    ]
    green = [
        Node(f"10.0.1.{number}", Colour.GREEN, RaftRole.NON_MEMBER, f"green-{number}", ready=True)
        for number in range(nodes)
    ]
    return ClusterObservation(0.0, (*blue, *green), nodes, MemberListSource.CONFIRMED)


def all_faults(nodes: int = 3, engine: str = CODEDEPLOY) -> list[str]:
    """Every fault at every moment that a rehearsal of so many tasks has, as ``--fault`` takes it.

    Kills, a cut-off leader and the operator's stop come before, during and after the shift and at
    each step of the handover; an alarm at each step of the traffic, too.
    """
    return [
        name
        for fault in FAULTS.values()
        if fault.engine in ("", engine)
        for name in _of(fault, handover_steps(max(nodes, fault.nodes)))
    ]


def _of(fault: Fault, steps: list[Moment]) -> Iterator[str]:
    if not fault.moments:
        yield fault.name
    for phase in fault.moments:
        moments = [Moment(phase)]
        if phase is Phase.STEP:
            moments = [step for step in steps if _can_strike(fault.action, step, steps)]
        elif phase is Phase.TRAFFIC:
            moments = _SHARES if fault.action is Action.FIRE_ALARM else []
        yield from (f"{fault.name}@{moment}" for moment in moments)


_SHARES = [Moment(Phase.TRAFFIC, share) for share in range(10, 101, 10)]
"""Of the sample's deployment configuration."""


def _can_strike(action: Action, step: Moment, steps: list[Moment]) -> bool:
    """Whether there still is a blue leader, or a blue follower, just before ``step``."""
    moved = steps.index(Moment(Phase.STEP, 1, StepKind.TRANSFER))
    at = steps.index(step)
    if action in _OF_BLUE_LEADER:
        return at <= moved
    if action in _OF_BLUE_FOLLOWER:
        removed = [each for each in steps[:at] if each.kind is StepKind.REMOVE]
        blue = sum(each.kind is StepKind.REMOVE for each in steps) - len(removed)
        return blue > (1 if at <= moved else 0)
    return True


_ENDS = {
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
"""How faults end that end alike at every moment."""
_ENDS_BY_ECS = _ENDS | {
    "stop-without-functions": Outcome.FAILED,
    "functions-down": Outcome.FAILED,
    "stack-update": Outcome.ROLLED_BACK,
}

_OF_BLUE_LEADER = (Action.KILL_BLUE_LEADER, Action.INTERRUPT, Action.INTERRUPT_TWO, Action.RETIRE)
_OF_BLUE_FOLLOWER = (Action.KILL_BLUE_FOLLOWER, Action.INTERRUPT_FOLLOWER)
_OF_A_ZONE = (Action.LOSE_ZONE, Action.LOSE_ZONE_FOR_A_WHILE)
_BY_MOMENT = (
    *_OF_BLUE_LEADER,
    *_OF_BLUE_FOLLOWER,
    *_OF_A_ZONE,
    *(Action.KILL_GREEN, Action.CUT_LEADER),
)
"""What ends as its moment says."""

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
"""What the cause says, beside how it ended."""
_CAUSES_BY_ECS = _CAUSES | {"hook-killed": "The hook did not record a result"}
"""ECS notices a dead hook itself, so the watchdog does not answer for it."""

_IN_FLIGHT = 5
"""Requests that may break with a task that dies while it serves them."""
_UNTIL_THE_ALARM = 40
"""Requests that a bad version may answer, at 50 a second, before an alarm takes it away."""


def expected(name: str, engine: str = CODEDEPLOY) -> tuple[Outcome, ...]:
    """How a fault may end. Raises ``KeyError`` for one whose end nobody wrote down here.

    A dead node is nobody's vote any more once the handover goes on without it; before, a blue
    voter that died leaves the old cluster without tolerance, so the deployment ends and the votes
    are put in order with blue's replacement. A node that is cut off is not replaced: where the
    handover does not take it out, the cluster is not well in the end.
    """
    fault = parse_fault(name)
    if fault.action is Action.DAMAGE_COPY:  # it is deployed if the damaged one goes first
        return (Outcome.ROLLED_BACK, Outcome.DEPLOYED)
    if fault.action not in _BY_MOMENT:
        return ((_ENDS_BY_ECS if engine == ECS else _ENDS)[_kind(name)],)
    phase = fault.moment.phase if fault.moment else Phase.START
    if fault.action is Action.KILL_GREEN:
        return (Outcome.ROLLED_BACK if phase is Phase.HANDED_OVER else Outcome.DEPLOYED,)
    if fault.action is Action.CUT_LEADER:
        return (Outcome.DEPLOYED, Outcome.ROLLED_BACK, Outcome.FAILED)
    if phase is Phase.AFTER:
        return (Outcome.DEPLOYED, Outcome.ROLLED_BACK)
    return (Outcome.DEPLOYED if phase is Phase.STEP else Outcome.ROLLED_BACK,)


def cause_of(name: str, engine: str = CODEDEPLOY) -> str:
    """Words that the cause holds when a fault did not end in ``Deployed``; empty: any."""
    return (_CAUSES_BY_ECS if engine == ECS else _CAUSES).get(_kind(name), "")


def loses_quorum(name: str) -> bool:
    """Whether the quorum is lost on purpose. Then nobody is served for a while."""
    return parse_fault(name).action in (Action.LOSE_QUORUM, Action.HANG_MAJORITY)


def may_fail(name: str) -> int:
    """How many requests may fail: those that a task was serving when it died, or that a bad version
    got before an alarm fired."""
    if _kind(name) == "failing-green":
        return _UNTIL_THE_ALARM
    if parse_fault(name).action in _OF_A_ZONE:
        return 2 * _IN_FLIGHT  # of five tasks two end, of ten four
    return _IN_FLIGHT if _kind(name).startswith("kill-") else 0


def _kind(name: str) -> str:
    return name.partition("@")[0]
