"""Describes the ECS services of one cluster: their deployments, and their tasks."""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Iterable, Mapping, Sequence, Sized
from dataclasses import dataclass, field, replace
from functools import cached_property
from typing import Any

from quorumshift.domain.arns import arn_suffix
from quorumshift.domain.cluster.naming import short_ids
from quorumshift.domain.deployment.progress import TaskFailure
from quorumshift.domain.errors import MissingResource
from quorumshift.domain.rules import ReplacementReason
from quorumshift.domain.serialization import KeepsUnknownKeys
from quorumshift.domain.text import and_list, counted
from quorumshift.guard.model import service_settings
from quorumshift.guard.model.versions import Version, fingerprint

UNFOLLOWED = "ecs-svc-"
"""How the id of a deployment begins while no execution follows it."""
SETUP = "setup"
"""The edit of a service's own settings."""
_FAILED = ") deployment failed: "


@dataclass(frozen=True, slots=True)
class EcsDeploymentRef(KeepsUnknownKeys):
    """One of ECS's deployments. ``id``: ``ecs-svc/…``. ``revision``: ARN of its task definition.
    ``at``: when it was created, in epoch seconds."""

    id: str
    revision: str
    at: float = 0.0

    @property
    def name(self) -> str:
        """Its id while no execution follows it."""
        return UNFOLLOWED + arn_suffix(self.id)


@dataclass(frozen=True, slots=True)
class RanTask:
    """A task that runs, or that ECS still remembers."""

    arn: str
    version: Version
    """It names the task's deployment."""
    address: str = ""
    wanted: bool = False
    """It was not told to stop."""
    started: bool = False
    """A container of it has run."""
    healthy: bool = False
    """It runs, and no health check of ECS fails."""
    failure: TaskFailure | None = None
    """Why it has stopped, if nobody wanted that."""
    created: float = 0.0
    """In epoch seconds."""
    pulled: float = 0.0
    """When it began to pull its images. It did not run before; 0: not known."""
    exited: float = 0.0
    """When its essential container stopped; 0: it has not, or that is not known."""


