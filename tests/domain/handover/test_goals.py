"""Tests the choice of a handover's *goal*: the set of nodes that should vote in the end.

The *fallback* goal is chosen when a handover is stuck, or when a rollback is requested
(``stuck=False``). The *last resort* relaxes the policy for a reverse handover that stays stuck.

``fleet(3, 1, silent="b3")`` (see ``tests/domain/strategies.py``) is an observation of three blue
tasks, b1 to b3, and one green task, g1. By default, the blue tasks vote, b1 leads and nothing is
locked. A ``silent`` node doesn't respond, a ``gone`` member's task has stopped, and a member that
is ``behind`` has an empty log. A ``limited`` node can't list or remove members, or transfer
leadership.
"""

from dataclasses import replace

from hypothesis import given, settings

from quorumshift.domain.cluster.observation import (
    ClusterObservation,
    Colour,
    MemberListSource,
)
from quorumshift.domain.cluster.policy import Capabilities, Policy
from quorumshift.domain.handover.cluster_analysis import analyse_cluster
from quorumshift.domain.handover.goal import goal_for, last_resort_policy
from quorumshift.domain.handover.planner import choose_fallback_goal, plan_handover
from quorumshift.domain.handover.steps import (
    Goal,
    PlanDecision,
    StepKind,
)
from tests.domain.strategies import (
    ETCD,
    dialects,
    fleet,
    mid_handover_observations,
    observations,
    policies,
)

GREENS = Goal(frozenset({"g1", "g2", "g3"}))
BLUES = Goal(frozenset({"b1", "b2", "b3"}))


@settings(max_examples=100, deadline=None)
@given(observations() | mid_handover_observations(), dialects(), policies())
def test_fallback_goal_is_green_or_blue_and_a_blue_goal_never_changes(
    observation: ClusterObservation, dialect: Capabilities, policy: Policy
) -> None:
    green = goal_for(observation, Colour.GREEN)
    blue = goal_for(observation, Colour.BLUE)
    for stuck in (True, False):
        assert choose_fallback_goal(
            analyse_cluster(observation, dialect, policy), green, stuck=stuck
        ) in (
            green,
            blue,
        )
        assert (
            choose_fallback_goal(analyse_cluster(observation, dialect, policy), blue, stuck=stuck)
            == blue
        )


def test_a_goal_is_every_task_of_one_colour() -> None:
    assert goal_for(fleet(3, 3), Colour.GREEN) == GREENS
    assert goal_for(fleet(3, 3), Colour.BLUE) == BLUES


def test_goal_excludes_a_member_whose_task_has_stopped() -> None:
    observation = fleet(3, 3, voters="b1 b2 b3 g1", gone="g1")
    assert goal_for(observation, Colour.GREEN) == Goal(frozenset({"g2", "g3"}))


def test_goal_drops_unresponsive_and_unready_tasks_when_there_is_a_surplus() -> None:
    observation = fleet(
        3, 5, desired=3, voters="b1 b2 b3 g1 g4", silent="g1", unready="g2", learners="g5"
    )
    assert goal_for(observation, Colour.GREEN) == Goal(frozenset({"g4", "g5", "g3"}))


def test_the_leader_and_locked_tasks_stay_in_the_goal() -> None:
    # b1 gets the third place because it comes first among the remaining tasks.
    observation = fleet(5, 3, desired=3, leader="b4", locked="b5")
    assert goal_for(observation, Colour.BLUE) == Goal(frozenset({"b4", "b5", "b1"}))


def test_a_learner_that_does_not_answer_yet_stays_in_the_goal() -> None:
    """b4 has just been admitted, and is starting. If a spare task could take its place in the goal,
    learners would be removed and admitted forever."""
    observation = fleet(5, 0, desired=3, voters="b1 b2", learners="b4", silent="b4")
    assert goal_for(observation, Colour.BLUE) == Goal(frozenset({"b1", "b2", "b4"}))


def test_goal_prefers_tasks_that_are_not_on_spot_capacity() -> None:
    seen = fleet(5, 0, desired=3, voters="b1 b2 b3")
    nodes = tuple(replace(node, spot=node.address in ("b1", "b3")) for node in seen.nodes)
    chosen = goal_for(replace(seen, nodes=nodes), Colour.BLUE)
    assert chosen == Goal(frozenset({"b2", "b4", "b5"}))


