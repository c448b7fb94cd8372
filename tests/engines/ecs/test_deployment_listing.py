"""Tests how the ``ecs`` engine reads a service's deployments and finds the serving revision."""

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


def get_creation_time(number: int) -> datetime:
    """Deployments are one day apart."""
    return NOW + timedelta(days=number)


def build_summary(number: int) -> dict[str, Any]:
    return {"serviceDeploymentArn": f"{PREFIX}{number}", "createdAt": get_creation_time(number)}


def describe_deployments(serviceDeploymentArns: list[str]) -> dict[str, Any]:
    """Respond to DescribeServiceDeployments. Deployment N deployed revision N."""
    deployments = []
    for arn in serviceDeploymentArns:
        number = int(arn.rpartition("/")[2])
        hook_details = {
            DESCRIPTION_KEY: f"[quorumshift {number:012x} r{number}]",
            STARTED_AT_KEY: get_creation_time(number).timestamp(),
        }
        configuration = {"lifecycleHooks": [{"hookDetails": hook_details}]}
        deployments.append({**build_summary(number), "deploymentConfiguration": configuration})
    return {"serviceDeployments": deployments}


def test_newest_successful_deployment_is_found_with_one_describe_call() -> None:
    """A rollback must not wait while months of deployments are read."""
    api = Api(
        "ecs",
        list_service_deployments={
            "serviceDeployments": [build_summary(each) for each in range(DAYS)]
        },
        describe_service_deployments=describe_deployments,
    )
    ours = ServiceDeployments(Client(lambda: api), "c", "s", lambda _: {})
    assert next(ours.list_successful()).revision == DAYS - 1
    assert len(api.asked("describe_service_deployments")) == 1
    (listed,) = api.asked("list_service_deployments")
    assert listed["maxResults"] == 100  # the largest page that ECS allows


@pytest.mark.parametrize(
    ("status", "enable", "ignores"),
    [("IN_PROGRESS", False, True), ("IN_PROGRESS", True, False), ("SUCCESSFUL", False, False)],
)
def test_running_deployment_without_alarm_settings_uses_those_of_the_service(
    status: str, enable: bool, ignores: bool
) -> None:
    """Otherwise, a rollback would be stopped by the alarm that the operator chose to ignore."""
    (deployment,) = describe_deployments([f"{PREFIX}1"])["serviceDeployments"]
    deployment |= {"status": status, "sourceServiceRevisions": [{"arn": "blue"}]}
    alarms = {"alarmNames": ["errors"], "enable": enable, "rollback": True}
    service = {
        "status": "ACTIVE",
        "serviceArn": PREFIX.replace("service-deployment", "service").rstrip("/"),
        "deploymentConfiguration": {"alarms": alarms},
    }
    api = Api(
        "ecs",
        describe_services={"services": [service]},
        describe_service_deployments={"serviceDeployments": [deployment]},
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
        ("ROLLBACK_SUCCESSFUL", "unknown", "old", "old"),  # the target has no tasks
        ("ROLLBACK_FAILED", "old", "old new", "new"),  # after a failed rollback, the weights count
        ("ROLLBACK_FAILED", "old", "old", "old"),  # unless the new tasks are gone
    ],
)
def test_rollback_status_overrides_traffic_weights_in_finding_the_serving_revision(
    status: str, back_to: str, runs: str, serves: str
) -> None:
    """``back_to`` is the rollback's target, and ``runs`` lists the revisions that have tasks."""
    now, new = datetime.now(UTC), ARN.format("revision", "new")
    both = {"serviceDeploymentArn": ARN.format("deployment", "d"), "createdAt": now}
    deployment = {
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
        describe_service_deployments={"serviceDeployments": [deployment]},
    )
    running = [
        {"id": f"ecs-svc/{one}", "createdAt": now, "runningCount": 1} for one in runs.split()
    ]
    sets = ServiceRevisions(Client(lambda: api), "c", "s")({"deployments": running})
    assert [one["id"] for one in sets if one["status"] == "PRIMARY"] == [f"ecs-svc/{serves}"]
