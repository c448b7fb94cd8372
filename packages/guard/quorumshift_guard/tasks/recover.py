"""Called by ``quorumshift recover``: recovers a lost quorum, and guards the resulting cluster."""

from dataclasses import replace
from typing import Any

from quorumshift.config.settings import guard_table
from quorumshift.domain.identity import Identity
from quorumshift.domain.recovery.quorum_recovery import RecoveryPlan
from quorumshift.wiring.recovery import RecoveryWiring
from quorumshift_guard.model.actions import Append, Overrule
from quorumshift_guard.model.events import WatchEnded
from quorumshift_guard.model.journals import Journal
from tasks.recover import build_recovery, run_locked, run_recovery
from tasks.wiring import answers_ping, wiring

from .wiring import deployments


@answers_ping
def handler(event: dict[str, Any], context: Any) -> dict[str, Any]:
    """Plan or run a recovery like ``tasks/recover.py``, and prepare the guard for it."""
    recovery = replace(build_recovery(), before_change=_prepare_guard)
    if recovery.overwriter:  # the guard stores a working cluster's identity again until it's marked
        overwriter = replace(recovery.overwriter, before_new_cluster=_forget_cluster_identity)
        recovery = replace(recovery, overwriter=overwriter)
    lock = wiring().job(RecoveryWiring).recovery_lock(guard_table)
    return run_locked(lock, event, context, lambda: run_recovery(recovery, event, context))


def _prepare_guard(plan: RecoveryPlan) -> None:
    """Clear the stored cluster identity so that the guard accepts the recovered cluster, and log
    the operator's override. This comes first, because the function may die once that cluster is
    up."""
    _forget_cluster_identity()
    deployments("operator").executor.execute(Overrule("recover"))
    if plan.overwrites:  # the watch would blame the last deployment for the lost voters
        deployments().apply(WatchEnded())


def _forget_cluster_identity() -> None:
    deployments().executor.execute(Append(Journal.IDENTITY, Identity()))
