"""``quorumshift recover``: restores a lost quorum."""

from __future__ import annotations

import argparse
import sys
from collections.abc import Sequence
from dataclasses import replace
from typing import TYPE_CHECKING, Any

from quorumshift.cli.commands.deploy import confirmed
from quorumshift.cli.errors import ExitCode, report_exit
from quorumshift.cli.service import Service, add_options, explained, put, tell
from quorumshift.config.keys import STATIC
from quorumshift.domain.errors import InvalidRequest, ObservationFailed

if TYPE_CHECKING:
    from quorumshift.adapters.aws.functions import RecoverFunction
    from quorumshift.domain.recovery.quorum_recovery import Recovered, RecoveryPlan, SavedSnapshot

DONE = 0
"""The exit code if the cluster has a quorum, restored or not. Others: ``ExitCode``."""
_LAST_RESORT = (
    "Restore a snapshot only if the data is lost or corrupt. Data that survives on a node or "
    "volume is newer than any snapshot."
)
_LONGEST_SECONDS = 900
"""The longest that a Lambda function may run."""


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
    """Recover; return the exit code."""
    return explained("recover", options, lambda service: _run(service, options))


def _run(service: Service, options: argparse.Namespace) -> int:
    from quorumshift.adapters.aws.functions import RecoverFunction
    from quorumshift.report.backups import cautions

    snapshots = service.views.snapshots()
    if options.snapshot and options.snapshot not in [saved.location for saved in snapshots or ()]:
        raise InvalidRequest(
            f"--snapshot: {options.snapshot} was not found among this service's snapshots. "
            "With blue/green, this option requires raft.snapshot_daily. "
            "Run `recover` without --snapshot to see whether one is available"
        )
    if service.settings.observe_only:
        return _leave_to_operator(service, _observed_plan(service), snapshots or (), options)
    if service.configuration.membership == STATIC:
        if not snapshots:
            raise InvalidRequest(
                "cannot recover this cluster: no snapshot was found, and quorumshift does not "
                "change the member list when cluster.membership is static. Restart the lost "
                "nodes with their original member IDs, or follow your server's recovery guide"
            )
        return _leave_to_operator(service, _observed_plan(service), snapshots, options)
    lambdas = service.account.client("lambda", _LONGEST_SECONDS)
    function = RecoverFunction(lambdas, service.names, tell, options.snapshot)
    found = function.plan()
    if not found.plan.way:
        return _leave_to_operator(service, found.plan, snapshots or (), options)
    if options.snapshot not in ("", found.plan.way):
        raise InvalidRequest(
            "cannot use --snapshot, because either a voter still has its data or the installed "
            "guard is too old. Omit --snapshot to see the recovery plan"
        )
    if snapshots and (chosen := found.plan.snapshot) and chosen in snapshots:
        costs = (*found.plan.costs, *cautions(chosen, snapshots))
        found = replace(found, plan=replace(found.plan, costs=costs))
    if (refused := _asked(service.names.root, found.plan, options)) is not None:
        if options.output == "json":
            _show(options, found)
        return report_exit("recover", f"nothing was changed: {refused}", ExitCode.REFUSED)
    if found.plan.can_be_saved and not options.no_snapshot:
        _save(function, found.plan.address)
    return _recover(function, found.plan, options)


def _observed_plan(service: Service) -> RecoveryPlan:
    """Say whether the guarded cluster has a quorum. The steps must show without the functions."""
    from quorumshift.domain.cluster.health import health_of
    from quorumshift.domain.recovery.quorum_recovery import RecoveryDecision, RecoveryPlan

    try:
        cluster = service.observe_at_once.look(None).cluster
    except ObservationFailed as error:
        return RecoveryPlan(RecoveryDecision.BY_HAND, f"Cannot read the cluster's state: {error}.")
    if cluster.unsupported:
        return RecoveryPlan(RecoveryDecision.BY_HAND, " ".join(cluster.unsupported))
    if cluster.membership_unknown or not health_of(cluster, service.policy).leader:
        return RecoveryPlan(RecoveryDecision.BY_HAND, "Could not reach a quorum of voters.")
    return RecoveryPlan(RecoveryDecision.NOTHING, "The cluster has a quorum.")


