"""Simulates one ECS service, with its task sets and their tasks.

Every service has task sets here. Under the ECS controller, the API calls them *deployments*. A
*place* is a subnet with its zone. A task is *wanted* while its desired status is RUNNING, and
*leaving* when it's due to be replaced. ``uncertain`` selects behaviour that AWS doesn't document.
"""

import threading
import time
import uuid
from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from typing import Any, Protocol

from moto.ecs.exceptions import ECSException

from awsstage.core.unsupported import NotStaged
from awsstage.core.world import ACCOUNT, REGION, World
from awsstage.ecs import placement
from awsstage.ecs.capacity import VCPU_LIMIT_REACHED, choose_provider
from awsstage.ecs.deployment_configuration import ROLLING, get_strategy, parse_percentages
from awsstage.ecs.hosts import AWSVPC, BRIDGE, EC2, Hosts, get_network_mode
from awsstage.ecs.instances_file import InstancesFile
from awsstage.ecs.rolling import passes
from awsstage.ecs.service_events import ServiceEvents
from awsstage.ecs.task_sets import ACTIVE, PRIMARY, STEADY, TaskSet, generate_task_set_id
from awsstage.ecs.tasks import discovery, notices, protection
from awsstage.ecs.tasks.environment import Host
from awsstage.ecs.tasks.life import TaskLife
from awsstage.ecs.tasks.record import (
    RUNNING,
    SPOT_INTERRUPTION,
    STOPPED,
    Place,
    TaskRecord,
    now,
)
from awsstage.ecs.uncertain import Uncertain

RETENTION_SECONDS = 3600.0
"""The simulated time for which a stopped task can still be described."""
MIN_RETENTION_REAL_SECONDS = 60.0

DEFAULT_MAXIMUM_PERCENT = 200.0
MAX_DEPLOYMENTS = 5


class TaskPlatform(Host, Protocol):
    """The scheduler's resources that a service needs to run tasks on Fargate or EC2. ``lacking``
    holds the zones and capacity providers that have no capacity for new tasks."""

    lacking: set[str]
    hosts: Hosts

    @property
    def uncertain(self) -> Uncertain:
        """The settings for ECS behaviour that AWS doesn't document."""

    def next(self) -> int:
        """Allocate the next task number, starting from 0."""

    def tasks(self) -> list[TaskRecord]:
        """Return every service's tasks."""

    def exceeds_quota(self, provider: str, task_definition: Mapping[str, Any]) -> bool:
        """Return whether one more Fargate task would exceed the account's vCPU quota."""


class Deployment(Protocol):
    """A service deployment."""

    @property
    def arn(self) -> str:
        """The service deployment's ARN."""

    @property
    def active(self) -> bool:
        """Whether the deployment has yet to reach a final status."""


