"""Decides one iteration of the handover: analyse the cluster, choose the goal, search, decide.

The handover applies these safety rules:

- It waits during an election, when a quorum of voters hasn't confirmed the member list, and when
  the list is inconsistent (for example, two members share an address).
- It treats a voter as unhealthy once a problem has lasted for ``stabilisation_seconds``, or
  immediately if the task has stopped.
- It queries the voters again just before it removes a vote or a lock.
- It never promotes a green node that has bootstrapped a separate cluster. Unless ECS replaces that
  task within ``settle_deadline_seconds``, the handover is reversed.
- It never promotes a learner that didn't get the leader's data (see ``bad_copies``).
- It doesn't add voters or let blue stop while the cluster rejects writes, for example because of
  etcd's ``NOSPACE`` alarm.
- It's reversed if green runs a release from which the cluster couldn't return, unless the
  deployment is marked irreversible.

A *reverse handover* moves the votes back to blue. There's nothing to fall back to if it fails, so
it works around problems where it can. For example, it skips a step that the cluster rejects. If it
makes no progress for ``settle_deadline_seconds``, it also replaces unreachable voters and lagging
learners, and continues even if ECS refuses to lock a task. It still removes a green task's vote
before unlocking the task, and never reduces the healthy voters below ``minimum_voters``, unless you
deployed to a degraded cluster.

If someone else's protection of a blue task uses up ECS's limit, but expires within 30 minutes of
the start of the handover, the handover waits for it to expire.
"""

from dataclasses import dataclass, replace

from quorumshift.domain.cluster.observation import REFUSED_SNAPSHOT, ClusterObservation, Colour
from quorumshift.domain.cluster.policy import Capabilities, Policy
from quorumshift.domain.cluster.state import ClusterState
from quorumshift.domain.deployment.budgets import get_min_pause_seconds
from quorumshift.domain.handover.bad_copies import choose_advice, find_refusing_learner, has_voter
from quorumshift.domain.handover.between_deployments import (
    decide_without_deployment,
    trouble_text,
    votes_belong_to,
    with_votes_locked,
)
from quorumshift.domain.handover.cluster_analysis import ClusterAnalysis, analyse_cluster
from quorumshift.domain.handover.degraded import find_unfit_tasks, relax_for_rollback
from quorumshift.domain.handover.goal import Course, current_course, goal_for
from quorumshift.domain.handover.locks import has_external_protection
from quorumshift.domain.handover.memory import (
    Iteration,
    IterationDecision,
    Memory,
    StepResult,
    plan_stale_learner_removal,
    update_handover_memory,
)
from quorumshift.domain.handover.planner import choose_fallback_goal, plan_towards
from quorumshift.domain.handover.steps import (
    LONGEST_SECONDS,
    Plan,
    PlanDecision,
    RefusedSteps,
    Step,
    StepKind,
)
from quorumshift.domain.text import comma_list

PAUSE_RANGE_SECONDS = (1, 10)
"""The shortest and the longest pause between two iterations without progress, in seconds."""
MAX_PROTECTION_WAIT_SECONDS = 1800.0
"""How long the handover waits for somebody else's protection of a blue task to expire."""
DRAIN_PAUSE_SECONDS = 15
"""The pause between two counts of blue's users, in the deployment's seconds."""
WATCH_PAUSE_SECONDS = 30
"""The pause between two iterations that only wait for the alarms, in the deployment's seconds."""
DRAIN_DEADLINE_SECONDS = 2100.0
"""When the handover stops waiting for users, in real seconds since it began. CodeDeploy needs the
hook's result within an hour, and the rest of that hour is reserved for later problems."""


