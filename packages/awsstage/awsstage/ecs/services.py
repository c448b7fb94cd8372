"""One ECS service: its task sets and their tasks. Under the ECS controller the API calls them
deployments."""

from __future__ import annotations

import threading
import time
import uuid
from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from typing import Any, Protocol

from moto.ecs.exceptions import ECSException

from awsstage.core.loud import NotStaged
from awsstage.core.world import ACCOUNT, REGION, World
from awsstage.ecs import placement
from awsstage.ecs.capacity import next_provider
from awsstage.ecs.deployment_configuration import ROLLING, percentages, strategy
from awsstage.ecs.hosts import AWSVPC, BRIDGE, EC2, Hosts, mode_of
from awsstage.ecs.instances import Instances
from awsstage.ecs.rolling import passes
from awsstage.ecs.service_events import ServiceEvents
from awsstage.ecs.task_sets import ACTIVE, PRIMARY, STEADY, TaskSet, new_id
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

REMEMBERED_SECONDS = 3600.0
LEAST_REMEMBERED = 60.0
"""A stopped task stays describable for an hour; in real seconds at least for so many."""

MOST_PERCENT = 200.0
MOST_DEPLOYMENTS = 5


class Fargate(Host, Protocol):
    """What tasks run on. ``lacking``: zones and capacity providers without capacity for more."""

    lacking: set[str]
    hosts: Hosts

    @property
    def uncertain(self) -> Uncertain:
        """How ECS behaves where that is not documented."""

    def next(self) -> int:
        """The number of the next task ever started: 0, 1, 2, …"""

    def tasks(self) -> list[TaskRecord]:
        """Those of all services."""


class Deployment(Protocol):
    """A service deployment."""

    @property
    def arn(self) -> str:
        """Its name."""

    @property
    def active(self) -> bool:
        """It has not ended."""


