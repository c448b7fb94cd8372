"""What DescribeServiceDeployments tells, in the domain's words."""

from __future__ import annotations

from typing import Any

import pytest

from quorumshift.domain.deployment.approval import is_past_rollback
from quorumshift.domain.deployment.metadata import DeploymentMetadata
from quorumshift.domain.deployment.progress import EndedBy, StageStatus
from quorumshift.engines.ecs import deployments as reading


def told(stage: str, green: float) -> dict[str, Any]:
    """A deployment that runs."""
    revision = "arn:aws:ecs:us-east-1:123456789012:service-revision/c/s/2"
    return {
        "serviceDeploymentArn": "arn:aws:ecs:us-east-1:123456789012:service-deployment/c/s/one",
        "status": "IN_PROGRESS",
        "lifecycleStage": stage,
        "targetServiceRevision": {"arn": revision, "requestedProductionTrafficWeight": green},
        "sourceServiceRevisions": [{"arn": revision[:-1] + "1"}],
    }


@pytest.mark.parametrize(("green", "final"), [(10, False), (100, True)])
def test_a_canary_bakes_twice_and_can_be_stopped_the_first_time(green: float, final: bool) -> None:
    """AWS does not say whether it also calls the pause between two steps BAKE_TIME."""
    found = reading.parse_deployment(
        told("BAKE_TIME", green), DeploymentMetadata("0", 2, irreversible=True)
    )
    assert is_past_rollback(found, None) is final
    expected = StageStatus.RUNNING if green < 100 else StageStatus.DONE
    assert found.stage("AllowTraffic") is expected


def undone(status: str, why: str, now: str = "") -> dict[str, Any]:
    """``why``: the rollback began. ``now``: the reason of the status, if it is another."""
    rolled_back = {"status": status, "statusReason": now or why, "rollback": {"reason": why}}
    return told("PRODUCTION_TRAFFIC_SHIFT", 0) | rolled_back


def test_a_rollback_that_fails_says_why_it_failed_and_not_why_it_began() -> None:
    why = "Service deployment rolled back by user."
    now = "No rollback candidate was found to run the rollback."
    found = undone("ROLLBACK_FAILED", why, now)
    assert (
        reading.parse_deployment(found, None).message,
        reading.parse_rollback(found).message,
    ) == (
        why,
        now,
    )


HOOKS_FAILED = "because TEST_TRAFFIC_SHIFT lifecycle hook(s) failed."
DENIED = "User: arn:role is not authorized to perform:"


@pytest.mark.parametrize(
    ("why", "by"),
    [
        ("by user.", EndedBy.REQUEST),
        ("because the circuit breaker threshold was exceeded.", EndedBy.ENGINE),
        (f"{HOOKS_FAILED} Lifecycle hook target arn:hook returned FAILED status.", EndedBy.CHECK),
        (f"{HOOKS_FAILED} {DENIED} elasticloadbalancing:ModifyListener", EndedBy.ENGINE),
        (f"because of invalid networking configuration. {DENIED} sts:AssumeRole", EndedBy.ENGINE),
    ],
)
def test_who_ended_it_is_read_from_the_reason(why: str, by: EndedBy) -> None:
    """ECS calls its own shift of the traffic a lifecycle hook, and IAM calls a role a user."""
    found = undone("ROLLBACK_SUCCESSFUL", f"Service deployment rolled back {why}")
    assert reading.parse_deployment(found, None).ended_by is by
