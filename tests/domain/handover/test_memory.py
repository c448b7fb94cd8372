"""Tests what a handover remembers between iterations: refused steps, unhealthy members, and the
cluster's configuration.

``update_handover_memory`` takes the current poll, the previous memory, the step that was just
attempted, and that step's error message (empty if the request was accepted). ``passed_over`` holds
learners that failed to catch up, so that other tasks are tried first.

``fleet(3, 1, silent="b3")`` (see ``tests/domain/strategies.py``) is an observation of three blue
tasks, b1 to b3, and one green task, g1. By default, the blue tasks vote, b1 leads and nothing is
locked. A ``silent`` node doesn't respond, a ``gone`` member's task has stopped, and a member that
is ``behind`` has an empty log.

``Refusal`` takes the step's kind and address, when it was first planned and last seen to fail, the
number of attempts, and the error. ``UnhealthyMember`` takes the address, the task, whether it
votes, and since when it has been unhealthy.
"""

from dataclasses import replace

import pytest

from quorumshift.domain.cluster.observation import ClusterObservation, Colour, MemberListSource
from quorumshift.domain.cluster.policy import Policy
from quorumshift.domain.handover.cluster_analysis import analyse_cluster
from quorumshift.domain.handover.locks import RENEW_BELOW_FRACTION
from quorumshift.domain.handover.memory import (
    Learner,
    Memory,
    Refusal,
    UnhealthyMember,
    find_excluded_nodes,
    is_step_done,
    plan_stale_learner_removal,
    update_handover_memory,
)
from quorumshift.domain.handover.steps import Step, StepKind
from tests.domain.handover.sketch import Sketch
from tests.domain.strategies import ETCD, NOW, fleet

POLICY = Policy(lock_minutes=100, stabilisation_seconds=10, settle_deadline_seconds=60)
HEALTHY_CLUSTER = fleet(3, 1)
NO_MEMBER_LIST = replace(HEALTHY_CLUSTER, membership=MemberListSource.UNKNOWN)


def analyse(observation):
    return analyse_cluster(observation, ETCD, POLICY)


def step(kind: StepKind, address: str, *tasks: str) -> Step:
    return Step(kind, address, f"id-{address}", f"task/{address}", "so", tasks)


def advance_time(observation: ClusterObservation, seconds: float) -> ClusterObservation:
    """The same observation, ``seconds`` later."""
    return replace(observation, at=NOW + seconds)


def build_refusal(kind: StepKind = StepKind.ADMIT, address: str = "g1", **more: float) -> Refusal:
    times = {"since": NOW, "until": NOW, **more}
    return Refusal(kind, address, times["since"], times["until"], 1, "no")


def record_poll(
    observation: ClusterObservation, last: Memory | None = None, **more: bool
) -> Memory:
    """Return the memory after an iteration in which no step was attempted."""
    return update_handover_memory(analyse(observation), last, None, "", **more)


# Whether a step is done.


@pytest.mark.parametrize(
    ("kind", "address", "seen", "done"),
    [
        pytest.param(
            StepKind.ADMIT, "g1", fleet(3, 1), False, id="admit a node that is not a member"
        ),
        pytest.param(StepKind.ADMIT, "g1", fleet(3, 1, learners="g1"), True, id="admit a learner"),
        pytest.param(
            StepKind.ADMIT, "g1", fleet(3, 1, voters="b1 b2 b3 g1"), True, id="admit a voter"
        ),
        pytest.param(StepKind.ADMIT, "g9", fleet(3, 1), True, id="admit a node whose task is gone"),
        pytest.param(
            StepKind.PROMOTE, "g1", fleet(3, 1, learners="g1"), False, id="promote a learner"
        ),
        pytest.param(
            StepKind.PROMOTE, "g1", fleet(3, 1, voters="b1 b2 b3 g1"), True, id="promote a voter"
        ),
        pytest.param(
            StepKind.PROMOTE, "g9", fleet(3, 1), True, id="promote a node whose task is gone"
        ),
        pytest.param(StepKind.REMOVE, "b2", fleet(3, 1), False, id="remove a voter"),
        pytest.param(
            StepKind.REMOVE,
            "b2",
            fleet(3, 1, voters="b1 b3"),
            True,
            id="remove a node that has left",
        ),
        pytest.param(
            StepKind.REMOVE,
            "b2",
            fleet(3, 1, voters="b1 b3", learners="b2"),
            False,
            id="remove a learner",
        ),
        pytest.param(StepKind.REMOVE, "g9", fleet(3, 1), True, id="remove an unknown node"),
        pytest.param(StepKind.TRANSFER, "b1", fleet(3, 1), True, id="transfer to the leader"),
        pytest.param(StepKind.TRANSFER, "b2", fleet(3, 1), False, id="transfer to a follower"),
        pytest.param(
            StepKind.TRANSFER, "b2", fleet(3, 1, leader=""), None, id="transfer without a leader"
        ),
        pytest.param(StepKind.ADMIT, "g1", NO_MEMBER_LIST, None, id="admit without a member list"),
        pytest.param(
            StepKind.REMOVE, "b1", NO_MEMBER_LIST, None, id="remove without a member list"
        ),
    ],
)
def test_step_is_done_when_the_observation_shows_its_effect(
    kind: StepKind, address: str, seen: ClusterObservation, done: bool | None
) -> None:
    """``None`` means that the observation is inconclusive."""
    assert is_step_done(step(kind, address), analyse(seen)) is done


