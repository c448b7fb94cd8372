"""Describes the ECS services of one cluster, with their deployments and tasks.

A service is *heading for* the version of its primary deployment. Its *setup* is its own settings,
such as its network configuration, as opposed to those in the task definition. A ``Version``
holds only *fingerprints* (hashes) of the two, in ``setup_fingerprint`` and ``settings``.
"""

from collections import Counter
from collections.abc import Collection, Iterable, Mapping, Sequence, Sized
from dataclasses import dataclass, field, replace
from functools import cached_property
from typing import Any

from quorumshift.domain.arns import arn_suffix
from quorumshift.domain.cluster.naming import shorten_task_ids
from quorumshift.domain.deployment.progress import TaskFailure
from quorumshift.domain.errors import MissingResource
from quorumshift.domain.rules import ReplacementReason
from quorumshift.domain.serialization import KeepsUnknownKeys
from quorumshift.domain.text import and_list, format_count
from quorumshift_guard.model import service_settings
from quorumshift_guard.model.versions import Version, fingerprint

UNFOLLOWED_ID_PREFIX = "ecs-svc-"
"""The prefix of the ID shown for an ECS deployment that no execution is following."""
SETUP = "setup"
"""The name under which a change to a service's setup is listed among the edited settings."""
_FAILURE_EVENT_TEXT = ") deployment failed: "
_SHORT_DIGEST_LENGTH = 19
"""``sha256:`` and twelve hex digits."""


@dataclass(frozen=True, slots=True)
class EcsDeploymentRef(KeepsUnknownKeys):
    """An ECS deployment. ``id`` has the form ``ecs-svc/…``, ``revision`` is the task definition's
    ARN, and ``at`` is the creation time in epoch seconds."""

    id: str
    revision: str
    at: float = 0.0

    @property
    def name(self) -> str:
        """The ID that users see for this deployment while no execution is following it."""
        return UNFOLLOWED_ID_PREFIX + arn_suffix(self.id)


@dataclass(frozen=True, slots=True)
class ListedTask:
    """A task that is running, or has stopped but is still listed by ECS."""

    arn: str
    version: Version
    """The task's version, which includes the ID of its deployment."""
    address: str = ""
    wanted: bool = False
    """Whether the task hasn't been told to stop."""
    started: bool = False
    """Whether any of the task's containers has run."""
    healthy: bool = False
    """Whether the task is running, and isn't failing an ECS health check."""
    failure: TaskFailure | None = None
    """Why the task stopped, if that was unintended."""
    created: float = 0.0
    """In epoch seconds."""
    pulled: float = 0.0
    """When the task began to pull its images, or 0 if unknown. It can't have run before then."""
    exited: float = 0.0
    """When the essential container stopped, or 0 if it hasn't or the time is unknown."""


