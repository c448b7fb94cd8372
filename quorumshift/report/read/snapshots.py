"""Lists a service's snapshots, newest first, and chooses the one to restore.

This reads the S3 bucket directly, so that it works even while the Lambda functions are down.
"""

import contextlib
from collections.abc import Sequence
from dataclasses import replace
from itertools import takewhile

from quorumshift import registry
from quorumshift.adapters.aws.account import readable_errors
from quorumshift.adapters.aws.snapshot_bucket import SnapshotBucket
from quorumshift.config.settings import PREFIX
from quorumshift.domain.errors import ObservationFailed, QuorumshiftError, SnapshotFailed
from quorumshift.domain.snapshots.backups import compute_interval
from quorumshift.domain.snapshots.occasions import (
    Occasion,
    find_occasion,
    list_default_candidates,
    list_since_last_restore,
)
from quorumshift.domain.snapshots.retention import (
    SavedSnapshot,
    compute_snapshot_age,
    find_last_before_losses,
    format_saved_at,
    parse_series,
)
from quorumshift.report.model.status import SnapshotStatus
from quorumshift.report.read.live_service import LiveService
from quorumshift.states import SAVE_SNAPSHOT
from quorumshift.wiring.backups import BackupWiring

_READ_TIMEOUT_SECONDS = 5
_MAX_LISTED_SNAPSHOTS = 3
_BUCKET_VARIABLE = f"{PREFIX}SNAPSHOTS"


def fetch_snapshots(service: LiveService) -> Sequence[SavedSnapshot] | None:
    """Return the snapshots, newest first, or ``None`` if they're off. If they can't be listed,
    print why and return ``None``."""
    snapshots, _ = _read_bucket(service)
    return snapshots


def fetch_bucket_name(service: LiveService) -> str:
    """Return the name of the service's bucket, or an empty string if it can't be read."""
    try:
        return _read_function_variables(service)[_BUCKET_VARIABLE]
    except QuorumshiftError:  # listing the snapshots has already reported why
        return ""


def _read_function_variables(service: LiveService) -> dict[str, str]:
    """Return the deployed function's settings, because the local ``quorumshift.toml`` may be newer.
    Raises ``ObservationFailed`` unless they name a bucket."""
    name = service.names.function(SAVE_SNAPSHOT)
    with readable_errors(service.names):
        function = service.client("lambda", _READ_TIMEOUT_SECONDS).get_function(FunctionName=name)
    variables = dict(function["Configuration"].get("Environment", {}).get("Variables", {}))
    if not variables.get(_BUCKET_VARIABLE):
        raise ObservationFailed(f"cannot read the environment variables of Lambda function {name}")
    return variables


def _read_bucket(service: LiveService) -> tuple[Sequence[SavedSnapshot] | None, bool]:
    """Return the snapshots, and whether the deployed stacks have a schedule.

    The snapshots are ``None`` if they're off, or after an error, which this prints.
    """
    if not service.configuration.raft.snapshot_days:
        return None, False
    try:
        variables = _read_function_variables(service)
        bucket = variables[_BUCKET_VARIABLE]
        with readable_errors(service.names):
            try:
                saved = SnapshotBucket(
                    service.client("s3", _READ_TIMEOUT_SECONDS), bucket
                ).newest_first()
            except SnapshotFailed as error:  # its message is about the Lambda function's access
                raise ObservationFailed(
                    f"s3://{bucket}: {error.__cause__}; you need s3:ListBucket on this bucket"
                ) from error
    except QuorumshiftError as error:
        service.warn(f"Could not list the snapshots: {error}")
        return None, False
    return saved, f"{PREFIX}DAILY_SNAPSHOT_DAYS" in variables


def fetch_last_test_restore(service: LiveService) -> str | None:
    """Return when a backup last passed a test restore, or an empty string if none has. Return
    ``None`` if the service has no such test, or after an error, which this prints."""
    if not service.configuration.tests_restores:
        return None
    try:
        name = _read_function_variables(service)[_BUCKET_VARIABLE]
        with readable_errors(service.names):
            bucket = SnapshotBucket(service.client("s3", _READ_TIMEOUT_SECONDS), name)
            at = bucket.find_last_test_restore()
    except QuorumshiftError as error:
        service.warn(f"Could not read when a backup was last tested: {error}")
        return None
    return format_saved_at(at) if at else ""


def read_snapshot_status(service: LiveService) -> SnapshotStatus | None:
    """Summarise the snapshots for ``status``, or return ``None`` if they're off or unreadable."""
    snapshots, is_daily = _read_bucket(service)
    if snapshots is None:
        return None
    now = service.wiring.clock.now()
    newest = next(iter(list_default_candidates(snapshots)), None)
    age = max(0, round(compute_snapshot_age(newest, now))) if newest else None
    status = SnapshotStatus(
        daily=False,
        newest=newest,
        age_seconds=age,
        failure="",
        kept=(),
        last_test_restore=fetch_last_test_restore(service),
    )
    if not is_daily:
        return status
    failure = ""
    # If the cause of a failure can't be read, the snapshot's age is enough.
    with contextlib.suppress(QuorumshiftError), readable_errors(service.names):
        if guard := service.wiring.node_by_node:
            failure = guard.describe_backup_failure(now)
        else:
            failure = service.wiring.job(BackupWiring).backup_log.describe_failure()
    raft = service.configuration.raft
    is_once_a_day = registry.server_kind(raft.dialect).snapshots_leave_files and not raft.launcher
    return replace(
        status,
        interval_seconds=compute_interval(newest.size if newest else 0, is_daily=is_once_a_day),
        daily=True,
        failure=failure,
        kept=tuple(find_last_before_losses(snapshots)),
    )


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
