"""What a turn remembers for the next: refused steps, unhealthy members, and whether anything
moves."""

from __future__ import annotations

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
WELL = fleet(3, 1)
UNKNOWN = replace(WELL, membership=MemberListSource.UNKNOWN)


def facts(seen):
    return analyse_cluster(seen, ETCD, POLICY)


def step(kind: StepKind, address: str, *tasks: str) -> Step:
    return Step(kind, address, f"id-{address}", f"task/{address}", "so", tasks)


def at(seen: ClusterObservation, seconds: float) -> ClusterObservation:
    """The same observation, ``seconds`` later."""
    return replace(seen, at=NOW + seconds)


def refused(kind: StepKind = StepKind.ADMIT, address: str = "g1", **more: float) -> Refusal:
    times = {"since": NOW, "until": NOW, **more}
    return Refusal(kind, address, times["since"], times["until"], 1, "no")


def remembered(seen: ClusterObservation, last: Memory | None = None, **more: bool) -> Memory:
    return update_handover_memory(facts(seen), last, None, "", **more)


# Whether a step is done.


@pytest.mark.parametrize(
    ("kind", "address", "seen", "done"),
    [
        (StepKind.ADMIT, "g1", fleet(3, 1), False),
        (StepKind.ADMIT, "g1", fleet(3, 1, learners="g1"), True),
        (StepKind.ADMIT, "g1", fleet(3, 1, voters="b1 b2 b3 g1"), True),
        (StepKind.ADMIT, "g9", fleet(3, 1), True),  # its task is gone: nobody is to be admitted
        (StepKind.PROMOTE, "g1", fleet(3, 1, learners="g1"), False),
        (StepKind.PROMOTE, "g1", fleet(3, 1, voters="b1 b2 b3 g1"), True),
        (StepKind.PROMOTE, "g9", fleet(3, 1), True),
        (StepKind.REMOVE, "b2", fleet(3, 1), False),
        (StepKind.REMOVE, "b2", fleet(3, 1, voters="b1 b3"), True),
        (StepKind.REMOVE, "b2", fleet(3, 1, voters="b1 b3", learners="b2"), False),
        (StepKind.REMOVE, "g9", fleet(3, 1), True),
        (StepKind.TRANSFER, "b1", fleet(3, 1), True),
        (StepKind.TRANSFER, "b2", fleet(3, 1), False),
        (StepKind.TRANSFER, "b2", fleet(3, 1, leader=""), None),
        (StepKind.ADMIT, "g1", UNKNOWN, None),
        (StepKind.REMOVE, "b1", UNKNOWN, None),
    ],
)
def test_a_step_is_done_when_a_look_shows_it(
    kind: StepKind, address: str, seen: ClusterObservation, done: bool | None
) -> None:
    assert is_step_done(step(kind, address), facts(seen)) is done


def test_another_member_at_the_address_is_not_the_removed_one() -> None:
    other = replace(step(StepKind.REMOVE, "b2"), raft_id="id-of-before")
    assert is_step_done(other, facts(fleet(3, 1))) is True


def test_a_release_is_done_when_its_tasks_have_no_lock_of_ours() -> None:
    release = step(StepKind.RELEASE, "b1", "task/b1", "task/b2")
    assert is_step_done(release, facts(fleet(3, 0, locked="b3"))) is True
    assert is_step_done(release, facts(fleet(3, 0, locked="b2 b3"))) is False
    theirs = fleet(3, 0, locked="b2")
    nodes = tuple(replace(n, foreign_until=n.locked_until) for n in theirs.nodes)
    assert is_step_done(release, facts(replace(theirs, nodes=nodes))) is True


