"""Planners that do something else than the planned step."""

from __future__ import annotations

from dataclasses import replace

from quorumshift.domain.cluster.observation import ClusterObservation, Colour, RaftRole
from quorumshift.domain.handover.steps import Goal, Plan, PlanDecision, StepKind
from tests.domain.handover.model.planting import (
    Patch,
    bug,
    do,
    instead,
    is_step,
)
from tests.domain.handover.model.worlds import LAST, Planner


@bug("the leader was removed")
def removes_the_leader(_: Patch) -> Planner:
    def change(found: Plan, seen: ClusterObservation, goal: Goal) -> Plan:
        leaders = [n for n in seen.voters if n.report and n.report.leader == n.raft_id]
        return do(StepKind.REMOVE, leaders, found) if is_step(found, StepKind.TRANSFER) else found

    return instead(change)


@bug("would lose the quorum")
def releases_blue_as_soon_as_green_votes(_: Patch) -> Planner:
    def change(found: Plan, seen: ClusterObservation, goal: Goal) -> Plan:
        greens = [node for node in seen.voters if node.colour is Colour.GREEN]
        blues = [n for n in seen.nodes if n.colour is Colour.BLUE and n.locked_until]
        return do(StepKind.RELEASE, blues, found) if len(greens) > 1 and blues else found

    return instead(change)


@bug("done with locks left over")
def never_releases(_: Patch) -> Planner:
    def change(found: Plan, seen: ClusterObservation, goal: Goal) -> Plan:
        if is_step(found, StepKind.RELEASE) and {n.address for n in seen.voters} == goal.voters:
            return replace(found, decision=PlanDecision.DONE, step=None)
        return found

    return instead(change)


@bug("done with leftovers")
def leaves_learners_behind(_: Patch) -> Planner:
    def change(found: Plan, seen: ClusterObservation, goal: Goal) -> Plan:
        node = seen.node(found.step.address) if found.step else None
        if is_step(found, StepKind.REMOVE) and node and node.role is RaftRole.LEARNER:
            return replace(found, decision=PlanDecision.DONE, step=None)
        return found

    return instead(change)


@bug("done without locks")
def is_done_when_green_is_a_quorum(_: Patch) -> Planner:
    def change(found: Plan, seen: ClusterObservation, goal: Goal) -> Plan:
        votes = [node for node in seen.voters if node.address in goal.voters]
        enough = 2 * len(votes) > len(seen.voters)
        return replace(found, decision=PlanDecision.DONE, step=None) if enough else found

    return instead(change)


@bug("goes in circles")
def moves_leadership_before_each_change(_: Patch) -> Planner:
    def change(found: Plan, seen: ClusterObservation, goal: Goal) -> Plan:
        fit = [n for n in seen.voters if n.report and n.task and n.report.last_index == LAST]
        away = [n for n in fit if n.report and n.report.leader != n.raft_id]
        return (
            do(StepKind.TRANSFER, away, found) if is_step(found, StepKind.ADMIT) and away else found
        )

    return instead(change)


@bug("leadership was moved between nodes that are limited", limited=True)
def moves_leadership_to_whoever_votes(_: Patch) -> Planner:
    def change(found: Plan, seen: ClusterObservation, goal: Goal) -> Plan:
        away = [n for n in seen.voters if n.report and n.report.leader != n.raft_id]
        return do(StepKind.TRANSFER, away, found) if is_step(found, StepKind.TRANSFER) else found

    return instead(change)


@bug("the promised tolerance is broken|fewer voters are left than the minimum")
def removes_a_blue_voter_first(_: Patch) -> Planner:
    def change(found: Plan, seen: ClusterObservation, goal: Goal) -> Plan:
        away = [n for n in seen.voters if n.report and n.report.leader != n.raft_id]
        return (
            do(StepKind.REMOVE, away, found) if is_step(found, StepKind.ADMIT) and away else found
        )

    return instead(change)


@bug("stuck without a reason")
def gives_up_without_saying_why(_: Patch) -> Planner:
    def change(found: Plan, seen: ClusterObservation, goal: Goal) -> Plan:
        if any(node.task is None for node in seen.nodes):
            return replace(found, decision=PlanDecision.BLOCKED, step=None, reason="", advice="")
        return found

    return instead(change)


@bug("done without all votes|done below|nobody leads|done with")
def is_done_when_green_leads(_: Patch) -> Planner:
    def change(found: Plan, seen: ClusterObservation, goal: Goal) -> Plan:
        leads = any(
            n.report and n.report.leader == n.raft_id and n.colour is Colour.GREEN
            for n in seen.voters
        )
        return replace(found, decision=PlanDecision.DONE, step=None) if leads else found

    return instead(change)


@bug("done with leftovers|nobody leads|done without all votes")
def is_done_when_leadership_is_to_move(_: Patch) -> Planner:
    def change(found: Plan, seen: ClusterObservation, goal: Goal) -> Plan:
        moves = is_step(found, StepKind.TRANSFER)
        return replace(found, decision=PlanDecision.DONE, step=None) if moves else found

    return instead(change)


@bug("would lose the quorum|fewer than a quorum")
def gives_back_all_locks_at_once(_: Patch) -> Planner:
    def change(found: Plan, seen: ClusterObservation, goal: Goal) -> Plan:
        held = [n for n in seen.nodes if n.locked_until and n.task]
        return do(StepKind.RELEASE, held, found) if is_step(found, StepKind.RELEASE) else found

    return instead(change)


@bug("goes in circles")
def takes_out_who_begins_to_learn(_: Patch) -> Planner:
    def change(found: Plan, seen: ClusterObservation, goal: Goal) -> Plan:
        learning = [n for n in seen.nodes if n.role is RaftRole.LEARNER]
        go = is_step(found, StepKind.PROMOTE) and learning
        return do(StepKind.REMOVE, learning, found) if go else found

    return instead(change)


@bug("stuck though nothing is broken")
def waits_for_ever_once_green_votes(_: Patch) -> Planner:
    def change(found: Plan, seen: ClusterObservation, goal: Goal) -> Plan:
        green = any(n.colour is Colour.GREEN for n in seen.voters)
        return replace(found, decision=PlanDecision.WAIT, step=None) if green else found

    return instead(change)


@bug("leadership was moved to a node that cannot lead")
def moves_leadership_to_a_learner(_: Patch) -> Planner:
    def change(found: Plan, seen: ClusterObservation, goal: Goal) -> Plan:
        learning = [n for n in seen.nodes if n.role is RaftRole.LEARNER]
        go = is_step(found, StepKind.PROMOTE) and learning
        return do(StepKind.TRANSFER, learning, found) if go else found

    return instead(change)


@bug("tolerance|minimum|quorum")
def takes_the_well_out_before_the_dead(_: Patch) -> Planner:
    def change(found: Plan, seen: ClusterObservation, goal: Goal) -> Plan:
        node = seen.node(found.step.address) if found.step else None
        dead = is_step(found, StepKind.REMOVE) and node and node.role is RaftRole.VOTER
        well = [n for n in seen.voters if n.report and n.report.leader != n.raft_id]
        go = dead and node and node.report is None and well
        return do(StepKind.REMOVE, well, found) if go else found

    return instead(change)
