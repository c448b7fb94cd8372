"""Scaling is suspended for a deployment, and restored to what it was by who suspended it."""

from __future__ import annotations

import contextlib
import itertools
from collections.abc import Callable, Iterator
from functools import partial
from types import SimpleNamespace
from typing import Any

import pytest
from greenlet import getcurrent, greenlet

from quorumshift.adapters.aws.ecs.scaling import ServiceScaling
from quorumshift.domain.deployment.scaling_suspension import (
    SUSPENSIONS,
    TAG,
    Suspension,
    parse_suspensions,
)
from quorumshift.domain.errors import ChangeRefused
from tests.adapters.aws.ecs.one_target import OneTarget

IN, OUT, SCHEDULED = SUSPENSIONS
ALL = set(SUSPENSIONS)
STATES = [set(some) for many in range(4) for some in itertools.combinations(SUSPENSIONS, many)]


def scaling(target: OneTarget) -> ServiceScaling:
    return ServiceScaling(target.api, "c", "s")


def clean_up(ours: ServiceScaling) -> None:
    """As the keeper does."""
    while left := ours.suspended_for():
        ours.resume(left)


@pytest.mark.parametrize("before", STATES)
@pytest.mark.parametrize("tells_arn", [True, False])
def test_what_was_suspended_before_is_what_is_suspended_after(
    before: set[str], tells_arn: bool
) -> None:
    target = OneTarget(*before, tells_arn=tells_arn)
    ours = scaling(target)
    for deployment in ("d-1", "d-2"):
        assert ours.suspend(deployment) is (before != ALL)
        assert target.suspended == ALL
        assert not ours.suspend(deployment), "twice is once"
        assert ours.suspended_for() == deployment
        assert ours.resume(deployment) is (before != ALL)
        assert (target.suspended, target.tags) == (before, {})
        assert not ours.resume(deployment)
        assert ours.suspended_for() is None


@pytest.mark.parametrize("before", STATES)
def test_who_suspended_nothing_restores_nothing(before: set[str]) -> None:
    """As on-call did before a request that is then refused."""
    target = OneTarget(*before)
    assert not scaling(target).resume("d-1")
    assert target.suspended == before
    assert target.api.asked("register_scalable_target") == []


def test_a_deployment_that_was_overtaken_restores_nothing() -> None:
    target = OneTarget(OUT)
    ours = scaling(target)
    ours.suspend("d-1")  # and whoever should have restored it has died
    ours.suspend("d-2")
    assert not ours.resume("d-1")
    assert target.suspended == ALL
    assert ours.resume("d-2")
    assert target.suspended == {OUT}, "what was before the first"


def test_what_somebody_let_go_on_meanwhile_goes_on() -> None:
    target = OneTarget(OUT, SCHEDULED)
    scaling(target).suspend("d-1")
    target.suspended = {IN, SCHEDULED}  # somebody needed more tasks
    scaling(target).resume("d-1")
    assert target.suspended == {SCHEDULED}


@pytest.mark.parametrize("deed", ["suspend", "resume"])
@pytest.mark.parametrize("before", STATES)
def test_a_death_between_any_two_calls_loses_nothing(before: set[str], deed: str) -> None:
    """Whatever comes next, suspend or restore: in the end it is as it was before."""
    for dies_at in range(1, 5):
        target = OneTarget(*before)
        if deed == "resume":
            scaling(target).suspend("d-1")
        answers = target.api.answers
        interrupt(target, dies_at, die)
        with contextlib.suppress(MemoryError):
            getattr(scaling(target), deed)("d-1")
        target.api.answers = answers
        if deed == "suspend":
            scaling(target).suspend("d-2")
        clean_up(scaling(target))
        assert (target.suspended, target.tags) == (before, {}), dies_at


def die() -> None:
    raise MemoryError


def interrupt(target: OneTarget, at: int, what: Callable[[], object]) -> None:
    """Let this happen before the ``at``-th call from now on."""
    calls = itertools.count(1)

    def before(answer: Any) -> Any:
        def call(**given: Any) -> Any:
            if next(calls) == at:
                what()
            return answer(**given)

        return call

    target.api.answers = {name: before(answer) for name, answer in target.api.answers.items()}


@pytest.mark.parametrize("before", STATES)
@pytest.mark.parametrize("at", range(1, 6))
def test_a_suspension_that_outlives_its_stop_is_never_left_without_a_record(
    before: set[str], at: int
) -> None:
    """A stop ends no function. So whoever cleans up may do so between any two of its calls."""
    target = OneTarget(*before)
    interrupt(target, at, lambda: scaling(target).resume("d-1"))
    scaling(target).suspend("d-1")
    clean_up(scaling(target))
    assert (target.suspended, target.tags) == (before, {})


