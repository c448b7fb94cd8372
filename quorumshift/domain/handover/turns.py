"""One turn of the handover: from what is seen, and what the turn before left, to a decision.

The route says where the handover is going and what the planner answers. Then each phase takes the
ruling of the phase before and may overrule it.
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
    with_votes_locked,
)
from quorumshift.domain.handover.draining import drain_wait
from quorumshift.domain.handover.memory import Memory, updated_memory
from quorumshift.domain.handover.planned import Iteration, IterationDecision, StepResult
from quorumshift.domain.handover.route import PlanningRules, Route, find_route
from quorumshift.domain.handover.steps import Plan, PlanDecision, StepKind
from quorumshift.domain.text import comma_list

LONGEST_SECONDS = 2400.0
"""A handover gives up after forty minutes. CodeDeploy waits sixty for its answer."""
PAUSES = (1, 10)
"""The shortest and the longest pause between two looks while nothing moves, in seconds."""


@dataclass(frozen=True, slots=True)
class _Turn:
    """What this turn decides from, besides the route."""

    look: ClusterState
    """What is seen now."""
    last: Iteration | None
    """What the turn before decided."""
    policy: Policy
    """What the team requires."""
    between_deployments: bool
    """Whether the votes follow the tasks, without a deployment."""
    called_home: bool
    """Whether nobody waits for an answer, and the votes are to go back to blue."""

    @property
    def seen(self) -> ClusterObservation:
        return self.look.cluster

    @property
    def lasted(self) -> float:
        """For how many seconds the handover has run."""
        return self.seen.at - self.last.began if self.last else 0.0

    @property
    def drained_seconds(self) -> int:
        """For how long it had waited for blue's users before this turn."""
        return self.last.drained_seconds if self.last else 0


@dataclass(frozen=True, slots=True)
class _Ruling:
    """What a phase decides."""

    decision: IterationDecision
    """What to do next."""
    reason: str
    """Why."""
    pause: int = 0
    """Seconds until the next look; 0: as many as fit how long nothing has moved."""
    draining: int = 0
    """The part of the pause that is for blue's users."""


def next_iteration(
    look: ClusterState,
    asked: Colour,
    last: Iteration | None,
    last_result: StepResult | None,
    dialect: Capabilities,
    policy: Policy,
    *,
    between_deployments: bool = False,
    called_home: bool = False,
) -> Iteration:
    """Decide one turn. Pure.

    ``asked``: the colour that was to vote when the handover began. ``last``, ``last_result``: what
    the turn before decided, and what came of its step. ``between_deployments``: a task that ended
    or started is the reason, not a deployment. Then nothing has to be done by a certain time, so a
    voter whose task runs keeps its vote, however long it is silent. ``called_home``: nobody waits
    for an answer. Then the end is when the deployment has stopped, because only then the locks can
    be given back.
    """
    if look.overtaken:
        return _overtaken(look, asked, last)
    turn = _Turn(look, last, policy, between_deployments, called_home)
    rules = PlanningRules(
        dialect=dialect,
        policy=policy,
        rested=bool(last and last.rested),
        last_resort=bool(last and last.last_resort),
        memory=_remember(turn, last_result),
    )
    route = find_route(look, asked, last, rules, between_deployments=between_deployments)
    route = _with_votes_locked(route, turn)
    troubled_since = _troubled_since(turn, route.plan)

    planned = _follow_plan(route, turn)
    drained = _wait_for_users(planned, turn, route.goal)
    settled = _follow_tasks(drained, turn, route.plan, troubled_since)
    allowed = _wait_for_stop(settled, turn, route.plan)
    ruling = _give_up_late(allowed, turn)
    return _planned(turn, route, ruling, drained.draining, troubled_since)


def _overtaken(look: ClusterState, asked: Colour, last: Iteration | None) -> Iteration:
    """The votes no longer belong to this deployment: nothing is changed."""
    return Iteration(
        decision=IterationDecision.SUPERSEDED,
        goal=last.goal if last else asked,
        plan=Plan(PlanDecision.WAIT, None, look.overtaken, "", (), crossed=False),
        reason=look.overtaken,
        began=last.began if last else look.cluster.at,
        turned=last.turned if last else "",
    )


def _with_votes_locked(route: Route, turn: _Turn) -> Route:
    """The route, with the locks that votes have between deployments, unless ECS refuses locks."""
    refused = any(kind is StepKind.LOCK for kind, _ in route.rules.refused(route.goal))
    if refused or not turn.between_deployments or turn.look.busy:
        return route
    return replace(route, plan=with_votes_locked(route.plan, turn.seen, route.rules.policy))


def _planned(
    turn: _Turn, route: Route, ruling: _Ruling, draining: int, troubled_since: float | None
) -> Iteration:
    """The decision, with what later turns need."""
    last = turn.last
    turns = last.turns + 1 if last else 1
    told = bool(last and last.told)
    tell = not told and not turn.between_deployments and _is_stuck_on_way_back(turn, route, ruling)
    pause = ruling.pause or _pause(turn.seen, ruling.decision, route)
    return Iteration(
        decision=ruling.decision,
        goal=route.goal,
        plan=route.plan,
        reason=ruling.reason,
        began=last.began if last else turn.seen.at,
        turned=route.turned,
        stuck_since=route.stuck_since,
        rested=route.rules.rested,
        last_resort=route.rules.last_resort,
        memory=route.rules.memory,
        asked_before=_asked_before(route),
        settle_seconds=max(pause, least_pause(turns)),
        drained_seconds=turn.drained_seconds + draining,
        told=told or tell,
        tell=tell,
        troubled_since=troubled_since,
        turns=turns,
    )


