"""Tests how ECS tasks and Raft members are matched to form an observation's nodes.

The member ID that a node reports decides the match, and nothing is counted twice. Inconsistencies
are *flagged* with a sentence in the observation's ``unknown`` field.

``fleet(7, 0, voters="b1 b2 b3")`` is an observation of seven blue tasks, three of which vote (see
``tests/domain/strategies.py``).
"""

import itertools
from dataclasses import replace

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from quorumshift.domain.cluster.health import Decision, assess_health
from quorumshift.domain.cluster.matching import (
    SCALE_IN_COOLDOWN_SECONDS,
    build_cluster_observation,
    delay_votes_after_scale_in,
)
from quorumshift.domain.cluster.observation import (
    ClusterObservation,
    Colour,
    MemberListSource,
    MemberStatus,
    Node,
    RaftMember,
    RaftRole,
    RaftView,
    Replacement,
    Task,
    quorum,
)
from quorumshift.domain.cluster.policy import Policy
from tests.domain.cluster.matching_oracle import list_consistent_assignments
from tests.domain.strategies import fleet


def build_view(*members: RaftMember, **reports: MemberStatus) -> RaftView:
    """Build a confirmed member list. Each keyword is the address of a node that responded."""
    return RaftView(members, MemberListSource.CONFIRMED, reports)