@dataclass(frozen=True, slots=True)
class _Context:
    """Everything that one iteration knows before it chooses a goal; see :func:`next_iteration`."""

    state: ClusterState
    analysis: ClusterAnalysis
    memory: Memory
    last: Iteration | None
    last_result: StepResult
    between_deployments: bool
    rolling_back: bool

    @property
    def at(self) -> float:
        """The time of the current observation, in epoch seconds."""
        return self.state.cluster.at

    @property
    def began(self) -> float:
        """When the handover began, in epoch seconds."""
        return self.last.began if self.last else self.at

    @property
    def drained_seconds(self) -> int:
        """How long the handover has already waited for blue's users to disconnect."""
        return self.last.drained_seconds if self.last else 0


@dataclass(frozen=True, slots=True)
class _Route:
    """A course, and the plan that the search found for it.

    The *course* is the colour that should get the votes, with flags that relax the rules. ``baked``
    means that the bake is over, and ``committed`` that the handover stays with green despite
    problems. ``last_resort`` lets a stuck reverse handover skip locks and replace unreachable
    voters.
    """

    course: Course
    plan: Plan
    stuck_since: float | None
    """When progress stopped, in epoch seconds, or ``None`` if it hasn't."""


@dataclass(frozen=True, slots=True)
class _Ruling:
    """A decision that a later rule may still overrule."""

    decision: IterationDecision
    reason: str
    pause: int = 0
    """Seconds until the next iteration, or 0 to leave that to :func:`_choose_pause`."""
    draining: int = 0
    """The part of the pause that waits for blue's users."""


def next_iteration(
    state: ClusterState,
    requested_colour: Colour,
    last: Iteration | None,
    last_result: StepResult | None,
    capabilities: Capabilities,
    policy: Policy,
    *,
    between_deployments: bool = False,
    rolling_back: bool = False,
    veto: str = "",
) -> Iteration:
    """Decide what the handover does next, without any side effects.

    ``requested_colour`` is the handover's original goal. ``last`` is the previous iteration, and
    ``last_result`` is the result of its step.

    ``between_deployments`` means that the handover was triggered by a task stopping or starting.
    Nothing is urgent then, so a running voter keeps its vote, however long it's unreachable.

    ``rolling_back`` means that it was started as a reverse handover, and no hook is waiting for it.
    It ends only after the deployment has stopped, because the locks can't be released earlier.

    ``veto`` is a reason why the votes must not move to green, if there is one.
    """
    if state.superseded:
        return _end_as_superseded(state, requested_colour, last)
    analysis = analyse_cluster(state.cluster, capabilities, policy)
    memory = _update_memory(analysis, last, last_result, between_deployments=between_deployments)
    result = last_result or StepResult(refused="")
    context = _Context(state, analysis, memory, last, result, between_deployments, rolling_back)

    course = current_course(requested_colour, last, stopped=state.stopped)
    if veto:
        course = replace(course, colour=Colour.BLUE, rollback_reason=veto)
    # A green member reports its release once it's a learner, which is before it gets a vote.
    if state.veto and course.colour is Colour.GREEN:
        course = replace(course, colour=Colour.BLUE, rollback_reason=state.veto)
    if course.colour is Colour.GREEN and (reason := _explain_bad_green_data(context)):
        course = replace(course, colour=Colour.BLUE, rollback_reason=reason)
    plan = _plan_course(context, course)
    route = _revise_route(context, _Route(course, plan, _find_stuck_since(context, plan, last)))
    return _build_iteration(context, route)


def _explain_bad_green_data(context: _Context) -> str:
    """Return why green's data rules it out, or an empty string. Without a blue voter, a rollback
    would only copy that data."""
    cluster = context.state.cluster
    if not has_voter(cluster, Colour.BLUE):
        return ""
    if (learner := find_refusing_learner(cluster)) and learner.colour is Colour.GREEN:
        return f"The new task {learner.address} {REFUSED_SNAPSHOT}. Check its logs"
    return context.last_result.refused if context.last_result.copies_differ else ""


