"""Whether the cluster is healthy: cases as files, and a comparison with every possible failure."""

from __future__ import annotations

import json
from dataclasses import replace
from itertools import combinations

import pytest
from hypothesis import given, settings

from quorumshift.domain.cluster.health import (
    ClusterHealth,
    Decision,
    Verdict,
    assess_health,
    assess_stability,
    assess_termination,
    describe_foreign_nodes,
    evaluate_health,
    is_member_list_unconfirmable,
    list_claimed_leaders,
    list_membership_problems,
    measure_lag,
    why_member_unhealthy,
)
from quorumshift.domain.cluster.observation import (
    ClusterObservation,
    Colour,
    MemberListSource,
    Node,
    RaftRole,
)
from quorumshift.domain.cluster.policy import LimitedContract, Policy
from quorumshift.domain.serialization import from_json, to_json
from tests.domain import cases
from tests.domain.cluster_builder import cluster
from tests.domain.strategies import NOW, TERM, fleet, node, observations, policies


@pytest.mark.parametrize("name", cases.names("health"))
def test_case(name: str) -> None:
    asked = cases.question("health", name)
    policy = from_json(Policy, asked["policy"])
    first = from_json(LimitedContract, asked.get("limitedContract", {}))
    verdict = assess_health(cases.observation("health", name), policy, first)
    cases.compare("health", name, "verdict", to_json(verdict))


def leads(observation: ClusterObservation) -> Node | None:
    """The only node that leads in the highest term and that a majority follows, by brute force."""
    members = [n for n in observation.nodes if n.role is not RaftRole.NON_MEMBER and n.report]
    top = max((n.report.term for n in members if n.report), default=None)
    for each in observation.voters:
        named = [
            v
            for v in observation.voters
            if v.report and v.report.leader == each.raft_id and v.report.term == top
        ]
        itself = each.report and each.report.leader == each.raft_id and each.report.term == top
        if itself and 2 * len(named) > len(observation.voters):
            rivals = [
                n
                for n in members
                if n.report and n.report.leader == n.raft_id and n.report.term == top
            ]
            return each if len(rivals) == 1 else None
    return None


def works(observation: ClusterObservation, policy: Policy, dead: set[str]) -> bool:
    """Whether a majority of the voters would be left alive and caught up."""
    leader = leads(observation)
    if leader is None or leader.report is None:
        return False
    left = [
        node
        for node in observation.voters
        if node.report
        and node.address not in dead
        and node.report.term == leader.report.term
        and node.report.leader == leader.raft_id
        and not node.report.learns
        and not any(voter.report and voter.report.alarms for voter in observation.voters)
        and leader.report.last_index - node.report.last_index <= policy.trailing_entries
    ]
    return 2 * len(left) > len(observation.voters)


@pytest.mark.extended
@settings(max_examples=400, deadline=None)
@given(observations(), policies())
def test_proceed_agrees_with_trying_every_failure(
    observation: ClusterObservation, policy: Policy
) -> None:
    voters = [node.address for node in observation.voters]
    survives = all(
        works(observation, policy, set(dead))
        for many in range(policy.tolerance + 1)
        for dead in combinations(voters, many)
    )
    inferred = observation.membership is MemberListSource.INFERRED and policy.allow_inferred
    known = (
        observation.membership is MemberListSource.CONFIRMED or inferred
    ) and not observation.unknown
    enough = len(voters) >= max(1, policy.minimum_voters)
    verdict = assess_health(observation, policy)
    assert (verdict.decision is Decision.PROCEED) is (survives and known and enough)
    assert verdict.reasons
    assert from_json(Verdict, json.loads(json.dumps(to_json(verdict)))) == verdict


@pytest.mark.slow
@settings(max_examples=400, deadline=None)
@given(observations(), policies())
def test_the_guard_agrees_with_ending_every_task(
    observation: ClusterObservation, policy: Policy
) -> None:
    for ending in (Colour.BLUE, Colour.GREEN):
        verdict = assess_termination(observation, ending, policy)
        if verdict.decision is not Decision.PROCEED:
            assert verdict.reasons
            continue
        ended = {n.address for n in observation.nodes if n.colour is ending or n.task is None}
        voters = [node.address for node in observation.voters]
        for many in range(policy.tolerance + 1):
            for dead in combinations(voters, many):
                assert works(observation, policy, ended | set(dead))
        leader = leads(observation)
        assert leader is not None
        assert leader.address not in ended
        inferred = observation.membership is MemberListSource.INFERRED and policy.allow_inferred
        assert observation.membership is MemberListSource.CONFIRMED or inferred