def test_a_lock_is_done_when_all_existing_tasks_have_a_fresh_one() -> None:
    lock = step(StepKind.LOCK, "b1", "task/b1", "task/b2", "task/gone")
    assert is_step_done(lock, facts(fleet(3, 0, locked="b1 b2"))) is True
    assert is_step_done(lock, facts(fleet(3, 0, locked="b1"))) is False
    left = POLICY.lock_minutes * 60 * RENEW_BELOW_FRACTION
    for until, done in ((NOW + left, False), (NOW + left + 1, True)):
        seen = fleet(3, 0, locked="b1 b2")
        nodes = tuple(
            replace(n, locked_until=until if n.locked_until else None) for n in seen.nodes
        )
        assert is_step_done(lock, facts(replace(seen, nodes=nodes))) is done


def test_locks_are_seen_even_if_the_members_are_unknown() -> None:
    unknown = replace(fleet(3, 0, locked="b1"), membership=MemberListSource.UNKNOWN)
    assert is_step_done(step(StepKind.LOCK, "b1", "task/b1"), facts(unknown)) is True
    assert is_step_done(step(StepKind.RELEASE, "b1", "task/b1"), facts(unknown)) is False


# What was refused.


def test_a_step_that_is_not_done_is_a_refusal_with_its_answer() -> None:
    first = update_handover_memory(
        facts(at(WELL, 5)), remembered(WELL), step(StepKind.ADMIT, "g1"), "too many"
    )
    assert first.refusals == (Refusal(StepKind.ADMIT, "g1", NOW, NOW + 5, 1, "too many"),)
    again = update_handover_memory(facts(at(WELL, 25)), first, step(StepKind.ADMIT, "g1"), "still")
    assert again.refusals == (Refusal(StepKind.ADMIT, "g1", NOW, NOW + 25, 2, "still"),)
    assert again.count_refusals(step(StepKind.ADMIT, "g1")) == 2
    assert again.count_refusals(step(StepKind.PROMOTE, "g1")) == 0
    assert again.count_refusals(step(StepKind.ADMIT, "g2")) == 0
    assert again.describe_refusals() == 'The step "admit g1" failed 2 times in 25 s (still).'
    assert first.describe_refusals() == 'The step "admit g1" failed once (too many).'


def test_an_accepted_step_that_had_no_effect_is_remembered_as_a_refusal() -> None:
    seen = update_handover_memory(
        facts(at(WELL, 5)), remembered(WELL), step(StepKind.ADMIT, "g1"), ""
    )
    assert seen.refusals[0].why.startswith("the request was accepted")


def test_without_a_memory_the_first_try_has_no_time() -> None:
    assert (
        update_handover_memory(facts(WELL), None, step(StepKind.ADMIT, "g1"), "no")
        .refusals[0]
        .since
        == 0
    )


def test_if_a_look_cannot_tell_the_answer_decides() -> None:
    last = Memory(at=NOW)
    assert (
        update_handover_memory(facts(UNKNOWN), last, step(StepKind.ADMIT, "g1"), "").refusals == ()
    )
    assert (
        update_handover_memory(facts(UNKNOWN), last, step(StepKind.ADMIT, "g1"), "no").refusals
        != ()
    )


def test_a_long_reason_is_cut() -> None:
    seen = update_handover_memory(facts(WELL), None, step(StepKind.ADMIT, "g1"), "x" * 1000)
    assert seen.refusals[0].why == "x" * 300


def test_a_step_that_gets_done_ends_only_its_own_refusal() -> None:
    last = replace(remembered(WELL), refusals=(refused(), refused(StepKind.LOCK, "b1")))
    done = update_handover_memory(
        facts(fleet(3, 1, learners="g1")), last, step(StepKind.ADMIT, "g1"), ""
    )
    assert done.refusals == (refused(StepKind.LOCK, "b1"),)


def test_refusals_end_when_the_voters_change() -> None:
    """Other voters may accept what these refused. But if the members are unknown, nothing ends."""
    last = replace(remembered(WELL), refusals=(refused(),))
    assert remembered(at(WELL, 9), last).refusals == (refused(),)
    assert remembered(fleet(3, 1, learners="g1"), last).refusals == (refused(),)
    assert remembered(fleet(3, 1, locked="b1", leader="b2"), last).refusals == (refused(),)
    assert remembered(fleet(3, 1, voters="b1 b2"), last).refusals == ()
    assert remembered(UNKNOWN, last).refusals == (refused(),)
    fewer = replace(fleet(3, 1, voters="b1 b2"), membership=MemberListSource.UNKNOWN)
    assert remembered(fewer, last).refusals == (refused(),)


