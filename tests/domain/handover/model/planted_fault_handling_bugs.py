"""Provides planner bugs that show only if an alarm starts mid-handover, a step is permanently
refused, or a dead member's address is reused.

``@register_bug`` (see ``planting.py``) takes a regex for the violation that the model check must
report.
"""

from dataclasses import replace

from quorumshift.domain.cluster.observation import (
    ClusterObservation,
    Colour,
    MemberStatus,
    Node,
    RaftRole,
)
from quorumshift.domain.handover.planner import plan_handover
from quorumshift.domain.handover.steps import Goal, Plan, PlanDecision, StepKind
from tests.domain.handover.model.planting import (
    Patch,
    alter_plan,
    distort_nodes,
    distort_observation,
    register_bug,
    replace_step,
)
from tests.domain.handover.model.worlds import LAST, TERM, Planner

LATE_ALARM = "three, an alarm on the way"
REFUSED = "three, a step is refused for good"
REUSED = "three, an address is used again"


def _without_alarms(node: Node) -> Node:
    return replace(node, report=node.report and replace(node.report, alarms=()))


@register_bug("a change forward without writes|done without writes", world=LATE_ALARM)
def reads_the_alarms_of_its_own_colour(_: Patch) -> Planner:
    return distort_nodes(lambda node: node if node.colour is Colour.BLUE else _without_alarms(node))


@register_bug("a change forward without writes|done without writes", world=LATE_ALARM)
def reads_the_alarms_of_the_leader(_: Patch) -> Planner:
    def leads(node: Node) -> bool:
        return node.report is not None and node.report.leader == node.raft_id

    return distort_nodes(lambda node: node if leads(node) else _without_alarms(node))


@register_bug("a change forward without writes|done without writes", world=LATE_ALARM)
def reads_alarms_before_it_begins(_: Patch) -> Planner:
    def distort(observation: ClusterObservation) -> ClusterObservation:
        if not any(n.colour is Colour.GREEN and n.raft_id for n in observation.nodes):
            return observation
        return replace(observation, nodes=tuple(map(_without_alarms, observation.nodes)))

    return distort_observation(distort)


@register_bug("done without writes", world=LATE_ALARM)
def says_done_in_spite_of_an_alarm(_: Patch) -> Planner:
    def change(plan: Plan, observation: ClusterObservation, goal: Goal) -> Plan:
        members_or_locked = {n.address for n in observation.nodes if n.raft_id or n.locked_until}
        over = plan.decision is PlanDecision.BLOCKED and members_or_locked == goal.voters
        return replace(plan, decision=PlanDecision.DONE) if over else plan

    return alter_plan(change)


def _misread_refusals(change: dict[StepKind, StepKind | None]) -> Planner:
    """Return a planner that mistakes one kind of refused step for another, or ignores it
    (``None``)."""

    def planner(observation, goal, dialect, policy, refused):
        kinds = ((change.get(kind, kind), address) for kind, address in refused)
        misread_refusals = frozenset((kind, address) for kind, address in kinds if kind is not None)
        return plan_handover(observation, goal, dialect, policy, misread_refusals)

    return planner


@register_bug("stuck though nothing is broken", world=REFUSED)
def asks_for_ever_who_does_not_take_the_lead(_: Patch) -> Planner:
    return _misread_refusals({StepKind.TRANSFER: None})


@register_bug("stuck though nothing is broken", world=REFUSED)
def takes_a_refusal_to_lead_for_one_to_leave(_: Patch) -> Planner:
    return _misread_refusals({StepKind.TRANSFER: StepKind.REMOVE})


@register_bug("done with leftovers|done without", world=REFUSED)
def takes_what_was_refused_for_done(_: Patch) -> Planner:
    def planner(observation, goal, dialect, policy, refused):
        plan = plan_handover(observation, goal, dialect, policy, refused)
        again = plan.step and (plan.step.kind, plan.step.address) in refused
        return replace(plan, decision=PlanDecision.DONE, step=None) if again else plan

    return planner


@register_bug(
    "unlocked without|a vote could be locked|would lose the quorum|fewer than a", world=REFUSED
)
def does_without_locks_once_anything_is_refused(_: Patch) -> Planner:
    def planner(observation, goal, dialect, policy, refused):
        lax = replace(policy, allow_unlocked=True) if refused else policy
        return plan_handover(
            observation, goal, dialect, lax, refused | {(StepKind.LOCK, "")} if refused else refused
        )

    return planner


@register_bug("the leader was removed|tolerance|minimum|quorum", world=REFUSED)
def takes_out_who_does_not_let_go_of_the_lead(_: Patch) -> Planner:
    def planner(observation, goal, dialect, policy, refused):
        plan = plan_handover(observation, goal, dialect, policy, refused)
        leaders = [n for n in observation.voters if n.report and n.report.leader == n.raft_id]
        stays = any(kind is StepKind.TRANSFER for kind, _ in refused) and leaders
        return replace_step(StepKind.REMOVE, leaders, plan) if stays else plan

    return planner


def _has_reused_address(node: Node) -> bool:
    """A voter that is silent, and whose task is ready."""
    return node.role is RaftRole.VOTER and node.report is None and node.ready


@register_bug(
    "done below tolerance|while a vote could be locked|tolerance|cannot lead", world=REUSED
)
def takes_a_task_for_the_voter_whose_address_it_has(_: Patch) -> Planner:
    def distort(observation: ClusterObservation) -> ClusterObservation:
        leader = next((n.report.leader for n in observation.nodes if n.report), None)
        nodes = (
            replace(n, report=MemberStatus(n.raft_id, TERM, leader, LAST, LAST))
            if _has_reused_address(n) and n.raft_id
            else n
            for n in observation.nodes
        )
        return replace(observation, nodes=tuple(nodes))

    return distort_observation(distort)


@register_bug("tolerance|minimum|quorum|without all|leftovers|not connected", world=REUSED)
def forgets_the_voter_whose_address_is_taken(_: Patch) -> Planner:
    return distort_nodes(
        lambda n: (
            replace(n, role=RaftRole.NON_MEMBER, raft_id=None) if _has_reused_address(n) else n
        )
    )


@register_bug("a learner was promoted that lags or is dead", world=REUSED)
def takes_a_task_for_the_learner_whose_address_it_has(_: Patch) -> Planner:
    def distort(observation: ClusterObservation) -> ClusterObservation:
        leader = next((n.report.leader for n in observation.nodes if n.report), None)
        nodes = (
            replace(n, report=MemberStatus(n.raft_id, TERM, leader, LAST, LAST))
            if n.role is RaftRole.LEARNER and n.ready and n.raft_id and n.report is None
            else n
            for n in observation.nodes
        )
        return replace(observation, nodes=tuple(nodes))

    return distort_observation(distort)