def _end_as_superseded(
    state: ClusterState, requested_colour: Colour, last: Iteration | None
) -> Iteration:
    """End the handover without a change, because its deployment may no longer move the votes."""
    return Iteration(
        decision=IterationDecision.SUPERSEDED,
        goal=last.goal if last else requested_colour,
        plan=Plan(PlanDecision.WAIT, None, state.superseded, advice="", path=(), needs_green=False),
        reason=state.superseded,
        began=last.began if last else state.cluster.at,
        rollback_reason=last.rollback_reason if last else "",
    )


def _update_memory(
    analysis: ClusterAnalysis,
    last: Iteration | None,
    result: StepResult | None,
    *,
    between_deployments: bool,
) -> Memory:
    """Update the handover's memory with this observation and the result of the last step."""
    step = last.plan.step if last and last.decision is IterationDecision.STEP and result else None
    refusal_reason = result.refused if result else ""
    previous = last.memory if last else None
    return update_handover_memory(
        analysis, previous, step, refusal_reason, between_deployments=between_deployments
    )


# Search


def _plan_course(context: _Context, course: Course) -> Plan:
    """Plan for the course's goal. Instead of waiting for a learner whose task is gone, remove
    it.

    With ``allowDegraded``, the old version may never start. So a reverse handover leaves out the
    blue tasks that can't join, and lowers the policy to what the others provide.
    """
    analysis = context.analysis
    memory = context.memory
    goal = course.goal(analysis, memory)
    policy = course.relaxed(analysis.policy, memory)
    if context.state.allows_degraded and course.colour is Colour.BLUE:
        unfit = find_unfit_tasks(analysis.observation, memory.passed_over)
        goal = course.goal(analysis, memory, unfit)
        policy = relax_for_rollback(analysis, goal, policy)
    plan = plan_towards(analysis, goal, policy, _find_steps_to_avoid(context, course))
    is_waiting_on_path = plan.decision is PlanDecision.WAIT and plan.path
    step = plan_stale_learner_removal(analysis.observation, memory) or _plan_readmission(context)
    if is_waiting_on_path and step:
        return replace(plan, decision=PlanDecision.STEP, step=step, reason=step.reason)
    return plan


def _plan_readmission(context: _Context) -> Step | None:
    """Remove a learner that refused a snapshot, once the operator lets the rollback lose data. Only
    a new admission can tell it so. The wait keeps a snapshot that never loads from causing a hot
    loop."""
    state, deadline = context.state, context.analysis.policy.settle_deadline_seconds
    learner = find_refusing_learner(state.cluster)
    if not (learner and state.stopped and state.accepts_data_loss):
        return None
    since = (one.since for one in context.memory.unhealthy if one.address == learner.address)
    if context.at - next(since, context.at) < deadline:
        return None
    reason = "The learner must join again to accept a snapshot that loses data."
    return Step(StepKind.REMOVE, learner.address, learner.raft_id, learner.task, reason)


def _revise_route(context: _Context, route: _Route) -> _Route:
    """Change course and plan again if the bake has ended, or the route is blocked or stuck.

    A stuck reverse handover enters last-resort mode. A handover to green tries to roll back.

    The *bake* here is the pause of ``bake_before_majority``, just before the quorum needs green.
    """
    course = route.course
    plan = route.plan
    is_overdue = _is_stuck_past_deadline(context, route)
    if plan.baking and _bake_is_over(context):
        course = replace(course, baked=True)
        plan = _plan_course(context, course)
        # Ignore the last iteration, so that the settle deadline starts again.
        return _Route(course, plan, _find_stuck_since(context, plan, None))
    if course.colour is Colour.BLUE:
        if not is_overdue or context.between_deployments or course.last_resort:
            return route
        course = replace(course, last_resort=True)
        return _Route(course, _plan_course(context, course), route.stuck_since)
    if _awaits_external_protection(context.analysis.observation, plan, context.began):
        return replace(route, stuck_since=None)
    if plan.decision is PlanDecision.BLOCKED or (is_overdue and not plan.baking):
        return _fall_back(context, route)
    return route


