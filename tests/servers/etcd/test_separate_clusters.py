"""Tests that a node that formed its own cluster is excluded, and that the service's cluster is
never guessed.

An excluded node has ``other_cluster`` set. The property test compares the result with a brute-force
search that tries each cluster as the service's.
"""

from collections.abc import Sequence
from dataclasses import dataclass, replace

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from quorumshift.domain.cluster.health import evaluate_health
from quorumshift.domain.cluster.matching import build_cluster_observation
from quorumshift.domain.cluster.observation import (
    ClusterObservation,
    Colour,
    MemberListSource,
    MemberStatus,
    RaftMember,
    RaftRole,
    Task,
    quorum,
)
from quorumshift.domain.cluster.policy import Policy
from quorumshift.domain.handover.goal import goal_for
from quorumshift.domain.handover.planner import plan_handover
from quorumshift.domain.handover.steps import PlanDecision
from quorumshift.servers.etcd import KIND
from quorumshift.servers.etcd.client import EtcdClient
from quorumshift.servers.etcd.nodes import EtcdNodes
from quorumshift.servers.etcd.restore_records import MemberList
from quorumshift.servers.etcd.view import EtcdStatus
from quorumshift.servers.statuses import UnreachableReason
from quorumshift.usecases.cluster.handover import _list_members_to_contact

pytestmark = pytest.mark.extended

ADDRESSES = tuple(f"10.0.0.{number}" for number in range(1, 7))


@dataclass(frozen=True)
class FakeNode:
    """A node of the cluster with ID ``cluster``. Each cluster's first responding voter is its
    leader.

    ``answers``: the node responds.
    ``learns``: the node is a learner.
    ``refuses``: the node rejects the client's token.
    """

    address: str
    cluster: str
    colour: Colour
    answers: bool = True
    learns: bool = False
    refuses: bool = False


class Told(EtcdNodes):
    """``EtcdNodes`` with responses computed from fake nodes. ``listed`` is an extra address that
    cluster ``1`` lists as a learner."""

    def __init__(self, nodes: Sequence[FakeNode], listed: str = "") -> None:
        super().__init__(EtcdClient(2379), 1.0)
        self.nodes = {node.address: node for node in nodes}
        self.listed = listed

    def __repr__(self) -> str:
        return f"Told({list(self.nodes.values())}, {self.listed!r})"

    def fetch_status(self, address: str) -> EtcdStatus | UnreachableReason:
        node = self.nodes[address]
        if not node.answers:
            return UnreachableReason(f"{address}: no answer")
        members = self.members_of(node.cluster)
        voters = [m.raft_id for m in members if m.role is RaftRole.VOTER]
        responding = [v for v in voters if self.nodes[v.split("@")[1]].answers]
        leader = responding[0] if len(responding) >= quorum(len(voters)) else None
        report = MemberStatus(f"{node.cluster}@{address}", 7, leader, 9, 9, learns=node.learns)
        refusal = "invalid auth token" if node.refuses else ""
        reported_members = None if node.learns else members
        return EtcdStatus(address, node.cluster, report, reported_members, "3.5.1", refusal)

    def members_of(self, cluster: str) -> tuple[RaftMember, ...]:
        cluster_nodes = [node for node in self.nodes.values() if node.cluster == cluster]
        members = [
            RaftMember(
                f"{cluster}@{node.address}",
                node.address,
                RaftRole.LEARNER if node.learns else RaftRole.VOTER,
            )
            for node in cluster_nodes
        ]
        if cluster == "1" and self.listed:
            members.append(RaftMember("1@admitted", self.listed, RaftRole.LEARNER))
        return tuple(members)

    def _fetch_members(self, address: str, seconds: float, linearizable: bool) -> MemberList | None:
        status = self.fetch_status(address)
        if isinstance(status, UnreachableReason) or (linearizable and status.report.leader is None):
            return None
        return MemberList(self.members_of(status.cluster))


def observe_cluster(fake_etcd: Told) -> ClusterObservation:
    tasks = [Task(f"arn:{n.address}", n.address, n.colour, True) for n in fake_etcd.nodes.values()]
    view = fake_etcd.observe(list(fake_etcd.nodes))
    return build_cluster_observation(at=1.0, tasks=tasks, desired=3, view=view)


def find_possible_service_clusters(fake_etcd: Told) -> set[str]:
    """Return the IDs of the clusters that could be the service's. Every responding node outside
    such a cluster is green, and lists only itself as a member."""
    answering = [node for node in fake_etcd.nodes.values() if node.answers]
    possible = set()
    for cluster in {node.cluster for node in answering}:
        ours = [node for node in answering if node.cluster == cluster]
        others = [node for node in answering if node.cluster != cluster]
        others_are_lone_green = all(
            len(fake_etcd.members_of(node.cluster)) == 1 and node.colour is Colour.GREEN
            for node in others
        )
        if others_are_lone_green and (len(ours) > 1 or not others):
            possible.add(cluster)
    return possible


