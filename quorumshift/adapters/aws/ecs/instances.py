"""Finds the nodes of tasks that have no address of their own: with host and bridge networking.

ECS names a task's container instance and its port bindings, and only EC2 knows that instance's
address.
"""

from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from typing import Any

from quorumshift.adapters.aws.client import EcsClient, chunks, paginate
from quorumshift.adapters.aws.ecs.reader import describe_tasks, list_task_arns
from quorumshift.domain.errors import Transient

Json = Mapping[str, Any]
FIRST_DYNAMIC, LAST_DYNAMIC = 32768, 65535
"""The range of dynamic host ports (ECS API Reference, PortMapping)."""
_MAX_ARNS_PER_CALL = 100


@dataclass(frozen=True, slots=True)
class Instance:
    """The network of an EC2 instance. ``groups``: its security groups."""

    address: str
    vpc: str
    subnet: str
    groups: tuple[str, ...]


class EcsInstances:
    """Looks up one cluster's container instances, and caches them because their addresses never
    change."""

    def __init__(self, ecs: EcsClient, ec2: Any, cluster: str) -> None:
        self._ecs, self._ec2, self._cluster = ecs, ec2, cluster
        self._known: dict[str, Instance | None] = {}

    def address(self, task: Json, port: int) -> str:
        """Return the instance address for the container's ``port``, as ``host:port`` if the host
        port differs.

        The result is empty if the task has its own network interface, hasn't started, or has
        stopped along with its instance. Raises ``Transient``.
        """
        if not (arn := task.get("containerInstanceArn")) or _has_network_interface(task):
            return ""
        if not task.get("startedAt"):  # its ports are bound when it starts
            return ""
        if not (instance := self._look_up([arn])[0]):
            if task.get("desiredStatus") == "STOPPED":  # its instance has ended too
                return ""
            del self._known[arn]  # so that the retry asks EC2 again
            raise Transient(f"EC2 returned no IP address for container instance {arn}; try again")
        host_port = next(
            (
                binding["hostPort"]
                for binding in _list_tcp_bindings(task)
                if binding["containerPort"] == port
            ),
            port,
        )
        return instance.address if host_port == port else f"{instance.address}:{host_port}"

    def list_for_service(self, service: str) -> list[Instance]:
        """Return the instances that run the service's first 100 tasks."""
        arns = list_task_arns(self._ecs, self._cluster, serviceName=service)
        tasks = describe_tasks(self._ecs, self._cluster, arns[:_MAX_ARNS_PER_CALL])
        instance_arns = sorted({arn for task in tasks if (arn := task.get("containerInstanceArn"))})
        return list(filter(None, self._look_up(instance_arns)))

    def _look_up(self, arns: list[str]) -> list[Instance | None]:
        """Return the EC2 instance, if any, for each container instance ARN. Fetch only uncached
        ones."""
        for batch in chunks([arn for arn in arns if arn not in self._known], _MAX_ARNS_PER_CALL):
            descriptions = self._ecs.describe_container_instances(
                cluster=self._cluster, containerInstances=batch
            )["containerInstances"]
            ids = {
                description["containerInstanceArn"]: description["ec2InstanceId"]
                for description in descriptions
            }
            instances = self._fetch_ec2_instances(sorted(ids.values())) if ids else {}
            self._known |= {arn: instances.get(ids.get(arn, "")) for arn in batch}
        return [self._known[arn] for arn in arns]

    def _fetch_ec2_instances(self, ids: list[str]) -> dict[str, Instance]:
        """Fetch instances by ID. This uses a filter, because ``InstanceIds`` fails if any is
        gone."""
        filters = [{"Name": "instance-id", "Values": ids}]
        reservations = paginate(
            self._ec2.describe_instances, "Reservations", "NextToken", Filters=filters
        )
        return {
            instance["InstanceId"]: Instance(
                instance["PrivateIpAddress"],
                instance["VpcId"],
                instance["SubnetId"],
                tuple(group["GroupId"] for group in instance.get("SecurityGroups") or ()),
            )
            for reservation in reservations
            for instance in reservation["Instances"]
            if instance.get("PrivateIpAddress")
        }


def has_static_port(task: Json) -> bool:
    """Whether a running task uses a fixed host port, so its replacement can't share the instance. A
    task without port bindings counts too."""
    if not (task.get("containerInstanceArn") and task.get("startedAt")) or _has_network_interface(
        task
    ):
        return False
    return (
        min((binding["hostPort"] for binding in _list_tcp_bindings(task)), default=0)
        < FIRST_DYNAMIC
    )


def _has_network_interface(task: Json) -> bool:
    return any(
        attachment.get("type") == "ElasticNetworkInterface"
        for attachment in task.get("attachments") or ()
    )


def _list_tcp_bindings(task: Json) -> Iterable[Json]:
    containers = task.get("containers") or ()
    bindings = (
        binding for container in containers for binding in container.get("networkBindings") or ()
    )
    return [
        binding
        for binding in bindings
        if binding.get("protocol", "tcp") == "tcp" and "hostPort" in binding
    ]
