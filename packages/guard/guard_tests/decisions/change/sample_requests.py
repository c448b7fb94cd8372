"""Builds the ``Requested`` events that start a deployment, and applies them.

In a sketch such as ``good0 new1 > new1 | good0``, service s0 runs one old and one new task while
ECS deploys ``new1``, and service s1 runs one old task. The time defaults to second 1000. See
``situations`` for the notation and the version names.
"""

from guard_tests.decisions.change.sample_states import build_guard_state
from guard_tests.situations import build_record, build_transition_context, version
from quorumshift.domain.request.request import Request
from quorumshift_guard.decisions.change.transitions import apply_event
from quorumshift_guard.model.events import Requested
from quorumshift_guard.model.record import RecordStatus

ARN = "arn:aws:states:us-east-1:1:execution:deploy:next"
MIXED = "good0 new1 > new1"


def build_own_request(revision="new", *, event=None, **keys):
    """Return a request that quorumshift deploy ``revision``. ``keys`` are fields of the
    ``Request``, and ``event`` has fields of the event."""
    return Requested(ARN, Request("rolling", **keys), version(revision).revision, **event or {})


def build_follow_request(revision="new", *, automatic=True, event=None, **keys):
    """Return a request to track an external deployment, while the ``5xx`` alarm is firing.

    The reconciler sends ``automatic`` requests. The others come from an operator who resumes.
    """
    event = {"automatic": automatic, "firing_alarms": ("5xx",), **(event or {})}
    return build_own_request(revision, event=event, follow=True, **keys)


def begin_deployment(event, text="good0", known=None, **keys):
    """Apply a request to the state ``known``, check that it's accepted, and return the new
    record."""
    outcome = apply_event(
        known or build_guard_state(), event, build_transition_context(text, **keys)
    )
    assert (outcome.refusal, outcome.rolls_back) == ("", False)
    return outcome.state.record


def build_held_state(text="new1", **fields):
    """Return a state whose deployment is held because its version failed."""
    primaries = tuple(text.split())
    defaults = {
        "status": RecordStatus.HELD,
        "primaries_when_held": primaries,
        "failed_deployment_ids": primaries,
        "target_versions": text,
    }
    return build_guard_state(record=build_record(text, **defaults | fields))
