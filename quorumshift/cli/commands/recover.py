"""``quorumshift recover``: restores a lost quorum.

A Lambda function plans and performs the recovery. Its plan identifies the method that the operator
agrees to: the member to restart, the snapshot to restore, or a new, empty cluster. If the function
has no method, the command prints instructions for a manual restore.

``plan.address`` is the task to restart, and is empty if the plan starts a new, empty cluster.
"""

from __future__ import annotations

import argparse
import sys
from collections.abc import Sequence
from dataclasses import replace
from typing import TYPE_CHECKING, Any

from quorumshift.cli.commands.deploy import ask_yes_no
from quorumshift.cli.errors import ExitCode, report_exit
from quorumshift.cli.service import Service, add_options, explained, put, tell
from quorumshift.config.keys import STATIC
from quorumshift.domain.errors import InvalidRequest, ObservationFailed

if TYPE_CHECKING:
    from quorumshift.adapters.aws.functions import RecoverFunction
    from quorumshift.domain.recovery.quorum_recovery import Recovered, RecoveryPlan, SavedSnapshot

EXIT_HAS_QUORUM = 0
"""The exit code if the quorum was restored or was never lost."""
_LAST_RESORT_WARNING = (
    "Restore a snapshot only if the data is lost or corrupt. Data that survives on a node or "
    "volume is newer than any snapshot."
)
_MAX_LAMBDA_SECONDS = 900


def add_to(command: Any) -> None:
    """Define the command's description and options."""
    command.description = (
        "Recover a cluster that has lost its quorum. The command shows the surviving nodes, the "
        "recovery plan, and the data that you could lose. It can restart one surviving voter as a "
        "single-node cluster, or restore a snapshot if no voter survives. The other tasks then "
        "join the recovered cluster. You have to confirm twice, because this can't be undone. If "
        "no data survives, it offers to start an empty cluster (see `raft.bootstrap_port`). It "
        "changes nothing while the cluster might still have a quorum. If it can't restore a "
        "guarded cluster automatically, it prints the snapshot's location and the server's manual "
        "restore steps."
    )
    command.epilog = (
        "exit codes: 0 the quorum was restored or was never lost; 1 couldn't read the cluster's "
        "state, or the recovered node didn't start; 2 bad usage; 4 nothing was changed (the "
        "output explains why); 130 interrupted."
    )
    command.add_argument(
        "--confirm",
        metavar="SERVICE",
        help="skip both confirmation prompts; SERVICE must match service.name in quorumshift.toml",
    )
    command.add_argument(
        "--no-snapshot",
        action="store_true",
        help="restart the surviving voter without saving a snapshot of its data first",
    )
    command.add_argument(
        "--snapshot",
        metavar="LOCATION",
        default="",
        help="the snapshot to restore, as s3://BUCKET/KEY; blue/green needs raft.snapshot_daily",
    )
    add_options(command)
    command.set_defaults(run=run)


def run(options: argparse.Namespace) -> int:
    """Recover the cluster, and turn any error into a message and an exit code."""
    return explained("recover", options, lambda service: _plan_and_recover(service, options))