class TestMatchingTasksToMembers:
    blue = Task("task/1", "a", Colour.BLUE, ready=True, locked_until=5.0)
    member = RaftMember("id-a", "a", RaftRole.VOTER)
    report = MemberStatus("id-a", 3, "id-a", 10, 10)  # ID, term, leader, last and applied index

    def test_a_task_and_its_member_are_one_node(self) -> None:
        seen = build_cluster_observation(
            at=1.0, tasks=[self.blue], desired=1, view=build_view(self.member, a=self.report)
        )
        (node,) = seen.nodes
        assert (node.address, node.colour, node.role) == ("a", Colour.BLUE, RaftRole.VOTER)
        assert (node.task, node.ready, node.locked_until) == ("task/1", True, 5.0)
        assert (node.raft_id, node.report) == ("id-a", self.report)

    def test_a_member_without_a_task_has_no_colour(self) -> None:
        seen = build_cluster_observation(
            at=1.0, tasks=[], desired=1, view=build_view(self.member, a=self.report)
        )
        (node,) = seen.nodes
        assert node == Node("a", Colour.NONE, RaftRole.VOTER, raft_id="id-a", report=self.report)
        assert seen.voters == (node,)

    def test_task_missing_from_the_member_list_is_a_non_member_without_a_report(self) -> None:
        seen = build_cluster_observation(
            at=1.0, tasks=[self.blue], desired=1, view=build_view(a=self.report)
        )
        (node,) = seen.nodes
        assert (node.role, node.raft_id, node.report) == (RaftRole.NON_MEMBER, None, None)
        assert seen.voters == ()

    def test_client_connections_are_recorded_for_members_and_non_members(self) -> None:
        report = replace(self.report, connections=7)
        others = [Task("task/2", "b", Colour.BLUE, ready=True)]
        told = build_view(self.member, a=report, b=replace(report, raft_id="id-b", connections=5))
        seen = build_cluster_observation(at=1.0, tasks=[self.blue, *others], desired=1, view=told)
        assert [(n.address, n.role, n.connections) for n in seen.nodes] == [
            ("a", RaftRole.VOTER, 7),
            ("b", RaftRole.NON_MEMBER, 5),
        ]
        assert [n.report for n in seen.nodes] == [report, None]
        silent = build_cluster_observation(
            at=1.0, tasks=others, desired=1, view=build_view(self.member, a=self.report)
        )
        assert [n.connections for n in silent.nodes] == [None, None]

    def test_unresponsive_voter_is_not_matched_to_a_new_task_that_reuses_its_address(self) -> None:
        # A successor is a task that reuses the address of a stopped task.
        after = replace(self.blue, locked_until=None, successor=True)
        seen = build_cluster_observation(
            at=1.0, tasks=[after], desired=1, view=build_view(self.member)
        )
        assert [(n.address, n.task, n.role) for n in seen.nodes] == [
            ("a", "task/1", RaftRole.NON_MEMBER),
            ("a (member id-a)", None, RaftRole.VOTER),
        ]
        answers = build_cluster_observation(
            at=1.0, tasks=[after], desired=1, view=build_view(self.member, a=self.report)
        )
        assert [n.task for n in answers.nodes] == ["task/1"]
        learner = replace(self.member, role=RaftRole.LEARNER)  # it may only be starting
        seen = build_cluster_observation(at=1.0, tasks=[after], desired=1, view=build_view(learner))
        assert [n.task for n in seen.nodes] == ["task/1"]

    def test_observation_keeps_the_time_desired_count_errors_and_list_source(self) -> None:
        seen = build_cluster_observation(
            at=1.0, tasks=[], desired=3, view=build_view(self.member), unknown=["x"]
        )
        assert (seen.at, seen.desired, seen.unknown) == (1.0, 3, ("x",))
        assert seen.membership is MemberListSource.CONFIRMED

    def test_observation_keeps_unsupported_reasons_wanted_voters_and_replacement(self) -> None:
        told, leaves = replace(build_view(), unsupported=("x",)), Replacement("1", 3, 0.0)
        seen = build_cluster_observation(
            at=1.0, tasks=[], desired=4, view=told, wanted_voters=3, replacement=leaves
        )
        assert (seen.unsupported, seen.wanted_voters, seen.replacement) == (("x",), 3, leaves)

    def test_node_inherits_its_tasks_protection_zone_spot_and_leaving_fields(self) -> None:
        told = replace(self.blue, foreign_until=4.0, zone="west", spot=True, leaving=True)
        (node,) = build_cluster_observation(
            at=1.0, tasks=[told], desired=1, view=build_view()
        ).nodes
        assert (node.foreign_until, node.zone, node.spot, node.leaving) == (4.0, "west", True, True)

    def test_stopping_task_is_a_node_if_listed_or_if_the_member_list_is_empty(self) -> None:
        for told, nodes in (
            (build_view(self.member, a=self.report), ["a"]),
            (build_view(), ["a", "b"]),
        ):
            seen = build_cluster_observation(
                at=1.0, tasks=[], desired=1, view=told, stopping=["a", "b"]
            )
            assert [(n.address, n.stopping) for n in seen.nodes] == [(at, True) for at in nodes]
            assert seen.unknown == ()

    def test_nodes_are_found_by_address(self) -> None:
        seen = build_cluster_observation(
            at=1.0, tasks=[self.blue], desired=1, view=build_view(self.member)
        )
        assert seen.node("a") == seen.nodes[0]
        assert seen.node("b") is None


def task(address: str, number: int = 1) -> Task:
    return Task(f"task/{address}/{number}", address, Colour.BLUE, ready=True)


def voter(raft_id: str, address: str) -> RaftMember:
    return RaftMember(raft_id, address, RaftRole.VOTER)


def build_status(raft_id: str) -> MemberStatus:
    """Build the status of a node that reports this member ID and follows member 1."""
    return MemberStatus(raft_id, 5, "1", 100, 100)


THREE_TASKS = [task("a"), task("b"), task("c")]
MEMBERS = [voter("1", "a"), voter("2", "b"), voter("3", "c")]