class Service:
    """``record`` is moto's: it keeps name, desired count, task definition, network and the like;
    everything that moves is here. ``deployment``: the newest that ECS itself has made of it.
    ``lock``: held by a pass of the rolling scheduler, and by whoever changes what it works
    towards; taken before any lock of a deployment."""

    def __init__(self, world: World, record: Any, instances: Instances, fargate: Fargate) -> None:
        self.record = record
        self.instances = instances
        self.task_sets: list[TaskSet] = []
        self.deployment: Deployment | None = None
        self.lock = threading.RLock()
        self.created = now()
        self.started = 0
        self.initial_count = self._last_desired = self.desired
        self._world = world
        self._fargate = fargate
        self._ended: list[TaskLife] = []
        self._registering = threading.Lock()
        self.events = ServiceEvents(world, record)
        self._balance = Rebalancing(self.name, self.events)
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
        """Another than ECS itself deploys it."""
        return bool(self.record.deployment_controller["type"] != "ECS")

    @property
    def rolls(self) -> bool:
        """ECS itself deploys it, task by task."""
        chosen = strategy(self.record.kept["deploymentConfiguration"])
        return not self.has_task_sets and chosen == ROLLING

    @property
    def desired(self) -> int:
        """The desired count; none when it was deleted."""
        return int(self.record.desired_count) if self.record.status == "ACTIVE" else 0

    @property
    def most_percent(self) -> float:
        """``maximumPercent`` of its deployment configuration, 200 by default."""
        configuration = self.record.kept["deploymentConfiguration"] or {}
        return float(configuration.get("maximumPercent") or MOST_PERCENT)

    def launch(self) -> dict[str, Any]:
        """How the service's tasks are launched, in the API's words."""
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
        """Add one; its tasks start in the next pass. Raises ``InvalidParameterException`` without a
        subnet, or if a load balancer names a port that its container does not map."""
        identity = new_id()
        places = placement.places(self._world, network or {})
        described = self._world.client("ecs").describe_task_definition(
            taskDefinition=task_definition
        )
        mode = mode_of(described["taskDefinition"]) if launch.get("launchType") == EC2 else AWSVPC
        if mode == AWSVPC and not places:
            raise ECSException(
                "InvalidParameterException",
                "Network Configuration must be provided when networkMode 'awsvpc' is specified.",
            )
        if mode != AWSVPC and (balancers or self.record.service_registries):
            raise NotStaged(f"load balancers and SRV records with the network mode {mode}")
        _check_containers(described["taskDefinition"], balancers)
        task_set = TaskSet(
            world=self._world,
            arn=f"arn:aws:ecs:{REGION}:{ACCOUNT}:task-set/{self.cluster}/{self.name}/{identity}",
            id=identity,
            service_arn=self.record.arn,
            cluster_arn=self.record.cluster_arn,
            task_definition=described["taskDefinition"],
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
        """By id or ARN. Raises ``TaskSetNotFoundException``."""
        for task_set in self.task_sets:
            if name in (task_set.arn, task_set.id):
                return task_set
        raise ECSException(
            "TaskSetNotFoundException",
            "The specified task set wasn't found. List them with DescribeTaskSets.",
        )

    def make_primary(self, name: str) -> TaskSet:
        """What it serves with becomes the service's own."""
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
        """Let the rolling scheduler replace all other tasks with this task set's. One that was
        dropped comes back."""
        for other in self.task_sets:
            if other is not task_set and other.status == PRIMARY:
                complete = other.rollout[0] == "COMPLETED"
                other.cap = self._last_desired if complete else len(other.present())
                other.superseded = other.rollout[0] == "IN_PROGRESS"
        if not any(other is task_set for other in self.task_sets):
            task_set.lives = []  # they are among the ended ones
            self.task_sets.append(task_set)
        task_set.rolls, task_set.cap, task_set.superseded = True, None, False
        task_set.scale_to(100)
        self.make_primary(task_set.id)

    @property
    def is_full(self) -> bool:
        """Whether it has as many unfinished deployments as ECS allows
        (https://github.com/aws/containers-roadmap/issues/2836)."""
        return self.rolls and len(self.task_sets) >= MOST_DEPLOYMENTS

    def blocked(self, task: TaskRecord) -> str:
        """Why protecting the task fails with ``DEPLOYMENT_BLOCKED``; empty: it does not."""
        if (count := self._protected()) + (not task.protected) > self.desired:
            return (
                f"{count} tasks of the service are protected, its desired count is {self.desired}."
            )
        outdated = any(one.status != PRIMARY and task in one.tasks for one in list(self.task_sets))
        if outdated and self.rolls and not self._fargate.uncertain.protects_outdated:
            return "A deployment is waiting to replace the task."
        return ""

    def _protected(self) -> int:
        """The tasks that count towards ``DEPLOYMENT_BLOCKED``."""
        stopping = self.rolls and self._fargate.uncertain.counts_stopping
        return sum(
            task.protected and (task.wanted or (stopping and task.last_status != STOPPED))
            for task in self.tasks()
        )

    def lives(self) -> Iterator[TaskLife]:
        """All its tasks, the stopped ones as long as they are remembered."""
        yield from self._ended
        for task_set in list(self.task_sets):
            yield from list(task_set.lives)

    def tasks(self) -> list[TaskRecord]:
        """The same, as records."""
        return [life.task for life in self.lives()]

    def reconcile(self) -> None:
        """One pass over every task set."""
        task_sets = list(self.task_sets)
        if self.rolls and self.record.status == "ACTIVE":
            self._roll()
            return
        for task_set in task_sets:
            if self.record.status != "ACTIVE":
                task_set.drain(even_protected=not self._fargate.uncertain.protects_deleted)
            task_set.reconcile(self.desired)
            self.events.steady(task_set.id, task_set.stability == STEADY)
        self._conclude()

    def _roll(self) -> None:
        for task_set in list(self.task_sets):
            task_set.poll_targets()
        with self.lock, protection.CHANGING:
            if self.rolls and self.task_sets:
                limits = percentages(self.record.kept["deploymentConfiguration"])
                uncertain = self._fargate.uncertain
                passes.run(self.task_sets, self.desired, limits, uncertain, self.events)
                self._conclude()

    def _conclude(self) -> None:
        """Drop the task sets that are gone, and report a steady state."""
        self._last_desired = self.desired
        for task_set in list(self.task_sets):
            if task_set.gone:
                self._ended += task_set.lives
                self.task_sets.remove(task_set)
                if self.has_task_sets:
                    self.events.deleted(task_set.id)
        steady = bool(self.task_sets) and all(s.stability == STEADY for s in self.task_sets)
        steady = steady and not (self.rolls and len(self.task_sets) > 1)
        self.events.steady("", steady)
        if steady and len(self.task_sets) == 1:
            self._rebalance(self.task_sets[0])
        self._forget()

    def _rebalance(self, task_set: TaskSet) -> None:
        """Not while it is deployed: then it has two task sets, or is not steady."""
        places = self._open(task_set, "")
        if places and self.record.kept["availabilityZoneRebalancing"] == "ENABLED":
            self._balance.reconcile(task_set, places)

    def _open(self, task_set: TaskSet, provider: str) -> list[Place]:
        """Where there is capacity for a task more."""
        lacking = self._fargate.lacking
        return [p for p in task_set.places if not lacking & {p.zone, provider}]

    @property
    def over(self) -> bool:
        """It was deleted, and nothing of it is left."""
        return self.record.status != "ACTIVE" and not self.task_sets

    def describe(self) -> dict[str, Any]:
        """The service as DescribeServices answers it."""
        with self.lock:
            return _describe(self, self.events.all())

    def stopped(self, task_set: TaskSet, tasks: list[TaskRecord]) -> None:
        """Report that the scheduler ends these."""
        moved = tasks[0].stopped_reason.startswith(REASON)
        self.events.stopped(task_set.id, tasks, rebalancing=moved)

    def held(self, task_set: TaskSet, protected: int) -> None:
        """Report it once, until it has changed."""
        self.events.held(task_set.id, protected)

    def impaired(self, task_set: TaskSet, is_impaired: bool) -> None:
        """Report it once, until they start again."""
        self.events.impaired(task_set.id, is_impaired)

    def spawn(self, task_set: TaskSet) -> TaskLife | None:
        """Start one task, where the service has fewest; ``None`` where there is no capacity."""
        on_ec2 = task_set.launch.get("launchType") == EC2
        task = self._on_instance(task_set) if on_ec2 else self._on_fargate(task_set)
        if task is None:
            return None
        life = TaskLife(
            self._world, self._fargate, task, task_set.balancers, self.instances.path, self._changed
        )
        life.start()
        self.events.started(task_set.id, task, rebalancing=self._balance.busy)
        return life

    def _on_instance(self, task_set: TaskSet) -> TaskRecord | None:
        hosts, definition = self._fargate.hosts, task_set.task_definition
        instance = hosts.choose(self.record, definition, task_set.places, self._fargate.tasks())
        self.events.placed(task_set.id, "", is_placed=instance is not None)
        if instance is None:
            return None
        task, mode = self._record(task_set, "", instance.place), mode_of(definition)
        task.instance, task.ports = instance, hosts.bind(definition)
        task.bridged = task.address if mode == BRIDGE else ""
        task.address = task.address if mode == AWSVPC else instance.address
        task.groups = task.groups if mode == AWSVPC else instance.groups
        return task

    def _on_fargate(self, task_set: TaskSet) -> TaskRecord | None:
        strategy = task_set.launch.get("capacityProviderStrategy")
        staying = [task for task in self.tasks() if task.wanted and not task.leaving]
        own = [task for task in staying if task.task_set == task_set.id]
        provider = next_provider(strategy, own) if strategy else ""
        places = self._open(task_set, provider)
        self.events.placed(task_set.id, provider, is_placed=bool(places))
        if not places:
            return None
        if self.rolls:  # of equally full zones, one where this deployment has fewest
            places.sort(key=lambda place: sum(task.place.zone == place.zone for task in own))
        # Each capacity provider spreads its own tasks (developer guide, service rebalancing).
        alike = [task for task in staying if task.provider == provider]
        return self._record(task_set, provider, placement.emptiest(places, alike))

    def _record(self, task_set: TaskSet, provider: str, place: Place) -> TaskRecord:
        number = self._fargate.next()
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

    def _changed(self, task: TaskRecord) -> None:
        self.instances.write(other for other in self.tasks() if other.wanted or other.pid)
        with self._registering:  # a task's two threads call, and the last must see the latest
            discovery.update(self._fargate.cloud_map, self.record.service_registries or [], task)
        noticed = (task.last_status, task.desired_status, task.health)
        if task.noticed != noticed:
            task.noticed = noticed
            if not self._world.stopping.is_set() and not _is_about_to_deactivate(task):
                notices.notify(self._world, task)
        told = (task.last_status, task.health)
        if task.told != told:
            task.told = told
            self._say(task)

    def _say(self, task: TaskRecord) -> None:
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

    def _forget(self) -> None:
        keep = max(LEAST_REMEMBERED, self._world.real(REMEMBERED_SECONDS))

        def remembered(life: TaskLife) -> bool:
            task = life.task
            if task.last_status != STOPPED:
                return True
            return time.time() - task.times["stoppedAt"].timestamp() < keep

        self._ended[:] = filter(remembered, self._ended)
        for task_set in self.task_sets:
            task_set.lives[:] = filter(remembered, task_set.lives)


def _check_containers(definition: Mapping[str, Any], balancers: list[Mapping[str, Any]]) -> None:
    """Amazon ECS API Reference, LoadBalancer, ``containerPort``."""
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
    """ECS reports this moment only for an interrupted Spot task."""
    return task.last_status == RUNNING and not task.wanted and task.stop_code != SPOT_INTERRUPTION


# How DescribeServices returns a service.


def _describe(service: Service, events: list[dict[str, Any]]) -> dict[str, Any]:
    """``events``: the newest first."""
    record = service.record
    task_sets = list(service.task_sets)
    sets = [task_set.describe(service.desired) for task_set in task_sets]
    if service.rolls:
        sets = [each | _rollout(one) for each, one in zip(sets, task_sets, strict=True)]
    return {
        "serviceArn": record.arn,
        "serviceName": service.name,
        "clusterArn": record.cluster_arn,
        "createdAt": service.created,
        "loadBalancers": record.load_balancers,
        "serviceRegistries": record.service_registries,
        "status": record.status
        if not service.task_sets or record.status == "ACTIVE"
        else "DRAINING",
        "desiredCount": service.desired,
        "runningCount": sum(s["runningCount"] for s in sets),
        "pendingCount": sum(s["pendingCount"] for s in sets),
        "taskDefinition": record.task_definition,
        "deploymentController": record.deployment_controller,
        **({"deployments": []} if service.has_task_sets else _deployments(service, sets)),
        "taskSets": sets if service.has_task_sets else [],
        "events": events,
        **{name: value for name, value in record.kept.items() if value is not None},
        "networkConfiguration": record.network_configuration,
        "propagateTags": record.propagate_tags,
        "schedulingStrategy": record.scheduling_strategy,
        "tags": record.tags,
        **service.launch(),
    }


def _deployments(service: Service, sets: list[dict[str, Any]]) -> dict[str, Any]:
    """What ECS's own controller shows: the newest revision first."""
    current = service.deployment
    busy = current is not None and current.active
    shown = sorted(
        sets[::-1] if service.rolls else sets, key=lambda each: each["status"] != PRIMARY
    )
    return {
        "deployments": [_deployment(each, busy) for each in shown],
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


def _rollout(task_set: TaskSet) -> dict[str, Any]:
    state, reason = task_set.rollout
    usual = f"ECS deployment {task_set.id} {state.lower().replace('_', ' ')}."
    return {
        "rolloutState": state,
        "rolloutStateReason": reason or usual,
        "failedTasks": task_set.failed_tasks(),
    }


def _deployment(task_set: dict[str, Any], busy: bool) -> dict[str, Any]:
    steady = task_set["stabilityStatus"] == STEADY and not busy
    same = (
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
        **{key: task_set[key] for key in same if key in task_set},
        "status": PRIMARY if task_set["status"] == PRIMARY else ACTIVE,
        "desiredCount": task_set["computedDesiredCount"],
    }


# Availability Zone rebalancing: a task starts in an empty zone, then one ends in a full one.
#
# https://docs.aws.amazon.com/AmazonECS/latest/developerguide/service-rebalancing.html


REASON = "Availability-zone rebalancing initiated by"
_PROTECTED = "TASKSET_SCALE_IN_FAILURE_BY_TASK_PROTECTION"


def crowd(places: Sequence[Place], tasks: Sequence[TaskRecord]) -> list[TaskRecord]:
    """The tasks of the fullest zones, if another zone has at least two fewer; else none. Each
    capacity provider's tasks are counted by themselves, because each is spread by itself."""
    for provider in sorted({task.provider for task in tasks}):
        alike = [task for task in tasks if task.provider == provider]
        zones = _count(places, alike)
        most = max(zones.values())
        if most - min(zones.values()) > 1:
            return [task for task in alike if zones.get(task.place.zone) == most]
    return []


class Rebalancing:
    """That of one service. ``busy``: a task is being moved."""

    def __init__(self, service: str, events: ServiceEvents) -> None:
        self.busy = False
        self._moved: TaskRecord | None = None
        self._service = service
        self._events = events

    def reconcile(self, task_set: TaskSet, places: Sequence[Place]) -> None:
        """At a service that is steady: let one task leave where there are too many of them. ECS
        replaces it like any that leaves, and the successor starts where there are fewest.
        ``places``: those that take tasks."""
        tasks = task_set.present()
        if self._moved in tasks:  # it was protected meanwhile, and another one went
            self._moved.stay()
        self._moved = None
        crowded = crowd(places, tasks)
        free = [task for task in crowded if not task.protected]
        name = f"(service {self._service})"
        blocked = (
            f"{name} was unable to AZ Rebalance because {task_set.id} was unable"
            f" to scale in due to (reason {len(crowded)} tasks under protection)"
        )
        self._events.stands("rebalancing", blocked if crowded and not free else "", _PROTECTED)
        if free and not self.busy:
            spread = _spread(places, tasks)
            told = f"is not AZ balanced with {spread}. AZ Rebalancing in progress."
            self._events.tell(f"{name} {told}", "SERVICE_REBALANCING_STARTED")
        if self.busy and not crowded:
            spread = _spread(places, tasks)
            self._events.tell(
                f"{name} is AZ balanced with {spread}.", "SERVICE_REBALANCING_COMPLETED"
            )
        if self.busy and crowded and not free:
            self._events.tell(f"{name} stopped AZ Rebalancing.", "SERVICE_REBALANCING_STOPPED")
        self.busy = bool(free)
        for task in placement.first_to_end(free, tasks, 1):
            reason = f"{REASON} (deployment {task_set.id})"
            task.leave(time.monotonic(), reason, even_protected=False)
            self._moved = task


def _count(places: Sequence[Place], tasks: Sequence[TaskRecord]) -> dict[str, int]:
    taken = Counter(task.place.zone for task in tasks)
    return {place.zone: taken[place.zone] for place in places}


def _spread(places: Sequence[Place], tasks: Sequence[TaskRecord]) -> str:
    zones = _count(places, tasks)
    return ", ".join(f"{count} tasks in {zone}" for zone, count in zones.items())
