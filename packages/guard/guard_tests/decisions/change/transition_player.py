"""Applies a scripted sequence of events to a deployment.

In a sketch such as ``good0 new1 > new1 | good0``, service s0 runs one old and one new task while
ECS deploys ``new1``, and service s1 runs one old task. The time defaults to second 1000. See
``situations`` for the notation and the version names.
"""

from dataclasses import replace

from guard_tests.situations import build_follow_event, build_transition_context
from quorumshift.domain.request.request import Request
from quorumshift.domain.upgrades import MINOR, IrreversibleUpgrades
from quorumshift_guard.decisions.change.transitions import apply_event
from quorumshift_guard.model.events import (
    Completed,
    FailureDetected,
    Observed,
    Orphaned,
    Stopped,
    Straggling,
    Stuck,
)
from quorumshift_guard.model.state import GuardState

SKETCHES = {
    "old": "good0 good0",
    "begun": "good0 good0 > new1",
    "mixed": "good0 new1 > new1",
    "new": "new1 new1",
    "back": "good0 new1 > good0",
    "fix": "good0 new1 > fix2",
    "fixing": "fix2 new1 > fix2",
    "re": "new1 good2 > good2",
    "moved": "good0 moved1 > moved1",
    "one-done": "new1 | good0 > new2",
}
EVENTS = {
    "observe": Observed,
    "complete": Completed,
    "condemn": lambda id: FailureDetected(id, "it crashed"),
    "urge": lambda id: FailureDetected(id, "the locks run out", urgent=True),
    "stick": lambda id: Stuck(id, "no node was replaced"),
    "stop": Stopped,
    "straggle": Straggling,
    "orphan": Orphaned,
    "deploy": lambda _: replace(
        build_follow_event("ours", "fix", automatic=False), request=Request("rolling")
    ),
    "resume": lambda _: build_follow_event("resumed", automatic=False),
    "again": lambda _: build_follow_event("second", "fix"),
    "revert": lambda _: build_follow_event("second", "good"),
}
CIRCUMSTANCES = {
    "": {},
    "holds": {"roll_back_others": False},
    "gone": {"image_gone": "the image is gone"},
    "converts": {
        "static": True,
        "irreversible_upgrades": IrreversibleUpgrades(("etcd",), MINOR, at_first_start=True),
    },
    "one-way": {
        "static": True,
        "irreversible_upgrades": IrreversibleUpgrades(("etcd",), MINOR, at_first_start=False),
    },
}


def play_events(steps="", keys="", first="begun"):
    """Start tracking the external deployment ``first``, apply ``steps``, and return the last
    outcome.

    In ``condemn mixed, complete old``, each step is a key of ``EVENTS`` followed by the key of
    ``SKETCHES`` that describes the services at that moment. ``keys`` is a key of ``CIRCUMSTANCES``.
    Events are applied twice, to check that a retry doesn't change the status.
    """
    sketch, keys = SKETCHES[first], {"roll_back_others": True, **CIRCUMSTANCES[keys]}
    state = GuardState().with_good_versions(
        build_transition_context("|".join(["good0"] * len(sketch.split("|")))).services
    )
    outcome = apply_event(
        state,
        build_follow_event("first", sketch.split()[-1][:-1]),
        build_transition_context(sketch, **keys),
    )
    for name, sketch in map(str.split, filter(None, steps.split(","))):
        event, context = (
            EVENTS[name](outcome.state.record.id),
            build_transition_context(SKETCHES[sketch], **keys),
        )
        outcome = apply_event(outcome.state, event, context)
        if name != "orphan":  # a second Orphaned event would apply to the rollback
            assert (
                apply_event(outcome.state, event, context).state.record.status
                is outcome.state.record.status
            )
    return outcome
