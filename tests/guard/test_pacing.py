"""Tests how long the control loop sleeps, and when a poll may use its cached tasks.

``known`` is the loop's context at second 1000. Stabilization takes 10 seconds.
"""

from quorumshift.domain.handover.steps import StepKind
from quorumshift.domain.rules import Rule
from quorumshift.guard.decisions import pacing
from quorumshift.guard.model.poll_state import Bake
from tests.guard.contexts import DEPLOYING, changed, done, polling, rows


def resting(rule, **history):
    return polling(
        poll={"rule": rule}, move={"at_rest": True}, settings={"bake_seconds": 300}, history=history
    )


def after(kind, at):
    return polling(poll={"steps": (done(kind, at),), "cluster": DEPLOYING.analysis.observation})


@rows(
    "known, seconds",
    {
        "an action has settled it": (polling(next_round_seconds=0), 0),
        "stabilising": (polling(history={"steady_since": 999}), 1),
        "nearly stable": (polling(history={"steady_since": 990.5}), 0.5),
        "stable since the observation": (polling(history={"steady_since": 991}, now=1002), 0.01),
        "stable": (polling(history={"steady_since": 990}), 2),
        "paused": (resting(Rule.PAUSED), 10),
        "paused during a swap": (polling(poll={"rule": Rule.PAUSED}), 2),
        "a quick rule": (resting(Rule.CHECKS), 2),
        "baking": (resting(Rule.BAKING, bake=Bake("a", 900)), 5),
        "nearly baked": (resting(Rule.BAKING, bake=Bake("a", 703)), 3),
        "baked": (resting(Rule.BAKING, bake=Bake("a", 700)), 2),
        "no node bakes": (resting(Rule.BAKING), 2),
        "the tasks have changed": (polling(cache={"changed_at": 991}), 1),
        "not for ten seconds": (polling(cache={"changed_at": 990}), 2),
        "late": (polling(history={"progress_at": 100}), 5),
        "no cache": (polling(cache=None), 1),
        "a release": (after(StepKind.RELEASE, 1000), 1),
        "a promotion": (after(StepKind.PROMOTE, 1000), 0.2),
        "two seconds after it": (after(StepKind.PROMOTE, 998), 0.5),
        "nine seconds after it": (after(StepKind.PROMOTE, 991), 1),
    },
)
def test_poll_interval_depends_on_what_the_deployment_is_waiting_for(known, seconds):
    assert pacing.next_pause(known) == seconds


@rows(
    "known, is_thorough",
    {
        "the first round": (polling(), True),
        "it only waits": (polling(poll={"cluster": DEPLOYING.analysis.observation}), False),
        "right after a step": (after(StepKind.LOCK, 999.5), True),
        "a second later": (after(StepKind.LOCK, 999), False),
        "before a step": (changed(after(StepKind.LOCK, 999), must_list_tasks=True), True),
    },
)
def test_the_tasks_are_listed_around_each_step(known, is_thorough):
    assert pacing.needs_thorough_read(known) is is_thorough
