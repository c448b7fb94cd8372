"""The ECS service scheduler, which runs every service's tasks as local processes."""

import contextlib
import threading
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Any

from moto.ecs.exceptions import ECSException

from awsstage.cloudmap.registry import CloudMap
from awsstage.core.world import ACCOUNT, REGION, World
from awsstage.ecs.capacity import ON_DEMAND, count_task_vcpus
from awsstage.ecs.deployments.store import Deployments
from awsstage.ecs.hosts import Hosts
from awsstage.ecs.instances_file import InstancesFile
from awsstage.ecs.services import Service
from awsstage.ecs.standalone import StandaloneTasks
from awsstage.ecs.tasks.agent import Agent
from awsstage.ecs.tasks.processes import Reaper
from awsstage.ecs.tasks.record import STOPPED, TaskRecord
from awsstage.ecs.uncertain import Uncertain

PASS_INTERVAL_SECONDS = 0.05
"""Real seconds between two passes over all services."""
SHUTDOWN_WAIT_SECONDS = 4.0
"""Real seconds to wait for each task to stop when the simulator shuts down."""


class Scheduler:
    """Starts, monitors, replaces and stops tasks. moto stores the clusters and task definitions.

    ``lacking``: the zones and capacity providers (``us-east-1a``, ``FARGATE_SPOT``) that have no
    capacity for new tasks. Callers may add and remove names.
    ``deployments``: the deployments of the ECS controller.
    ``stage_variables``: whether new tasks get ``AWSSTAGE_TASK_ADDRESS`` and the other variables
    that don't exist on AWS.
    ``least_start_seconds``: the minimum real time that a task takes to start, at any speed.
    ``checks_localhost``: whether a health check of ``localhost`` fails unless the task listens
    there. Most programs can't, because the tasks share that address (see ``tasks.localhost``).
    """

    def __init__(self, world: World) -> None:
        self.world = world
        self.lacking: set[str] = set()
        self.deployments = Deployments(world)
        self.stage_variables = True
        self.least_start_seconds = 0.0
        self.checks_localhost = False
        self.agent = Agent(world)
        self.cloud_map = CloudMap(world)
        self.reaper = Reaper()
        self.hosts = Hosts(world)
        self.standalone = StandaloneTasks(self)
        self._services: dict[int, Service] = {}
        self._instances: dict[str, InstancesFile] = {}
        self._lock = threading.RLock()
        self._stop = threading.Event()
        self._thread: threading.Thread | None = None
        self._started = 0
        self._last_error = ""

    @property
    def uncertain(self) -> Uncertain:
        """The settings for ECS behaviour that AWS doesn't document."""
        return self.deployments.uncertain

    def start(self) -> None:
        """Start the task metadata server and the scheduler's thread."""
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
            life.join(SHUTDOWN_WAIT_SECONDS)
        self.reaper.close()
        self.agent.stop()

    def resolve(self, name: str) -> list[str]:
        """Resolve ``<service>.<namespace>`` of Cloud Map as a task would: at most eight addresses
        in random order, and none if the name has no record."""
        return self.cloud_map.resolve(name)

    def instances_path(self, service: str) -> Path:
        """Return the path of the file that lists the service's running tasks."""
        return self._get_instances_file(service).path

    def tasks(self) -> list[TaskRecord]:
        """Return every service's tasks, including recently stopped ones."""
        return [task for service in self.services() for task in service.tasks()]

    def count_vcpus(self, provider: str) -> float:
        """Return the vCPUs of the tasks on a Fargate capacity provider that haven't stopped."""
        tasks = [*self.tasks(), *(life.task for life in self.standalone.lives)]
        return sum(
            count_task_vcpus(task.task_definition)
            for task in tasks
            if task.last_status != STOPPED
            and task.instance is None
            and (task.provider or ON_DEMAND) == provider
        )

    def exceeds_quota(self, provider: str, task_definition: Mapping[str, Any]) -> bool:
        """Return whether one more Fargate task would exceed the account's vCPU quota."""
        vcpus = self.count_vcpus(provider or ON_DEMAND) + count_task_vcpus(task_definition)
        return vcpus > self.world.quotas.fargate_vcpus

    def task_at(self, address: str) -> str:
        """Return the ARN of the task that's running at this address. Raises ``LookupError``."""
        for task in self.tasks():
            if task.address == address and task.pid is not None:
                return task.arn
        raise LookupError(f"no task is running at {address}")

    def next(self) -> int:
        """Allocate the next task number, starting from 0. The number determines the IP address."""
        with self._lock:
            self._started += 1
            return self._started - 1

    @contextlib.contextmanager
    def paused(self) -> Iterator[None]:
        """Keep the scheduler from picking up a new service until the ``with`` block ends."""
        with self._lock:
            yield

    def services(self) -> list[Service]:
        """Return all services, after picking up any new ones from moto."""
        from moto.ecs.models import ecs_backends

        with self._lock:
            for record in list(ecs_backends[ACCOUNT][REGION].services.values()):
                if id(record) not in self._services and record.status == "ACTIVE":
                    instances = self._get_instances_file(record.name)
                    service = Service(self.world, record, instances, self)
                    self._services[id(record)] = service
            return list(self._services.values())

    def service(self, cluster: str, name: str) -> Service:
        """Return a service by name or ARN. Raises ``ServiceNotFoundException``."""
        for service in reversed(self.services()):  # a deleted one may have had the name
            name_matches = service.name == name.rpartition("/")[2]
            if name_matches and service.cluster == cluster.rpartition("/")[2]:
                return service
        raise ECSException("ServiceNotFoundException", "Service not found.")

    def find_task(self, cluster: str, name: str) -> TaskRecord | None:
        """Return the cluster's task with this ID or ARN, if any."""
        for service in self.services():
            if service.cluster == cluster.rpartition("/")[2]:
                for task in service.tasks():
                    if task.id == name.rpartition("/")[2]:
                        return task
        standalone = self.standalone.list_in(cluster)
        return next((task for task in standalone if task.id == name.rpartition("/")[2]), None)

    def blocked(self, task: TaskRecord) -> str:
        """Return why the task can't be protected, or an empty string if it can."""
        for service in self.services():
            if task in service.tasks():
                return service.blocked(task)
        return "The task belongs to no service."

    def _get_instances_file(self, service: str) -> InstancesFile:
        """Return the file that lists the service's tasks. The first service gets the short name."""
        with self._lock:
            if service not in self._instances:
                name = f"instances-{service}.json" if self._instances else "instances.json"
                self._instances[service] = InstancesFile(self.world.directory / name)
            return self._instances[service]

    def _run(self) -> None:
        """Reconcile every service repeatedly, until the scheduler stops."""
        while not self._stop.wait(PASS_INTERVAL_SECONDS):
            for service in self._refresh():
                try:
                    service.reconcile()
                except Exception as error:  # noqa: BLE001 # a failed pass mustn't stop the loop
                    if not self._stop.is_set() and not self.world.stopping.is_set():
                        self._log_error(f"service {service.name}", error)

    def _refresh(self) -> list[Service]:
        """Apply changes to Cloud Map and container instances, and return the services to
        reconcile."""
        try:
            self.cloud_map.publish()  # picks up namespaces and instances created through the API
            self.hosts.drain(self.tasks, spares_protected=self.uncertain.protects_draining)
            return self.services()
        except Exception as error:  # noqa: BLE001 # as above: reported, and retried in the next pass
            self._log_error("services", error)
            return []

    def _log_error(self, subject: str, error: Exception) -> None:
        message = f"ECS, {subject}: {type(error).__name__}: {error}"
        if message != self._last_error:  # or it would repeat twenty times a second
            self._last_error = message
            self.world.events.say("error", message)
