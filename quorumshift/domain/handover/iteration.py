"""Decides one iteration of the handover: derive the facts, choose the goal, search, decide.

The handover applies these safety rules:

- It waits during an election, when a quorum of voters hasn't confirmed the member list, and when
  the list is inconsistent (for example, two members share an address).
- It treats a voter as unhealthy once a problem has lasted for ``stabilisation_seconds``, or
  immediately if the task has stopped.
- It queries the voters again just before it removes a vote or a lock.
- It never promotes a green node that has bootstrapped a separate cluster. Unless ECS replaces that
  task within ``settle_deadline_seconds``, the handover is reversed.
- It doesn't add voters or let blue stop while the cluster rejects writes, for example because of
  etcd's ``NOSPACE`` alarm.

A *reverse handover* moves the votes back to blue. There's nothing to fall back to if it fails, so
it works around problems where it can. For example, it skips a step that the cluster rejects. If it
makes no progress for ``settle_deadline_seconds``, it also replaces unreachable voters and lagging
learners, and continues even if ECS refuses to lock a task. It still removes a green task's vote
before unlocking the task, and never reduces the healthy voters below ``minimum_voters``, unless you
deployed to a degraded cluster.

If someone else's protection of a blue task uses up ECS's limit, but expires within 30 minutes of
the start of the handover, the handover waits for it to expire.
"""

from __future__ import annotations

from dataclasses import dataclass, replace

from quorumshift.domain.cluster.observation import ClusterObservation, Colour
from quorumshift.domain.cluster.policy import Capabilities, Policy
from quorumshift.domain.cluster.state import ClusterState
from quorumshift.domain.deployment.budgets import least_pause
from quorumshift.domain.handover.between_deployments import (
    decide_without_deployment,
    trouble_text,
    votes_belong_to,
    with_votes_locked,
)
from quorumshift.domain.handover.cluster_analysis import ClusterAnalysis, derive_facts
from quorumshift.domain.handover.degraded import find_unfit_tasks, relax_for_rollback
from quorumshift.domain.handover.goal import Course, current_course, goal_for
from quorumshift.domain.handover.locks import has_external_protection
from quorumshift.domain.handover.memory import (
    Iteration,
    IterationDecision,
    Memory,
    StepResult,
    lost_learner_step,
    updated_memory,
)
from quorumshift.domain.handover.planner import fallback_goal, plan_towards
from quorumshift.domain.handover.steps import (
    LONGEST_SECONDS,
    Plan,
    PlanDecision,
    RefusedSteps,
    StepKind,
)
from quorumshift.domain.text import comma_list

PAUSES = (1, 10)
"""The shortest and the longest pause between two iterations without progress, in seconds."""
PROTECTION_SECONDS = 1800.0
"""How long the handover waits for somebody else's protection of a blue task to expire."""
DRAIN_PAUSE_SECONDS = 15
"""The pause between two counts of blue's users, in the deployment's seconds."""
DRAIN_DEADLINE_SECONDS = 2100.0
"""After this time the handover waits for no user any more, in real seconds since it began.
CodeDeploy needs the hook's result within an hour, and some of it is kept for what may still go
wrong."""


@dataclass(frozen=True, slots=True)
class _Context:
    """Everything that one iteration knows before it chooses a goal; see :func:`next_iteration`."""

    state: ClusterState
    facts: ClusterAnalysis
    memory: Memory
    last: Iteration | None
    between_deployments: bool
    rolling_back: bool

    @property
    def at(self) -> float:
        return self.state.cluster.at

    @property
    def began(self) -> float:
        return self.last.began if self.last else self.at

    @property
    def drained_seconds(self) -> int:
        return self.last.drained_seconds if self.last else 0


@dataclass(frozen=True, slots=True)
class _Route:
    """A course, and the plan that the search found for it."""

    course: Course
    plan: Plan
    stuck_since: float | None
    """Since when there has been no progress, in epoch seconds; ``None``: there is progress."""


