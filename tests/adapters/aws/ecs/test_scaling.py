"""Tests suspending auto scaling during a deployment, and restoring the previous state afterwards.

The previous state is recorded in one tag per deployment on the scalable target. In the tests,
``before`` is the set of scaling activities that were already suspended.

``suspend`` and ``resume`` return whether they changed the suspended activities.
"""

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
from tests.adapters.aws.ecs.fake_scalable_target import FakeScalableTarget

IN, OUT, SCHEDULED = SUSPENSIONS
ALL = set(SUSPENSIONS)
STATES = [set(flags) for count in range(4) for flags in itertools.combinations(SUSPENSIONS, count)]


def make_adapter(target: FakeScalableTarget) -> ServiceScaling:
    return ServiceScaling(target.api, "c", "s")


def resume_all(adapter: ServiceScaling) -> None:
    """Undo every recorded suspension, as the periodic reconciler does."""
    while deployment := adapter.suspended_for():
        adapter.resume(deployment)


@pytest.mark.parametrize("before", STATES)
@pytest.mark.parametrize("tells_arn", [True, False])  # whether AWS describes the target's ARN
def test_suspend_and_resume_are_idempotent_and_restore_the_previous_state(
    before: set[str], tells_arn: bool
) -> None:
    target = FakeScalableTarget(*before, tells_arn=tells_arn)
    adapter = make_adapter(target)
    for deployment in ("d-1", "d-2"):
        assert adapter.suspend(deployment) is (before != ALL)
        assert target.suspended == ALL
        assert not adapter.suspend(deployment), "twice is once"
        assert adapter.suspended_for() == deployment
        assert adapter.resume(deployment) is (before != ALL)
        assert (target.suspended, target.tags) == (before, {})
        assert not adapter.resume(deployment)
        assert adapter.suspended_for() is None


@pytest.mark.parametrize("before", STATES)
def test_resume_without_an_earlier_suspend_changes_nothing(before: set[str]) -> None:
    """For example, an operator suspended scaling, and a deployment request was then refused."""
    target = FakeScalableTarget(*before)
    assert not make_adapter(target).resume("d-1")
    assert target.suspended == before
    assert target.api.asked("register_scalable_target") == []


def test_only_the_latest_deployment_restores_scaling() -> None:
    target = FakeScalableTarget(OUT)
    adapter = make_adapter(target)
    adapter.suspend("d-1")  # d-1 then crashes without resuming
    adapter.suspend("d-2")
    assert not adapter.resume("d-1")
    assert target.suspended == ALL
    assert adapter.resume("d-2")
    assert target.suspended == {OUT}, "what was before the first"


def test_resume_does_not_suspend_an_activity_that_an_operator_enabled_meanwhile() -> None:
    target = FakeScalableTarget(OUT, SCHEDULED)
    make_adapter(target).suspend("d-1")
    target.suspended = {IN, SCHEDULED}  # somebody needed more tasks
    make_adapter(target).resume("d-1")
    assert target.suspended == {SCHEDULED}


@pytest.mark.parametrize("deed", ["suspend", "resume"])
@pytest.mark.parametrize("before", STATES)
def test_previous_state_is_restored_after_a_crash_between_any_two_calls(
    before: set[str], deed: str
) -> None:
    """``deed`` is the method that crashes."""
    for dies_at in range(1, 5):
        target = FakeScalableTarget(*before)
        if deed == "resume":
            make_adapter(target).suspend("d-1")
        answers = target.api.answers
        run_before_call(target, dies_at, crash)
        with contextlib.suppress(MemoryError):
            getattr(make_adapter(target), deed)("d-1")
        target.api.answers = answers
        if deed == "suspend":
            make_adapter(target).suspend("d-2")
        resume_all(make_adapter(target))
        assert (target.suspended, target.tags) == (before, {}), dies_at


def crash() -> None:
    raise MemoryError


def run_before_call(
    target: FakeScalableTarget, call_number: int, action: Callable[[], object]
) -> None:
    """Run ``action`` before the given API call, counting from 1 for the next call."""
    calls = itertools.count(1)

    def before(answer: Any) -> Any:
        def call(**parameters: Any) -> Any:
            if next(calls) == call_number:
                action()
            return answer(**parameters)

        return call

    target.api.answers = {name: before(answer) for name, answer in target.api.answers.items()}


@pytest.mark.parametrize("before", STATES)
@pytest.mark.parametrize("at", range(1, 6))
def test_previous_state_is_restored_if_resume_runs_in_the_middle_of_suspend(
    before: set[str], at: int
) -> None:
    """Stopping a deployment doesn't stop a running Lambda function, so cleanup can overlap it."""
    target = FakeScalableTarget(*before)
    run_before_call(target, at, lambda: make_adapter(target).resume("d-1"))
    make_adapter(target).suspend("d-1")
    resume_all(make_adapter(target))
    assert (target.suspended, target.tags) == (before, {})


