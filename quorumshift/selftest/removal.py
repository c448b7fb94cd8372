"""Finds and deletes the resources of a self-test, each by its name alone."""

from __future__ import annotations

import functools
from collections.abc import Callable
from dataclasses import replace
from enum import Enum, auto
from functools import partial
from typing import Any, NamedTuple, TypeVar

from quorumshift import registry
from quorumshift.adapters.aws.account import Account
from quorumshift.adapters.aws.client import chunks, paginate
from quorumshift.config import Environment
from quorumshift.domain.arns import arn_suffix
from quorumshift.install.bucket import PackageBucket
from quorumshift.install.stacks import Stacks
from quorumshift.ports.system import Clock
from quorumshift.probe.questions import LeftoverResource
from quorumshift.probe.sandbox.codedeploy import delete_application
from quorumshift.probe.sandbox.infrastructure import (
    Removals,
    StillThere,
    delete_family,
    delete_load_balancer,
    delete_role,
    delete_security_group,
    delete_service,
    delete_target_group,
)
from quorumshift.selftest.names import PATTERN, TAG, RunNames
from quorumshift.selftest.observer import describe_tasks

T = TypeVar("T")
_MOST_DESCRIBED = 100


class Layer(Enum):
    """The order of the removal."""

    GUARD = auto()
    SERVICES = auto()
    TASKS = auto()
    """They stay while a service does, which would only replace them."""
    SURROUNDINGS = auto()
    """They stay while a service does, because its time limit is among them."""
    CLUSTER = auto()
    """It stays while anything does, because ``--clean`` finds the rest by it."""


class Resource(NamedTuple):
    """Something to delete. ``delete`` may find nothing."""

    layer: Layer
    what: str
    delete: Callable[[], object]


def find_runs(ecs: Any) -> list[RunNames]:
    """List the self-tests of a region: the clusters that have both our name and our tag."""
    names = (arn_suffix(arn) for arn in paginate(ecs.list_clusters, "clusterArns"))
    return [
        RunNames.tagged(cluster["clusterName"], tag["value"])
        for some in chunks(sorted(filter(PATTERN.fullmatch, names)), _MOST_DESCRIBED)
        for cluster in ecs.describe_clusters(clusters=some, include=["TAGS"])["clusters"]
        for tag in cluster.get("tags", ())
        if tag["key"] == TAG and cluster["status"] != "INACTIVE"
    ]