@dataclass(frozen=True, slots=True)
class _Ruling:
    """A decision that a later rule may still overrule."""

    decision: IterationDecision
    reason: str
    pause: int = 0
    """Seconds until the next iteration; 0: :func:`_pause` chooses."""
    draining: int = 0
    """The part of the pause that waits for blue's users."""


def next_iteration(
    state: ClusterState,
    asked: Colour,
    last: Iteration | None,
    last_result: StepResult | None,
    capabilities: Capabilities,
    policy: Policy,
    *,
    between_deployments: bool = False,
    rolling_back: bool = False,
    veto: str = "",
) -> Iteration:
    """Decide what the handover does next. Pure.

    ``asked``: the colour that the handover was started for. ``last``, ``last_result``: the previous
    iteration, and the result of its step.

    ``between_deployments``: it was started because a task stopped or started. Nothing is urgent
    then, so a voter whose task runs keeps its vote, however long it is unreachable.

    ``rolling_back``: it was started as a reverse handover, and no hook waits for it. It ends only
    after the deployment has stopped, because the locks cannot be released before.

    ``veto``: why the votes must not move to green, if there is such a reason.
    """
    if state.superseded:
        return _superseded(state, asked, last)
    facts = derive_facts(state.cluster, capabilities, policy)
    memory = _remember(facts, last, last_result, between_deployments=between_deployments)
    now = _Context(state, facts, memory, last, between_deployments, rolling_back)

    course = current_course(asked, last, stopped=state.stopped)
    if veto:
        course = replace(course, colour=Colour.BLUE, rollback_reason=veto)
    if last_result and last_result.copies_differ and course.colour is Colour.GREEN:
        course = replace(course, colour=Colour.BLUE, rollback_reason=last_result.refused)
    plan = _search(now, course)
    route = _revised(now, _Route(course, plan, _stuck_since(now, plan, last)))
    return _decide(now, route)


def _superseded(state: ClusterState, asked: Colour, last: Iteration | None) -> Iteration:
    """End without a change: the votes no longer belong to this deployment."""
    return Iteration(
        decision=IterationDecision.SUPERSEDED,
        goal=last.goal if last else asked,
        plan=Plan(PlanDecision.WAIT, None, state.superseded, "", (), needs_green=False),
        reason=state.superseded,
        began=last.began if last else state.cluster.at,
        rollback_reason=last.rollback_reason if last else "",
    )


def _remember(
    facts: ClusterAnalysis,
    last: Iteration | None,
    result: StepResult | None,
    *,
    between_deployments: bool,
) -> Memory:
    """Add the facts, and the result of the last step, to the memory."""
    step = last.plan.step if last and last.decision is IterationDecision.STEP and result else None
    answer = result.refused if result else ""
    before = last.memory if last else None
    return updated_memory(facts, before, step, answer, between_deployments=between_deployments)


# Search


def _search(now: _Context, course: Course) -> Plan:
    """Plan for the course's goal. A learner whose task is gone is removed, not waited for."""
    facts, memory = now.facts, now.memory
    goal, policy = course.goal(facts, memory), course.relaxed(facts.policy, memory)
    if now.state.allows_degraded and course.colour is Colour.BLUE:
        goal = course.goal(facts, memory, find_unfit_tasks(facts.observation, memory.passed_over))
        policy = relax_for_rollback(facts, goal, policy)
    plan = plan_towards(facts, goal, policy, _avoided(now, course))
    waits = plan.decision is PlanDecision.WAIT and plan.path
    if waits and (step := lost_learner_step(facts.observation, memory)):
        return replace(plan, decision=PlanDecision.STEP, step=step, reason=step.reason)
    return plan


