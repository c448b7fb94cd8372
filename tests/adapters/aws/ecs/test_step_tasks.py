"""Tests pre-deploy tasks in the simulated AWS, where their commands run as real processes.

The ``"key"`` passed to ``start`` is an idempotency key.
"""

import pytest

from awsstage.testing.resources import make_role
from awsstage.testing.service import engine, service, until
from quorumshift.adapters.aws.client import Client
from quorumshift.adapters.aws.ecs.step_tasks import EcsStepTasks
from quorumshift.domain.deployment.step_task import describe_failure, format_stop_command
from tests.adapters.aws.loopback import get_shared_session

__all__ = ["engine", "service"]


@pytest.fixture
def tasks(service):
    """The adapter, for a service that runs on Spot."""

    def client(name):
        options = {"region_name": "us-east-1", "endpoint_url": service.world.endpoint}
        return Client(lambda: get_shared_session().create_client(name, **options))

    service.create(desired=0, strategy=[{"capacityProvider": "FARGATE_SPOT", "weight": 1}])
    name = service.name
    return EcsStepTasks(client("ecs"), name, name, name, "app", (2380,))


def wait_until_stopped(tasks, arn):
    until(lambda: tasks.describe(arn).has_stopped)
    return tasks.describe(arn)


def test_a_command_gets_the_revisions_secrets_and_logs_under_its_own_prefix(service, tasks):
    secrets = service.world.client("secretsmanager")
    secret = secrets.create_secret(Name=service.name, SecretString="7")["ARN"]
    service.world.client("logs").create_log_group(logGroupName=service.name)
    revision = service.definition(
        environment=[{"name": "TABLE", "value": "orders"}],
        execution_role=make_role(service.world, "secretsmanager:GetSecretValue"),
        secrets=[{"name": "CODE", "valueFrom": secret}],
        logConfiguration={
            "logDriver": "awslogs",
            "options": {"awslogs-group": service.name, "awslogs-stream-prefix": "task"},
        },
    )
    command = ["sh", "-c", 'seq 50; echo "$TABLE is locked"; exit $CODE']

    task = wait_until_stopped(tasks, tasks.start(revision, command, "key"))

    assert describe_failure(task).startswith("exited with code 7")
    logs = service.world.client("logs")
    (stream,) = logs.describe_log_streams(logGroupName=service.name)["logStreams"]
    assert stream["logStreamName"].startswith("pre-deploy-")
    events = logs.get_log_events(logGroupName=service.name, logStreamName=stream["logStreamName"])
    assert events["events"][-1]["message"] == "orders is locked"


def test_pre_deploy_task_starts_once_on_on_demand_capacity_outside_the_service(service, tasks):
    revision = service.definition()
    arn = tasks.start(revision, ["sleep", "600"], "key")

    assert tasks.start(revision, ["sleep", "600"], "key") == arn
    assert tasks.list_unfinished() == [arn]
    assert service.ecs.list_tasks(cluster=service.name, serviceName=service.name)["taskArns"] == []
    revisions = service.ecs.list_task_definitions(familyPrefix=service.name)["taskDefinitionArns"]
    assert revisions[-1] == revision
    (described,) = service.ecs.describe_tasks(cluster=service.name, tasks=[arn])["tasks"]
    assert "capacityProviderName" not in described  # the service's Spot strategy would set it
    assert described["availabilityZone"] in {one["AvailabilityZone"] for one in service.subnets()}

    *_, cluster, _, task_id = format_stop_command(arn).split()
    service.ecs.stop_task(cluster=cluster, task=task_id)
    assert describe_failure(wait_until_stopped(tasks, arn)).startswith("was stopped")
    assert tasks.list_unfinished() == []


def test_a_missing_program_is_reported_as_a_failure_to_start(service, tasks):
    arn = tasks.start(service.definition(), ["/missing/migrate"], "key")
    problem = describe_failure(wait_until_stopped(tasks, arn))
    assert problem.startswith("could not start: CannotStartContainerError")
