"""Provides planner bugs that show only if ECS starts no tasks, a voter is cut off, writes are
rejected, or the server has no learners.

``@register_bug`` (see ``planting.py``) takes a regex for the violation that the model check must
report.
"""

from dataclasses import replace

from quorumshift.domain.cluster.observation import ClusterObservation
from quorumshift.domain.cluster.policy import Policy
from quorumshift.domain.handover.planner import plan_handover
from quorumshift.domain.handover.search.problem import Tally, Votes
from tests.domain.handover.model import check as model_check
from tests.domain.handover.model.planting import (
    ALARM,
    CUT,
    LACKS,
    LATE,
    Patch,
    alter_plan,
    build_uncached_planner,
    distort_nodes,
    distort_observation,
    register_bug,
)
from tests.domain.handover.model.worlds import TERM, Planner


def _require_only_a_quorum(policy: Policy, *, unreachable: bool = True) -> Policy:
    return replace(policy, tolerance=0, minimum_voters=1, allow_unlocked=True)


@register_bug("fewer voters are left than the minimum|the promised tolerance", world=LATE)
def asks_for_the_quorum_alone_in_the_end(patch: Patch) -> Planner:
    patch.setattr(model_check, "last_resort_policy", _require_only_a_quorum)
    return plan_handover


@register_bug("fewer voters are left than the minimum|the promised tolerance", world=CUT)
def asks_for_the_quorum_alone_where_a_voter_is_cut_off(patch: Patch) -> Planner:
    patch.setattr(model_check, "last_resort_policy", _require_only_a_quorum)
    return plan_handover


@register_bug("while a vote could be locked", world=LATE)
def takes_the_tasks_there_are_for_all(_: Patch) -> Planner:
    def planner(observation, goal, dialect, policy, refused):
        size = len(goal.voters)
        relaxed_policy = replace(
            policy, minimum_voters=min(size, policy.minimum_voters), tolerance=0
        )
        return plan_handover(
            replace(observation, desired=size), goal, dialect, relaxed_policy, refused
        )

    return planner


@register_bug("a change forward without writes|done without writes", world=ALARM)
def does_not_read_alarms(_: Patch) -> Planner:
    return distort_nodes(lambda n: replace(n, report=n.report and replace(n.report, alarms=())))


@register_bug("tolerance is broken", world=CUT)
def takes_whoever_answers_for_healthy(_: Patch) -> Planner:
    def distort(observation: ClusterObservation) -> ClusterObservation:
        leader = next(
            (n.report.leader for n in observation.nodes if n.report and n.report.leader), None
        )
        return replace(
            observation,
            nodes=tuple(
                replace(n, report=n.report and replace(n.report, term=TERM, leader=leader))
                for n in observation.nodes
            ),
        )

    return distort_observation(distort)


@register_bug("while a vote could be locked", world=CUT)
def forgets_voters_that_name_no_leader(_: Patch) -> Planner:
    return distort_observation(
        lambda observation: replace(
            observation,
            nodes=tuple(n for n in observation.nodes if not (n.report and n.report.leader is None)),
        )
    )


@register_bug("blocked without advice|stuck without a reason", world=LATE)
def does_not_say_what_it_waits_for(_: Patch) -> Planner:
    return alter_plan(lambda plan, observation, goal: replace(plan, reason="", advice=""))


@register_bug("fewer than a quorum of the voters are locked|would lose the quorum", world=LACKS)
def forgets_that_a_new_voter_raises_the_quorum_at_once(patch: Patch) -> Planner:
    patch.setattr(Votes, "while_joining", lambda v: Tally(v.quorum, v.healthy, v.blue, v.green))
    return build_uncached_planner(patch)
