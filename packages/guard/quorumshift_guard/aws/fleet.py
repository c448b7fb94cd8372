"""Reads and updates the ECS services of one cluster, and finds members that are listed by name.

A *listing* is a service's raw ECS tasks and their locks. A *roster* is the parsed form that all
engines share. A task is *current* if its service's primary deployment started it, and otherwise
*outdated*.
"""

import ipaddress
import math
import sys
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, replace
from functools import cache, partial
from typing import Any

from botocore.exceptions import ClientError

from quorumshift.adapters.aws.alarms import AlarmConfiguration, fetch_alarms, read_alarm_states
from quorumshift.adapters.aws.client import (
    EcsClient,
    aws_error_code,
    aws_error_message,
    describe_organization_denial,
    find_denied_action,
    paginate,
)
from quorumshift.adapters.aws.ecs.instances import has_static_port
from quorumshift.adapters.aws.ecs.reader import describe_definition, describe_services
from quorumshift.adapters.aws.ecs.service import (
    EcsService,
    TaskListing,
    TaskLocks,
    list_tasks,
    own_address,
)
from quorumshift.adapters.connection import endpoint
from quorumshift.domain.arns import arn_suffix
from quorumshift.domain.cluster.observation import Colour, RaftView
from quorumshift.domain.deployment.progress import Alarm, TaskFailure
from quorumshift.domain.ecs.task_definitions import Definition
from quorumshift.domain.errors import ChangeRefused, DeploymentRefused, MissingResource, Transient
from quorumshift.domain.text import one_line
from quorumshift.ports.raft import RaftControl
from quorumshift.ports.system import Clock
from quorumshift.ports.tasks import GreenTask, Roster
from quorumshift_guard.aws import images
from quorumshift_guard.model.services import (
    EcsDeploymentRef,
    ListedTask,
    ServiceState,
    ServiceTasks,
)
from quorumshift_guard.model.versions import Version

_MAX_UNPACED_SERVICES = 9
_MAX_LISTINGS_PER_SECOND = 15
"""An account may read tasks 20 times a second, after a burst of 100 (ECS API Reference, "Request
throttling")."""
TOO_MANY = "active deployments exist"
"""ECS refuses a sixth unfinished deployment with these words (aws/containers-roadmap 2836)."""
_TOO_MANY_ADVICE = (
    " A deployment stays active as long as it has a task, even a locked one. Finish the latest "
    "deployment with `quorumshift resume`, or roll it back with `quorumshift stop`"
)
_STARTING = ("PROVISIONING", "PENDING")
Listings = Mapping[str, TaskListing]
"""The tasks of each service, by service name."""
_NO_SUCH_REVISION = ("ClientException", "InvalidParameterException")


def is_deployment_limit_error(error: Exception | None) -> bool:
    """Return whether ECS rejected a deployment because the service has too many unfinished ones."""
    return isinstance(error, DeploymentRefused) and TOO_MANY in str(error)


def _get_timestamp(task: Mapping[str, Any], key: str) -> float:
    """Return the task's time under ``key`` in epoch seconds, or 0 if it isn't set."""
    return float(task[key].timestamp()) if task.get(key) else 0.0


def _build_task_sets(service: Mapping[str, Any]) -> list[dict[str, Any]]:
    """Return a service's deployments in the shape of task sets."""
    return [
        {**deployment, "externalId": deployment["id"]}
        for deployment in service.get("deployments") or ()
    ]


