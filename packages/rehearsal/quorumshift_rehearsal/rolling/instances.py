"""Runs the tasks on the team's EC2 instances instead of Fargate."""

from __future__ import annotations

import json
import shutil
from collections.abc import Mapping, Sequence
from itertools import cycle, islice
from pathlib import Path

from awsstage.cloudmap.registry import ADDRESS_ATTRIBUTE
from awsstage.core.world import Event, World
from awsstage.ecs.engine import EcsEngine


def add_instances(
    ecs: EcsEngine, cluster: str, subnets: Sequence[str], group: str, count: int
) -> None:
    """Launch so many, in one subnet after the other."""
    ecs.add_instances(cluster, islice(cycle(subnets), count), group)


def add_instances_for(ecs: EcsEngine, cluster: str, service: str, count: int) -> None:
    """The same, in the network of a service."""
    network = ecs.service(cluster, service).record.network_configuration["awsvpcConfiguration"]
    add_instances(ecs, cluster, network["subnets"], network["securityGroups"][0], count)


def with_launch_type_ec2(assembly: Path, folder: Path) -> Path:
    """Return a copy of the assembly in ``folder``, whose service runs on instances."""
    copy = shutil.copytree(assembly, folder / "assembly")
    for file in copy.glob("*.template.json"):
        template = json.loads(file.read_bytes())
        for one in template["Resources"].values():
            if one["Type"] == "AWS::ECS::Service":
                for key in ("CapacityProviderStrategy", "PlatformVersion"):
                    one["Properties"].pop(key, None)
                one["Properties"]["LaunchType"] = "EC2"
        file.write_text(json.dumps(template))
    return copy


def point_names_at_instances(world: World, ecs: EcsEngine, registries: Mapping[str, str]) -> None:
    """With host and bridge networking ECS registers only SRV records. So a team points each node's
    name at its instance when its task starts. ``registries``: service → its name in Cloud Map."""

    def register(event: Event) -> None:
        said = event.data
        if said.get("status") == "RUNNING" and (
            registry := registries.get(said.get("service", ""))
        ):
            ecs.cloud_map.register(registry, "node", {ADDRESS_ATTRIBUTE: said["address"]}, True)

    world.events.listen(register)
