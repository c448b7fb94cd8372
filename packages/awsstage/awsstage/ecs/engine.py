"""The ECS engine: the scheduler behind ECS's API, and the faults that AWS inflicts on tasks."""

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

from awsstage.core.patching import patch_moto
from awsstage.core.world import REGION, World
from awsstage.ecs.api import Responses
from awsstage.ecs.capacity import SPOT
from awsstage.ecs.scheduler import Scheduler
from awsstage.ecs.tasks.processes import list_leaf_processes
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
    """Patch moto to resolve a family name to its latest ACTIVE revision (ECS API Reference,
    DescribeTaskDefinition). moto would also consider deregistered revisions."""

    def describe(self: Any, task_definition_str: str) -> Any:
        if revisions := self.task_definitions.get(task_definition_str):
            active = (number for number in revisions if revisions[number].status == "ACTIVE")
            task_definition_str += f":{max(active, default=0)}"
        return original(self, task_definition_str)

    original = patch_moto(
        EC2ContainerServiceBackend, "describe_task_definition", describe, "self task_definition_str"
    )


class EcsEngine(Scheduler):
    """Answers ECS's API from the scheduler, and injects faults."""

    def install(self) -> None:
        """Route ECS API calls to this engine. Call this before the server starts."""
        (self.world.directory / "tasks").mkdir(exist_ok=True)
        Responses.scheduler = self
        urls.url_paths["{0}/$"] = Responses.dispatch  # ty: ignore[invalid-assignment] # as moto does
        _resolve_families_to_active_revisions()

    def interfaces(self) -> Iterator[tuple[str, Interface]]:
        """Yield the address and interface of each task that has security groups and hasn't
        stopped."""
        for task in self.tasks():
            if task.last_status != STOPPED and task.groups:
                yield task.address, Interface(task.place.subnet, task.groups)

    def kill(self, task_arn: str, how: signal.Signals = signal.SIGKILL) -> None:
        """Send a signal to the task's process, as a crash would. Raises ``LookupError``."""
        os.kill(self._get_pid(task_arn), how)

    def signal_server(self, task_arn: str, how: signal.Signals) -> None:
        """Like :meth:`kill`, but if the task's process is a supervisor, signal the processes at the
        leaves of its process tree instead."""
        for pid in list_leaf_processes(self._get_pid(task_arn)):
            with contextlib.suppress(ProcessLookupError):
                os.kill(pid, how)

    def _get_pid(self, task_arn: str) -> int:
        pid = self._get_running_task(task_arn).pid
        if pid is None:
            raise LookupError(f"{task_arn} has just ended")
        return pid

    def interrupt(self, task_arn: str) -> None:
        """Simulate a Spot interruption. Raises ``LookupError`` if the task isn't running, and
        ``ValueError`` if it isn't on Fargate Spot."""
        interrupt_task(self.world, self._get_running_task(task_arn))

    def retire(self, task_arn: str, notice: float) -> None:
        """Announce the task's retirement through AWS Health, and have ECS replace it after
        ``notice`` simulated seconds. Raises ``LookupError`` if the task isn't running."""
        retire_task(self.world, self._get_running_task(task_arn), notice)

    def add_instance(self, cluster: str, subnet: str, *groups: str) -> Instance:
        """Launch a container instance with these security groups. To drain it, call
        UpdateContainerInstancesState."""
        return self.add_instances(cluster, [subnet], *groups)[0]

    def add_instances(self, cluster: str, subnets: Iterable[str], *groups: str) -> list[Instance]:
        """Launch a container instance in each subnet. They become available together, so that a
        service that's waiting for capacity spreads over all of them."""
        address_for = self.world.block.task
        instances = [
            self.hosts.launch(cluster, subnet, groups, address_for(self.next()))
            for subnet in subnets
        ]
        self.hosts.add(instances)
        return instances

    def terminate(self, instance: Instance) -> None:
        """Terminate a container instance and kill its tasks, including protected ones."""
        self.world.events.say("fault", f"instance {instance.id} was terminated")
        self.hosts.remove(instance)
        for task in self.tasks():
            if task.instance == instance:
                task.end(f"Host EC2 (instance {instance.id}) terminated.", "TerminationNotice")
                crash_task(task)

    def impair(self, task_arn: str) -> None:
        """Stop a task as if its infrastructure were unhealthy. Raises ``LookupError``."""
        impair_task(self.world, self._get_running_task(task_arn))

    def lose_zone(self, zone: str) -> None:
        """Kill all tasks in a zone, such as ``us-east-1a``, without a graceful shutdown. No task
        starts there until :meth:`restore_zone`."""
        self.lacking.add(zone)
        lost = [task for task in self.tasks() if task.wanted and task.place.zone == zone]
        self.world.events.say(
            "fault", f"Availability Zone {zone} went down with {len(lost)} tasks", zone=zone
        )
        for task in lost:
            crash_task(task)

    def restore_zone(self, zone: str) -> None:
        """Let tasks start in the zone again."""
        self.lacking.discard(zone)
        self.world.events.say("fault", f"Availability Zone {zone} has recovered", zone=zone)

    def _get_running_task(self, task_arn: str) -> TaskRecord:
        for task in self.tasks():
            if task.arn == task_arn and task.pid is not None:
                return task
        raise LookupError(f"{task_arn} is not running")


