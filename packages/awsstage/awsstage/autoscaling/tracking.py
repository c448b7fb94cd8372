"""Calculates target tracking's desired count from a metric and the service's current capacity.

https://docs.aws.amazon.com/autoscaling/application/userguide/target-tracking-scaling-policy-overview.html
https://docs.aws.amazon.com/AmazonECS/latest/developerguide/service-auto-scaling.html
"""

import math
from dataclasses import dataclass


@dataclass(frozen=True, slots=True)
class Capacity:
    """A service's task counts.

    ``running``: the total across all task sets. AWS calculates with this, even during a deployment.
    ``desired``: the current desired count.
    ``minimum``, ``maximum``: the range in which scaling policies may set the desired count.
    """

    running: int
    desired: int
    minimum: int
    maximum: int

    def within(self, count: int) -> int:
        """Clamp ``count`` to the minimum and maximum."""
        return max(self.minimum, min(self.maximum, count))


def compute_required_tasks(running: int, measured: float, target: float) -> int:
    """Return how many tasks would bring the metric from ``measured`` to ``target``.

    Rounds up, which is the cautious choice in both directions, but ignores floating-point noise.
    """
    return math.ceil(round(running * measured / target, 6))


def plan_scale_out(capacity: Capacity, proposed: int, before: int | None) -> int | None:
    """Return the desired count for a proposed scale-out, or ``None`` if it wouldn't increase.

    During a cooldown, ``before`` is the running count before the scale-out that started the
    cooldown. The new step is added to that count, so only a larger step than the earlier one has an
    effect.
    """
    if before is not None:
        proposed = before + proposed - capacity.running
    count = capacity.within(proposed)
    return count if count > capacity.desired else None


def plan_scale_in(capacity: Capacity, proposed: int) -> int | None:
    """Return the desired count for a proposed scale-in, or ``None`` if it wouldn't decrease."""
    count = capacity.within(proposed)
    return count if count < capacity.desired else None
