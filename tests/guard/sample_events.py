"""TODO"""

from dataclasses import replace

from quorumshift.guard.decisions.change.transitions import apply_event
from quorumshift.guard.model.events import (
    FailureDetected,
    Observed,
)
from quorumshift.guard.model.record import RecordStatus
from tests.guard.sample_states import state
from tests.guard.situations import record, situation

RUNNING, SUCCEEDED, ROLLING_BACK, ROLLED_BACK, HELD, SUPERSEDED = RecordStatus
OBSERVED, CRASHED = Observed("r-1"), FailureDetected("r-1", "it crashed.")
MIXED = "good0 new1 > new1"
RESTORING = {"started_externally": True, "ignores_alarms_and_freeze": True}


def outcome(last, event, text, pins="", **keys):
    known = replace(state(pins=pins), record=last, good=last.versions)
    return apply_event(known, event, situation(text, **keys))


def after(last, event, text, **keys):
    return outcome(last, event, text, **keys).state.record


def two(targets="new1 new1", **fields):
    return record(targets, "good0 good0", **fields)


def turned(targets="new1", **fields):
    return record(
        targets,
        **{"status": ROLLING_BACK, "failed_deployment_ids": ("new1",), "target_versions": "new1"}
        | fields,
    )