# Faults in which AWS stops a task. Task protection prevents none of them, because it applies only
# to scale-in and deployments.
#
# https://docs.aws.amazon.com/AmazonECS/latest/developerguide/fargate-capacity-providers.html
# https://docs.aws.amazon.com/AmazonECS/latest/developerguide/task-maintenance.html


INTERRUPTED = "Your Spot Task was interrupted."
MAINTENANCE = "ECS is performing maintenance on the underlying infrastructure hosting the task"
_RETIREMENT = "AWS_ECS_TASK_PATCHING_RETIREMENT"


def interrupt_task(world: World, task: TaskRecord) -> None:
    """Stop a task with a Spot interruption, which gives it at most two minutes. Raises
    ``ValueError`` unless the task is on Fargate Spot, because AWS interrupts no others."""
    if task.provider != SPOT:
        raise ValueError(
            f"{task.arn} runs on {task.provider or 'the launch type FARGATE'}, but only {SPOT} "
            "tasks can be interrupted. Add it to the service's capacity provider strategy"
        )
    message = f"task {task.number} ({task.address}) received a Spot interruption"
    world.events.say("fault", message, task=task.arn)
    task.end(INTERRUPTED, SPOT_INTERRUPTION)


def retire_task(world: World, task: TaskRecord, notice: float) -> None:
    """Send the AWS Health event for a task's retirement, and schedule its replacement in ``notice``
    simulated seconds. ECS starts the new task before it stops the old one."""
    message = f"task {task.number} ({task.address}) is scheduled for retirement in {notice:.0f} s"
    world.events.say("fault", message, task=task.arn)
    task.leave(time.monotonic() + world.real(notice), MAINTENANCE, even_protected=True)
    cluster = task.cluster_arn.rpartition("/")[2]
    start_time = now() + timedelta(seconds=notice)
    emit(
        world,
        "aws.health",
        "AWS Health Event",
        _build_retirement_detail(task, start_time),
        [f"{cluster}|{task.service}"],
    )


def impair_task(world: World, task: TaskRecord) -> None:
    """Stop a task with the stop code for unhealthy infrastructure."""
    message = f"task {task.number} ({task.address}) is running on impaired infrastructure"
    world.events.say("fault", message, task=task.arn)
    task.end("The infrastructure of the task is impaired", INFRASTRUCTURE_HEALTH)


def crash_task(task: TaskRecord) -> None:
    """End a task whose host has disappeared. AWS doesn't document how ECS reports this, so the
    simulator reports a killed container."""
    pid = task.pid
    if pid is None:
        task.end("The infrastructure of the task is gone", FAILED_TO_START)
    else:
        with contextlib.suppress(ProcessLookupError):
            os.kill(pid, signal.SIGKILL)


def _build_retirement_detail(task: TaskRecord, start_time: datetime) -> dict[str, Any]:
    """Return the AWS Health event's detail, as in the guide's sample but with a shorter text."""
    start_date = _format_http_date(start_time)
    message = f"Tasks of the service {task.service} will be replaced from {start_date} on."
    name = f"{_RETIREMENT}_{uuid.uuid4().hex}"
    return {
        "eventArn": f"arn:aws:health:{REGION}::event/ECS/{_RETIREMENT}/{name}",
        "service": "ECS",
        "eventScopeCode": "ACCOUNT_SPECIFIC",
        "communicationId": uuid.uuid4().hex,
        "lastUpdatedTime": _format_http_date(now()),
        "eventRegion": REGION,
        "eventTypeCode": _RETIREMENT,
        "eventTypeCategory": "scheduledChange",
        "startTime": start_date,
        "endTime": _format_http_date(start_time + timedelta(days=2)),
        "eventDescription": [{"language": "en_US", "latestDescription": message}],
        "affectedEntities": [{"entityValue": task.arn}],
    }


def _format_http_date(time: datetime) -> str:
    """Format a time like ``Wed, 16 Aug 2023 23:18:51 GMT``."""
    return format_datetime(time, usegmt=True)
