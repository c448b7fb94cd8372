"""Tests handovers in which green nodes have bootstrapped separate clusters.

Other green tasks become voters instead, or the handover is reversed (its ``goal`` becomes blue).
``cluster()`` is an observation of the healthy blue voters b1 to b3, and g1, g2 and so on are green
tasks (see tests/domain/cluster_builder.py).
"""

from dataclasses import replace

from quorumshift.domain.cluster.observation import ClusterObservation, Colour
from quorumshift.domain.cluster.policy import Policy
from quorumshift.domain.cluster.state import ClusterState
from quorumshift.domain.handover.iteration import next_iteration
from quorumshift.domain.handover.memory import Iteration, IterationDecision
from quorumshift.servers.etcd import KIND
from tests.domain.cluster_builder import cluster

POLICY = Policy()


def with_separate_clusters(observation: ClusterObservation, *addresses: str) -> ClusterObservation:
    """Put each of ``addresses`` in a cluster of its own, and lock two blue tasks."""
    nodes = (
        replace(node, other_cluster="formed a separate cluster")
        if node.address in addresses
        else replace(node, locked_until=1e9 if node.address in ("b1", "b2") else None)
        for node in observation.nodes
    )
    return replace(observation, nodes=tuple(nodes))


def plan_iteration_after(seconds: float, observation: ClusterObservation) -> Iteration:
    """Plan a second iteration ``seconds`` after the first, with the cluster unchanged."""
    first = next_iteration(
        ClusterState(observation, False), Colour.GREEN, None, None, KIND.capabilities(), POLICY
    )
    later = replace(observation, at=observation.at + seconds)
    return next_iteration(
        ClusterState(later, False), Colour.GREEN, first, None, KIND.capabilities(), POLICY
    )


def test_a_node_in_a_separate_cluster_is_skipped_if_enough_green_tasks_remain() -> None:
    seen = with_separate_clusters(cluster(green=("g1", "g2", "g3", "g4")), "g1")
    planned = next_iteration(
        ClusterState(seen, False), Colour.GREEN, None, None, KIND.capabilities(), POLICY
    )
    assert planned.decision is IterationDecision.STEP
    assert planned.plan.path[-1].voters == ("g2", "g3", "g4")


def test_handover_waits_and_then_reverses_if_too_few_green_tasks_can_join() -> None:
    seen = with_separate_clusters(cluster(green=("g1", "g2", "g3")), "g1")
    said = "Only 2 of 3 green tasks can become voters: g1 formed a separate cluster."
    early, late = (
        plan_iteration_after(1.0, seen),
        plan_iteration_after(POLICY.settle_deadline_seconds + 1.0, seen),
    )
    assert (early.goal, early.plan.decision, early.plan.reason) == (Colour.GREEN, "wait", said)
    assert late.goal is Colour.BLUE
    assert late.rollback_reason.endswith(said)


def test_handover_is_reversed_if_every_green_node_formed_its_own_cluster() -> None:
    founders = ("g1", "g2", "g3")
    seen = with_separate_clusters(cluster(green=founders), *founders)
    late = plan_iteration_after(POLICY.settle_deadline_seconds + 1.0, seen)
    assert late.goal is Colour.BLUE
    assert "No task can become a voter: g1 formed a separate cluster, " in late.rollback_reason


def test_handover_is_reversed_if_green_has_no_task() -> None:
    late = plan_iteration_after(POLICY.settle_deadline_seconds + 1.0, cluster())
    assert late.goal is Colour.BLUE
    assert "Waiting for ECS to start the tasks" in late.rollback_reason
