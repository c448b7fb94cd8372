"""Reads an ECS service and its tasks: colours, addresses, health, number, and vote locks."""

from __future__ import annotations

import math
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from functools import cache, partial
from itertools import chain
from typing import Any, NamedTuple

from botocore.exceptions import ClientError

from quorumshift.adapters.aws.client import aws_error_code, aws_error_message, chunks
from quorumshift.adapters.aws.ecs.reader import (
    describe_definition,
    describe_services,
    describe_tasks,
    find_service,
    list_task_arns,
)
from quorumshift.domain.arns import arn_suffix
from quorumshift.domain.cluster.observation import Colour, Replacement, Task
from quorumshift.domain.cluster.replacement import TAG as REPLACEMENT_TAG
from quorumshift.domain.cluster.replacement import (
    format_replacement_tag,
    mark_leaving,
    parse_replacement_tag,
)
from quorumshift.domain.deployment.appspec import Blueprint
from quorumshift.domain.deployment.progress import TaskFailure
from quorumshift.domain.ecs.services import SPOT, ServiceDescription, parse_task_set
from quorumshift.domain.ecs.task_definitions import Definition
from quorumshift.domain.errors import ChangeRefused, MissingResource
from quorumshift.domain.handover.lock_record import (
    TAG,
    LockRecord,
    find_external_expiry,
    parse_lock_record,
)
from quorumshift.domain.handover.lock_record import TAG as LOCK_TAG
from quorumshift.domain.serialization import build_timestamped_key, select_record_tags
from quorumshift.ports.tasks import GreenTask, Roster

_AT_ONCE = 100
"""The most tasks that one call of GetTaskProtection takes."""
_PRIMARY = "PRIMARY"
_DRAINING = "DRAINING"
_STEADY = "STEADY_STATE"
_STOPPED = "STOPPED"
_MAY_ANSWER = ("RUNNING", "DEACTIVATING", "STOPPING")
"""The states in which the containers of a stopping task may still run (ECS Developer
Guide, "Task lifecycle")."""
_WANTED = ("UserInitiated", "SpotInterruption", "TerminationNotice", "InfrastructureHealth")
"""Stop codes that say nothing about the image."""
_SCALED = "Scaling activity initiated"
"""ECS's reason begins with this when the service does not need the task any more, as in a rollback.
A failed health check has the same stop code."""
_MAINTENANCE = (
    "ECS is performing maintenance",
    "is in DRAINING state",
    "Availability-zone rebalancing initiated",
    "Host EC2 (instance",
)
"""Parts of the reasons for a retirement, a drained instance, zone rebalancing and a lost instance.
They too may have that stop code, and may follow the service's name."""


def describe(
    ecs: Any, cluster: str, service: str, *, tags: bool = False, whole: bool = False
) -> dict[str, Any]:
    """Return the JSON of a service that must exist, or raise ``MissingResource`` if there is no
    active one. See ``describe_services`` for the options."""
    found = find_service(ecs, cluster, service, tags=tags, whole=whole)
    if found is None:
        raise MissingResource(
            f"no active service named {service} was found in ECS cluster {cluster}; deploy the "
            "stack, or correct the names in the configuration file"
        )
    return dict(found.described)


