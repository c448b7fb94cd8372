"""Provides the poll history of a stable cluster with two old voters and one new voter.

In a sketch such as ``good0 new1 > new1 | good0``, service s0 runs one old and one new task while
ECS deploys ``new1``, and service s1 runs one old task. The time defaults to second 1000. See
``situations`` for the notation and the version names.
"""

from dataclasses import replace

from quorumshift.domain.cluster.observation import MemberListSource
from quorumshift.domain.rules import Phase
from quorumshift.guard.decisions import node_history
from quorumshift.guard.model.poll_state import (
    PollHistory,
    PollState,
)
from tests.guard.observations import observation
from tests.guard.situations import each, record, target

MIXED = "good0 good0 new1 > new1"
OLD, NEW = ("s0/good0/0", "s0/good0/1"), "s0/new1/2"
TARGETS = each(target, "new1")
STEADY = PollHistory(
    900.0,
    TARGETS,
    (*OLD, NEW),
    steady_since=900.0,
    outdated_count=2,
    progress_at=900.0,
    voted=dict.fromkeys((*OLD, NEW), 900.0),
    leader=OLD[0],
    term=7,
    earlier_alarms=(),
)
UNKNOWN = {"cluster": {"membership": MemberListSource.UNKNOWN}}


def poll(history=None, **fields):
    """Return a poll from second 999. ``history`` overrides fields of ``STEADY``."""
    first = PollState.create_initial("r-1", 999.0, 3600, Phase.REPLACING)
    return replace(first, history=replace(STEADY, **history or {}), **fields)


def changes(before, after):
    names = before.__dataclass_fields__
    return {
        name: getattr(after, name)
        for name in names
        if getattr(after, name) != getattr(before, name)
    }


def of_cluster(last, text=MIXED, known=None, **keys):
    """Return the history fields that ``remember_cluster`` changes after the poll ``last``."""
    observed = observation(text, known or record(), **keys)
    return changes(last.history, node_history.remember_cluster(last, observed))


def of_version(history=None, gap=2.0, known=None, **keys):
    """Return the history fields that ``remember_version`` changes, ``gap`` seconds after the
    previous poll. ``known`` is the deployment's record."""
    before, known = replace(STEADY, **history or {}), known or record()
    after = node_history.remember_version(before, observation(MIXED, known, **keys), known, gap)
    return changes(before, after)