class TestFallbackGoal:
    policy = Policy()

    def turned(self, observation: ClusterObservation, *, stuck: bool = True) -> Goal:
        """Return the fallback goal of a handover to green."""
        return choose_fallback_goal(
            analyse_cluster(observation, ETCD, self.policy), GREENS, stuck=stuck
        )

    def test_fallback_is_blue_before_the_quorum_needs_green(self) -> None:
        assert self.turned(fleet(3, 3, voters="b1 b2 b3 g1")) == BLUES

    def test_fallback_is_blue_if_neither_colour_has_a_quorum_alone(self) -> None:
        assert self.turned(fleet(3, 3, voters="b1 b2 g1 g2", locked="b1 g1 g2")) == BLUES

    def test_fallback_is_green_once_green_has_a_quorum_and_can_continue(self) -> None:
        observation = fleet(3, 3, voters="b1 g1 g2 g3", leader="g1", locked="b1 g1 g2")
        assert self.turned(observation, stuck=False) == GREENS
        assert self.turned(observation) == GREENS

    def test_fallback_is_blue_if_green_has_a_quorum_but_is_stuck(self) -> None:
        observation = fleet(
            3, 3, voters="b1 g1 g2", leader="g1", locked="g1 g2 g3", learners="g3", silent="g3"
        )
        assert self.turned(observation, stuck=False) == GREENS
        assert self.turned(observation) == BLUES

    def test_goal_is_unchanged_without_a_confirmed_member_list_or_a_leader(self) -> None:
        observation = replace(fleet(3, 3), membership=MemberListSource.LOCAL)
        assert self.turned(observation) == GREENS
        assert self.turned(fleet(3, 3, leader="")) == GREENS

    def test_fallback_is_green_if_no_blue_node_can_remove_a_green_voter(self) -> None:
        """The limited leader can't remove g1 once it votes, so it's better to wait for green."""
        observation = fleet(
            3, 3, voters="b1 b2 b3 g1", learners="g2", behind="g2", limited="b1 b2 b3"
        )
        allowed = Policy(allow_inferred=True)
        assert choose_fallback_goal(analyse_cluster(observation, ETCD, allowed), GREENS) == GREENS
        lagging = fleet(3, 3, learners="g2", behind="g2", limited="b1 b2 b3")
        assert choose_fallback_goal(analyse_cluster(lagging, ETCD, allowed), GREENS) == BLUES

    def test_the_fallback_goal_is_blue_if_the_handover_to_green_is_blocked(self) -> None:
        observation = fleet(3, 3, voters="b1 b2 b3 g1 g2", limited="b1 b2 b3 g1 g2")
        allowed = Policy(allow_inferred=True)
        assert plan_handover(observation, GREENS, ETCD, allowed).decision is PlanDecision.BLOCKED
        assert choose_fallback_goal(analyse_cluster(observation, ETCD, allowed), GREENS) == BLUES

    def test_blue_goal_stays_blue_even_if_green_has_a_quorum(self) -> None:
        observation = fleet(3, 3, voters="b1 g1 g2 g3", leader="g1")
        assert choose_fallback_goal(analyse_cluster(observation, ETCD, self.policy), BLUES) == BLUES


def test_last_resort_removes_an_unresponsive_voter_and_keeps_three_healthy_voters() -> None:
    """With a blue voter that stays silent the policy's tolerance cannot be reached."""
    observation = fleet(3, 3, voters="b1 b2 b3 g1 g2", silent="b3", locked="b1 b2 g1", leader="g1")
    assert plan_handover(observation, BLUES, ETCD, Policy()).decision is PlanDecision.WAIT
    assert (
        plan_handover(observation, BLUES, ETCD, last_resort_policy(Policy())).decision
        is PlanDecision.WAIT
    )
    others = goal_for(observation, Colour.BLUE, without=frozenset({"b3"}))
    found = plan_handover(observation, others, ETCD, last_resort_policy(Policy()))
    assert (found.step and found.step.kind, found.step and found.step.address) == (
        StepKind.REMOVE,
        "b3",
    )
    assert {len(row.voters) - len(row.unhealthy) for row in found.path} == {4, 3}
    assert found.path[-1].voters == ("b1", "b2", "g1"), "one of green stays until there is a third"


def test_goal_excludes_a_green_node_that_has_no_task() -> None:
    seen = fleet(3, 3)
    nodes = (replace(n, task=None if n.address == "g2" else n.task) for n in seen.nodes)
    goal = goal_for(replace(seen, nodes=tuple(nodes)), Colour.GREEN)
    assert goal.voters == {"g1", "g3"}


def test_blocked_handover_falls_back_to_blue_even_after_the_quorum_needs_green() -> None:
    seen = fleet(3, 3, voters="b1 g1 g2 g3", leader="g1", locked="g1 g2 g3")
    nodes = (
        replace(n, report=replace(n.report, alarms=("alarm NOSPACE",)) if n.report else None)
        for n in seen.nodes
    )
    ringing = replace(seen, nodes=tuple(nodes))
    assert plan_handover(ringing, GREENS, ETCD, Policy()).decision is PlanDecision.BLOCKED
    assert (
        choose_fallback_goal(analyse_cluster(ringing, ETCD, Policy()), GREENS, stuck=False) == BLUES
    )
    assert (
        choose_fallback_goal(analyse_cluster(seen, ETCD, Policy()), GREENS, stuck=False) == GREENS
    )


def test_the_last_resort_gives_up_tolerance_only_for_silent_voters() -> None:
    asked = Policy(tolerance=2)
    assert last_resort_policy(asked) == replace(asked, tolerance=0, allow_unlocked=True)
    assert last_resort_policy(asked, unreachable=False) == replace(asked, allow_unlocked=True)