class Service:
    """The runtime state of a service.

    ``record``: moto's record, with the name, desired count, task definition, network and so on.
    ``record.kept`` holds further request parameters, under their API names.
    ``deployment``: the latest deployment by the ECS controller.
    ``started``: the number of tasks started so far.
    ``lock``: held during a rolling scheduler pass, and while changing the state that the scheduler
    works towards. Acquire it before any of a deployment's locks.
    """

    def __init__(
        self, world: World, record: Any, instances: InstancesFile, platform: TaskPlatform
    ) -> None:
        self.record = record
        self.instances = instances
        self.task_sets: list[TaskSet] = []
        self.deployment: Deployment | None = None
        self.lock = threading.RLock()
        self.created = now()
        self.started = 0
        self.initial_count = self._last_desired = self.desired
        self._world = world
        self._platform = platform
        self._ended: list[TaskLife] = []
        self._registering = threading.Lock()
        self.events = ServiceEvents(world, record)
        self._rebalancer = ZoneRebalancer(self.name, self.events)
        self.instances.write(())
        if not self.has_task_sets:
            return  # its first deployment makes the first tasks
        first = self.add_task_set(
            record.task_definition,
            balancers=record.load_balancers,
            network=record.network_configuration,
            launch=self.launch(),
        )
        first.status = PRIMARY

    @property
    def name(self) -> str:
        """The service's name."""
        return str(self.record.name)

    @property
    def cluster(self) -> str:
        """The cluster's name."""
        return str(self.record.cluster_name)

    @property
    def has_task_sets(self) -> bool:
        """Whether a controller other than ECS deploys the service, so the API shows its task
        sets."""
        return bool(self.record.deployment_controller["type"] != "ECS")

    @property
    def rolls(self) -> bool:
        """Whether the service uses the ECS controller with the ROLLING strategy."""
        strategy_name = get_strategy(self.record.kept["deploymentConfiguration"])
        return not self.has_task_sets and strategy_name == ROLLING

    @property
    def desired(self) -> int:
        """The desired count, or 0 once the service is deleted."""
        return int(self.record.desired_count) if self.record.status == "ACTIVE" else 0

    @property
    def most_percent(self) -> float:
        """``maximumPercent`` of its deployment configuration, 200 by default."""
        configuration = self.record.kept["deploymentConfiguration"] or {}
        return float(configuration.get("maximumPercent") or DEFAULT_MAXIMUM_PERCENT)

    def launch(self) -> dict[str, Any]:
        """Return the API's launch type or capacity provider fields, and Fargate's platform
        version."""
        if self.record.launch.get("launchType") == EC2:
            return dict(self.record.launch)
        return {**self.record.launch, "platformVersion": self.record.platform_version or "1.4.0"}

    def add_task_set(
        self,
        task_definition: str,
        *,
        balancers: list[Mapping[str, Any]],
        network: Mapping[str, Any],
        launch: dict[str, Any],
        scale: float = 100.0,
        external_id: str = "",
        started_by: str = "",
    ) -> TaskSet:
        """Add a task set, whose tasks start in the next pass. Raises ``InvalidParameterException``
        if ``awsvpc`` mode has no subnet, or a load balancer uses an unmapped container port."""
        task_set_id = generate_task_set_id()
        places = placement.fetch_places(self._world, network or {})
        response = self._world.client("ecs").describe_task_definition(
            taskDefinition=task_definition
        )
        mode = (
            get_network_mode(response["taskDefinition"])
            if launch.get("launchType") == EC2
            else AWSVPC
        )
        if mode == AWSVPC and not places:
            raise ECSException(
                "InvalidParameterException",
                "Network Configuration must be provided when networkMode 'awsvpc' is specified.",
            )
        if mode != AWSVPC and (balancers or self.record.service_registries):
            raise NotStaged(f"load balancers and SRV records with the network mode {mode}")
        _validate_balancer_ports(response["taskDefinition"], balancers)
        task_set = TaskSet(
            world=self._world,
            arn=f"arn:aws:ecs:{REGION}:{ACCOUNT}:task-set/{self.cluster}/{self.name}/{task_set_id}",
            id=task_set_id,
            service_arn=self.record.arn,
            cluster_arn=self.record.cluster_arn,
            task_definition=response["taskDefinition"],
            balancers=list(balancers),
            network=network,
            launch=launch,
            grace=float(self.record.kept["healthCheckGracePeriodSeconds"] or 0),
            owner=self,
            places=places,
            registries=self.record.service_registries or [],
            scale=scale,
            external_id=external_id,
            started_by=started_by,
        )
        self.task_sets.append(task_set)
        return task_set

    def task_set(self, name: str) -> TaskSet:
        """Return a task set by ID or ARN. Raises ``TaskSetNotFoundException``."""
        for task_set in self.task_sets:
            if name in (task_set.arn, task_set.id):
                return task_set
        raise ECSException(
            "TaskSetNotFoundException",
            "The specified task set wasn't found. List them with DescribeTaskSets.",
        )

    def make_primary(self, name: str) -> TaskSet:
        """Make a task set primary, and copy its task definition to the service. Its load balancers
        are copied too, except under the ECS controller."""
        primary = self.task_set(name)
        for task_set in self.task_sets:
            if task_set.status == PRIMARY:
                task_set.status = ACTIVE
        primary.status = PRIMARY
        self.record.task_definition = primary.task_definition["taskDefinitionArn"]
        if self.has_task_sets:
            self.record.load_balancers = list(primary.balancers)
        return primary

    def roll_to(self, task_set: TaskSet) -> None:
        """Make this task set primary, so that the rolling scheduler replaces all other tasks.

        The previous primary is capped at its current size. A task set that has already been
        dropped, as in a rollback, is added again.
        """
        for other in self.task_sets:
            if other is not task_set and other.status == PRIMARY:
                rollout_state, _ = other.rollout
                complete = rollout_state == "COMPLETED"
                other.cap = self._last_desired if complete else len(other.present())
                other.superseded = rollout_state == "IN_PROGRESS"
        if not any(other is task_set for other in self.task_sets):
            task_set.lives = []  # they moved to ``_ended`` when the task set was dropped
            self.task_sets.append(task_set)
        task_set.rolls = True
        task_set.cap = None
        task_set.superseded = False
        task_set.scale_to(100)
        self.make_primary(task_set.id)

    @property
    def is_full(self) -> bool:
        """Whether it has as many unfinished deployments as ECS allows
        (https://github.com/aws/containers-roadmap/issues/2836)."""
        return self.rolls and len(self.task_sets) >= MAX_DEPLOYMENTS

    def blocked(self, task: TaskRecord) -> str:
        """Return why protecting the task fails with ``DEPLOYMENT_BLOCKED``, or an empty string."""
        count = self._count_protected()
        count_with_task = count if task.protected else count + 1
        if count_with_task > self.desired:
            return (
                f"{count} tasks of the service are protected, its desired count is {self.desired}."
            )
        outdated = any(
            task_set.status != PRIMARY and task in task_set.tasks
            for task_set in list(self.task_sets)
        )
        if outdated and self.rolls and not self._platform.uncertain.protects_outdated:
            return "A deployment is waiting to replace the task."
        return ""

    def _count_protected(self) -> int:
        """Return how many protected tasks count towards ``DEPLOYMENT_BLOCKED``."""
        counts_stopping = self.rolls and self._platform.uncertain.counts_stopping
        return sum(
            task.protected and (task.wanted or (counts_stopping and task.last_status != STOPPED))
            for task in self.tasks()
        )

    def lives(self) -> Iterator[TaskLife]:
        """Yield the runner of each task, including recently stopped tasks."""
        yield from self._ended
        for task_set in list(self.task_sets):
            yield from list(task_set.lives)

    def tasks(self) -> list[TaskRecord]:
        """Return the service's tasks, including recently stopped ones."""
        return [life.task for life in self.lives()]

    def reconcile(self) -> None:
        """Run one scheduler pass, which starts and stops tasks. A deleted service is drained."""
        task_sets = list(self.task_sets)
        if self.rolls and self.record.status == "ACTIVE":
            self._run_rolling_pass()
            return
        for task_set in task_sets:
            if self.record.status != "ACTIVE":
                task_set.drain(even_protected=not self._platform.uncertain.protects_deleted)
            task_set.reconcile(self.desired)
            self.events.steady(task_set.id, task_set.stability == STEADY)
        self._finish_pass()

    def _run_rolling_pass(self) -> None:
        """Refresh target health, then run the rolling scheduler while neither the deployment nor
        task protection can change."""
        for task_set in list(self.task_sets):
            task_set.poll_targets()
        with self.lock, protection.CHANGE_LOCK:
            if self.rolls and self.task_sets:
                limits = parse_percentages(self.record.kept["deploymentConfiguration"])
                uncertain = self._platform.uncertain
                passes.run(self.task_sets, self.desired, limits, uncertain, self.events)
                self._finish_pass()

    def _finish_pass(self) -> None:
        """Drop drained task sets, report a steady state, rebalance, and forget long-stopped
        tasks."""
        self._last_desired = self.desired
        for task_set in list(self.task_sets):
            if task_set.gone:
                self._ended += task_set.lives
                self.task_sets.remove(task_set)
                if self.has_task_sets:
                    self.events.deleted(task_set.id)
        steady = bool(self.task_sets) and all(
            task_set.stability == STEADY for task_set in self.task_sets
        )
        steady = steady and not (self.rolls and len(self.task_sets) > 1)
        self.events.steady("", steady)
        if steady and len(self.task_sets) == 1:
            self._rebalance(self.task_sets[0])
        self._forget_expired_tasks()

    def _rebalance(self, task_set: TaskSet) -> None:
        """Rebalance the zones, if enabled. This isn't called during a deployment, because the
        service then has two task sets or isn't steady."""
        places = self._list_available_places(task_set, "")
        if places and self.record.kept["availabilityZoneRebalancing"] == "ENABLED":
            self._rebalancer.reconcile(task_set, places)

    def _list_available_places(self, task_set: TaskSet, provider: str) -> list[Place]:
        """Return the task set's places in which both the zone and ``provider`` have capacity."""
        lacking = self._platform.lacking
        return [place for place in task_set.places if not lacking & {place.zone, provider}]

    @property
    def over(self) -> bool:
        """Whether the service has been deleted and has no task sets left."""
        return self.record.status != "ACTIVE" and not self.task_sets

    def describe(self) -> dict[str, Any]:
        """Return the service's entry in a DescribeServices response."""
        with self.lock:
            return _describe_service(self, self.events.all())

    def stopped(self, task_set: TaskSet, tasks: list[TaskRecord]) -> None:
        """Report that the scheduler is stopping these tasks."""
        is_rebalancing = tasks[0].stopped_reason.startswith(REBALANCING_REASON)
        self.events.stopped(task_set.id, tasks, rebalancing=is_rebalancing)

    def held(self, task_set: TaskSet, protected: int) -> None:
        """Report once that this many protected tasks block a scale-in. Pass 0 when none does."""
        self.events.held(task_set.id, protected)

    def impaired(self, task_set: TaskSet, is_impaired: bool) -> None:
        """Report once that the task set's tasks repeatedly fail to start."""
        self.events.impaired(task_set.id, is_impaired)

    def spawn(self, task_set: TaskSet) -> TaskLife | None:
        """Start a task in the service's emptiest zone. Return ``None`` if there's no capacity."""
        on_ec2 = task_set.launch.get("launchType") == EC2
        task = self._place_on_instance(task_set) if on_ec2 else self._place_on_fargate(task_set)
        if task is None:
            return None
        life = TaskLife(
            self._world,
            self._platform,
            task,
            task_set.balancers,
            self.instances.path,
            self._publish_task_change,
        )
        life.start()
        self.events.started(task_set.id, task, rebalancing=self._rebalancer.busy)
        return life

    def _place_on_instance(self, task_set: TaskSet) -> TaskRecord | None:
        """Return a new task's record on a container instance, or ``None`` if none has room.

        Except in ``awsvpc`` mode, the task takes the instance's address and security groups. In
        ``bridge`` mode, its container keeps the allocated address, behind the bridge.
        """
        hosts = self._platform.hosts
        definition = task_set.task_definition
        instance = hosts.choose(self.record, definition, task_set.places, self._platform.tasks())
        self.events.placed(task_set.id, "", is_placed=instance is not None)
        if instance is None:
            return None
        task = self._create_task_record(task_set, "", instance.place)
        mode = get_network_mode(definition)
        task.instance = instance
        task.ports = hosts.bind(definition)
        task.bridged = task.address if mode == BRIDGE else ""
        if mode != AWSVPC:
            task.address = instance.address
            task.groups = instance.groups
        return task

    def _place_on_fargate(self, task_set: TaskSet) -> TaskRecord | None:
        """Return a new Fargate task's record, or ``None`` if there's no capacity."""
        strategy = task_set.launch.get("capacityProviderStrategy")
        staying = [task for task in self.tasks() if task.wanted and not task.leaving]
        same_task_set = [task for task in staying if task.task_set == task_set.id]
        provider = choose_provider(strategy, same_task_set) if strategy else ""
        if self._platform.exceeds_quota(provider, task_set.task_definition):
            self.events.placed(task_set.id, provider, is_placed=False, reason=VCPU_LIMIT_REACHED)
            return None
        places = self._list_available_places(task_set, provider)
        self.events.placed(task_set.id, provider, is_placed=bool(places))
        if not places:
            return None
        if self.rolls:
            # Break ties in favour of the zone with the fewest of this deployment's tasks.
            places.sort(
                key=lambda place: sum(task.place.zone == place.zone for task in same_task_set)
            )
        # Each capacity provider spreads its own tasks (developer guide, service rebalancing).
        same_provider = [task for task in staying if task.provider == provider]
        return self._create_task_record(
            task_set, provider, placement.choose_emptiest(places, same_provider)
        )

    def _create_task_record(self, task_set: TaskSet, provider: str, place: Place) -> TaskRecord:
        number = self._platform.next()
        self.started += 1
        network = (task_set.network or {}).get("awsvpcConfiguration", {})
        return TaskRecord(
            arn=f"arn:aws:ecs:{REGION}:{ACCOUNT}:task/{self.cluster}/{uuid.uuid4().hex}",
            cluster_arn=self.record.cluster_arn,
            service=self.name,
            task_set=task_set.id,
            task_definition=task_set.task_definition,
            number=number,
            sequence=self.started,
            address=self._world.block.task(number),
            provider=provider,
            place=place,
            groups=tuple(network.get("securityGroups") or ()),
            initial_count=self.initial_count,
            digests={} if self.has_task_sets else task_set.digests,
        )

    def _publish_task_change(self, task: TaskRecord) -> None:
        """Update the instances file and Cloud Map. If the task's state differs from the one last
        reported, also report it to EventBridge and the simulator's event log."""
        self.instances.write(other for other in self.tasks() if other.wanted or other.pid)
        with self._registering:  # the later of a task's two threads must see the latest state
            discovery.update_registration(
                self._platform.cloud_map, self.record.service_registries or [], task
            )
        event_state = (task.last_status, task.desired_status, task.health)
        if task.last_notified != event_state:
            task.last_notified = event_state
            if not self._world.stopping.is_set() and not _is_about_to_deactivate(task):
                notices.notify(self._world, task)
        log_state = (task.last_status, task.health)
        if task.last_logged != log_state:
            task.last_logged = log_state
            self._log_task_status(task)

    def _log_task_status(self, task: TaskRecord) -> None:
        why = f": {task.stopped_reason}" if task.last_status == STOPPED else ""
        health = f", {task.health}" if task.last_status == RUNNING and task.wanted else ""
        self._world.events.say(
            "task",
            f"task {task.number} of {self.name} ({task.address}): {task.last_status}{health}{why}",
            task=task.arn,
            service=self.name,
            task_set=task.task_set,
            address=task.address,
            sequence=task.sequence,
            status=task.last_status,
            health=task.health,
            reason=task.stopped_reason,
        )

    def _forget_expired_tasks(self) -> None:
        retention_seconds = max(MIN_RETENTION_REAL_SECONDS, self._world.real(RETENTION_SECONDS))

        def is_retained(life: TaskLife) -> bool:
            task = life.task
            if task.last_status != STOPPED:
                return True
            return time.time() - task.times["stoppedAt"].timestamp() < retention_seconds

        self._ended[:] = filter(is_retained, self._ended)
        for task_set in self.task_sets:
            task_set.lives[:] = filter(is_retained, task_set.lives)


