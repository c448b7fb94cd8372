"""``quorumshift recover``: restores a lost quorum, or replaces a cluster's data with a snapshot.

A Lambda function plans and performs the recovery. Its plan identifies the method that the operator
agrees to: the member to restart, the snapshot to restore, or a new, empty cluster. If the function
has no method, the command prints instructions instead.

================  ==========================================================================
``choice``        checks ``--snapshot``, and explains how to use one from another bucket
``confirmation``  shows the plan, and asks the operator
``manual``        builds the instructions for a restore that this run doesn't perform
``output``        prints the result
================  ==========================================================================

``plan.address`` is the task to restart, or the one whose data is saved before it's overwritten.
"""

import argparse
from collections.abc import Sequence
from dataclasses import replace
from typing import TYPE_CHECKING, Any

from quorumshift.cli.errors import ExitCode, report_exit
from quorumshift.cli.options import add_options
from quorumshift.cli.output import tell
from quorumshift.cli.running import explained
from quorumshift.cli.service import Service
from quorumshift.config.keys import STATIC
from quorumshift.domain.errors import InvalidRequest, ObservationFailed

if TYPE_CHECKING:
    from quorumshift.adapters.aws.functions import RecoverFunction
    from quorumshift.domain.recovery.quorum_recovery import Recovered, RecoveryPlan
    from quorumshift.domain.snapshots.retention import SavedSnapshot

_MAX_LAMBDA_SECONDS = 900


def add_to(command: Any) -> None:
    """Define the command's description and options."""
    command.description = (
        "Recover a cluster that has lost its quorum or its data. The command shows the surviving "
        "nodes, the recovery plan, and the data that you could lose, and you have to confirm "
        "twice. It can restart one surviving voter as a single-node cluster, or restore a snapshot "
        "if no voter survives. The other tasks then join the recovered cluster. If no data "
        "survives, it offers to start an empty cluster (see `raft.bootstrap_port`). On a working "
        "cluster, it lists the recent snapshots, and changes nothing unless you choose one with "
        "--snapshot. If it can't restore a cluster automatically, it prints the server's manual "
        "restore steps."
    )
    command.epilog = (
        "exit codes: 0 the cluster has a quorum, and any confirmed restore succeeded; 1 couldn't "
        "read the cluster's state, the recovered node didn't start, or the restored data has the "
        "wrong checksum; 2 bad usage; 4 nothing was changed (the output explains why); 130 "
        "interrupted."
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
        help="the snapshot to restore, as s3://BUCKET/KEY (default: the latest, and only if no "
        "task has data)",
    )
    command.add_argument(
        "--overwrite",
        action="store_true",
        help="let --snapshot replace the data of a working cluster; required with --confirm",
    )
    command.add_argument(
        "--accept-data-loss",
        action="store_true",
        help="for your own Raft server, give up writes that only a stuck node may have, leave out "
        "a halting command that may have been acknowledged, or replace the data "
        "even if its safety snapshot is incomplete or doesn't restore correctly",
    )
    command.add_argument(
        "--without-lock",
        action="store_true",
        help="recover even if DynamoDB, which holds the lock against a second recovery, is "
        "unreachable; first make sure that no one else is running this command",
    )
    add_options(command)
    command.set_defaults(run=run)


def run(options: argparse.Namespace) -> int:
    """Recover the cluster, and turn any error into a message and an exit code."""
    return explained("recover", options, lambda service: _plan_and_recover(service, options))


