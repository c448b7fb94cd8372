"""Provides the poll history of a stable cluster with two old voters and one new voter.

In a sketch such as ``good0 new1 > new1 | good0``, service s0 runs one old and one new task while
ECS deploys ``new1``, and service s1 runs one old task. The time defaults to second 1000. See
``situations`` for the notation and the version names.
"""

from dataclasses import replace

from guard_tests.observations import build_observation
from guard_tests.situations import build_record, per_service, target
from quorumshift.domain.cluster.observation import MemberListSource
from quorumshift.domain.rules import Phase
from quorumshift_guard.decisions import node_history
from quorumshift_guard.model.poll_state import (
    PollHistory,
    PollState,
)

MIXED = "good0 good0 new1 > new1"
OLD_TASKS, NEW_TASK = ("s0/good0/0", "s0/good0/1"), "s0/new1/2"
TARGETS = per_service(target, "new1")
STEADY = PollHistory(
    900.0,
    TARGETS,
    (*OLD_TASKS, NEW_TASK),
    steady_since=900.0,
    outdated_count=2,
    progress_at=900.0,
    voted=dict.fromkeys((*OLD_TASKS, NEW_TASK), 900.0),
    leader=OLD_TASKS[0],
    term=7,
    earlier_alarms=(),
)
UNKNOWN_MEMBERS = {"cluster": {"membership": MemberListSource.UNKNOWN}}


def build_last_poll(history=None, **fields):
    """Return a poll from second 999. ``history`` overrides fields of ``STEADY``."""
    first = PollState.create_initial("r-1", 999.0, 3600, Phase.REPLACING)
    return replace(first, history=replace(STEADY, **history or {}), **fields)


def diff_fields(before, after):
    names = before.__dataclass_fields__
    return {
        name: getattr(after, name)
        for name in names
        if getattr(after, name) != getattr(before, name)
    }


def diff_cluster_history(last, text=MIXED, known=None, **keys):
    """Return the history fields that ``remember_cluster`` changes after the poll ``last``."""
    observed = build_observation(text, known or build_record(), **keys)
    return diff_fields(last.history, node_history.remember_cluster(last, observed))


def diff_version_history(history=None, gap=2.0, known=None, **keys):
    """Return the history fields that ``remember_version`` changes, ``gap`` seconds after the
    previous poll. ``known`` is the deployment's record."""
    before, known = replace(STEADY, **history or {}), known or build_record()
    after = node_history.remember_version(
        before, build_observation(MIXED, known, **keys), known, gap
    )
    return diff_fields(before, after)