def _validate_balancer_ports(
    definition: Mapping[str, Any], balancers: list[Mapping[str, Any]]
) -> None:
    """Reject a load balancer whose container port isn't in the task definition (Amazon ECS API
    Reference, LoadBalancer, ``containerPort``)."""
    mapped = {
        (container["name"], mapping.get("containerPort"))
        for container in definition["containerDefinitions"]
        for mapping in container.get("portMappings") or ()
    }
    for balancer in balancers:
        name, port = balancer["containerName"], balancer["containerPort"]
        if (name, port) not in mapped:
            raise ECSException(
                "InvalidParameterException",
                f"The container {name} did not have a container port {port} defined.",
            )


def _is_about_to_deactivate(task: TaskRecord) -> bool:
    """Return whether the task has been told to stop but is still RUNNING, a state for which ECS
    sends no event. An interrupted Spot task is excluded, because it does get that event."""
    return task.last_status == RUNNING and not task.wanted and task.stop_code != SPOT_INTERRUPTION


# How DescribeServices returns a service.


def _describe_service(service: Service, events: list[dict[str, Any]]) -> dict[str, Any]:
    """Return the service's entry in a DescribeServices response. ``events`` is newest first."""
    record = service.record
    task_sets = list(service.task_sets)
    descriptions = [task_set.describe(service.desired) for task_set in task_sets]
    if service.rolls:
        descriptions = [
            description | _describe_rollout(task_set)
            for description, task_set in zip(descriptions, task_sets, strict=True)
        ]
    return {
        "serviceArn": record.arn,
        "serviceName": service.name,
        "clusterArn": record.cluster_arn,
        "createdAt": service.created,
        "loadBalancers": record.load_balancers,
        "serviceRegistries": record.service_registries,
        "status": "DRAINING" if service.task_sets and record.status != "ACTIVE" else record.status,
        "desiredCount": service.desired,
        "runningCount": sum(description["runningCount"] for description in descriptions),
        "pendingCount": sum(description["pendingCount"] for description in descriptions),
        "taskDefinition": record.task_definition,
        "deploymentController": record.deployment_controller,
        **(
            {"deployments": []}
            if service.has_task_sets
            else _describe_deployments(service, descriptions)
        ),
        "taskSets": descriptions if service.has_task_sets else [],
        "events": events,
        **{name: value for name, value in record.kept.items() if value is not None},
        "networkConfiguration": record.network_configuration,
        "propagateTags": record.propagate_tags,
        "schedulingStrategy": record.scheduling_strategy,
        "tags": record.tags,
        **service.launch(),
    }


