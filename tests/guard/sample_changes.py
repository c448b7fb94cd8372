"""TODO"""

from quorumshift.guard.model.record import RecordStatus
from quorumshift.guard.model.state import Watch
from tests.guard.sample_states import state
from tests.guard.situations import record

GOOD, WATCH = "good0 good0", Watch("r-1", 2800.0)
NEXT, AGAIN = "new1 | good0 > new2", "good1 | good0 > good2"


def after_first(to="new1", good=GOOD, watch=WATCH, **fields):
    usual = {"status": RecordStatus.SUCCEEDED, "started_externally": True, "baked": ("proof",)}
    last = record(
        to, good, target_versions=to, edits=("image",) if to == "new1" else (), **usual | fields
    )
    return state(f"{to} {good.split()[1]}", good, record=last, watch=watch)
