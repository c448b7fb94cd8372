"""Describes snapshots for ``status``, ``snapshot`` and ``recover``. Lists of snapshots are sorted
newest first."""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from itertools import takewhile

from quorumshift.domain.recovery.quorum_recovery import ManualRestore
from quorumshift.domain.snapshots.occasions import (
    ListedSnapshot,
    Occasion,
    find_occasion,
    get_snapshot_name,
    list_default_candidates,
    list_since_last_restore,
)
from quorumshift.domain.snapshots.retention import (
    DAY_SECONDS,
    SavedSnapshot,
    find_last_before_losses,
    parse_series,
)
from quorumshift.report.wrapping import wrap_with_prefix

_MAX_LISTED_SNAPSHOTS = 3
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
    Occasion.COPY: "copied at this time from elsewhere",
}


@dataclass(frozen=True, slots=True)
class SnapshotStatus:
    """The snapshots in a service's bucket."""

    daily: bool
    """Whether snapshots are saved on a schedule, and not only before a deployment."""
    newest: SavedSnapshot | None
    """The newest snapshot, if there is one."""
    age_seconds: int | None
    """The age of the newest snapshot."""
    failure: str
    """Why the scheduled snapshot failed, or empty if it didn't."""
    kept: tuple[SavedSnapshot, ...]
    """The snapshots that don't expire, because the cluster may have lost data after them."""
    interval_seconds: int = 0
    """How often a scheduled snapshot is saved if the data changes."""


def format_snapshot_status(status: SnapshotStatus) -> str:
    """Format the ``snapshot`` line of ``quorumshift status``."""
    age = "none yet"
    if status.age_seconds is not None:
        age = f"the latest is {_format_age(status.age_seconds)} old"
    every = f"every {_format_age(status.interval_seconds)} if the data changes"
    when = every if status.daily else "only before deployments"
    text = f"{age} (saved {when})."
    if status.failure:
        text += f" The scheduled snapshot FAILED: {status.failure.rstrip('. ')}."
    if status.kept:
        text += (
            f" The snapshot from {status.kept[0].saved_at} will not expire, because data may have "
            "been lost since then."
        )
    if status.newest and (status.failure or status.kept):
        text += " Run `quorumshift snapshot` to list the snapshots."
    return text


def _format_age(seconds: int) -> str:
    if seconds >= 2 * DAY_SECONDS:
        return f"{seconds // DAY_SECONDS} days"
    return f"{seconds // 3600} h" if seconds >= 3600 else f"{seconds // 60} min"


def choose_snapshot(snapshots: Sequence[SavedSnapshot], *, daily: bool) -> SavedSnapshot | None:
    """Choose the snapshot to restore by default, which is the newest that may be a default.

    With ``daily``, prefer the newest scheduled snapshot (only those have a series), because no
    other kind is known to come from the guarded cluster. Never go back past a restore.
    """
    snapshots = list_since_last_restore(snapshots)
    newest = next(iter(list_default_candidates(snapshots)), None)
    return next(filter(parse_series, snapshots), newest) if daily else newest


def list_restore_cautions(
    chosen: SavedSnapshot, snapshots: Sequence[SavedSnapshot]
) -> tuple[str, ...]:
    """List the reasons why an older or newer snapshot may be better to restore than ``chosen``."""
    return (
        *_name_newer_safety_snapshot(chosen, snapshots),
        *_compare_with_history(chosen, list_default_candidates(snapshots)),
    )


def _name_newer_safety_snapshot(
    chosen: SavedSnapshot, snapshots: Sequence[SavedSnapshot]
) -> tuple[str, ...]:
    """Name the latest safety snapshot if it's newer, because it may have the only copy of the
    writes since ``chosen``."""
    newer = takewhile(lambda snapshot: snapshot != chosen, snapshots)
    safety = next((one for one in newer if find_occasion(one) is Occasion.SAFETY), None)
    if safety is None:
        return ()
    return (f"The newer data from just before a restore is in {_describe_alternative(safety)}",)


def _compare_with_history(
    chosen: SavedSnapshot, snapshots: Sequence[SavedSnapshot]
) -> tuple[str, ...]:
    if chosen not in snapshots:  # a copy or a safety snapshot isn't part of the cluster's history
        return ()
    older = snapshots[snapshots.index(chosen) + 1 :]
    before_losses = [
        snapshot for snapshot in find_last_before_losses(snapshots) if snapshot in older
    ]
    sentences = [
        "This snapshot may have been taken after data was lost. The cluster was recreated, or "
        f"its data shrank by more than half, after {_describe_alternative(snapshot)}"
        for snapshot in before_losses[:_MAX_LISTED_SNAPSHOTS]
    ]
    if unlisted_older := before_losses[_MAX_LISTED_SNAPSHOTS:]:
        sentences.append(
            f"{len(unlisted_older)} more from before a possible data loss are available. "
            f"The oldest is {_describe_alternative(unlisted_older[-1])}"
        )
    if not parse_series(chosen):  # only a series shows whether a snapshot followed a data loss
        text = "If this snapshot was taken after the data loss, it does not contain the lost data."
        if earlier := choose_snapshot(older, daily=True):
            text += f" An earlier option is {_describe_alternative(earlier)}"
        sentences.append(text)
    newer = snapshots[: snapshots.index(chosen)]
    sentences += (
        "A newer option, useful only if it predates the data loss, is "
        f"{_describe_alternative(snapshot)}"
        for snapshot in newer[:_MAX_LISTED_SNAPSHOTS]
    )
    if unlisted_newer := newer[_MAX_LISTED_SNAPSHOTS:]:
        sentences.append(
            f"The bucket has {len(unlisted_newer)} more that are newer. The oldest of those is "
            f"{_describe_alternative(unlisted_newer[-1])}"
        )
    return tuple(sentences)


def _describe_alternative(snapshot: SavedSnapshot) -> str:
    return (
        f"the snapshot from {snapshot.saved_at} ({snapshot.size:,} bytes). To use it, add "
        f"--snapshot {snapshot.location}"
    )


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
