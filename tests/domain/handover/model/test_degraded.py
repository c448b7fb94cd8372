"""Model-checks handovers with ``allowDegraded``, in which blue starts without a spare voter.

``run`` explores every reachable state, and raises ``InvariantViolation`` if one is unsafe (see
``check.py``). ``ends`` counts the outcomes.
"""

from dataclasses import replace

import pytest

from quorumshift.domain.cluster.observation import Colour
from quorumshift.domain.cluster.policy import Policy
from quorumshift.domain.handover import degraded
from quorumshift.domain.handover.cluster_analysis import analyse_cluster
from quorumshift.domain.handover.planner import plan_handover
from tests.domain.handover.model.check import HandoverCheck, print_coverage
from tests.domain.handover.model.starts import build_normal_start
from tests.domain.handover.model.worlds import (
    BLUE,
    GREEN,
    LEARNER,
    NONE,
    VOTER,
    InvariantViolation,
    N,
    Rules,
    normalize_nodes,
    quorum_size,
)

THREE_NODE_RULES = Rules((3, 3), 3, Policy(), faults=1, late=True, last=True)
"""Three tasks per colour and one fault. ECS starts no replacements (``late``), and a stuck rollback
may relax the policy (``last``)."""
HUNG, GONE = N(BLUE, VOTER, alive=False), N(NONE, VOTER, alive=False)


def build_degraded_start(healthy, green, *failed):
    """Start with ``healthy`` blue voters, ``green`` new tasks, and the ``failed`` nodes."""
    return [normalize_nodes((*nodes, *failed)) for nodes in build_normal_start(healthy, green)]


RUNS_IN_CI = "two voters are left"
SCENARIOS = {
    RUNS_IN_CI: (THREE_NODE_RULES, build_degraded_start(2, 3)),
    "one voter is left": (THREE_NODE_RULES, build_degraded_start(1, 3)),
    "a stopped task is still a voter": (THREE_NODE_RULES, build_degraded_start(2, 3, GONE)),
    "a voter is hung": (THREE_NODE_RULES, build_degraded_start(2, 3, HUNG)),
    "blue restarts": (replace(THREE_NODE_RULES, late=False), build_degraded_start(2, 3, GONE)),
    "two of five have failed": (
        replace(THREE_NODE_RULES, sizes=(5, 5), desired=5, one_in=12),
        build_degraded_start(3, 5, HUNG, GONE),
    ),
}


def plan_with_override(observation, goal, capabilities, policy, refused):
    if all(observation.node(address).colour is Colour.BLUE for address in goal.voters):
        policy = degraded.relax_for_rollback(
            analyse_cluster(observation, capabilities, policy), goal, policy
        )
    return plan_handover(observation, goal, capabilities, policy, refused)


def count_blue_votes(world):
    return sum(node.votes and node.colour == BLUE for node in world.nodes)


class DegradedCheck(HandoverCheck):
    """Every property still applies, except that a rollback may end with only blue's voters."""

    def find_unfit(self, goal, observation):
        return degraded.find_unfit_tasks(observation, frozenset()) if goal == BLUE else frozenset()

    def required_policy(self, world):
        policy, votes = self.rules.policy, count_blue_votes(world)
        could_join = any(n.colour == BLUE and n.alive and n.role != VOTER for n in world.nodes)
        drops_a_copy = votes < 2 and any(n.votes and n.colour == GREEN for n in world.nodes)
        if world.goal == GREEN or could_join or drops_a_copy:
            return policy
        return replace(policy, tolerance=0, minimum_voters=min(policy.minimum_voters, votes))

    def _check_votes_of_goal(self, world):
        if world.goal == BLUE:  # a dead task isn't waited for
            world = world._replace(
                nodes=tuple(n for n in world.nodes if n.alive or n.role == VOTER)
            )
        super()._check_votes_of_goal(world)

    def check_stuck(self, world, plan):
        super().check_stuck(world, plan)
        # A learner that never catches up is passed over after a time, which the model doesn't have.
        has_dead_learner = any(n.role == LEARNER and not n.alive for n in world.nodes)
        can_finish = count_blue_votes(world) >= max(2, quorum_size(world.nodes))
        self.require(has_dead_learner or not can_finish, "the rollback never ends", world, None)


@pytest.mark.parametrize(
    "name",
    [
        pytest.param(name, marks=pytest.mark.extended if name == RUNS_IN_CI else pytest.mark.slow)
        for name in SCENARIOS
    ],
)
def test_a_degraded_cluster_is_handed_over_or_rolled_back_safely(name):
    rules, starts = SCENARIOS[name]
    check = DegradedCheck(rules, planner=plan_with_override)
    print_coverage(name, check.run(starts), check)
    # Some runs complete, and some roll back.
    assert {"done green", "done blue"} <= check.ends.keys()


@pytest.mark.slow
def test_the_check_finds_a_rollback_that_waits_for_a_third_blue_voter():
    """The default planner lacks the override, so it waits for a voter that never starts."""
    with pytest.raises(InvariantViolation, match="the rollback never ends"):
        DegradedCheck(THREE_NODE_RULES).run(build_degraded_start(2, 3))


@pytest.mark.slow
def test_the_check_finds_a_rollback_to_a_single_copy(monkeypatch):
    """The planted bug lets a rollback leave only one voter with the data."""
    monkeypatch.setattr(degraded, "_MIN_DATA_COPIES", 1)
    with pytest.raises(InvariantViolation, match=r"tolerance is broken|fewer voters"):
        DegradedCheck(THREE_NODE_RULES, planner=plan_with_override).run(build_degraded_start(2, 3))
