"""The deployment circuit breaker, which fails a deployment if too many tasks fail to start.

https://docs.aws.amazon.com/AmazonECS/latest/developerguide/deployment-circuit-breaker.html
"""

import math
from typing import Any

from awsstage.ecs.deployment_configuration import Breaker
from awsstage.ecs.deployments.revisions import Revision

MIN_THRESHOLD, MAX_THRESHOLD = 3, 200
"""The bounds of a BOUNDED_PERCENT threshold, in failed tasks."""


def compute_threshold(breaker: Breaker, desired: int) -> int:
    """Return the number of failed tasks that triggers the breaker, given the desired count."""
    if breaker.kind == "COUNT":
        return breaker.value
    count = math.ceil(desired * breaker.value / 100)
    if breaker.kind == "UNBOUNDED_PERCENT":
        return count
    return min(MAX_THRESHOLD, max(MIN_THRESHOLD, count))


def count_failures(breaker: Breaker, revision: Revision) -> int:
    """Return how many of the revision's tasks count towards the threshold."""
    return revision.task_set.failed_tasks(resets=breaker.resets)


def describe(breaker: Breaker, revision: Revision, *, active: bool) -> dict[str, Any]:
    """Return the ``deploymentCircuitBreaker`` field of a DescribeServiceDeployments response.
    ``active`` is true until the deployment has ended."""
    if not breaker.enabled:
        return {"status": "DISABLED", "failureCount": 0, "threshold": 0}
    count = count_failures(breaker, revision)
    limit = compute_threshold(breaker, revision.service.desired)
    status = "MONITORING" if active else "MONITORING_COMPLETE"
    status = "TRIGGERED" if count >= limit else status
    return {"status": status, "failureCount": count, "threshold": limit}
