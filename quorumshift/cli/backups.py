"""Lists a service's snapshots, and builds the steps for restoring one by hand.

The CLI reads the S3 bucket directly, so that this works even while the Lambda functions are down.
"""

from __future__ import annotations

import contextlib
import shlex
from collections.abc import Mapping, Sequence
from importlib import import_module
from typing import TYPE_CHECKING, Any, cast

from quorumshift import registry
from quorumshift.adapters.aws.account import readable_errors
from quorumshift.adapters.aws.snapshot_bucket import SnapshotBucket
from quorumshift.cli.service import Service, tell
from quorumshift.config.choices import SERVERS
from quorumshift.config.settings import PREFIX
from quorumshift.domain.errors import ObservationFailed, QuorumshiftError, SnapshotFailed
from quorumshift.domain.recovery.quorum_recovery import ManualStep
from quorumshift.domain.snapshots.backups import compute_interval, why_missing
from quorumshift.domain.snapshots.occasions import list_default_candidates
from quorumshift.domain.snapshots.retention import (
    SavedSnapshot,
    compute_snapshot_age,
    find_last_before_losses,
    format_snapshot_timestamp,
)
from quorumshift.guard.model.journals import Journal
from quorumshift.report.backups import SnapshotStatus
from quorumshift.servers.restore import SNAPSHOT_FILE, RestoreTarget
from quorumshift.states import SAVE_SNAPSHOT

if TYPE_CHECKING:
    from quorumshift.guard.deployments import RollingDeployments

_READ_TIMEOUT_SECONDS = 5
_BUCKET_VARIABLE = f"{PREFIX}SNAPSHOTS"


def fetch_snapshots(service: Service) -> Sequence[SavedSnapshot] | None:
    """Return the snapshots, newest first. If they can't be listed, print why and return
    ``None``."""
    snapshots, _ = _read_bucket(service)
    return snapshots


def fetch_bucket_name(service: Service) -> str:
    """Return the name of the service's bucket, or an empty string if it can't be read."""
    try:
        return _read_function_variables(service)[_BUCKET_VARIABLE]
    except QuorumshiftError:  # listing the snapshots has already reported why
        return ""


def _read_function_variables(service: Service) -> dict[str, str]:
    """Return the deployed function's settings, because the local ``quorumshift.toml`` may be newer.
    Raises ``ObservationFailed`` unless they name a bucket."""
    name = service.names.function(SAVE_SNAPSHOT)
    with readable_errors(service.names):
        function = service.client("lambda", _READ_TIMEOUT_SECONDS).get_function(FunctionName=name)
    variables = dict(function["Configuration"].get("Environment", {}).get("Variables", {}))
    if not variables.get(_BUCKET_VARIABLE):
        raise ObservationFailed(f"cannot read the environment variables of Lambda function {name}")
    return variables


def _read_bucket(service: Service) -> tuple[Sequence[SavedSnapshot] | None, bool]:
    """Return the snapshots, and whether the deployed stacks have a schedule.

    On an error, this prints the reason and returns ``None`` for the snapshots.
    """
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
        tell(f"Could not list the snapshots: {error}")
        return None, False
    return saved, f"{PREFIX}DAILY_SNAPSHOT_DAYS" in variables


def read_snapshot_status(service: Service) -> SnapshotStatus | None:
    """Summarise the snapshots for ``status``, or return ``None`` if they're off or unreadable."""
    if not service.configuration.raft.snapshot_days:
        return None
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
        elif last_backup := _get_rolling_deployments(service).store.named(Journal.BACKUP).read():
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


def build_restore_steps(service: Service, snapshot: SavedSnapshot) -> tuple[ManualStep, ...]:
    """Return the manual steps that download a snapshot and restore the cluster from it.

    A guarded cluster gets its server's own steps, followed by accepting the restored cluster. For
    blue/green, the steps refer to the manual.
    """
    names = service.names
    services = service.settings.ecs_services
    account_options = ["--region", service.account.region]
    if service.options.profile:
        account_options += ["--profile", service.options.profile]

    def aws_command(*words: str) -> str:
        return shlex.join(["aws", *words, *account_options])

    def quorumshift_command(line: str) -> str:
        return shlex.join(["quorumshift", *line.split(), "--guard", names.root, *account_options])

    def commands_if_guarded(line: str) -> tuple[str, ...]:
        return () if service.settings.observe_only else (quorumshift_command(line),)

    def scale_commands(count: int) -> tuple[str, ...]:
        cluster = ("--cluster", names.cluster)
        change = ("--desired-count", str(count), "--query", "service.desiredCount")
        return (
            *(
                aws_command("ecs", "update-service", *cluster, "--service", name, *change)
                for name in services
            ),
            aws_command("ecs", "wait", "services-stable", *cluster, "--services", *services),
        )

    download = ManualStep(
        "Download the snapshot. You need s3:GetObject, which the on-call policy doesn't grant.",
        (aws_command("s3", "cp", snapshot.location, SNAPSHOT_FILE),),
    )
    if service.configuration.is_blue_green:  # the steps below need a guard
        manual = ("quorumshift manual recovery#by-hand",)
        return download, ManualStep("Restore it with your server's own tools.", manual)
    now = service.clock.now()
    target = RestoreTarget(
        _read_static_containers(service),
        stop=ManualStep(
            "Stop all nodes. Run one command at a time.",
            (*commands_if_guarded("unlock --all --reason restore"), *scale_commands(0)),
        ),
        start=ManualStep("Start all nodes.", (*scale_commands(1), *commands_if_guarded("resume"))),
        stamp=format_snapshot_timestamp(now),
        now=now,
    )
    return (
        download,
        *import_module(f"{SERVERS[service.settings.dialect]}.restore").steps(target),
        ManualStep(
            "Check the restored data, then run these commands one at a time to finish.",
            (*commands_if_guarded("resume --accept-cluster"), quorumshift_command("verify")),
        ),
    )


def _read_static_containers(service: Service) -> dict[str, Mapping[str, Any]]:
    """Map each node's ECS service to the server container that its next task would run.

    The result is empty with managed membership.
    """
    if service.settings.manages_members:
        return {}
    containers = {}
    for node in _get_rolling_deployments(service).fleet.read_services():
        contents = service.definitions.contents(node.primary.revision)
        by_name = {container["name"]: container for container in contents["containerDefinitions"]}
        containers[node.name] = by_name.get(service.definitions.container_name(contents), {})
    return containers


def _get_rolling_deployments(service: Service) -> RollingDeployments:
    return cast("RollingDeployments", service.deployments)