def _plan_and_recover(service: Service, options: argparse.Namespace) -> int:
    """Plan the recovery, and carry it out or print instructions. Return the exit code.

    In observe-only mode or with static membership, quorumshift doesn't change the member list, so
    this only prints instructions.
    """
    from quorumshift.adapters.aws.functions import RecoverFunction
    from quorumshift.cli.commands.recover import choice, confirmation, manual, output
    from quorumshift.report.read.snapshots import fetch_snapshots

    if options.overwrite and not options.snapshot:
        raise InvalidRequest(
            f"--overwrite requires --snapshot. Run `{output.build_recover_command(options)}` to "
            "list the snapshots"
        )
    snapshots = fetch_snapshots(service.live) or ()
    is_unlisted = options.snapshot not in ("", *(saved.location for saved in snapshots))
    if is_unlisted and choice.explain_copy(service, options):
        return ExitCode.USAGE
    if service.wiring.settings.observe_only or service.configuration.membership == STATIC:
        if is_unlisted:
            raise choice.build_not_found_error(service, options)
        return manual.show_without_function(service, snapshots, options)
    function = RecoverFunction(
        service.account.client("lambda", _MAX_LAMBDA_SECONDS),
        service.names,
        tell,
        options.snapshot,
        overwrite=confirmation.may_overwrite(options),
        accepts_data_loss=options.accept_data_loss,
        without_lock=options.without_lock,
    )
    result = function.plan()
    if _has_quorum(result.plan) and (reason := service.why_other_release()):
        return report_exit("recover", reason, ExitCode.REFUSED)
    chosen = result.plan.snapshot.location if result.plan.snapshot else ""
    # The function can restore a snapshot that the operator isn't allowed to list.
    was_found = chosen == options.snapshot or result.plan.unfinished or result.plan.needs_choice
    if is_unlisted and not was_found:
        raise choice.build_not_found_error(service, options)
    if not result.plan.confirmation_key:  # an automatic recovery is unnecessary or impossible
        return manual.show_instructions(service, result, snapshots, options)
    if options.snapshot not in ("", chosen):
        raise InvalidRequest(
            "cannot use --snapshot, because a voter still has its data. Omit --snapshot to see "
            "the recovery plan. Once the quorum is back, you can restore any snapshot"
        )
    return _confirm_and_recover(service, function, _add_cautions(result, snapshots), options)


def _has_quorum(plan: RecoveryPlan) -> bool:
    """Whether the plan is for a working cluster, whose stacks can be upgraded first."""
    from quorumshift.domain.recovery.quorum_recovery import RecoveryDecision

    return plan.decision is RecoveryDecision.NOTHING or (plan.overwrites and not plan.unfinished)


def _add_cautions(result: Recovered, snapshots: Sequence[SavedSnapshot]) -> Recovered:
    """Add the reasons why another snapshot may be better to the plan's possible losses."""
    from quorumshift.report.read.snapshots import list_restore_cautions

    plan = result.plan
    if plan.snapshot is None or plan.snapshot not in snapshots or plan.unfinished:
        return result
    costs = (*plan.costs, *list_restore_cautions(plan.snapshot, snapshots))
    return replace(result, plan=replace(plan, costs=costs))


def _confirm_and_recover(
    service: Service, function: RecoverFunction, planned: Recovered, options: argparse.Namespace
) -> int:
    """Confirm the plan, back up the data that it puts at risk, and carry it out."""
    from quorumshift.cli.commands.recover import confirmation, output

    plan = planned.plan
    if plan.overwrites and options.no_snapshot:
        raise InvalidRequest(
            "a working cluster's data is only replaced after a safety snapshot. Omit --no-snapshot"
        )
    if (refusal := confirmation.confirm(service, plan, options)) is not None:
        if options.output == "json":
            output.print_result(options, planned)
        return report_exit("recover", f"nothing was changed: {refusal}", ExitCode.REFUSED)
    saved = _save_snapshot(function, plan) if plan.can_be_saved and not options.no_snapshot else ""
    tell(output.describe_start(plan))
    try:
        result = function.recover(plan.confirmation_key, undo=saved if plan.overwrites else "")
    except ObservationFailed, KeyboardInterrupt:  # a running Lambda function cannot be stopped
        tell(output.describe_interruption(plan, saved, options))
        raise
    output.print_result(options, result)
    if result.failure or result.data_loss:
        return ExitCode.BROKEN
    return ExitCode.OK if result.done else ExitCode.REFUSED


def _save_snapshot(function: RecoverFunction, plan: RecoveryPlan) -> str:
    """Save the data of the task at the plan's address, and return the snapshot's location."""
    kind = "safety snapshot" if plan.overwrites else "snapshot"
    tell(f"Saving a {kind} from {plan.address}...")
    try:
        location = function.save(plan.address, before_restore=plan.overwrites)
    except ObservationFailed:  # print the advice separately, because a long error is truncated
        advice = "" if plan.overwrites else " To recover without one, add --no-snapshot."
        tell(f"Could not save a {kind} from {plan.address}, so nothing was changed.{advice}")
        raise
    tell(f"{kind.capitalize()} saved: {location}")
    return location
