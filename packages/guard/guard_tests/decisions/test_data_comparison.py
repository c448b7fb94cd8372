"""Tests which steps wait for a comparison of the members' data (their *copies*).

A member is *odd* if its data differs from the majority's. n3 is a new task that hasn't joined.

In a sketch such as ``good0 new1 > new1 | good0``, service s0 runs one old and one new task while
ECS deploys ``new1``, and service s1 runs one old task. The time defaults to second 1000. See
``situations`` for the notation and the version names. Nodes are named n0, n1 and so on in task
order, and n0 leads. Each is a healthy, locked voter unless an override such as ``n1=DOWN`` changes
that; see ``observations``.
"""

from dataclasses import replace

import pytest

from guard_tests.observations import DOWN, NOT_A_MEMBER, build_observation
from quorumshift.domain.cluster.observation import MemberListSource
from quorumshift.domain.cluster.replica_consistency import Agreement, Comparison
from quorumshift.domain.handover.steps import Step, StepKind
from quorumshift.domain.rules import DueNode, ReplacementReason, Rule
from quorumshift_guard.decisions.copies import get_valid_comparison, require_consistent_copies
from quorumshift_guard.model.moves import Move
from quorumshift_guard.model.poll_state import ComparisonHistory
from tests.domain.handover.model.worlds import ETCD

TEXT = "good0 good0 good0 new1 > new1"
AGREE, UNKNOWN = Comparison(Agreement.AGREE, "keys"), Comparison(Agreement.UNKNOWN, "no answer")


def differing(*addresses, spare=None, majority=True):
    spare = addresses if spare is None else spare
    return Comparison(Agreement.DIFFER, "keys", odd=addresses, majority=majority, spare=spare)


def build_analysis(**keys):
    return build_observation(TEXT, **{"n3": NOT_A_MEMBER} | keys).analysis


def test_members_whose_data_differed_in_earlier_comparisons_are_remembered():
    last = None
    for result in (differing("n0"), differing("n1"), differing("n2")):
        last = ComparisonHistory.from_result(last, result, build_analysis(), 1.0)
    assert (last.odd, last.odd_before) == ({"id-n2"}, {"id-n0", "id-n1"})


@pytest.mark.parametrize(
    ("result", "age", "keys", "counts"),
    [
        (AGREE, 30, {}, True),
        (AGREE, 31, {}, False),
        (UNKNOWN, 3, {}, True),
        (UNKNOWN, 4, {}, False),
        (AGREE, 0, {"n2": DOWN}, True),
        (differing("n1"), 0, {"n2": DOWN}, False),
        (AGREE, 0, {"n3": {}}, False),
        (AGREE, 0, {"n2": {"task": "another"}}, False),
    ],
)
def test_comparison_is_valid_until_it_expires_or_the_voters_change(result, age, keys, counts):
    """A result lasts 30 seconds, or 3 if it's inconclusive. ``"n3": {}`` makes n3 a voter."""
    last = ComparisonHistory.from_result(None, result, build_analysis(), 1000.0 - age)
    assert get_valid_comparison(last, build_analysis(**keys)) == (result if counts else None)


def test_a_voter_without_a_task_is_known_by_its_address():
    assert (
        "n2"
        in ComparisonHistory.from_result(None, AGREE, build_analysis(n2={"task": None}), 0.0).tasks
    )


def check_step(
    step, result=None, *, due="n1", rule=None, shared=False, undo=False, unproven="", **keys
):
    """Return what happens to a proposed step, given the comparison ``result``: the step to take,
    the rule that blocks it, or ``compare``.

    ``due`` is the next node to replace, and ``unproven`` lists the tasks of a bad version.
    """
    observed = build_observation(TEXT, **{"n3": NOT_A_MEMBER} | keys)
    kind, _, address = step.partition(" ")
    nodes = (
        (
            DueNode(due, ReplacementReason.OUTDATED, rule),
            DueNode("n2", ReplacementReason.OUTDATED, None),
        )
        if due
        else ()
    )
    proposed = Step(StepKind(kind), address, None, None, "Why.") if step else None
    service_tasks = [
        replace(service, unproven=frozenset(unproven.split())) for service in observed.tasks
    ] * 2
    service_tasks[0] = observed.tasks[0]
    last = result and ComparisonHistory.from_result(None, result, observed.analysis, 1000.0)
    move = require_consistent_copies(
        Move("", proposed, shared, due=nodes), observed.analysis, service_tasks, last, undo=undo
    )
    assert move.due == nodes
    if move.step:
        assert (move.step.reason == "Why. " + AGREE.sentence) == (
            result is AGREE and kind == "remove"
        )
        return f"{move.step.kind} {move.step.address}"
    return "compare" if move.compare else move.rule


@pytest.mark.parametrize(
    "step",
    [
        pytest.param("remove n1", id="removal"),
        pytest.param("release n1", id="release"),
        pytest.param("end n1", id="stopping a task"),
        pytest.param("admit n3", id="admission"),
        pytest.param("transfer n1", id="leadership transfer"),
    ],
)
def test_step_that_discards_or_replicates_a_members_data_waits_for_a_comparison(step):
    assert check_step(step) == "compare"


