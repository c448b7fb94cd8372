"""Provides records and a helper for testing advice and protection gaps."""

from dataclasses import replace

from guard_tests.observations import build_observation
from guard_tests.situations import build_record
from quorumshift_guard.model.record import RecordStatus

HELD = {
    "status": RecordStatus.HELD,
    "primaries_when_held": ("new1",) * 3,
    "failed_deployment_ids": ("new1",),
}
FIVE_SERVICE_RECORD = build_record("new1 " * 5, "good0 " * 5)


def find_gaps_by_code(find, text, known=None, seen=None, **keys):
    """Run ``find`` on the sketch ``text``. ``known`` is the deployment's record, and ``seen``
    overrides fields of the observation."""
    observed = replace(build_observation(text, known, **{"desired": 1} | keys), **seen or {})
    return {gap.code: gap for gap in find(observed)}
