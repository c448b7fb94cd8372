"""Formats lists of snapshots, which are sorted newest first, and the steps of a manual restore."""

from collections.abc import Iterator, Sequence

from quorumshift.domain.recovery.quorum_recovery import ManualRestore
from quorumshift.domain.snapshots.occasions import ListedSnapshot, Occasion, get_snapshot_name
from quorumshift.report.wrapping import wrap_with_prefix

_PRECEDES_LOSS = " (data may have been lost after it)"
_OCCASIONS = {
    Occasion.DEPLOYMENT: "before deployment {}",
    Occasion.DAILY: "scheduled",
    Occasion.INSTALL: "after install",
    Occasion.MANUAL: "on request",
    Occasion.FINAL: "before uninstall",
    Occasion.RECOVERY: "before a quorum recovery",
    Occasion.SAFETY: "before a restore (safety snapshot)",
    Occasion.RESTORED: "after a restore",
    Occasion.HALTED: "while halted, so without the writes from the halting command on",
    Occasion.COPY: "copied at this time from elsewhere",
}


def format_snapshot_list(snapshots: Sequence[ListedSnapshot], command: str) -> str:
    """Format the snapshots that the operator can choose from, and how to restore one with
    ``command`` unless that's empty. Each location has its own line, so that it can be copied."""
    if not snapshots:
        return ""
    lines = ["Recent snapshots, newest first (`quorumshift snapshot` lists all):"]
    lines += _format_entries(snapshots)
    return "\n".join((*lines, *_advise_restoring(command)) if command else lines)


def format_all_snapshots(snapshots: Sequence[ListedSnapshot], command: str) -> str:
    """Format the output of ``quorumshift snapshot``, and how to restore one with ``command``. The
    many scheduled snapshots get one line each, and come first so that the others stay on screen."""
    if not snapshots:
        return "No snapshot has been saved yet. To save one now, add --save."
    scheduled = [listed for listed in snapshots if listed.occasion is Occasion.DAILY]
    others = [listed for listed in snapshots if listed.occasion is not Occasion.DAILY]
    sections = []
    if scheduled:
        lines = [
            f"{start}  {listed.snapshot.location}{_PRECEDES_LOSS if listed.precedes_loss else ''}"
            for listed, start in zip(scheduled, _format_times_and_sizes(scheduled), strict=True)
        ]
        sections.append("\n".join(("Scheduled snapshots, newest first:", *lines)))
    if others:
        heading = "Other snapshots" if scheduled else "Snapshots"
        sections.append("\n".join((f"{heading}, newest first:", *_format_entries(others))))
    return "\n".join(("\n\n".join(sections), *_advise_restoring(command)))


def describe_last_test_restore(at: str) -> str:
    """Say when a backup last passed a test restore. ``at`` is empty if none has."""
    if at:
        return f"A backup was last restored successfully in a test at {at}."
    return "No backup has passed a test restore yet, which each deployment runs."


def _format_entries(snapshots: Sequence[ListedSnapshot]) -> Iterator[str]:
    for listed, start in zip(snapshots, _format_times_and_sizes(snapshots), strict=True):
        occasion = _OCCASIONS[listed.occasion].format(get_snapshot_name(listed.snapshot))
        yield f"{start}  {occasion}{_PRECEDES_LOSS if listed.precedes_loss else ''}"
        yield f"    {listed.snapshot.location}"


def _format_times_and_sizes(snapshots: Sequence[ListedSnapshot]) -> list[str]:
    saved = [listed.snapshot for listed in snapshots]
    width = max(len(f"{snapshot.size:,}") for snapshot in saved)
    return [f"  {snapshot.saved_at}  {snapshot.size:>{width},} bytes" for snapshot in saved]


def _advise_restoring(command: str) -> tuple[str, ...]:
    advice = (
        f"If data was lost, choose one from before that, and run `{command} --snapshot s3://…`."
    )
    return "", *wrap_with_prefix("", advice)


def format_restore_page(restore: ManualRestore, *, must_wait: bool = False) -> str:
    """Format the instructions for restoring a snapshot. Commands are never wrapped. ``must_wait``
    means that ``recover`` would refuse to show the steps now."""
    snapshot = restore.snapshot
    lines = [
        f"Snapshot to restore (taken {snapshot.saved_at}, {snapshot.size:,} bytes):",
        f"  {snapshot.location}",
        "Restoring it discards everything written since then.",
    ]
    for caution in restore.cautions:
        lines += wrap_with_prefix("CAUTION: ", caution)
    if not (restore.steps or must_wait):
        lines += wrap_with_prefix(
            "", f"If data was lost, add --snapshot {snapshot.location} to see the restore steps."
        )
    for number, step in enumerate(restore.steps, 1):
        lines += ["", *wrap_with_prefix(f"{number}. ", step.text)]
        lines += [f"     {command}" for command in step.commands]
    return "\n".join(lines)