class Fleet:
    """Implements ``ports.TaskDiscovery`` for all services of a cluster.

    While tasks are outdated they are blue, and the current ones are green. Between deployments all
    are blue.
    """

    def __init__(
        self,
        ecs: EcsClient,
        cluster: str,
        services: Sequence[str],
        container: str,
        *aliases: str,
        locate: Callable[[Mapping[str, Any]], str] = lambda task: "",
        pace: Clock | None = None,
        find_volumes: Callable[[Definition], tuple[str, ...]] | None = None,
    ) -> None:
        """Create a reader for each service.

        ``aliases``: other names that the node's container may have.
        ``locate``: finds a task's address through its container instance.
        ``pace``: the clock for rate limiting, which Lambda functions need because they list often.
        ``find_volumes``: returns a task definition's persistent mount points.
        """
        self._find_volumes = find_volumes
        self._pace = pace
        self._ecs = ecs
        self._cluster = cluster
        self.definition = cache(partial(describe_definition, ecs))  # a revision never changes
        self._denied: set[str] = set()
        self._readers = {
            service: EcsService(
                ecs, cluster, service, container, _build_task_sets, aliases, locate, self.definition
            )
            for service in services
        }
        self._first = self._readers[services[0]]
        self._containers = (container, *aliases)
        self._planned = dict[str, Version]()
        self._settings: dict[str, frozenset[tuple[str, str]]] = {}

    def read_active_services(self) -> tuple[tuple[ServiceState, ...], tuple[str, ...]]:
        """Return the active services in the configured order, and the names of the others."""
        active = {
            service.name: ServiceState(service.described)
            for service in describe_services(self._ecs, self._cluster, [*self._readers], tags=True)
            if service.is_active
        }
        missing = tuple(name for name in self._readers if name not in active)
        return tuple(active[name] for name in self._readers if name in active), missing

    def read_services(self) -> tuple[ServiceState, ...]:
        """Describe all services, in the configured order. Raises ``MissingResource``."""
        services, missing = self.read_active_services()
        if missing:
            raise MissingResource(
                f"no active service {missing[0]} found in ECS cluster {self._cluster}. Fix "
                "cluster.services or names.service and redeploy the stack"
            )
        return services

    def given_up_since(self, at: float) -> str:
        """Return the text of an event after ``at`` in which ECS gave up on a deployment, or an
        empty string."""
        return next(
            filter(
                None, (service.find_failure_event_since(at) for service in self.read_services())
            ),
            "",
        )

    def read_services_with_tasks(self) -> tuple[ServiceState, ...]:
        """Describe all services, including their tasks.

        If reading tasks is denied, warn once and return the services without tasks, so that a
        missing permission can't block ``stop``.
        """
        services = self.read_services()
        try:
            return self.with_listed_tasks(services)
        except ClientError as error:
            if not (action := find_denied_action(error)):
                raise
            if action not in self._denied:
                self._denied.add(action)
                cause = describe_organization_denial(error) or f"missing permission {action}"
                warning = f"quorumshift: {cause}; comparing task definition revisions only"
                print(one_line(warning), file=sys.stderr)
            return services

    def with_listed_tasks(self, services: tuple[ServiceState, ...]) -> tuple[ServiceState, ...]:
        """Fetch these services' tasks from ECS, and return the services with the tasks attached."""
        names = [service.name for service in services]
        listings = self._list_tasks_paced(names, {}, with_locks=False)
        return self.with_tasks(services, dict(zip(names, listings, strict=True)))

    def with_tasks(
        self, services: Sequence[ServiceState], listings: Listings
    ) -> tuple[ServiceState, ...]:
        """Return the services with their listed tasks, oldest first, and their primary revision's
        version."""

        def oldest_first(name: str) -> list[dict[str, Any]]:
            return sorted(listings[name].tasks, key=lambda task: str(task.get("createdAt")))

        return tuple(
            replace(
                service,
                tasks=tuple(
                    self._parse_task(service.name, task) for task in oldest_first(service.name)
                ),
                planned=self.read_version(service.primary.revision),
                revisions=self._settings,
            )
            for service in services
        )

    def _parse_task(self, service: str, task: dict[str, Any]) -> ListedTask:
        """Convert an entry from DescribeTasks, including the version that the task runs."""
        status = task.get("lastStatus")
        exited = any("exitCode" in container for container in task.get("containers") or ())
        starting = status in _STARTING or task.get("stopCode") == "TaskFailedToStart"
        return ListedTask(
            arn=str(task["taskArn"]),
            version=images.with_pulled_digests(self.read_version(task["taskDefinitionArn"]), task),
            address=own_address(task),
            wanted=task.get("desiredStatus") != "STOPPED",
            started=exited or not starting,
            healthy=status == "RUNNING" and task.get("healthStatus") != "UNHEALTHY",
            failure=self._readers[service].failure_of(task),
            created=_get_timestamp(task, "createdAt"),
            pulled=_get_timestamp(task, "pullStartedAt"),
            exited=_get_timestamp(task, "executionStoppedAt") or _get_timestamp(task, "stoppedAt"),
        )

    def read_version(self, revision: str) -> Version:
        """Return the images and settings that a revision (ARN) specifies, and cache them.

        For a deleted revision, the version has only the ARN, and its ``settings`` are empty.
        """
        if revision not in self._planned:  # a revision never changes
            try:
                definition = self.definition(revision).described
                version = images.parse_version(revision, definition, self._containers)
                self._settings[revision] = images.flatten_settings(definition)
            except ClientError as error:
                if aws_error_code(error) not in _NO_SUCH_REVISION:
                    raise
                version = Version(revision)
            self._planned[revision] = version
        return self._planned[revision]

    def has_containers_of(self, revision: str, other: Mapping[str, Any]) -> bool:
        """Whether a revision (ARN) still exists, and has the containers of another definition."""
        if not self.read_version(revision).settings:  # the revision was deleted
            return False
        # Ignore the digests that a rollback has put in place of image tags.
        definition = images.without_pins(self.definition(revision).described)
        key = "containerDefinitions"
        return bool(definition[key] == images.without_pins(other)[key])

    def fetch_listings(
        self, names: Sequence[str], cached_arns: Mapping[str, Sequence[str]] | None = None
    ) -> Listings:
        """Fetch these services' tasks and locks. ``cached_arns`` holds task ARNs from an earlier
        listing, which saves one ListTasks call for each of its services."""
        return dict(
            zip(
                names,
                self._list_tasks_paced(names, cached_arns or {}, with_locks=True),
                strict=True,
            )
        )

    def _list_tasks_paced(
        self, names: Sequence[str], cached_arns: Mapping[str, Sequence[str]], *, with_locks: bool
    ) -> list[TaskListing]:
        """List the tasks. After a listing of many services, wait until the quota has recovered."""
        clock = self._pace if len(names) > _MAX_UNPACED_SERVICES else None
        started_at = clock.now() if clock else 0.0
        listings = list_tasks(self._ecs, self._cluster, names, cached_arns, with_locks=with_locks)
        if clock:
            # Count a ListTasks call for running and one for stopped tasks, less those that were
            # saved.
            calls = 2 * len(names) - len(cached_arns)
            clock.sleep(max(0.0, started_at + calls / _MAX_LISTINGS_PER_SECOND - clock.now()))
        return listings

    def refresh_listings(
        self, arns_by_service: Mapping[str, Sequence[str]], running: Sequence[str]
    ) -> Listings:
        """Describe tasks whose ARNs are already known, without listing them again. Locks are read
        only for the ``running`` tasks, since no others can be protected."""
        reader = TaskLocks(self._ecs, self._cluster)
        locks = reader.protected_until(running)
        return dict(
            zip(arns_by_service, reader.listings([*arns_by_service.values()], locks), strict=True)
        )

    def build_roster(
        self, services: Sequence[ServiceState], *, deploying: bool, listings: Listings | None = None
    ) -> tuple[Roster, tuple[ServiceTasks, ...]]:
        """Return the whole cluster's roster, and a summary of each service's tasks.

        The tasks are fetched unless ``listings`` is given. A single service's roster colours its
        primary deployment blue, so its other tasks are outdated. The cluster's roster recolours
        them as the class describes.
        """
        listings = listings or self.fetch_listings([service.name for service in services])
        rosters = [
            self._readers[service.name].roster_of(
                listings[service.name], dict(service.described), deployment=None
            )
            for service in services
        ]
        service_tasks = tuple(
            ServiceTasks(
                name=service.name,
                desired=roster.desired,
                tasks=frozenset(task.arn for task in roster.tasks),
                outdated=frozenset(
                    task.arn for task in roster.tasks if task.colour is not Colour.BLUE
                ),
                # Whether ECS can start a task before it stops one. A fixed host port prevents that.
                surges=service.surges
                and not any(map(has_static_port, listings[service.name].tasks)),
            )
            for service, roster in zip(services, rosters, strict=True)
        )
        outdated = frozenset().union(*(service.outdated for service in service_tasks))
        current_colour = Colour.GREEN if deploying or outdated else Colour.BLUE
        volumes = self._read_volumes(listings)
        cluster_roster = Roster(
            tasks=tuple(
                replace(
                    task,
                    colour=Colour.BLUE if task.arn in outdated else current_colour,
                    volumes=volumes.get(task.arn, ()),
                )
                for roster in rosters
                for task in roster.tasks
            ),
            desired=sum(roster.desired for roster in rosters),
            steady=not outdated
            and all(len(service.tasks) == service.desired for service in service_tasks),
            stopping=tuple(address for roster in rosters for address in roster.stopping),
            # Any ``quorumshift replace`` in progress, the last scale-in, and unparsable tags.
            replacement=rosters[0].replacement if rosters else None,
            scaled_in=rosters[0].scaled_in if len(rosters) == 1 else None,
            unreadable=tuple(tag for roster in rosters for tag in roster.unreadable),
        )
        return cluster_roster, service_tasks

    def _read_volumes(self, listings: Listings) -> dict[str, tuple[str, ...]]:
        """Return the persistent mount points of each task whose revision still exists."""
        if self._find_volumes is None:
            return {}
        return {
            task["taskArn"]: self._find_volumes(self.definition(task["taskDefinitionArn"]))
            for listing in listings.values()
            for task in listing.tasks
            if self.read_version(task["taskDefinitionArn"]).keeps_data
        }

    def roster(self, deployment: str | None) -> Roster:
        """List the tasks of all services. If a deployment is given, the current tasks are green."""
        return self.build_roster(self.read_services(), deploying=deployment is not None)[0]

    def running(self, deployment: str) -> tuple[GreenTask, ...]:
        """Return the running tasks of each service's primary deployment."""
        readers = (
            (self._readers[service.name], service.primary.id) for service in self.read_services()
        )
        return tuple(task for service, primary in readers for task in service.running(primary))

    def failures(self, deployment: str) -> tuple[TaskFailure, ...]:
        """Return the current tasks that failed."""
        return tuple(
            task
            for service in self.read_services_with_tasks()
            for task in service.list_task_failures(service.primary.id)
        )

    def revisions(self) -> dict[str, str]:
        """Map each running task's address to its task definition's ARN."""
        return {
            address: arn
            for reader in self._readers.values()
            for address, arn in reader.revisions().items()
        }

    def live(self) -> str:
        """ARN of the first service's primary revision."""
        return self._first.live()

    def digest(self, revision: str) -> str:
        """Return the image digest that the first service runs with this revision, or an empty
        string."""
        return self._first.digest(revision)

    def deploy(
        self,
        service: str,
        revision: str,
        changes: Mapping[str, Any] | None = None,
        *,
        force: bool = True,
    ) -> EcsDeploymentRef:
        """Start a deployment of one service. ``changes``: further parameters of UpdateService.
        Without ``force``, ECS starts none if nothing changes. Raises ``DeploymentRefused``."""
        try:
            response = self._ecs.update_service(
                cluster=self._cluster,
                service=service,
                taskDefinition=revision,
                forceNewDeployment=force,
                **(changes or {}),
            )
        except ClientError as error:
            message = aws_error_message(error)
            advice = _TOO_MANY_ADVICE if TOO_MANY in message else ""
            raise DeploymentRefused(
                f"ECS rejected the deployment of {arn_suffix(revision)} to service "
                f"{service}: {message}{advice}"
            ) from error
        primary = ServiceState(response["service"]).primary
        if primary.revision != revision:
            raise Transient(f"the new deployment of {service} is not visible in ECS yet; try again")
        return primary

    def tag(self, service: ServiceState, tags: Mapping[str, str]) -> None:
        """Set tags of a service. Raises ``ChangeRefused``."""
        ecs_tags: list[Any] = [{"key": key, "value": value} for key, value in tags.items()]
        try:
            self._ecs.tag_resource(resourceArn=service.described["serviceArn"], tags=ecs_tags)
        except ClientError as error:
            if find_denied_action(error):
                raise
            raise ChangeRefused(
                f"ECS rejected tag {next(iter(tags))} on {service.name}: {aws_error_message(error)}"
            ) from error

    def untag(self, service: ServiceState, keys: Sequence[str]) -> None:
        """Remove tags of a service."""
        self._ecs.untag_resource(resourceArn=service.described["serviceArn"], tagKeys=[*keys])

    def abandon(self, service: str) -> bool:
        """Have ECS roll back the service's running deployment. Returns whether there was one."""
        arguments: dict[str, Any] = {"cluster": self._cluster, "service": service}
        list_page = self._ecs.list_service_deployments
        running = ["PENDING", "IN_PROGRESS"]
        try:
            deployments = list(
                paginate(list_page, "serviceDeployments", status=running, **arguments)
            )
            for deployment in deployments:
                self._ecs.stop_service_deployment(
                    serviceDeploymentArn=deployment["serviceDeploymentArn"], stopType="ROLLBACK"
                )
        except ClientError as error:  # it has ended, or ECS cannot do that for this service
            print(
                one_line(f"ECS could not roll back {service}: {aws_error_message(error)}"),
                file=sys.stderr,
            )
            return False
        return bool(deployments)