class EcsServiceSize:
    """Implements ``ports.ServiceSize``: the desired count, and the record of a replacement."""

    def __init__(self, ecs: Any, cluster: str, service: str) -> None:
        self._ecs = ecs
        self._cluster = cluster
        self._service = service

    def remember(self, replacement: Replacement) -> None:
        """Record a node replacement in the service's tags. Raises ``ChangeRefused``."""
        tags = [{"key": _key(replacement), "value": format_replacement_tag(replacement)}]
        try:
            self._ecs.tag_resource(resourceArn=self._described().arn, tags=tags)
        except ClientError as error:
            raise ChangeRefused(
                f"cannot add the {REPLACEMENT_TAG} tag to service {self._service}: "
                f"{aws_error_message(error)}. Nothing was changed"
            ) from error

    def forget(self, replacement: Replacement) -> None:
        """Remove a node replacement's record from the service's tags, including the copy that
        releases up to 0.10.0 stored under the plain key."""
        arn = self._described().arn
        self._ecs.untag_resource(resourceArn=arn, tagKeys=[_key(replacement), REPLACEMENT_TAG])

    def change(self, before: int, after: int) -> None:
        """Set ``desiredCount`` to ``after`` if it is ``before``."""
        if self._described().desired == before:
            self._ecs.update_service(
                cluster=self._cluster, service=self._service, desiredCount=after
            )

    def stop(self, task: str, reason: str) -> None:
        """Stop one task."""
        try:
            self._ecs.stop_task(cluster=self._cluster, task=task, reason=reason)
        except ClientError as error:
            if aws_error_code(error) != "InvalidParameterException":  # ECS has forgotten it
                raise

    def _described(self) -> ServiceDescription:
        (service,) = describe_services(self._ecs, self._cluster, [self._service])
        return service


def record_of_replacement(service: Mapping[str, Any]) -> Replacement | None:
    """The newest record in the tags of a service, as DescribeServices returns it."""
    records = map(
        parse_replacement_tag, select_record_tags(REPLACEMENT_TAG, service.get("tags")).values()
    )
    return max(filter(None, records), key=lambda record: record.since, default=None)


def _key(replacement: Replacement) -> str:
    return build_timestamped_key(REPLACEMENT_TAG, math.floor(replacement.since))


class TaskLocks:
    """Reads how the tasks of one cluster are protected, and which protections are our locks.

    Call ``protected_until`` before ``describe_tasks`` to compare a protection with our record: if
    the lock is renewed in between, the protection seems to end earlier than the record says, never
    later.
    """

    def __init__(self, ecs: Any, cluster: str) -> None:
        self._ecs = ecs
        self._cluster = cluster

    def protected_until(self, tasks: Sequence[str]) -> dict[str, float]:
        """ARN → end of the protection (epoch seconds), for the tasks that are protected.

        The ARNs in ECS's answer lack the name of the cluster, unlike those of all its other calls
        (AWS CLI's example of ``get-task-protection``). So the ids are compared.
        """
        asked = {arn_suffix(task): task for task in tasks}
        until = {}
        for some in chunks(tasks, _AT_ONCE):
            found = self._ecs.get_task_protection(cluster=self._cluster, tasks=some)
            for one in found["protectedTasks"]:
                if one.get("protectionEnabled") and one.get("expirationDate"):
                    until[asked[arn_suffix(one["taskArn"])]] = one["expirationDate"].timestamp()
        return until

    def listings(
        self, each: Sequence[Collection[str]], locks: Mapping[str, float]
    ) -> list[TaskListing]:
        """Describe the tasks of each service, by their ARNs. A lock that was released since
        ``locks`` were read has lost its record, and would look like somebody else's protection."""
        found = list(describe_tasks(self._ecs, self._cluster, [*chain(*each)], tags=True))
        others = [t["taskArn"] for t in found if t["taskArn"] in locks and not record_of(t)]
        locks = {at: locks[at] for at in locks if at not in others} | self.protected_until(others)
        return [TaskListing([t for t in found if t["taskArn"] in arns], locks) for arns in each]


class TaskListing(NamedTuple):
    """The running and the stopped tasks of a service. ``locks``: ARN → end of the protection."""

    tasks: list[dict[str, Any]]
    locks: Mapping[str, float]

    @property
    def arns(self) -> tuple[str, ...]:
        """Of all."""
        return tuple(task["taskArn"] for task in self.tasks)

    @property
    def stopped(self) -> list[dict[str, Any]]:
        """Those that have stopped, or are stopping."""
        return [task for task in self.tasks if task.get("desiredStatus") == _STOPPED]


