"""Tests the verdicts (proceed, wait or abort) on whether a cluster is healthy, is stable, and can
survive the termination of all tasks of one colour.

``fleet(3, 1, silent="b3")`` (see ``tests/domain/strategies.py``) is an observation of three blue
tasks, b1 to b3, and one green task, g1. By default, the blue tasks vote, b1 leads and nothing is
locked. A ``silent`` node doesn't respond, a ``gone`` member's task has stopped, and a member that
is ``behind`` has an empty log. A ``limited`` node can't list or remove members, or transfer
leadership.

The default ``Policy`` requires three voters and a tolerance of one. An observation's ``unknown``
field lists read errors, and a ``LOCAL`` member list is one node's unconfirmed view.

Nodes are in term 7, and b1's Raft ID is ``id-b1``. ``cluster()`` also builds the voters b1 to b3,
and its ``down`` nodes don't respond.
"""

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


@pytest.mark.parametrize("name", cases.list_cases("health"))
def test_health_verdict_matches_the_golden_file(name: str) -> None:
    asked = cases.load_inputs("health", name)
    policy = from_json(Policy, asked["policy"])
    first = from_json(LimitedContract, asked.get("limitedContract", {}))
    verdict = assess_health(cases.load_observation("health", name), policy, first)
    cases.assert_matches_golden("health", name, "verdict", to_json(verdict))


def find_leader(observation: ClusterObservation) -> Node | None:
    """The only node that leads in the highest term and that a majority follows, by brute force."""
    members = [n for n in observation.nodes if n.role is not RaftRole.NON_MEMBER and n.report]
    highest_term = max((n.report.term for n in members if n.report), default=None)
    for candidate in observation.voters:
        followers = [
            v
            for v in observation.voters
            if v.report and v.report.leader == candidate.raft_id and v.report.term == highest_term
        ]
        claims_leadership = (
            candidate.report
            and candidate.report.leader == candidate.raft_id
            and candidate.report.term == highest_term
        )
        if claims_leadership and 2 * len(followers) > len(observation.voters):
            claimants = [
                n
                for n in members
                if n.report and n.report.leader == n.raft_id and n.report.term == highest_term
            ]
            return candidate if len(claimants) == 1 else None
    return None


