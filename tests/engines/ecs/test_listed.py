"""A service with a long history is asked for no more of it than is needed."""

from __future__ import annotations

from datetime import UTC, datetime, timedelta
from typing import Any

import pytest

from quorumshift.adapters.aws.client import Client
from quorumshift.engines.ecs.deployments import ServiceDeployments
from quorumshift.engines.ecs.hook_call import DESCRIPTION_KEY, STARTED_AT_KEY
from quorumshift.engines.ecs.listing import ServiceRevisions
from tests.adapters.aws.api import Api

PREFIX = "arn:aws:ecs:us-east-1:123456789012:service-deployment/c/s/"
NOW = datetime(2026, 12, 22, tzinfo=UTC)
DAYS = 60


def created(number: int) -> datetime:
    """A day after the one before."""
    return NOW + timedelta(days=number)


def brief(number: int) -> dict[str, Any]:
    return {"serviceDeploymentArn": f"{PREFIX}{number}", "createdAt": created(number)}


def described(serviceDeploymentArns: list[str]) -> dict[str, Any]:
    found = []
    for arn in serviceDeploymentArns:
        number = int(arn.rpartition("/")[2])
        told = {
            DESCRIPTION_KEY: f"[quorumshift {number:012x} r{number}]",
            STARTED_AT_KEY: created(number).timestamp(),
        }
        configuration = {"lifecycleHooks": [{"hookDetails": told}]}
        found.append({**brief(number), "deploymentConfiguration": configuration})
    return {"serviceDeployments": found}


def test_the_last_revision_that_served_is_found_at_once() -> None:
    """Whoever rolls back must not wait for three months of deployments."""
    api = Api(
        "ecs",
        list_service_deployments={"serviceDeployments": [brief(each) for each in range(DAYS)]},
        describe_service_deployments=described,
    )
    ours = ServiceDeployments(Client(lambda: api), "c", "s", lambda _: {})
    assert next(ours.list_successful()).revision == DAYS - 1
    assert len(api.asked("describe_service_deployments")) == 1
    (listed,) = api.asked("list_service_deployments")
    assert listed["maxResults"] == 100


@pytest.mark.parametrize(
    ("status", "enable", "ignores"),
    [("IN_PROGRESS", False, True), ("IN_PROGRESS", True, False), ("SUCCESSFUL", False, False)],
)
def test_the_service_tells_of_the_alarms_if_the_deployment_that_runs_does_not(
    status: str, enable: bool, ignores: bool
) -> None:
    """Else we would stop a rollback for the very alarm that a person has told us to ignore."""
    (found,) = described([f"{PREFIX}1"])["serviceDeployments"]
    found |= {"status": status, "sourceServiceRevisions": [{"arn": "blue"}]}
    alarms = {"alarmNames": ["errors"], "enable": enable, "rollback": True}
    service = {
        "status": "ACTIVE",
        "serviceArn": PREFIX.replace("service-deployment", "service").rstrip("/"),
        "deploymentConfiguration": {"alarms": alarms},
    }
    api = Api(
        "ecs",
        describe_services={"services": [service]},
        describe_service_deployments={"serviceDeployments": [found]},
    )
    ours = ServiceDeployments(Client(lambda: api), "c", "s", lambda _: {})
    assert ours.describe("1").ignores_alarms is ignores


# Which revision serves when a deployment still shows all traffic on its new one.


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