class TestContradictions:
    def test_six_members_on_three_addresses_are_six_voters(self) -> None:
        twins = [voter("11", "a"), voter("12", "b"), voter("13", "c")]
        told = build_view(
            *MEMBERS, *twins, a=build_status("1"), b=build_status("2"), c=build_status("3")
        )
        verdict = assess_health(
            build_cluster_observation(at=1.0, tasks=THREE_TASKS, desired=3, view=told), Policy()
        )
        assert (len(verdict.evidence.voters), verdict.evidence.quorum) == (6, 4)
        assert verdict.decision is Decision.ABORT
        assert verdict.sentence.startswith(
            "3 of 6 voters did not respond (a (member 11), b (member 12), c (member 13)), so "
            "there is no quorum (4 required)."
        )
        assert "Members 1 and 11 have the same address, a" in verdict.sentence

    def test_a_new_task_at_a_dead_voters_address_is_a_node_of_its_own(self) -> None:
        told = build_view(*MEMBERS, a=build_status("1"), b=build_status("2"), c=build_status("9"))
        seen = build_cluster_observation(at=1.0, tasks=THREE_TASKS, desired=3, view=told)
        assert [(n.address, n.task, n.role, n.raft_id) for n in seen.nodes[2:]] == [
            ("c", "task/c/1", RaftRole.NON_MEMBER, None),
            ("c (member 3)", None, RaftRole.VOTER, "3"),
        ]
        assert seen.unknown == ()
        assert assess_health(seen, Policy()).evidence.unhealthy == ("c (member 3)",)

    def test_unresponsive_task_is_matched_to_the_member_at_its_address(self) -> None:
        told = build_view(*MEMBERS, a=build_status("1"), b=build_status("2"))
        seen = build_cluster_observation(at=1.0, tasks=THREE_TASKS, desired=3, view=told)
        assert [n.raft_id for n in seen.nodes] == ["1", "2", "3"]
        assert assess_health(seen, Policy()).decision is Decision.ABORT

    def test_member_responding_at_another_address_is_matched_and_flagged(self) -> None:
        listed = [voter("1", "a"), voter("2", "b"), voter("3", "x")]
        told = build_view(*listed, a=build_status("1"), b=build_status("2"), c=build_status("3"))
        seen = build_cluster_observation(at=1.0, tasks=THREE_TASKS, desired=3, view=told)
        assert [(n.address, n.task is None, n.raft_id) for n in seen.nodes] == [
            ("a", False, "1"),
            ("b", False, "2"),
            ("c", False, "3"),
        ]
        (doubt,) = seen.unknown
        assert doubt.startswith("c reports member ID 3, but that member is listed at x")

    def test_duplicate_member_id_is_flagged(self) -> None:
        told = build_view(*MEMBERS, a=build_status("1"), b=build_status("2"), c=build_status("2"))
        seen = build_cluster_observation(at=1.0, tasks=THREE_TASKS, desired=3, view=told)
        assert [(n.address, n.raft_id) for n in seen.nodes] == [
            ("a", "1"),
            ("b", "2"),
            ("c", None),
            ("c (member 3)", "3"),
        ]
        (doubt,) = seen.unknown
        assert doubt.startswith("b and c report the same member ID, 2.")

    def test_duplicate_task_address_is_flagged(self) -> None:
        tasks = [*THREE_TASKS, task("c", 2)]
        told = build_view(*MEMBERS, a=build_status("1"), b=build_status("2"), c=build_status("3"))
        (doubt,) = build_cluster_observation(at=1.0, tasks=tasks, desired=3, view=told).unknown
        assert doubt.startswith("Tasks task/c/1 and task/c/2 share the address c")

    def test_duplicate_addresses_are_reported_the_same_way_in_any_order(self) -> None:
        def seen(addresses: str) -> object:
            tasks = [task(at, number) for at in addresses for number in (1, 2)]
            twins = [voter(f"{at}{number}", at) for at in addresses for number in (1, 2)]
            told = build_view(
                voter("9", "x"), *twins, **dict.fromkeys(addresses, build_status("9"))
            )
            return build_cluster_observation(at=1.0, tasks=tasks, desired=3, view=told)

        assert seen("ba") == seen("ab")

    def test_node_of_another_cluster_is_flagged_unless_green(self) -> None:
        tasks = [task("a"), replace(task("b"), colour=Colour.GREEN)]
        told = replace(build_view(), other_cluster=dict.fromkeys("ab", "founded a cluster"))
        assert build_cluster_observation(at=1.0, tasks=tasks, desired=1, view=told).unknown == (
            "a founded a cluster. Cannot determine which cluster belongs to this service.",
        )


