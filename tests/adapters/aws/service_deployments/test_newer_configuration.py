"""What the SDK does not know of a service's hooks is kept when a deployment begins."""

from __future__ import annotations

import json
from typing import Any

from quorumshift.adapters.aws.service_deployments.starter import ServiceStarter
from quorumshift.adapters.clock import SystemClock
from tests.adapters.aws.loopback import Reply, client, serving

DEPLOYMENT = "arn:aws:ecs:us-east-1:123456789012:service-deployment/c/s/one"
HOOK = {
    "hookTargetArn": "arn:aws:lambda:us-east-1:123456789012:function:s-before-install",
    "lifecycleStages": ["PRE_SCALE_UP"],
    "timeoutConfiguration": {"timeoutInMinutes": 60, "afterThat": "tell somebody"},
    "patience": 3,
}
SERVICE = {
    "status": "ACTIVE",
    "serviceArn": "arn:aws:ecs:us-east-1:123456789012:service/c/s",
    "createdAt": 1.0,
    "deploymentConfiguration": {"strategy": "BLUE_GREEN", "lifecycleHooks": [HOOK], "calm": True},
}


def test_a_hook_keeps_the_time_that_its_stack_gave_it() -> None:
    """Lambda's SDK is some months old. A hook that lost its time would hold a deployment for a
    day."""
    sent: list[dict[str, Any]] = []

    def ecs(operation: str, body: bytes) -> Reply:
        answer: dict[str, Any] = {"services": [SERVICE]}
        if operation == "UpdateService":
            sent.append(json.loads(body))
            answer = {"service": SERVICE}
        if operation == "ListServiceDeployments":
            one = {"serviceDeploymentArn": DEPLOYMENT, "createdAt": 5.0}
            answer = {"serviceDeployments": [one] if sent else []}
        if operation == "DescribeServiceDeployments":
            answer = {"serviceDeployments": []}
        return Reply(json.dumps(answer).encode())

    with serving(ecs) as url:
        starter = ServiceStarter(client("ecs", url), "c", "s", lambda _: {}, SystemClock())
        starter.start("family:2", "canary:10%/5m", "why", "execution", "2026-12-22T08:00:00Z")
    (asked,) = sent
    assert asked["forceNewDeployment"] is True
    configuration = asked["deploymentConfiguration"]
    assert (configuration["strategy"], configuration["calm"]) == ("CANARY", True)
    (hook,) = configuration["lifecycleHooks"]
    assert hook.pop("hookDetails")["quorumshift"].startswith("why [quorumshift ")
    assert hook == HOOK