@dataclass(frozen=True)
class ServiceState:
    """One ECS service. ``described`` is its DescribeServices entry, and the other fields are empty
    until its tasks have been read."""

    described: Mapping[str, Any]
    tasks: tuple[ListedTask, ...] = ()
    """Oldest first."""
    planned: Version | None = None
    """The primary deployment's version, as far as its revision alone determines it."""
    revisions: Mapping[str, frozenset[tuple[str, str]]] = field(default_factory=dict)
    """ARN → each setting's name and value, for the revisions that were read."""

    @property
    def name(self) -> str:
        return str(self.described["serviceName"])

    @cached_property
    def primary(self) -> EcsDeploymentRef:
        """The service's primary deployment. Raises ``MissingResource`` if there is none."""
        for described in self._deployments:
            if described.get("status") == "PRIMARY":
                return _parse_deployment(described)
        raise MissingResource(
            f"service {self.name} has no primary deployment. Either it is still being created, or "
            "it doesn't use the ECS deployment controller"
        )

    @cached_property
    def primary_tasks(self) -> tuple[ListedTask, ...]:
        """The primary deployment's tasks, including stopped ones."""
        return self.tasks_of(self.primary.id)

    @property
    def desired(self) -> int:
        """The service's desired count."""
        return int(self.described["desiredCount"])

    @property
    def rolls_back_automatically(self) -> bool:
        """Whether ECS's circuit breaker or deployment alarms would roll a deployment back."""
        configuration = self.described.get("deploymentConfiguration") or {}
        triggers = (configuration.get(key) or {} for key in ("deploymentCircuitBreaker", "alarms"))
        return any(trigger.get("enable") and trigger.get("rollback") for trigger in triggers)

    @cached_property
    def wanted_tasks(self) -> tuple[ListedTask, ...]:
        """The tasks that haven't been told to stop."""
        return tuple(task for task in self.tasks if task.wanted)

    @cached_property
    def started_tasks(self) -> tuple[ListedTask, ...]:
        """The primary deployment's tasks in which a container has run."""
        return tuple(task for task in self.primary_tasks if task.started)

    @property
    def active_deployments(self) -> tuple[EcsDeploymentRef, ...]:
        """The primary deployment, and the older ones that still have tasks."""
        return (*self.outdated_deployments, self.primary)

    @property
    def events(self) -> Sequence[Mapping[str, Any]]:
        """The service's events, newest first."""
        return self.described.get("events") or ()

    @cached_property
    def version(self) -> Version:
        """The version that the service is heading for. It comes from the primary deployment's
        newest started task, preferably one that isn't stopping, or else from the revision."""
        primary = self.primary
        version = self.planned or Version(primary.revision)
        if started := self.started_tasks:
            version = ([task for task in started if task.wanted] or started)[-1].version
        return replace(
            version,
            deployment=primary.id,
            setup_fingerprint=fingerprint(self.setup_json),
            setup_hashes=service_settings.hash_settings(self.setup_json),
        )

    @cached_property
    def setup_json(self) -> str:
        """The service's own settings as JSON; see ``service_settings``."""
        primary = next(
            described for described in self._deployments if described["id"] == self.primary.id
        )
        return service_settings.extract_setup(self.described, primary)

    def find_edited_settings(self, before: Version) -> set[str]:
        """Return the names of the settings that have changed since version ``before``. Unlike the
        values, the names are the same for all services that receive one change."""
        version = self.version
        names = set()
        old = self.revisions.get(before.revision)
        new = self.revisions.get(version.revision)
        if old and new:
            names = {name for name, _ in old ^ new}
        if [image.name for image in before.images] != [image.name for image in version.images]:
            names.add("image")
        return names | {SETUP} if before.setup_differs(version) else names

    def edit_hash(self, before: Version, after: Version) -> str:
        """Return a hash of the settings that differ between two versions, with their new values.

        It is equal for services that get the same edit, and empty if only the images differ. If a
        revision can't be read, the hash covers all settings, so different edits never match.
        """
        values = after.setup_changes(before)
        old = self.revisions.get(before.revision)
        new = self.revisions.get(after.revision)
        if old and new:
            values += [*map(str, new - old), *(name for name, _ in old - new)]
        elif before.settings != after.settings:
            values.append(after.settings)
        return fingerprint(*sorted(values)) if values else ""

    def runs_only(self, version: Version) -> bool:
        """Whether the service is known to run this version, and no other."""
        return version.is_same(self.version) and not self.outdated_deployments

    def refresh_fingerprints(self, stored: Version) -> Version:
        """Update a stored version's fingerprints from this service, if it still has the same setup
        or revision. An older release may have omitted them, or computed them from fewer fields."""
        if stored.setup_fingerprint == self.version.setup_fingerprint:
            stored = replace(stored, setup_hashes=self.version.setup_hashes)
        for version in (self.version, *(task.version for task in self.tasks)):
            if version.revision == stored.revision and version.settings and stored.settings:
                is_stale = version.settings != stored.settings
                return replace(stored, settings=version.settings) if is_stale else stored
        return stored

    def list_task_failures(self, deployment: str) -> tuple[TaskFailure, ...]:
        return tuple(task.failure for task in self.tasks_of(deployment) if task.failure)

    def tasks_of(self, *deployments: str) -> tuple[ListedTask, ...]:
        """Return the tasks that these deployments started, including stopped ones."""
        return tuple(task for task in self.tasks if task.version.deployment in deployments)

    @property
    def ecs_rollback_version(self) -> Version | None:
        """The version that ECS's built-in rollback would return to: that of the last completed
        deployment. ``None`` if that deployment is the primary one, or has no running task."""
        completed = [
            described
            for described in self._deployments
            if described.get("rolloutState") == "COMPLETED"
        ]
        last = max(map(_parse_deployment, completed), key=lambda target: target.at, default=None)
        if last is None or last == self.primary:
            return None
        tasks = self.tasks_of(last.id)
        return next((task.version for task in tasks if task.wanted and task.started), None)

    @cached_property
    def outdated_deployments(self) -> tuple[EcsDeploymentRef, ...]:
        """The non-primary deployments that still have tasks, oldest first."""
        targets = (
            _parse_deployment(described)
            for described in self._deployments
            if described.get("status") != "PRIMARY"
            and (described.get("runningCount") or described.get("pendingCount"))
        )
        return tuple(sorted(targets, key=lambda target: target.at))

    @property
    def baseline_revision(self) -> str:
        """The ARN of the revision that served before the deployments in progress: the oldest one
        that hasn't failed. During ECS's built-in rollback, that's the primary deployment's."""
        not_failed = (
            target for target in self.outdated_deployments if not self.why_failed(target.id)
        )
        return min((*not_failed, self.primary), key=lambda target: target.at).revision

    @property
    def has_overlapping_tasks(self) -> bool:
        """Whether an outdated deployment still has tasks, and the total exceeds the desired
        count."""
        counts = [
            described.get("runningCount", 0) + described.get("pendingCount", 0)
            for described in self._deployments
        ]
        return bool(self.outdated_deployments) and sum(counts) > self.described["desiredCount"]

    @property
    def counts(self) -> str:
        """A summary of each deployment's status and task counts, used to detect changes."""
        keys = ("id", "status", "runningCount", "pendingCount", "failedTasks")
        return " ".join(str(described.get(key)) for described in self._deployments for key in keys)

    @property
    def surges(self) -> bool:
        """Whether ECS may start a task before it stops one."""
        return self.spare_tasks > 0

    @property
    def spare_tasks(self) -> int:
        """How many tasks ECS may run beyond the desired count. It rounds the limit down."""
        # 200 is ECS's default.
        percent = (self.described.get("deploymentConfiguration") or {}).get("maximumPercent") or 200
        desired = int(self.described["desiredCount"])
        return desired * int(percent) // 100 - desired

    def why_failed(self, deployment: str) -> str:
        """Return why ECS's circuit breaker or alarms failed this deployment, or an empty string."""
        for described in self._deployments:
            if described["id"] == deployment:
                if described.get("rolloutState") != "FAILED":
                    return ""
                return str(described.get("rolloutStateReason") or "ECS gave no reason")
        # ECS stops listing a deployment that has no tasks, but the events still mention it.
        prefix = f"(deployment {deployment}{_FAILURE_EVENT_TEXT}"
        messages = (str(event.get("message")) for event in self.events)
        return next((text.partition(prefix)[2] for text in messages if prefix in text), "")

    def find_failure_event_since(self, at: float) -> str:
        """Return the newest "deployment failed" event message since ``at``, or an empty string."""
        events = (event for event in self.events if _FAILURE_EVENT_TEXT in event["message"])
        return next(
            (event["message"] for event in events if event["createdAt"].timestamp() >= at), ""
        )

    def was_read_after(self, target: EcsDeploymentRef) -> bool:
        """Whether this description is recent enough to reflect ``target``: it lists that
        deployment, a later one, or its failure. DescribeServices is only eventually consistent."""
        is_listed = any(described["id"] == target.id for described in self._deployments)
        return is_listed or self.primary.at > target.at or bool(self.why_failed(target.id))

    @property
    def _deployments(self) -> Sequence[Mapping[str, Any]]:
        return self.described.get("deployments") or ()