def list_tasks(
    ecs: Any,
    cluster: str,
    services: Sequence[str],
    known: Mapping[str, Sequence[str]] | None = None,
    *,
    with_locks: bool = True,
) -> list[TaskListing]:
    """Read the tasks of each service. All share the calls that describe them: ECS throttles the
    reads of an account. ``known``: service → all its tasks, if none has stopped since."""
    reader, known = TaskLocks(ecs, cluster), known or {}
    listed = partial(list_task_arns, ecs, cluster)
    running = [listed(serviceName=one, desiredStatus="RUNNING") for one in services]
    locks = reader.protected_until([*chain(*running)]) if with_locks else {}
    # Listed last, so that a task that begins to stop meanwhile is in at least one list.
    each = [
        dict.fromkeys([*arns, *(known.get(one) or listed(serviceName=one, desiredStatus=_STOPPED))])
        for one, arns in zip(services, running, strict=True)
    ]
    return reader.listings(each, locks)


def _healthy(task: dict[str, Any]) -> set[str]:
    """The containers that run and pass their health check. One that has exited keeps its status."""
    running = (one for one in task.get("containers") or () if one.get("lastStatus") != _STOPPED)
    return {one["name"] for one in running if one.get("healthStatus") == "HEALTHY"}


def record_of(task: dict[str, Any]) -> LockRecord | None:
    """The record of our last lock, from the task's tags."""
    records = map(parse_lock_record, select_record_tags(TAG, task.get("tags")).values())
    return max(filter(None, records), key=lambda record: record.until, default=None)


def _listed_task_sets(service: dict[str, Any]) -> list[dict[str, Any]]:
    """DescribeTaskSets would need their ids: without any it is refused, though its model calls them
    optional (aws-cli's issue 5380)."""
    return list(service.get("taskSets") or ())