@dataclass(frozen=True)
class ServiceState:
    """One service, as DescribeServices returns it. The other fields are empty until its tasks
    were read."""

    described: Mapping[str, Any]
    tasks: tuple[RanTask, ...] = ()
    """Oldest first."""
    planned: Version | None = None
    """What the primary deployment's revision says of its version."""
    revisions: Mapping[str, frozenset[tuple[str, str]]] = field(default_factory=dict)
    """ARN → each setting's name and value, for the revisions that were read."""

    @property
    def name(self) -> str:
        """The service's name."""
        return str(self.described["serviceName"])

    @cached_property
    def primary(self) -> EcsDeploymentRef:
        """The deployment that ECS heads for. Raises ``MissingResource``."""
        for described in self._deployments:
            if described.get("status") == "PRIMARY":
                return _target(described)
        raise MissingResource(
            f"service {self.name} has no primary deployment. Either it is still being created, or "
            "it doesn't use the ECS deployment controller"
        )

    @cached_property
    def current(self) -> tuple[RanTask, ...]:
        """The tasks of the primary deployment, also those that have stopped."""
        return self.tasks_of(self.primary.id)

    @property
    def desired(self) -> int:
        """The service's desired count."""
        return int(self.described["desiredCount"])

    @cached_property
    def wanted(self) -> tuple[RanTask, ...]:
        """The tasks that haven't been told to stop."""
        return tuple(task for task in self.tasks if task.wanted)

    @cached_property
    def started(self) -> tuple[RanTask, ...]:
        """The primary deployment's tasks in which a container has run."""
        return tuple(task for task in self.current if task.started)

    @property
    def active_deployments(self) -> tuple[EcsDeploymentRef, ...]:
        """The primary deployment, and the older ones that still have tasks."""
        return (*self.replaced, self.primary)

    @property
    def events(self) -> Sequence[Mapping[str, Any]]:
        """The service's events, newest first."""
        return self.described.get("events") or ()

    @cached_property
    def version(self) -> Version:
        """What ECS heads for: the version of the primary deployment's newest task."""
        primary = self.primary
        version = self.planned or Version(primary.revision)
        if started := self.started:
            version = ([task for task in started if task.wanted] or started)[-1].version
        return replace(
            version,
            deployment=primary.id,
            setup=fingerprint(self.setup),
            setup_hashes=service_settings.hashes(self.setup),
        )

    @cached_property
    def setup(self) -> str:
        """The service's own settings; see ``setups``."""
        primary = next(
            described for described in self._deployments if described["id"] == self.primary.id
        )
        return service_settings.read(self.described, primary)

    def edits(self, before: Version) -> set[str]:
        """Return the names of the settings in which it differs from that version. Unlike their
        values, they are the same for all services of one change."""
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
        """Whether it is known to run this version, and no other."""
        return version.is_same(self.version) and not self.replaced

    def as_read_now(self, stored: Version) -> Version:
        """Return a stored version with today's fingerprints, as far as ECS still lists it."""
        if stored.setup == self.version.setup:
            stored = replace(stored, setup_hashes=self.version.setup_hashes)
        for version in (self.version, *(task.version for task in self.tasks)):
            if version.revision == stored.revision and version.settings and stored.settings:
                is_stale = version.settings != stored.settings
                return replace(stored, settings=version.settings) if is_stale else stored
        return stored

    def failures(self, deployment: str) -> tuple[TaskFailure, ...]:
        """Return the tasks of one deployment that have failed."""
        return tuple(task.failure for task in self.tasks_of(deployment) if task.failure)

    def tasks_of(self, *deployments: str) -> tuple[RanTask, ...]:
        """Return the tasks that these deployments started, including stopped ones."""
        return tuple(task for task in self.tasks if task.version.deployment in deployments)

    @property
    def fallback(self) -> Version | None:
        """What ECS's own rollback would return to, if that still has a task."""
        done = [
            described
            for described in self._deployments
            if described.get("rolloutState") == "COMPLETED"
        ]
        last = max(map(_target, done), key=lambda target: target.at, default=None)
        if last is None or last == self.primary:
            return None
        tasks = self.tasks_of(last.id)
        return next((task.version for task in tasks if task.wanted and task.started), None)

    @cached_property
    def replaced(self) -> tuple[EcsDeploymentRef, ...]:
        """The other deployments that still have tasks, oldest first."""
        targets = (
            _target(described)
            for described in self._deployments
            if described.get("status") != "PRIMARY"
            and (described.get("runningCount") or described.get("pendingCount"))
        )
        return tuple(sorted(targets, key=lambda target: target.at))

    @property
    def serving(self) -> str:
        """ARN of the revision that served before the deployments that are under way: the oldest
        that ECS has not given up. In ECS's own rollback that is the primary one."""
        sound = (target for target in self.replaced if not self.why_failed(target.id))
        return min((*sound, self.primary), key=lambda target: target.at).revision

    @property
    def runs_twice(self) -> bool:
        """Whether tasks of two deployments run, and they are more than it wants."""
        counts = [
            described.get("runningCount", 0) + described.get("pendingCount", 0)
            for described in self._deployments
        ]
        return bool(self.replaced) and sum(counts) > self.described["desiredCount"]

    @property
    def counts(self) -> str:
        """Each deployment, with its running, pending and failed tasks."""
        keys = ("id", "status", "runningCount", "pendingCount", "failedTasks")
        return " ".join(str(described.get(key)) for described in self._deployments for key in keys)

    @property
    def surges(self) -> bool:
        """Whether ECS may start a task before it stops one."""
        return self.spare_tasks > 0

    @property
    def spare_tasks(self) -> int:
        """How many tasks ECS may run beyond the desired count. It rounds the limit down."""
        percent = (self.described.get("deploymentConfiguration") or {}).get("maximumPercent") or 200
        desired = int(self.described["desiredCount"])
        return desired * int(percent) // 100 - desired

    def why_failed(self, deployment: str) -> str:
        """Why ECS's circuit breaker or alarms gave this deployment up; empty: they did not."""
        for described in self._deployments:
            if described["id"] == deployment:
                failed = described.get("rolloutState") == "FAILED"
                return (
                    str(described.get("rolloutStateReason") or "ECS gave no reason")
                    if failed
                    else ""
                )
        # It is not listed once it has no tasks, but the service's events still name it.
        mark = f"(deployment {deployment}{_FAILED}"
        events = (str(event.get("message")) for event in self.events)
        return next((text.partition(mark)[2] for text in events if mark in text), "")

    def given_up_since(self, at: float) -> str:
        """Return the event with which ECS has given up a deployment since then; empty: there is
        none."""
        events = (event for event in self.events if _FAILED in event["message"])
        return next(
            (event["message"] for event in events if event["createdAt"].timestamp() >= at), ""
        )

    def has_known(self, target: EcsDeploymentRef) -> bool:
        """Whether this description is from after the start of that deployment."""
        listed = any(described["id"] == target.id for described in self._deployments)
        return listed or self.primary.at > target.at or bool(self.why_failed(target.id))

    @property
    def _deployments(self) -> Sequence[Mapping[str, Any]]:
        return self.described.get("deployments") or ()


def _target(deployment: Mapping[str, Any]) -> EcsDeploymentRef:
    created = deployment["createdAt"].timestamp()
    return EcsDeploymentRef(str(deployment["id"]), str(deployment["taskDefinition"]), created)


Services = Sequence[ServiceState]


def select(services: Services, names: Collection[str]) -> list[ServiceState]:
    """Return the services with these names, in their configured order."""
    return [service for service in services if service.name in names]


def deployment_ids(targets: Iterable[EcsDeploymentRef]) -> tuple[str, ...]:
    """Return the ids of these ECS deployments."""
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