def test_removal_is_done_if_a_different_member_now_has_the_address() -> None:
    other = replace(step(StepKind.REMOVE, "b2"), raft_id="id-of-before")
    assert is_step_done(other, analyse(fleet(3, 1))) is True


def test_a_release_is_done_when_its_tasks_have_no_lock_of_ours() -> None:
    release = step(StepKind.RELEASE, "b1", "task/b1", "task/b2")
    assert is_step_done(release, analyse(fleet(3, 0, locked="b3"))) is True
    assert is_step_done(release, analyse(fleet(3, 0, locked="b2 b3"))) is False
    theirs = fleet(3, 0, locked="b2")
    nodes = tuple(replace(n, foreign_until=n.locked_until) for n in theirs.nodes)
    assert is_step_done(release, analyse(replace(theirs, nodes=nodes))) is True


def test_lock_step_is_done_when_all_its_existing_tasks_have_fresh_locks() -> None:
    lock = step(StepKind.LOCK, "b1", "task/b1", "task/b2", "task/gone")
    assert is_step_done(lock, analyse(fleet(3, 0, locked="b1 b2"))) is True
    assert is_step_done(lock, analyse(fleet(3, 0, locked="b1"))) is False
    left = POLICY.lock_minutes * 60 * RENEW_BELOW_FRACTION
    for until, done in ((NOW + left, False), (NOW + left + 1, True)):
        seen = fleet(3, 0, locked="b1 b2")
        nodes = tuple(
            replace(n, locked_until=until if n.locked_until else None) for n in seen.nodes
        )
        assert is_step_done(lock, analyse(replace(seen, nodes=nodes))) is done


def test_lock_and_release_steps_are_verified_without_a_member_list() -> None:
    unknown = replace(fleet(3, 0, locked="b1"), membership=MemberListSource.UNKNOWN)
    assert is_step_done(step(StepKind.LOCK, "b1", "task/b1"), analyse(unknown)) is True
    assert is_step_done(step(StepKind.RELEASE, "b1", "task/b1"), analyse(unknown)) is False


# What was refused.


def test_failed_step_is_recorded_with_its_attempt_count_and_latest_error() -> None:
    first = update_handover_memory(
        analyse(advance_time(HEALTHY_CLUSTER, 5)),
        record_poll(HEALTHY_CLUSTER),
        step(StepKind.ADMIT, "g1"),
        "too many",
    )
    assert first.refusals == (Refusal(StepKind.ADMIT, "g1", NOW, NOW + 5, 1, "too many"),)
    again = update_handover_memory(
        analyse(advance_time(HEALTHY_CLUSTER, 25)), first, step(StepKind.ADMIT, "g1"), "still"
    )
    assert again.refusals == (Refusal(StepKind.ADMIT, "g1", NOW, NOW + 25, 2, "still"),)
    assert again.count_refusals(step(StepKind.ADMIT, "g1")) == 2
    assert again.count_refusals(step(StepKind.PROMOTE, "g1")) == 0
    assert again.count_refusals(step(StepKind.ADMIT, "g2")) == 0
    assert again.describe_refusals() == 'The step "admit g1" failed 2 times in 25 s (still).'
    assert first.describe_refusals() == 'The step "admit g1" failed once (too many).'


