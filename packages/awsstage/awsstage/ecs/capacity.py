"""Which capacity a task runs on: FARGATE, or FARGATE_SPOT, which AWS may take back.

https://docs.aws.amazon.com/AmazonECS/latest/APIReference/API_CapacityProviderStrategyItem.html
https://docs.aws.amazon.com/AmazonECS/latest/developerguide/fargate-capacity-providers.html
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from typing import Any

from moto.ecs.exceptions import ECSException

from awsstage.core.loud import NotStaged
from awsstage.ecs.hosts import EC2
from awsstage.ecs.tasks.record import TaskRecord

ON_DEMAND = "FARGATE"
SPOT = "FARGATE_SPOT"

Strategy = Sequence[Mapping[str, Any]]
"""``[{"capacityProvider", "weight", "base"}]``; both numbers are 0 where they are left out."""


def launch(cluster: Any, strategy: Strategy | None, launch_type: str | None) -> dict[str, Any]:
    """How tasks are launched, in the API's words. ``cluster``: moto's record, whose default
    strategy counts where neither of the others is given.

    Raises ``InvalidParameterException`` for a strategy that ECS refuses.
    """
    if strategy and launch_type:
        raise _invalid("Give a launch type or a capacity provider strategy, not both.")
    chosen = strategy or (None if launch_type else cluster.default_capacity_provider_strategy)
    if chosen:
        _check(chosen, cluster.capacity_providers or [])
        return {"capacityProviderStrategy": [dict(entry) for entry in chosen]}
    if launch_type not in (None, ON_DEMAND, EC2):
        raise NotStaged(f"the launch type {launch_type} (supported: {ON_DEMAND} and {EC2})")
    return {"launchType": launch_type or EC2}


def next_provider(strategy: Strategy, tasks: Iterable[TaskRecord]) -> str:
    """The provider of one more task beside ``tasks``: the base first, then by weight."""
    there = Counter(task.provider for task in tasks)
    for entry in strategy:
        missing = entry.get("base", 0) - there[entry["capacityProvider"]]
        if missing > 0:
            return str(entry["capacityProvider"])
    weighted = [entry for entry in strategy if entry.get("weight", 0) > 0] or strategy[:1]

    def fullness(entry: Mapping[str, Any]) -> float:
        beyond_base = there[entry["capacityProvider"]] - int(entry.get("base", 0))
        return (beyond_base + 1) / int(entry.get("weight", 0) or 1)

    return str(min(weighted, key=fullness)["capacityProvider"])


def _check(strategy: Strategy, associated: Sequence[str]) -> None:
    names = [entry["capacityProvider"] for entry in strategy]
    if others := set(names) - {ON_DEMAND, SPOT}:
        raise NotStaged(f"the capacity provider {min(others)} (supported: {ON_DEMAND} and {SPOT})")
    if missing := set(names) - set(associated):
        raise _invalid(f"The capacity provider {min(missing)} is not associated with the cluster.")
    if len([entry for entry in strategy if entry.get("base", 0)]) > 1:
        raise _invalid("Only one capacity provider in a strategy can have a base defined.")
    if len(strategy) > 1 and not any(entry.get("weight", 0) for entry in strategy):
        raise _invalid("At least one capacity provider must have a weight greater than zero.")


def _invalid(message: str) -> ECSException:
    return ECSException("InvalidParameterException", message)