@pytest.mark.parametrize("before", STATES[:-1])  # every state except ALL
@pytest.mark.parametrize("at", range(1, 5))
def test_delayed_suspension_that_takes_effect_during_resume_is_undone(
    before: set[str], at: int
) -> None:
    """AWS applies the suspension late, after the Lambda function that requested it has exited."""
    target = FakeScalableTarget(*before)
    target.tags = {f"{TAG}d-1": Suspension("d-1", frozenset(before)).format_tag_value()}
    run_before_call(target, at, lambda: setattr(target, "suspended", set(ALL)))
    assert make_adapter(target).resume("d-1")
    assert (target.suspended, target.tags) == (before, {})


Action = Callable[[ServiceScaling], object]


def run_every_interleaving(
    make_target: Callable[[], FakeScalableTarget], *actions: Action
) -> Iterator[FakeScalableTarget]:
    """Yield the resulting target for each possible order of the actions' API calls.

    UntagResource is applied twice, as if its response were lost and the SDK retried.
    """
    main = getcurrent()

    def call(answer: Any, times: int, **parameters: Any) -> Any:
        for _ in range(times):
            main.switch()
            response = answer(**parameters)
        return response

    orders: list[list[int]] = [[]]
    while orders:
        order, target = orders.pop(), make_target()
        api = {
            name: partial(call, answer, 2 if name == "untag_resource" else 1)
            for name, answer in target.api.answers.items()
        }
        workers = [greenlet(action) for action in actions]
        for worker in workers:
            worker.switch(ServiceScaling(SimpleNamespace(**api), "c", "s"))
        for worker_index in order:
            workers[worker_index].switch()
        while waiting := [index for index, worker in enumerate(workers) if not worker.dead]:
            orders += [[*order, other] for other in waiting[1:]]
            order.append(waiting[0])
            workers[waiting[0]].switch()
        yield target


@pytest.mark.parametrize("before", [set(), {SCHEDULED}, ALL], ids=len)
@pytest.mark.parametrize("first", ["resume", "suspend"])
def test_previous_state_is_restored_for_every_interleaving_of_two_deployments(
    before: set[str], first: str
) -> None:
    """One deployment ends or starts while the next one starts.

    If the first removed the second's tag, scaling would stay suspended forever (seed 39729).
    """

    def make() -> FakeScalableTarget:
        target = FakeScalableTarget(*before)
        if first == "resume":
            ServiceScaling(SimpleNamespace(**target.api.answers), "c", "s").suspend("d-1")
        return target

    actions = (
        lambda adapter: getattr(adapter, first)("d-1"),
        lambda adapter: adapter.suspend("d-2"),
    )
    for target in run_every_interleaving(make, *actions):
        resume_all(ServiceScaling(SimpleNamespace(**target.api.answers), "c", "s"))
        assert (target.suspended, target.tags) == (before, {})


def test_service_without_auto_scaling_is_not_modified() -> None:
    target = FakeScalableTarget(scales=False)
    adapter = make_adapter(target)
    assert not adapter.suspend("d-1")
    assert not adapter.resume("d-1")
    assert adapter.suspended_for() is None
    assert [name for name, _ in target.api.calls] == ["describe_scalable_targets"] * 3


def test_malformed_suspension_tag_is_reported_and_left_in_place() -> None:
    target = FakeScalableTarget(IN)
    target.tags = {f"{TAG}d-1": "by hand"}
    assert make_adapter(target).suspended_for() == "d-1"
    with pytest.raises(ChangeRefused, match=f"{TAG}d-1"):
        make_adapter(target).resume("d-1")
    assert target.suspended == {IN}
    assert make_adapter(target).suspend("d-2")
    assert make_adapter(target).suspended_for() == "d-2"
    assert make_adapter(target).resume("d-2")
    assert (target.suspended, target.tags) == ({IN}, {f"{TAG}d-1": "by hand"})


def test_unknown_field_in_a_suspension_tag_is_ignored() -> None:
    """``by:x`` is the unknown field. ``before:i`` means that scale-in was already suspended."""
    target = FakeScalableTarget(*ALL)
    target.tags = {f"{TAG}d-1": "by:x before:i"}
    assert make_adapter(target).resume("d-1")
    assert (target.suspended, target.tags) == ({IN}, {})


@pytest.mark.parametrize("before", STATES)
def test_suspension_round_trips_through_a_tag(before: set[str]) -> None:
    record = Suspension("d-ABC123DEF", frozenset(before))
    assert parse_suspensions({record.format_tag_key(): record.format_tag_value()}) == {
        "d-ABC123DEF": record
    }
