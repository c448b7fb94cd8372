"""Which revision serves when a deployment still shows all traffic on its new one."""

from __future__ import annotations

from datetime import UTC, datetime

import pytest

from quorumshift.adapters.aws.client import Client
from quorumshift.engines.ecs.listed import ServiceRevisions
from tests.adapters.aws.api import Api

ARN = "arn:aws:ecs:us-east-1:123456789012:service-{}/c/s/{}"


@pytest.mark.parametrize(
    ("status", "back_to", "runs", "serves"),
    [
        ("IN_PROGRESS", "", "old new", "new"),
        ("ROLLBACK_REQUESTED", "", "old new", "old"),
        ("ROLLBACK_IN_PROGRESS", "old", "old new", "old"),
        ("ROLLBACK_SUCCESSFUL", "", "old new", "old"),
        ("ROLLBACK_SUCCESSFUL", "older", "older old", "older"),
        ("ROLLBACK_SUCCESSFUL", "unknown", "old", "old"),
        ("ROLLBACK_FAILED", "old", "old new", "new"),
        ("ROLLBACK_FAILED", "old", "old", "old"),
    ],
)
def test_a_rollback_counts_for_more_than_a_weight(
    status: str, back_to: str, runs: str, serves: str
) -> None:
    now, new = datetime.now(UTC), ARN.format("revision", "new")
    both = {"serviceDeploymentArn": ARN.format("deployment", "d"), "createdAt": now}
    found = {
        **both,
        "status": status,
        "targetServiceRevision": {"arn": new, "requestedProductionTrafficWeight": 100.0},
        "sourceServiceRevisions": [{"arn": ARN.format("revision", "old")}],
        "rollback": {"serviceRevisionArn": ARN.format("revision", back_to)} if back_to else {},
    }
    api = Api(
        "ecs",
        list_service_deployments={
            "serviceDeployments": [{**both, "targetServiceRevisionArn": new}]
        },
        describe_service_deployments={"serviceDeployments": [found]},
    )
    running = [
        {"id": f"ecs-svc/{one}", "createdAt": now, "runningCount": 1} for one in runs.split()
    ]
    sets = ServiceRevisions(Client(lambda: api), "c", "s")({"deployments": running})
    assert [one["id"] for one in sets if one["status"] == "PRIMARY"] == [f"ecs-svc/{serves}"]
