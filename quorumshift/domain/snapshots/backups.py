"""Decides when a scheduled snapshot is saved, and whether it continues the last one's series.

A schedule asks every minute. A snapshot is due when its interval has passed, when a new series
begins, and as soon as the cluster can't survive another failure. If the Raft log hasn't grown since
the last one, it's skipped for up to a day.

Scheduled snapshots are stored as ``daily/<series>/<time>.db``. A *series* is a folder of snapshots
taken from the same cluster, with no reset of its data in between. A series ends when the cluster ID
changes or the Raft log gets shorter, for example after a restore or after the volumes were wiped.
An observe-only guard starts a new series automatically. So does a blue/green service, which shares
these rules.
"""

from collections.abc import Sequence
from dataclasses import dataclass, field, replace

from quorumshift.domain import reminders
from quorumshift.domain.handover.cluster_analysis import ClusterAnalysis
from quorumshift.domain.identity import Identity, identity_by_leader, why_different_cluster
from quorumshift.domain.reminders import SentAlert
from quorumshift.domain.snapshots.retention import (
    DAILY,
    DAY_SECONDS,
    HOUR_SECONDS,
    format_snapshot_timestamp,
)

ATTEMPTS_JOURNAL = "backup"
ALERTS_JOURNAL = "noBackup"
"""The names under which both modes store the attempts, and the alerts about them."""
OVERDUE = "The snapshot is overdue. Check the save-snapshot Lambda function's logs and schedule"
POSTPONED = "It has waited for a deployment, and is saved within an hour of that one's end"
"""This text is stored and compared, so keep it. :func:`why_overdue` words it for the user."""
NO_LEADER = "The cluster has no known leader"
MIN_INTERVAL_SECONDS = 300
_BYTES_PER_MINUTE = 10_000_000
"""The average rate at which snapshots may be copied. benchmarks/README.md has the cost."""
_JITTER_SECONDS = 30
"""The schedule doesn't fire at an exact time, so a snapshot may be this much early."""
_ATTEMPT_SECONDS = 900
"""The longest that a Lambda function can run."""
_BACKOFF_FACTOR = 5
"""Failing attempts load the leader for at most a fifth of the time."""
_ALERT_DELAY_SECONDS = 1200
"""How long an overdue snapshot is retried before the first alert."""


@dataclass(frozen=True, slots=True)
class Backup:
    """The last scheduled snapshot. ``at`` is its start time, and ``of`` identifies the cluster."""

    series: str = ""
    """The snapshot's series (see ``retention``). If empty, the next snapshot begins a new one."""
    at: float = 0.0
    of: Identity = field(default_factory=Identity)
    error: str = ""
    """Why the latest attempt since this snapshot failed."""
    size: int = 0
    """The snapshot's size in bytes."""
    current_at: float = 0.0
    """When the snapshot was last known to have all of the cluster's data. It's 0 in the record of a
    schedule that saves only once a day."""
    retry_at: float = 0.0
    """No attempt starts before this time, because one is running or has just failed."""
    was_fragile: bool = False
    """Whether it was saved while the cluster couldn't survive a failure, and that may last."""
    is_daily: bool = False
    """Whether more frequent snapshots could fill the server's disk."""
    may_retry_early: bool = False
    """Whether ``retry_at`` is only the pause after a failed routine snapshot, which an urgent one
    doesn't wait for. Losing the leader both fails a transfer and makes the next one urgent."""


def compute_interval(size: int, *, is_daily: bool = False) -> int:
    """Return the seconds between the snapshots of a database with this many bytes."""
    if is_daily:
        return DAY_SECONDS
    return min(max(60 * round(size / _BYTES_PER_MINUTE), MIN_INTERVAL_SECONDS), HOUR_SECONDS)


def update_record(last: Backup, analysis: ClusterAnalysis, guarded: Identity) -> Backup:
    """End the series if the cluster was emptied or restored, which can't be detected once its log
    has grown again. Also note that a fragile cluster has recovered, unless it may be flapping."""
    if _has_series_ended(last, analysis, guarded):
        last = replace(last, series="")
    if not _is_fragile(analysis) and analysis.observation.at - last.at >= MIN_INTERVAL_SECONDS:
        last = replace(last, was_fragile=False)
    return last


def _has_series_ended(last: Backup, analysis: ClusterAnalysis, guarded: Identity) -> bool:
    """Whether the responding cluster isn't the guarded one, or lacks the last snapshot's history.
    The snapshot's member IDs are ignored, because every member may have been replaced since."""
    members = tuple(str(node.raft_id) for node in analysis.observation.voters)
    saved = replace(last.of, members=members)
    return bool(why_different_cluster(analysis, guarded) or why_different_cluster(analysis, saved))