class TestMembersOutsideTheService:
    def seen(self, addresses: str, role: RaftRole, learner_limit: int | None) -> ClusterObservation:
        """Observe three voters, plus an external member for each letter of ``addresses``."""
        others = [RaftMember(address, address, role) for address in addresses]
        raft_view = build_view(
            *MEMBERS, *others, **{address: build_status(address) for address in addresses}
        )
        return build_cluster_observation(
            at=1.0, tasks=THREE_TASKS, desired=3, view=raft_view, learners_in_all=learner_limit
        )

    def test_labelled_read_replica_is_recognised_even_if_unresponsive(self) -> None:
        silent = [RaftMember(at, at, RaftRole.LEARNER, replica=at == "x") for at in "xy"]
        seen = build_cluster_observation(
            at=1.0, tasks=THREE_TASKS, desired=3, view=build_view(*MEMBERS, *silent)
        )
        assert [node.address for node in seen.nodes] == list("abcy")
        assert (seen.read_replicas, seen.unknown) == (("x",), ())

    def test_read_replica_label_on_a_service_task_is_flagged(self) -> None:
        told = build_view(*MEMBERS, RaftMember("x", "x", RaftRole.LEARNER, replica=True))
        seen = build_cluster_observation(
            at=1.0, tasks=[*THREE_TASKS, task("x")], desired=4, view=told
        )
        (doubt,) = seen.unknown
        assert doubt.startswith(
            "x is labelled as a read replica, but the address belongs to one of this service's "
            "tasks"
        )
        assert seen.read_replicas == ()

    def test_external_voter_is_flagged(self) -> None:
        (doubt,) = self.seen("x", RaftRole.VOTER, None).unknown
        assert doubt.startswith("x is an active voter but is not one of this service's tasks.")

    @pytest.mark.parametrize("room", [None, 9])
    def test_external_learners_below_the_learner_limit_count_as_read_replicas(
        self, room: int | None
    ) -> None:
        without = self.seen("", RaftRole.LEARNER, room)
        seen = self.seen("zyxwvuts", RaftRole.LEARNER, room)
        assert seen == replace(without, read_replicas=tuple("stuvwxyz"), unknown=())

    @pytest.mark.parametrize(
        ("addresses", "who", "them"),
        [("x", "x is a learner", "it"), ("xy", "x and y are learners", "them")],
    )
    def test_external_learners_that_fill_the_learner_limit_are_flagged(
        self, addresses: str, who: str, them: str
    ) -> None:
        assert self.seen(addresses, RaftRole.LEARNER, 1).unknown == (
            f"{who} outside this service, and the server's learner limit is 1, so no new task can "
            f"join to replace a failed voter. Remove {them} from the member list, or see "
            '"Which clusters fit" in docs/concepts/guarantees.md.',
        )


ADDRESSES = ["a", "b", "c"]


@st.composite
def tasks_and_views(draw: st.DrawFn) -> tuple[list[Task], RaftView]:
    """Generate tasks, members and reports that are mostly consistent with each other."""
    tasks = [
        task(address) for address in ADDRESSES if draw(st.sampled_from([True, True, True, False]))
    ]
    members = [
        RaftMember(
            str(number),
            draw(st.sampled_from([address, address, address, address, *ADDRESSES, "x"])),
            draw(st.sampled_from([RaftRole.VOTER, RaftRole.VOTER, RaftRole.LEARNER])),
        )
        for number, address in enumerate([*ADDRESSES, "a", "b"], 1)
        if draw(st.booleans() if number > len(ADDRESSES) else st.sampled_from([True, True, False]))
    ]
    reports = {
        ecs_task.address: build_status(
            draw(st.sampled_from([str(number), str(number), "1", "2", "9"]))
        )
        for number, ecs_task in enumerate(tasks, 1)
        if draw(st.sampled_from([True, True, False]))
    }
    return tasks, RaftView(tuple(members), MemberListSource.CONFIRMED, reports)