@dataclass(frozen=True, slots=True)
class AlarmsAtStart:
    """The state of the team's alarms when a deployment begins.

    ``firing_since``: when each firing alarm began firing, in epoch seconds, or infinity if unknown.
    ``missing``: the alarms that don't exist, and so can't stop the deployment.
    """

    firing_since: dict[str, float]
    missing: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True)
class NamedAlarms:
    """Implements ``ports.AlarmReader`` for the alarms of ``alarms.own``."""

    cloudwatch: Any
    names: tuple[str, ...]

    def describe(self) -> tuple[Alarm, ...]:
        """Read each alarm's state from CloudWatch."""
        return read_alarm_states(self.cloudwatch, AlarmConfiguration(self.names, off=False))

    def read_at_start(self) -> AlarmsAtStart:
        """Read which alarms are already firing, and which don't exist."""
        alarms = list(fetch_alarms(self.cloudwatch, self.names))
        existing = {alarm["AlarmName"] for alarm in alarms}
        firing = (alarm for alarm in alarms if alarm["StateValue"] == "ALARM")
        times = {
            alarm["AlarmName"]: alarm.get("StateTransitionedTimestamp")
            or alarm.get("StateUpdatedTimestamp")
            for alarm in firing
        }
        return AlarmsAtStart(
            {name: time.timestamp() if time else math.inf for name, time in times.items()},
            missing=tuple(name for name in self.names if name not in existing),
        )


