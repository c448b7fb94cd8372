"""The ECS engine: the scheduler behind ECS's API, and the faults that AWS inflicts on tasks."""

from __future__ import annotations

import contextlib
import os
import signal
import time
import uuid
from collections.abc import Iterable, Iterator
from datetime import datetime, timedelta
from email.utils import format_datetime
from typing import Any

from moto.ecs import urls
from moto.ecs.models import EC2ContainerServiceBackend

from awsstage.core.patching import replace
from awsstage.core.world import REGION, World
from awsstage.ecs.api import Responses
from awsstage.ecs.capacity import SPOT
from awsstage.ecs.scheduler import Scheduler
from awsstage.ecs.tasks.processes import innermost
from awsstage.ecs.tasks.record import (
    FAILED_TO_START,
    INFRASTRUCTURE_HEALTH,
    SPOT_INTERRUPTION,
    STOPPED,
    Instance,
    TaskRecord,
    now,
)
from awsstage.eventbridge.events import emit
from awsstage.vpc.network import Interface


def _resolve_families_to_active_revisions() -> None:
    """A family's name means its latest ACTIVE revision (ECS API Reference, DescribeTaskDefinition),
    but moto also counts deregistered ones."""

    def describe(self: Any, task_definition_str: str) -> Any:
        if revisions := self.task_definitions.get(task_definition_str):
            active = (number for number in revisions if revisions[number].status == "ACTIVE")
            task_definition_str += f":{max(active, default=0)}"
        return original(self, task_definition_str)

    original = replace(
        EC2ContainerServiceBackend, "describe_task_definition", describe, "self task_definition_str"
    )


class EcsEngine(Scheduler):
    """Answers ECS's API from the scheduler, and injects faults."""

    def install(self) -> None:
        """Answer ECS's operations from here; before the server starts."""
        (self.world.directory / "tasks").mkdir(exist_ok=True)
        Responses.scheduler = self
        urls.url_paths["{0}/$"] = Responses.dispatch  # ty: ignore[invalid-assignment] # as moto does
        _resolve_families_to_active_revisions()

    def interfaces(self) -> Iterator[tuple[str, Interface]]:
        """The address of each task that has not stopped, and where it is in the VPC."""
        for task in self.tasks():
            if task.last_status != STOPPED and task.groups:
                yield task.address, Interface(task.place.subnet, task.groups)

    def kill(self, task_arn: str, how: signal.Signals = signal.SIGKILL) -> None:
        """Send a signal to the task's process, as a crash would. Raises ``LookupError``."""
        os.kill(self._pid(task_arn), how)

    def signal_server(self, task_arn: str, how: signal.Signals) -> None:
        """As :meth:`kill`, but where the task's process supervises others, these get the signal."""
        for pid in innermost(self._pid(task_arn)):
            with contextlib.suppress(ProcessLookupError):
                os.kill(pid, how)

    def _pid(self, task_arn: str) -> int:
        pid = self._running(task_arn).pid
        if pid is None:
            raise LookupError(f"{task_arn} has just ended")
        return pid

    def interrupt(self, task_arn: str) -> None:
        """AWS takes the Spot capacity of a task back. Raises ``LookupError``, and ``ValueError``
        for a task that is not on Fargate Spot."""
        interrupt(self.world, self._running(task_arn))

    def retire(self, task_arn: str, notice: float) -> None:
        """AWS Health announces that a task is retired, and after ``notice`` AWS's seconds ECS
        replaces it. Raises ``LookupError``."""
        retire(self.world, self._running(task_arn), notice)

    def add_instance(self, cluster: str, subnet: str, *groups: str) -> Instance:
        """Launch a container instance. UpdateContainerInstancesState drains it."""
        return self.add_instances(cluster, [subnet], *groups)[0]

    def add_instances(self, cluster: str, subnets: Iterable[str], *groups: str) -> list[Instance]:
        """One in each subnet. They join together, so a waiting service spreads over all."""
        address = self.world.block.task
        made = [self.hosts.launch(cluster, one, groups, address(self.next())) for one in subnets]
        self.hosts.add(made)
        return made

    def terminate(self, instance: Instance) -> None:
        """The instance ends, and with it its tasks, whatever protects them."""
        self.world.events.say("fault", f"instance {instance.id} was terminated")
        self.hosts.remove(instance)
        for task in self.tasks():
            if task.instance == instance:
                task.end(f"Host EC2 (instance {instance.id}) terminated.", "TerminationNotice")
                lose(task)

    def impair(self, task_arn: str) -> None:
        """ECS stops a task for the health of its infrastructure. Raises ``LookupError``."""
        impair(self.world, self._running(task_arn))

    def lose_zone(self, zone: str) -> None:
        """All tasks of the zone (``us-east-1a``) end at once, without a signal that they could
        answer, and none starts there until :meth:`restore_zone`."""
        self.lacking.add(zone)
        lost = [task for task in self.tasks() if task.wanted and task.place.zone == zone]
        self.world.events.say(
            "fault", f"Availability Zone {zone} went down with {len(lost)} tasks", zone=zone
        )
        for task in lost:
            lose(task)

    def restore_zone(self, zone: str) -> None:
        """The zone takes tasks again."""
        self.lacking.discard(zone)
        self.world.events.say("fault", f"Availability Zone {zone} has recovered", zone=zone)

    def _running(self, task_arn: str) -> TaskRecord:
        for task in self.tasks():
            if task.arn == task_arn and task.pid is not None:
                return task
        raise LookupError(f"{task_arn} is not running")


