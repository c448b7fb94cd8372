"""The deployment circuit breaker: so many tasks in a row that fail to start are a failure.

https://docs.aws.amazon.com/AmazonECS/latest/developerguide/deployment-circuit-breaker.html
"""

from __future__ import annotations

import math
from typing import Any

from awsstage.ecs.deployment_configuration import Breaker
from awsstage.ecs.deployments.revisions import Revision

LEAST, MOST = 3, 200
"""Of a threshold that is a bounded part of the desired count."""


def threshold(breaker: Breaker, desired: int) -> int:
    """How many failed tasks break it."""
    if breaker.kind == "COUNT":
        return breaker.value
    part = math.ceil(desired * breaker.value / 100)
    return part if breaker.kind == "UNBOUNDED_PERCENT" else min(MOST, max(LEAST, part))


def failures(breaker: Breaker, revision: Revision) -> int:
    """Of the revision's tasks, so far."""
    return revision.task_set.failed_tasks(resets=breaker.resets)


def describe(breaker: Breaker, revision: Revision, *, active: bool) -> dict[str, Any]:
    """As DescribeServiceDeployments answers it. ``active``: the deployment has not ended."""
    if not breaker.enabled:
        return {"status": "DISABLED", "failureCount": 0, "threshold": 0}
    count, most = failures(breaker, revision), threshold(breaker, revision.service.desired)
    status = "MONITORING" if active else "MONITORING_COMPLETE"
    status = "TRIGGERED" if count >= most else status
    return {"status": status, "failureCount": count, "threshold": most}
