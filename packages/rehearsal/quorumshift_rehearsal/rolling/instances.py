"""Runs the tasks on the team's EC2 instances instead of Fargate."""

import json
import shutil
from collections.abc import Mapping, Sequence
from itertools import cycle, islice
from pathlib import Path

from awsstage.cloudmap.registry import ADDRESS_ATTRIBUTE
from awsstage.core.world import Event, World
from awsstage.ecs.engine import EcsEngine


def add_instances(
    ecs: EcsEngine, cluster: str, subnets: Sequence[str], security_group: str, count: int
) -> None:
    """Launch ``count`` container instances, spread evenly across the subnets."""
    ecs.add_instances(cluster, islice(cycle(subnets), count), security_group)


def add_instances_for(ecs: EcsEngine, cluster: str, service: str, count: int) -> None:
    """Launch ``count`` container instances in a service's subnets and first security group."""
    network = ecs.service(cluster, service).record.network_configuration["awsvpcConfiguration"]
    add_instances(ecs, cluster, network["subnets"], network["securityGroups"][0], count)


def with_launch_type_ec2(assembly: Path, folder: Path) -> Path:
    """Copy a CDK cloud assembly into ``folder``, switch its services to EC2, and return the
    copy."""
    copy = shutil.copytree(assembly, folder / "assembly")
    for file in copy.glob("*.template.json"):
        template = json.loads(file.read_bytes())
        for resource in template["Resources"].values():
            if resource["Type"] == "AWS::ECS::Service":
                for key in ("CapacityProviderStrategy", "PlatformVersion"):
                    resource["Properties"].pop(key, None)
                resource["Properties"]["LaunchType"] = "EC2"
        file.write_text(json.dumps(template))
    return copy


def point_names_at_instances(world: World, ecs: EcsEngine, registries: Mapping[str, str]) -> None:
    """Point each node's DNS name at its EC2 instance whenever its task starts.

    Teams have to do this themselves, because ECS registers only SRV records with host and bridge
    networking. ``registries`` maps each ECS service to the ARN of its Cloud Map service.
    """

    def register(event: Event) -> None:
        data = event.data
        if data.get("status") != "RUNNING":
            return
        if registry := registries.get(data.get("service", "")):
            ecs.cloud_map.register(registry, "node", {ADDRESS_ATTRIBUTE: data["address"]}, True)

    world.events.listen(register)
