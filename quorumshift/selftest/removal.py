"""Finds and deletes a self-test's resources. Only their names are needed, so ``--clean`` can also
delete what an earlier run left behind."""

import functools
from collections.abc import Callable
from dataclasses import replace
from enum import Enum, auto
from functools import partial
from typing import NamedTuple

from quorumshift import registry
from quorumshift.adapters.aws.account import Account
from quorumshift.adapters.aws.client import EcsClient, chunks, paginate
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
from quorumshift.selftest.observer import read_all_tasks

_MAX_CLUSTERS_PER_DESCRIBE = 100


class Layer(Enum):
    """The groups of resources, in order of deletion."""

    GUARD = auto()
    SERVICES = auto()
    TASKS = auto()
    """Kept while a service remains, because the service would replace any stopped task."""
    SURROUNDINGS = auto()
    """Supporting resources. Kept while a service remains, because they include the schedule that
    scales it to zero."""
    CLUSTER = auto()
    """Kept while anything else remains, because ``--clean`` finds a run by its ECS cluster."""


class Resource(NamedTuple):
    """A cleanup entry. ``delete`` may be called even if the resource doesn't exist."""

    layer: Layer
    description: str
    delete: Callable[[], object]


def find_runs(ecs: EcsClient) -> list[RunNames]:
    """List the region's self-test runs, by finding the ECS clusters with a self-test's name and
    tag."""
    names = (arn_suffix(arn) for arn in paginate(ecs.list_clusters, "clusterArns"))
    return [
        RunNames.from_tag(cluster["clusterName"], tag["value"])
        for batch in chunks(sorted(filter(PATTERN.fullmatch, names)), _MAX_CLUSTERS_PER_DESCRIBE)
        for cluster in ecs.describe_clusters(clusters=batch, include=["TAGS"])["clusters"]
        for tag in cluster.get("tags", ())
        if tag["key"] == TAG and cluster["status"] != "INACTIVE"
    ]


