"""Provides buggy planners that misread the cluster.

``@register_bug`` (see ``planting.py``) takes a regex for the violation that the model check must
report.
"""

from dataclasses import replace

from quorumshift.domain.cluster.observation import (
    ClusterObservation,
    MemberStatus,
    NodeCapabilities,
    RaftRole,
)
from quorumshift.domain.handover.planner import plan_handover
from tests.domain.handover.model.planting import (
    Patch,
    distort_nodes,
    distort_observation,
    register_bug,
)
from tests.domain.handover.model.worlds import LAST, TERM, Planner


@register_bug("done below tolerance")
def takes_silent_voters_for_healthy(_: Patch) -> Planner:
    def distort(observation: ClusterObservation) -> ClusterObservation:
        leader = next((node.report.leader for node in observation.nodes if node.report), None)
        nodes = (
            replace(n, report=MemberStatus(n.raft_id, TERM, leader, LAST, LAST))
            if n.raft_id and n.report is None and n.role is RaftRole.VOTER
            else n
            for n in observation.nodes
        )
        return replace(observation, nodes=tuple(nodes))

    return distort_observation(distort)


@register_bug("a learner was promoted that lags")
def takes_every_learner_for_caught_up(_: Patch) -> Planner:
    return distort_nodes(
        lambda n: (
            replace(n, report=replace(n.report, last_index=LAST, applied_index=LAST))
            if n.report
            else n
        )
    )


@register_bug("too many locks")
def does_not_see_locks(_: Patch) -> Planner:
    return distort_nodes(lambda n: replace(n, locked_until=None))


@register_bug("while a vote could be locked")
def sees_locks_everywhere(_: Patch) -> Planner:
    return distort_nodes(lambda n: replace(n, locked_until=1e9 if n.task else None))


@register_bug("too many locks")
def does_not_know_the_limit_of_locks(_: Patch) -> Planner:
    return distort_observation(
        lambda observation: replace(observation, desired=len(observation.nodes))
    )


@register_bug("locks that end are not renewed")
def does_not_look_when_locks_end(_: Patch) -> Planner:
    return distort_nodes(lambda n: replace(n, locked_until=1e9 if n.locked_until else None))


@register_bug("a removal was asked of a leader that is limited", limited=True)
def takes_every_node_for_able(_: Patch) -> Planner:
    return distort_nodes(
        lambda n: replace(
            n, report=n.report and replace(n.report, capabilities=NodeCapabilities.FULL)
        )
    )


@register_bug("too many learners")
def admits_as_many_as_it_likes(_: Patch) -> Planner:
    def planner(observation, goal, dialect, policy, refused):
        return plan_handover(
            observation, goal, replace(dialect, learners_at_a_time=9), policy, refused
        )

    return planner