class Remover:
    """What one run must delete. ``command``: with which the operator can try that again."""

    def __init__(
        self,
        account: Account,
        names: RunNames,
        command: str,
        clock: Clock,
        tell: Callable[[str], None],
    ) -> None:
        self.names = names
        self.client = functools.cache(account.client)
        self._account = account
        self._command = command
        self._clock = clock
        self._tell = tell
        self._layers = {layer: Removals(clock, tell) for layer in Layer}

    @property
    def interrupted(self) -> bool:
        """Whether a signal has ended the removal."""
        return any(removals.interrupted for removals in self._layers.values())

    @property
    def of_probes(self) -> Removals:
        """Where a probe's sandbox registers its service and the resources around it."""
        return self._layers[Layer.SERVICES]

    def create(self, resource: Resource, create: Callable[[], T]) -> T:
        """Note a resource for removal, and create it."""
        removals = self._layers[resource.layer]
        return removals.made(resource.what, self._command, resource.delete, create)

    def expect(self, *resources: Resource) -> None:
        """Note resources for removal that something else creates, or may have created."""
        for resource in resources:
            self.create(resource, lambda: None)

    def expect_all(self) -> None:
        """Note all that a run of these names can have created."""
        names = self.names
        self.expect(self.cluster(), self.security_group(), self.tasks())
        self.expect(self.role(names.execution_role), self.role(names.schedule_role))
        for service in names.services:
            self.expect(self.schedule(service), self.family(service), self.service(service))
        if names.has_guard:
            self.expect(self.guard(), self.queue())
        if names.engine:
            self._expect_probe_resources(names.services[0])

    def _expect_probe_resources(self, name: str) -> None:
        """Register what a probe's sandbox creates around its service, in order of creation."""
        client, logs = self.client, f"/aws/lambda/{name}"
        deletions: dict[str, Callable[[], object]] = {
            f"log group {logs}": partial(client("logs").delete_log_group, logGroupName=logs),
            f"function {name}": partial(client("lambda").delete_function, FunctionName=name),
            f"security group {name}": partial(delete_security_group, client("ec2"), name),
            f"target group {name}-a": partial(delete_target_group, client("elbv2"), f"{name}-a"),
            f"target group {name}-b": partial(delete_target_group, client("elbv2"), f"{name}-b"),
            f"load balancer {name}": partial(delete_load_balancer, client("elbv2"), name),
            f"alarm {name}": partial(client("cloudwatch").delete_alarms, AlarmNames=[name]),
        }
        self.expect(self.role(name))
        for what, delete in deletions.items():
            self.expect(Resource(Layer.SURROUNDINGS, f"the {what}", delete))
        if registry.engine(self.names.engine).controller:
            delete = partial(delete_application, client("codedeploy"), name)
            self.expect(Resource(Layer.SERVICES, f"the CodeDeploy application {name}", delete))

    def remove(self) -> tuple[LeftoverResource, ...]:
        """Delete what is noted, and return what is left."""
        left: dict[Layer, tuple[LeftoverResource, ...]] = {}
        for layer, removals in self._layers.items():
            is_needed = any(left.values()) if layer is Layer.CLUSTER else left.get(Layer.SERVICES)
            if self.interrupted or is_needed:
                left[layer] = removals.remaining("the resources above must be removed first")
            else:
                left[layer] = removals.carry_out()
        return tuple(
            replace(resource, command=self._command)
            for resources in left.values()
            for resource in resources
        )

    def guard(self) -> Resource:
        """Return the guard. ``uninstall`` would refuse to remove it during a deployment."""
        return Resource(Layer.GUARD, f"the guard {self.names.root}", self._delete_guard)

    def service(self, name: str) -> Resource:
        """Return one service."""
        delete = partial(delete_service, self.client("ecs"), self.names.root, name)
        return Resource(Layer.SERVICES, f"the service {name}", delete)

    def tasks(self) -> Resource:
        """Return the tasks of the cluster."""
        return Resource(Layer.TASKS, f"the tasks of {self.names.root}", self._stop_tasks)

    def family(self, name: str) -> Resource:
        """Return all revisions of a family, the guard's copies among them."""
        delete = partial(delete_family, self.client("ecs"), name)
        return Resource(Layer.SURROUNDINGS, f"the task definitions {name}", delete)

    def schedule(self, name: str) -> Resource:
        """Return one service's time limit."""
        delete = partial(self.client("scheduler").delete_schedule, Name=name)
        return Resource(Layer.SURROUNDINGS, f"the schedule {name}", delete)

    def role(self, name: str) -> Resource:
        """Return one role."""
        delete = partial(delete_role, self.client("iam"), name)
        return Resource(Layer.SURROUNDINGS, f"the role {name}", delete)

    def security_group(self) -> Resource:
        """Return the tasks' security group."""
        delete = partial(delete_security_group, self.client("ec2"), self.names.root)
        return Resource(Layer.SURROUNDINGS, f"the security group {self.names.root}", delete)

    def queue(self) -> Resource:
        """Return the queue for the guard's messages."""
        return Resource(Layer.SURROUNDINGS, f"the queue {self.names.queue}", self._delete_queue)

    def cluster(self) -> Resource:
        """Return the ECS cluster."""
        delete = partial(self.client("ecs").delete_cluster, cluster=self.names.root)
        return Resource(Layer.CLUSTER, f"the ECS cluster {self.names.root}", delete)

    def _delete_guard(self) -> None:
        bucket = PackageBucket(self._account, self.names.root, Environment())
        stacks = Stacks(self.client("cloudformation"), bucket, self._clock, self._tell)
        if stack := stacks.find(self.names.guard.stack):
            stacks.delete(stack)
        bucket.keep_only(None)
        # A function's last lines can create its log group again.
        logs, prefix = self.client("logs"), f"/aws/lambda/{self.names.root}-"
        for group in list(
            paginate(logs.describe_log_groups, "logGroups", logGroupNamePrefix=prefix)
        ):
            logs.delete_log_group(logGroupName=group["logGroupName"])

    def _stop_tasks(self) -> None:
        ecs, cluster = self.client("ecs"), self.names.root
        tasks = describe_tasks(ecs, cluster, set())
        for task in tasks:
            if task["desiredStatus"] != "STOPPED":
                ecs.stop_task(cluster=cluster, task=task["taskArn"])
        if count := sum(task["lastStatus"] != "STOPPED" for task in tasks):
            raise StillThere(f"{count} task(s) have not stopped yet")

    def _delete_queue(self) -> None:
        sqs = self.client("sqs")
        sqs.delete_queue(QueueUrl=sqs.get_queue_url(QueueName=self.names.queue)["QueueUrl"])