def test_an_accepted_step_that_had_no_effect_is_remembered_as_a_refusal() -> None:
    seen = update_handover_memory(
        analyse(advance_time(HEALTHY_CLUSTER, 5)),
        record_poll(HEALTHY_CLUSTER),
        step(StepKind.ADMIT, "g1"),
        "",
    )
    assert seen.refusals[0].why.startswith("the request was accepted")


def test_refusal_start_time_is_zero_without_a_previous_iteration() -> None:
    assert (
        update_handover_memory(analyse(HEALTHY_CLUSTER), None, step(StepKind.ADMIT, "g1"), "no")
        .refusals[0]
        .since
        == 0
    )


def test_unverifiable_step_counts_as_refused_only_if_the_request_failed() -> None:
    last = Memory(at=NOW)
    assert (
        update_handover_memory(
            analyse(NO_MEMBER_LIST), last, step(StepKind.ADMIT, "g1"), ""
        ).refusals
        == ()
    )
    assert (
        update_handover_memory(
            analyse(NO_MEMBER_LIST), last, step(StepKind.ADMIT, "g1"), "no"
        ).refusals
        != ()
    )


def test_refusal_reason_is_truncated_to_300_characters() -> None:
    seen = update_handover_memory(
        analyse(HEALTHY_CLUSTER), None, step(StepKind.ADMIT, "g1"), "x" * 1000
    )
    assert seen.refusals[0].why == "x" * 300


def test_completed_step_clears_only_its_own_refusal() -> None:
    last = replace(
        record_poll(HEALTHY_CLUSTER), refusals=(build_refusal(), build_refusal(StepKind.LOCK, "b1"))
    )
    done = update_handover_memory(
        analyse(fleet(3, 1, learners="g1")), last, step(StepKind.ADMIT, "g1"), ""
    )
    assert done.refusals == (build_refusal(StepKind.LOCK, "b1"),)


def test_refusals_are_cleared_when_the_voters_change() -> None:
    """Different voters may accept the step. Nothing is cleared while the members are unknown."""
    last = replace(record_poll(HEALTHY_CLUSTER), refusals=(build_refusal(),))
    assert record_poll(advance_time(HEALTHY_CLUSTER, 9), last).refusals == (build_refusal(),)
    assert record_poll(fleet(3, 1, learners="g1"), last).refusals == (build_refusal(),)
    assert record_poll(fleet(3, 1, locked="b1", leader="b2"), last).refusals == (build_refusal(),)
    assert record_poll(fleet(3, 1, voters="b1 b2"), last).refusals == ()
    assert record_poll(NO_MEMBER_LIST, last).refusals == (build_refusal(),)
    fewer = replace(fleet(3, 1, voters="b1 b2"), membership=MemberListSource.UNKNOWN)
    assert record_poll(fewer, last).refusals == (build_refusal(),)


def test_refusal_becomes_persistent_after_the_stabilisation_time() -> None:
    long = build_refusal(until=NOW + 10)
    memory = Memory(refusals=(long, build_refusal(StepKind.LOCK, "b1", until=NOW + 9.9)))
    assert memory.find_persistent_refusals(POLICY) == {(StepKind.ADMIT, "g1")}
    assert long.duration_seconds == 10


# The recorded configuration, which shows whether the handover is making progress.


@pytest.mark.parametrize(
    "moved",
    [
        fleet(3, 1, learners="g1"),
        fleet(3, 1, voters="b1 b2"),
        fleet(3, 1, leader="b2"),
        fleet(3, 1, leader=""),
        fleet(3, 1, locked="b1"),
    ],
)
def test_recorded_configuration_changes_with_members_leader_and_locks(
    moved: ClusterObservation,
) -> None:
    before = record_poll(HEALTHY_CLUSTER).configuration
    assert record_poll(advance_time(HEALTHY_CLUSTER, 100)).configuration == before
    assert record_poll(moved).configuration != before


def test_recorded_configuration_lists_the_leader_learners_locks_and_voters() -> None:
    seen = fleet(3, 1, locked="b2", learners="g1")
    words = ("leader b1", "learner g1", "locked b2", "voter b1", "voter b2", "voter b3")
    assert record_poll(seen).configuration == words


def test_recorded_configuration_is_independent_of_node_order() -> None:
    back = replace(HEALTHY_CLUSTER, nodes=tuple(reversed(HEALTHY_CLUSTER.nodes)))
    assert record_poll(back).configuration == record_poll(HEALTHY_CLUSTER).configuration


# Unhealthy members.


