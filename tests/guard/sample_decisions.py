"""TODO"""

from dataclasses import replace

from quorumshift.domain.rules import Phase
from quorumshift.guard.decisions import node_history, verdict
from quorumshift.guard.decisions.decision import decide
from quorumshift.guard.model.observation import GuardSettings
from quorumshift.guard.model.poll_state import (
    PollState,
)
from quorumshift.guard.model.record import RecordStatus
from tests.guard.observations import observation
from tests.guard.situations import record

BEGUN = "good0 > new1 | good0 > new1 | good0 > new1"
ONE, ALL = "good0 > new1 | good0 > new1 | new1", "new1 | new1 | new1"
BACK, OLD = "good0 | good0 | new1 > good2", "good0 | good0 | good0"
SWAP = "good0 good0 good0 new1 > new1"
STATIC = GuardSettings(managed=False, node_seconds=900, bake_seconds=0, roll_back_others=None)
MANAGED, BAKES = replace(STATIC, managed=True), replace(STATIC, bake_seconds=300)
BAD = verdict.build_fault("VoterCrashed", "it crashed")
RESTORING = {"started_externally": True, "ignores_alarms_and_freeze": True}


def three(targets="new1 new1 new1", **fields):
    return record(targets, "good0 good0 good0", **fields)


def turned(**fields):
    return three(
        **{
            "status": RecordStatus.ROLLING_BACK,
            "failed_deployment_ids": ("new1",),
            "target_versions": "new1",
        }
        | fields
    )


def decided(text, known=None, settings=STATIC, *, history=None, poll=None, seen=None, **keys):
    """The last poll saw the same a second ago, and has checked the new nodes. ``memory``, ``poll``,
    ``seen``: other fields of those."""
    known = known or (three() if "|" in text else record())
    found = observation(text, known, **{"desired": 1 if "|" in text else 3} | keys)
    found = replace(found, **seen or {})
    phase = Phase.ROLLING_BACK if known.status is RecordStatus.ROLLING_BACK else Phase.REPLACING
    last = replace(PollState.create_initial("r-1", 900.0, 3600, phase), at=999.0)
    new = (task for one in found.tasks for task in one.current if "good0" not in task)
    steady = replace(
        node_history.remember_cluster(last, found),
        steady_since=900.0,
        progress_at=900.0,
        targets={} if phase is Phase.ROLLING_BACK else known.targets,
        checked=tuple(new),
    )
    last = replace(last, history=replace(steady, **history or {}), **poll or {})
    return decide(found, last, settings)


def step(decision):
    found = decision.move.step
    return f"{found.kind} {found.address}" if found else decision.poll.rule