def _is_fragile(analysis: ClusterAnalysis) -> bool:
    return analysis.health.tolerance(len(analysis.observation.voters)) <= 0


def is_due(last: Backup, now: float) -> bool:
    """Whether the interval has passed, or the current cluster has no snapshot."""
    interval = compute_interval(last.size, is_daily=last.is_daily)
    return not last.series or now - last.current_at >= interval - _JITTER_SECONDS


def has_become_fragile(last: Backup, analysis: ClusterAnalysis) -> bool:
    """Whether the cluster can't survive another failure, and hasn't been saved in that state."""
    return _is_fragile(analysis) and not last.was_fragile


def next_backup(last: Backup, analysis: ClusterAnalysis, guarded: Identity, now: float) -> Backup:
    """Return the snapshot to save now, or else the last one with an ``error``. ``now`` must not be
    later than the observation, so that the snapshot never seems to follow a restore that it
    precedes."""
    if analysis.observation.restore:  # until it ends, either cluster's data may be discarded
        return replace(last, error=last.error or POSTPONED)
    if why := why_different_cluster(analysis, guarded):
        return replace(last, error=why)
    if (identity := identity_by_leader(analysis)) is None:
        return replace(last, error=NO_LEADER)
    series = last.series or format_snapshot_timestamp(now)
    planned = Backup(series, now, identity, current_at=now, was_fragile=_is_fragile(analysis))
    return replace(planned, is_daily=last.is_daily)


def is_redundant(planned: Backup, last: Backup) -> bool:
    """Whether the last snapshot has the same data, and is less than a day old. A server that
    doesn't report its log position may always have changed."""
    is_unchanged = planned.series == last.series and planned.of.log == last.of.log
    return is_unchanged and any(last.of.log) and planned.at - last.at < DAY_SECONDS


def record_skipped_backup(last: Backup, planned: Backup) -> Backup:
    """Return what to store if the planned snapshot is redundant."""
    return replace(last, error="", current_at=planned.at, was_fragile=planned.was_fragile)


def record_started_backup(last: Backup, planned: Backup) -> Backup:
    """Return what to store before the transfer, so that the next invocations don't repeat it."""
    return replace(last, retry_at=planned.at + _ATTEMPT_SECONDS, may_retry_early=False)


def record_failed_backup(last: Backup, planned: Backup, error: str, now: float) -> Backup:
    """Return what to store if the planned snapshot couldn't be saved."""
    backoff = min(_BACKOFF_FACTOR * (now - planned.at), HOUR_SECONDS)
    return replace(
        last, error=error, retry_at=planned.at + backoff, may_retry_early=not planned.was_fragile
    )


def file_name(backup: Backup) -> str:
    """Return the snapshot's key in the bucket."""
    return f"{DAILY}/{backup.series}/{format_snapshot_timestamp(backup.at)}.db"


def is_overdue(last: Backup, now: float) -> bool:
    """Whether the current cluster should have had a new snapshot by now."""
    return not last.series or _is_late(last, now)


def _is_late(last: Backup, now: float) -> bool:
    interval = compute_interval(last.size, is_daily=last.is_daily or not last.current_at)
    return now - max(last.at, last.current_at) > interval + _ATTEMPT_SECONDS


def next_alert(earlier: Sequence[SentAlert], cause: str, now: float) -> SentAlert | None:
    """Return what to store about an overdue snapshot, or ``None`` if no alert is due.

    The first result has ``times=0``. It isn't sent, and only starts the wait for more attempts.
    """
    if not earlier:
        return SentAlert(cause, now + _ALERT_DELAY_SECONDS - reminders.interval(0), times=0)
    if not reminders.list_due_causes(earlier, [cause], now):
        return None
    return reminders.record_sent(earlier, [cause], now)[0]


def why_overdue(last: Backup) -> str:
    """Return why no snapshot was saved in time."""
    if last.error == POSTPONED:
        return "A restore or a deployment delayed it. It will be saved as soon as that has ended"
    return last.error or OVERDUE


def why_missing(last: Backup, now: float) -> str:
    """Return why the scheduled snapshot failed, or an empty string. Its age is checked too, because
    a Lambda function that crashes or never runs stores no error."""
    if last.at and _is_late(last, now):
        return why_overdue(last)
    return last.error if is_due(last, now) and last.error != POSTPONED else ""
