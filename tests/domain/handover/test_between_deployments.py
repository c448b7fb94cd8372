"""Tests which problems the reconciler waits out or reports while no deployment is running.

``fleet(3, 1, silent="b3")`` (see ``tests/domain/strategies.py``) is an observation of three blue
tasks, b1 to b3, and one green task, g1. By default, the blue tasks vote, b1 leads and nothing is
locked. A ``silent`` node doesn't respond, a ``gone`` member's task has stopped, and a member that
is ``behind`` has an empty log. An observation's ``unknown`` field lists read errors.
"""

from dataclasses import replace

from quorumshift.domain.cluster.matching import build_cluster_observation
from quorumshift.domain.cluster.observation import (
    ClusterObservation,
    Colour,
    MemberListSource,
    MemberStatus,
    RaftMember,
    RaftRole,
    RaftView,
    Task,
)
from quorumshift.domain.cluster.policy import Policy
from quorumshift.domain.cluster.state import ClusterState
from quorumshift.domain.handover.between_deployments import decide_without_deployment, trouble_text
from quorumshift.domain.handover.cluster_analysis import analyse_cluster
from quorumshift.domain.handover.goal import goal_for
from quorumshift.domain.handover.iteration import next_iteration
from quorumshift.domain.handover.planner import plan_handover
from quorumshift.domain.handover.steps import PlanDecision, StepKind
from tests.domain.strategies import ETCD, fleet

POLICY = Policy(settle_deadline_seconds=60)


def decide_after(
    observation: ClusterObservation, seconds: float = 0
) -> tuple[PlanDecision, str] | None:
    """Return the decision and its reason once the cluster has been in this state for ``seconds``.

    ``BLOCKED`` reports the problem to the operator. ``None`` means that there is no problem, and
    the planned membership changes can proceed.
    """
    plan = plan_handover(observation, goal_for(observation, Colour.BLUE), ETCD, POLICY)
    return decide_without_deployment(
        analyse_cluster(observation, ETCD, POLICY), plan, observation.at - seconds
    )


def observe_three_tasks(ids: dict[str, str], *members: tuple[str, str]) -> ClusterObservation:
    """Observe tasks at a, b and c. ``ids`` maps each responding task to the Raft ID that it
    reports, and ``members`` is the member list, as pairs of ID and address."""
    tasks = [Task(f"task/{address}", address, Colour.BLUE, ready=True) for address in "abc"]
    listed = tuple(RaftMember(raft_id, address, RaftRole.VOTER) for raft_id, address in members)
    reports = {address: MemberStatus(raft_id, 5, "1", 100, 100) for address, raft_id in ids.items()}
    return build_cluster_observation(
        at=1e6, tasks=tasks, desired=3, view=RaftView(listed, MemberListSource.CONFIRMED, reports)
    )


THREE_MEMBERS = (("1", "a"), ("2", "b"), ("3", "c"))


def test_three_healthy_voters_need_no_membership_changes() -> None:
    assert decide_after(fleet(3, 0, locked="b1 b2 b3")) == (
        PlanDecision.DONE,
        "No membership changes are needed, and every voter is locked.",
    )
    found = decide_after(fleet(3, 0, locked="b1 b2"))
    assert found == (PlanDecision.DONE, "No membership changes are needed. Unlocked voters: b3.")


def test_unresponsive_voter_is_reported_only_after_the_settle_deadline() -> None:
    for seconds, decision in (
        (0, PlanDecision.WAIT),
        (59, PlanDecision.WAIT),
        (60, PlanDecision.BLOCKED),
    ):
        found = decide_after(observe_three_tasks({"a": "1", "b": "2"}, *THREE_MEMBERS), seconds)
        assert found is not None
        assert found[0] is decision
        assert (
            "1 of 3 voters did not respond (c), so the cluster can tolerate 0 failures" in found[1]
        )


def test_an_unresponsive_voter_is_reported_even_if_the_policy_does_not_need_it() -> None:
    assert decide_after(fleet(5, 0, silent="b5"), 60) == (
        PlanDecision.BLOCKED,
        "b5 did not respond",
    )


def test_member_is_replaced_once_the_task_at_its_address_reports_another_id() -> None:
    seen = observe_three_tasks({"a": "1", "b": "2", "c": "9"}, *THREE_MEMBERS)
    assert decide_after(seen, 600) is None
    found = plan_handover(seen, goal_for(seen, Colour.BLUE), ETCD, POLICY)
    changes = [row.step for row in found.path if row.step and row.step.kind is not StepKind.LOCK]
    steps = [(step.kind, step.address, step.raft_id) for step in changes[:3]]
    assert steps == [
        (StepKind.REMOVE, "c (member 3)", "3"),
        (StepKind.ADMIT, "c", None),
        (StepKind.PROMOTE, "c", None),
    ]


def test_members_sharing_addresses_are_reported_with_voter_and_quorum_counts() -> None:
    twins = (("11", "a"), ("12", "b"), ("13", "c"))
    found = decide_after(
        observe_three_tasks({"a": "1", "b": "2", "c": "3"}, *THREE_MEMBERS, *twins), 60
    )
    assert found is not None
    assert found[0] is PlanDecision.BLOCKED
    assert "3 of 6 voters did not respond" in found[1]
    assert "no quorum (4 required)" in found[1]
    assert "have the same address" in found[1]