def test_a_long_refusal_wants_another_way() -> None:
    long = refused(until=NOW + 10)
    memory = Memory(refusals=(long, refused(StepKind.LOCK, "b1", until=NOW + 9.9)))
    assert memory.find_persistent_refusals(POLICY) == {(StepKind.ADMIT, "g1")}
    assert long.duration_seconds == 10


# Whether anything moves.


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
def test_every_change_shows_in_the_configuration(moved: ClusterObservation) -> None:
    before = remembered(WELL).configuration
    assert remembered(at(WELL, 100)).configuration == before
    assert remembered(moved).configuration != before


def test_the_configuration_is_words() -> None:
    seen = fleet(3, 1, locked="b2", learners="g1")
    words = ("leader b1", "learner g1", "locked b2", "voter b1", "voter b2", "voter b3")
    assert remembered(seen).configuration == words


def test_the_order_of_nodes_does_not_matter() -> None:
    back = replace(WELL, nodes=tuple(reversed(WELL.nodes)))
    assert remembered(back).configuration == remembered(WELL).configuration


# Who is not well.


def test_a_silent_voter_is_unhealthy_since_the_first_look_at_it() -> None:
    silent = fleet(3, 1, silent="b3")
    first = remembered(silent)
    assert first.unhealthy == (UnhealthyMember("b3", "task/b3", True, NOW),)
    assert first.list_newly_unhealthy_voters(POLICY) == ["b3"]
    later = remembered(at(silent, 10), first)
    assert later.unhealthy == first.unhealthy
    assert later.list_newly_unhealthy_voters(POLICY) == []
    assert later.find_long_unhealthy_voters(POLICY) == frozenset()
    assert remembered(at(silent, 60), later).find_long_unhealthy_voters(POLICY) == frozenset()
    assert remembered(at(silent, 60.1), later).find_long_unhealthy_voters(POLICY) == {"b3"}
    assert remembered(at(WELL, 70), later).unhealthy == ()


def test_doubtful_voters_are_sorted() -> None:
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
    assert remembered(gone).unhealthy == ()
    assert remembered(gone, between_deployments=True).unhealthy == (
        UnhealthyMember("b3", None, True, NOW),
    )
    nodes = tuple(replace(n, task=None) if n.address == "b3" else n for n in WELL.nodes)
    answers = replace(WELL, nodes=nodes)  # its list is a moment older than its answer
    assert remembered(answers, between_deployments=True).unhealthy == (
        UnhealthyMember("b3", None, True, NOW),
    )


def test_a_learner_that_stays_behind_is_passed_over() -> None:
    behind = fleet(3, 1, learners="g1", behind="g1")
    first = remembered(behind)
    assert first.unhealthy == (UnhealthyMember("g1", "task/g1", False, NOW),)
    assert (
        first.find_long_unhealthy_voters(POLICY),
        first.list_newly_unhealthy_voters(POLICY),
    ) == (frozenset(), [])
    assert remembered(at(behind, 60), first).passed_over == frozenset()
    slow = remembered(at(behind, 61), first)
    assert slow.passed_over == {"task/g1"}
    assert remembered(at(WELL, 62), slow).passed_over == {"task/g1"}
    assert remembered(fleet(3, 1, learners="g1")).unhealthy == ()
    assert remembered(fleet(3, 1)).unhealthy == ()


def test_unhealthy_voters_are_not_passed_over() -> None:
    silent = fleet(3, 1, silent="b3")
    assert remembered(at(silent, 99), remembered(silent)).passed_over == frozenset()


def test_without_a_leader_or_a_member_list_nobody_becomes_unhealthy() -> None:
    last = Memory(unhealthy=(UnhealthyMember("b3", "task/b3", True, NOW),))
    for seen in (fleet(3, 1, leader=""), UNKNOWN):
        assert remembered(seen, last).unhealthy == last.unhealthy
        assert remembered(seen).unhealthy == ()