def _parse_deployment(deployment: Mapping[str, Any]) -> EcsDeploymentRef:
    created = deployment["createdAt"].timestamp()
    return EcsDeploymentRef(str(deployment["id"]), str(deployment["taskDefinition"]), created)


Services = Sequence[ServiceState]


def select_services(services: Services, names: Collection[str]) -> list[ServiceState]:
    """Return the services with these names, in their configured order."""
    return [service for service in services if service.name in names]


def deployment_ids(targets: Iterable[EcsDeploymentRef]) -> tuple[str, ...]:
    return tuple(target.id for target in targets)


def primary_by_service(services: Iterable[ServiceState]) -> dict[str, EcsDeploymentRef]:
    """Return each service's primary deployment."""
    return {service.name: service.primary for service in services}


def primary_revisions(services: Services) -> dict[str, str]:
    """Return the task definition ARN of each service's primary deployment."""
    return {service.name: service.primary.revision for service in services}


def versions_of(services: Services) -> dict[str, Version]:
    """Return the version that each service is heading for."""
    return {service.name: service.version for service in services}


def list_primary_ids(services: Iterable[ServiceState]) -> tuple[str, ...]:
    """Return the ID of each service's primary deployment."""
    return tuple(service.primary.id for service in services)


def may_have_twins(services: Services) -> bool:
    """Whether old and new tasks overlap in a way that gives a static member a twin."""
    return not can_tasks_overlap(services) and any(
        service.has_overlapping_tasks for service in services
    )


