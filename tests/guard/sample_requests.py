"""TODO"""

from quorumshift.domain.request.request import Request
from quorumshift.guard.decisions.change.transitions import apply_event
from quorumshift.guard.model.events import Requested
from quorumshift.guard.model.record import RecordStatus
from tests.guard.sample_states import state
from tests.guard.situations import record, situation, version

ARN = "arn:aws:states:us-east-1:1:execution:deploy:next"
MIXED = "good0 new1 > new1"


def requested(revision="new", *, event=None, **keys):
    return Requested(ARN, Request("rolling", **keys), version(revision).revision, **event or {})


def followed(revision="new", *, automatic=True, event=None, **keys):
    event = {"automatic": automatic, "firing_alarms": ("5xx",), **(event or {})}
    return requested(revision, event=event, follow=True, **keys)


def begun(event, text="good0", known=None, **keys):
    found = apply_event(known or state(), event, situation(text, **keys))
    assert (found.refusal, found.rolls_back) == ("", False)
    return found.state.record


def held(text="new1", **fields):
    """A deployment that was found bad."""
    primaries = tuple(text.split())
    usual = {
        "status": RecordStatus.HELD,
        "primaries_when_held": primaries,
        "failed_deployment_ids": primaries,
        "target_versions": text,
    }
    return state(record=record(text, **usual | fields))