def _fall_back(context: _Context, stuck: _Route) -> _Route:
    """Reverse a stuck handover to green. If the planner advises against blue, commit to green and
    look for another path."""
    cluster = context.analysis.observation
    refusals = context.memory.refusals
    fallback = choose_fallback_goal(context.analysis, goal_for(cluster, Colour.GREEN))
    if fallback != goal_for(cluster, Colour.BLUE):
        course = replace(stuck.course, committed=True)
        return _Route(course, _plan_course(context, course), stuck.stuck_since)
    reason = refusals[-1].why if refusals else stuck.plan.sentence
    if (waited := _seconds_since(stuck.stuck_since, context)) >= 1:
        reason = f"no progress for {waited:.0f} s: {reason}"
    course = replace(stuck.course, colour=Colour.BLUE, rollback_reason=reason)
    # The reverse handover gets a full settle deadline, counted from now.
    return _Route(course, _plan_course(context, course), context.at)


def _awaits_external_protection(cluster: ClusterObservation, plan: Plan, began: float) -> bool:
    """Whether the plan is only waiting for external protection of blue tasks that expires soon.

    That doesn't count as stuck, because blue couldn't stop any earlier. A path's first row is the
    current state, so a single row means that no step is planned.
    """
    protected = [
        node
        for node in cluster.nodes
        if node.colour is Colour.BLUE and has_external_protection(node, cluster.at)
    ]
    expires_soon = all(
        (node.foreign_until or 0) <= began + MAX_PROTECTION_WAIT_SECONDS for node in protected
    )
    no_path = plan.decision is PlanDecision.WAIT and len(plan.path) == 1
    # With an unhealthy voter, the protection may not be the only obstacle.
    return bool(protected) and expires_soon and no_path and not plan.path[0].unhealthy


def _find_stuck_since(context: _Context, plan: Plan, last: Iteration | None) -> float | None:
    """Return when progress stopped, or ``None`` if the handover is progressing.

    A step with no visible effect isn't progress, whatever the server replied. Nor is another step
    that is tried in its place, until a role, a lock or the leader changes.
    """
    since = last.stuck_since if last else None
    is_waiting = plan.decision in (PlanDecision.WAIT, PlanDecision.BLOCKED)
    # A refusal's ``until`` is the time of the last observation that showed the step not done.
    was_just_refused = any(refusal.until == context.at for refusal in context.memory.refusals)
    has_changed = last is None or last.memory.configuration != context.memory.configuration
    is_retrying = plan.decision is PlanDecision.STEP and since is not None and not has_changed
    if is_waiting or _list_suspect_voters(context, plan) or was_just_refused or is_retrying:
        return context.at if since is None else since
    return None


def _seconds_since(since: float | None, context: _Context) -> float:
    return context.at - since if since is not None else 0.0


def _bake_is_over(context: _Context) -> bool:
    """Whether the bake has lasted long enough. As with any wait, ``stuck_since`` marks its
    start."""
    waited = _seconds_since(context.last.stuck_since if context.last else None, context)
    return waited >= context.analysis.policy.stabilisation_seconds


def _is_stuck_past_deadline(context: _Context, route: _Route) -> bool:
    deadline = context.analysis.policy.settle_deadline_seconds
    return route.stuck_since is not None and context.at - route.stuck_since > deadline


def _find_steps_to_avoid(context: _Context, course: Course) -> RefusedSteps:
    """Return the repeatedly refused steps that this course should plan around."""
    return course.steps_to_avoid(context.analysis.policy, context.memory)


def _list_suspect_voters(context: _Context, plan: Plan) -> list[str]:
    """Return the voters that have only just become unhealthy, and so delay the planned step. A lock
    is never delayed, because it does no harm."""
    if plan.step is None or plan.step.kind is StepKind.LOCK:
        return []
    return context.memory.list_newly_unhealthy_voters(context.analysis.policy)


# Decide


