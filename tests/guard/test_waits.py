"""Tests which delays count against the new version.

In a sketch such as ``good0 new1 > new1 | good0``, service s0 runs one old and one new task while
ECS deploys ``new1``, and service s1 runs one old task. The time defaults to second 1000. See
``situations`` for the notation and the version names. Nodes are named n0, n1 and so on in task
order, and n0 leads. Each is a healthy, locked voter unless an override such as ``n1=DOWN`` changes
that; see ``observations``.
"""

import pytest

from quorumshift.domain.cluster.observation import MemberListSource
from quorumshift.domain.deployment.progress import TaskFailure
from quorumshift.domain.rules import DueNode, ReplacementReason, Rule
from quorumshift.guard.decisions import waits
from quorumshift.guard.decisions.node_history import new_nodes
from quorumshift.guard.model.poll_state import PollHistory
from tests.guard.observations import DOWN, LEARNS, OUTSIDE, observation, says
from tests.guard.sample_histories import MIXED, UNKNOWN, poll
from tests.guard.situations import record

OLD, SWAP = "good0 good0 good0 > new1", "good0 good0 good0 new1 > new1"
PENDING = "good0 good0 new1:pending > new1"
LAGS, CUT_OFF = says(unhealthy_reason="lags"), says(unhealthy_reason="lags", leader=None)
DECLARED = {"cluster": {"membership": MemberListSource.DECLARED}}


def due(*rules):
    """Return a poll in which n0, n1 and so on await replacement, each blocked by its rule."""
    return poll(
        due=tuple(
            DueNode(f"n{n}", ReplacementReason.OUTDATED, rule) for n, rule in enumerate(rules)
        )
    )


@pytest.mark.parametrize(
    ("reason", "fields", "counts"),
    [
        ("it exited", {}, True),
        ("it exited", {"ignored_alarms_and_tasks": ("t",)}, False),
        ("Capacity is unavailable at this time", {}, False),
        ("RESOURCE:MEMORY", {"edits": ("image",)}, False),
        ("RESOURCE:MEMORY", {"edits": ("image", "memory")}, True),
        ("EMPTY CAPACITY PROVIDER", {"edits": ("setup",)}, True),
    ],
)
def test_capacity_failure_counts_only_if_the_change_could_have_caused_it(reason, fields, counts):
    assert waits.counts_against_version(TaskFailure("t", reason), record(**fields)) is counts


@pytest.mark.parametrize(
    ("text", "last", "names"),
    [
        (PENDING, due(), ["s0"]),
        ("good0 good0 good0:stopping > new1", due(), ["s0"]),
        (f"{OLD} | {OLD}", due(Rule.SUCCESSOR_NOT_READY), ["s0"]),
        (OLD, due(Rule.BAKING, Rule.SUCCESSOR_NOT_READY), []),
        (SWAP, due(Rule.SUCCESSOR_NOT_READY), []),
    ],
)
def test_service_awaits_placement_if_the_next_step_needs_a_task_that_has_not_started(
    text, last, names
):
    assert waits.list_services_awaiting_placement(last, observation(text, desired=3)) == names


def awaits(text, last, known=None, *, managed=True, **keys):
    known = known or record()
    observed = observation(text, known, desired=3, **keys)
    new = new_nodes(observed, known, last.history)
    return waits.awaits_version(last, observed, known, new, managed=managed)


RESIZES = {"known": record(edits=("cpu",))}
DELAYS = {
    "all are healthy": (MIXED, due(), RESIZES, False),
    "an old node is down": (MIXED, due(), {"n1": DOWN}, False),
    "the new node lags": (MIXED, due(), {"n2": LAGS}, True),
    "an old one lags too": (MIXED, due(), {"n2": LAGS, "n1": LAGS}, False),
    "the old one is down": (MIXED, due(), {"n2": LAGS, "n1": DOWN}, True),
    "the old one is cut off": (MIXED, due(), {"n2": LAGS, "n1": CUT_OFF}, True),
    "the new one is down": (MIXED, due(), {"n2": DOWN, "n1": LAGS}, True),
    "declared nodes lag": (SWAP, due(), {"n3": CUT_OFF, "n1": CUT_OFF, **DECLARED}, False),
    "none serves": (MIXED, due(), {"n0": LAGS, "n1": LAGS, "n2": LAGS, **DECLARED}, True),
    "no capacity": (PENDING, due(), {"n2": DOWN}, False),
    "it may be too large": (PENDING, due(), {"n2": DOWN, **RESIZES}, True),
    "another service is short": (f"{MIXED} | good0", due(), RESIZES, False),
    "a vote is free": (MIXED, due(), {"n2": OUTSIDE}, True),
    "its turn": (SWAP, due(None), {"n3": OUTSIDE}, True),
    "it is not ready": (SWAP, due(Rule.SUCCESSOR_NOT_READY), {"n3": OUTSIDE}, True),
    "not its turn": (SWAP, due(Rule.FREEZE, None), {"n3": OUTSIDE}, False),
    "a static node": (SWAP, due(Rule.FREEZE), {"n3": OUTSIDE, "managed": False}, True),
    "a learner": (SWAP, due(Rule.FREEZE), {"n3": LEARNS}, True),
    "no list, and it has voted": (MIXED, due(), {"n2": OUTSIDE, **UNKNOWN}, True),
    "no list, and it has not": (SWAP, due(None), {"n3": OUTSIDE, **UNKNOWN}, False),
}


@pytest.mark.parametrize(("text", "last", "keys", "counts"), DELAYS.values(), ids=DELAYS)
def test_delay_counts_only_if_the_new_task_could_have_caused_it(text, last, keys, counts):
    assert awaits(text, last, **keys) is counts


@pytest.mark.parametrize(
    ("interrupted", "has_waited"),
    [
        ((), True),
        ((500,), True),
        ((500, 529), True),
        ((500, 530), False),
        ((500, 700), True),
        ((100,), False),
        ((1000,), False),
    ],
)
def test_only_a_lasting_interruption_restarts_the_wait_for_a_version(interrupted, has_waited):
    history = PollHistory(0.0)
    for now in sorted({100, 600, 1000, *interrupted}):
        history = waits.remember_wait(history, now, awaits=now not in interrupted)
    assert waits.has_waited(history, 1000, 900) is has_waited
