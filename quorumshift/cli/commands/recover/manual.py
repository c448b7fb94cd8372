"""Prints a plan that this run won't carry out, with the snapshots and how to restore one."""

import argparse
from collections.abc import Sequence
from dataclasses import replace

from quorumshift.cli.backups import build_restore_steps
from quorumshift.cli.commands.recover.output import build_restore_command, print_result
from quorumshift.cli.errors import ExitCode
from quorumshift.cli.service import Service
from quorumshift.domain.cluster.health import evaluate_health
from quorumshift.domain.errors import InvalidRequest, ObservationFailed
from quorumshift.domain.recovery.quorum_recovery import (
    ManualRestore,
    ManualStep,
    Recovered,
    RecoveryDecision,
    RecoveryPlan,
)
from quorumshift.domain.snapshots.occasions import list_recent_snapshots
from quorumshift.domain.snapshots.retention import SavedSnapshot
from quorumshift.report.read.snapshots import choose_snapshot, list_restore_cautions

_LAST_RESORT_WARNING = (
    "Restore a snapshot only if the data is lost or corrupt. Data that survives on a node or "
    "volume is newer than any snapshot."
)


def show_without_function(
    service: Service, snapshots: Sequence[SavedSnapshot], options: argparse.Namespace
) -> int:
    """Print instructions for a guard that has no recovery function, and return the exit code."""
    if not (snapshots or service.wiring.settings.observe_only):
        raise InvalidRequest(
            "cannot recover this cluster: no snapshot was found, and quorumshift does not "
            "change the member list when cluster.membership is static. Restart the lost "
            "nodes with their original member IDs, or follow your server's recovery guide"
        )
    return show_instructions(service, Recovered(_check_quorum(service)), snapshots, options)


def _check_quorum(service: Service) -> RecoveryPlan:
    """Build a plan that only says whether the cluster has a quorum or needs a manual recovery.

    A failed observation doesn't raise, because the operator needs the restore steps even if the
    Lambda functions are down.
    """
    try:
        cluster = service.live.observe_at_once.observe(deployment=None).cluster
    except ObservationFailed as error:
        return RecoveryPlan(RecoveryDecision.BY_HAND, f"Cannot read the cluster's state: {error}.")
    if cluster.unsupported:  # the reasons why quorumshift can't work with this cluster
        return RecoveryPlan(RecoveryDecision.BY_HAND, " ".join(cluster.unsupported))
    if cluster.membership_unknown or not evaluate_health(cluster, service.wiring.policy).leader:
        return RecoveryPlan(RecoveryDecision.BY_HAND, "Could not reach a quorum of voters.")
    return RecoveryPlan(RecoveryDecision.NOTHING, "The cluster has a quorum.")


def _may_be_another_cluster(service: Service, plan: RecoveryPlan) -> bool:
    """Whether the recovery function found a quorum that may be a new, empty cluster's. Some servers
    form one after a total loss, and only the guard knows which cluster it was protecting."""
    settings = service.wiring.settings
    is_guarded = not (service.configuration.is_blue_green or settings.observe_only)
    has_quorum = plan.decision is RecoveryDecision.NOTHING and not plan.can_overwrite
    return is_guarded and settings.manages_members and has_quorum


def show_instructions(
    service: Service,
    result: Recovered,
    snapshots: Sequence[SavedSnapshot],
    options: argparse.Namespace,
) -> int:
    """Print the plan with the requested snapshot or a choice of them, and return the exit code."""
    if snapshots and _may_be_another_cluster(service, result.plan):
        result = replace(result, plan=_check_quorum(service))
    plan = result.plan
    # A plan that waits has its own advice, which restore steps would contradict.
    is_waiting = plan.decision is RecoveryDecision.WAIT and (plan.unfinished or options.snapshot)
    if plan.needs_choice:
        result = replace(result, snapshots=list_recent_snapshots(snapshots))
    elif not is_waiting:
        result = replace(
            result,
            by_hand=_build_manual_restore(service, plan, snapshots, options),
            snapshots=() if options.snapshot else list_recent_snapshots(snapshots),
        )
    print_result(options, result)
    # With --overwrite, exit code 0 must mean that the snapshot was restored.
    is_success = plan.decision is RecoveryDecision.NOTHING and not options.overwrite
    return ExitCode.OK if is_success else ExitCode.REFUSED


def _build_manual_restore(
    service: Service,
    plan: RecoveryPlan,
    snapshots: Sequence[SavedSnapshot],
    options: argparse.Namespace,
) -> ManualRestore | None:
    """Describe the requested snapshot, or else the best one, if there is any.

    The result has steps if the operator passed ``--snapshot`` or the cluster needs a manual
    recovery.
    """
    best = choose_snapshot(snapshots, daily=bool(service.configuration.raft.daily_snapshot_days))
    chosen = next((saved for saved in snapshots if saved.location == options.snapshot), best)
    if chosen is None:
        return None
    cautions = list_restore_cautions(chosen, snapshots)
    if not options.snapshot and plan.decision is not RecoveryDecision.BY_HAND:
        return ManualRestore(chosen, cautions, steps=())
    if plan.can_overwrite:
        overwrite = ManualStep(
            "Nothing was changed. To replace the working cluster's data, add --overwrite.",
            (build_restore_command(chosen.location, options),),
        )
        return ManualRestore(chosen, cautions, (overwrite,))
    steps = build_restore_steps(service, chosen)
    return ManualRestore(chosen, (*cautions, _LAST_RESORT_WARNING), steps)
