"""The load balancer's counters, which are reported and reset after each CloudWatch period."""

from dataclasses import dataclass, field
from typing import Any

from awsstage.core.statistics import Statistic


@dataclass(slots=True)
class GroupCounters:
    """The counters of one target group.

    ``refused``: the number of failed attempts to connect to a target.
    ``time``: the seconds from sending a request to a target until its response headers arrive.
    ``codes``: the number of target responses, by the first digit of the status code.
    ``healthy``, ``unhealthy``: samples of the number of targets in that state.
    """

    requests: int = 0
    refused: int = 0
    time: Statistic = field(default_factory=Statistic)
    codes: dict[int, int] = field(default_factory=dict)
    healthy: Statistic = field(default_factory=Statistic)
    unhealthy: Statistic = field(default_factory=Statistic)

    def record_response(self, status: int, seconds: float) -> None:
        """Count a target's response, which took ``seconds`` to start."""
        self.time.add(seconds)
        status_class = status // 100
        self.codes[status_class] = self.codes.get(status_class, 0) + 1

    def to_json(self) -> dict[str, Any]:
        """Serialize the counters for the engine, which converts them to CloudWatch metrics."""
        return {
            "requests": self.requests,
            "refused": self.refused,
            "time": self.time.to_json(),
            "codes": {str(status_class): count for status_class, count in self.codes.items()},
            "healthy": self.healthy.to_json(),
            "unhealthy": self.unhealthy.to_json(),
        }


@dataclass(slots=True)
class BalancerCounters:
    """The counters of one load balancer. ``own`` counts the errors that it generated, by status."""

    requests: int = 0
    own: dict[int, int] = field(default_factory=dict)

    def to_json(self) -> dict[str, Any]:
        """Serialize the counters for the engine, which converts them to CloudWatch metrics."""
        return {
            "requests": self.requests,
            "own": {str(status): count for status, count in self.own.items()},
        }