def _revised(now: _Context, route: _Route) -> _Route:
    """Return the route, or another one if it cannot go on. At most one case applies."""
    course, plan, late = route.course, route.plan, _is_late(now, route)
    if plan.baking and _bake_is_over(now):
        course = replace(course, baked=True)
        plan = _search(now, course)
        return _Route(course, plan, _stuck_since(now, plan, None))  # the deadline begins anew
    if course.colour is Colour.BLUE:
        if not late or now.between_deployments or course.last_resort:
            return route
        course = replace(course, last_resort=True)
        return _Route(course, _search(now, course), route.stuck_since)
    if _awaits_slots(now.facts.observation, plan, now.began):
        return replace(route, stuck_since=None)
    if plan.decision is PlanDecision.BLOCKED or (late and not plan.baking):
        return _roll_back(now, route)
    return route


def _roll_back(now: _Context, stuck: _Route) -> _Route:
    """Head for blue; if there is no path to it, try another path to green."""
    seen, refusals = now.facts.observation, now.memory.refusals
    if fallback_goal(now.facts, goal_for(seen, Colour.GREEN)) != goal_for(seen, Colour.BLUE):
        course = replace(stuck.course, committed=True)
        return _Route(course, _search(now, course), stuck.stuck_since)
    reason = refusals[-1].why if refusals else stuck.plan.sentence
    if (waited := _seconds_since(stuck.stuck_since, now)) >= 1:
        reason = f"no progress for {waited:.0f} s: {reason}"
    course = replace(stuck.course, colour=Colour.BLUE, rollback_reason=reason)
    return _Route(course, _search(now, course), now.at)


def _awaits_slots(seen: ClusterObservation, plan: Plan, began: float) -> bool:
    """Whether the plan waits for foreign task protections that expire soon. That does not
    count as stuck: blue could not stop before they expire anyway."""
    theirs = [
        n for n in seen.nodes if n.colour is Colour.BLUE and has_external_protection(n, seen.at)
    ]
    soon = all((node.foreign_until or 0) <= began + PROTECTION_SECONDS for node in theirs)
    no_path = plan.decision is PlanDecision.WAIT and len(plan.path) == 1
    return bool(theirs) and soon and no_path and not plan.path[0].unhealthy


def _stuck_since(now: _Context, plan: Plan, last: Iteration | None) -> float | None:
    """Since when there has been no progress; ``None``: there is progress.

    A step that the cluster does not show is no progress, whatever the reply was. Nor is another
    step that is tried in its place, until a role, a lock or the leader changes.
    """
    since = last.stuck_since if last else None
    waits = plan.decision in (PlanDecision.WAIT, PlanDecision.BLOCKED)
    undone = any(refusal.until == now.at for refusal in now.memory.refusals)
    moved = last is None or last.memory.configuration != now.memory.configuration
    trying = plan.decision is PlanDecision.STEP and since is not None and not moved
    if waits or _unconfirmed(now, plan) or undone or trying:
        return now.at if since is None else since
    return None


def _seconds_since(since: float | None, now: _Context) -> float:
    return now.at - since if since is not None else 0.0


def _bake_is_over(now: _Context) -> bool:
    waited = _seconds_since(now.last.stuck_since if now.last else None, now)
    return waited >= now.facts.policy.stabilisation_seconds


def _is_late(now: _Context, route: _Route) -> bool:
    deadline = now.facts.policy.settle_deadline_seconds
    return route.stuck_since is not None and now.at - route.stuck_since > deadline


def _avoided(now: _Context, course: Course) -> RefusedSteps:
    return course.steps_to_avoid(now.facts.policy, now.memory)


def _unconfirmed(now: _Context, plan: Plan) -> list[str]:
    """The voters that have only just become unhealthy, and so hold the step back. A lock is never
    held back: it does no harm."""
    if plan.step is None or plan.step.kind is StepKind.LOCK:
        return []
    return now.memory.unconfirmed(now.facts.policy)


# Decide


