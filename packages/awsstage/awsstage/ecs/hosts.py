"""Container instances: where a task of the launch type EC2 runs, which ports it takes there, and
what draining does to it.

https://docs.aws.amazon.com/AmazonECS/latest/developerguide/networking-networkmode-host.html
https://docs.aws.amazon.com/AmazonECS/latest/developerguide/networking-networkmode-bridge.html
https://docs.aws.amazon.com/AmazonECS/latest/developerguide/container-instance-draining.html
"""

from __future__ import annotations

import itertools
import json
import re
import time
from collections import Counter
from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import Any

from awsstage.core.loud import NotStaged
from awsstage.core.world import ACCOUNT, REGION, World
from awsstage.ecs.tasks.record import RUNNING, SCHEDULER, STOPPED, Instance, Place, TaskRecord
from awsstage.eventbridge.events import emit

EC2, AWSVPC, HOST, BRIDGE = "EC2", "awsvpc", "host", "bridge"
ACTIVE, DRAINING = "ACTIVE", "DRAINING"
DRAINED = "container instance is in DRAINING state"
_FIRST_DYNAMIC = 61000
"""On AWS from 32768 on. Linux gives its own connections the ports below this one."""
_ON_INSTANCE = re.compile(r"ec2InstanceId == (\S+)")


def mode_of(definition: Mapping[str, Any]) -> str:
    """The network mode of a task definition."""
    return str(definition.get("networkMode") or BRIDGE)


def wanted_ports(definition: Mapping[str, Any]) -> dict[int, int]:
    """Port of the container → that of the instance; 0: any."""
    mode, containers = mode_of(definition), definition["containerDefinitions"]
    mappings = [one for each in containers for one in each.get("portMappings") or ()]
    return {
        one["containerPort"]: one["containerPort"] if mode == HOST else one.get("hostPort", 0)
        for one in mappings
        if mode != AWSVPC
    }


class Hosts:
    """All container instances. Their records are moto's, whose operations drain them."""

    def __init__(self, world: World) -> None:
        self._world = world
        self._statuses: dict[Instance, str] = {}
        self._dynamic = itertools.count(_FIRST_DYNAMIC)

    def add(self, instances: Iterable[Instance]) -> None:
        """From now on these get tasks."""
        added = dict.fromkeys(instances, ACTIVE)
        self._statuses = self._statuses | added  # the scheduler may be reading it

    def launch(self, cluster: str, subnet: str, groups: Sequence[str], address: str) -> Instance:
        """Launch an instance, and register it with the cluster."""
        from moto.ec2.models import ec2_backends

        (made,) = self._world.client("ec2").run_instances(
            ImageId="ami-12c6146b",
            MinCount=1,
            MaxCount=1,
            SubnetId=subnet,
            SecurityGroupIds=[*groups],
        )["Instances"]
        # moto takes only addresses of the subnet, and ours are on loopback.
        interface = ec2_backends[ACCOUNT][REGION].get_instance(made["InstanceId"]).nics[0]
        interface.private_ip_address = address
        identity = json.dumps({"instanceId": made["InstanceId"]})
        arn = self._world.client("ecs").register_container_instance(
            cluster=cluster, instanceIdentityDocument=identity
        )["containerInstance"]["containerInstanceArn"]
        place = Place(subnet, made["Placement"]["AvailabilityZone"])
        return Instance(arn, made["InstanceId"], cluster, address, place, (*groups,))

    def remove(self, instance: Instance) -> None:
        """It has been terminated."""
        self._statuses = {one: it for one, it in self._statuses.items() if one != instance}
        _record(instance).status = "INACTIVE"
        self._world.client("ec2").terminate_instances(InstanceIds=[instance.id])

    def choose(
        self,
        service: Any,
        definition: Mapping[str, Any],
        among: Sequence[Place],
        tasks: Iterable[TaskRecord],
    ) -> Instance | None:
        """The instance for one more task: in the zone where its service has fewest. ``None``: none
        has its ports free. ``service``: moto's record. ``among``: the subnets, with awsvpc."""
        running = [task for task in tasks if task.instance and task.last_status != STOPPED]
        taken = {(task.instance, port) for task in running for port in task.ports.values()}
        staying = [task for task in running if task.wanted and not task.leaving]
        zones = Counter(task.place.zone for task in staying if task.service == service.name)
        loads = Counter(task.instance for task in staying)
        free = (
            one
            for one, status in self._statuses.items()
            if status == ACTIVE and one.cluster == service.cluster_name
            if not among or one.place.zone in {place.zone for place in among}
            if not any((one, port) in taken for port in wanted_ports(definition).values())
            if _allows(service.kept["placementConstraints"] or (), one)
        )
        return min(free, key=lambda one: (zones[one.place.zone], loads[one]), default=None)

    def bind(self, definition: Mapping[str, Any]) -> dict[int, int]:
        """Port of the container → that of the instance."""
        return {own: port or next(self._dynamic) for own, port in wanted_ports(definition).items()}

    def drain(self, tasks: Callable[[], Iterable[TaskRecord]], *, spares_protected: bool) -> None:
        """One pass: report each change of a status, and have the tasks of draining instances
        replaced. A pending one stops at once."""
        changed = {
            one: record.status
            for one, was in self._statuses.items()
            if (record := _record(one)) and record.status != was
        }
        self._statuses.update(changed)
        for instance, status in changed.items():
            cluster = f"arn:aws:ecs:{REGION}:{ACCOUNT}:cluster/{instance.cluster}"
            detail = {"clusterArn": cluster, "containerInstanceArn": instance.arn, "status": status}
            detail["ec2InstanceId"] = instance.id
            kind = "ECS Container Instance State Change"
            emit(self._world, "aws.ecs", kind, detail, [instance.arn])
        for task in tasks() if changed else ():
            reason = f"Service {task.service}: {DRAINED}"
            if task.instance not in changed:
                continue
            if changed[task.instance] != DRAINING:
                task.stay()
            elif task.last_status == RUNNING:
                task.leave(time.monotonic(), reason, even_protected=not spares_protected)
            else:
                task.end(reason, SCHEDULER)


def _record(instance: Instance) -> Any:
    """moto's record; ``None`` after a ``mock_aws`` in this process, which clears them all."""
    from moto.ecs.models import ecs_backends

    of_cluster = ecs_backends[ACCOUNT][REGION].container_instances.get(instance.cluster, {})
    return of_cluster.get(instance.arn.rpartition("/")[2])


def _allows(constraints: Iterable[Mapping[str, str]], instance: Instance) -> bool:
    for one in constraints:
        if not (found := _ON_INSTANCE.fullmatch(one.get("expression", ""))):
            raise NotStaged(f"the placement constraint {one} (supported: `ec2InstanceId == ID`)")
        if found[1] != instance.id:
            return False
    return True