def test_the_message_names_the_voter_and_what_to_do() -> None:
    verdict = assess_health(fleet(3, 0, silent="b2"), Policy())
    assert verdict.decision is Decision.ABORT
    assert verdict.sentence == (
        "1 of 3 voters did not respond (b2), so the cluster can tolerate 0 failures "
        "(raft.tolerance is 1). Restore it, then try again."
    )
    assert (verdict.evidence.leader, verdict.evidence.tolerance) == ("b1", 0)


@pytest.mark.parametrize(
    "membership", [MemberListSource.LOCAL, MemberListSource.INFERRED, MemberListSource.UNKNOWN]
)
def test_unconfirmed_membership_is_never_proceed(membership: MemberListSource) -> None:
    observation = replace(fleet(3, 0), membership=membership)
    assert assess_health(observation, Policy()).decision is Decision.WAIT
    assert assess_termination(observation, Colour.GREEN, Policy()).decision is Decision.WAIT


def test_an_unknown_is_never_proceed() -> None:
    observation = replace(fleet(3, 0), unknown=("The locks could not be read.",))
    verdict = assess_health(observation, Policy())
    assert (verdict.decision, verdict.sentence) == (Decision.WAIT, "The locks could not be read.")


def with_reports(observation: ClusterObservation, **told: object) -> ClusterObservation:
    """The observation with this alarm from every node that answers."""
    nodes = (
        replace(n, report=replace(n.report, **told) if n.report else None)
        for n in observation.nodes
    )
    return replace(observation, nodes=tuple(nodes))


def test_an_alarm_is_named_even_if_something_else_is_in_doubt() -> None:
    seen = replace(with_reports(fleet(3, 3), alarms=("alarm NOSPACE",)), unknown=("What else.",))
    for verdict in (
        assess_health(seen, Policy()),
        assess_termination(seen, Colour.GREEN, Policy()),
    ):
        assert verdict.decision is Decision.ABORT
        assert verdict.sentence == (
            "The cluster is rejecting some writes: alarm NOSPACE (reported by b1, b2, b3)."
        )


def test_an_unworkable_cluster_is_not_waited_for() -> None:
    unworkable = ("Authentication is on.",)
    seen = replace(fleet(3, 0), membership=MemberListSource.LOCAL, unsupported=unworkable)
    for verdict in (
        assess_health(seen, Policy()),
        assess_termination(seen, Colour.GREEN, Policy()),
    ):
        assert (verdict.decision, verdict.reasons) == (Decision.ABORT, unworkable)


def test_an_older_observation_can_be_read() -> None:
    old = to_json(fleet(3, 0))
    del old["unworkable"]
    for each in old["nodes"]:
        del each["report"]["alarms"], each["report"]["learns"]
    assert from_json(ClusterObservation, old) == fleet(3, 0)


def test_the_evidence_is_the_same_in_any_order_of_the_nodes() -> None:
    seen = fleet(5, 2, learners="g1 g2", silent="b4 b5")
    turned = replace(seen, nodes=seen.nodes[::-1])
    assert assess_health(turned, Policy()).evidence == assess_health(seen, Policy()).evidence


def test_an_inferred_member_list_does_not_prove_a_quorum() -> None:
    seen = replace(fleet(3, 0, silent="b2 b3"), membership=MemberListSource.INFERRED)
    verdict = assess_health(seen, Policy(allow_inferred=True))
    assert verdict.decision is Decision.ABORT
    assert "there is no quorum (2 required)" in verdict.sentence


def test_there_is_no_lag_if_aws_stops_every_voter() -> None:
    seen = fleet(3, 0)
    nodes = tuple(replace(node, stopping=True) for node in seen.nodes)
    evidence = assess_health(replace(seen, nodes=nodes), Policy()).evidence
    assert (evidence.leader, evidence.healthy, evidence.lag) == ("b1", (), None)