def _plan_and_recover(service: Service, options: argparse.Namespace) -> int:
    """Plan the recovery, confirm it, back up the surviving voter's data, and carry out the plan.
    Return the exit code.

    In observe-only mode or with static membership, quorumshift doesn't change the member list, so
    this only prints instructions.
    """
    from quorumshift.adapters.aws.functions import RecoverFunction
    from quorumshift.report.backups import list_restore_cautions

    snapshots = service.views.list_snapshots()
    if options.snapshot and options.snapshot not in [saved.location for saved in snapshots or ()]:
        raise InvalidRequest(
            f"--snapshot: {options.snapshot} was not found among this service's snapshots. "
            "With blue/green, this option requires raft.snapshot_daily. "
            "Run `recover` without --snapshot to see whether one is available"
        )
    if service.settings.observe_only:
        return _show_manual_recovery(
            service, _plan_manual_recovery(service), snapshots or (), options
        )
    if service.configuration.membership == STATIC:
        if not snapshots:
            raise InvalidRequest(
                "cannot recover this cluster: no snapshot was found, and quorumshift does not "
                "change the member list when cluster.membership is static. Restart the lost "
                "nodes with their original member IDs, or follow your server's recovery guide"
            )
        return _show_manual_recovery(service, _plan_manual_recovery(service), snapshots, options)
    lambda_client = service.account.client("lambda", _MAX_LAMBDA_SECONDS)
    function = RecoverFunction(lambda_client, service.names, tell, options.snapshot)
    result = function.plan()
    if not result.plan.confirmation_key:  # an automatic recovery is unnecessary or impossible
        return _show_manual_recovery(service, result.plan, snapshots or (), options)
    # If the plan restores a snapshot, its confirmation key is that snapshot's location.
    if options.snapshot not in ("", result.plan.confirmation_key):
        raise InvalidRequest(
            "cannot use --snapshot, because either a voter still has its data or the installed "
            "guard is too old. Omit --snapshot to see the recovery plan"
        )
    chosen = result.plan.snapshot
    if snapshots and chosen and chosen in snapshots:  # add its warnings to the possible losses
        costs = (*result.plan.costs, *list_restore_cautions(chosen, snapshots))
        result = replace(result, plan=replace(result.plan, costs=costs))
    if (refusal := _confirm_recovery(service.names.root, result.plan, options)) is not None:
        if options.output == "json":
            _print_result(options, result)
        return report_exit("recover", f"nothing was changed: {refusal}", ExitCode.REFUSED)
    if result.plan.can_be_saved and not options.no_snapshot:
        _save_snapshot(function, result.plan.address)
    return _perform_recovery(function, result.plan, options)


def _plan_manual_recovery(service: Service) -> RecoveryPlan:
    """Build a plan that only says whether the cluster has a quorum or needs a manual recovery.

    A failed observation doesn't raise, because the operator needs the restore steps even if the
    Lambda functions are down.
    """
    from quorumshift.domain.cluster.health import evaluate_health
    from quorumshift.domain.recovery.quorum_recovery import RecoveryDecision, RecoveryPlan

    try:
        cluster = service.observe_at_once.observe(None).cluster  # not for a specific deployment
    except ObservationFailed as error:
        return RecoveryPlan(RecoveryDecision.BY_HAND, f"Cannot read the cluster's state: {error}.")
    if cluster.unsupported:  # the reasons why quorumshift can't work with this cluster
        return RecoveryPlan(RecoveryDecision.BY_HAND, " ".join(cluster.unsupported))
    if cluster.membership_unknown or not evaluate_health(cluster, service.policy).leader:
        return RecoveryPlan(RecoveryDecision.BY_HAND, "Could not reach a quorum of voters.")
    return RecoveryPlan(RecoveryDecision.NOTHING, "The cluster has a quorum.")


def _show_manual_recovery(
    service: Service,
    plan: RecoveryPlan,
    snapshots: Sequence[SavedSnapshot],
    options: argparse.Namespace,
) -> int:
    """Print a plan that quorumshift won't carry out itself, and return the exit code.

    The output names the requested snapshot, or else the best one. It includes the server's restore
    steps if the operator passed ``--snapshot`` or the cluster needs a manual recovery.
    """
    from quorumshift.cli.backups import build_restore_steps
    from quorumshift.domain.recovery.quorum_recovery import (
        ManualRestore,
        Recovered,
        RecoveryDecision,
    )
    from quorumshift.report.backups import choose_snapshot, list_restore_cautions

    restore = None
    if snapshots:
        best = choose_snapshot(snapshots, daily=bool(service.configuration.raft.snapshot_daily))
        chosen = next((saved for saved in snapshots if saved.location == options.snapshot), best)
        restore = ManualRestore(chosen, list_restore_cautions(chosen, snapshots), steps=())
        if options.snapshot or plan.decision is RecoveryDecision.BY_HAND:
            steps = build_restore_steps(service, chosen)
            restore = ManualRestore(chosen, (*restore.cautions, _LAST_RESORT_WARNING), steps)
    _print_result(options, Recovered(plan, by_hand=restore))
    return EXIT_HAS_QUORUM if plan.decision is RecoveryDecision.NOTHING else ExitCode.REFUSED