def _leave_to_operator(
    service: Service,
    plan: RecoveryPlan,
    snapshots: Sequence[SavedSnapshot],
    options: argparse.Namespace,
) -> int:
    """Show a plan that no function carries out, with the snapshot and the server's own steps."""
    from quorumshift.cli.backups import restore_steps
    from quorumshift.domain.recovery.quorum_recovery import (
        ManualRestore,
        Recovered,
        RecoveryDecision,
    )
    from quorumshift.report.backups import best_of, cautions

    restore = None
    if snapshots:
        best = best_of(snapshots, daily=bool(service.configuration.raft.snapshot_daily))
        chosen = next((saved for saved in snapshots if saved.location == options.snapshot), best)
        restore = ManualRestore(chosen, cautions(chosen, snapshots), ())
        if options.snapshot or plan.decision is RecoveryDecision.BY_HAND:
            steps = restore_steps(service, chosen)
            restore = ManualRestore(chosen, (*restore.cautions, _LAST_RESORT), steps)
    _show(options, Recovered(plan, by_hand=restore))
    return DONE if plan.decision is RecoveryDecision.NOTHING else ExitCode.REFUSED


def _save(function: RecoverFunction, address: str) -> None:
    tell(f"Saving a snapshot from {address}...")
    try:
        tell(f"Snapshot saved: {function.save(address)}")
    except ObservationFailed:  # a line of its own: a long error is cut off
        tell(
            f"Could not save a snapshot from {address}, so nothing was changed. To recover "
            "without one, add --no-snapshot."
        )
        raise


def _recover(function: RecoverFunction, plan: RecoveryPlan, options: argparse.Namespace) -> int:
    long = "up to 15 minutes" if plan.snapshot else "about a minute"
    who = plan.address or "the service"
    tell(
        f"Rechecking the cluster twice, then restarting {who} as a new cluster. This takes {long}."
    )
    try:
        found = function.recover(plan.way)
    except (ObservationFailed, KeyboardInterrupt):  # a running Lambda function cannot be stopped
        tell(
            f"The recovery Lambda function keeps running after this command exits, so {who} may "
            "have started a new cluster or may still do so. Do not stop "
            f"{'that' if plan.address else 'any'} task. Run `quorumshift recover` to check the "
            "current state."
        )
        raise
    _show(options, found)
    return DONE if found.done else ExitCode.REFUSED


def _asked(name: str, plan: RecoveryPlan, options: argparse.Namespace) -> str | None:
    """Show the plan and ask twice. Returns why nothing may be done, or ``None`` if it was
    confirmed."""
    from quorumshift.report.pages import recovery_page

    tell(recovery_page(plan))
    if options.confirm is not None:
        return (
            None
            if options.confirm == name
            else f"--confirm must match the service name {name}, not {options.confirm}"
        )
    if not (sys.stdin.isatty() and sys.stderr.isatty()):
        return f"cannot ask for confirmation without a terminal; add --confirm {name}"
    how = "from the snapshot" if plan.snapshot else "as a single-node cluster"
    what = f"{plan.address} {how}" if plan.address else "a new, empty cluster"
    if not confirmed(f"Start {what}? [y/N] "):
        return "cancelled at the prompt"
    tell("This cannot be undone. Type the service name to continue:")
    return (
        None
        if sys.stdin.readline().strip() == name
        else f"the name you typed does not match {name}"
    )


def _show(options: argparse.Namespace, found: Recovered) -> None:
    from quorumshift.domain.serialization import to_json

    put(options.output, to_json(found), lambda: _page(found))


def _page(found: Recovered) -> str:
    from quorumshift.report.backups import restore_page
    from quorumshift.report.pages import recovery_page

    if found.by_hand:
        return f"{recovery_page(found.plan)}\n\n{restore_page(found.by_hand)}"
    if not found.done:
        return recovery_page(found.plan)
    if not found.plan.address:
        return (
            "A new, empty cluster is running and accepting writes. Do not deploy until "
            "`quorumshift verify` reports that the cluster is healthy."
        )
    return (
        f"{found.plan.address} is now the leader of a single-node cluster that accepts writes. "
        f"The other tasks will join one at a time. {found.next} Run `quorumshift plan` to check "
        "their progress. Do not deploy until `quorumshift verify` reports that the cluster is "
        "healthy."
    )
