"""Estimates how long a guarded deployment takes, for ``plan`` and ``install``."""

import math
from dataclasses import dataclass
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from quorumshift.config.settings import Settings
    from quorumshift.guard.model.services import Services

TASK_MINUTES = 2
"""The assumed time from releasing a task until its replacement is healthy."""


@dataclass(frozen=True, slots=True)
class DurationEstimate:
    """How long a rolling deployment is expected to take.

    ``minutes``: the duration if the new version is healthy.
    ``timeout_minutes``: a pipeline timeout that allows for a tool that updates one service at a
    time, and for a rollback at the last node.
    ``needs_approval``: whether the deployment also waits for an approval.
    """

    minutes: int
    timeout_minutes: int
    needs_approval: bool

    @property
    def text(self) -> str:
        """The estimate and the timeout advice, worded to follow the label "takes"."""
        approval = ", plus the time needed for approval" if self.needs_approval else ""
        return (
            f"about {self.minutes} minutes, assuming {TASK_MINUTES} minutes per task replacement. "
            f"To leave time for a rollback, set your pipeline's timeout to {self.timeout_minutes} "
            f"minutes{approval}. See `quorumshift manual pipelines`"
        )


def estimate_duration(settings: Settings, services: Services) -> DurationEstimate:
    """Estimate how long it takes to deploy to all of ``services``.

    With managed membership, new tasks start in batches as large as ``maximumPercent`` allows. With
    static membership a replacement can't start early, so they start one at a time.
    """
    node_count = sum(int(service.described["desiredCount"]) for service in services)
    spare_tasks = (
        sum(service.spare_tasks for service in services) if settings.manages_members else 0
    )
    wait_minutes = (
        settings.node_bake_seconds + node_count * settings.policy.stabilisation_seconds
    ) / 60
    start_batches = math.ceil(node_count / max(1, spare_tasks))
    return DurationEstimate(
        minutes=math.ceil(wait_minutes + start_batches * TASK_MINUTES),
        timeout_minutes=2 * math.ceil(wait_minutes + node_count * TASK_MINUTES),
        needs_approval=bool(settings.approve),
    )