def test_unresponsive_voter_is_timed_from_the_first_failed_poll_until_recovery() -> None:
    silent = fleet(3, 1, silent="b3")
    first = record_poll(silent)
    assert first.unhealthy == (UnhealthyMember("b3", "task/b3", True, NOW),)
    assert first.list_newly_unhealthy_voters(POLICY) == ["b3"]
    later = record_poll(advance_time(silent, 10), first)
    assert later.unhealthy == first.unhealthy
    assert later.list_newly_unhealthy_voters(POLICY) == []
    assert later.find_long_unhealthy_voters(POLICY) == frozenset()
    assert (
        record_poll(advance_time(silent, 60), later).find_long_unhealthy_voters(POLICY)
        == frozenset()
    )
    assert record_poll(advance_time(silent, 60.1), later).find_long_unhealthy_voters(POLICY) == {
        "b3"
    }
    assert record_poll(advance_time(HEALTHY_CLUSTER, 70), later).unhealthy == ()


def test_unhealthy_voter_lists_are_sorted_and_exclude_learners() -> None:
    two = tuple(UnhealthyMember(one, None, True, NOW) for one in ("b3", "b2"))
    learner = UnhealthyMember("g1", "task/g1", False, NOW)
    assert Memory(at=NOW, unhealthy=(*two, learner)).list_newly_unhealthy_voters(POLICY) == [
        "b2",
        "b3",
    ]
    assert Memory(at=NOW + 99, unhealthy=(*two, learner)).find_long_unhealthy_voters(POLICY) == {
        "b2",
        "b3",
    }


def test_a_voter_without_a_task_is_unhealthy_only_between_deployments() -> None:
    gone = fleet(3, 1, gone="b3")
    assert record_poll(gone).unhealthy == ()
    assert record_poll(gone, between_deployments=True).unhealthy == (
        UnhealthyMember("b3", None, True, NOW),
    )
    nodes = tuple(replace(n, task=None) if n.address == "b3" else n for n in HEALTHY_CLUSTER.nodes)
    answers = replace(HEALTHY_CLUSTER, nodes=nodes)  # b3 responds, but has no listed task
    assert record_poll(answers, between_deployments=True).unhealthy == (
        UnhealthyMember("b3", None, True, NOW),
    )


def test_lagging_learner_is_passed_over_after_the_settle_deadline() -> None:
    behind = fleet(3, 1, learners="g1", behind="g1")
    first = record_poll(behind)
    assert first.unhealthy == (UnhealthyMember("g1", "task/g1", False, NOW),)
    assert (
        first.find_long_unhealthy_voters(POLICY),
        first.list_newly_unhealthy_voters(POLICY),
    ) == (frozenset(), [])
    assert record_poll(advance_time(behind, 60), first).passed_over == frozenset()
    slow = record_poll(advance_time(behind, 61), first)
    assert slow.passed_over == {"task/g1"}
    assert record_poll(advance_time(HEALTHY_CLUSTER, 62), slow).passed_over == {"task/g1"}
    assert record_poll(fleet(3, 1, learners="g1")).unhealthy == ()
    assert record_poll(fleet(3, 1)).unhealthy == ()


def test_unhealthy_voters_are_not_passed_over() -> None:
    silent = fleet(3, 1, silent="b3")
    assert record_poll(advance_time(silent, 99), record_poll(silent)).passed_over == frozenset()


def test_unhealthy_members_are_not_updated_without_a_leader_or_a_member_list() -> None:
    last = Memory(unhealthy=(UnhealthyMember("b3", "task/b3", True, NOW),))
    for seen in (fleet(3, 1, leader=""), NO_MEMBER_LIST):
        assert record_poll(seen, last).unhealthy == last.unhealthy
        assert record_poll(seen).unhealthy == ()


# Nodes that are excluded from rejoining.