def _describe_deployments(service: Service, descriptions: list[dict[str, Any]]) -> dict[str, Any]:
    """Return the fields that are specific to the ECS controller, given the task sets'
    descriptions."""
    current = service.deployment
    is_deploying = current is not None and current.active
    primary_first = sorted(
        descriptions[::-1] if service.rolls else descriptions,
        key=lambda description: description["status"] != PRIMARY,
    )
    return {
        "deployments": [
            _describe_as_deployment(description, is_deploying) for description in primary_first
        ],
        "currentServiceRevisions": [
            {
                "arn": task_set.revision_arn,
                "requestedTaskCount": task_set.desired(service.desired),
                "runningTaskCount": task_set.running(),
                "pendingTaskCount": task_set.pending(),
            }
            for task_set in service.task_sets
        ],
        **({"currentServiceDeployment": current.arn} if current else {}),
    }


def _describe_rollout(task_set: TaskSet) -> dict[str, Any]:
    state, reason = task_set.rollout
    default_reason = f"ECS deployment {task_set.id} {state.lower().replace('_', ' ')}."
    return {
        "rolloutState": state,
        "rolloutStateReason": reason or default_reason,
        "failedTasks": task_set.failed_tasks(),
    }


def _describe_as_deployment(task_set: dict[str, Any], is_deploying: bool) -> dict[str, Any]:
    """Convert a task set's description to an entry of ``deployments``. If the description has its
    own ``rolloutState``, that overrides the computed one."""
    steady = task_set["stabilityStatus"] == STEADY and not is_deploying
    copied_keys = (
        "id",
        "taskDefinition",
        "pendingCount",
        "runningCount",
        "createdAt",
        "updatedAt",
        "launchType",
        "capacityProviderStrategy",
        "platformVersion",
        "platformFamily",
        "networkConfiguration",
        "rolloutState",
        "rolloutStateReason",
        "failedTasks",
    )
    return {
        "rolloutState": "COMPLETED" if steady else "IN_PROGRESS",
        **{key: task_set[key] for key in copied_keys if key in task_set},
        "status": PRIMARY if task_set["status"] == PRIMARY else ACTIVE,
        "desiredCount": task_set["computedDesiredCount"],
    }