def find_unfinished_deployments(services: Services) -> dict[str, EcsDeploymentRef]:
    """Return the primary deployment of each service that still has outdated tasks."""
    return {service.name: service.primary for service in services if service.outdated_deployments}


def list_serving_versions(services: Services, healthy: Collection[str] | None) -> list[Version]:
    """Return the version of each healthy task that isn't stopping. ``healthy`` holds the healthy
    nodes' task ARNs, or is ``None`` to rely on ECS's health status instead."""
    tasks = (task for service in services for task in service.wanted_tasks)
    return [
        task.version for task in tasks if (task.healthy if healthy is None else task.arn in healthy)
    ]


def find_serving_revision(services: Services, healthy: Collection[str] | None) -> str:
    """Return the ARN of one revision to report as serving, or an empty string if no task serves.

    That's the first service's primary revision, once a healthy task runs it or any service's
    healthy task runs its new main image. Until then, it's a revision with the most common images.
    """
    first_service = services[0]
    versions = list_serving_versions(services, healthy)
    main_images = first_service.version.images[:1]

    def has_image(version: Version) -> bool:
        """Whether the version's main (first) image is the one that the first service is getting."""
        return any(
            not wanted_image.differs(image)
            for wanted_image, image in zip(main_images, version.images, strict=False)
        )

    old_versions = (
        task.version
        for task in first_service.wanted_tasks
        if task not in first_service.primary_tasks
    )
    is_new_image = bool(first_service.outdated_deployments) and not any(
        map(has_image, old_versions)
    )
    if any(
        version.deployment == first_service.primary.id or (is_new_image and has_image(version))
        for version in versions
    ):
        return first_service.primary.revision
    counts = Counter(version.images_fingerprint for version in versions)
    most_common = max(
        versions, key=lambda version: counts[version.images_fingerprint], default=None
    )
    return most_common.revision if most_common else ""


def describe_running_versions(services: Services, healthy: Collection[str] | None) -> str:
    """Describe which revisions the healthy tasks run. A revision that uses an image tag is shown
    with its digest. If several revisions all have the same digest, it's shown once, after the list.
    """
    versions = list_serving_versions(services, healthy)
    digests = {version.images[0].digest if version.images else "" for version in versions}
    tagged_revisions = {version.revision for version in versions if version.digest_of_tag}
    is_shared = len(digests) == 1 and len(tagged_revisions) > 1
    shared_digest = f" at {min(digests)[:_SHORT_DIGEST_LENGTH]}" if is_shared else ""

    def format_version(version: Version) -> str:
        revision = arn_suffix(version.revision)
        digest = version.digest_of_tag[:_SHORT_DIGEST_LENGTH]
        return f"{revision} at {digest}" if digest and not shared_digest else revision

    counts = sorted(Counter(map(format_version, versions)).items())
    descriptions = [f"{version} ({format_count(count, 'task')})" for version, count in counts]
    return (
        f"Now running: {and_list(descriptions)}{shared_digest}"
        if counts
        else "No healthy tasks are running"
    )


