"""Provides the state of a change that a tool applies to two services, one after the other.

In a sketch such as ``good0 new1 > new1 | good0``, service s0 runs one old and one new task while
ECS deploys ``new1``, and service s1 runs one old task. The time defaults to second 1000. See
``situations`` for the notation and the version names.
"""

from guard_tests.decisions.change.sample_states import build_guard_state
from guard_tests.situations import build_record
from quorumshift_guard.model.record import RecordStatus
from quorumshift_guard.model.state import Watch

GOOD, WATCH = "good0 good0", Watch("r-1", 2800.0)
SECOND_UPDATING, SECOND_RESTARTING = "new1 | good0 > new2", "good1 | good0 > good2"


def state_after_first_service(to="new1", good=GOOD, watch=WATCH, **fields):
    """Return the state after s0 has baked and completed the deployment ``to``. s1 is unchanged."""
    defaults = {"status": RecordStatus.SUCCEEDED, "started_externally": True, "baked": ("proof",)}
    last = build_record(
        to, good, target_versions=to, edits=("image",) if to == "new1" else (), **defaults | fields
    )
    return build_guard_state(f"{to} {good.split()[1]}", good, record=last, watch=watch)