# Availability Zone rebalancing: a task starts in an empty zone, then one ends in a full one.
#
# https://docs.aws.amazon.com/AmazonECS/latest/developerguide/service-rebalancing.html


REBALANCING_REASON = "Availability-zone rebalancing initiated by"
_BLOCKED_BY_PROTECTION = "TASKSET_SCALE_IN_FAILURE_BY_TASK_PROTECTION"


def find_crowded_tasks(places: Sequence[Place], tasks: Sequence[TaskRecord]) -> list[TaskRecord]:
    """Return the tasks in the fullest zones, if another zone has at least two fewer. Each capacity
    provider's tasks are counted separately, because ECS spreads them separately."""
    for provider in sorted({task.provider for task in tasks}):
        same_provider = [task for task in tasks if task.provider == provider]
        zone_counts = _count_by_zone(places, same_provider)
        max_count = max(zone_counts.values())
        if max_count - min(zone_counts.values()) > 1:
            return [task for task in same_provider if zone_counts.get(task.place.zone) == max_count]
    return []


class ZoneRebalancer:
    """Rebalances one service. ``busy`` is true while a task is being moved."""

    def __init__(self, service: str, events: ServiceEvents) -> None:
        self.busy = False
        self._moved: TaskRecord | None = None
        self._service = service
        self._events = events

    def reconcile(self, task_set: TaskSet, places: Sequence[Place]) -> None:
        """Schedule one unprotected task in an overfull zone for replacement, and report progress.

        The scheduler then starts the replacement in the emptiest zone. The service must be steady,
        and ``places`` are those that have capacity.
        """
        tasks = task_set.present()
        if self._moved in tasks:  # it was protected meanwhile, so another task was stopped
            self._moved.stay()
        self._moved = None
        crowded = find_crowded_tasks(places, tasks)
        movable = [task for task in crowded if not task.protected]
        name = f"(service {self._service})"
        blocked_message = (
            f"{name} was unable to AZ Rebalance because {task_set.id} was unable"
            f" to scale in due to (reason {len(crowded)} tasks under protection)"
        )
        self._events.add_if_changed(
            "rebalancing",
            blocked_message if crowded and not movable else "",
            _BLOCKED_BY_PROTECTION,
        )
        if movable and not self.busy:
            spread = _format_zone_counts(places, tasks)
            message = f"is not AZ balanced with {spread}. AZ Rebalancing in progress."
            self._events.add_event(f"{name} {message}", "SERVICE_REBALANCING_STARTED")
        if self.busy and not crowded:
            spread = _format_zone_counts(places, tasks)
            self._events.add_event(
                f"{name} is AZ balanced with {spread}.", "SERVICE_REBALANCING_COMPLETED"
            )
        if self.busy and crowded and not movable:
            self._events.add_event(f"{name} stopped AZ Rebalancing.", "SERVICE_REBALANCING_STOPPED")
        self.busy = bool(movable)
        for task in placement.choose_tasks_to_stop(movable, tasks, 1):
            reason = f"{REBALANCING_REASON} (deployment {task_set.id})"
            task.leave(time.monotonic(), reason, even_protected=False)
            self._moved = task


def _count_by_zone(places: Sequence[Place], tasks: Sequence[TaskRecord]) -> dict[str, int]:
    counts = Counter(task.place.zone for task in tasks)
    return {place.zone: counts[place.zone] for place in places}


def _format_zone_counts(places: Sequence[Place], tasks: Sequence[TaskRecord]) -> str:
    zones = _count_by_zone(places, tasks)
    return ", ".join(f"{count} tasks in {zone}" for zone, count in zones.items())
