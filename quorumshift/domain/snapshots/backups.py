"""Decides when the daily snapshot is saved, and whether it continues the last one's series.

Daily snapshots are stored as ``daily/<series>/<time>.db``. A *series* is a folder of snapshots
taken from the same cluster, with no reset of its data in between. A series ends when the cluster ID
changes or the Raft log gets shorter, for example after a restore or after the volumes were wiped.
An observe-only guard starts a new series automatically. So does a blue/green service, which shares
these rules.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, field, replace

from quorumshift.domain import reminders
from quorumshift.domain.handover.cluster_analysis import ClusterAnalysis
from quorumshift.domain.identity import Identity, identity_by_leader, why_different_cluster
from quorumshift.domain.reminders import SentAlert
from quorumshift.domain.snapshots.retention import DAILY, DAY_SECONDS, format_snapshot_timestamp

ATTEMPTS_JOURNAL = "backup"
ALERTS_JOURNAL = "noBackup"
"""The names under which both modes store the attempts, and the alerts about them."""
OVERDUE = "The snapshot is overdue. Check the save-snapshot Lambda function's logs and schedule"
POSTPONED = "It has waited for a deployment, and is saved within an hour of that one's end"
"""This text is stored and compared, so keep it. :func:`why_overdue` words it for the user."""
NO_LEADER = "The cluster has no known leader"
DUE_SECONDS = DAY_SECONDS - 1800
"""Slightly less than a day, because the hourly schedule doesn't fire at an exact time."""
_ATTEMPT_SECONDS = 1200
"""The first alert waits for the next hourly attempt, and this long for it to finish."""


@dataclass(frozen=True, slots=True)
class Backup:
    """The last daily snapshot. ``at`` is its start time, and ``of`` identifies the cluster."""

    series: str = ""
    """The snapshot's series (see ``retention``). If empty, the next snapshot begins a new one."""
    at: float = 0.0
    of: Identity = field(default_factory=Identity)
    error: str = ""
    """Why the latest attempt since this snapshot failed."""


def is_due(last: Backup, now: float) -> bool:
    """Whether the cluster has no snapshot of the last day."""
    return not last.series or now - last.at >= DUE_SECONDS


def has_series_ended(last: Backup, analysis: ClusterAnalysis, guarded: Identity) -> bool:
    """Whether the responding cluster isn't the guarded one, or lacks the last snapshot's history.
    The snapshot's member IDs are ignored, because every member may have been replaced since."""
    members = tuple(str(node.raft_id) for node in analysis.observation.voters)
    saved = replace(last.of, members=members)
    return bool(why_different_cluster(analysis, guarded) or why_different_cluster(analysis, saved))


def next_backup(last: Backup, analysis: ClusterAnalysis, guarded: Identity) -> Backup:
    """Return the snapshot to save now, or else the last one with an ``error``."""
    if analysis.observation.restore:  # until it ends, either cluster's data may be discarded
        return replace(last, error=last.error or POSTPONED)
    if why := why_different_cluster(analysis, guarded):
        return replace(last, series="", error=why)
    if (identity := identity_by_leader(analysis)) is None:
        return replace(last, error=NO_LEADER)
    now = analysis.observation.at
    continues_series = last.series and not has_series_ended(last, analysis, guarded)
    return Backup(
        last.series if continues_series else format_snapshot_timestamp(now), now, identity
    )


def file_name(backup: Backup) -> str:
    """Return the snapshot's key in the bucket."""
    return f"{DAILY}/{backup.series}/{format_snapshot_timestamp(backup.at)}.db"


def record_failed_backup(last: Backup, attempted: Backup, error: str) -> Backup:
    """Return what to store if a snapshot couldn't be saved. A series that has ended stays ended."""
    return replace(last, series=last.series if last.series == attempted.series else "", error=error)


def is_overdue(last: Backup, now: float) -> bool:
    """Whether the current cluster should have had a new snapshot by now."""
    return not last.series or now - last.at > DAY_SECONDS


def next_alert(earlier: Sequence[SentAlert], cause: str, now: float) -> SentAlert | None:
    """Return what to store about an overdue snapshot, or ``None`` if no alert is due.

    The first result has ``times=0``. It isn't sent, and only starts the wait for another attempt.
    """
    if not earlier:
        return SentAlert(cause, now + _ATTEMPT_SECONDS, times=0)
    if not reminders.list_due_causes(earlier, [cause], now):
        return None
    return reminders.record_sent(earlier, [cause], now)[0]


def why_overdue(last: Backup) -> str:
    """Return why no snapshot was saved in the last day."""
    if last.error == POSTPONED:
        return "A deployment or a restore delayed it. It will be saved within an hour after that"
    return last.error or OVERDUE


def why_missing(last: Backup, now: float) -> str:
    """Return why the daily snapshot failed, or an empty string. Its age is checked too, because a
    Lambda function that crashes or never runs stores no error."""
    if now - last.at >= DAY_SECONDS + 3600:
        return why_overdue(last)
    return "" if last.error == POSTPONED else last.error
