"""An ECS service, with its task sets or deployments."""

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Any

ECS_LAG_SECONDS = 60.0
"""How long ECS may show the state from before a change."""

type Json = Mapping[str, Any]

ON_DEMAND, SPOT = "FARGATE", "FARGATE_SPOT"
"""Fargate's capacity providers. AWS may take the capacity of the second one back at any time."""


@dataclass(frozen=True, slots=True)
class NetworkPlacement:
    """The IDs of the subnets and security groups of tasks, functions or a load balancer."""

    subnets: tuple[str, ...] = ()
    groups: tuple[str, ...] = ()
    public_ip: bool = False


@dataclass(frozen=True, slots=True)
class Capacity:
    """One entry of a capacity provider strategy. The provider gets at least ``base`` tasks, and
    ``weight`` is its share of the rest."""

    provider: str
    weight: int = 0
    base: int = 0


@dataclass(frozen=True, slots=True)
class Target:
    """The container and port that are registered with a target group.

    ``group``: the target group's ARN, which is empty for a Classic Load Balancer.
    ``advanced``: the ``advancedConfiguration`` for ECS's blue/green deployments, if there is one.
    """

    group: str = ""
    container: str = ""
    port: int = 0
    advanced: Mapping[str, str] = field(default_factory=dict)

    @property
    def groups(self) -> tuple[str, ...]:
        """The ARNs of the target group and of its alternate, if it has one."""
        return tuple(filter(None, (self.group, self.advanced.get("alternateTargetGroupArn"))))


@dataclass(frozen=True, slots=True, kw_only=True)
class TaskSettings:
    """The fields that a service shares with its task sets and deployments.

    ``definition``: the task definition's ARN.
    ``platform``: the Fargate platform version. An empty string means LATEST.
    """

    status: str = ""
    desired: int = 0
    running: int = 0
    definition: str = ""
    platform: str = ""
    launch_type: str = ""
    capacity: tuple[Capacity, ...] = ()
    placement: NetworkPlacement = NetworkPlacement()
    targets: tuple[Target, ...] = ()
    described: Json = field(default_factory=dict, repr=False, compare=False)

    @property
    def providers(self) -> dict[str, int]:
        """Each capacity provider's weight. The FARGATE launch type counts as that provider."""
        if not self.capacity and self.launch_type == ON_DEMAND:
            return {ON_DEMAND: 1}
        return {entry.provider: entry.weight for entry in self.capacity}

    @property
    def on_demand_base(self) -> int:
        """How many tasks run on demand before the weights count."""
        return sum(entry.base for entry in self.capacity if entry.provider == ON_DEMAND)

    @property
    def target_groups(self) -> list[str]:
        return [group for target in self.targets for group in target.groups]


@dataclass(frozen=True, slots=True, kw_only=True)
class TaskSet(TaskSettings):
    """A task set, or what the ECS controller calls a deployment. Its ``status`` is PRIMARY, ACTIVE
    or DRAINING, and ``external_id`` is the CodeDeploy deployment that created it."""

    steady: bool = False
    external_id: str = ""


@dataclass(frozen=True, slots=True, kw_only=True)
class ServiceDescription(TaskSettings):
    """An ECS service, which may have been deleted.

    ``sets``: its task sets or, if it has none, its deployments.
    ``rebalancing``: Availability Zone rebalancing (ENABLED or DISABLED), if ECS reports it.
    ``is_express``: ECS Express Mode manages it.
    ``grace_seconds``: how long a new task may fail its health check.
    ``configuration``: its ``deploymentConfiguration``.
    """

    name: str = ""
    arn: str = ""
    controller: str = ""
    strategy: str = ""
    sets: tuple[TaskSet, ...] = ()
    rebalancing: str = ""
    is_daemon: bool = False
    is_express: bool = False
    grace_seconds: int = 0
    configuration: Json = field(default_factory=dict)

    @property
    def is_active(self) -> bool:
        return self.status == "ACTIVE"

    @property
    def is_rolling(self) -> bool:
        return (self.controller, self.strategy) == ("ECS", "ROLLING")

    @property
    def is_deploying(self) -> bool:
        return len(self.sets) > 1 and any(task_set.status == "ACTIVE" for task_set in self.sets)

    @property
    def primary(self) -> TaskSet | None:
        return next((task_set for task_set in self.sets if task_set.status == "PRIMARY"), None)

    @property
    def task_sets(self) -> tuple[TaskSet, ...]:
        """The task sets that CodeDeploy or an external controller created."""
        return self.sets if self.described.get("taskSets") else ()

    @property
    def serving(self) -> TaskSettings:
        """The serving tasks' settings. CodeDeploy updates only the primary task set's."""
        return (self.primary if self.task_sets else None) or self

    @property
    def serving_targets(self) -> tuple[Target, ...]:
        """Where the serving tasks are registered. A task set may leave that to the service."""
        return self.serving.targets or self.targets


def parse_service(service: Json) -> ServiceDescription:
    configuration = service.get("deploymentConfiguration") or {}
    return ServiceDescription(
        **_parse_settings(service),
        name=service.get("serviceName", ""),
        arn=service.get("serviceArn", ""),
        # These defaults are from the Amazon ECS API Reference.
        controller=(service.get("deploymentController") or {}).get("type") or "ECS",
        strategy=configuration.get("strategy") or "ROLLING",
        sets=tuple(map(parse_task_set, service.get("taskSets") or service.get("deployments", ()))),
        rebalancing=service.get("availabilityZoneRebalancing", ""),
        is_daemon=service.get("schedulingStrategy") == "DAEMON",
        is_express=service.get("resourceManagementType") == "ECS",
        grace_seconds=service.get("healthCheckGracePeriodSeconds", 0),
        configuration=configuration,
    )


def parse_task_set(task_set: Json) -> TaskSet:
    # Only task sets have a stabilityStatus. A deployment is steady if no task is pending.
    is_stable = task_set.get("stabilityStatus", "STEADY_STATE") == "STEADY_STATE"
    return TaskSet(
        **_parse_settings(task_set),
        steady=is_stable and not task_set.get("pendingCount"),
        external_id=task_set.get("externalId", ""),
    )


def _parse_settings(described: Json) -> dict[str, Any]:
    vpc = (described.get("networkConfiguration") or {}).get("awsvpcConfiguration") or {}
    return {
        "status": described.get("status", ""),
        "desired": described.get("computedDesiredCount") or described.get("desiredCount", 0),
        "running": described.get("runningCount", 0),
        "definition": described.get("taskDefinition", ""),
        "platform": described.get("platformVersion", ""),
        "launch_type": described.get("launchType", ""),
        "capacity": tuple(
            Capacity(entry["capacityProvider"], entry.get("weight", 0), entry.get("base", 0))
            for entry in described.get("capacityProviderStrategy") or ()
        ),
        "placement": NetworkPlacement(
            subnets=tuple(vpc.get("subnets", ())),
            groups=tuple(vpc.get("securityGroups", ())),
            public_ip=vpc.get("assignPublicIp") == "ENABLED",
        ),
        "targets": tuple(
            Target(
                group=entry.get("targetGroupArn", ""),
                container=entry.get("containerName", ""),
                port=entry.get("containerPort", 0),
                advanced=entry.get("advancedConfiguration") or {},
            )
            for entry in described.get("loadBalancers") or ()
        ),
        "described": described,
    }