@pytest.mark.parametrize(
    ("seen", "minimum", "decision", "says"),
    [
        (
            replace(fleet(2, 0), membership=MemberListSource.LOCAL),
            3,
            Decision.WAIT,
            "may be out of date",
        ),
        (fleet(3, 0, leader=""), 3, Decision.WAIT, "an election is in progress"),
        (fleet(3, 0, silent="b3", leader=""), 3, Decision.WAIT, "b3 did not respond"),
        (fleet(5, 0, behind="b4 b5"), 3, Decision.WAIT, "2 of 5 voters are unhealthy"),
        (fleet(5, 0, silent="b4 b5"), 3, Decision.ABORT, "Restore them"),
        (fleet(3, 0, behind="b3"), 5, Decision.ABORT, "raft.minimum_voters is 5"),
    ],
)
def test_only_what_may_pass_by_itself_is_waited_for(
    seen: ClusterObservation, minimum: int, decision: Decision, says: str
) -> None:
    verdict = assess_health(seen, Policy(minimum_voters=minimum))
    assert verdict.decision is decision
    assert says in verdict.sentence


class TestSteady:
    policy = Policy(stabilisation_seconds=10)

    def look(self, seconds: float, leader: str = "b1", voters: str = "b1 b2 b3") -> Verdict:
        first = fleet(3, 0, voters="b1 b2 b3")
        second = replace(fleet(4, 0, voters=voters, leader=leader), at=NOW + seconds)
        return assess_stability(first, second, self.policy)

    def test_the_same_cluster_later_is_proceed(self) -> None:
        assert self.look(10).decision is Decision.PROCEED

    def test_two_looks_that_are_too_close_are_not(self) -> None:
        verdict = self.look(0)
        assert verdict.decision is Decision.WAIT
        assert "(10 s required)" in verdict.sentence

    def test_a_tenth_of_the_time_may_be_missing(self) -> None:
        assert self.look(9).decision is Decision.PROCEED
        assert self.look(8.9).sentence == (
            "The cluster has been observed for only 8.9 s (10 s required), so another poll is "
            "needed."
        )

    def test_another_leader_is_not(self) -> None:
        verdict = self.look(10, leader="b2")
        assert verdict.decision is Decision.WAIT
        assert "changed from b1 (term 7) to b2 (term 7)" in verdict.sentence

    def test_other_voters_are_not(self) -> None:
        verdict = self.look(10, voters="b1 b2 b4")
        assert verdict.decision is Decision.WAIT
        assert "b1, b2, b3 to b1, b2, b4" in verdict.sentence

    def test_an_unhealthy_second_look_decides(self) -> None:
        sick = replace(fleet(3, 0, silent="b3"), at=NOW + 10)
        assert assess_stability(fleet(3, 0), sick, self.policy) == assess_health(sick, self.policy)

    def test_an_unhealthy_first_look_means_wait(self) -> None:
        well = replace(fleet(3, 0), at=NOW + 10)
        verdict = assess_stability(fleet(3, 0, silent="b3"), well, self.policy)
        assert verdict.decision is Decision.WAIT
        assert "b3" in verdict.sentence


class TestGuard:
    def test_blue_may_end_when_green_has_everything(self) -> None:
        observation = fleet(3, 3, voters="g1 g2 g3", leader="g1")
        verdict = assess_termination(observation, Colour.BLUE, Policy())
        assert verdict.decision is Decision.PROCEED
        assert verdict.evidence.tolerance == 1

    @pytest.mark.parametrize(
        ("voters", "leader", "reason"),
        [
            ("b1 b2 b3", "b1", "the quorum would be lost"),
            ("b1 g1 g2 g3", "g1", "could then tolerate 0 failures"),
            ("b1 b2 g1 g2 g3", "b1", "Transfer leadership first"),
            ("b1 b2 g1 g2", "g1", "the quorum would be lost"),
        ],
    )
    def test_blue_may_not_end(self, voters: str, leader: str, reason: str) -> None:
        observation = fleet(3, 3, voters=voters, leader=leader)
        verdict = assess_termination(observation, Colour.BLUE, Policy())
        assert verdict.decision is Decision.ABORT
        assert reason in verdict.sentence

    def test_an_election_means_wait(self) -> None:
        observation = fleet(3, 3, voters="g1 g2 g3", leader="")
        assert assess_termination(observation, Colour.BLUE, Policy()).decision is Decision.WAIT

    def test_without_nodes_it_is_not_safe(self) -> None:
        observation = replace(fleet(0, 0), membership=MemberListSource.CONFIRMED)
        assert assess_termination(observation, Colour.BLUE, Policy()).decision is Decision.ABORT


