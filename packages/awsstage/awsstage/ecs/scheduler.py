"""ECS's scheduler: services have tasks, and tasks are processes."""

from __future__ import annotations

import contextlib
import threading
from collections.abc import Iterator
from pathlib import Path

from moto.ecs.exceptions import ECSException

from awsstage.cloudmap.registry import CloudMap
from awsstage.core.world import ACCOUNT, REGION, World
from awsstage.ecs.deployments.book import Deployments
from awsstage.ecs.hosts import Hosts
from awsstage.ecs.instances import Instances
from awsstage.ecs.services import Service
from awsstage.ecs.standalone import StandaloneTasks
from awsstage.ecs.tasks.agent import Agent
from awsstage.ecs.tasks.processes import Reaper
from awsstage.ecs.tasks.record import TaskRecord
from awsstage.ecs.uncertain import Uncertain

TURN = 0.05
"""Real seconds between two passes over all services."""
LAST_GRACE = 4.0
"""Real seconds that all tasks have to end when the stage does."""


class Scheduler:
    """Starts, watches, replaces and stops tasks. Clusters and task definitions are moto's.

    ``lacking``: zones and capacity providers (``us-east-1a``, ``FARGATE_SPOT``) where no task
    starts, because AWS has no capacity there. Put names in and take them out.
    ``deployments``: those that ECS itself makes.
    ``stage_variables``: tasks get ``AWSSTAGE_TASK_ADDRESS`` and the like, which AWS does not give.
    Set it to ``False``, and tasks that start from then on must do with what Fargate offers.
    ``least_start_seconds``: real seconds that no task starts sooner than, whatever the speed.
    """

    def __init__(self, world: World) -> None:
        self.world = world
        self.lacking: set[str] = set()
        self.deployments = Deployments(world)
        self.stage_variables = True
        self.least_start_seconds = 0.0
        self.agent = Agent(world)
        self.cloud_map = CloudMap(world)
        self.reaper = Reaper()
        self.hosts = Hosts(world)
        self.standalone = StandaloneTasks(self)
        self._services: dict[int, Service] = {}
        self._instances: dict[str, Instances] = {}
        self._lock = threading.RLock()
        self._stop = threading.Event()
        self._thread: threading.Thread | None = None
        self._started = 0
        self._said = ""

    @property
    def uncertain(self) -> Uncertain:
        """How ECS behaves where that is not documented."""
        return self.deployments.uncertain

    def start(self) -> None:
        """Start to manage the services."""
        self.agent.start()
        self._thread = threading.Thread(target=self._run, name="ecs", daemon=True)
        self._thread.start()

    def stop(self) -> None:
        """End every task (SIGTERM, then SIGKILL) without draining, and return when all have."""
        self._stop.set()
        if self._thread is not None:
            self._thread.join()
        self.world.stopping.set()
        self.deployments.join()
        lives = [life for service in self.services() for life in service.lives()]
        lives += self.standalone.lives
        for life in lives:
            life.task.end("The simulator is shutting down", "TerminationNotice")
        for life in lives:
            life.join(LAST_GRACE)
        self.reaper.close()
        self.agent.stop()

    def resolve(self, name: str) -> list[str]:
        """Resolve ``<service>.<namespace>`` of Cloud Map as a task would: at most eight addresses
        in random order, and none if the name has no record."""
        return self.cloud_map.resolve(name)

    def instances_path(self, service: str) -> Path:
        """The file that tells the service's tasks of each other (see :class:`Instances`)."""
        return self._instances_of(service).path

    def tasks(self) -> list[TaskRecord]:
        """All tasks of all services, the stopped ones as long as they are remembered."""
        return [task for service in self.services() for task in service.tasks()]

    def task_at(self, address: str) -> str:
        """ARN of the task that runs at this address. Raises ``LookupError``."""
        for task in self.tasks():
            if task.address == address and task.pid is not None:
                return task.arn
        raise LookupError(f"no task is running at {address}")

    def next(self) -> int:
        """The number of the next task ever started, from 0."""
        with self._lock:
            self._started += 1
            return self._started - 1

    @contextlib.contextmanager
    def paused(self) -> Iterator[None]:
        """A service that is made inside is not taken up before the end."""
        with self._lock:
            yield

    def services(self) -> list[Service]:
        """The services that moto knows and this engine moves; new ones are taken up here."""
        from moto.ecs.models import ecs_backends

        with self._lock:
            for record in list(ecs_backends[ACCOUNT][REGION].services.values()):
                if id(record) not in self._services and record.status == "ACTIVE":
                    instances = self._instances_of(record.name)
                    service = Service(self.world, record, instances, self)
                    self._services[id(record)] = service
            return list(self._services.values())

    def service(self, cluster: str, name: str) -> Service:
        """By name or ARN. Raises ``ServiceNotFoundException``."""
        for service in reversed(self.services()):  # a deleted one may have had the name
            named = service.name == name.rpartition("/")[2]
            if named and service.cluster == cluster.rpartition("/")[2]:
                return service
        raise ECSException("ServiceNotFoundException", "Service not found.")

    def find_task(self, cluster: str, name: str) -> TaskRecord | None:
        """By id or ARN."""
        for service in self.services():
            if service.cluster == cluster.rpartition("/")[2]:
                for task in service.tasks():
                    if task.id == name.rpartition("/")[2]:
                        return task
        standalone = self.standalone.list_in(cluster)
        return next((task for task in standalone if task.id == name.rpartition("/")[2]), None)

    def blocked(self, task: TaskRecord) -> str:
        """Why the task's service refuses to protect it; empty: it does not."""
        for service in self.services():
            if task in service.tasks():
                return service.blocked(task)
        return "The task belongs to no service."

    def _instances_of(self, service: str) -> Instances:
        with self._lock:
            if service not in self._instances:
                name = f"instances-{service}.json" if self._instances else "instances.json"
                self._instances[service] = Instances(self.world.directory / name)
            return self._instances[service]

    def _run(self) -> None:
        while not self._stop.wait(TURN):
            for service in self._refresh():
                try:
                    service.reconcile()
                except Exception as error:  # noqa: BLE001 # one broken pass must not end them all
                    if not self._stop.is_set() and not self.world.stopping.is_set():
                        self._broke(f"service {service.name}", error)

    def _refresh(self) -> list[Service]:
        try:
            self.cloud_map.publish()  # of namespaces and instances that came by the API
            self.hosts.drain(self.tasks, spares_protected=self.uncertain.protects_draining)
            return self.services()
        except Exception as error:  # noqa: BLE001 # as above: reported, and retried in the next pass
            self._broke("services", error)
            return []

    def _broke(self, what: str, error: Exception) -> None:
        said = f"ECS, {what}: {type(error).__name__}: {error}"
        if said != self._said:  # not twenty times a second
            self._said = said
            self.world.events.say("error", said)