class EcsService:
    """Implements ``ports.TaskDiscovery``. Each task set has the id of its deployment."""

    def __init__(
        self,
        ecs: Any,
        cluster: str,
        service: str,
        container: str,
        task_sets: Callable[[dict[str, Any]], list[dict[str, Any]]] | None = None,
        aliases: Collection[str] = (),
        locate: Callable[[dict[str, Any]], str] = lambda task: "",
        definition: Callable[[str], Definition] | None = None,
    ) -> None:
        """``task_sets``: derives them from DescribeServices' response, if that lists none.
        ``aliases``: other names that ``container`` may have. ``locate``: returns the address of a
        task that has none of its own. ``definition``: reads a revision, to share a cache."""
        self._ecs = ecs
        self._cluster = cluster
        self._service = service
        self._container = container
        self._names = {container, *aliases}
        self._definition = definition or cache(partial(describe_definition, ecs))
        self._task_sets = task_sets or _listed_task_sets
        self._address = lambda task: _address(task) or locate(task)

    def roster(self, deployment: str | None) -> Roster:
        """All tasks that run and have an address. Raises ``MissingResource`` if there is no such
        service, or if a task only has an IPv6 address."""
        service = self._describe_service()
        (listing,) = list_tasks(self._ecs, self._cluster, [self._service])
        return self.roster_of(listing, service, deployment)

    def roster_of(
        self, listing: TaskListing, service: dict[str, Any], deployment: str | None
    ) -> Roster:
        """Like :meth:`roster`, from what has been read."""
        sets, (found, locks) = self._task_sets(service), listing
        colours = _colours(sets, deployment)
        ended = {self._address(task) for task in found if task.get("lastStatus") == _STOPPED}
        replacement = record_of_replacement(service)
        tasks = (
            Task(
                arn=str(task["taskArn"]),
                address=address,
                colour=_colour_of(task, colours),
                ready=self._is_ready(task),
                locked_until=(until := locks.get(str(task["taskArn"]))),
                foreign_until=find_external_expiry(record_of(task), until),
                zone=str(task.get("availabilityZone") or ""),
                instance=arn_suffix(task.get("containerInstanceArn") or ""),
                unchecked=task.get("healthStatus") == "UNKNOWN" and not _healthy(task),
                healthy=tuple(sorted(_healthy(task))),
                containers=tuple(sorted(one["name"] for one in task.get("containers") or ())),
                spot=task.get("capacityProviderName") == SPOT,
                successor=deployment is None
                and address in ended
                and until is None
                and record_of(task) is None,
            )
            for task in found
            if task.get("desiredStatus") != _STOPPED and (address := self._address(task))
        )
        return Roster(
            # During a deployment all blue tasks leave, and the record waits.
            tasks=mark_leaving(tasks, replacement if deployment is None else None),
            replacement=replacement,
            unreadable=tuple(_unreadable(service, found)),
            desired=int(service["desiredCount"]),
            steady=_is_steady(sets, deployment),
            green_is_primary=_find_primary_deployment(sets) == deployment,
            stopping=tuple(
                address
                for task in found
                if task.get("desiredStatus") == _STOPPED
                and task.get("lastStatus") in _MAY_ANSWER
                and (address := self._address(task))
            ),
            stopped=frozenset(map(self._address, listing.stopped)),
            scaled_in=_scaled_in(
                task for task in found if _colour_of(task, colours) is Colour.BLUE
            ),
        )

    def list_running_servers(self) -> dict[str, str]:
        """Return the address of each task whose server may be running, by the task's ARN."""
        (listing,) = list_tasks(self._ecs, self._cluster, [self._service], with_locks=False)
        return {
            str(task["taskArn"]): address
            for task in listing.tasks
            if self._may_run_server(task) and (address := self._address(task))
        }

    def _may_run_server(self, task: dict[str, Any]) -> bool:
        """Whether the server's container has started, and hasn't stopped for good. A task's own
        status isn't enough, because it stays ``PENDING`` while it waits for a sidecar."""
        statuses = {
            container.get("lastStatus")
            for container in task.get("containers") or ()
            if container["name"] in self._names
        }
        if task.get("desiredStatus") == _STOPPED:
            return task.get("lastStatus") in _MAY_ANSWER and statuses != {_STOPPED}
        return statuses != {"PENDING"}

    def running(self, deployment: str) -> tuple[GreenTask, ...]:
        """The images that the green tasks run, as ECS pulled them. A task that is still starting,
        and has no digest yet, runs nothing."""
        green = self._green_ids(deployment)
        return tuple(
            GreenTask(
                task=str(task["taskArn"]),
                task_definition=str(task["taskDefinitionArn"]),
                image=str(container.get("image") or ""),
                digest=str(container.get("imageDigest") or ""),
            )
            for task in self._tasks("RUNNING")
            if task.get("startedBy") in green
            for container in task.get("containers") or []
            if container["name"] in self._names
            and (container.get("imageDigest") or task.get("lastStatus") == "RUNNING")
        )

    def failures(self, deployment: str) -> tuple[TaskFailure, ...]:
        """The green tasks that failed, oldest first. ECS remembers a stopped task for about an
        hour."""
        failed = [task for task in self._tasks(_STOPPED) if not _was_wanted(task)]
        return self.failures_in(failed, self._green_ids(deployment)) if failed else ()

    def failures_in(
        self, stopped: Iterable[dict[str, Any]], sets: Collection[str]
    ) -> tuple[TaskFailure, ...]:
        """Like :meth:`failures`, among these tasks. ``sets``: ids of the task sets that count."""
        dead = [task for task in stopped if task.get("startedBy") in sets and not _was_wanted(task)]
        dead.sort(key=lambda task: str(task.get("stoppedAt") or task.get("stoppingAt") or ""))
        return tuple(self._failure(task) for task in dead)

    def failure_of(self, task: dict[str, Any]) -> TaskFailure | None:
        """Why a task has stopped, if it has and nobody wanted that."""
        failed = task.get("desiredStatus") == _STOPPED and not _was_wanted(task)
        return self._failure(task) if failed else None

    def revisions(self) -> dict[str, str]:
        """Address of a running task → ARN of its task definition."""
        found = (
            (self._address(task), str(task["taskDefinitionArn"])) for task in self._tasks("RUNNING")
        )
        return {address: revision for address, revision in found if address}

    def digest(self, revision: str) -> str:
        """The digest that the oldest running task of this revision (ARN) has pulled; empty: none
        has. A younger task may have pulled another one, after the tag had moved."""
        pulled = [
            (str(task.get("createdAt")), str(container["imageDigest"]))
            for task in self._tasks("RUNNING")
            if task["taskDefinitionArn"] == revision
            for container in task.get("containers") or []
            if container["name"] in self._names and container.get("imageDigest")
        ]
        return min(pulled, default=("", ""))[1]

    def live(self) -> str:
        """ARN of the task definition that serves now. It is the primary task set's: the service's
        own one is the template's."""
        return str(self._primary(self._describe_service())["taskDefinition"])

    def find_primary_deployment(self) -> str:
        """Return the ID of the deployment that created the primary task set, or an empty string."""
        return _find_primary_deployment(self._task_sets(self._describe_service()))

    def blueprint(self, port: int) -> Blueprint:
        """The settings of the serving task set. ``port``: the one behind the load balancer, which
        may be another container's than the one that is deployed."""
        service = self._describe_service()
        primary = parse_task_set(self._primary(service))
        fronts = (one.container for one in primary.targets if one.port == port)
        return Blueprint(
            container=next(fronts, self._container),
            port=port,
            # The service has what was configured. The task set has the version that LATEST was
            # then.
            platform_version=service.get("platformVersion") or None,
            network=primary.placement if primary.placement.subnets else None,
            capacity=primary.capacity,
        )

    def _describe_service(self) -> dict[str, Any]:
        return describe(self._ecs, self._cluster, self._service, tags=True)

    def _primary(self, service: dict[str, Any]) -> dict[str, Any]:
        for task_set in self._task_sets(service):
            if task_set.get("status") == _PRIMARY:
                return task_set
        raise MissingResource(
            f"service {self._service} has no tasks serving traffic. Either the service is still "
            "starting, or deployment.engine does not match its deployment controller"
        )

    def _green_ids(self, deployment: str) -> set[str]:
        sets = self._task_sets(self._describe_service())
        return {str(one["id"]) for one in sets if one.get("externalId") == deployment}

    def _tasks(self, desired: str) -> Iterator[dict[str, Any]]:
        arns = list_task_arns(
            self._ecs, self._cluster, serviceName=self._service, desiredStatus=desired
        )
        return describe_tasks(self._ecs, self._cluster, arns, tags=True)

    def _is_ready(self, task: dict[str, Any]) -> bool:
        if task.get("lastStatus") != "RUNNING":
            return False
        health = task.get("healthStatus") or "UNKNOWN"
        if health == "UNKNOWN":
            # A check has not run yet, or there is none that counts for ECS. A sidecar may keep it
            # so for good (ECS API Reference, HealthCheck), so the containers decide.
            return self._must_be_healthy(str(task["taskDefinitionArn"])) <= _healthy(task)
        return bool(health == "HEALTHY")

    def _must_be_healthy(self, task_definition: str) -> frozenset[str]:
        """The containers with a health check that are essential, or the service's own."""
        return frozenset(
            one.name
            for one in self._definition(task_definition).containers
            if one.health_command and (not one.optional or one.name in self._names)
        )

    def _failure(self, task: dict[str, Any]) -> TaskFailure:
        containers = task.get("containers") or []
        ours = [one for one in containers if one.get("name") in self._names]
        reason = str(task.get("stoppedReason") or "no reason was given")
        detail = ours[0].get("reason") if ours else None
        return TaskFailure(
            task=str(task["taskArn"]),
            reason=f"{reason}: {detail}" if detail else reason,
            exit_code=ours[0].get("exitCode") if ours else None,
        )