@pytest.mark.parametrize("before", STATES[:-1])
@pytest.mark.parametrize("at", range(1, 5))
def test_a_suspension_that_arrives_while_it_is_restored_is_undone(
    before: set[str], at: int
) -> None:
    """AWS was slow to carry it out, and the function that asked for it is gone."""
    target = OneTarget(*before)
    target.tags = {f"{TAG}d-1": Suspension("d-1", frozenset(before)).format_tag_value()}
    interrupt(target, at, lambda: setattr(target, "suspended", set(ALL)))
    assert scaling(target).resume("d-1")
    assert (target.suspended, target.tags) == (before, {})


Deed = Callable[[ServiceScaling], object]


def in_every_order(make: Callable[[], OneTarget], *deeds: Deed) -> Iterator[OneTarget]:
    """The target after the deeds, once for each order of their calls. The reply to a removal is
    lost, so the SDK sends it again."""
    main = getcurrent()

    def call(answer: Any, times: int, **given: Any) -> Any:
        for _ in range(times):
            main.switch()
            told = answer(**given)
        return told

    orders: list[list[int]] = [[]]
    while orders:
        order, target = orders.pop(), make()
        api = {
            name: partial(call, answer, 2 if name == "untag_resource" else 1)
            for name, answer in target.api.answers.items()
        }
        bodies = [greenlet(deed) for deed in deeds]
        for body in bodies:
            body.switch(ServiceScaling(SimpleNamespace(**api), "c", "s"))
        for turn in order:
            bodies[turn].switch()
        while waiting := [at for at, body in enumerate(bodies) if not body.dead]:
            orders += [[*order, other] for other in waiting[1:]]
            order.append(waiting[0])
            bodies[waiting[0]].switch()
        yield target


@pytest.mark.parametrize("before", [set(), {SCHEDULED}, ALL], ids=len)
@pytest.mark.parametrize("first", ["resume", "suspend"])
def test_two_deployments_in_any_order_of_their_calls_lose_nothing(
    before: set[str], first: str
) -> None:
    """One ends, or begins, while the next one begins. The first one removed the record of the
    second, and scaling stayed suspended for ever (seed 39729)."""

    def make() -> OneTarget:
        target = OneTarget(*before)
        if first == "resume":
            ServiceScaling(SimpleNamespace(**target.api.answers), "c", "s").suspend("d-1")
        return target

    deeds = (lambda ours: getattr(ours, first)("d-1"), lambda ours: ours.suspend("d-2"))
    for target in in_every_order(make, *deeds):
        clean_up(ServiceScaling(SimpleNamespace(**target.api.answers), "c", "s"))
        assert (target.suspended, target.tags) == (before, {})


def test_a_service_that_does_not_scale_is_left_alone() -> None:
    target = OneTarget(scales=False)
    ours = scaling(target)
    assert not ours.suspend("d-1")
    assert not ours.resume("d-1")
    assert ours.suspended_for() is None
    assert [name for name, _ in target.api.calls] == ["describe_scalable_targets"] * 3


def test_a_record_that_cannot_be_read_is_reported_and_changes_nothing() -> None:
    target = OneTarget(IN)
    target.tags = {f"{TAG}d-1": "by hand"}
    assert scaling(target).suspended_for() == "d-1"
    with pytest.raises(ChangeRefused, match=f"{TAG}d-1"):
        scaling(target).resume("d-1")
    assert target.suspended == {IN}
    assert scaling(target).suspend("d-2")
    assert scaling(target).suspended_for() == "d-2"
    assert scaling(target).resume("d-2")
    assert (target.suspended, target.tags) == ({IN}, {f"{TAG}d-1": "by hand"})


def test_a_new_field_of_a_record_is_skipped() -> None:
    target = OneTarget(*ALL)
    target.tags = {f"{TAG}d-1": "by:x before:i"}
    assert scaling(target).resume("d-1")
    assert (target.suspended, target.tags) == ({IN}, {})


@pytest.mark.parametrize("before", STATES)
def test_a_record_survives_the_way_through_a_tag(before: set[str]) -> None:
    record = Suspension("d-ABC123DEF", frozenset(before))
    assert parse_suspensions({record.format_tag_key(): record.format_tag_value()}) == {
        "d-ABC123DEF": record
    }