def _save_snapshot(function: RecoverFunction, address: str) -> None:
    tell(f"Saving a snapshot from {address}...")
    try:
        tell(f"Snapshot saved: {function.save(address)}")
    except ObservationFailed:  # print the advice separately, because a long error is truncated
        tell(
            f"Could not save a snapshot from {address}, so nothing was changed. To recover "
            "without one, add --no-snapshot."
        )
        raise


def _perform_recovery(
    function: RecoverFunction, plan: RecoveryPlan, options: argparse.Namespace
) -> int:
    """Have the Lambda function carry out the plan, print the result, and return the exit code."""
    duration = "up to 15 minutes" if plan.snapshot else "about a minute"
    target = plan.address or "the service"
    tell(
        f"Rechecking the cluster twice, then restarting {target} as a new cluster. This takes "
        f"{duration}."
    )
    try:
        result = function.recover(plan.confirmation_key)
    except (ObservationFailed, KeyboardInterrupt):  # a running Lambda function cannot be stopped
        tell(
            f"The recovery Lambda function keeps running after this command exits, so {target} may "
            "have started a new cluster or may still do so. Do not stop "
            f"{'that' if plan.address else 'any'} task. Run `quorumshift recover` to check the "
            "current state."
        )
        raise
    _print_result(options, result)
    return EXIT_HAS_QUORUM if result.done else ExitCode.REFUSED


def _confirm_recovery(
    service_name: str, plan: RecoveryPlan, options: argparse.Namespace
) -> str | None:
    """Show the plan and ask for confirmation twice, unless ``--confirm`` was passed. Return
    ``None`` if the recovery is confirmed, or else the reason why it isn't."""
    from quorumshift.report.pages import format_recovery_page

    tell(format_recovery_page(plan))
    if options.confirm is not None:
        if options.confirm != service_name:
            return f"--confirm must match the service name {service_name}, not {options.confirm}"
        return None
    if not (sys.stdin.isatty() and sys.stderr.isatty()):
        return f"cannot ask for confirmation without a terminal; add --confirm {service_name}"
    method = "from the snapshot" if plan.snapshot else "as a single-node cluster"
    target = f"{plan.address} {method}" if plan.address else "a new, empty cluster"
    if not ask_yes_no(f"Start {target}? [y/N] "):
        return "cancelled at the prompt"
    tell("This cannot be undone. Type the service name to continue:")
    if sys.stdin.readline().strip() != service_name:
        return f"the name you typed does not match {service_name}"
    return None


def _print_result(options: argparse.Namespace, result: Recovered) -> None:
    from quorumshift.domain.serialization import to_json

    put(options.output, to_json(result), lambda: _format_result(result))


def _format_result(result: Recovered) -> str:
    """Describe the recovered cluster, or else the plan and any manual restore instructions."""
    from quorumshift.report.backups import format_restore_page
    from quorumshift.report.pages import format_recovery_page

    if result.by_hand:
        return f"{format_recovery_page(result.plan)}\n\n{format_restore_page(result.by_hand)}"
    if not result.done:
        return format_recovery_page(result.plan)
    if not result.plan.address:
        return (
            "A new, empty cluster is running and accepting writes. Do not deploy until "
            "`quorumshift verify` reports that the cluster is healthy."
        )
    return (
        f"{result.plan.address} is now the leader of a single-node cluster that accepts writes. "
        f"The other tasks will join one at a time. {result.next} Run `quorumshift plan` to check "
        "their progress. Do not deploy until `quorumshift verify` reports that the cluster is "
        "healthy."
    )
