"""Lists a service's snapshots.

This reads the S3 bucket directly, so that it works even while the Lambda functions are down.
"""

import contextlib
from collections.abc import Sequence

from quorumshift import registry
from quorumshift.adapters.aws.account import readable_errors
from quorumshift.adapters.aws.snapshot_bucket import SnapshotBucket
from quorumshift.config.settings import PREFIX
from quorumshift.domain.errors import ObservationFailed, QuorumshiftError, SnapshotFailed
from quorumshift.domain.snapshots.backups import compute_interval, why_missing
from quorumshift.domain.snapshots.occasions import list_default_candidates
from quorumshift.domain.snapshots.retention import (
    SavedSnapshot,
    compute_snapshot_age,
    find_last_before_losses,
)
from quorumshift.guard.model.journals import Journal
from quorumshift.report.backups import SnapshotStatus
from quorumshift.report.read.live_service import LiveService
from quorumshift.states import SAVE_SNAPSHOT

_READ_TIMEOUT_SECONDS = 5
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


def read_snapshot_status(service: LiveService) -> SnapshotStatus | None:
    """Summarise the snapshots for ``status``, or return ``None`` if they're off or unreadable."""
    snapshots, is_daily = _read_bucket(service)
    if snapshots is None:
        return None
    now = service.clock.now()
    newest = next(iter(list_default_candidates(snapshots)), None)
    age = max(0, round(compute_snapshot_age(newest, now))) if newest else None
    if not is_daily:
        return SnapshotStatus(daily=False, newest=newest, age_seconds=age, failure="", kept=())
    failure = ""
    # If the cause of a failure can't be read, the snapshot's age is enough.
    with contextlib.suppress(QuorumshiftError), readable_errors(service.names):
        if service.configuration.is_blue_green:
            failure = service.backup_log.describe_failure()
        elif last_backup := service.guard_deployments.store.named(Journal.BACKUP).read():
            failure = why_missing(last_backup, now)
    raft = service.configuration.raft
    is_once_a_day = registry.server_kind(raft.dialect).snapshots_leave_files and not raft.launcher
    return SnapshotStatus(
        interval_seconds=compute_interval(newest.size if newest else 0, is_daily=is_once_a_day),
        daily=True,
        newest=newest,
        age_seconds=age,
        failure=failure,
        kept=tuple(find_last_before_losses(snapshots)),
    )
