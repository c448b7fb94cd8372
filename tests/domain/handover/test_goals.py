"""Who should vote: the goal, the goal to fall back to, and the goal of the last resort."""

from __future__ import annotations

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
    observations,
    policies,
    under_way,
)

GREENS = Goal(frozenset({"g1", "g2", "g3"}))
BLUES = Goal(frozenset({"b1", "b2", "b3"}))


@settings(max_examples=100, deadline=None)
@given(observations() | under_way(), dialects(), policies())
def test_a_fallback_goal_is_the_goal_of_one_colour(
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


def test_a_member_without_a_task_is_no_goal() -> None:
    observation = fleet(3, 3, voters="b1 b2 b3 g1", gone="g1")
    assert goal_for(observation, Colour.GREEN) == Goal(frozenset({"g2", "g3"}))


def test_of_too_many_tasks_those_that_vote_and_answer_are_the_goal() -> None:
    observation = fleet(
        3, 5, desired=3, voters="b1 b2 b3 g1 g4", silent="g1", unready="g2", learners="g5"
    )
    assert goal_for(observation, Colour.GREEN) == Goal(frozenset({"g4", "g5", "g3"}))


def test_the_leader_and_locked_tasks_stay_in_the_goal() -> None:
    observation = fleet(5, 3, desired=3, leader="b4", locked="b5")
    assert goal_for(observation, Colour.BLUE) == Goal(frozenset({"b4", "b5", "b1"}))


def test_a_learner_that_does_not_answer_yet_stays_in_the_goal() -> None:
    """It has just been admitted, and starts. In a service that has another task for its place, it
    would be removed and admitted again, for ever."""
    observation = fleet(5, 0, desired=3, voters="b1 b2", learners="b4", silent="b4")
    assert goal_for(observation, Colour.BLUE) == Goal(frozenset({"b1", "b2", "b4"}))


def test_votes_go_to_tasks_that_aws_does_not_take_back() -> None:
    seen = fleet(5, 0, desired=3, voters="b1 b2 b3")
    nodes = tuple(replace(node, spot=node.address in ("b1", "b3")) for node in seen.nodes)
    chosen = goal_for(replace(seen, nodes=nodes), Colour.BLUE)
    assert chosen == Goal(frozenset({"b2", "b4", "b5"}))


class TestFallbackGoal:
    policy = Policy()

    def turned(self, observation: ClusterObservation, *, stuck: bool = True) -> Goal:
        return choose_fallback_goal(
            analyse_cluster(observation, ETCD, self.policy), GREENS, stuck=stuck
        )

    def test_before_the_point_of_no_return_it_is_blue(self) -> None:
        assert self.turned(fleet(3, 3, voters="b1 b2 b3 g1")) == BLUES

    def test_if_neither_colour_is_a_quorum_it_is_blue_if_there_is_a_path(self) -> None:
        assert self.turned(fleet(3, 3, voters="b1 b2 g1 g2", locked="b1 g1 g2")) == BLUES

    def test_after_it_it_is_green_while_green_can_go_on(self) -> None:
        observation = fleet(3, 3, voters="b1 g1 g2 g3", leader="g1", locked="b1 g1 g2")
        assert self.turned(observation, stuck=False) == GREENS
        assert self.turned(observation) == GREENS

    def test_after_it_it_is_blue_if_green_is_stuck(self) -> None:
        observation = fleet(
            3, 3, voters="b1 g1 g2", leader="g1", locked="g1 g2 g3", learners="g3", silent="g3"
        )
        assert self.turned(observation, stuck=False) == GREENS
        assert self.turned(observation) == BLUES

    def test_while_too_little_is_known_the_goal_stays(self) -> None:
        observation = replace(fleet(3, 3), membership=MemberListSource.LOCAL)
        assert self.turned(observation) == GREENS
        assert self.turned(fleet(3, 3, leader="")) == GREENS

    def test_if_blue_alone_cannot_be_reached_it_is_green_while_green_can_go_on(self) -> None:
        """Green has its first vote, and the leader cannot remove it. So it is better to wait for
        green."""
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

    def test_once_it_is_blue_it_stays_blue(self) -> None:
        observation = fleet(3, 3, voters="b1 g1 g2 g3", leader="g1")
        assert choose_fallback_goal(analyse_cluster(observation, ETCD, self.policy), BLUES) == BLUES


def test_the_last_resort_leaves_silent_voters_out_and_keeps_the_minimum() -> None:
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


def test_a_task_that_is_gone_is_no_goal_whatever_its_colour() -> None:
    seen = fleet(3, 3)
    nodes = (replace(n, task=None if n.address == "g2" else n.task) for n in seen.nodes)
    goal = goal_for(replace(seen, nodes=tuple(nodes)), Colour.GREEN)
    assert goal.voters == {"g1", "g3"}


def test_after_the_point_of_no_return_a_blocked_plan_turns_back_at_once() -> None:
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