def _build_iteration(context: _Context, route: _Route) -> Iteration:
    """Turn the plan into a decision. Each rule may overrule the ones before it."""
    route = _add_voter_locks(context, route)
    problem_since = _find_problem_since(context, route.plan)
    ruling = _adopt_plan_decision(context, route)
    ruling = drain_ruling = _wait_for_users(context, ruling, route.course.colour)
    ruling = _apply_rules_between_deployments(context, ruling, route.plan, problem_since)
    ruling, bad_copy = _report_bad_copy(context, ruling, route.plan)
    ruling = _wait_for_stop(context, ruling, route.plan)
    ruling = _enforce_timeout(context, ruling)

    number = context.last.number + 1 if context.last else 1
    # The operator is notified of a stuck reverse handover only once.
    was_notified = bool(context.last and context.last.notified)
    notify = (
        not was_notified
        and not context.between_deployments
        and (_is_rollback_stuck(context, route, ruling) or bool(bad_copy))
    )
    result, last = context.last_result, context.last
    earlier_test = last.rollback_test if last else None
    return Iteration(
        decision=ruling.decision,
        goal=route.course.colour,
        plan=route.plan,
        reason=ruling.reason,
        began=context.began,
        rollback_reason=route.course.rollback_reason,
        stuck_since=route.stuck_since,
        baked=route.course.baked,
        last_resort=route.course.last_resort,
        memory=context.memory,
        asked_before=_count_unavoidable_refusals(context, route),
        settle_seconds=max(
            ruling.pause or _choose_pause(context, route, ruling), get_min_pause_seconds(number)
        ),
        drained_seconds=context.drained_seconds + drain_ruling.draining,
        notified=was_notified or notify,
        notify=notify,
        problem_since=problem_since,
        number=number,
        bad_copy=bad_copy,
        uncompared=result.uncompared or (last.uncompared if last else ""),
        rollback_test=result.rollback_test if earlier_test is None else earlier_test,
    )


def _add_voter_locks(context: _Context, route: _Route) -> _Route:
    """Between deployments, amend the plan to lock every voter, unless ECS is refusing locks."""
    locks_refused = any(
        kind is StepKind.LOCK for kind, _ in _find_steps_to_avoid(context, route.course)
    )
    # ``busy`` is the ID of a deployment that has started since, and now manages the voters.
    if locks_refused or not context.between_deployments or context.state.busy:
        return route
    return replace(route, plan=with_votes_locked(context.analysis, route.plan))


def _adopt_plan_decision(context: _Context, route: _Route) -> _Ruling:
    """Adopt the plan's decision, but wait if a voter's health is in doubt or a blocked reverse
    handover may still succeed. Any refused steps are added to the reason."""
    plan = route.plan
    course = route.course
    decision = IterationDecision(plan.decision.value)
    reason = plan.sentence
    if suspects := _list_suspect_voters(context, plan):
        decision = IterationDecision.WAIT
        reason = (
            f"{comma_list(suspects)} may be unhealthy. Waiting for another poll to confirm before "
            "continuing."
        )
    elif plan.decision is PlanDecision.BLOCKED and course.colour is Colour.BLUE:
        # Wait, because the obstacle may go away, or else last-resort mode will begin. Even in that
        # mode, wait for a low desired count to be raised: only three reverse handovers can start.
        has_too_few_tasks = context.state.cluster.desired < context.analysis.policy.minimum_voters
        if (has_too_few_tasks and not context.between_deployments) or not course.last_resort:
            decision = IterationDecision.WAIT
    refusals = context.memory.describe_refusals() if decision is not IterationDecision.DONE else ""
    return _Ruling(decision, f"{reason} {refusals}".strip())


