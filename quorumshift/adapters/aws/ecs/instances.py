"""Finds the nodes of tasks that have no address of their own: with host and bridge networking.

ECS names a task's container instance and its port bindings, and only EC2 knows that instance's
address.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from typing import Any

from quorumshift.adapters.aws.client import chunks, paginate
from quorumshift.domain.errors import Transient

Json = Mapping[str, Any]
FIRST_DYNAMIC, LAST_DYNAMIC = 32768, 65535
"""The range of dynamic host ports (ECS API Reference, PortMapping)."""
_AT_ONCE = 100


@dataclass(frozen=True, slots=True)
class Instance:
    """The network of an EC2 instance. ``groups``: its security groups."""

    address: str
    vpc: str
    subnet: str
    groups: tuple[str, ...]


class EcsInstances:
    """The container instances of one cluster. Their addresses never change, so they are kept."""

    def __init__(self, ecs: Any, ec2: Any, cluster: str) -> None:
        self._ecs, self._ec2, self._cluster = ecs, ec2, cluster
        self._known: dict[str, Instance | None] = {}

    def address(self, task: Json, port: int) -> str:
        """Where the container's ``port`` is reached; empty: nowhere yet. The address has a port
        only if the instance's is another one. Raises ``Transient``."""
        if not (arn := task.get("containerInstanceArn")) or _has_interface(task):
            return ""
        if not task.get("startedAt"):  # its ports are bound when it starts
            return ""
        if not (instance := self._read([arn])[0]):
            if task.get("desiredStatus") == "STOPPED":  # its instance has ended too
                return ""
            del self._known[arn]
            raise Transient(f"EC2 returned no IP address for container instance {arn}; try again")
        bound = next(
            (one["hostPort"] for one in _bindings(task) if one["containerPort"] == port), port
        )
        return instance.address if bound == port else f"{instance.address}:{bound}"

    def of_service(self, service: str) -> list[Instance]:
        """Those that run its tasks."""
        which: dict[str, Any] = {"cluster": self._cluster}
        arns = [*paginate(self._ecs.list_tasks, "taskArns", serviceName=service, **which)][
            :_AT_ONCE
        ]
        tasks = self._ecs.describe_tasks(tasks=arns, **which)["tasks"] if arns else ()
        on = sorted({arn for task in tasks if (arn := task.get("containerInstanceArn"))})
        return list(filter(None, self._read(on)))

    def _read(self, arns: list[str]) -> list[Instance | None]:
        for some in chunks([one for one in arns if one not in self._known], _AT_ONCE):
            found = self._ecs.describe_container_instances(
                cluster=self._cluster, containerInstances=some
            )["containerInstances"]
            ids = {one["containerInstanceArn"]: one["ec2InstanceId"] for one in found}
            instances = self._instances(sorted(ids.values())) if ids else {}
            self._known |= {arn: instances.get(ids.get(arn, "")) for arn in some}
        return [self._known[arn] for arn in arns]

    def _instances(self, ids: list[str]) -> dict[str, Instance]:
        """By a filter, because a list of ids fails if one has ended."""
        filters = [{"Name": "instance-id", "Values": ids}]
        found = paginate(self._ec2.describe_instances, "Reservations", "NextToken", Filters=filters)
        return {
            one["InstanceId"]: Instance(
                one["PrivateIpAddress"],
                one["VpcId"],
                one["SubnetId"],
                tuple(group["GroupId"] for group in one.get("SecurityGroups") or ()),
            )
            for reservation in found
            for one in reservation["Instances"]
            if one.get("PrivateIpAddress")
        }


def has_static_port(task: Json) -> bool:
    """Whether a running task keeps its successor off its instance."""
    if not (task.get("containerInstanceArn") and task.get("startedAt")) or _has_interface(task):
        return False
    return min((one["hostPort"] for one in _bindings(task)), default=0) < FIRST_DYNAMIC


def host_ports(definition: Json) -> dict[int, int]:
    """Return port of a container → that of the instance, 0 for a dynamic one. Empty with awsvpc."""
    mode = definition.get("networkMode") or "bridge"
    return {
        one["containerPort"]: one.get("hostPort") or 0 if mode == "bridge" else one["containerPort"]
        for container in definition.get("containerDefinitions") or ()
        for one in container.get("portMappings") or ()
        if mode != "awsvpc" and "containerPort" in one
    }


def _has_interface(task: Json) -> bool:
    return any(
        one.get("type") == "ElasticNetworkInterface" for one in task.get("attachments") or ()
    )


def _bindings(task: Json) -> Iterable[Json]:
    containers = task.get("containers") or ()
    every_one = (one for each in containers for one in each.get("networkBindings") or ())
    return [one for one in every_one if one.get("protocol", "tcp") == "tcp" and "hostPort" in one]
