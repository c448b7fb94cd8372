"""Tests the duties that take steps, renew locks and store the cluster's identity.

A *shared* step is safe even if another execution or reconciler acts at the same time.

A *duty* is one function of the guard's control loop. It takes a ``LoopContext`` (``known``) and
returns the work to do, or ``None``. By default, it's second 1000, and nodes n0 to n2 run in
services s0 to s2; see ``contexts``.

``build_step`` targets n1. ``Identity`` holds the cluster ID, the member IDs and the log position.
"""

import math
from dataclasses import replace

from guard_tests.contexts import (
    DEPLOYING,
    IDENTITY,
    OUTAGE,
    build_poll_context,
    build_reconciler_context,
    build_step,
    observe_sketch,
    override_context,
    parametrize_by_id,
)
from guard_tests.observations import DOWN, NOT_A_MEMBER, UNLOCKED
from quorumshift.domain.errors import Transient
from quorumshift.domain.handover.steps import StepKind
from quorumshift.domain.identity import Identity
from quorumshift.domain.rules import Rule
from quorumshift_guard.decisions.duties import steps
from quorumshift_guard.decisions.results import record_action_result
from quorumshift_guard.model.actions import Append, CompareCopies, RenewLocks, Result, TakeStep
from quorumshift_guard.model.duty_result import DutyResult, LoopControl
from quorumshift_guard.model.journals import Journal
from quorumshift_guard.model.loop_context import OldLocks
from quorumshift_guard.model.poll_state import Label

CLUSTER = DEPLOYING.analysis.observation
OLD_LOCK = "The lock is due for renewal."


@parametrize_by_id(
    "kind, expires", {"lock": (StepKind.LOCK, math.inf), "release": (StepKind.RELEASE, 1005)}
)
def test_release_expires_with_its_observation_but_a_lock_step_does_not(kind, expires):
    """An observation is valid for five seconds."""
    known = build_poll_context(move={"step": build_step(kind)})
    action = TakeStep(
        build_step(kind), CLUSTER, expires, node="s1", why="It is due.", may_fail=True
    )
    assert steps.take_step(known) == DutyResult(known, [action])
    assert steps.take_step(build_poll_context()) is None


def test_step_action_uses_the_node_name_from_the_polls_labels():
    known = build_poll_context(poll={"labels": {"n9": Label("s9")}})
    assert steps.build_step_action(build_step(StepKind.REMOVE, "n9"), known).node == "s9"


LAST_MEMBER = build_poll_context(
    move={"step": build_step(StepKind.REMOVE)},
    settings={"managed": True},
    identity=Identity(members=("id-n1",), log=(0, 5)),
)


@parametrize_by_id(
    "observation, identity",
    {
        "whole": (DEPLOYING, IDENTITY),
        "a voter is down": (
            observe_sketch(n2=DOWN | {"raft_id": "a"}),
            Identity("", ("a", "id-n0", "id-n1"), (0, 5)),
        ),
    },
)
def test_members_are_stored_before_the_last_known_member_is_removed(observation, identity):
    first, second = steps.take_step(override_context(LAST_MEMBER, observation=observation)).actions
    assert (first, second.step) == (Append(Journal.IDENTITY, identity), build_step(StepKind.REMOVE))


@parametrize_by_id(
    "changes",
    {
        "other known members stay": {"identity": IDENTITY},
        "no cluster is known": {"identity": None},
        "the cluster has an id": {"identity": Identity("c1", ("id-n1",))},
        "static members": {"settings": {"managed": False}},
        "a lock": {"move": {"step": build_step(StepKind.LOCK)}},
    },
)
def test_members_are_not_stored_before_a_step_that_keeps_the_cluster_identifiable(changes):
    (action,) = steps.take_step(override_context(LAST_MEMBER, **changes)).actions
    assert isinstance(action, TakeStep)


