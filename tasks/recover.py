"""Called by ``quorumshift recover``: plans the recovery of a lost quorum, and carries it out."""

import uuid
from collections.abc import Callable
from dataclasses import replace
from typing import Any

from quorumshift.config.settings import owner_table
from quorumshift.domain.cluster.unfinished_restore import UNINSTALL
from quorumshift.domain.errors import Transient
from quorumshift.domain.recovery.quorum_recovery import (
    Recovered,
    RecoveryDecision,
    RecoveryPlan,
    WriteStop,
)
from quorumshift.domain.serialization import to_json
from quorumshift.domain.snapshots.occasions import RESTORES_JOURNAL, RestoreChoice
from quorumshift.logs import logger
from quorumshift.usecases.recovery.recover import QuorumRecovery
from quorumshift.usecases.recovery.recovery_lock import RecoveryLock
from quorumshift.wiring.recovery import RecoveryWiring
from tasks.wiring import answers_ping, wiring


@answers_ping
def handler(event: dict[str, Any], context: Any) -> dict[str, Any]:
    """Plan the recovery of a lost quorum, or carry it out if the operator has agreed to the plan.

    The event's ``way`` identifies the agreed plan, and nothing changes without it. Its ``snapshot``
    optionally selects the snapshot to restore. With ``overwrite``, that snapshot may replace the
    data of a working cluster, and ``undo`` is the safety snapshot's location. An event with
    ``uninstall`` is for ``QuorumRecovery.stop_writes`` instead.
    """
    lock = wiring().job(RecoveryWiring).recovery_lock(owner_table)
    return run_locked(lock, event, context, lambda: run_recovery(build_recovery(), event, context))


def run_locked(
    lock: RecoveryLock, event: dict[str, Any], context: Any, run: Callable[[], dict[str, Any]]
) -> dict[str, Any]:
    """Call ``run`` unless another recovery is running, and hold the lock if it changes the cluster.

    The event's ``attempt`` identifies the request. If the function crashes, the command sends that
    value as ``release``, so that nobody has to wait for the lock to expire. With ``withoutLock``,
    an unreachable table doesn't prevent the recovery. A plan never needs the table.
    """
    if "release" in event:
        lock.release(str(event["release"]))
        return {}
    makes_changes = bool(event.get("way") or event.get(UNINSTALL))
    # If the connection drops, the SDK repeats the event. That invocation mustn't release our lock.
    attempt = f"{event.get('attempt', '')}/{uuid.uuid4()}"
    seconds_left = context.get_remaining_time_in_millis() / 1000
    try:
        refusal = lock.acquire(attempt, seconds_left) if makes_changes else lock.why_held()
    except Transient as error:
        refusal = f"Cannot tell whether another recovery is running, because {error}."
        logger.warning(refusal)
        if not makes_changes or event.get("withoutLock") is True:
            refusal = ""
        elif UNINSTALL not in event:
            refusal += " Make sure that no one else is running `recover`, then add --without-lock."
    try:
        if not refusal:
            return run()
        if UNINSTALL in event:
            return dict(to_json(WriteStop(is_possible=True, failure=refusal)))
        return dict(to_json(Recovered(RecoveryPlan(RecoveryDecision.WAIT, refusal))))
    finally:
        if makes_changes:  # even after an error, because the write may have succeeded
            lock.release(attempt)


def build_recovery() -> QuorumRecovery:
    """Return the use case, with the journals in which it records restores."""
    app = wiring()
    recovering = app.job(RecoveryWiring)
    if (checks := recovering.recovery.checks) is None:
        return recovering.recovery
    choices = app.storage.journal(RestoreChoice, RESTORES_JOURNAL, most=1)
    checks = replace(checks, choices=choices, completed=recovering.completed_restores)
    return replace(recovering.recovery, checks=checks)


def run_recovery(recovery: QuorumRecovery, event: dict[str, Any], context: Any) -> dict[str, Any]:
    """Apply the event's choices to ``recovery``, and return its plan or result as JSON."""
    recovery = replace(
        recovery,
        snapshot_location=str(event.get("snapshot", "")),
        may_overwrite=event.get("overwrite") is True,
        undo_location=str(event.get("undo", "")),
        accepts_data_loss=event.get("acceptDataLoss") is True,
    )
    agreed_plan = event.get("way")
    seconds_left = context.get_remaining_time_in_millis() / 1000
    if UNINSTALL in event:
        return dict(to_json(recovery.stop_writes(str(event[UNINSTALL]), seconds_left)))
    result = recovery.recover(str(agreed_plan), seconds_left) if agreed_plan else recovery.preview()
    logger.info(result.failure or result.next or result.plan.reason)
    return dict(to_json(result))
