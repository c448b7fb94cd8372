"""Runs the Fargate tasks that RunTask starts. They belong to no service and aren't replaced."""

import threading
import uuid
from collections.abc import Mapping
from typing import TYPE_CHECKING, Any

from moto.ecs.exceptions import ECSException

from awsstage.core.unsupported import NotStaged
from awsstage.core.world import ACCOUNT, REGION
from awsstage.ecs import placement
from awsstage.ecs.capacity import VCPU_LIMIT_REACHED
from awsstage.ecs.tasks import notices
from awsstage.ecs.tasks.life import TaskLife
from awsstage.ecs.tasks.record import TaskRecord

if TYPE_CHECKING:
    from awsstage.ecs.scheduler import Scheduler

_SUPPORTED_PARAMETERS = {
    *("clientToken", "cluster", "launchType", "networkConfiguration"),
    *("platformVersion", "startedBy", "tags", "taskDefinition"),
}


class StandaloneTasks:
    """Handles RunTask. ``lives`` holds the runner of every task that it has started, oldest
    first."""

    def __init__(self, scheduler: Scheduler) -> None:
        self.lives: list[TaskLife] = []
        self._scheduler = scheduler
        self._world = scheduler.world
        self._by_token: dict[str, tuple[Mapping[str, Any], TaskRecord]] = {}
        self._lock = threading.Lock()

    def list_in(self, cluster: str) -> list[TaskRecord]:
        """Return the tasks in a cluster, which is given by name or ARN."""
        ending = "/" + cluster.rpartition("/")[2]
        return [life.task for life in self.lives if life.task.cluster_arn.endswith(ending)]

    def run(self, cluster_arn: str, request: Mapping[str, Any]) -> TaskRecord:
        """Start a task, or return the one that has the same client token (API reference, "Ensuring
        idempotency")."""
        if unsupported := request.keys() - _SUPPORTED_PARAMETERS:
            raise NotStaged(f"RunTask with {', '.join(sorted(unsupported))}")
        if request.get("launchType") != "FARGATE":
            raise NotStaged("RunTask without the FARGATE launch type")
        token = f"{cluster_arn}/{request.get('clientToken') or uuid.uuid4()}"
        with self._lock:
            if token not in self._by_token:
                self._by_token[token] = request, self._start(cluster_arn, request)
            first_request, task = self._by_token[token]
        if request != first_request:
            raise ECSException("ConflictException", "Another request has used this client token.")
        return task

    def _start(self, cluster_arn: str, request: Mapping[str, Any]) -> TaskRecord:
        """Start a task in the request's first subnet."""
        world = self._world
        network = request.get("networkConfiguration") or {}
        places = placement.fetch_places(world, network)
        if not places:
            raise ECSException("InvalidParameterException", "A Fargate task needs a subnet.")
        ecs = world.client("ecs")
        definition = ecs.describe_task_definition(taskDefinition=request["taskDefinition"])
        if self._scheduler.exceeds_quota("", definition["taskDefinition"]):
            raise ECSException("ClientException", VCPU_LIMIT_REACHED)
        cluster = cluster_arn.rpartition("/")[2]
        number = self._scheduler.next()
        task = TaskRecord(
            arn=f"arn:aws:ecs:{REGION}:{ACCOUNT}:task/{cluster}/{uuid.uuid4().hex}",
            cluster_arn=cluster_arn,
            service="",
            task_set=request.get("startedBy", ""),
            task_definition=definition["taskDefinition"],
            number=number,
            sequence=1,
            address=world.block.task(number),
            provider="",
            place=places[0],
            groups=tuple(network["awsvpcConfiguration"].get("securityGroups") or ()),
            tags={tag["key"]: tag.get("value", "") for tag in request.get("tags", ())},
        )
        no_peers = world.directory / "no-instances.json"
        life = TaskLife(world, self._scheduler, task, [], no_peers, self._send_event)
        self.lives.append(life)
        life.start()
        return task

    def _send_event(self, task: TaskRecord) -> None:
        if not self._world.stopping.is_set():
            notices.notify(self._world, task)