def _decide(now: _Context, route: _Route) -> Iteration:
    """Turn the plan into a decision. Each rule may overrule the ones before it."""
    route = _with_votes_locked(now, route)
    problem_since = _problem_since(now, route.plan)
    ruling = _follow_plan(now, route)
    ruling = drained = _wait_for_users(now, ruling, route.course.colour)
    ruling = _follow_tasks(now, ruling, route.plan, problem_since)
    ruling = _wait_for_stop(now, ruling, route.plan)
    ruling = _give_up_late(now, ruling)

    number = now.last.number + 1 if now.last else 1
    notified = bool(now.last and now.last.notified)
    notify = not notified and not now.between_deployments and _is_rollback_stuck(now, route, ruling)
    return Iteration(
        decision=ruling.decision,
        goal=route.course.colour,
        plan=route.plan,
        reason=ruling.reason,
        began=now.began,
        rollback_reason=route.course.rollback_reason,
        stuck_since=route.stuck_since,
        baked=route.course.baked,
        last_resort=route.course.last_resort,
        memory=now.memory,
        asked_before=_asked_before(now, route),
        settle_seconds=max(ruling.pause or _pause(now, route, ruling), least_pause(number)),
        drained_seconds=now.drained_seconds + drained.draining,
        notified=notified or notify,
        notify=notify,
        problem_since=problem_since,
        number=number,
    )


def _with_votes_locked(now: _Context, route: _Route) -> _Route:
    """Between deployments: lock every vote, unless ECS refuses locks."""
    refused = any(kind is StepKind.LOCK for kind, _ in _avoided(now, route.course))
    if refused or not now.between_deployments or now.state.busy:
        return route
    return replace(route, plan=with_votes_locked(now.facts, route.plan))


def _follow_plan(now: _Context, route: _Route) -> _Ruling:
    """Decide as planned, and add the refused steps to its reason."""
    plan, course = route.plan, route.course
    decision, reason = IterationDecision(plan.decision.value), plan.sentence
    if who := _unconfirmed(now, plan):
        decision = IterationDecision.WAIT
        reason = (
            f"{comma_list(who)} may be unhealthy. Waiting for another poll to confirm before "
            "continuing."
        )
    elif plan.decision is PlanDecision.BLOCKED and course.colour is Colour.BLUE:
        # The obstacle may go away, and otherwise the last resort follows. A desired count that is
        # too low is waited for even then: only three reverse handovers can be started.
        too_few = now.state.cluster.desired < now.facts.policy.minimum_voters
        if (too_few and not now.between_deployments) or not course.last_resort:
            decision = IterationDecision.WAIT
    refused = now.memory.refusals_text() if decision is not IterationDecision.DONE else ""
    return _Ruling(decision, f"{reason} {refused}".strip())


def _wait_for_users(now: _Context, ruling: _Ruling, goal: Colour) -> _Ruling:
    """Before blue may stop, give its users some time to leave."""
    if ruling.decision is not IterationDecision.DONE or goal is not Colour.GREEN:
        return ruling
    wait = drain_wait(now.state.cluster, now.facts.policy, now.drained_seconds, now.at - now.began)
    if wait.pause:
        return _Ruling(IterationDecision.WAIT, wait.text, wait.pause, draining=wait.pause)
    return replace(ruling, reason=f"{ruling.reason} {wait.text}".strip())


def _follow_tasks(
    now: _Context, ruling: _Ruling, plan: Plan, problem_since: float | None
) -> _Ruling:
    """Between deployments: be done when every serving task votes and nobody else does. Locks come
    first, whatever else is wrong: the fewer votes are healthy, the more each counts."""
    if not now.between_deployments:
        return ruling
    if busy := now.state.busy:
        return replace(ruling, decision=IterationDecision.DONE, reason=votes_belong_to(busy))
    if _only_locks(ruling, plan):
        return ruling
    verdict = decide_without_deployment(now.facts, plan, problem_since)
    if verdict is None:
        return ruling
    decision, reason = verdict
    return replace(ruling, decision=IterationDecision(decision.value), reason=reason)


def _wait_for_stop(now: _Context, ruling: _Ruling, plan: Plan) -> _Ruling:
    """In a rollback, move no vote until the deployment has stopped: it may already be stopping
    blue's tasks, which nobody can prevent. Locks may be taken before."""
    if not now.rolling_back or now.state.stopped or _only_locks(ruling, plan):
        return ruling
    reason = f"{ruling.reason} Waiting for the deployment to stop."
    return replace(ruling, decision=IterationDecision.WAIT, reason=reason, pause=PAUSES[1])