def _unreadable(service: dict[str, Any], tasks: Iterable[dict[str, Any]]) -> Iterator[str]:
    """Our tags whose values cannot be parsed."""
    for key, text in select_record_tags(REPLACEMENT_TAG, service.get("tags")).items():
        if parse_replacement_tag(text) is None:
            yield f"{key} of the service"
    for task in tasks:
        for key, text in select_record_tags(LOCK_TAG, task.get("tags")).items():
            if task.get("desiredStatus") != _STOPPED and parse_lock_record(text) is None:
                yield f"{key} of task {arn_suffix(task['taskArn'])}"


def _find_primary_deployment(sets: Sequence[dict[str, Any]]) -> str:
    primary = next((task_set for task_set in sets if task_set.get("status") == _PRIMARY), {})
    return str(primary.get("externalId") or "")


def _colours(sets: Sequence[dict[str, Any]], deployment: str | None) -> dict[str, Colour]:
    """Task set → its colour for ``deployment``; see ``ports.TaskDiscovery``."""
    own = [one for one in sets if deployment is not None and one.get("externalId") == deployment]
    rest = [one for one in sets if one not in own]
    blue = [one for one in rest if one.get("status") == _PRIMARY] or _replaced(own, rest)
    other = Colour.GREEN if deployment is None else Colour.NONE
    return {
        str(one["id"]): Colour.GREEN if one in own else Colour.BLUE if one in blue else other
        for one in sets
    }


