"""Tests which delays count against the new version.

In a sketch such as ``good0 new1 > new1 | good0``, service s0 runs one old and one new task while
ECS deploys ``new1``, and service s1 runs one old task. The time defaults to second 1000. See
``situations`` for the notation and the version names. Nodes are named n0, n1 and so on in task
order, and n0 leads. Each is a healthy, locked voter unless an override such as ``n1=DOWN`` changes
that; see ``observations``.
"""

import pytest

from guard_tests.decisions.sample_histories import MIXED, UNKNOWN_MEMBERS, build_last_poll
from guard_tests.observations import AS_LEARNER, DOWN, NOT_A_MEMBER, build_observation, reporting
from guard_tests.situations import build_record
from quorumshift.domain.cluster.observation import MemberListSource
from quorumshift.domain.deployment.progress import TaskFailure
from quorumshift.domain.rules import DueNode, ReplacementReason, Rule
from quorumshift_guard.decisions import waits
from quorumshift_guard.decisions.node_history import new_nodes
from quorumshift_guard.model.poll_state import PollHistory

OLD, SWAP = "good0 good0 good0 > new1", "good0 good0 good0 new1 > new1"
PENDING = "good0 good0 new1:pending > new1"
LAGS, CUT_OFF = reporting(unhealthy_reason="lags"), reporting(unhealthy_reason="lags", leader=None)
DECLARED = {"cluster": {"membership": MemberListSource.DECLARED}}


def poll_blocked_by(*rules):
    """Return a poll in which n0, n1 and so on await replacement, each blocked by its rule."""
    return build_last_poll(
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
    assert waits.counts_against_version(TaskFailure("t", reason), build_record(**fields)) is counts


@pytest.mark.parametrize(
    ("text", "last", "names"),
    [
        pytest.param(PENDING, poll_blocked_by(), ["s0"], id="a new task is pending"),
        pytest.param(
            "good0 good0 good0:stopping > new1",
            poll_blocked_by(),
            ["s0"],
            id="an old task is stopping",
        ),
        pytest.param(
            f"{OLD} | {OLD}",
            poll_blocked_by(Rule.SUCCESSOR_NOT_READY),
            ["s0"],
            id="two services wait for a successor",
        ),
        pytest.param(
            OLD, poll_blocked_by(Rule.BAKING, Rule.SUCCESSOR_NOT_READY), [], id="a bake comes first"
        ),
        pytest.param(
            SWAP, poll_blocked_by(Rule.SUCCESSOR_NOT_READY), [], id="the successor has started"
        ),
    ],
)
def test_service_awaits_placement_if_the_next_step_needs_a_task_that_has_not_started(
    text, last, names
):
    assert waits.list_services_awaiting_placement(last, build_observation(text, desired=3)) == names


def is_awaiting_version(text, last, known=None, *, managed=True, **keys):
    known = known or build_record()
    observed = build_observation(text, known, desired=3, **keys)
    new = new_nodes(observed, known, last.history)
    return waits.awaits_version(last, observed, known, new, managed=managed)


RESIZES = {"known": build_record(edits=("cpu",))}
DELAYS = {
    "all are healthy": (MIXED, poll_blocked_by(), RESIZES, False),
    "an old node is down": (MIXED, poll_blocked_by(), {"n1": DOWN}, False),
    "the new node lags": (MIXED, poll_blocked_by(), {"n2": LAGS}, True),
    "an old one lags too": (MIXED, poll_blocked_by(), {"n2": LAGS, "n1": LAGS}, False),
    "the old one is down": (MIXED, poll_blocked_by(), {"n2": LAGS, "n1": DOWN}, True),
    "the old one is cut off": (MIXED, poll_blocked_by(), {"n2": LAGS, "n1": CUT_OFF}, True),
    "the new one is down": (MIXED, poll_blocked_by(), {"n2": DOWN, "n1": LAGS}, True),
    "declared nodes lag": (
        SWAP,
        poll_blocked_by(),
        {"n3": CUT_OFF, "n1": CUT_OFF, **DECLARED},
        False,
    ),
    "none serves": (
        MIXED,
        poll_blocked_by(),
        {"n0": LAGS, "n1": LAGS, "n2": LAGS, **DECLARED},
        True,
    ),
    "no capacity": (PENDING, poll_blocked_by(), {"n2": DOWN}, False),
    "it may be too large": (PENDING, poll_blocked_by(), {"n2": DOWN, **RESIZES}, True),
    "another service is short": (f"{MIXED} | good0", poll_blocked_by(), RESIZES, False),
    "a vote is free": (MIXED, poll_blocked_by(), {"n2": NOT_A_MEMBER}, True),
    "its turn": (SWAP, poll_blocked_by(None), {"n3": NOT_A_MEMBER}, True),
    "it is not ready": (
        SWAP,
        poll_blocked_by(Rule.SUCCESSOR_NOT_READY),
        {"n3": NOT_A_MEMBER},
        True,
    ),
    "not its turn": (SWAP, poll_blocked_by(Rule.FREEZE, None), {"n3": NOT_A_MEMBER}, False),
    "a static node": (
        SWAP,
        poll_blocked_by(Rule.FREEZE),
        {"n3": NOT_A_MEMBER, "managed": False},
        True,
    ),
    "a learner": (SWAP, poll_blocked_by(Rule.FREEZE), {"n3": AS_LEARNER}, True),
    "no list, and it has voted": (
        MIXED,
        poll_blocked_by(),
        {"n2": NOT_A_MEMBER, **UNKNOWN_MEMBERS},
        True,
    ),
    "no list, and it has not": (
        SWAP,
        poll_blocked_by(None),
        {"n3": NOT_A_MEMBER, **UNKNOWN_MEMBERS},
        False,
    ),
}


@pytest.mark.parametrize(("text", "last", "keys", "counts"), DELAYS.values(), ids=DELAYS)
def test_delay_counts_only_if_the_new_task_could_have_caused_it(text, last, keys, counts):
    assert is_awaiting_version(text, last, **keys) is counts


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
    """The wait runs from second 100 to 1000, and must last 900 seconds. ``interrupted`` lists the
    polls that weren't waiting for the version. It takes 30 seconds of those in a row to restart
    it."""
    history = PollHistory(0.0)
    for now in sorted({100, 600, 1000, *interrupted}):
        history = waits.remember_wait(history, now, awaits=now not in interrupted)
    assert waits.has_waited(history, 1000, 900) is has_waited
