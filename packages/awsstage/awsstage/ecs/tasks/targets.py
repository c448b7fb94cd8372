"""Registers tasks with their target groups, and reads their target health."""

import contextlib
from collections.abc import Mapping, Sequence
from typing import Any

from awsstage.core.world import ACCOUNT, REGION, World

LoadBalancers = Sequence[Mapping[str, Any]]
"""``loadBalancers`` of a service or task set: targetGroupArn, containerName, containerPort."""

MIN_DRAINING_REAL_SECONDS = 0.3
"""The minimum time between deregistration and SIGTERM. Requests in flight take real time."""


def register(world: World, balancers: LoadBalancers, address: str) -> None:
    """Add the task to each target group."""
    for balancer in balancers:
        world.client("elbv2").register_targets(
            TargetGroupArn=balancer["targetGroupArn"],
            Targets=[{"Id": address, "Port": balancer["containerPort"]}],
        )


def deregister(world: World, balancers: LoadBalancers, address: str) -> None:
    """Remove the task from each target group in which it's registered."""
    client = world.client("elbv2")
    for balancer in balancers:
        with contextlib.suppress(client.exceptions.InvalidTargetException):
            client.deregister_targets(
                TargetGroupArn=balancer["targetGroupArn"],
                Targets=[{"Id": address, "Port": balancer["containerPort"]}],
            )


def fetch_draining_seconds(world: World, balancers: LoadBalancers) -> float:
    """Return the real seconds to wait after :func:`deregister`: the longest deregistration
    delay."""
    delays = [
        float(attribute["Value"])
        for balancer in balancers
        for attribute in world.client("elbv2").describe_target_group_attributes(
            TargetGroupArn=balancer["targetGroupArn"]
        )["Attributes"]
        if attribute["Key"] == "deregistration_delay.timeout_seconds"
    ]
    return max(MIN_DRAINING_REAL_SECONDS, world.real(max(delays))) if delays else 0.0


def states(balancers: LoadBalancers) -> list[dict[str, str]]:
    """Return each target group's ``TargetHealth.State`` values by address. The scheduler polls
    several times a second, so this calls moto directly instead of over HTTP."""
    from moto.elbv2.models import elbv2_backends

    describe = elbv2_backends[ACCOUNT][REGION].describe_target_health
    return [
        {health.instance_id: health.status for health in describe(balancer["targetGroupArn"], [])}
        for balancer in balancers
    ]
