"""Words the progress and the result of ``recover``."""

import argparse
import shlex
from dataclasses import replace

from quorumshift.cli.options import command_line
from quorumshift.cli.output import put
from quorumshift.domain.recovery.quorum_recovery import Recovered, RecoveryDecision, RecoveryPlan
from quorumshift.report.render.recovery import format_recovery_page
from quorumshift.report.render.snapshots import format_restore_page, format_snapshot_list

_VERIFY_FIRST = "Do not deploy until `quorumshift verify` reports that the cluster is healthy."
_RESTART_CLIENTS = (
    "Restart your clients, because their caches, and any watches, locks and logins, belong to the "
    "previous cluster."
)


def build_restore_command(location: str, options: argparse.Namespace) -> str:
    """Build the command that restores a snapshot over this service's data. It never has
    ``--confirm``, because this run's confirmation was for something else."""
    words = ["--snapshot", location, "--overwrite"]
    return f"{build_recover_command(options)} {shlex.join(words)}"


def build_recover_command(options: argparse.Namespace) -> str:
    """Build the command that runs ``recover`` for the same service."""
    return command_line("recover", options, with_file=True)


def describe_start(plan: RecoveryPlan) -> str:
    """Say what the Lambda function is about to do, and how long that takes."""
    if plan.overwrites:
        action = "Finishing the restore" if plan.unfinished else "Checking and restoring it"
        return f"{action}. This takes up to 15 minutes, depending on the snapshot's size."
    duration = "up to 15 minutes" if plan.snapshot else "about a minute"
    return (
        f"Rechecking the cluster twice, then restarting {plan.address or 'the service'} as a new "
        f"cluster. This takes {duration}."
    )


def describe_interruption(plan: RecoveryPlan, saved: str, options: argparse.Namespace) -> str:
    """Say what to do if the Lambda function's result doesn't arrive. ``saved`` is the location of
    the snapshot that this run has saved, if any."""
    check = f"Run `{build_recover_command(options)}` to check the current state"
    if not plan.overwrites:
        return (
            "The recovery Lambda function keeps running after this command exits, so "
            f"{plan.address or 'the service'} may have started a new cluster or may still do so. "
            f"Do not stop {'that' if plan.address else 'any'} task. {check}."
        )
    fence = plan.unfinished.fence if plan.unfinished else None
    return (
        "The restore runs in a Lambda function, and may continue after this command exits. Stop a "
        f"task only if quorumshift names it. {check} and the next step. To undo a restore that "
        "has finished:\n"
        f"  {build_restore_command(fence.undo if fence else saved, options)}"
    )


def print_result(options: argparse.Namespace, result: Recovered) -> None:
    """Print the result as text or JSON."""
    put(options.output, result, lambda: _format_result(result, options))


def _format_result(result: Recovered, options: argparse.Namespace) -> str:
    if result.failure:
        paragraphs = [
            f"The restore FAILED, and the cluster has its previous data. {result.failure}",
            f"The other tasks will join again one at a time. {_VERIFY_FIRST}",
        ]
    elif result.done:
        paragraphs = [
            _describe_recovered_cluster(result),
            "\n  ".join((kept.text, *kept.commands)) if (kept := result.kept_out) else "",
            _RESTART_CLIENTS,
            _describe_undo(result, options),
        ]
    else:
        # The Lambda function that words the reason doesn't know this run's options.
        command = build_recover_command(options)
        reason = result.plan.reason.replace("`quorumshift recover", f"`{command}")
        page = format_recovery_page(replace(result.plan, reason=reason))
        paragraphs = [page, _format_choices(result, options)]
    first, *others = paragraphs
    problems = (result.data_loss, result.rejects_writes, result.caution)
    return "\n\n".join(filter(None, (first, *problems, *others)))


def _describe_recovered_cluster(result: Recovered) -> str:
    plan = result.plan
    if not plan.address:
        return f"A new, empty cluster is running and accepting writes. {_VERIFY_FIRST}"
    restored = f"Restored {plan.snapshot.location}. " if plan.snapshot else ""
    writes = "" if result.rejects_writes or result.caution else " that accepts writes"
    # A full database may need a deployment that raises its quota.
    verify_first = "" if result.rejects_writes else f" {_VERIFY_FIRST}"
    return (
        f"{restored}{plan.address} is now the leader of a single-node cluster{writes}. The other "
        "tasks will join one at a time. Run `quorumshift plan` to check their progress."
        f"{verify_first}"
    )


def _describe_undo(result: Recovered, options: argparse.Namespace) -> str:
    if result.undo is None:
        return ""
    return (
        "To undo the restore, run the command below. It restores the safety snapshot, and discards "
        "the writes that the restored cluster has accepted.\n"
        f"  {build_restore_command(result.undo.location, options)}"
    )


def _format_choices(result: Recovered, options: argparse.Namespace) -> str:
    """Format the steps that restore one snapshot, or else the list to choose from."""
    plan, restore = result.plan, result.by_hand
    must_wait = plan.decision is RecoveryDecision.WAIT and not plan.needs_choice
    if must_wait and not plan.all_lost:
        return ""  # the nodes may have the data, and the plan says what to do
    if restore and (restore.steps or plan.decision is not RecoveryDecision.NOTHING):
        return format_restore_page(restore, must_wait=must_wait)
    command = "" if must_wait else build_recover_command(options)
    return format_snapshot_list(result.snapshots, command)
