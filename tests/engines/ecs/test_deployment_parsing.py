"""Tests how DescribeServiceDeployments responses are parsed."""

from typing import Any

import pytest

from quorumshift.domain.deployment.approval import is_past_rollback
from quorumshift.domain.deployment.metadata import DeploymentMetadata
from quorumshift.domain.deployment.progress import EndedBy, StageStatus
from quorumshift.engines.ecs import deployments as reading


def build_running_deployment(stage: str, green: float) -> dict[str, Any]:
    """``green`` is the new revision's percentage of the production traffic."""
    revision = "arn:aws:ecs:us-east-1:123456789012:service-revision/c/s/2"
    return {
        "serviceDeploymentArn": "arn:aws:ecs:us-east-1:123456789012:service-deployment/c/s/one",
        "status": "IN_PROGRESS",
        "lifecycleStage": stage,
        "targetServiceRevision": {"arn": revision, "requestedProductionTrafficWeight": green},
        "sourceServiceRevisions": [{"arn": revision[:-1] + "1"}],
    }


@pytest.mark.parametrize(("green", "final"), [(10, False), (100, True)])
def test_irreversible_deployment_in_bake_time_can_roll_back_until_all_traffic_moves(
    green: float, final: bool
) -> None:
    """AWS doesn't document whether the pause between two canary steps is also called BAKE_TIME."""
    deployment = reading.parse_deployment(
        build_running_deployment("BAKE_TIME", green), DeploymentMetadata("0", 2, irreversible=True)
    )
    assert is_past_rollback(deployment, None) is final
    expected = StageStatus.RUNNING if green < 100 else StageStatus.DONE
    assert deployment.stage("AllowTraffic") is expected


def build_rolled_back_deployment(
    status: str, rollback_reason: str, status_reason: str = ""
) -> dict[str, Any]:
    rolled_back = {
        "status": status,
        "statusReason": status_reason or rollback_reason,
        "rollback": {"reason": rollback_reason},
    }
    return build_running_deployment("PRODUCTION_TRAFFIC_SHIFT", 0) | rolled_back


def test_failed_rollback_reports_why_it_failed_instead_of_why_it_started() -> None:
    why = "Service deployment rolled back by user."
    now = "No rollback candidate was found to run the rollback."
    deployment = build_rolled_back_deployment("ROLLBACK_FAILED", why, now)
    assert (
        reading.parse_deployment(deployment, None).message,
        reading.parse_rollback(deployment).message,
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
def test_cause_of_a_rollback_is_parsed_from_the_status_reason(why: str, by: EndedBy) -> None:
    """The wording can mislead: ECS calls its own traffic shift a lifecycle hook, and IAM calls a
    role a user."""
    deployment = build_rolled_back_deployment(
        "ROLLBACK_SUCCESSFUL", f"Service deployment rolled back {why}"
    )
    assert reading.parse_deployment(deployment, None).ended_by is by