def test_one_voter_is_refused() -> None:
    verdict = assess_health(cluster(blue=["b1"]), Policy())
    assert verdict.decision is Decision.ABORT
    assert verdict.sentence.startswith("The cluster has 1 voter (b1), but raft.minimum_voters is")


@pytest.mark.parametrize(("down", "reasons"), [((), 1), (("b3",), 2)])
def test_too_few_voters_are_told_once(down: tuple[str, ...], reasons: int) -> None:
    found = assess_health(cluster(down=down), Policy(minimum_voters=5, tolerance=2))
    assert (found.sentence.count("Add voters"), len(found.reasons)) == (1, reasons)


def test_a_silent_voter_that_the_tolerance_bears_is_no_second_reason() -> None:
    found = assess_health(cluster(down=("b3",)), Policy(minimum_voters=5, tolerance=0))
    assert len(found.reasons) == 1


# Who leads, and what is wrong with a member.


POLICY = Policy()
WELL = fleet(3, 0)
LEADER, FOLLOWER, _ = WELL.nodes
SILENT = replace(FOLLOWER, report=None)


def test_a_healthy_cluster_leaves_no_doubt() -> None:
    assert evaluate_health(WELL, POLICY) == ClusterHealth(TERM, LEADER, "", WELL.nodes, {})


def test_a_learner_is_no_leader_even_if_all_voters_follow_it() -> None:
    assert evaluate_health(fleet(3, 1, learners="g1", leader="g1"), POLICY).leader is None


def test_a_claim_from_an_earlier_term_does_not_count() -> None:
    stale = node("b3", RaftRole.VOTER, leader="b3", term=TERM - 1)
    assert list_claimed_leaders(replace(WELL, nodes=(LEADER, FOLLOWER, stale))) == (LEADER,)


@pytest.mark.parametrize(
    ("role", "said"),
    [(RaftRole.LEARNER, ""), (RaftRole.VOTER, "has not yet applied its promotion to voter")],
)
def test_only_a_learner_may_believe_that_it_learns(role: RaftRole, said: str) -> None:
    member = node("b2", role, leader="b1", learns=True)
    assert why_member_unhealthy(member, LEADER, WELL.voters, POLICY) == said


@pytest.mark.parametrize(
    ("known", "said"),
    [
        ("id-b1 id-b2 id-b3", ""),
        ("id-b1 id-b2", "reports voters that do not match the member list"),
    ],
)
def test_a_member_must_know_the_voters_of_the_list(known: str, said: str) -> None:
    assert FOLLOWER.report
    member = replace(FOLLOWER, report=replace(FOLLOWER.report, voters=frozenset(known.split())))
    assert why_member_unhealthy(member, LEADER, WELL.voters, POLICY) == said


def test_a_node_of_another_cluster_is_not_called_silent() -> None:
    foreign = replace(SILENT, other_cluster="founded a cluster")
    assert why_member_unhealthy(foreign, LEADER, WELL.voters, POLICY) == "founded a cluster"
    assert describe_foreign_nodes([LEADER, foreign]) == "b2 founded a cluster"


def test_nobody_is_measured_against_a_silent_node() -> None:
    with pytest.raises(ValueError, match="the leader b2 did not report its status"):
        why_member_unhealthy(LEADER, SILENT, WELL.voters, POLICY)
    for pair in ((SILENT, LEADER), (LEADER, SILENT)):
        with pytest.raises(ValueError, match="did not respond"):
            measure_lag(*pair)


def test_limited_nodes_are_not_blamed_for_a_list_that_a_member_told() -> None:
    seen = replace(fleet(3, 0, limited="b1"), membership=MemberListSource.LOCAL)
    assert not is_member_list_unconfirmable(seen, evaluate_health(seen, POLICY), POLICY)
    assert list_membership_problems(seen, POLICY) == (
        "The member list was not confirmed by a quorum: it comes from a single member and may be "
        "out of date.",
    )


# Whether every task of one colour may stop now: each reason against it, one at a time, and the
# evidence.


HANDED_OVER = fleet(3, 3, voters="g1 g2 g3", leader="g1")
MIXED = "b1 b2 g1 g2 g3"