# Who is not tried again.


def test_an_unhealthy_voter_that_was_removed_is_remembered() -> None:
    last = remembered(fleet(3, 1, silent="b3"))
    out = fleet(3, 1, voters="b1 b2")
    assert update_handover_memory(facts(out), last, step(StepKind.REMOVE, "b3"), "").removed == {
        "task/b3"
    }
    assert (
        update_handover_memory(facts(out), last, step(StepKind.ADMIT, "b3"), "").removed
        == frozenset()
    )
    assert (
        update_handover_memory(
            facts(out), remembered(WELL), step(StepKind.REMOVE, "b3"), ""
        ).removed
        == set()
    )
    still = fleet(3, 1, silent="b3")
    assert (
        update_handover_memory(facts(still), last, step(StepKind.REMOVE, "b3"), "").removed
        == frozenset()
    )
    without = replace(step(StepKind.REMOVE, "b3"), task=None)
    assert update_handover_memory(facts(out), last, without, "").removed == frozenset()
    between = remembered(fleet(3, 1, gone="b3"), between_deployments=True)
    assert (
        update_handover_memory(facts(out), between, without, "", between_deployments=True).removed
        == frozenset()
    )
    again = update_handover_memory(
        facts(at(out, 5)), replace(last, removed=frozenset({"task/b9"})), None, ""
    )
    assert again.removed == {"task/b9"}


def test_a_removed_node_is_excluded_until_it_answers() -> None:
    out = fleet(3, 1, voters="b1 b2")
    memory = Memory(removed=frozenset({"task/b3", "task/g1"}))
    assert find_excluded_nodes(out, memory, Colour.BLUE) == {"b3"}
    assert find_excluded_nodes(out, memory, Colour.GREEN) == {"g1"}
    nodes = tuple(replace(n, connections=0) if n.address == "b3" else n for n in out.nodes)
    assert find_excluded_nodes(replace(out, nodes=nodes), memory, Colour.BLUE) == frozenset()
    (voter, *_) = WELL.voters
    nodes = tuple(replace(n, report=voter.report) if n.address == "b3" else n for n in out.nodes)
    assert find_excluded_nodes(replace(out, nodes=nodes), memory, Colour.BLUE) == frozenset()
    assert find_excluded_nodes(WELL, memory, Colour.BLUE) == frozenset()  # it votes


def test_a_learner_that_stays_unfit_gives_way_to_another_ready_task() -> None:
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


def test_on_the_way_forward_unfit_learners_are_not_excluded() -> None:
    memory = Memory(passed_over=frozenset({"task/g1"}))
    assert find_excluded_nodes(fleet(3, 2), memory, Colour.GREEN) == frozenset()


def test_a_task_that_aws_stops_needs_no_second_look() -> None:
    memory = remembered(Sketch("blue 5; stopping b4; gone b5").seen, between_deployments=True)
    assert memory.list_newly_unhealthy_voters(POLICY) == ["b5"]


def test_a_removed_voter_whose_task_has_ended_too_is_forgotten() -> None:
    before = remembered(fleet(4, 0, silent="b4"))
    after = update_handover_memory(facts(fleet(3, 0)), before, step(StepKind.REMOVE, "b4"), "")
    assert (after.removed, after.refusals, after.unhealthy) == (frozenset(), (), ())


@pytest.mark.parametrize(
    ("kind", "learners"), [(StepKind.ADMIT, (Learner("g2", "task/g2"),)), (StepKind.LOCK, ())]
)
def test_only_an_admission_makes_a_learner_while_nobody_tells_the_members(
    kind: StepKind, learners: tuple[Learner, ...]
) -> None:
    memory = update_handover_memory(facts(UNKNOWN), None, step(kind, "g2"), "")
    assert memory.learners == learners
    assert plan_stale_learner_removal(UNKNOWN, memory) is None, "no node has that address"
