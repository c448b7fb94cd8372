"""Tests the ``drain`` request that precedes a node's restart, and the ``done`` request that undoes
it.

In a sketch such as ``good0 new1 > new1 | good0``, service s0 runs one old and one new task while
ECS deploys ``new1``, and service s1 runs one old task. The time defaults to second 1000. See
``situations`` for the notation and the version names. Nodes are named n0, n1 and so on in task
order, and n0 leads. Each is a healthy, locked voter unless an override such as ``n1=DOWN`` changes
that; see ``observations``.
"""

from dataclasses import replace

import pytest

from guard_tests.observations import DOWN, build_observation, reporting
from quorumshift.domain.handover.steps import Step, StepKind
from quorumshift.domain.rules import DueNode, ReplacementReason, Rule
from quorumshift_guard.decisions.drains import (
    REQUESTS,
    build_done_step,
    is_for_scale_in,
    with_requests,
)
from quorumshift_guard.model.moves import Move
from quorumshift_guard.model.poll_state import DoneStep

DUE = (DueNode("n1", ReplacementReason.OUTDATED, None),)
THREE = "good0 > new1 | good0 > new1 | good0 > new1"
UNDRAINED = reporting(undrained="has shards")
RELEASE = Step(StepKind.RELEASE, "n1", None, None, "")


def choose_step(move, before, requests="drain done", unproven=(), **keys):
    """Return the step to take when ``move`` is proposed after the steps in ``before``.

    A step is written as ``release n1``. The moves ``waits`` and ``whole`` have no step, and
    ``whole`` means that all voters are healthy. ``requests`` lists the configured requests.
    """
    observed = build_observation(THREE, **keys)
    kind, _, address = move.partition(" ")
    step = Step(StepKind(kind), address, None, None, "") if address else None
    steps = [
        DoneStep(0.0, StepKind(earlier.split()[0]), earlier.split()[1], "") for earlier in before
    ]
    service_tasks = [
        replace(service, unproven=service.tasks & {*unproven}) for service in observed.tasks
    ]
    proposed = Move("", step, is_fully_healthy=move == "whole", due=DUE)
    result = with_requests(
        proposed, observed.analysis, service_tasks, steps, set(map(StepKind, requests.split()))
    )
    assert result.due == DUE
    return f"{result.step.kind} {result.step.address}" if result.step else move


@pytest.mark.parametrize(
    ("move", "before", "step"),
    [
        pytest.param("release n1", [], "done n0", id="done precedes the first drain"),
        pytest.param("release n1", ["done n0", "lock n2"], "drain n1", id="a drain follows done"),
        pytest.param(
            "release n1", ["done n0", "drain n1"], "release n1", id="a release follows its drain"
        ),
        pytest.param(
            "release n0",
            ["drain n1", "done n0"],
            "drain n0",
            id="another node is drained after done",
        ),
        pytest.param("release n2", ["drain n1"], "done n0", id="another node is still drained"),
        pytest.param("waits", ["release n1"], "waits", id="waiting after a release"),
        pytest.param("lock n1", ["release n1"], "lock n1", id="a lock after a release"),
        pytest.param("lock n1", ["done n0"], "lock n1", id="a lock after done"),
        pytest.param("whole", ["release n1"], "done n0", id="all nodes are back after a release"),
        pytest.param(
            "whole", ["release n1", "done n0"], "whole", id="all nodes are back and done was sent"
        ),
    ],
)
def test_each_release_follows_a_drain_and_done_follows_when_all_are_back(move, before, step):
    """``done`` goes to the first responding node, n0. It's also sent before the first drain."""
    assert choose_step(move, before) == step


def test_only_configured_requests_are_sent():
    assert choose_step("release n1", [], "drain") == "drain n1"
    assert choose_step("release n1", [], "done") == "release n1"
    assert choose_step("whole", ["release n1"], "done") == "done n0"


def test_node_that_is_down_or_runs_a_bad_version_is_released_without_a_drain():
    assert choose_step("release n1", [], n1=DOWN) == "release n1"
    assert choose_step("release n1", [], unproven=["s1/good0/0"]) == "release n1"


def test_done_request_is_sent_to_a_responding_node():
    assert build_done_step(build_observation(THREE, n0=DOWN).analysis, "").address == "n1"
    assert build_done_step(build_observation(THREE, n0=DOWN, n1=DOWN, n2=DOWN).analysis, "") is None


@pytest.mark.parametrize(
    ("before", "keys", "step"),
    [
        pytest.param(
            ["done n0"], {"requests": "done"}, "drain n1", id="no drain request is configured"
        ),
        pytest.param(
            ["done n0"], {"unproven": ["s1/good0/0"]}, "drain n1", id="the node has a bad version"
        ),
        pytest.param(["release n1"], {}, "drain n1", id="the node was already released"),
    ],
)
def test_node_that_reports_being_undrained_is_always_drained(before, keys, step):
    assert choose_step("release n1", before, n1=UNDRAINED, **keys) == step


@pytest.mark.parametrize(
    ("step", "due", "keys", "waits"),
    [
        (RELEASE, DUE, {}, True),
        (None, DUE, {}, True),
        (None, (DueNode("n1", ReplacementReason.OUTDATED, Rule.QUORUM_NEEDS_IT),), {}, True),
        (None, (DueNode("n1", ReplacementReason.OUTDATED, Rule.PAUSED),), {}, False),
        (None, (DueNode("n2", ReplacementReason.OUTDATED, None), *DUE), {}, False),
        (None, (), {}, False),
        (replace(RELEASE, kind=StepKind.LOCK), DUE, {}, False),
        (RELEASE, DUE, {"n1": {}}, False),
        (RELEASE, DUE, {"n1": DOWN}, False),
        (RELEASE, DUE, {"n1": {**UNDRAINED, "address": "far"}}, False),
        # Only the leader is asked again, and only if it could go.
        (RELEASE, DUE, {"leader": "n1", "at": 1029.0}, True),
        (RELEASE, DUE, {"leader": "n1", "at": 1030.0}, False),
        (None, DUE, {"leader": "n1", "at": 1030.0}, True),
        (RELEASE, DUE, {"at": 1030.0}, True),
    ],
)
def test_the_next_node_is_not_released_before_its_drain_has_ended(step, due, keys, waits):
    """n1 was asked to drain at second 1000. A leader is asked again after 30 seconds."""
    seen = build_observation(THREE, **{"n1": UNDRAINED} | keys)
    steps, move = [DoneStep(1000.0, StepKind.DRAIN, "n1", "")], Move("", step, due=due)
    found = with_requests(move, seen.analysis, seen.tasks, steps, REQUESTS)
    waiting = Move("n1 has shards.", at_rest=True, due=due, rule=Rule.QUORUM_NEEDS_IT)
    assert (found == waiting) is waits


def test_requests_are_for_a_scale_in_if_a_node_is_surplus_or_was_drained():
    surplus = Move("", due=(*DUE, DueNode("n2", ReplacementReason.SURPLUS, None)))
    steps = [DoneStep(0.0, kind, "n1", "") for kind in (StepKind.DRAIN, StepKind.RELEASE)]
    assert is_for_scale_in(surplus, [])
    assert is_for_scale_in(Move(""), steps)
    assert not is_for_scale_in(Move("", due=DUE), steps[1:])
