"""Provides buggy planners that replace the correct step with a wrong one.

``@register_bug`` (see ``planting.py``) takes a regex for the violation that the model check must
report.
"""

from dataclasses import replace

from quorumshift.domain.cluster.observation import ClusterObservation, Colour, RaftRole
from quorumshift.domain.handover.steps import Goal, Plan, PlanDecision, StepKind
from tests.domain.handover.model.planting import (
    Patch,
    alter_plan,
    is_step,
    register_bug,
    replace_step,
)
from tests.domain.handover.model.worlds import LAST, Planner


@register_bug("the leader was removed")
def removes_the_leader(_: Patch) -> Planner:
    def change(plan: Plan, observation: ClusterObservation, goal: Goal) -> Plan:
        leaders = [n for n in observation.voters if n.report and n.report.leader == n.raft_id]
        return (
            replace_step(StepKind.REMOVE, leaders, plan)
            if is_step(plan, StepKind.TRANSFER)
            else plan
        )

    return alter_plan(change)


@register_bug("would lose the quorum")
def releases_blue_as_soon_as_green_votes(_: Patch) -> Planner:
    def change(plan: Plan, observation: ClusterObservation, goal: Goal) -> Plan:
        greens = [node for node in observation.voters if node.colour is Colour.GREEN]
        blues = [n for n in observation.nodes if n.colour is Colour.BLUE and n.locked_until]
        return replace_step(StepKind.RELEASE, blues, plan) if len(greens) > 1 and blues else plan

    return alter_plan(change)


@register_bug("done with locks left over")
def never_releases(_: Patch) -> Planner:
    def change(plan: Plan, observation: ClusterObservation, goal: Goal) -> Plan:
        if (
            is_step(plan, StepKind.RELEASE)
            and {n.address for n in observation.voters} == goal.voters
        ):
            return replace(plan, decision=PlanDecision.DONE, step=None)
        return plan

    return alter_plan(change)


@register_bug("done with leftovers")
def leaves_learners_behind(_: Patch) -> Planner:
    def change(plan: Plan, observation: ClusterObservation, goal: Goal) -> Plan:
        node = observation.node(plan.step.address) if plan.step else None
        if is_step(plan, StepKind.REMOVE) and node and node.role is RaftRole.LEARNER:
            return replace(plan, decision=PlanDecision.DONE, step=None)
        return plan

    return alter_plan(change)


@register_bug("done without locks")
def is_done_when_green_is_a_quorum(_: Patch) -> Planner:
    def change(plan: Plan, observation: ClusterObservation, goal: Goal) -> Plan:
        votes = [node for node in observation.voters if node.address in goal.voters]
        enough = 2 * len(votes) > len(observation.voters)
        return replace(plan, decision=PlanDecision.DONE, step=None) if enough else plan

    return alter_plan(change)


@register_bug("goes in circles")
def moves_leadership_before_each_change(_: Patch) -> Planner:
    def change(plan: Plan, observation: ClusterObservation, goal: Goal) -> Plan:
        healthy = [
            n for n in observation.voters if n.report and n.task and n.report.last_index == LAST
        ]
        followers = [n for n in healthy if n.report and n.report.leader != n.raft_id]
        return (
            replace_step(StepKind.TRANSFER, followers, plan)
            if is_step(plan, StepKind.ADMIT) and followers
            else plan
        )

    return alter_plan(change)


@register_bug("leadership was moved between nodes that are limited", limited=True)
def moves_leadership_to_whoever_votes(_: Patch) -> Planner:
    def change(plan: Plan, observation: ClusterObservation, goal: Goal) -> Plan:
        followers = [n for n in observation.voters if n.report and n.report.leader != n.raft_id]
        return (
            replace_step(StepKind.TRANSFER, followers, plan)
            if is_step(plan, StepKind.TRANSFER)
            else plan
        )

    return alter_plan(change)


