"""Estimates how long a guarded deployment takes, for ``plan`` and ``install``."""

from __future__ import annotations

import math
from dataclasses import dataclass
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from quorumshift.config.settings import Settings
    from quorumshift.guard.model.services import Services

TASK_MINUTES = 2
"""What is assumed from a task's release until its successor is healthy."""


@dataclass(frozen=True, slots=True)
class Estimate:
    """``minutes``: of a good version. ``timeout_minutes``: enough for a tool that goes from service
    to service, and for a rollback at the last node. ``asks``: it also waits for an approval."""

    minutes: int
    timeout_minutes: int
    asks: bool

    @property
    def text(self) -> str:
        """What follows the word "takes"."""
        approval = ", plus the time needed for approval" if self.asks else ""
        return (
            f"about {self.minutes} minutes, assuming {TASK_MINUTES} minutes per task replacement. "
            f"To leave time for a rollback, set your pipeline's timeout to {self.timeout_minutes} "
            f"minutes{approval}. See `quorumshift manual pipelines`"
        )


def estimate(settings: Settings, services: Services) -> Estimate:
    """Estimate a deployment of all services. New tasks that wait for their votes start together,
    as far as ``maximumPercent`` allows. A static member's successor cannot start early."""
    nodes = sum(int(service.described["desiredCount"]) for service in services)
    spare = sum(service.spare_tasks for service in services) if settings.manages_members else 0
    waits = (settings.node_bake_seconds + nodes * settings.policy.stabilisation_seconds) / 60
    starts = math.ceil(nodes / max(1, spare))
    return Estimate(
        minutes=math.ceil(waits + starts * TASK_MINUTES),
        timeout_minutes=2 * math.ceil(waits + nodes * TASK_MINUTES),
        asks=bool(settings.approve),
    )
