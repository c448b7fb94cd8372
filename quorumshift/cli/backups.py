"""Finds a service's snapshots, and the steps that restore one by hand.

It lists the bucket itself, so that a snapshot is found also while no function runs.
"""

from __future__ import annotations

import contextlib
import shlex
from collections.abc import Mapping, Sequence
from importlib import import_module
from typing import TYPE_CHECKING, Any, cast

from quorumshift.adapters.aws.account import readable_errors
from quorumshift.adapters.aws.snapshot_bucket import SnapshotBucket
from quorumshift.cli.service import Service, tell
from quorumshift.config.choices import SERVERS
from quorumshift.config.settings import PREFIX
from quorumshift.domain.errors import ObservationFailed, QuorumshiftError, SnapshotFailed
from quorumshift.domain.recovery.quorum_recovery import ManualStep, SavedSnapshot
from quorumshift.domain.recovery.retention import age_of, last_before_losses, stamp
from quorumshift.guard.decisions.backups import why_missing
from quorumshift.guard.model.journals import Journal
from quorumshift.report.backups import SnapshotStatus
from quorumshift.servers.restore import FILE, Target
from quorumshift.states import SAVE_SNAPSHOT

if TYPE_CHECKING:
    from quorumshift.guard.deployments import RollingDeployments

_READ_SECONDS = 5


def snapshots_of(service: Service) -> Sequence[SavedSnapshot] | None:
    """Return them, newest first. ``None``: AWS has not told, and the operator was told why."""
    return _read_bucket(service)[0]


def _read_bucket(service: Service) -> tuple[Sequence[SavedSnapshot] | None, bool]:
    """Return the snapshots, and whether the deployed stacks save one daily. The local
    ``quorumshift.toml`` may be ahead of them."""
    name = service.names.function(SAVE_SNAPSHOT)
    try:
        with readable_errors(service.names):
            function = service.client("lambda", _READ_SECONDS).get_function(FunctionName=name)
            variables = function["Configuration"].get("Environment", {}).get("Variables", {})
            if not (bucket := variables.get(f"{PREFIX}SNAPSHOTS")):
                raise ObservationFailed(
                    f"cannot read the environment variables of Lambda function {name}"
                )
            try:
                saved = SnapshotBucket(service.client("s3", _READ_SECONDS), bucket).newest_first()
            except SnapshotFailed as error:  # its advice is for a function
                raise ObservationFailed(
                    f"s3://{bucket}: {error.__cause__}; you need s3:ListBucket on this bucket"
                ) from error
    except QuorumshiftError as error:
        tell(f"Could not list the snapshots: {error}")
        return None, False
    return saved, f"{PREFIX}DAILY_SNAPSHOT_DAYS" in variables


def snapshot_status(service: Service) -> SnapshotStatus | None:
    """Return what ``status`` shows; ``None``: none are saved, or they are not known."""
    if not service.configuration.raft.snapshot_days:
        return None
    snapshots, is_daily = _read_bucket(service)
    if snapshots is None:
        return None
    now = service.clock.now()
    newest = next(iter(snapshots), None)
    age = max(0, round(age_of(newest, now))) if newest else None
    if not is_daily:
        return SnapshotStatus(False, newest, age, "", ())
    failure = ""
    with contextlib.suppress(QuorumshiftError), readable_errors(service.names):  # the age will do
        if service.configuration.layout.has_load_balancer:
            failure = service.backup_log.describe_failure()
        elif last := _guard(service).store.named(Journal.BACKUP).read():
            failure = why_missing(last, now)
    return SnapshotStatus(True, newest, age, failure, tuple(last_before_losses(snapshots)))


def restore_steps(service: Service, snapshot: SavedSnapshot) -> tuple[ManualStep, ...]:
    """Return the server's own steps, between the download and the guard's acceptance."""
    names, services = service.names, service.settings.ecs_services
    account = ["--region", service.account.region]
    if service.options.profile:
        account += ["--profile", service.options.profile]

    def aws(*words: str) -> str:
        return shlex.join(["aws", *words, *account])

    def ours(line: str) -> str:
        return shlex.join(["quorumshift", *line.split(), "--guard", names.root, *account])

    def if_guarded(line: str) -> tuple[str, ...]:
        return () if service.settings.observe_only else (ours(line),)

    def scale(count: int) -> tuple[str, ...]:
        cluster = ("--cluster", names.cluster)
        change = ("--desired-count", str(count), "--query", "service.desiredCount")
        return (
            *(
                aws("ecs", "update-service", *cluster, "--service", name, *change)
                for name in services
            ),
            aws("ecs", "wait", "services-stable", *cluster, "--services", *services),
        )

    download = ManualStep(
        "Download the snapshot. You need s3:GetObject, which the on-call policy doesn't grant.",
        (aws("s3", "cp", snapshot.location, FILE),),
    )
    if service.configuration.layout.has_load_balancer:  # the servers' steps need a guard
        manual = ("quorumshift manual recovery#by-hand",)
        return download, ManualStep("Restore it with your server's own tools.", manual)
    target = Target(
        _static_containers(service),
        stop=ManualStep(
            "Stop all nodes.", (*if_guarded("unlock --all --reason restore --yes"), *scale(0))
        ),
        start=ManualStep("Start all nodes.", (*scale(1), *if_guarded("resume"))),
        stamp=stamp(service.clock.now()),
    )
    return (
        download,
        *import_module(f"{SERVERS[service.settings.dialect]}.restore").steps(target),
        ManualStep(
            "Check the restored data, then run the following to finish.",
            (*if_guarded("resume --accept-cluster --yes"), ours("verify")),
        ),
    )


def _static_containers(service: Service) -> dict[str, Mapping[str, Any]]:
    """Return the server's container in the revision that each static node would start with."""
    containers = {}
    for node in () if service.settings.manages_members else _guard(service).fleet.services():
        contents = service.definitions.contents(node.primary.revision)
        by_name = {container["name"]: container for container in contents["containerDefinitions"]}
        containers[node.name] = by_name.get(service.definitions.container_name(contents), {})
    return containers


def _guard(service: Service) -> RollingDeployments:
    return cast("RollingDeployments", service.deployments)
