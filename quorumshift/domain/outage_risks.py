"""Describes the settings that are harmless today, but turn an outage into the loss of all data.

``doctor`` reports them, and a stack update refuses to introduce them.
"""

from collections.abc import Collection, Mapping
from enum import StrEnum

from quorumshift.domain.cluster.observation import quorum
from quorumshift.domain.cluster.policy import Policy
from quorumshift.domain.ecs.services import SPOT


class Outage(StrEnum):
    """A state of the whole cluster that a health check must survive, because ECS stops a task that
    fails its check even if the task is locked."""

    NO_QUORUM = "noQuorum"
    FULL = "full"
    NO_MEMBER = "noMember"


_OUTAGES_WITH_DATA = {
    Outage.NO_QUORUM: "without a quorum",
    Outage.FULL: "when the database is full",
}


def describe_health_check_risk(outages: Collection[Outage]) -> str:
    """Say what follows from a health check that fails in these outages, without a subject."""
    when = " or ".join(text for outage, text in _OUTAGES_WITH_DATA.items() if outage in outages)
    if not when:
        return "fails when no member is running, so ECS would stop the tasks that a recovery needs"
    return f"fails on every task {when}, so ECS would stop them all and could lose their data"


def count_voters(policy: Policy, tasks: int) -> int:
    """Return how many of a service's tasks vote."""
    wanted = policy.wanted_voters(tasks)
    return tasks if wanted is None else wanted


def quorum_depends_on_spot(providers: Mapping[str, int], on_demand_base: int, voters: int) -> bool:
    """Whether the quorum could be lost if AWS reclaimed all Spot tasks at once. ``providers`` has
    the weight of each capacity provider."""
    return bool(providers.get(SPOT)) and on_demand_base < quorum(voters)