def test_member_responding_at_the_wrong_address_blocks_changes() -> None:
    seen = observe_three_tasks({"a": "1", "b": "2", "c": "3"}, ("1", "a"), ("2", "b"), ("3", "x"))
    found = decide_after(seen, 60)
    assert found is not None
    assert found[0] == PlanDecision.BLOCKED
    assert "c reports member ID 3" in found[1]


def test_an_alarm_is_reported() -> None:
    seen = fleet(3, 0)
    nodes = (
        replace(n, report=replace(n.report, alarms=("alarm NOSPACE",)) if n.report else None)
        for n in seen.nodes
    )
    found = decide_after(replace(seen, nodes=tuple(nodes)), 60)
    assert found is not None
    assert found[0] == PlanDecision.BLOCKED
    assert "alarm NOSPACE" in found[1]


def test_stopped_task_that_ecs_will_replace_is_not_reported() -> None:
    assert decide_after(fleet(3, 0, gone="b3", desired=3), 600) is None


# Problems while membership changes are pending.


def describe_problem(observation: ClusterObservation) -> str:
    plan = plan_handover(observation, goal_for(observation, Colour.BLUE), ETCD, POLICY)
    return trouble_text(analyse_cluster(observation, ETCD, POLICY), plan)


UNREADABLE = ("The table cannot be read.",)
REFUSED = ("It wants a password.",)


def test_reconciler_waits_when_a_problem_is_first_observed() -> None:
    seen = fleet(3, 0, silent="b3")
    found = plan_handover(seen, goal_for(seen, Colour.BLUE), ETCD, POLICY)
    # None: no earlier poll saw the problem.
    rests = decide_without_deployment(analyse_cluster(seen, ETCD, POLICY), found, None)
    assert rests is not None
    assert rests[0] is PlanDecision.WAIT


def test_reconciler_reports_no_problem_while_a_deployment_manages_the_voters() -> None:
    assert describe_problem(fleet(3, 0, silent="b2 b3"))
    state = ClusterState(fleet(3, 0, silent="b2 b3"), stopped=False, busy="d-1")
    found = next_iteration(state, Colour.BLUE, None, None, ETCD, POLICY, between_deployments=True)
    assert (found.decision, found.problem_since) == ("done", None)
    assert found.reason == "Deployment d-1 is in progress and is managing the voters."


def test_read_error_or_election_that_delays_a_new_voter_is_a_problem() -> None:
    enough = fleet(4, 0, voters="b1 b2 b3")
    assert describe_problem(replace(enough, unknown=UNREADABLE)) == UNREADABLE[0]
    assert "an election is in progress" in describe_problem(
        fleet(4, 0, voters="b1 b2 b3", leader="")
    )
    few = replace(fleet(3, 0, voters="b1 b2"), unknown=UNREADABLE)
    assert describe_problem(few).startswith("The cluster has 2 voters"), "what is worse is told"


def test_learner_that_is_catching_up_is_not_a_problem() -> None:
    learning = fleet(4, 0, voters="b1 b2 b3", learners="b4", behind="b4", locked="b1 b2 b3 b4")
    found = plan_handover(learning, goal_for(learning, Colour.BLUE), ETCD, POLICY)
    assert found.decision is PlanDecision.WAIT
    assert describe_problem(learning) == ""
    assert decide_after(learning, 600) is None


def test_expiring_lock_is_renewed_before_a_read_error_is_reported() -> None:
    seen = replace(fleet(4, 0, voters="b1 b2 b3", locked="b1"), unknown=UNREADABLE)
    nodes = (replace(n, locked_until=seen.at + 60 if n.locked_until else None) for n in seen.nodes)
    seen = replace(seen, nodes=tuple(nodes))
    assert (
        plan_handover(seen, goal_for(seen, Colour.BLUE), ETCD, POLICY).decision is PlanDecision.STEP
    )
    assert describe_problem(seen) == ""


def test_unsupported_cluster_is_reported_with_retry_advice_if_blue_tasks_exist() -> None:
    seen = replace(fleet(4, 0, voters="b1 b2 b3"), unsupported=REFUSED)
    assert describe_problem(seen) == f"{REFUSED[0]} Then try again."
    nobodys = replace(fleet(0, 3, voters="g1 g2 g3", leader="g1"), unsupported=REFUSED)
    assert describe_problem(nobodys) == REFUSED[0]


def test_lost_quorum_is_reported_before_the_settle_deadline_only_if_unrecoverable() -> None:
    lost = (fleet(3, 0, gone="b2 b3"), fleet(3, 0, silent="b2 b3"))
    told = [
        decide_after(replace(seen, membership=MemberListSource.LOCAL), POLICY.stabilisation_seconds)
        for seen in lost
    ]
    assert [one and one[0] for one in told] == [PlanDecision.BLOCKED, PlanDecision.WAIT]
