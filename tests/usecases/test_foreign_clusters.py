"""Green nodes that bootstrapped clusters of their own: others vote instead, or the handover is
reversed."""

from __future__ import annotations

from dataclasses import replace

from quorumshift.domain.cluster.observation import ClusterObservation, Colour
from quorumshift.domain.cluster.policy import Policy
from quorumshift.domain.cluster.state import ClusterState
from quorumshift.domain.handover.iteration import next_iteration
from quorumshift.domain.handover.memory import Iteration, IterationDecision
from quorumshift.servers.etcd import KIND
from tests.domain.cluster_builder import cluster

POLICY = Policy()


def with_founders(seen: ClusterObservation, *founders: str) -> ClusterObservation:
    """The observation with two blue tasks locked, and these nodes in clusters of their own."""
    nodes = (
        replace(node, other_cluster="formed a separate cluster")
        if node.address in founders
        else replace(node, locked_until=1e9 if node.address in ("b1", "b2") else None)
        for node in seen.nodes
    )
    return replace(seen, nodes=tuple(nodes))


def after(seconds: float, seen: ClusterObservation) -> Iteration:
    """The turn ``seconds`` after the first one, if nothing has moved."""
    first = next_iteration(
        ClusterState(seen, False), Colour.GREEN, None, None, KIND.capabilities(), POLICY
    )
    later = replace(seen, at=seen.at + seconds)
    return next_iteration(
        ClusterState(later, False), Colour.GREEN, first, None, KIND.capabilities(), POLICY
    )


def test_the_others_vote_if_they_are_enough() -> None:
    seen = with_founders(cluster(green=("g1", "g2", "g3", "g4")), "g1")
    planned = next_iteration(
        ClusterState(seen, False), Colour.GREEN, None, None, KIND.capabilities(), POLICY
    )
    assert planned.decision is IterationDecision.STEP
    assert planned.plan.path[-1].voters == ("g2", "g3", "g4")


def test_too_few_others_are_waited_for_and_then_it_turns_back() -> None:
    seen = with_founders(cluster(green=("g1", "g2", "g3")), "g1")
    said = "Only 2 of 3 green tasks can become voters: g1 formed a separate cluster."
    early, late = after(1.0, seen), after(POLICY.settle_deadline_seconds + 1.0, seen)
    assert (early.goal, early.plan.decision, early.plan.reason) == (Colour.GREEN, "wait", said)
    assert late.goal is Colour.BLUE
    assert late.rollback_reason.endswith(said)


def test_the_handover_turns_back_if_every_green_node_formed_its_own_cluster() -> None:
    founders = ("g1", "g2", "g3")
    seen = with_founders(cluster(green=founders), *founders)
    late = after(POLICY.settle_deadline_seconds + 1.0, seen)
    assert late.goal is Colour.BLUE
    assert "No task can become a voter: g1 formed a separate cluster, " in late.rollback_reason


def test_the_handover_turns_back_if_green_has_no_task() -> None:
    late = after(POLICY.settle_deadline_seconds + 1.0, cluster())
    assert late.goal is Colour.BLUE
    assert "Waiting for ECS to start the tasks" in late.rollback_reason
