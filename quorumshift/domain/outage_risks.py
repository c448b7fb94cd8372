"""Describes the settings that are harmless today, but turn an outage into the loss of all data.

``doctor`` reports them, and a stack update refuses to introduce them.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping
from enum import StrEnum

from quorumshift.domain.cluster.observation import quorum
from quorumshift.domain.cluster.policy import Policy
from quorumshift.domain.deployment.appspec import SPOT


class Outage(StrEnum):
    """A state of the whole cluster that a health check must survive, because ECS stops a task that
    fails its check even if the task is locked. Each value completes "The check fails …"."""

    NO_QUORUM = "without a quorum"
    FULL = "when the database is full"
    NO_MEMBER = "when no member is running"


def describe_health_check_risk(outages: Collection[Outage]) -> str:
    """Say what follows from a health check that fails in these outages, without a subject."""
    with_data = [outage for outage in (Outage.NO_QUORUM, Outage.FULL) if outage in outages]
    if not with_data:
        return f"fails {Outage.NO_MEMBER}, so ECS would stop the tasks that a recovery needs"
    when = " or ".join(with_data)
    return f"fails on every task {when}, so ECS would stop them all and could lose their data"


def count_voters(policy: Policy, tasks: int) -> int:
    """Return how many of a service's tasks vote."""
    wanted = policy.wanted_voters(tasks)
    return tasks if wanted is None else wanted


def quorum_depends_on_spot(providers: Mapping[str, int], on_demand_base: int, voters: int) -> bool:
    """Whether the quorum could be lost if AWS reclaimed all Spot tasks at once. ``providers`` has
    the weight of each capacity provider."""
    return bool(providers.get(SPOT)) and on_demand_base < quorum(voters)
