"""CloudWatch statistic sets and constants that the load balancer and the alarms share."""

from dataclasses import dataclass
from typing import TYPE_CHECKING

if TYPE_CHECKING:  # the balancer imports this too, and needs no AWS client
    from awsstage.core.world import World

METRIC_PERIOD_SECONDS = 60.0
ALB_NAMESPACE = "AWS/ApplicationELB"
LATENESS_METRIC = ("Stage", "BalancerLateness")
"""The namespace and name of a metric that AWS doesn't have: how many seconds the load balancer runs
behind schedule because the machine is overloaded."""


@dataclass(slots=True)
class Statistic:
    """A CloudWatch statistic set."""

    sum: float = 0.0
    count: int = 0
    minimum: float = 0.0
    maximum: float = 0.0

    def add(self, value: float) -> None:
        """Add one sample."""
        if not self.count or value < self.minimum:
            self.minimum = value
        if not self.count or value > self.maximum:
            self.maximum = value
        self.sum += value
        self.count += 1

    def to_json(self) -> dict[str, float]:
        return {
            "sum": self.sum,
            "count": self.count,
            "minimum": self.minimum,
            "maximum": self.maximum,
        }


def real_seconds_per_minute(world: World) -> float:
    """Return the length of a simulated minute in real seconds."""
    return METRIC_PERIOD_SECONDS / world.speed
