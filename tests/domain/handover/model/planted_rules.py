"""Provides buggy planners whose search follows a wrong rule.

``@register_bug`` (see ``planting.py``) takes a regex for the violation that the model check must
report.
"""

from dataclasses import replace

from quorumshift.domain.handover.planner import plan_handover
from quorumshift.domain.handover.search import problem as handover_votes
from quorumshift.domain.handover.search import space as handover_search
from quorumshift.domain.handover.search.problem import Problem, Votes
from quorumshift.domain.handover.search.space import Space
from tests.domain.handover.model.planting import (
    Patch,
    build_uncached_planner,
    register_bug,
)
from tests.domain.handover.model.worlds import Planner


@register_bug("would lose the quorum|fewer than a quorum")
def takes_half_for_a_majority(patch: Patch) -> Planner:
    patch.setattr(handover_votes, "quorum", lambda voters: (voters + 1) // 2)
    return build_uncached_planner(patch)


@register_bug("while a vote could be locked")
def searches_without_locks(patch: Patch) -> Planner:
    patch.setattr(Space, "measure_shortfall", lambda self, state: 0)
    patch.setattr(Space, "count_missing_locks", lambda self, state: 0)
    return build_uncached_planner(patch)


@register_bug("a removal was asked of a leader that is limited", limited=True)
def searches_as_if_any_leader_could_remove(patch: Patch) -> Planner:
    def may_remove(self: Space, at: int, leading: int, votes: Votes) -> bool:
        first = not self.groups[at].healthy or not votes.unhealthy_leaving
        return at != leading and first

    patch.setattr(Space, "_may_remove", may_remove)
    return build_uncached_planner(patch)


@register_bug("the promised tolerance is broken|fewer voters are left than the minimum")
def spends_the_last_spare_vote(patch: Patch) -> Planner:
    rule = Space._compute_entry_cost

    def enter(self: Space, voters: int, before: Votes, weakest: int) -> int | None:
        kept: Problem = self.problem
        self.problem = replace(kept, tolerance=0, minimum_voters=1)
        try:
            return rule(self, voters, before, weakest)
        finally:
            self.problem = kept

    patch.setattr(Space, "_compute_entry_cost", enter)
    patch.setattr(
        handover_search, "range", lambda best, stop, by: iter(range(0, -1, -1)), raising=False
    )
    return build_uncached_planner(patch)


@register_bug("while a vote could be locked")
def changes_before_the_votes_are_locked(patch: Patch) -> Planner:
    patch.setattr(Space, "count_missing_locks", lambda self, state: 0)
    rule = Space.measure_shortfall
    patch.setattr(Space, "measure_shortfall", lambda self, state: min(1, rule(self, state)))
    return build_uncached_planner(patch)


@register_bug("fewer voters are left than the minimum|done below tolerance")
def counts_no_minimum(patch: Patch) -> Planner:
    def planner(observation, goal, dialect, policy, refused):
        return plan_handover(
            observation, goal, dialect, replace(policy, minimum_voters=1, tolerance=0), refused
        )

    return planner


@register_bug("a member was admitted while a voter is not connected")
def admits_beside_a_voter_that_is_not_connected(_: Patch) -> Planner:
    def planner(observation, goal, dialect, policy, refused):
        lax = replace(dialect, joins_need_every_voter=False)
        return plan_handover(observation, goal, lax, policy, refused)

    return planner