# The phases


def _follow_plan(route: Route, turn: _Turn) -> _Ruling:
    """What the planner says, and which steps were refused so far."""
    found, rules = route.plan, route.rules
    decision, reason = IterationDecision(found.decision.value), found.sentence
    if rules.looks_doubtful(found):
        who = comma_list(rules.memory.doubtful(rules.policy))
        decision = IterationDecision.WAIT
        reason = f"{who} looks unhealthy. A second look must confirm it before the next step."
    elif found.decision is PlanDecision.BLOCKED and route.goal is Colour.BLUE:
        # It may pass by itself, and else the last resort follows. A desired count that is too low
        # is waited for even then: only three reverse handovers can be started.
        too_few = turn.seen.desired < turn.policy.minimum_voters and not turn.between_deployments
        decision = IterationDecision.WAIT if too_few or not rules.last_resort else decision
    refused = rules.memory.refusals_text() if decision is not IterationDecision.DONE else ""
    return _Ruling(decision, f"{reason} {refused}".strip())


def _wait_for_users(ruling: _Ruling, turn: _Turn, goal: Colour) -> _Ruling:
    """Before blue may end, its users get some time to leave."""
    if ruling.decision is not IterationDecision.DONE or goal is not Colour.GREEN:
        return ruling
    wait = drain_wait(turn.seen, turn.policy, turn.drained_seconds, turn.lasted)
    if wait.pause:
        return _Ruling(IterationDecision.WAIT, wait.text, wait.pause, draining=wait.pause)
    return replace(ruling, reason=f"{ruling.reason} {wait.text}".strip())


def _follow_tasks(
    ruling: _Ruling, turn: _Turn, found: Plan, troubled_since: float | None
) -> _Ruling:
    """Between deployments: done when every serving task votes and nobody else does. Votes are
    locked first, whatever else is wrong: the fewer of them are healthy, the more each counts."""
    if not turn.between_deployments or (_only_locks(ruling, found) and not turn.look.busy):
        return ruling
    verdict = decide_without_deployment(turn.look, found, turn.policy, troubled_since)
    if verdict is None:
        return ruling
    decision, reason = verdict
    return replace(ruling, decision=IterationDecision(decision.value), reason=reason)


def _wait_for_stop(ruling: _Ruling, turn: _Turn, found: Plan) -> _Ruling:
    """Votes that are called home stay until the deployment has stopped: it may be ending blue
    already, and nobody could prevent that any more. Locks may be taken before."""
    if not turn.called_home or turn.look.stopped or _only_locks(ruling, found):
        return ruling
    reason = f"{ruling.reason} The deployment has not stopped yet."
    return replace(ruling, decision=IterationDecision.WAIT, reason=reason, pause=PAUSES[1])


def _give_up_late(ruling: _Ruling, turn: _Turn) -> _Ruling:
    """A handover must answer before CodeDeploy stops waiting."""
    if ruling.decision is IterationDecision.DONE or turn.lasted <= LONGEST_SECONDS:
        return ruling
    reason = f"not done after {LONGEST_SECONDS / 60:.0f} min: {ruling.reason}"
    return replace(ruling, decision=IterationDecision.BLOCKED, reason=reason)


# What the phases ask


def _only_locks(ruling: _Ruling, found: Plan) -> bool:
    """Whether the next step takes a lock, which changes no vote."""
    step = found.step if ruling.decision is IterationDecision.STEP else None
    return step is not None and step.kind is StepKind.LOCK


def _remember(turn: _Turn, last_result: StepResult | None) -> Memory:
    """The memory of the turn before, with this look and the result of the last step."""
    last, between = turn.last, turn.between_deployments
    if last is None:
        return updated_memory(turn.seen, None, None, "", turn.policy, between_deployments=between)
    step = last.plan.step if last.decision is IterationDecision.STEP and last_result else None
    answer = last_result.refused if last_result else ""
    return updated_memory(
        turn.seen, last.memory, step, answer, turn.policy, between_deployments=between
    )


def _troubled_since(turn: _Turn, found: Plan) -> float | None:
    """Between deployments: since when there has been a problem that no step solves."""
    if not turn.between_deployments or not trouble_text(turn.look, found, turn.policy):
        return None
    return (turn.last.troubled_since if turn.last else None) or turn.seen.at


def _asked_before(route: Route) -> int:
    """How often the step was refused, if there is no other way."""
    step, rules = route.plan.step, route.rules
    if step is None or (step.kind, step.address) not in rules.refused(route.goal):
        return 0
    return rules.memory.tried(step)


def _is_stuck_on_way_back(turn: _Turn, route: Route, ruling: _Ruling) -> bool:
    """Whether the way back has been stuck for longer than the settle deadline."""
    if route.goal is not Colour.BLUE:
        return False
    if ruling.decision in (IterationDecision.DONE, IterationDecision.BLOCKED):
        return False
    return route.is_late(turn.seen.at)


def _pause(seen: ClusterObservation, decision: IterationDecision, route: Route) -> int:
    """Whole seconds until the next look. A step returns only when it is done, so no pause follows
    it, unless steps are refused and nothing moves."""
    shortest, longest = PAUSES
    since = route.stuck_since
    if decision is IterationDecision.STEP and (since is None or not route.rules.memory.refusals):
        return 0
    if since is None:
        return shortest
    return min(longest, max(shortest, round((seen.at - since) / 6)))
