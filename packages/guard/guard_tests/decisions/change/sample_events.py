"""Provides sample events and records, and applies an event to a record.

In a sketch such as ``good0 new1 > new1 | good0``, service s0 runs one old and one new task while
ECS deploys ``new1``, and service s1 runs one old task. The time defaults to second 1000. See
``situations`` for the notation and the version names.
"""

from dataclasses import replace

from guard_tests.decisions.change.sample_states import build_guard_state
from guard_tests.situations import build_record, build_transition_context
from quorumshift_guard.decisions.change.transitions import apply_event
from quorumshift_guard.model.events import (
    FailureDetected,
    Observed,
)
from quorumshift_guard.model.record import RecordStatus

RUNNING, SUCCEEDED, ROLLING_BACK, ROLLED_BACK, HELD, SUPERSEDED = RecordStatus
OBSERVED, CRASHED = Observed("r-1"), FailureDetected("r-1", "it crashed.")
MIXED = "good0 new1 > new1"
RESTORING = {"started_externally": True, "ignores_alarms_and_freeze": True}
"""The fields that mark a record as an external rollback to the good version."""


def apply_to_record(initial_record, event, text, pins="", **keys):
    """Return the outcome of an event that happens while the services match the sketch ``text``."""
    stored = replace(
        build_guard_state(pins=pins), record=initial_record, good=initial_record.versions
    )
    return apply_event(stored, event, build_transition_context(text, **keys))


def record_after_event(initial_record, event, text, **keys):
    return apply_to_record(initial_record, event, text, **keys).state.record


def two_service_record(targets="new1 new1", **fields):
    return build_record(targets, "good0 good0", **fields)


def rolling_back_record(targets="new1", **fields):
    return build_record(
        targets,
        **{"status": ROLLING_BACK, "failed_deployment_ids": ("new1",), "target_versions": "new1"}
        | fields,
    )