class Remover:
    """Tracks one run's resources and deletes them. The operator can retry with ``command``.

    The ``*_resource`` methods only build a cleanup entry. Pass it to ``create`` or ``track`` to
    have ``remove`` delete the resource later.
    """

    def __init__(
        self,
        account: Account,
        names: RunNames,
        command: str,
        clock: Clock,
        report_progress: Callable[[str], None],
    ) -> None:
        self.names = names
        self.client = functools.cache(account.client)
        self._account = account
        self._command = command
        self._clock = clock
        self._report_progress = report_progress
        self._layers = {layer: Removals(clock, report_progress) for layer in Layer}

    @property
    def interrupted(self) -> bool:
        """Whether a signal, such as Ctrl-C, interrupted the cleanup."""
        return any(removals.interrupted for removals in self._layers.values())

    @property
    def probe_removals(self) -> Removals:
        """The cleanup list in which a blue/green probe registers its service and supporting
        resources."""
        return self._layers[Layer.SERVICES]

    def create[T](self, resource: Resource, create: Callable[[], T]) -> T:
        """Register a resource for cleanup, then call ``create`` and return its result."""
        removals = self._layers[resource.layer]
        return removals.create_and_track(
            resource.description, self._command, resource.delete, create
        )

    def track(self, *resources: Resource) -> None:
        """Register resources for cleanup that something else creates, or may have created."""
        for resource in resources:
            self.create(resource, lambda: None)

    def track_all(self) -> None:
        """Register every resource that this run could have created, for ``--clean``."""
        names = self.names
        self.track(self.cluster_resource(), self.security_group_resource(), self.tasks_resource())
        self.track(
            self.role_resource(names.execution_role), self.role_resource(names.schedule_role)
        )
        for service in names.services:
            self.track(
                self.schedule_resource(service),
                self.family_resource(service),
                self.service_resource(service),
            )
        if names.has_guard:
            self.track(self.guard_resource(), self.queue_resource())
        if names.engine:
            self._track_probe_resources(names.services[0])

    def _track_probe_resources(self, name: str) -> None:
        """Register the supporting resources of a blue/green probe's service, in order of
        creation."""
        client = self.client
        log_group = f"/aws/lambda/{name}"
        deletions: dict[str, Callable[[], object]] = {
            f"log group {log_group}": partial(
                client("logs").delete_log_group, logGroupName=log_group
            ),
            f"function {name}": partial(client("lambda").delete_function, FunctionName=name),
            f"security group {name}": partial(delete_security_group, client("ec2"), name),
            f"target group {name}-a": partial(delete_target_group, client("elbv2"), f"{name}-a"),
            f"target group {name}-b": partial(delete_target_group, client("elbv2"), f"{name}-b"),
            f"load balancer {name}": partial(delete_load_balancer, client("elbv2"), name),
            f"alarm {name}": partial(client("cloudwatch").delete_alarms, AlarmNames=[name]),
        }
        self.track(self.role_resource(name))
        for description, delete in deletions.items():
            self.track(Resource(Layer.SURROUNDINGS, f"the {description}", delete))
        if registry.engine(self.names.engine).controller:  # only set for CodeDeploy
            delete = partial(delete_application, client("codedeploy"), name)
            self.track(Resource(Layer.SERVICES, f"the CodeDeploy application {name}", delete))

    def remove(self) -> tuple[LeftoverResource, ...]:
        """Delete the registered resources layer by layer, and return those that remain.

        A layer is skipped after an interrupt, or if a leftover resource still needs it.
        """
        leftovers: dict[Layer, tuple[LeftoverResource, ...]] = {}
        for layer, removals in self._layers.items():
            if layer is Layer.CLUSTER:
                is_needed = any(leftovers.values())
            else:
                is_needed = bool(leftovers.get(Layer.SERVICES))
            if self.interrupted or is_needed:
                leftovers[layer] = removals.list_remaining(
                    "the resources above must be removed first"
                )
            else:
                leftovers[layer] = removals.delete_all()
        return tuple(
            # A probe's resources come with AWS CLI commands, but our one command retries them all.
            replace(resource, command=self._command)
            for resources in leftovers.values()
            for resource in resources
        )

    def guard_resource(self) -> Resource:
        """Return the guard's cleanup entry. It deletes the stack directly, because ``uninstall``
        would refuse during a deployment."""
        return Resource(Layer.GUARD, f"the guard {self.names.root}", self._delete_guard)

    def service_resource(self, name: str) -> Resource:
        """Return the cleanup entry for an ECS service."""
        delete = partial(delete_service, self.client("ecs"), self.names.root, name)
        return Resource(Layer.SERVICES, f"the service {name}", delete)

    def tasks_resource(self) -> Resource:
        """Return the cleanup entry that stops all tasks in the ECS cluster."""
        return Resource(Layer.TASKS, f"the tasks of {self.names.root}", self._stop_tasks)

    def family_resource(self, name: str) -> Resource:
        """Return the cleanup entry for a task definition family, including the guard's
        revisions."""
        delete = partial(delete_family, self.client("ecs"), name)
        return Resource(Layer.SURROUNDINGS, f"the task definitions {name}", delete)

    def schedule_resource(self, name: str) -> Resource:
        """Return the cleanup entry for the schedule that enforces a service's time limit."""
        delete = partial(self.client("scheduler").delete_schedule, Name=name)
        return Resource(Layer.SURROUNDINGS, f"the schedule {name}", delete)

    def role_resource(self, name: str) -> Resource:
        """Return the cleanup entry for an IAM role and its inline policies."""
        delete = partial(delete_role, self.client("iam"), name)
        return Resource(Layer.SURROUNDINGS, f"the role {name}", delete)

    def security_group_resource(self) -> Resource:
        """Return the cleanup entry for the tasks' security group."""
        delete = partial(delete_security_group, self.client("ec2"), self.names.root)
        return Resource(Layer.SURROUNDINGS, f"the security group {self.names.root}", delete)

    def queue_resource(self) -> Resource:
        """Return the cleanup entry for the SQS queue that receives the guard's notifications."""
        return Resource(Layer.SURROUNDINGS, f"the queue {self.names.queue}", self._delete_queue)

    def cluster_resource(self) -> Resource:
        """Return the cleanup entry for the ECS cluster."""
        delete = partial(self.client("ecs").delete_cluster, cluster=self.names.root)
        return Resource(Layer.CLUSTER, f"the ECS cluster {self.names.root}", delete)

    def _delete_guard(self) -> None:
        """Delete the guard's stack, its package bucket and its Lambda log groups."""
        # The environment sets only tags and encryption, which don't matter for a deletion.
        bucket = PackageBucket(self._account, self.names.root, Environment())
        stacks = Stacks(self.client("cloudformation"), bucket, self._clock, self._report_progress)
        if stack := stacks.find(self.names.guard.stack):
            stacks.delete(stack)
        bucket.keep_only(None)  # deletes every object, and then the bucket
        # A function's final log lines can recreate its log group after the stack has deleted it.
        logs = self.client("logs")
        prefix = f"/aws/lambda/{self.names.root}-"
        groups = list(paginate(logs.describe_log_groups, "logGroups", logGroupNamePrefix=prefix))
        for group in groups:
            logs.delete_log_group(logGroupName=group["logGroupName"])

    def _stop_tasks(self) -> None:
        """Stop every task. Raises ``StillThere`` until all have stopped, so that cleanup
        retries."""
        ecs = self.client("ecs")
        cluster = self.names.root
        tasks = read_all_tasks(ecs, cluster, extra_arns=set())
        for task in tasks:
            if task["desiredStatus"] != "STOPPED":
                ecs.stop_task(cluster=cluster, task=task["taskArn"])
        if count := sum(task["lastStatus"] != "STOPPED" for task in tasks):
            raise StillThere(f"{count} task(s) have not stopped yet")

    def _delete_queue(self) -> None:
        sqs = self.client("sqs")
        sqs.delete_queue(QueueUrl=sqs.get_queue_url(QueueName=self.names.queue)["QueueUrl"])
