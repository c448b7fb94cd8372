"""Where a handover is going: to its goal, back to blue, or to the last resort of the way back."""

from __future__ import annotations

from dataclasses import dataclass, replace

from quorumshift.domain.cluster.observation import ClusterObservation, Colour
from quorumshift.domain.cluster.policy import Capabilities, Policy
from quorumshift.domain.cluster.state import ClusterState
from quorumshift.domain.deployment.progress import WAS_STOPPED
from quorumshift.domain.handover.locks import is_pinned
from quorumshift.domain.handover.memory import Memory, excluded_nodes, lost_learner_step
from quorumshift.domain.handover.planned import Iteration, IterationDecision
from quorumshift.domain.handover.planner import (
    fallback_goal,
    goal_for,
    last_resort_goal,
    last_resort_policy,
    plan,
)
from quorumshift.domain.handover.steps import Goal, Plan, PlanDecision, RefusedSteps, StepKind

PROTECTION_SECONDS = 1800.0
"""How long the handover waits for somebody else's protection of a blue task to expire."""


@dataclass(frozen=True, slots=True)
class PlanningRules:
    """What the planner is told besides the observation and the goal."""

    dialect: Capabilities
    """What the service's Raft can do."""
    policy: Policy
    """What the team requires."""
    rested: bool
    """Whether it has paused before the quorum needs green."""
    last_resort: bool
    """Whether the way back needs no locks any more, and replaces voters that stay silent."""
    memory: Memory
    """Which steps were refused, and which nodes are not healthy."""
    committed: bool = False
    """Whether the way forward is stuck and there is no way back."""

    def plan(self, seen: ClusterObservation, goal: Colour) -> Plan:
        """The planner's answer, unless it would wait for a learner that is gone."""
        policy = replace(self.policy, bake_before_majority=False) if self.rested else self.policy
        if goal is Colour.BLUE and self.last_resort:
            policy = last_resort_policy(policy, silent=bool(self.memory.silent(self.policy)))
        found = plan(seen, self.voters(seen, goal), self.dialect, policy, self.refused(goal))
        waits = found.decision is PlanDecision.WAIT and found.path
        if waits and (step := lost_learner_step(seen, self.memory)):
            return replace(found, decision=PlanDecision.STEP, step=step, reason=step.reason)
        return found

    def voters(self, seen: ClusterObservation, goal: Colour) -> Goal:
        """Which nodes should vote. In the last resort, voters that stay silent are left out."""
        without = excluded_nodes(seen, self.memory, goal)
        if goal is Colour.GREEN or not self.last_resort:
            return goal_for(seen, goal, without=without)
        silent = self.memory.silent(self.policy)
        unhealthy = frozenset(one.address for one in self.memory.unhealthy)
        return last_resort_goal(
            seen, goal, self.policy, silent=silent, unhealthy=unhealthy, without=without
        )

    def refused(self, goal: Colour) -> RefusedSteps:
        """The steps to avoid, because they were refused for long.

        On the way back the planner takes the next best path. On the way forward a refused step
        leads back to blue instead. Only if there is no way back another path is tried, with as many
        locks as before.
        """
        lasting = self.memory.lasting(self.policy)
        if goal is Colour.BLUE:
            return lasting
        changes = (one for one in lasting if one[0] not in (StepKind.LOCK, StepKind.RELEASE))
        return frozenset(changes) if self.committed else frozenset()

    def looks_doubtful(self, found: Plan) -> bool:
        """Whether the step must wait until a voter has looked unhealthy for long enough. A lock
        never has to wait: it does no harm."""
        if found.step is None or found.step.kind is StepKind.LOCK:
            return False
        return bool(self.memory.doubtful(self.policy))


@dataclass(frozen=True, slots=True)
class Route:
    """The goal of this turn, and the plan that leads there."""

    goal: Colour
    """The colour that should vote in the end."""
    turned: str
    """Why this is no longer the goal that was asked for; empty: it still is."""
    rules: PlanningRules
    """What the plan was made with."""
    plan: Plan
    """The planner's answer for this goal."""
    stuck_since: float | None
    """Since when nothing has moved, in epoch seconds; ``None``: the handover gets on."""

    def is_late(self, at: float) -> bool:
        """Whether nothing has moved for longer than the policy's settle deadline."""
        deadline = self.rules.policy.settle_deadline_seconds
        return self.stuck_since is not None and at - self.stuck_since > deadline