def describe_copied_revisions(services: Services, copies: Collection[str]) -> str:
    """Explain which services use a revision that the guard registered, or return an empty string.
    That covers revisions pinned by digest, and those whose ARNs are in ``copies``."""
    affected = [
        service
        for service in services
        if service.version.is_pinned or service.primary.revision in copies
    ]
    if not affected:
        return ""
    pinned = any(service.version.is_pinned for service in affected)
    why = "pins each image by digest" if pinned else "replaces a deregistered revision"
    names = and_list([service.name for service in affected])
    return (
        f"The guard registered a copy of your task definition for {names}. The copy {why}, so "
        "your deployment tool may report drift"
    )


@dataclass(frozen=True, slots=True)
class ServiceTasks:
    """The tasks of one service that should run, by ARN.

    A task is *current* if the service's primary deployment started it, and *outdated* if not.
    """

    name: str
    desired: int
    tasks: frozenset[str]
    outdated: frozenset[str]
    surges: bool
    """Whether ``maximumPercent`` and the host ports let ECS start a task before it stops one."""
    may_retire: bool = True
    """Whether the current tasks may replace voters. They may not if their version is bad."""
    unproven: frozenset[str] = frozenset()
    """The outdated tasks whose version was never good, or has failed since."""
    due: Mapping[str, ReplacementReason] = field(default_factory=dict)
    """Task → why AWS is going to stop it, if the deployment was started for that."""
    unlocked: frozenset[str] = frozenset()
    """The tasks that the operator has released."""
    has_failures: bool = False
    """Whether an outdated deployment that still runs has had a failed task."""

    @property
    def current(self) -> frozenset[str]:
        """The tasks of the primary deployment."""
        return self.tasks - self.outdated

    @property
    def has_twins(self) -> bool:
        """Whether a new task runs beside an old one. With static members both have one id."""
        return bool(self.outdated and self.current) and len(self.tasks) > self.desired


def can_tasks_overlap(services: Sized) -> bool:
    """Whether a new task can safely run beside an old one without managed membership.

    That's the case for a declared server whose nodes all share one service. The desired count can't
    be used to detect this layout, because someone may have lowered it.
    """
    return len(services) == 1


def split_into_nodes(
    services: Sequence[ServiceTasks], serving_tasks: Collection[str | None]
) -> list[ServiceTasks]:
    """Split the services into one ``ServiceTasks`` per desired node.

    In a service with several nodes, each entry is named after its task, and a missing task gets an
    empty entry. Surplus tasks are dropped, keeping serving tasks first and then outdated ones.
    """
    nodes = []
    for service in services:
        if service.desired <= 1:
            nodes.append(service)
            continue
        ids = shorten_task_ids({*service.tasks})
        single = replace(service, desired=1)
        tasks = sorted(
            service.tasks,
            key=lambda task: (task not in serving_tasks, task not in service.outdated, task),
        )
        for task in tasks[: service.desired]:
            node_tasks = frozenset({task})
            nodes.append(
                replace(
                    single, name=ids[task], tasks=node_tasks, outdated=single.outdated & node_tasks
                )
            )
        absent = replace(single, tasks=frozenset(), outdated=frozenset())
        nodes += [absent] * (service.desired - len(tasks))
    return nodes


def why_twins(services: Sequence[ServiceTasks]) -> str:
    """Explain which static nodes have a twin and what that risks, or return an empty string."""
    names = [service.name for service in services if service.has_twins]
    if not names or can_tasks_overlap(services):
        return ""
    return (
        f"ECS started a second task with the same member ID in {', '.join(names)} because "
        "maximumPercent is over 100. The duplicates could form a separate, empty cluster, so "
        "continuing would lose data. To keep the data, roll back with minimumHealthyPercent 0 and "
        "maximumPercent 100"
    )