def test_a_shared_step_is_tried_once_and_followed_by_a_new_observation():
    unlocked = observe_sketch(n1=UNLOCKED)
    plan = steps.take_shared_steps(build_reconciler_context(unlocked))
    assert ([action.step.kind for action in plan.actions], plan.then) == (
        ["lock"],
        LoopControl.SAME_DUTY,
    )
    assert "observation" not in plan.context.inputs
    assert plan.context.poll is plan.context.decision.poll
    again = override_context(plan.context, observation=unlocked)
    assert steps.take_shared_steps(override_context(again, next_round_seconds=0)) == DutyResult(
        again
    )


@parametrize_by_id(
    "known",
    {
        "none is due": build_reconciler_context(),
        "its kind is not allowed": build_reconciler_context(
            observe_sketch(n1=UNLOCKED), notes={"allowed_steps": ()}
        ),
        "it is not safe beside others": build_reconciler_context(
            observe_sketch("good0 good0 good0", n2=NOT_A_MEMBER), settings={"managed": True}
        ),
    },
)
def test_reconciler_takes_no_step_unless_it_is_needed_allowed_and_shared(known):
    plan = steps.take_shared_steps(known)
    assert plan == DutyResult(plan.context)


def test_the_schedule_renews_each_service_although_another_has_failed():
    known = build_reconciler_context(
        old_locks=OldLocks({"s0": ("a",), "s1": ("b",)}, ("s2 is gone",))
    )
    for name, task in (("s0", "a"), ("s1", "b")):
        renewal = RenewLocks((task,), node=name, why=OLD_LOCK, may_fail=True)
        plan = steps.renew_all_locks(known)
        assert plan == DutyResult(plan.context, [renewal], then=LoopControl.SAME_DUTY)
        known = record_action_result(plan.context, renewal, Result(1000, error=Transient(name)))
    expected = override_context(known, notes={"failed": ("s0", "s1", "s2 is gone")})
    assert steps.renew_all_locks(known) == DutyResult(expected)


AGED = observe_sketch(
    "good0 " * 8, n7={"locked_until": 3701}, **{f"n{n}": {"locked_until": 3700} for n in range(7)}
)


@parametrize_by_id(
    "changes",
    {
        "no step": {},
        "a refused step": {"next_round_seconds": 1, "poll": {"rule": Rule.STEP_REFUSED}},
    },
)
def test_locks_are_renewed_once_after_a_quarter_of_their_time(changes):
    """Locks last 3600 seconds, so one that ends at second 3700 is a quarter used. n7's is a second
    younger."""
    plan = steps.renew_locks(build_reconciler_context(AGED, **changes))
    tasks = tuple(f"s0/good0/{n}" for n in range(7))
    assert plan.actions == [RenewLocks(tasks, why=OLD_LOCK, may_fail=True)]
    assert steps.renew_locks(plan.context) is None


def test_locks_are_not_renewed_between_steps_or_while_fresh():
    assert steps.renew_locks(build_reconciler_context(AGED, next_round_seconds=0)) is None
    assert steps.renew_locks(build_reconciler_context()) is None


def test_the_copies_are_compared_if_the_decision_waits_for_that():
    assert steps.compare_copies(build_poll_context(move={"compare": True})).actions == [
        CompareCopies(CLUSTER)
    ]
    assert steps.compare_copies(build_poll_context()) is None


def test_new_members_are_stored():
    plan = steps.store_members(build_reconciler_context(identity=None))
    assert plan.actions == [Append(Journal.IDENTITY, IDENTITY, may_fail=True)]


@parametrize_by_id(
    "changes",
    {
        "only the log has grown": {"identity": replace(IDENTITY, log=())},
        "between two steps": {"next_round_seconds": 0},
        "the table has failed": {"cache": {"read_at": 1001}},
        "in an outage": {"observation": OUTAGE},
    },
)
def test_members_are_not_stored_if_unchanged_between_steps_or_during_a_failure(changes):
    assert steps.store_members(build_poll_context(**changes)) is None