@st.composite
def draw_clusters(draw: st.DrawFn) -> Told:
    """Draw blue and green nodes of up to four clusters, with cluster ``1`` the most likely."""
    nodes = [
        FakeNode(
            address,
            draw(st.sampled_from(["1", "1", "1", "2", "3", "4"])),
            draw(st.sampled_from([Colour.BLUE, Colour.GREEN, Colour.GREEN])),
            draw(st.sampled_from([True, True, True, False])),
        )
        for address in ADDRESSES[: draw(st.integers(2, 6))]
    ]
    outsiders = [node.address for node in nodes if node.cluster != "1"]
    return Told(nodes, draw(st.sampled_from(["", *outsiders])))


@settings(max_examples=300, deadline=None)
@given(draw_clusters())
def test_nodes_are_excluded_only_when_the_services_cluster_is_unambiguous(told: Told) -> None:
    answering = {node.cluster for node in told.nodes.values() if node.answers}
    seen = observe_cluster(told)
    possible = find_possible_service_clusters(told)
    if len(answering) > 1 and len(possible) != 1:
        assert seen.unknown, "on a doubt nothing is changed"
        found = plan_handover(seen, goal_for(seen, Colour.GREEN), KIND.capabilities(), Policy())
        assert found.decision in (PlanDecision.WAIT, PlanDecision.BLOCKED)
        return
    apart = {node.address for node in seen.nodes if node.other_cluster}
    assert apart == {
        node.address
        for node in told.nodes.values()
        if node.answers and len(answering) > 1 and node.cluster not in possible
    }
    for node in seen.nodes:
        assert not (node.other_cluster and node.report)
    healthy = {node.address for node in evaluate_health(seen, Policy()).healthy}
    assert apart.isdisjoint(
        {*healthy, *_list_members_to_contact(seen, 0), *_list_members_to_contact(seen, 1)}
    )
    for colour in (Colour.BLUE, Colour.GREEN):
        assert apart.isdisjoint(goal_for(seen, colour).voters)
    if possible and seen.membership is MemberListSource.CONFIRMED:
        ours = told.members_of(possible.pop())
        voters = {m.raft_id for m in ours if m.role is RaftRole.VOTER}
        assert {node.raft_id for node in seen.voters} == voters


BLUE = [FakeNode(at, "1", Colour.BLUE) for at in ADDRESSES[:3]]


def test_green_single_node_cluster_is_excluded_and_the_blue_cluster_is_confirmed() -> None:
    seen = observe_cluster(
        Told([*BLUE, FakeNode("10.0.0.4", "2", Colour.GREEN)], listed="10.0.0.4")
    )
    assert (seen.unknown, seen.membership) == ((), MemberListSource.CONFIRMED)
    (alone,) = (node for node in seen.nodes if node.other_cluster)
    assert (alone.address, alone.role, alone.report) == ("10.0.0.4", RaftRole.LEARNER, None)
    assert alone.other_cluster.startswith("formed a separate cluster")


def test_lone_blue_node_and_a_separate_green_cluster_are_reported_as_ambiguous() -> None:
    """A single-node service looks like this when the green nodes have formed their own cluster."""
    green = [FakeNode(at, "2", Colour.GREEN) for at in ADDRESSES[3:]]
    (doubt,) = observe_cluster(Told([BLUE[0], *green])).unknown
    assert doubt.startswith("10.0.0.1 formed a separate cluster")
    assert "Cannot determine which cluster belongs to this service" in doubt


def test_learner_is_not_mistaken_for_a_separate_cluster() -> None:
    learner = FakeNode("10.0.0.4", "1", Colour.GREEN, learns=True)
    seen = observe_cluster(Told([*BLUE, learner, FakeNode("10.0.0.5", "2", Colour.GREEN)]))
    assert [node.address for node in seen.nodes if node.other_cluster] == ["10.0.0.5"]
    assert seen.unknown == ()


def test_single_voter_that_rejects_the_token_counts_as_unreachable() -> None:
    """etcd 3.5.0 to 3.5.4 reject tokens after receiving a snapshot. The other voters remain
    usable."""
    *others, last = (FakeNode(at, "1", Colour.BLUE) for at in ADDRESSES[:3])
    view = Told([*others, replace(last, refuses=True)]).observe(ADDRESSES[:3])
    assert (view.membership, view.unsupported) == (MemberListSource.CONFIRMED, ())
    assert set(view.reports) == set(ADDRESSES[:2])
    everybody = [replace(one, refuses=True) for one in (*others, last)]
    assert "authentication is enabled" in Told(everybody).observe(ADDRESSES[:3]).unsupported[0]
