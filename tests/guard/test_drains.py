"""The requests ``drain`` and ``done`` around each restart."""

from dataclasses import replace

import pytest

from quorumshift.domain.handover.steps import Step, StepKind
from quorumshift.domain.rules import Due, DueNode
from quorumshift.guard.decisions.drains import done_step, with_requests
from quorumshift.guard.decisions.memory import DoneStep
from quorumshift.guard.decisions.nodes import Move
from tests.guard.observations import DOWN, observation

DUE = (DueNode("n1", Due.OUTDATED, None),)
THREE = "good0 > new1 | good0 > new1 | good0 > new1"


def sent(move, before, requests="drain done", unproven=(), **keys):
    """``move``, and each of ``before``: a step's kind and address."""
    seen = observation(THREE, **keys)
    kind, _, address = move.partition(" ")
    step = Step(StepKind(kind), address, None, None, "") if address else None
    steps = [DoneStep(0.0, StepKind(one.split()[0]), one.split()[1], "") for one in before]
    each = [replace(one, unproven=one.tasks & {*unproven}) for one in seen.tasks]
    given = Move("", step, whole=move == "whole", due=DUE)
    found = with_requests(given, seen.facts, each, steps, set(map(StepKind, requests.split())))
    assert found.due == DUE
    return f"{found.step.kind} {found.step.address}" if found.step else move


@pytest.mark.parametrize(
    ("move", "before", "step"),
    [
        ("release n1", [], "done n0"),
        ("release n1", ["done n0", "lock n2"], "drain n1"),
        ("release n1", ["done n0", "drain n1"], "release n1"),
        ("release n0", ["drain n1", "done n0"], "drain n0"),
        ("release n2", ["drain n1"], "done n0"),
        ("waits", ["release n1"], "waits"),
        ("lock n1", ["release n1"], "lock n1"),
        ("lock n1", ["done n0"], "lock n1"),
        ("whole", ["release n1"], "done n0"),
        ("whole", ["release n1", "done n0"], "whole"),
    ],
)
def test_each_release_follows_a_drain_and_done_follows_when_all_are_back(move, before, step):
    assert sent(move, before) == step


def test_only_what_is_declared_is_sent():
    assert sent("release n1", [], "drain") == "drain n1"
    assert sent("release n1", [], "done") == "release n1"
    assert sent("whole", ["release n1"], "done") == "done n0"


def test_a_node_that_is_not_ready_or_has_a_bad_version_gets_none():
    assert sent("release n1", [], n1=DOWN) == "release n1"
    assert sent("release n1", [], unproven=["s1/good0/0"]) == "release n1"


def test_done_goes_to_a_node_that_answers():
    assert done_step(observation(THREE, n0=DOWN).facts, "").address == "n1"
    assert done_step(observation(THREE, n0=DOWN, n1=DOWN, n2=DOWN).facts, "") is None
