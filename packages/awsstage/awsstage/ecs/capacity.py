"""Chooses a task's capacity provider: FARGATE, or FARGATE_SPOT, which AWS may reclaim.

https://docs.aws.amazon.com/AmazonECS/latest/APIReference/API_CapacityProviderStrategyItem.html
https://docs.aws.amazon.com/AmazonECS/latest/developerguide/fargate-capacity-providers.html
"""

from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from typing import Any

from moto.ecs.exceptions import ECSException

from awsstage.core.unsupported import NotStaged
from awsstage.ecs.hosts import EC2
from awsstage.ecs.tasks.record import TaskRecord

ON_DEMAND = "FARGATE"
SPOT = "FARGATE_SPOT"
VCPU_LIMIT_REACHED = "You've reached the limit on the number of vCPUs you can run concurrently"
"""Amazon ECS Developer Guide, "Amazon ECS service event messages"."""

Strategy = Sequence[Mapping[str, Any]]
"""A list of ``{"capacityProvider", "weight", "base"}``. Both numbers default to 0."""


def resolve_launch_settings(
    cluster: Any, strategy: Strategy | None, launch_type: str | None
) -> dict[str, Any]:
    """Return the ``launchType`` or ``capacityProviderStrategy`` field that applies to a request.

    If the request has neither, the default strategy of ``cluster`` (moto's record) applies. Raises
    ``InvalidParameterException`` for a strategy that ECS rejects.
    """
    if strategy and launch_type:
        raise _invalid_parameter_error(
            "Give a launch type or a capacity provider strategy, not both."
        )
    effective_strategy = strategy or (
        None if launch_type else cluster.default_capacity_provider_strategy
    )
    if effective_strategy:
        _validate_strategy(effective_strategy, cluster.capacity_providers or [])
        return {"capacityProviderStrategy": [dict(entry) for entry in effective_strategy]}
    if launch_type not in (None, ON_DEMAND, EC2):
        raise NotStaged(f"the launch type {launch_type} (supported: {ON_DEMAND} and {EC2})")
    return {"launchType": launch_type or EC2}


def choose_provider(strategy: Strategy, tasks: Iterable[TaskRecord]) -> str:
    """Choose the capacity provider for a new task, given the existing ``tasks``. A provider's base
    is filled first, and further tasks are distributed by weight."""
    task_counts = Counter(task.provider for task in tasks)
    for entry in strategy:
        missing = entry.get("base", 0) - task_counts[entry["capacityProvider"]]
        if missing > 0:
            return str(entry["capacityProvider"])
    weighted = [entry for entry in strategy if entry.get("weight", 0) > 0] or strategy[:1]

    def tasks_per_weight(entry: Mapping[str, Any]) -> float:
        beyond_base = task_counts[entry["capacityProvider"]] - int(entry.get("base", 0))
        return (beyond_base + 1) / int(entry.get("weight", 0) or 1)

    return str(min(weighted, key=tasks_per_weight)["capacityProvider"])


def count_task_vcpus(task_definition: Mapping[str, Any]) -> float:
    """Return a task's vCPUs. Its ``cpu`` is in units of 1/1024, or a text such as ``1 vCPU``."""
    number, _, unit = str(task_definition.get("cpu") or 0).partition(" ")
    return float(number) / (1 if unit else 1024)


def _validate_strategy(strategy: Strategy, cluster_providers: Sequence[str]) -> None:
    names = [entry["capacityProvider"] for entry in strategy]
    if unsupported := set(names) - {ON_DEMAND, SPOT}:
        raise NotStaged(
            f"the capacity provider {min(unsupported)} (supported: {ON_DEMAND} and {SPOT})"
        )
    if missing := set(names) - set(cluster_providers):
        raise _invalid_parameter_error(
            f"The capacity provider {min(missing)} is not associated with the cluster."
        )
    if len([entry for entry in strategy if entry.get("base", 0)]) > 1:
        raise _invalid_parameter_error(
            "Only one capacity provider in a strategy can have a base defined."
        )
    if len(strategy) > 1 and not any(entry.get("weight", 0) for entry in strategy):
        raise _invalid_parameter_error(
            "At least one capacity provider must have a weight greater than zero."
        )


def _invalid_parameter_error(message: str) -> ECSException:
    return ECSException("InvalidParameterException", message)
