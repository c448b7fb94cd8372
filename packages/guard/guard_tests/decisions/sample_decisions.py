"""Runs the guard's ``decide`` function on sketches of a three-node deployment.

In a sketch such as ``good0 new1 > new1 | good0``, service s0 runs one old and one new task while
ECS deploys ``new1``, and service s1 runs one old task. The time defaults to second 1000. See
``situations`` for the notation and the version names.
"""

from dataclasses import replace

from guard_tests.observations import build_observation
from guard_tests.situations import build_record
from quorumshift.domain.rules import Phase
from quorumshift_guard.decisions import node_history, verdict
from quorumshift_guard.decisions.decision import decide
from quorumshift_guard.model.observation import GuardSettings
from quorumshift_guard.model.poll_state import (
    PollState,
)
from quorumshift_guard.model.record import RecordStatus

NONE_REPLACED = "good0 > new1 | good0 > new1 | good0 > new1"
ONE_REPLACED, ALL_NEW = "good0 > new1 | good0 > new1 | new1", "new1 | new1 | new1"
ONE_TO_ROLL_BACK, ALL_OLD = "good0 | good0 | new1 > good2", "good0 | good0 | good0"
THREE_OLD_ONE_NEW = "good0 good0 good0 new1 > new1"
STATIC = GuardSettings(managed=False, node_seconds=900, bake_seconds=0, roll_back_others=None)
MANAGED, WITH_BAKE = replace(STATIC, managed=True), replace(STATIC, bake_seconds=300)
CRASH_FAULT = verdict.build_fault("VoterCrashed", "it crashed")
RESTORING = {"started_externally": True, "ignores_alarms_and_freeze": True}
"""The fields that mark a record as an external rollback to the good version."""


def three_service_record(targets="new1 new1 new1", **fields):
    return build_record(targets, "good0 good0 good0", **fields)


def rolling_back_record(**fields):
    return three_service_record(
        **{
            "status": RecordStatus.ROLLING_BACK,
            "failed_deployment_ids": ("new1",),
            "target_versions": "new1",
        }
        | fields
    )


def decide_next(text, known=None, settings=STATIC, *, history=None, poll=None, seen=None, **keys):
    """Return the decision for the sketch ``text`` and the record ``known``, at second 1000.

    The cluster has been stable since second 900. The previous poll ran a second ago, and has
    checked the new nodes. ``history``, ``poll`` and ``seen`` override fields of the poll history,
    the previous poll and the observation.
    """
    known = known or (three_service_record() if "|" in text else build_record())
    observed = build_observation(text, known, **{"desired": 1 if "|" in text else 3} | keys)
    observed = replace(observed, **seen or {})
    phase = Phase.ROLLING_BACK if known.status is RecordStatus.ROLLING_BACK else Phase.REPLACING
    last_poll = replace(PollState.create_initial("r-1", 900.0, 3600, phase), at=999.0)
    new_tasks = (
        task for service in observed.tasks for task in service.current if "good0" not in task
    )
    steady = replace(
        node_history.remember_cluster(last_poll, observed),
        steady_since=900.0,
        progress_at=900.0,
        targets={} if phase is Phase.ROLLING_BACK else known.targets,
        checked=tuple(new_tasks),
    )
    last_poll = replace(last_poll, history=replace(steady, **history or {}), **poll or {})
    return decide(observed, last_poll, settings)


def get_step_or_rule(decision):
    """Return the decided step, such as ``release n1``, or else the rule that blocks it."""
    next_step = decision.move.step
    return f"{next_step.kind} {next_step.address}" if next_step else decision.poll.rule