@pytest.mark.parametrize(
    ("step", "keys"),
    [
        pytest.param("", {}, id="there is no step"),
        pytest.param("lock n1", {}, id="a lock"),
        pytest.param("admit n9", {}, id="the node doesn't exist"),
        pytest.param("remove n1", {"n1": DOWN}, id="the removed node is down"),
        pytest.param("remove n1", {"n1": {"task": None}}, id="the removed node has no task"),
        pytest.param("remove n1", {"n0": {"task": None}}, id="the leader has no task"),
        pytest.param("remove n1", {"undo": True}, id="a swap is being undone"),
        pytest.param("remove n1", {"shared": True}, id="any reconciler may take the step"),
        pytest.param(
            "remove n1",
            {"cluster": {"membership": MemberListSource.UNKNOWN}},
            id="the member list is unknown",
        ),
    ],
)
def test_exempt_steps_do_not_wait_for_a_data_comparison(step, keys):
    """n9 doesn't exist. ``undo`` means that a swap is being undone, and ``shared`` that any
    reconciler may take the step."""
    assert check_step(step, **keys) == (step or None)


@pytest.mark.parametrize(
    ("step", "result", "keys", "follows"),
    [
        pytest.param("remove n1", AGREE, {}, "remove n1", id="a removal when all copies agree"),
        pytest.param("admit n3", AGREE, {}, "admit n3", id="an admission when all copies agree"),
        pytest.param(
            "remove n1", differing("n1"), {}, "remove n1", id="the removed node's copy differs"
        ),
        pytest.param(
            "remove n1",
            differing("n2"),
            {"due": "n2"},
            Rule.COPIES_DIFFER,
            id="another copy than the removed one differs",
        ),
        pytest.param(
            "admit n3",
            differing("n2"),
            {},
            Rule.COPIES_DIFFER,
            id="an admission while a copy that stays differs",
        ),
        pytest.param(
            "admit n3", UNKNOWN, {}, Rule.COPIES_UNKNOWN, id="an admission with an unknown result"
        ),
        pytest.param(
            "admit n3",
            UNKNOWN,
            {"n1": DOWN},
            "admit n3",
            id="an unknown result while the due node is down",
        ),
        pytest.param(
            "admit n3",
            UNKNOWN,
            {"rule": Rule.BAKING},
            "admit n3",
            id="an unknown result while the due node waits for a bake",
        ),
        pytest.param(
            "admit n3",
            UNKNOWN,
            {"due": ""},
            "admit n3",
            id="an unknown result while no node is due",
        ),
        pytest.param(
            "remove n1",
            UNKNOWN,
            {"unproven": "s0/good0/1"},
            "remove n1",
            id="removing a bad version with an unknown result",
        ),
        pytest.param(
            "remove n1",
            differing("n2"),
            {"unproven": "s0/good0/1"},
            Rule.COPIES_DIFFER,
            id="removing a bad version while another copy differs",
        ),
        pytest.param(
            "remove n3",
            UNKNOWN,
            {"unproven": "s0/new1/3", "n3": {}},
            Rule.COPIES_UNKNOWN,
            id="removing a successor of a bad version with an unknown result",
        ),
    ],
)
def test_a_copy_is_given_up_only_if_the_others_have_its_data(step, result, keys, follows):
    assert check_step(step, result, **keys) == follows


@pytest.mark.parametrize(
    ("step", "result", "keys", "follows"),
    [
        pytest.param("admit n3", differing("n0"), {}, "transfer n1", id="the leader differs"),
        pytest.param(
            "admit n3",
            differing("n0", "n1"),
            {},
            "transfer n2",
            id="the leader and the first follower differ",
        ),
        pytest.param(
            "transfer n1", differing("n1"), {}, "transfer n2", id="the intended leader differs"
        ),
        pytest.param(
            "transfer n1",
            differing("n0"),
            {},
            "transfer n1",
            id="a transfer away from the differing leader",
        ),
        pytest.param(
            "remove n0",
            differing("n0"),
            {},
            "remove n0",
            id="the differing leader is being removed",
        ),
        pytest.param(
            "admit n3",
            differing("n0", majority=False),
            {},
            "admit n3",
            id="the leader differs but no majority agrees",
        ),
        pytest.param(
            "transfer n1", differing("n1", "n2"), {}, Rule.COPIES_DIFFER, id="both followers differ"
        ),
        pytest.param(
            "admit n3",
            differing("n0"),
            {"can": replace(ETCD, leadership_transfer=False)},
            Rule.COPIES_DIFFER,
            id="the leader differs and leadership cannot be transferred",
        ),
    ],
)
def test_a_copy_that_is_known_to_be_wrong_must_not_lead(step, result, keys, follows):
    assert check_step(step, result, due="", **keys) == follows


def test_a_leader_with_a_wrong_copy_gives_up_leadership_even_if_it_is_replaced_next():
    assert check_step("admit n3", differing("n0"), due="n0") == "transfer n1"
