"""Model-checks the guard's ``next_move`` in rolling deployments of three to five nodes.

``RollingCheck(shape, size).run(faults=1, changes=1)`` explores every order of one node failure and
one service update (a redeployment, a rollback, or scaling to one of ``counts``). It raises
``InvariantViolation`` for an unsafe or stuck state. ``most`` limits it to a sample. See
``rolling.py``.

A shape is an ECS layout. ``double`` (100/200), ``one-more`` (100/134) and ``stop-first`` (66/100)
have one service. ``each`` (100/200), ``each-stop-first`` (0/100) and ``static`` (0/100, static
membership) have a service per node. ``NEITHER`` is a server without learners or leadership
transfer.
"""

from dataclasses import replace

import pytest

from guard_tests.crash.scheduler import SHAPES, Shape
from guard_tests.model_checks.rolling import RollingCheck, find_fragile_states
from quorumshift_guard.decisions import membership
from quorumshift_guard.decisions.nodes import next_move
from tests.domain.handover.model.worlds import InvariantViolation
from tests.domain.strategies import NEITHER

pytestmark = pytest.mark.extended

AUTO_PROMOTING = replace(NEITHER, leadership_transfer=True, automatic_promotion=True)
QUICK_SHAPES = ("stop-first", "static")
ALL_SHAPES = [
    pytest.param(name, marks=() if name in QUICK_SHAPES else pytest.mark.slow) for name in SHAPES
]
SWAP = {(4, 4, 3), (3, 3, 2)}
"""From the promotion of a new voter until it is locked."""
RESTART = {(3, 2, 2), (3, 3, 2)}
"""From the release of an old voter until its successor is locked."""


@pytest.mark.parametrize("shape", ALL_SHAPES)
def test_three_nodes_survive_a_failure_and_a_redeployment_or_rollback(shape):
    RollingCheck(SHAPES[shape]).run(faults=1, changes=1)


@pytest.mark.slow
@pytest.mark.parametrize("shape", SHAPES)
def test_five_nodes_survive_two_failures(shape):
    RollingCheck(SHAPES[shape], 5, most=4000).run(faults=2, changes=1)


@pytest.mark.slow
@pytest.mark.parametrize("shape", ["one-more", "stop-first"])
@pytest.mark.parametrize(("size", "counts"), [(3, (4, 5)), (5, (3, 4))])
def test_the_service_may_be_scaled_at_any_moment(shape, size, counts):
    RollingCheck(SHAPES[shape], size, counts=counts).run(faults=0, changes=1)


@pytest.mark.slow
@pytest.mark.parametrize("shape", ["one-more", *QUICK_SHAPES])
def test_four_nodes_survive_a_failure_without_learners_or_leadership_transfer(shape):
    RollingCheck(SHAPES[shape], 4, NEITHER).run(faults=1, changes=0)


@pytest.mark.parametrize(
    "shape", [pytest.param("one-more", marks=pytest.mark.slow), "each-stop-first", *QUICK_SHAPES]
)
def test_auto_promoting_server_survives_a_failure_and_a_redeployment_or_rollback(shape):
    RollingCheck(SHAPES[shape], 3, AUTO_PROMOTING).run(faults=1, changes=1)


@pytest.mark.slow
@pytest.mark.parametrize("dialect", [NEITHER, replace(NEITHER, automatic_promotion=True)])
def test_quorum_is_unlocked_only_during_the_leaders_lock_swap_if_transfer_is_unsupported(dialect):
    """Without leadership transfer, three nodes must release the leader one step before locking
    another voter. The check passes only if ``swaps_leaders_lock`` allows that gap. Five nodes have
    no gap."""
    RollingCheck(SHAPES["one-more"], 3, dialect, swaps_leaders_lock=True).run(faults=1, changes=1)
    RollingCheck(SHAPES["one-more"], 5, dialect).run(faults=1, changes=0)
    with pytest.raises(InvariantViolation, match="the locked voters are no quorum: release"):
        RollingCheck(SHAPES["one-more"], 3, dialect).run(faults=0, changes=0)


@pytest.mark.slow
def test_auto_promoting_server_survives_two_of_five_failing_and_a_scale_out_from_three():
    RollingCheck(Shape(100, 140), 5, AUTO_PROMOTING, most=2000).run(faults=2, changes=1)
    RollingCheck(SHAPES["one-more"], 3, AUTO_PROMOTING, counts=(4,)).run(faults=0, changes=1)


def test_auto_promoting_server_loses_its_locked_quorum_at_the_ecs_default_of_100_200():
    with pytest.raises(InvariantViolation, match="the locked voters are no quorum"):
        RollingCheck(SHAPES["double"], 3, AUTO_PROMOTING).run(faults=0, changes=0)


@pytest.mark.parametrize("shape", ALL_SHAPES)
def test_only_documented_states_are_vulnerable_to_a_rollback_plus_a_crash(shape):
    """docs/concepts/guarantees.md lists them. Each is: voters, healthy voters, locked healthy
    voters."""
    its = SHAPES[shape]
    # With stop-first managed membership, removing the old member briefly leaves two voters.
    expected = SWAP if not its.stops_first else RESTART if its.static else RESTART | {(2, 2, 2)}
    assert find_fragile_states(RollingCheck(its).run(faults=0, changes=0)) == expected


@pytest.mark.slow
@pytest.mark.parametrize("shape", ["one-more", "stop-first", "static", "each-stop-first"])
def test_five_nodes_are_never_vulnerable_to_a_rollback_plus_a_crash(shape):
    assert find_fragile_states(RollingCheck(SHAPES[shape], 5).run(faults=0, changes=0)) == set()


def ignores_the_gate(facts, services, gate, *, managed):
    return next_move(facts, services, None, managed=managed)


def takes_all_for_healthy(facts, services, gate, *, managed):
    health = replace(facts.health, healthy=facts.observation.voters)
    return next_move(replace(facts, health=health), services, gate, managed=managed)


@pytest.mark.parametrize(
    ("shape", "decide", "flaw"),
    [
        ("one-more", ignores_the_gate, "bad version"),
        ("static", takes_all_for_healthy, "no quorum|second node|called whole"),
    ],
)
def test_model_check_finds_a_planted_bug(shape, decide, flaw):
    """``decide`` replaces ``next_move``, and ``flaw`` matches the violation that it must cause."""
    with pytest.raises(InvariantViolation, match=flaw):
        RollingCheck(SHAPES[shape], decide=decide).run(faults=1, changes=0)


def test_model_check_finds_an_unsafe_promotion_while_a_voter_is_frozen(monkeypatch):
    """The planted bug skips the guard's precautions before a promotion."""
    monkeypatch.setattr(membership, "_plan_before_promotion", lambda *_: None)
    with pytest.raises(InvariantViolation, match="the locked voters are no quorum: promote"):
        RollingCheck(SHAPES["one-more"]).run(faults=1, changes=0)