# AWS takes tasks away for reasons of its own. Protection holds against none of this: it is for
# scale-in and deployments.
#
# https://docs.aws.amazon.com/AmazonECS/latest/developerguide/fargate-capacity-providers.html
# https://docs.aws.amazon.com/AmazonECS/latest/developerguide/task-maintenance.html


INTERRUPTED = "Your Spot Task was interrupted."
MAINTENANCE = "ECS is performing maintenance on the underlying infrastructure hosting the task"
_RETIREMENT = "AWS_ECS_TASK_PATCHING_RETIREMENT"


def interrupt(world: World, task: TaskRecord) -> None:
    """AWS needs the capacity back: the task has two minutes at most. Raises ``ValueError`` for one
    that is not on Fargate Spot, which AWS never interrupts."""
    if task.provider != SPOT:
        raise ValueError(
            f"{task.arn} runs on {task.provider or 'the launch type FARGATE'}, but only {SPOT} "
            "tasks can be interrupted. Add it to the service's capacity provider strategy"
        )
    said = f"task {task.number} ({task.address}) received a Spot interruption"
    world.events.say("fault", said, task=task.arn)
    task.end(INTERRUPTED, SPOT_INTERRUPTION)


def retire(world: World, task: TaskRecord, notice: float) -> None:
    """AWS Health announces now that the task's platform is retired; ``notice`` AWS's seconds later
    ECS replaces the task, and its successor runs before it ends."""
    said = f"task {task.number} ({task.address}) is scheduled for retirement in {notice:.0f} s"
    world.events.say("fault", said, task=task.arn)
    task.leave(time.monotonic() + world.real(notice), MAINTENANCE, even_protected=True)
    cluster = task.cluster_arn.rpartition("/")[2]
    begins = now() + timedelta(seconds=notice)
    emit(
        world,
        "aws.health",
        "AWS Health Event",
        _told(task, begins),
        [f"{cluster}|{task.service}"],
    )


def impair(world: World, task: TaskRecord) -> None:
    """ECS stops the task, because what it runs on is unhealthy."""
    said = f"task {task.number} ({task.address}) is running on impaired infrastructure"
    world.events.say("fault", said, task=task.arn)
    task.end("The infrastructure of the task is impaired", INFRASTRUCTURE_HEALTH)


def lose(task: TaskRecord) -> None:
    """What it ran on is gone. AWS does not say how ECS describes that: here as a container that was
    killed."""
    pid = task.pid
    if pid is None:
        task.end("The infrastructure of the task is gone", FAILED_TO_START)
    else:
        with contextlib.suppress(ProcessLookupError):
            os.kill(pid, signal.SIGKILL)


def _told(task: TaskRecord, begins: datetime) -> dict[str, Any]:
    """In the words of the guide's sample, its long description shortened."""
    said = f"Tasks of the service {task.service} will be replaced from {_http(begins)} on."
    name = f"{_RETIREMENT}_{uuid.uuid4().hex}"
    return {
        "eventArn": f"arn:aws:health:{REGION}::event/ECS/{_RETIREMENT}/{name}",
        "service": "ECS",
        "eventScopeCode": "ACCOUNT_SPECIFIC",
        "communicationId": uuid.uuid4().hex,
        "lastUpdatedTime": _http(now()),
        "eventRegion": REGION,
        "eventTypeCode": _RETIREMENT,
        "eventTypeCategory": "scheduledChange",
        "startTime": _http(begins),
        "endTime": _http(begins + timedelta(days=2)),
        "eventDescription": [{"language": "en_US", "latestDescription": said}],
        "affectedEntities": [{"entityValue": task.arn}],
    }


def _http(time: datetime) -> str:
    """``Wed, 16 Aug 2023 23:18:51 GMT``."""
    return format_datetime(time, usegmt=True)