def _replaced(own: list[dict[str, Any]], rest: list[dict[str, Any]]) -> list[dict[str, Any]]:
    """The task sets that ``own``, which serves now, has replaced.

    A task set that is younger belongs to a later deployment. One that is draining is left over from
    an earlier deployment, unless there is no other.
    """
    made = [one["createdAt"] for one in own if one.get("createdAt")]
    older = [
        one for one in rest if not made or not one.get("createdAt") or one["createdAt"] <= made[0]
    ]
    return [one for one in older if one.get("status") != _DRAINING] or older


def _colour_of(task: dict[str, Any], colours: dict[str, Colour]) -> Colour:
    known = colours.get(str(task.get("startedBy")))
    if known is not None:
        return known
    # Its task set is gone already, or was created after the task sets were listed.
    return Colour.NONE if colours else Colour.BLUE


def _was_wanted(task: dict[str, Any]) -> bool:
    reason = str(task.get("stoppedReason") or "")
    by_aws = task.get("stopCode") in _WANTED or any(part in reason for part in _MAINTENANCE)
    return by_aws or reason.startswith(_SCALED)


def _scaled_in(tasks: Iterable[dict[str, Any]]) -> float | None:
    """When ECS last scaled in (see ``Roster``). It remembers a stopped task for about an hour."""
    ended = [
        (at.timestamp(), str(task.get("stoppedReason") or "").startswith(_SCALED))
        for task in tasks
        if task.get("desiredStatus") == _STOPPED
        and (at := task.get("stoppingAt") or task.get("stoppedAt"))
    ]
    at, scaled = max(ended, default=(0.0, False))
    return at if scaled else None


def _is_steady(sets: Sequence[dict[str, Any]], deployment: str | None) -> bool:
    wanted = Colour.BLUE if deployment is None else Colour.GREEN
    colours = _colours(sets, deployment)
    ours = [one for one in sets if colours[str(one["id"])] is wanted]
    return bool(ours) and all(one.get("stabilityStatus") == _STEADY for one in ours)


def _address(task: dict[str, Any]) -> str:
    for attachment in task.get("attachments") or []:
        for detail in attachment.get("details") or []:
            if detail.get("name") == "privateIPv4Address":
                return str(detail.get("value") or "")
    for container in task.get("containers") or []:
        for interface in container.get("networkInterfaces") or []:
            if interface.get("privateIpv4Address"):
                return str(interface["privateIpv4Address"])
    if task.get("lastStatus") == "RUNNING" and _has_ipv6(task):
        raise MissingResource(
            f"task {str(task['taskArn']).rpartition('/')[2]} has only an IPv6 address, but "
            "quorumshift and the nodes communicate over IPv4. Run the tasks in IPv4 or dual-stack "
            "subnets"
        )
    return ""


def own_address(task: dict[str, Any]) -> str:
    """The IPv4 address of a task's own network interface; empty: it has none."""
    return _address({**task, "lastStatus": ""})


def _has_ipv6(task: dict[str, Any]) -> bool:
    details = (each for one in task.get("attachments") or [] for each in one.get("details") or [])
    containers = task.get("containers") or []
    interfaces = (each for one in containers for each in one.get("networkInterfaces") or [])
    return any(str(each.get("name")).lower() == "ipv6address" for each in details) or any(
        each.get("ipv6Address") for each in interfaces
    )