def _wait_for_users(context: _Context, ruling: _Ruling, goal: Colour) -> _Ruling:
    """Before blue may stop, give its users time to leave, and the alarms time to fire."""
    if ruling.decision is not IterationDecision.DONE or goal is not Colour.GREEN:
        return ruling
    wait = decide_drain_wait(
        context.state.cluster,
        context.analysis.policy,
        context.drained_seconds,
        context.at - context.began,
    )
    if wait.pause:
        return _Ruling(IterationDecision.WAIT, wait.text, wait.pause, draining=wait.pause)
    waited, needed = context.drained_seconds, context.state.watch_seconds
    if waited < needed and context.at - context.began < DRAIN_DEADLINE_SECONDS:
        pause = min(WATCH_PAUSE_SECONDS, needed - waited)
        text = (
            "Keeping blue until the alarms could have seen the new leader; waited "
            f"{waited / 60:.1f} of {needed / 60:.0f} min."
        )
        return _Ruling(IterationDecision.WAIT, text, pause, draining=pause)
    return replace(ruling, reason=f"{ruling.reason} {wait.text}".strip())


def _apply_rules_between_deployments(
    context: _Context, ruling: _Ruling, plan: Plan, problem_since: float | None
) -> _Ruling:
    """Between deployments, finish once the voters match the serving tasks, or a deployment starts.

    A lock step goes ahead whatever else is wrong: the fewer voters are healthy, the more each one
    matters.
    """
    if not context.between_deployments:
        return ruling
    if deployment_id := context.state.busy:
        return replace(
            ruling, decision=IterationDecision.DONE, reason=votes_belong_to(deployment_id)
        )
    if _is_lock_step(ruling, plan):
        return ruling
    verdict = decide_without_deployment(context.analysis, plan, problem_since)
    if verdict is None:
        return ruling
    decision, reason = verdict
    return replace(ruling, decision=IterationDecision(decision.value), reason=reason)


def _report_bad_copy(context: _Context, ruling: _Ruling, plan: Plan) -> tuple[_Ruling, str]:
    """If a blue learner with a bad copy is next to vote, explain that, and also return its task.
    Between deployments, give up: every other task would get the same data."""
    cluster = context.state.cluster
    step = plan.path[1].step if len(plan.path) > 1 else None
    node = cluster.node(step.address) if step and step.kind is StepKind.PROMOTE else None
    is_held = ruling.decision is IterationDecision.WAIT or plan.step == step
    if not (node and node.colour is Colour.BLUE and is_held) or context.state.busy:
        return ruling, ""
    if node.refused_snapshot:
        problem = f"{node.address} {REFUSED_SNAPSHOT}."
    elif context.last_result.copies_differ and context.last and context.last.plan.step == step:
        problem = context.last_result.refused
    else:
        return ruling, ""
    decision = IterationDecision.BLOCKED if context.between_deployments else ruling.decision
    reason = f"{problem} Next, {choose_advice(cluster)}."
    return replace(ruling, decision=decision, reason=reason), node.task or ""


def _wait_for_stop(context: _Context, ruling: _Ruling, plan: Plan) -> _Ruling:
    """In a rollback, move no vote until the deployment has stopped: it may already be stopping
    blue's tasks, which nobody can prevent. Locks may be taken before."""
    if not context.rolling_back or context.state.stopped or _is_lock_step(ruling, plan):
        return ruling
    reason = f"{ruling.reason} Waiting for the deployment to stop."
    return replace(
        ruling, decision=IterationDecision.WAIT, reason=reason, pause=max(PAUSE_RANGE_SECONDS)
    )


def _enforce_timeout(context: _Context, ruling: _Ruling) -> _Ruling:
    """Give up in time to answer the hook before CodeDeploy stops waiting."""
    if ruling.decision is IterationDecision.DONE or context.at - context.began <= LONGEST_SECONDS:
        return ruling
    reason = f"timed out after {LONGEST_SECONDS / 60:.0f} min: {ruling.reason}"
    return replace(ruling, decision=IterationDecision.BLOCKED, reason=reason)


def _is_lock_step(ruling: _Ruling, plan: Plan) -> bool:
    """Whether the next step takes a lock, which changes no vote."""
    step = plan.step if ruling.decision is IterationDecision.STEP else None
    return step is not None and step.kind is StepKind.LOCK


