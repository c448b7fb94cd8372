"""Confirms that the test listener's requests really reach the green tasks.

The load balancer's API shows new weights before the listener applies them, and a response doesn't
say which task sent it. But green's target group gets no other traffic yet, so its request count in
CloudWatch is proof (Elastic Load Balancing, "CloudWatch metrics for your Application Load
Balancer").
"""

from dataclasses import dataclass

from quorumshift.domain.deployment.analysis import Metric
from quorumshift.ports.system import Clock
from quorumshift.ports.traffic import MetricReader, Probe, TrialRoute

TIMEOUT_SECONDS = 480
"""Covers the switch, and the minutes that the load balancer can take to publish a metric."""
_PAUSE_SECONDS = 2
_METRIC_NAMES = ("RequestCount", "GrpcRequestCount")


@dataclass(frozen=True, slots=True)
class ListenerSwitch:
    """Waits for the test listener, once the API shows that it forwards only to green."""

    route: TrialRoute
    probe: Probe
    metrics: MetricReader
    clock: Clock

    def find_problem(self, url: str) -> str:
        """Request ``url`` until green's target group has counted a request. Return an empty string
        then, or the problem after the timeout. Raises ``Transient``."""
        metrics = {
            f"{name} {dimensions['TargetGroup']}": Metric(
                "AWS/ApplicationELB", name, "Sum", dimensions
            )
            for dimensions in self.route.list_metric_dimensions()
            for name in _METRIC_NAMES
        }
        began = self.clock.now()
        while self.clock.now() < began + TIMEOUT_SECONDS:
            reply = self.probe.get(url)
            self.clock.sleep(_PAUSE_SECONDS)
            series = self.metrics.read(metrics, began, self.clock.now())
            if any(count for counts in series.values() for count in counts.values()):
                return ""
        return (
            f"CloudWatch shows no request to green's target group after {TIMEOUT_SECONDS} s, so "
            f"the test listener may still forward to the old tasks (last request: {reply.text})"
        )