@pytest.mark.extended
@settings(max_examples=400, deadline=None)
@given(tasks_and_views())
def test_every_member_and_every_task_counts_once(story: tuple[list[Task], RaftView]) -> None:
    tasks, told = story
    seen = build_cluster_observation(at=1.0, tasks=tasks, desired=3, view=told)
    addresses = [node.address for node in seen.nodes]
    assert len(set(addresses)) == len(addresses)
    found = sorted(node.raft_id for node in seen.nodes if node.raft_id)
    assert found == sorted(member.raft_id for member in told.members)
    assert sorted(n.task for n in seen.nodes if n.task) == sorted(one.arn for one in tasks)
    voters = [member for member in told.members if member.role is RaftRole.VOTER]
    assert len(seen.voters) == len(voters)
    assert assess_health(seen, Policy()).evidence.quorum == quorum(len(voters))
    for node in seen.nodes:
        assert node.report is None or node.report is None or node.report.raft_id == node.raft_id
        assert node.task or node.address not in told.reports  # only tasks are queried


@pytest.mark.extended
@settings(max_examples=400, deadline=None)
@given(tasks_and_views())
def test_matching_equals_the_best_brute_force_assignment_or_is_flagged_as_ambiguous(
    story: tuple[list[Task], RaftView],
) -> None:
    tasks, told = story
    seen = build_cluster_observation(at=1.0, tasks=tasks, desired=3, view=told)
    possible = list_consistent_assignments(
        told.members, [one.address for one in tasks], told.reports
    )
    most = max((sum(at is not None for at in one.values()) for one in possible), default=0)
    best = [one for one in possible if sum(at is not None for at in one.values()) == most]
    shared = any(one.address == two.address for one, two in itertools.combinations(told.members, 2))
    if seen.unknown:
        assert shared or len(best) != 1
        return
    assert best == [
        {
            node.raft_id: node.address if node.task else None
            for node in sorted(seen.nodes, key=lambda node: node.raft_id or "")
            if node.raft_id
        }
    ]


# After a scale-in new tasks wait for their votes, and nothing else waits.


POLICY = Policy()


@pytest.mark.parametrize(
    ("voters", "wanted", "seats"),
    [
        (3, 7, 3),  # the new tasks wait
        (5, 7, 5),
        (7, 3, 3),  # removals aren't delayed
        (5, 5, 5),
        (2, 7, 3),  # the policy requires three
        (1, 2, 2),
    ],
)
def test_scale_in_cooldown_delays_adding_voters_beyond_the_minimum(
    voters: int, wanted: int, seats: int
) -> None:
    """The service scaled in 60 s ago. It has ``voters`` voters and a desired count of ``wanted``.
    ``seats`` is the expected target number of voters."""
    names = " ".join(f"b{number}" for number in range(1, voters + 1))
    seen = fleet(max(voters, wanted), 0, voters=names, desired=wanted)
    assert seen.desired_voters == wanted
    found = delay_votes_after_scale_in(seen, seen.at - 60, POLICY)
    assert found.desired_voters == seats
    assert found.more_votes_at == (
        seen.at - 60 + SCALE_IN_COOLDOWN_SECONDS if seats < wanted else None
    )


def test_new_voters_are_not_delayed_outside_the_cooldown_or_during_a_replacement() -> None:
    seen = fleet(7, 0, voters="b1 b2 b3")
    assert delay_votes_after_scale_in(seen, None, POLICY) == seen
    assert delay_votes_after_scale_in(seen, seen.at - SCALE_IN_COOLDOWN_SECONDS, POLICY) == seen
    replaced = replace(seen, replacement=Replacement("t", 6, seen.at))
    assert delay_votes_after_scale_in(replaced, seen.at, POLICY) == replaced


def test_scale_in_cooldown_does_not_delay_voters_that_the_tolerance_requires() -> None:
    seen = fleet(7, 0, voters="b1 b2 b3")
    # Tolerating two failures takes five voters.
    assert (
        delay_votes_after_scale_in(seen, seen.at, replace(POLICY, tolerance=2)).desired_voters == 5
    )