class NamedMembers:
    """Wraps a ``ports.RaftControl`` whose members are listed by DNS name. A member is at the
    address of the task that reports its id. Otherwise it keeps its name, and has no task."""

    def __init__(self, raft: RaftControl) -> None:
        self._raft = raft

    def __getattr__(self, name: str) -> Any:
        return getattr(self._raft, name)

    def observe(self, addresses: Sequence[str]) -> RaftView:
        """Query the nodes, and replace each member's DNS name with the address of the task that
        reports its ID. Drop a report made under a DNS name if the same member also reported by IP.
        """
        view = self._raft.observe(addresses)
        address_by_id = {
            report.raft_id: address for address, report in view.reports.items() if _is_ip(address)
        }
        members = tuple(
            member
            if _is_ip(member.address)
            else replace(member, address=address_by_id.get(member.raft_id, member.address))
            for member in view.members
        )
        reports = {
            address: report
            for address, report in view.reports.items()
            if _is_ip(address) or report.raft_id not in address_by_id
        }
        # Failing to locate a member's task matters only for removals, and static members stay.
        harmless = {member.why_not_located() for member in view.members}
        unknown = tuple(text for text in view.unknown if text not in harmless)
        return replace(view, members=members, reports=reports, unknown=unknown)


def _is_ip(address: str) -> bool:
    try:
        ipaddress.ip_address(endpoint(address)[0])
    except ValueError:
        return False
    return True
