"""Tests how long the control loop sleeps, and when a poll may use its cached tasks.

``known`` is the loop's context at second 1000. Stabilization takes 10 seconds.
"""

from guard_tests.contexts import (
    DEPLOYING,
    build_done_step,
    build_poll_context,
    override_context,
    parametrize_by_id,
)
from quorumshift.domain.handover.steps import StepKind
from quorumshift.domain.rules import Rule
from quorumshift_guard.decisions import pacing
from quorumshift_guard.model.poll_state import Bake


def context_blocked_by(rule, **history):
    return build_poll_context(
        poll={"rule": rule}, move={"at_rest": True}, settings={"bake_seconds": 300}, history=history
    )


def context_after_step(kind, at):
    return build_poll_context(
        poll={"steps": (build_done_step(kind, at),), "cluster": DEPLOYING.analysis.observation}
    )


@parametrize_by_id(
    "known, seconds",
    {
        "an action has settled it": (build_poll_context(next_round_seconds=0), 0),
        "stabilising": (build_poll_context(history={"steady_since": 999}), 1),
        "nearly stable": (build_poll_context(history={"steady_since": 990.5}), 0.5),
        "stable since the observation": (
            build_poll_context(history={"steady_since": 991}, now=1002),
            0.01,
        ),
        "stable": (build_poll_context(history={"steady_since": 990}), 2),
        "paused": (context_blocked_by(Rule.PAUSED), 10),
        "paused during a swap": (build_poll_context(poll={"rule": Rule.PAUSED}), 2),
        "a quick rule": (context_blocked_by(Rule.CHECKS), 2),
        "baking": (context_blocked_by(Rule.BAKING, bake=Bake("a", 900)), 5),
        "nearly baked": (context_blocked_by(Rule.BAKING, bake=Bake("a", 703)), 3),
        "baked": (context_blocked_by(Rule.BAKING, bake=Bake("a", 700)), 2),
        "no node bakes": (context_blocked_by(Rule.BAKING), 2),
        "the tasks have changed": (build_poll_context(cache={"changed_at": 991}), 1),
        "not for ten seconds": (build_poll_context(cache={"changed_at": 990}), 2),
        "late": (build_poll_context(history={"progress_at": 100}), 5),
        "no cache": (build_poll_context(cache=None), 1),
        "a release": (context_after_step(StepKind.RELEASE, 1000), 1),
        "a promotion": (context_after_step(StepKind.PROMOTE, 1000), 0.2),
        "two seconds after it": (context_after_step(StepKind.PROMOTE, 998), 0.5),
        "nine seconds after it": (context_after_step(StepKind.PROMOTE, 991), 1),
    },
)
def test_poll_interval_depends_on_what_the_deployment_is_waiting_for(known, seconds):
    """The pause is 1 second while busy, 2 when quiet, 5 in a bake or past the node timeout, and 10
    in a long wait. It ends with the bake or stabilization, but lasts at least 0.01. After a Raft
    change, it's a quarter of the step's age, between 0.2 and 1."""
    assert pacing.next_pause(known) == seconds


@parametrize_by_id(
    "known, is_thorough",
    {
        "the first round": (build_poll_context(), True),
        "it only waits": (
            build_poll_context(poll={"cluster": DEPLOYING.analysis.observation}),
            False,
        ),
        "right after a step": (context_after_step(StepKind.LOCK, 999.5), True),
        "a second later": (context_after_step(StepKind.LOCK, 999), False),
        "before a step": (
            override_context(context_after_step(StepKind.LOCK, 999), must_list_tasks=True),
            True,
        ),
    },
)
def test_the_tasks_are_listed_around_each_step(known, is_thorough):
    assert pacing.needs_thorough_read(known) is is_thorough