def find_route(
    look: ClusterState,
    asked: Colour,
    last: Iteration | None,
    rules: PlanningRules,
    *,
    between_deployments: bool,
) -> Route:
    """Go on to the goal; turn back to blue if that is blocked or stuck; and if the way back is
    stuck as well, take the last resort.

    ``asked``: the goal at the beginning. ``last``: what the turn before decided.
    """
    goal, turned = _current_goal(look, asked, last)
    onward = _plan_onward(look.cluster, goal, turned, last, rules)
    late = onward.is_late(look.cluster.at)
    if goal is Colour.BLUE:
        return _last_resort(look.cluster, onward) if late and not between_deployments else onward
    if _awaits_slots(look.cluster, onward.plan, last.began if last else look.cluster.at):
        return replace(onward, stuck_since=None)
    if onward.plan.decision is PlanDecision.BLOCKED or (late and not onward.plan.resting):
        return _turn_back(look.cluster, onward)
    return onward


def _awaits_slots(seen: ClusterObservation, found: Plan, began: float) -> bool:
    """Whether the plan waits for the slots of protections that expire soon. That is no standstill,
    and blue could not end before they expire anyway."""
    theirs = [n for n in seen.nodes if n.colour is Colour.BLUE and is_pinned(n, seen.at)]
    soon = all((node.foreign_until or 0) <= began + PROTECTION_SECONDS for node in theirs)
    no_path = found.decision is PlanDecision.WAIT and len(found.path) == 1
    return bool(theirs) and soon and no_path and not found.path[0].unhealthy


def _current_goal(look: ClusterState, asked: Colour, last: Iteration | None) -> tuple[Colour, str]:
    """The goal, and why it is not the one that was asked for."""
    goal, turned = (last.goal, last.turned) if last else (asked, "")
    if look.stopped and goal is Colour.GREEN:
        return Colour.BLUE, _why_stopped(last)
    return goal, turned


def _plan_onward(
    seen: ClusterObservation,
    goal: Colour,
    turned: str,
    last: Iteration | None,
    rules: PlanningRules,
) -> Route:
    """The way to the goal, past the rest that the policy may require."""
    found = rules.plan(seen, goal)
    if found.resting and _stuck_for(last, seen) >= rules.policy.stabilisation_seconds:
        rules = replace(rules, rested=True)
        found = rules.plan(seen, goal)
        last = None  # the rest was no standstill, so the settle deadline begins anew
    return Route(goal, turned, rules, found, _stuck_since(seen, found, last, rules))


def _last_resort(seen: ClusterObservation, stuck: Route) -> Route:
    """The way back without locks, and without voters that stay silent."""
    rules = replace(stuck.rules, last_resort=True)
    return replace(stuck, rules=rules, plan=rules.plan(seen, stuck.goal))


def _turn_back(seen: ClusterObservation, stuck: Route) -> Route:
    """The way back to blue; where there is none, another way forward."""
    rules, memory = stuck.rules, stuck.rules.memory
    onward = fallback_goal(seen, goal_for(seen, Colour.GREEN), rules.dialect, rules.policy)
    if onward != goal_for(seen, Colour.BLUE):
        rules = replace(rules, committed=True)
        return replace(stuck, rules=rules, plan=rules.plan(seen, stuck.goal))
    why = memory.refusals[-1].why if memory.refusals else stuck.plan.sentence
    return Route(
        goal=Colour.BLUE,
        turned=_why_turned(why, seen, stuck.stuck_since),
        rules=rules,
        plan=rules.plan(seen, Colour.BLUE),
        stuck_since=seen.at,
    )


def _why_turned(reason: str, seen: ClusterObservation, stuck_since: float | None) -> str:
    waited = seen.at - stuck_since if stuck_since is not None else 0.0
    return f"stuck for {waited:.0f} s: {reason}" if waited >= 1 else reason


def _why_stopped(last: Iteration | None) -> str:
    """That the deployment was stopped, and what the handover was waiting for at that time."""
    if last is None or (last.stuck_since is None and last.decision is not IterationDecision.WAIT):
        return WAS_STOPPED
    return f"{WAS_STOPPED} while the handover waited: {last.reason}"


def _stuck_for(last: Iteration | None, seen: ClusterObservation) -> float:
    """For how many seconds nothing had moved when the turn before ended."""
    since = last.stuck_since if last else None
    return seen.at - since if since is not None else 0.0


def _stuck_since(
    seen: ClusterObservation, found: Plan, last: Iteration | None, rules: PlanningRules
) -> float | None:
    """Since when nothing has moved; ``None``: the handover gets on.

    A step that was not done moves nothing, whatever the answer was. Another step that is tried
    instead is no progress either, until something has moved.
    """
    since = last.stuck_since if last else None
    memory = rules.memory
    waits = found.decision in (PlanDecision.WAIT, PlanDecision.BLOCKED)
    undone = any(refusal.until == seen.at for refusal in memory.refusals)
    moved = last is None or last.memory.configuration != memory.configuration
    trying = found.decision is PlanDecision.STEP and since is not None and not moved
    if waits or rules.looks_doubtful(found) or undone or trying:
        return seen.at if since is None else since
    return None