def _give_up_late(now: _Context, ruling: _Ruling) -> _Ruling:
    """Give up in time to answer the hook before CodeDeploy stops waiting."""
    if ruling.decision is IterationDecision.DONE or now.at - now.began <= LONGEST_SECONDS:
        return ruling
    reason = f"timed out after {LONGEST_SECONDS / 60:.0f} min: {ruling.reason}"
    return replace(ruling, decision=IterationDecision.BLOCKED, reason=reason)


def _only_locks(ruling: _Ruling, plan: Plan) -> bool:
    """Whether the next step takes a lock, which changes no vote."""
    step = plan.step if ruling.decision is IterationDecision.STEP else None
    return step is not None and step.kind is StepKind.LOCK


def _problem_since(now: _Context, plan: Plan) -> float | None:
    """Between deployments: since when there has been a problem that no step solves."""
    if not now.between_deployments or now.state.busy or not trouble_text(now.facts, plan):
        return None
    return (now.last.problem_since if now.last else None) or now.at


def _asked_before(now: _Context, route: _Route) -> int:
    """How often the step was refused, if the search found no path around it."""
    step = route.plan.step
    if step is None or (step.kind, step.address) not in _avoided(now, route.course):
        return 0
    return now.memory.tried(step)


def _is_rollback_stuck(now: _Context, route: _Route, ruling: _Ruling) -> bool:
    """Whether a reverse handover goes on, and has been stuck for longer than the deadline."""
    ends = ruling.decision in (IterationDecision.DONE, IterationDecision.BLOCKED)
    return route.course.colour is Colour.BLUE and not ends and _is_late(now, route)


def _pause(now: _Context, route: _Route, ruling: _Ruling) -> int:
    """Whole seconds until the next iteration. A step returns only when it is done, so no pause
    follows it, unless steps are being refused without progress."""
    shortest, longest = PAUSES
    since = route.stuck_since
    if ruling.decision is IterationDecision.STEP and (since is None or not now.memory.refusals):
        return 0
    if since is None:
        return shortest
    return min(longest, max(shortest, round((now.at - since) / 6)))


# Drain: blue's users get a limited time to disconnect


@dataclass(frozen=True, slots=True)
class DrainWait:
    """Whether to wait for blue's users."""

    text: str
    """How many users there are and how long it has waited; empty: the policy requires no wait, or
    no node reports its users."""
    pause: int
    """Seconds until the next observation; 0: do not wait any longer."""


def drain_wait(seen: ClusterObservation, policy: Policy, waited: int, lasted: float) -> DrainWait:
    """Whether to wait for blue's users, now that blue could stop.

    ``waited``: all pauses for users so far, in the deployment's seconds. They are counted, not
    measured: ``seen.at`` and ``lasted``, the time since the handover began, are the cluster's
    seconds, and in a rehearsal a deployment runs faster than its cluster.
    """
    users = users_of_blue(seen)
    longest = policy.drain_minutes * 60
    if users is None or not longest:
        return DrainWait("", 0)
    text = f"{users:,} user{' is' if users == 1 else 's are'} still connected to blue"
    text += f" (limit {policy.drain_connections:,}); waited {waited / 60:.1f} of {longest / 60:.0f}"
    left = max(0, longest - waited) if users > policy.drain_connections else 0
    if left and lasted >= DRAIN_DEADLINE_SECONDS:
        return DrainWait(
            f"{text} min. Continuing now so that the lifecycle hook does not time out.",
            0,
        )
    return DrainWait(f"{text} min.", min(DRAIN_PAUSE_SECONDS, left))


def users_of_blue(seen: ClusterObservation) -> int | None:
    """Return how many users are connected to blue tasks; ``None``: no task reports it."""
    reported = [
        node.connections
        for node in seen.nodes
        if node.colour is Colour.BLUE and node.connections is not None
    ]
    return sum(reported) if reported else None