def test_an_unhealthy_voter_that_was_removed_is_remembered() -> None:
    last = record_poll(fleet(3, 1, silent="b3"))
    out = fleet(3, 1, voters="b1 b2")
    assert update_handover_memory(analyse(out), last, step(StepKind.REMOVE, "b3"), "").removed == {
        "task/b3"
    }
    # Nothing is remembered for another kind of step, a healthy voter, a removal that had no effect,
    # or a voter without a task.
    assert (
        update_handover_memory(analyse(out), last, step(StepKind.ADMIT, "b3"), "").removed
        == frozenset()
    )
    assert (
        update_handover_memory(
            analyse(out), record_poll(HEALTHY_CLUSTER), step(StepKind.REMOVE, "b3"), ""
        ).removed
        == set()
    )
    still = fleet(3, 1, silent="b3")
    assert (
        update_handover_memory(analyse(still), last, step(StepKind.REMOVE, "b3"), "").removed
        == frozenset()
    )
    without = replace(step(StepKind.REMOVE, "b3"), task=None)
    assert update_handover_memory(analyse(out), last, without, "").removed == frozenset()
    between = record_poll(fleet(3, 1, gone="b3"), between_deployments=True)
    assert (
        update_handover_memory(analyse(out), between, without, "", between_deployments=True).removed
        == frozenset()
    )
    again = update_handover_memory(
        analyse(advance_time(out, 5)), replace(last, removed=frozenset({"task/b9"})), None, ""
    )
    assert again.removed == {"task/b9"}


def test_removed_node_is_excluded_from_rejoining_while_unresponsive() -> None:
    out = fleet(3, 1, voters="b1 b2")
    memory = Memory(removed=frozenset({"task/b3", "task/g1"}))
    assert find_excluded_nodes(out, memory, Colour.BLUE) == {"b3"}
    assert find_excluded_nodes(out, memory, Colour.GREEN) == {"g1"}
    # A connection count or a status report shows that b3 responds again.
    nodes = tuple(replace(n, connections=0) if n.address == "b3" else n for n in out.nodes)
    assert find_excluded_nodes(replace(out, nodes=nodes), memory, Colour.BLUE) == frozenset()
    (voter, *_) = HEALTHY_CLUSTER.voters
    nodes = tuple(replace(n, report=voter.report) if n.address == "b3" else n for n in out.nodes)
    assert find_excluded_nodes(replace(out, nodes=nodes), memory, Colour.BLUE) == frozenset()
    assert find_excluded_nodes(HEALTHY_CLUSTER, memory, Colour.BLUE) == frozenset()  # it votes


def test_passed_over_blue_learner_is_excluded_only_if_another_task_is_ready() -> None:
    memory = Memory(passed_over=frozenset({"task/b3"}))
    two = fleet(4, 1, voters="b1 b2")
    assert find_excluded_nodes(two, memory, Colour.BLUE) == {"b3"}
    assert find_excluded_nodes(two, memory, Colour.GREEN) == frozenset()
    alone = fleet(3, 1, voters="b1 b2")
    assert find_excluded_nodes(alone, memory, Colour.BLUE) == frozenset()
    unready = fleet(4, 1, voters="b1 b2", unready="b4")
    assert find_excluded_nodes(unready, memory, Colour.BLUE) == frozenset()
    both = replace(memory, removed=frozenset({"task/b4"}))
    assert find_excluded_nodes(two, both, Colour.BLUE) == {"b4"}


def test_passed_over_learner_is_not_excluded_from_a_handover_to_green() -> None:
    memory = Memory(passed_over=frozenset({"task/g1"}))
    assert find_excluded_nodes(fleet(3, 2), memory, Colour.GREEN) == frozenset()


def test_stopping_voter_is_not_listed_as_newly_unhealthy() -> None:
    """Of five voters, AWS is stopping b4, which needs no second poll to confirm, and b5 has no
    task."""
    memory = record_poll(Sketch("blue 5; stopping b4; gone b5").seen, between_deployments=True)
    assert memory.list_newly_unhealthy_voters(POLICY) == ["b5"]


def test_a_removed_voter_whose_task_has_ended_too_is_forgotten() -> None:
    before = record_poll(fleet(4, 0, silent="b4"))
    after = update_handover_memory(analyse(fleet(3, 0)), before, step(StepKind.REMOVE, "b4"), "")
    assert (after.removed, after.refusals, after.unhealthy) == (frozenset(), (), ())


@pytest.mark.parametrize(
    ("kind", "learners"), [(StepKind.ADMIT, (Learner("g2", "task/g2"),)), (StepKind.LOCK, ())]
)
def test_only_an_admit_step_records_a_learner_while_the_member_list_is_unknown(
    kind: StepKind, learners: tuple[Learner, ...]
) -> None:
    memory = update_handover_memory(analyse(NO_MEMBER_LIST), None, step(kind, "g2"), "")
    assert memory.learners == learners
    assert plan_stale_learner_removal(NO_MEMBER_LIST, memory) is None, "no node has that address"
