"""Simulates container instances for the EC2 launch type: placement, host ports and draining.

https://docs.aws.amazon.com/AmazonECS/latest/developerguide/networking-networkmode-host.html
https://docs.aws.amazon.com/AmazonECS/latest/developerguide/networking-networkmode-bridge.html
https://docs.aws.amazon.com/AmazonECS/latest/developerguide/container-instance-draining.html
"""

import itertools
import json
import re
import time
from collections import Counter
from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import Any

from awsstage.core.unsupported import NotStaged
from awsstage.core.world import ACCOUNT, REGION, World
from awsstage.ecs.tasks.record import RUNNING, SCHEDULER, STOPPED, Instance, Place, TaskRecord
from awsstage.eventbridge.events import emit

EC2, AWSVPC, HOST, BRIDGE = "EC2", "awsvpc", "host", "bridge"
ACTIVE, DRAINING = "ACTIVE", "DRAINING"
DRAINED = "container instance is in DRAINING state"
_FIRST_DYNAMIC_PORT = 61000
"""AWS starts at 32768, but Linux uses the ports below this one for outgoing connections."""
_INSTANCE_CONSTRAINT = re.compile(r"ec2InstanceId == (\S+)")


def get_network_mode(definition: Mapping[str, Any]) -> str:
    """Return a task definition's network mode, which is ``bridge`` by default."""
    return str(definition.get("networkMode") or BRIDGE)


def get_requested_ports(definition: Mapping[str, Any]) -> dict[int, int]:
    """Map each container port to the host port that the task definition requests, where 0 means any
    free port. The result is empty in ``awsvpc`` mode, which uses no host ports."""
    mode = get_network_mode(definition)
    containers = definition["containerDefinitions"]
    mappings = [
        mapping for container in containers for mapping in container.get("portMappings") or ()
    ]
    return {
        mapping["containerPort"]: mapping["containerPort"]
        if mode == HOST
        else mapping.get("hostPort", 0)
        for mapping in mappings
        if mode != AWSVPC
    }


class Hosts:
    """All container instances. moto stores their records, and handles the calls that drain them."""

    def __init__(self, world: World) -> None:
        self._world = world
        self._statuses: dict[Instance, str] = {}
        self._dynamic_ports = itertools.count(_FIRST_DYNAMIC_PORT)

    def add(self, instances: Iterable[Instance]) -> None:
        """Make these instances available for task placement."""
        added = dict.fromkeys(instances, ACTIVE)
        self._statuses = self._statuses | added  # a copy: the scheduler may be iterating

    def launch(self, cluster: str, subnet: str, groups: Sequence[str], address: str) -> Instance:
        """Launch an instance, and register it with the cluster."""
        from moto.ec2.models import ec2_backends

        (instance,) = self._world.client("ec2").run_instances(
            ImageId="ami-12c6146b",
            MinCount=1,
            MaxCount=1,
            SubnetId=subnet,
            SecurityGroupIds=[*groups],
        )["Instances"]
        # RunInstances in moto accepts only addresses in the subnet, and ours are on loopback.
        interface = ec2_backends[ACCOUNT][REGION].get_instance(instance["InstanceId"]).nics[0]
        interface.private_ip_address = address
        identity = json.dumps({"instanceId": instance["InstanceId"]})
        arn = self._world.client("ecs").register_container_instance(
            cluster=cluster, instanceIdentityDocument=identity
        )["containerInstance"]["containerInstanceArn"]
        place = Place(subnet, instance["Placement"]["AvailabilityZone"])
        return Instance(arn, instance["InstanceId"], cluster, address, place, (*groups,))

    def remove(self, instance: Instance) -> None:
        """Terminate the instance in moto, and stop placing tasks on it."""
        self._statuses = {
            other: status for other, status in self._statuses.items() if other != instance
        }
        _get_moto_record(instance).status = "INACTIVE"
        self._world.client("ec2").terminate_instances(InstanceIds=[instance.id])

    def choose(
        self,
        service: Any,
        definition: Mapping[str, Any],
        subnets: Sequence[Place],
        tasks: Iterable[TaskRecord],
    ) -> Instance | None:
        """Choose the instance for a new task, or return ``None`` if no eligible instance has the
        task's ports free. Prefer the zone with the fewest of the service's tasks, then the emptiest
        instance.

        ``service`` is moto's record. ``subnets`` restricts the zones, in ``awsvpc`` mode.
        """
        running = [task for task in tasks if task.instance and task.last_status != STOPPED]
        used_ports = {(task.instance, port) for task in running for port in task.ports.values()}
        staying = [task for task in running if task.wanted and not task.leaving]
        zone_counts = Counter(task.place.zone for task in staying if task.service == service.name)
        instance_counts = Counter(task.instance for task in staying)
        candidates = (
            instance
            for instance, status in self._statuses.items()
            if status == ACTIVE and instance.cluster == service.cluster_name
            if not subnets or instance.place.zone in {place.zone for place in subnets}
            if not any(
                (instance, port) in used_ports for port in get_requested_ports(definition).values()
            )
            if _satisfies_constraints(service.kept["placementConstraints"] or (), instance)
        )
        return min(
            candidates,
            key=lambda instance: (zone_counts[instance.place.zone], instance_counts[instance]),
            default=None,
        )

    def bind(self, definition: Mapping[str, Any]) -> dict[int, int]:
        """Map a new task's container ports to host ports, allocating dynamic ports where needed."""
        return {
            container_port: host_port or next(self._dynamic_ports)
            for container_port, host_port in get_requested_ports(definition).items()
        }

    def drain(
        self, list_tasks: Callable[[], Iterable[TaskRecord]], *, spares_protected: bool
    ) -> None:
        """Send an event for each instance whose status has changed since the last call.

        If the instance is now DRAINING, schedule its running tasks for replacement and stop its
        pending ones. Otherwise, cancel its tasks' replacement.
        """
        changed = {
            instance: record.status
            for instance, old_status in self._statuses.items()
            if (record := _get_moto_record(instance)) and record.status != old_status
        }
        self._statuses.update(changed)
        for instance, status in changed.items():
            cluster = f"arn:aws:ecs:{REGION}:{ACCOUNT}:cluster/{instance.cluster}"
            detail = {"clusterArn": cluster, "containerInstanceArn": instance.arn, "status": status}
            detail["ec2InstanceId"] = instance.id
            detail_type = "ECS Container Instance State Change"
            emit(self._world, "aws.ecs", detail_type, detail, [instance.arn])
        if not changed:
            return
        for task in list_tasks():
            reason = f"Service {task.service}: {DRAINED}"
            if task.instance not in changed:
                continue
            if changed[task.instance] != DRAINING:
                task.stay()
            elif task.last_status == RUNNING:
                task.leave(time.monotonic(), reason, even_protected=not spares_protected)
            else:
                task.end(reason, SCHEDULER)


def _get_moto_record(instance: Instance) -> Any:
    """Return the instance's record, or ``None`` if a ``mock_aws`` in this process has reset
    moto."""
    from moto.ecs.models import ecs_backends

    records = ecs_backends[ACCOUNT][REGION].container_instances.get(instance.cluster, {})
    return records.get(instance.arn.rpartition("/")[2])


def _satisfies_constraints(constraints: Iterable[Mapping[str, str]], instance: Instance) -> bool:
    for constraint in constraints:
        if not (match := _INSTANCE_CONSTRAINT.fullmatch(constraint.get("expression", ""))):
            raise NotStaged(
                f"the placement constraint {constraint} (supported: `ec2InstanceId == ID`)"
            )
        if match[1] != instance.id:
            return False
    return True