@register_bug("the promised tolerance is broken|fewer voters are left than the minimum")
def removes_a_blue_voter_first(_: Patch) -> Planner:
    def change(plan: Plan, observation: ClusterObservation, goal: Goal) -> Plan:
        followers = [n for n in observation.voters if n.report and n.report.leader != n.raft_id]
        return (
            replace_step(StepKind.REMOVE, followers, plan)
            if is_step(plan, StepKind.ADMIT) and followers
            else plan
        )

    return alter_plan(change)


@register_bug("stuck without a reason")
def gives_up_without_saying_why(_: Patch) -> Planner:
    def change(plan: Plan, observation: ClusterObservation, goal: Goal) -> Plan:
        if any(node.task is None for node in observation.nodes):
            return replace(plan, decision=PlanDecision.BLOCKED, step=None, reason="", advice="")
        return plan

    return alter_plan(change)


@register_bug("done without all votes|done below|nobody leads|done with")
def is_done_when_green_leads(_: Patch) -> Planner:
    def change(plan: Plan, observation: ClusterObservation, goal: Goal) -> Plan:
        leads = any(
            n.report and n.report.leader == n.raft_id and n.colour is Colour.GREEN
            for n in observation.voters
        )
        return replace(plan, decision=PlanDecision.DONE, step=None) if leads else plan

    return alter_plan(change)


@register_bug("done with leftovers|nobody leads|done without all votes")
def is_done_when_leadership_is_to_move(_: Patch) -> Planner:
    def change(plan: Plan, observation: ClusterObservation, goal: Goal) -> Plan:
        moves = is_step(plan, StepKind.TRANSFER)
        return replace(plan, decision=PlanDecision.DONE, step=None) if moves else plan

    return alter_plan(change)


@register_bug("would lose the quorum|fewer than a quorum")
def gives_back_all_locks_at_once(_: Patch) -> Planner:
    def change(plan: Plan, observation: ClusterObservation, goal: Goal) -> Plan:
        held = [n for n in observation.nodes if n.locked_until and n.task]
        return (
            replace_step(StepKind.RELEASE, held, plan) if is_step(plan, StepKind.RELEASE) else plan
        )

    return alter_plan(change)


@register_bug("goes in circles")
def takes_out_who_begins_to_learn(_: Patch) -> Planner:
    def change(plan: Plan, observation: ClusterObservation, goal: Goal) -> Plan:
        learning = [n for n in observation.nodes if n.role is RaftRole.LEARNER]
        is_triggered = is_step(plan, StepKind.PROMOTE) and learning
        return replace_step(StepKind.REMOVE, learning, plan) if is_triggered else plan

    return alter_plan(change)


@register_bug("stuck though nothing is broken")
def waits_for_ever_once_green_votes(_: Patch) -> Planner:
    def change(plan: Plan, observation: ClusterObservation, goal: Goal) -> Plan:
        green = any(n.colour is Colour.GREEN for n in observation.voters)
        return replace(plan, decision=PlanDecision.WAIT, step=None) if green else plan

    return alter_plan(change)


@register_bug("leadership was moved to a node that cannot lead")
def moves_leadership_to_a_learner(_: Patch) -> Planner:
    def change(plan: Plan, observation: ClusterObservation, goal: Goal) -> Plan:
        learning = [n for n in observation.nodes if n.role is RaftRole.LEARNER]
        is_triggered = is_step(plan, StepKind.PROMOTE) and learning
        return replace_step(StepKind.TRANSFER, learning, plan) if is_triggered else plan

    return alter_plan(change)


@register_bug("tolerance|minimum|quorum")
def takes_the_well_out_before_the_dead(_: Patch) -> Planner:
    def change(plan: Plan, observation: ClusterObservation, goal: Goal) -> Plan:
        node = observation.node(plan.step.address) if plan.step else None
        dead = is_step(plan, StepKind.REMOVE) and node and node.role is RaftRole.VOTER
        followers = [n for n in observation.voters if n.report and n.report.leader != n.raft_id]
        is_triggered = dead and node and node.report is None and followers
        return replace_step(StepKind.REMOVE, followers, plan) if is_triggered else plan

    return alter_plan(change)
