"""What ``status`` and ``recover`` say about snapshots. Each list has the newest first."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass

from quorumshift.domain.recovery.quorum_recovery import ManualRestore, SavedSnapshot
from quorumshift.domain.recovery.retention import DAY_SECONDS, last_before_losses, series_of
from quorumshift.report.wrapping import wrap_with_prefix

_MOST_NAMED = 3


@dataclass(frozen=True, slots=True)
class SnapshotStatus:
    """The snapshots in a service's bucket."""

    daily: bool
    """Whether one is saved each day, and not only before a deployment."""
    newest: SavedSnapshot | None
    """``None``: there is none."""
    age_seconds: int | None
    """How old that one is."""
    failure: str
    """Why the daily snapshot is missing; empty: it is not."""
    kept: tuple[SavedSnapshot, ...]
    """Those that do not expire, because the cluster may have lost data after them."""


def status_text(status: SnapshotStatus) -> str:
    """Return the line ``snapshot`` of ``status``."""
    age = "none yet"
    if status.age_seconds is not None:
        age = f"the latest is {_duration(status.age_seconds)} old"
    text = f"{age} (saved {'daily' if status.daily else 'only before deployments'})."
    if status.failure:
        text += f" The daily snapshot FAILED: {status.failure.rstrip('. ')}."
    if status.kept:
        text += (
            f" The snapshot from {status.kept[0].saved_at} will not expire, because data may have "
            "been lost since then."
        )
    if status.newest and (status.failure or status.kept):
        text += " Run `quorumshift recover` for restore instructions."
    return text


def _duration(seconds: int) -> str:
    if seconds >= 2 * DAY_SECONDS:
        return f"{seconds // DAY_SECONDS} days"
    return f"{seconds // 3600} h" if seconds >= 3600 else f"{seconds // 60} min"


def best_of(snapshots: Sequence[SavedSnapshot], *, daily: bool) -> SavedSnapshot:
    """Return the one to restore. Only a daily one is known to be of the guarded cluster."""
    return next(filter(series_of, snapshots if daily else ()), snapshots[0])


def cautions(chosen: SavedSnapshot, snapshots: Sequence[SavedSnapshot]) -> tuple[str, ...]:
    """Say why another snapshot may be better than the chosen one."""
    older = snapshots[snapshots.index(chosen) + 1 :]
    before_losses = [snapshot for snapshot in last_before_losses(snapshots) if snapshot in older]
    sentences = [
        "This snapshot may have been taken after data was lost. The cluster was recreated, or "
        f"its data shrank by more than half, after {_offer(snapshot)}"
        for snapshot in before_losses[:_MOST_NAMED]
    ]
    if more := before_losses[_MOST_NAMED:]:
        sentences.append(
            f"{len(more)} more from before a possible data loss are available. The oldest is "
            f"{_offer(more[-1])}"
        )
    if not series_of(chosen):
        text = "If this snapshot was taken after the data loss, it does not contain the lost data."
        if older:
            text += f" An earlier option is {_offer(best_of(older, daily=True))}"
        sentences.append(text)
    newer = snapshots[: snapshots.index(chosen)]
    sentences += (
        f"A newer option, useful only if it predates the data loss, is {_offer(snapshot)}"
        for snapshot in newer[:_MOST_NAMED]
    )
    if rest := newer[_MOST_NAMED:]:
        sentences.append(
            f"The bucket has {len(rest)} more that are newer. The oldest of those is "
            f"{_offer(rest[-1])}"
        )
    return tuple(sentences)


def _offer(snapshot: SavedSnapshot) -> str:
    return (
        f"the snapshot from {snapshot.saved_at} ({snapshot.size:,} bytes). To use it, add "
        f"--snapshot {snapshot.location}"
    )


def restore_page(restore: ManualRestore) -> str:
    """Render the snapshot and the steps. A command is never folded."""
    snapshot = restore.snapshot
    lines = [
        f"Snapshot to restore (taken {snapshot.saved_at}, {snapshot.size:,} bytes):",
        f"  {snapshot.location}",
        "Restoring it discards everything written since then.",
    ]
    for caution in restore.cautions:
        lines += wrap_with_prefix("CAUTION: ", caution)
    if not restore.steps:
        lines += wrap_with_prefix(
            "", f"If data was lost, add --snapshot {snapshot.location} to see the restore steps."
        )
    for number, step in enumerate(restore.steps, 1):
        lines += ["", *wrap_with_prefix(f"{number}. ", step.text)]
        lines += [f"     {command}" for command in step.commands]
    return "\n".join(lines)