@pytest.mark.parametrize(
    ("seen", "policy", "says"),
    [
        pytest.param(
            fleet(3, 3, voters=MIXED, leader="g1"),
            Policy(tolerance=1, minimum_voters=3),
            "Stopping blue would leave 3 of 5 voters healthy (g1, g2, g3; 3 required). The "
            "cluster could then tolerate 0 failures, but raft.tolerance is 1.",
            id="tolerance",
        ),
        pytest.param(
            fleet(3, 3, voters="b1 b2 b3 g1 g2", leader="g1"),
            Policy(tolerance=0, minimum_voters=0),
            "Stopping blue would leave 2 of 5 voters healthy (g1, g2; 3 required), so the quorum "
            "would be lost. Keep the blue tasks running until the handover has finished.",
            id="quorum",
        ),
        pytest.param(
            HANDED_OVER,
            Policy(tolerance=1, minimum_voters=4),
            "Stopping blue would leave 3 healthy voters, but raft.minimum_voters is 4.",
            id="minimum-voters",
        ),
        pytest.param(
            fleet(3, 3, voters=MIXED, leader="b1"),
            Policy(tolerance=0, minimum_voters=3),
            "The leader b1 is a blue task. Transfer leadership first.",
            id="leader",
        ),
    ],
)
def test_each_reason_alone_keeps_blue(seen: ClusterObservation, policy: Policy, says: str) -> None:
    verdict = assess_termination(seen, Colour.BLUE, policy)
    assert (verdict.decision, verdict.reasons) == (Decision.ABORT, (says,))


@pytest.mark.parametrize(
    ("seen", "policy"),
    [
        pytest.param(
            fleet(3, 3, voters=MIXED, leader="g1"),
            Policy(tolerance=0, minimum_voters=3),
            id="as-much-as-is-asked",
        ),
        pytest.param(HANDED_OVER, Policy(tolerance=1, minimum_voters=3), id="handed-over"),
    ],
)
def test_what_the_policy_requires_is_enough(seen: ClusterObservation, policy: Policy) -> None:
    verdict = assess_termination(seen, Colour.BLUE, policy)
    assert verdict.decision is Decision.PROCEED
    assert verdict.sentence.endswith("it is safe to stop blue.")
    assert verdict.evidence is not None
    assert verdict.evidence.healthy == ("g1", "g2", "g3")
    assert verdict.evidence.tolerance == policy.tolerance


def test_the_evidence_counts_only_the_voters_that_stay() -> None:
    seen = fleet(3, 3, voters=MIXED, leader="g1")
    verdict = assess_termination(seen, Colour.GREEN, Policy())
    assert verdict.evidence is not None
    assert (verdict.evidence.healthy, verdict.evidence.tolerance) == (("b1", "b2"), -1)


def test_a_member_without_a_task_does_not_count() -> None:
    """It still answers, but it may stop at any moment."""
    first, *others = [node for node in HANDED_OVER.nodes if node.colour is Colour.GREEN]
    blue = [node for node in HANDED_OVER.nodes if node.colour is Colour.BLUE]
    seen = replace(HANDED_OVER, nodes=(*blue, first, replace(others[0], task=None), others[1]))
    verdict = assess_termination(seen, Colour.BLUE, Policy())
    assert verdict.decision is Decision.ABORT
    assert verdict.evidence is not None
    assert verdict.evidence.healthy == ("g1", "g3")


def test_a_doubt_about_the_members_comes_before_a_missing_leader() -> None:
    unsure = replace(HANDED_OVER, membership=MemberListSource.LOCAL)
    verdict = assess_termination(unsure, Colour.BLUE, Policy())
    assert verdict.decision is Decision.WAIT
    assert "was not confirmed by a quorum" in verdict.sentence
    leaderless = fleet(3, 3, voters="g1 g2 g3", leader="")
    verdict = assess_termination(leaderless, Colour.BLUE, Policy())
    assert verdict.decision is Decision.WAIT
    assert verdict.sentence
    assert "was not confirmed by a quorum" not in verdict.sentence


def test_without_nodes_blue_may_not_end() -> None:
    verdict = assess_termination(replace(HANDED_OVER, nodes=()), Colour.BLUE, Policy())
    assert (verdict.decision, verdict.reasons) == (
        Decision.ABORT,
        ("No nodes were found for this service.",),
    )


def test_an_unworkable_cluster_stops() -> None:
    seen = replace(HANDED_OVER, unsupported=("Its names are numbers.",))
    verdict = assess_termination(seen, Colour.BLUE, Policy())
    assert (verdict.decision, verdict.reasons) == (Decision.ABORT, seen.unsupported)
