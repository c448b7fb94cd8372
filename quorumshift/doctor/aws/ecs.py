"""The cluster, the service and the task definition that serves."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from datetime import UTC, datetime, timedelta
from typing import Any

from quorumshift.adapters.aws.client import every
from quorumshift.adapters.aws.ecs import service as active_service
from quorumshift.adapters.aws.ecs.scaling import ServiceScaling
from quorumshift.adapters.aws.ecs.service import capacity_of, on_demand_base, record_of_replacement
from quorumshift.doctor.checks import Fact
from quorumshift.doctor.expected import Expected
from quorumshift.doctor.facts import ClusterFacts, Container, Definition, ServiceFacts, TaskSet
from quorumshift.doctor.lookup import Clients, look_up
from quorumshift.doctor.network_facts import Placement

_STEADY = "STEADY_STATE"
_ROLLING = "ECS"
"""The controller of a service that does not name one (Amazon ECS API Reference,
DeploymentController)."""


def cluster(clients: Clients, expected: Expected) -> Fact[ClusterFacts]:
    """The cluster, if it is active."""

    def ask() -> ClusterFacts | None:
        found = clients("ecs").describe_clusters(clusters=[expected.names.cluster])["clusters"]
        active = [one for one in found if one.get("status") == "ACTIVE"]
        if not active:
            return None
        return ClusterFacts("ACTIVE", frozenset(active[0].get("capacityProviders") or ()))

    return look_up(ask, "ClusterNotFoundException")


def service(clients: Clients, expected: Expected) -> Fact[ServiceFacts]:
    """The service, if it is active, with its task sets."""

    def ask() -> ServiceFacts | None:
        names = expected.names
        ecs = clients("ecs")
        found = active_service.find(ecs, names.cluster, names.service, include=["TAGS"])
        return _service(found) if found else None

    return look_up(ask, "ClusterNotFoundException", "ServiceNotFoundException")


def fewest_tasks(clients: Clients, expected: Expected) -> Fact[int]:
    """The fewest tasks that automatic scaling leaves; absent: the service does not scale."""

    names = expected.names

    def ask() -> int | None:
        client = clients("application-autoscaling")
        return ServiceScaling(client, names.cluster, names.service).fewest_tasks()

    return look_up(ask)


def scheduled(clients: Clients, expected: Expected) -> Fact[Mapping[str, int]]:
    """Name of each scheduled action that may still run → the lowest limit that it sets."""
    names = expected.names

    def ask() -> Mapping[str, int]:
        actions = every(
            clients("application-autoscaling").describe_scheduled_actions,
            "ScheduledActions",
            "NextToken",
            ServiceNamespace="ecs",
            ResourceId=f"service/{names.cluster}/{names.service}",
        )
        return {
            str(one["ScheduledActionName"]): min(one["ScalableTargetAction"].values())
            for one in actions
            if one.get("ScalableTargetAction") and not _is_over(one)
        }

    return look_up(ask)


def _is_over(action: Mapping[str, Any]) -> bool:
    """``at(…)`` is in the action's time zone, so it counts until a day after."""
    now, schedule = datetime.now(UTC), str(action["Schedule"])
    if schedule.startswith("at("):
        return schedule < f"at({now - timedelta(days=1):%Y-%m-%dT%H:%M:%S})"
    return bool(action.get("EndTime", now) < now)


def definition(clients: Clients, service: Fact[ServiceFacts]) -> Fact[Definition]:
    """The task definition of the primary task set, if it is active. ECS also describes one that was
    deregistered, and one that was deleted while tasks run it."""
    primary = service.value.primary if service.value else None
    if primary is None:
        return Fact(unknown="because nothing serves")

    def ask() -> Definition | None:
        answer = clients("ecs").describe_task_definition(taskDefinition=primary.definition)
        found = answer["taskDefinition"]
        return _definition(found) if found.get("status", "ACTIVE") == "ACTIVE" else None

    return look_up(ask, "ClientException")


def _service(found: Mapping[str, Any]) -> ServiceFacts:
    return ServiceFacts(
        status=str(found["status"]),
        controller=str((found.get("deploymentController") or {}).get("type") or _ROLLING),
        desired=int(found["desiredCount"]),
        running=int(found["runningCount"]),
        providers=_providers(found),
        sets=tuple(
            _task_set(one, found.get("loadBalancers") or ())
            for one in found.get("taskSets") or found.get("deployments") or ()
        ),
        rebalancing=str(found.get("availabilityZoneRebalancing") or ""),
        short_arn=str(found.get("serviceArn")).count("/") == 1,
        desired_later=replacement.tasks if (replacement := record_of_replacement(found)) else None,
    )


def _task_set(found: Mapping[str, Any], balancers: Sequence[Mapping[str, Any]]) -> TaskSet:
    """One of CodeDeploy, or what the ECS controller calls a deployment. ``balancers``: the
    service's."""
    vpc = (found.get("networkConfiguration") or {}).get("awsvpcConfiguration") or {}
    return TaskSet(
        id=str(found["id"]),
        status=str(found["status"]),
        steady=found.get("stabilityStatus", _STEADY) == _STEADY and not found.get("pendingCount"),
        definition=str(found["taskDefinition"]),
        platform=str(found.get("platformVersion") or ""),
        running=int(found.get("runningCount") or 0),
        wanted=int(found.get("computedDesiredCount") or found.get("desiredCount") or 0),
        providers=_providers(found),
        placement=Placement(
            subnets=tuple(vpc.get("subnets") or ()),
            groups=tuple(vpc.get("securityGroups") or ()),
            public_ip=vpc.get("assignPublicIp") == "ENABLED",
        ),
        on_demand_base=on_demand_base(capacity_of(found)),
        target_ports=tuple(
            int(one.get("containerPort") or 0) for one in found.get("loadBalancers") or balancers
        ),
    )


def _providers(found: Mapping[str, Any]) -> dict[str, int]:
    """Capacity provider → weight. The launch type FARGATE means the provider of that name."""
    strategy = capacity_of(found)
    if not strategy and found.get("launchType") == "FARGATE":
        return {"FARGATE": 1}
    return {one.provider: one.weight for one in strategy}


def _definition(found: Mapping[str, Any]) -> Definition:
    return Definition(
        arn=str(found["taskDefinitionArn"]),
        containers=tuple(_container(one) for one in found["containerDefinitions"]),
        network_mode=str(found.get("networkMode") or "bridge"),
        task_role=str(found.get("taskRoleArn") or ""),
        execution_role=str(found.get("executionRoleArn") or ""),
    )


def _container(found: Mapping[str, Any]) -> Container:
    timeout = found.get("stopTimeout")
    return Container(
        name=str(found["name"]),
        image=str(found["image"]),
        ports=mapped_ports(found),
        stop_timeout=None if timeout is None else int(timeout),
        environment={one["name"]: one.get("value", "") for one in found.get("environment") or ()},
        secrets={one["name"]: one["valueFrom"] for one in found.get("secrets") or ()},
        optional=found.get("essential") is False,
        health_command=" ".join((found.get("healthCheck") or {}).get("command") or ()),
    )


def mapped_ports(container: Mapping[str, Any]) -> frozenset[int]:
    """The ports that a container definition maps, one by one or as ranges."""
    ports: set[int] = set()
    for one in container.get("portMappings") or ():
        given = str(one.get("containerPort") or one.get("containerPortRange") or 0)
        first, _, last = given.partition("-")
        ports.update(range(int(first), int(last or first) + 1))
    return frozenset(ports - {0})