def _find_problem_since(context: _Context, plan: Plan) -> float | None:
    """Between deployments, return when a problem that no step can solve began, if there is one."""
    if (
        not context.between_deployments
        or context.state.busy
        or not trouble_text(context.analysis, plan)
    ):
        return None
    since = context.last.problem_since if context.last else None
    return since or context.at


def _count_unavoidable_refusals(context: _Context, route: _Route) -> int:
    """Return how often the planned step was refused if the search failed to avoid it, or else 0.

    The count makes each retry ask a different member.
    """
    step = route.plan.step
    if step is None or (step.kind, step.address) not in _find_steps_to_avoid(context, route.course):
        return 0
    return context.memory.count_refusals(step)


def _is_rollback_stuck(context: _Context, route: _Route, ruling: _Ruling) -> bool:
    """Whether an unfinished reverse handover has been stuck beyond the settle deadline.

    This pages someone, so last-resort mode first gets one step with which to resolve the problem.
    """
    is_ending = ruling.decision in (IterationDecision.DONE, IterationDecision.BLOCKED)
    was_last_resort = context.last is not None and context.last.last_resort
    has_new_remedy = ruling.decision is IterationDecision.STEP and not was_last_resort
    return (
        route.course.colour is Colour.BLUE
        and not (is_ending or has_new_remedy)
        and _is_stuck_past_deadline(context, route)
    )


def _choose_pause(context: _Context, route: _Route, ruling: _Ruling) -> int:
    """Return the seconds until the next iteration, backing off to a sixth of the time spent stuck.

    A step only returns once it's done, so it needs no pause unless steps are being refused without
    progress.
    """
    shortest, longest = PAUSE_RANGE_SECONDS
    since = route.stuck_since
    if ruling.decision is IterationDecision.STEP and (since is None or not context.memory.refusals):
        return 0
    if since is None:
        return shortest
    return min(longest, max(shortest, round((context.at - since) / 6)))


# Drain: blue's users get a limited time to disconnect


@dataclass(frozen=True, slots=True)
class DrainWait:
    """Whether to wait for blue's users."""

    text: str
    """A message with the user count and the time waited. It's empty if the policy requires no wait,
    or no node reports its users."""
    pause: int
    """Seconds until the next observation, or 0 to stop waiting."""


def decide_drain_wait(
    cluster: ClusterObservation, policy: Policy, waited: int, elapsed: float
) -> DrainWait:
    """Decide whether to keep waiting for blue's users to disconnect, now that blue could stop.

    ``waited`` is the sum of the drain pauses so far, and ``elapsed`` is the real time since the
    handover began, both in seconds. The pauses are added up instead of measured, because in a
    rehearsal the deployment's clock runs faster than the cluster's.
    """
    users = count_blue_users(cluster)
    max_wait = policy.drain_minutes * 60
    if users is None or not max_wait:
        return DrainWait(text="", pause=0)
    text = f"{users:,} user{' is' if users == 1 else 's are'} still connected to blue"
    text += (
        f" (limit {policy.drain_connections:,}); waited {waited / 60:.1f} of {max_wait / 60:.0f}"
    )
    remaining = max(0, max_wait - waited) if users > policy.drain_connections else 0
    if remaining and elapsed >= DRAIN_DEADLINE_SECONDS:
        return DrainWait(
            f"{text} min. Continuing now so that the lifecycle hook does not time out.",
            pause=0,
        )
    return DrainWait(f"{text} min.", min(DRAIN_PAUSE_SECONDS, remaining))


def count_blue_users(cluster: ClusterObservation) -> int | None:
    """Return how many users are connected to blue tasks, or ``None`` if no task reports that."""
    counts = [
        node.connections
        for node in cluster.nodes
        if node.colour is Colour.BLUE and node.connections is not None
    ]
    return sum(counts) if counts else None