def primaries(services: Iterable[ServiceState]) -> tuple[str, ...]:
    """Return the ids of the deployments that ECS heads for."""
    return tuple(service.primary.id for service in services)


def runs_twice(services: Services) -> bool:
    """Whether a static node may have a twin."""
    return not may_run_beside(services) and any(service.runs_twice for service in services)


def find_unfinished_deployments(services: Services) -> dict[str, EcsDeploymentRef]:
    """Service → its primary deployment, if another one still has tasks."""
    return {service.name: service.primary for service in services if service.replaced}


def serving(services: Services, healthy: Collection[str] | None) -> list[Version]:
    """Return the version of each task that serves. ``healthy``: the tasks of the healthy nodes;
    ``None``: only ECS was asked."""
    tasks = (task for service in services for task in service.wanted)
    return [
        task.version for task in tasks if (task.healthy if healthy is None else task.arn in healthy)
    ]


def serving_revision(services: Services, healthy: Collection[str] | None) -> str:
    """Return the revision (ARN) that the first service heads for, once a task that is
    :func:`serving` runs it or its new image. Before that, the one that most of them run."""
    first = services[0]
    versions = serving(services, healthy)
    wanted = first.version.images[:1]

    def has_image(version: Version) -> bool:
        return any(
            not wanted_image.differs(image)
            for wanted_image, image in zip(wanted, version.images, strict=False)
        )

    old = (task.version for task in first.wanted if task not in first.current)
    is_new = bool(first.replaced) and not any(map(has_image, old))
    if any(
        version.deployment == first.primary.id or (is_new and has_image(version))
        for version in versions
    ):
        return first.primary.revision
    counts = Counter(version.key_of_images for version in versions)
    most = max(versions, key=lambda version: counts[version.key_of_images], default=None)
    return most.revision if most else ""


def running_text(services: Services, healthy: Collection[str] | None) -> str:
    """Say which versions are :func:`serving`. A revision that names a tag gets its digest. If
    several revisions all have the same digest, it is shown once, after the list."""
    versions = serving(services, healthy)
    digests = {version.images[0].digest if version.images else "" for version in versions}
    tagged = {version.revision for version in versions if version.digest_of_tag}
    shared = f" at {min(digests)[:19]}" if len(digests) == 1 < len(tagged) else ""

    def name(version: Version) -> str:
        """Return a version's name, with the digest of its tag."""
        revision = arn_suffix(version.revision)
        digest = version.digest_of_tag
        return f"{revision} at {digest[:19]}" if digest and not shared else revision

    counts = sorted(Counter(map(name, versions)).items())
    listed = [f"{version} ({counted(count, 'task')})" for version, count in counts]
    return f"Now running: {and_list(listed)}{shared}" if counts else "No healthy tasks are running"


def copies_text(services: Services, copies: Collection[str]) -> str:
    """Say which services have a revision of ours: a pinned one, or one of ``copies`` (ARNs)."""
    ours = [
        service
        for service in services
        if service.version.is_pinned or service.primary.revision in copies
    ]
    if not ours:
        return ""
    pinned = any(service.version.is_pinned for service in ours)
    why = "pins each image by digest" if pinned else "replaces a deregistered revision"
    names = and_list([service.name for service in ours])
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
    """Whether its current tasks may take votes. Not if their version is known as bad."""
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


def may_run_beside(services: Sized) -> bool:
    """Whether a new node may run beside an old one although we change no members. That is so if one
    service has all declared nodes. Its desired count says nothing: somebody may have lowered it."""
    return len(services) == 1


def as_nodes(services: Sequence[ServiceTasks], up: Collection[str | None]) -> list[ServiceTasks]:
    """Return an item for each wanted node. In a service of several it is named by its task, and a
    task that is one too many is left out. ``up``: the tasks that serve."""
    nodes = []
    for service in services:
        if service.desired <= 1:
            nodes.append(service)
            continue
        ids = short_ids({*service.tasks})
        single = replace(service, desired=1)
        tasks = sorted(
            service.tasks, key=lambda task: (task not in up, task not in service.outdated, task)
        )
        for task in tasks[: service.desired]:
            own = frozenset({task})
            nodes.append(replace(single, name=ids[task], tasks=own, outdated=single.outdated & own))
        absent = replace(single, tasks=frozenset(), outdated=frozenset())
        nodes += [absent] * (service.desired - len(tasks))
    return nodes


def why_twins(services: Sequence[ServiceTasks]) -> str:
    """Say which static nodes run twice, and what that risks; empty: none does."""
    names = [service.name for service in services if service.has_twins]
    if not names or may_run_beside(services):
        return ""
    return (
        f"ECS started a second task with the same member ID in {', '.join(names)} because "
        "maximumPercent is over 100. The duplicates could form a separate, empty cluster, so "
        "continuing would lose data. To keep the data, roll back with minimumHealthyPercent 0 and "
        "maximumPercent 100"
    )