def has_quorum_without(observation: ClusterObservation, policy: Policy, dead: set[str]) -> bool:
    """Whether a majority of the voters would be left alive and caught up."""
    leader = find_leader(observation)
    if leader is None or leader.report is None:
        return False
    survivors = [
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
    return 2 * len(survivors) > len(observation.voters)


@pytest.mark.extended
@settings(max_examples=400, deadline=None)
@given(observations(), policies())
def test_health_check_passes_exactly_when_a_brute_force_failure_check_passes(
    observation: ClusterObservation, policy: Policy
) -> None:
    voters = [node.address for node in observation.voters]
    survives = all(
        has_quorum_without(observation, policy, set(dead))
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
def test_approved_termination_keeps_the_leader_and_the_required_tolerance(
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
                assert has_quorum_without(observation, policy, ended | set(dead))
        leader = find_leader(observation)
        assert leader is not None
        assert leader.address not in ended
        inferred = observation.membership is MemberListSource.INFERRED and policy.allow_inferred
        assert observation.membership is MemberListSource.CONFIRMED or inferred


def test_abort_message_identifies_the_unresponsive_voter_and_the_fix() -> None:
    verdict = assess_health(fleet(3, 0, silent="b2"), Policy())
    assert verdict.decision is Decision.ABORT
    assert verdict.sentence == (
        "1 of 3 voters did not respond (b2), so the cluster can tolerate 0 failures "
        "(raft.tolerance is 1). Bring it back, then try again."
    )
    assert (verdict.evidence.leader, verdict.evidence.tolerance) == ("b1", 0)


@pytest.mark.parametrize(
    "membership", [MemberListSource.LOCAL, MemberListSource.INFERRED, MemberListSource.UNKNOWN]
)
def test_checks_wait_while_the_member_list_is_unconfirmed(membership: MemberListSource) -> None:
    observation = replace(fleet(3, 0), membership=membership)
    assert assess_health(observation, Policy()).decision is Decision.WAIT
    assert assess_termination(observation, Colour.GREEN, Policy()).decision is Decision.WAIT


def test_health_check_waits_and_reports_a_read_error() -> None:
    observation = replace(fleet(3, 0), unknown=("The locks could not be read.",))
    verdict = assess_health(observation, Policy())
    assert (verdict.decision, verdict.sentence) == (Decision.WAIT, "The locks could not be read.")


def with_reports(observation: ClusterObservation, **changes: object) -> ClusterObservation:
    """Return the observation with these fields changed in every node's status report."""
    nodes = (
        replace(n, report=replace(n.report, **changes) if n.report else None)
        for n in observation.nodes
    )
    return replace(observation, nodes=tuple(nodes))


def test_server_alarm_aborts_the_checks_even_if_there_is_also_a_read_error() -> None:
    seen = replace(with_reports(fleet(3, 3), alarms=("alarm NOSPACE",)), unknown=("What else.",))
    for verdict in (
        assess_health(seen, Policy()),
        assess_termination(seen, Colour.GREEN, Policy()),
    ):
        assert verdict.decision is Decision.ABORT
        assert verdict.sentence == (
            "The cluster is rejecting some writes: alarm NOSPACE (reported by b1, b2, b3)."
        )


def test_unsupported_cluster_aborts_the_checks_even_with_an_unconfirmed_member_list() -> None:
    unworkable = ("Authentication is on.",)
    seen = replace(fleet(3, 0), membership=MemberListSource.LOCAL, unsupported=unworkable)
    for verdict in (
        assess_health(seen, Policy()),
        assess_termination(seen, Colour.GREEN, Policy()),
    ):
        assert (verdict.decision, verdict.reasons) == (Decision.ABORT, unworkable)


def test_stored_observation_without_the_newer_fields_can_be_parsed() -> None:
    old = to_json(fleet(3, 0))
    del old["unworkable"]  # the stored name of the unsupported field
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


def test_lag_is_not_reported_when_every_voter_is_stopping() -> None:
    seen = fleet(3, 0)
    nodes = tuple(replace(node, stopping=True) for node in seen.nodes)
    evidence = assess_health(replace(seen, nodes=nodes), Policy()).evidence
    assert (evidence.leader, evidence.healthy, evidence.lag) == ("b1", (), None)


@pytest.mark.parametrize(
    ("seen", "minimum", "decision", "says"),
    [
        pytest.param(
            replace(fleet(2, 0), membership=MemberListSource.LOCAL),
            3,
            Decision.WAIT,
            "may be out of date",
            id="the member list is only local",
        ),
        pytest.param(
            fleet(3, 0, leader=""), 3, Decision.WAIT, "an election is in progress", id="no leader"
        ),
        pytest.param(
            fleet(3, 0, silent="b3", leader=""),
            3,
            Decision.WAIT,
            "b3 did not respond",
            id="no leader and a silent voter",
        ),
        pytest.param(
            fleet(5, 0, behind="b4 b5"),
            3,
            Decision.WAIT,
            "2 of 5 voters are unhealthy",
            id="two of five voters lag",
        ),
        pytest.param(
            fleet(5, 0, silent="b4 b5"),
            3,
            Decision.ABORT,
            "Bring them back",
            id="two of five voters are silent",
        ),
        pytest.param(
            fleet(3, 0, behind="b3"),
            5,
            Decision.ABORT,
            "raft.minimum_voters is 5",
            id="a voter lags and five are required",
        ),
    ],
)
def test_health_check_waits_for_transient_problems_and_aborts_on_others(
    seen: ClusterObservation, minimum: int, decision: Decision, says: str
) -> None:
    verdict = assess_health(seen, Policy(minimum_voters=minimum))
    assert verdict.decision is decision
    assert says in verdict.sentence


class TestStabilityBetweenTwoPolls:
    policy = Policy(stabilisation_seconds=10)

    def look(self, seconds: float, leader: str = "b1", voters: str = "b1 b2 b3") -> Verdict:
        """Assess two polls that are ``seconds`` apart. The second has this leader and these
        voters."""
        first = fleet(3, 0, voters="b1 b2 b3")
        second = replace(fleet(4, 0, voters=voters, leader=leader), at=NOW + seconds)
        return assess_stability(first, second, self.policy)

    def test_unchanged_cluster_passes_after_the_stabilisation_time(self) -> None:
        assert self.look(10).decision is Decision.PROCEED

    def test_check_waits_if_the_polls_are_too_close_together(self) -> None:
        verdict = self.look(0)
        assert verdict.decision is Decision.WAIT
        assert "(10 s required)" in verdict.sentence

    def test_ninety_percent_of_the_stabilisation_time_is_enough(self) -> None:
        assert self.look(9).decision is Decision.PROCEED
        assert self.look(8.9).sentence == (
            "The cluster has been observed for only 8.9 s (10 s required), so another poll is "
            "needed."
        )

    def test_check_waits_if_the_leader_changed(self) -> None:
        verdict = self.look(10, leader="b2")
        assert verdict.decision is Decision.WAIT
        assert "changed from b1 (term 7) to b2 (term 7)" in verdict.sentence

    def test_check_waits_if_the_voters_changed(self) -> None:
        verdict = self.look(10, voters="b1 b2 b4")
        assert verdict.decision is Decision.WAIT
        assert "b1, b2, b3 to b1, b2, b4" in verdict.sentence

    def test_unhealthy_second_poll_returns_that_polls_health_verdict(self) -> None:
        sick = replace(fleet(3, 0, silent="b3"), at=NOW + 10)
        assert assess_stability(fleet(3, 0), sick, self.policy) == assess_health(sick, self.policy)

    def test_check_waits_if_the_first_poll_was_unhealthy(self) -> None:
        well = replace(fleet(3, 0), at=NOW + 10)
        verdict = assess_stability(fleet(3, 0, silent="b3"), well, self.policy)
        assert verdict.decision is Decision.WAIT
        assert "b3" in verdict.sentence


class TestBlueTermination:
    def test_termination_is_allowed_once_the_leader_and_all_voters_are_green(self) -> None:
        observation = fleet(3, 3, voters="g1 g2 g3", leader="g1")
        verdict = assess_termination(observation, Colour.BLUE, Policy())
        assert verdict.decision is Decision.PROCEED
        assert verdict.evidence.tolerance == 1

    @pytest.mark.parametrize(
        ("voters", "leader", "reason"),
        [
            pytest.param("b1 b2 b3", "b1", "the quorum would be lost", id="only blue votes"),
            pytest.param(
                "b1 g1 g2 g3",
                "g1",
                "could then tolerate 0 failures",
                id="blue is needed to tolerate a failure",
            ),
            pytest.param(
                "b1 b2 g1 g2 g3", "b1", "Transfer leadership first", id="a blue node leads"
            ),
            pytest.param(
                "b1 b2 g1 g2", "g1", "the quorum would be lost", id="half of the voters are blue"
            ),
        ],
    )
    def test_termination_is_refused_while_the_cluster_depends_on_blue(
        self, voters: str, leader: str, reason: str
    ) -> None:
        observation = fleet(3, 3, voters=voters, leader=leader)
        verdict = assess_termination(observation, Colour.BLUE, Policy())
        assert verdict.decision is Decision.ABORT
        assert reason in verdict.sentence

    def test_termination_waits_during_an_election(self) -> None:
        observation = fleet(3, 3, voters="g1 g2 g3", leader="")
        assert assess_termination(observation, Colour.BLUE, Policy()).decision is Decision.WAIT

    def test_termination_is_refused_if_there_are_no_nodes(self) -> None:
        observation = replace(fleet(0, 0), membership=MemberListSource.CONFIRMED)
        assert assess_termination(observation, Colour.BLUE, Policy()).decision is Decision.ABORT


def test_health_check_aborts_for_a_single_voter() -> None:
    verdict = assess_health(cluster(blue=["b1"]), Policy())
    assert verdict.decision is Decision.ABORT
    assert verdict.sentence.startswith("The cluster has 1 voter (b1), but raft.minimum_voters is")


@pytest.mark.parametrize(("down", "reasons"), [((), 1), (("b3",), 2)])
def test_advice_to_add_voters_appears_only_once(down: tuple[str, ...], reasons: int) -> None:
    """Three voters are too few, and the unresponsive b3 adds a second abort reason."""
    found = assess_health(cluster(down=down), Policy(minimum_voters=5, tolerance=2))
    assert (found.sentence.count("Add voters"), len(found.reasons)) == (1, reasons)


def test_unresponsive_voter_within_the_tolerance_adds_no_abort_reason() -> None:
    """The only reason is that there are three voters instead of five."""
    found = assess_health(cluster(down=("b3",)), Policy(minimum_voters=5, tolerance=0))
    assert len(found.reasons) == 1


# Finding the leader, and explaining why a member is unhealthy.


POLICY = Policy()
HEALTHY_CLUSTER = fleet(3, 0)
LEADER, FOLLOWER, _ = HEALTHY_CLUSTER.nodes
SILENT = replace(FOLLOWER, report=None)


def test_healthy_cluster_has_a_leader_and_no_unhealthy_voters() -> None:
    assert evaluate_health(HEALTHY_CLUSTER, POLICY) == ClusterHealth(
        TERM, LEADER, "", HEALTHY_CLUSTER.nodes, {}
    )


def test_learner_is_not_accepted_as_leader_even_if_all_voters_follow() -> None:
    assert evaluate_health(fleet(3, 1, learners="g1", leader="g1"), POLICY).leader is None


def test_leadership_claim_from_an_earlier_term_is_ignored() -> None:
    stale = node("b3", RaftRole.VOTER, leader="b3", term=TERM - 1)
    assert list_claimed_leaders(replace(HEALTHY_CLUSTER, nodes=(LEADER, FOLLOWER, stale))) == (
        LEADER,
    )


@pytest.mark.parametrize(
    ("role", "said"),
    [(RaftRole.LEARNER, ""), (RaftRole.VOTER, "has not yet applied its promotion to voter")],
)
def test_member_reporting_as_a_learner_is_unhealthy_only_if_listed_as_a_voter(
    role: RaftRole, said: str
) -> None:
    member = node("b2", role, leader="b1", learns=True)
    assert why_member_unhealthy(member, LEADER, HEALTHY_CLUSTER.voters, POLICY) == said


@pytest.mark.parametrize(
    ("known", "said"),
    [
        pytest.param("id-b1 id-b2 id-b3", "", id="it knows every voter"),
        pytest.param(
            "id-b1 id-b2",
            "reports voters that do not match the member list",
            id="it misses a voter",
        ),
    ],
)
def test_member_is_unhealthy_if_its_voters_differ_from_the_member_list(
    known: str, said: str
) -> None:
    assert FOLLOWER.report
    member = replace(FOLLOWER, report=replace(FOLLOWER.report, voters=frozenset(known.split())))
    assert why_member_unhealthy(member, LEADER, HEALTHY_CLUSTER.voters, POLICY) == said


def test_node_of_another_cluster_is_reported_as_foreign_rather_than_unresponsive() -> None:
    foreign = replace(SILENT, other_cluster="founded a cluster")
    assert (
        why_member_unhealthy(foreign, LEADER, HEALTHY_CLUSTER.voters, POLICY) == "founded a cluster"
    )
    assert describe_foreign_nodes([LEADER, foreign]) == "b2 founded a cluster"


def test_comparing_against_an_unresponsive_node_raises() -> None:
    with pytest.raises(ValueError, match="the leader b2 did not report its status"):
        why_member_unhealthy(LEADER, SILENT, HEALTHY_CLUSTER.voters, POLICY)
    for pair in ((SILENT, LEADER), (LEADER, SILENT)):
        with pytest.raises(ValueError, match="did not respond"):
            measure_lag(*pair)


def test_unconfirmed_local_member_list_is_not_blamed_on_a_limited_leader() -> None:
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
def test_each_unmet_requirement_alone_prevents_terminating_blue(
    seen: ClusterObservation, policy: Policy, says: str
) -> None:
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
def test_blue_can_be_terminated_when_the_policy_is_exactly_met(
    seen: ClusterObservation, policy: Policy
) -> None:
    verdict = assess_termination(seen, Colour.BLUE, policy)
    assert verdict.decision is Decision.PROCEED
    assert verdict.sentence.endswith("it is safe to stop blue.")
    assert verdict.evidence is not None
    assert verdict.evidence.healthy == ("g1", "g2", "g3")
    assert verdict.evidence.tolerance == policy.tolerance


def test_termination_evidence_counts_only_the_remaining_voters() -> None:
    seen = fleet(3, 3, voters=MIXED, leader="g1")
    verdict = assess_termination(seen, Colour.GREEN, Policy())
    assert verdict.evidence is not None
    # Two of the five voters would remain, which is one short of a quorum.
    assert (verdict.evidence.healthy, verdict.evidence.tolerance) == (("b1", "b2"), -1)


def test_termination_check_does_not_count_a_member_without_a_task() -> None:
    """g2 still responds, but it may stop at any moment."""
    first, *others = [node for node in HANDED_OVER.nodes if node.colour is Colour.GREEN]
    blue = [node for node in HANDED_OVER.nodes if node.colour is Colour.BLUE]
    seen = replace(HANDED_OVER, nodes=(*blue, first, replace(others[0], task=None), others[1]))
    verdict = assess_termination(seen, Colour.BLUE, Policy())
    assert verdict.decision is Decision.ABORT
    assert verdict.evidence is not None
    assert verdict.evidence.healthy == ("g1", "g3")


def test_termination_waits_with_distinct_reasons_for_unconfirmed_members_and_no_leader() -> None:
    unsure = replace(HANDED_OVER, membership=MemberListSource.LOCAL)
    verdict = assess_termination(unsure, Colour.BLUE, Policy())
    assert verdict.decision is Decision.WAIT
    assert "was not confirmed by a quorum" in verdict.sentence
    leaderless = fleet(3, 3, voters="g1 g2 g3", leader="")
    verdict = assess_termination(leaderless, Colour.BLUE, Policy())
    assert verdict.decision is Decision.WAIT
    assert verdict.sentence
    assert "was not confirmed by a quorum" not in verdict.sentence


def test_termination_check_reports_that_no_nodes_were_found() -> None:
    verdict = assess_termination(replace(HANDED_OVER, nodes=()), Colour.BLUE, Policy())
    assert (verdict.decision, verdict.reasons) == (
        Decision.ABORT,
        ("No nodes were found for this service.",),
    )


def test_termination_check_aborts_for_an_unsupported_cluster() -> None:
    seen = replace(HANDED_OVER, unsupported=("Its names are numbers.",))
    verdict = assess_termination(seen, Colour.BLUE, Policy())
    assert (verdict.decision, verdict.reasons) == (Decision.ABORT, seen.unsupported)
