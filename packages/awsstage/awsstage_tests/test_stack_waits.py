"""Tests that a stack's creation waits for its ECS service, and that a rollback can be resumed."""

import json

import pytest
from botocore.exceptions import ClientError

from awsstage.cloudformation import waiting
from awsstage.testing.service import engine, service, until
from awsstage_tests.stacks import build_ssm_parameter, make_unique_name, resource

__all__ = ["engine", "service"]

WITH_BREAKER = {"DeploymentCircuitBreaker": {"Enable": True, "Rollback": True}}


@pytest.fixture
def cloudformation(world, monkeypatch):
    monkeypatch.setattr(world, "speed", 600)
    return world.client("cloudformation")


def start_creation(cloudformation, service, behaviour, controller, timeout=None, **properties):
    """Start to create a service and a resource that depends on it. Return the stack's ID."""
    resources = {
        "Service": resource(
            "ECS::Service",
            Cluster=service.name,
            ServiceName=service.name,
            TaskDefinition=service.definition(behaviour),
            DesiredCount=1,
            LaunchType="FARGATE",
            DeploymentController={"Type": controller},
            NetworkConfiguration=service.network,
            **properties,
        ),
        "Later": build_ssm_parameter("x") | {"DependsOn": ["Service"]},
    }
    return cloudformation.create_stack(
        StackName=make_unique_name("stack"),
        TemplateBody=json.dumps({"Resources": resources}),
        OnFailure="ROLLBACK",
        **({"TimeoutInMinutes": timeout} if timeout else {}),
    )["StackId"]


def read_status(cloudformation, stack):
    return cloudformation.describe_stacks(StackName=stack)["Stacks"][0]["StackStatus"]


def wait_for_end(cloudformation, stack):
    """Return the stack's final status, and the reasons of the resources that failed."""
    until(lambda: not read_status(cloudformation, stack).endswith("_IN_PROGRESS"))
    events = cloudformation.describe_stack_events(StackName=stack)["StackEvents"]
    failures = (event for event in events if event["ResourceStatus"] == "CREATE_FAILED")
    return read_status(cloudformation, stack), [event["ResourceStatusReason"] for event in failures]


@pytest.mark.parametrize("controller", ["CODE_DEPLOY", "ECS"])
def test_a_stack_is_complete_only_when_its_tasks_are_healthy(cloudformation, service, controller):
    stack = start_creation(cloudformation, service, "normal", controller)
    assert wait_for_end(cloudformation, stack) == ("CREATE_COMPLETE", [])
    assert [task["healthStatus"] for task in service.tasks()] == ["HEALTHY"]


def test_a_timeout_rolls_back_a_service_whose_tasks_crash(cloudformation, service, monkeypatch):
    monkeypatch.setattr(waiting, "MIN_WAIT_REAL_SECONDS", 0)
    stack = start_creation(cloudformation, service, "exit", "CODE_DEPLOY", timeout=1)
    ending = wait_for_end(cloudformation, stack)
    assert ending == ("ROLLBACK_COMPLETE", ["Resource creation cancelled"])
    assert service.described()["status"] == "INACTIVE"


def test_the_circuit_breaker_ends_the_wait(cloudformation, service):
    stack = start_creation(
        cloudformation, service, "exit", "ECS", DeploymentConfiguration=WITH_BREAKER
    )
    ending = wait_for_end(cloudformation, stack)
    assert ending == ("ROLLBACK_COMPLETE", ["ECS Deployment Circuit Breaker was triggered."])


def test_deleting_a_stack_cancels_its_creation(cloudformation, service):
    stack = start_creation(cloudformation, service, "exit", "CODE_DEPLOY")
    until(lambda: service.ecs.list_tasks(cluster=service.name, desiredStatus="STOPPED")["taskArns"])
    assert read_status(cloudformation, stack) == "CREATE_IN_PROGRESS"
    cloudformation.delete_stack(StackName=stack)
    ending = wait_for_end(cloudformation, stack)
    assert ending == ("DELETE_COMPLETE", ["Resource creation cancelled"])
    assert service.described()["status"] == "INACTIVE"


def test_only_a_failed_rollback_can_be_continued(cloudformation):
    template = json.dumps({"Resources": {"Value": build_ssm_parameter("x")}})
    stack = cloudformation.create_stack(StackName=make_unique_name("stack"), TemplateBody=template)
    with pytest.raises(ClientError, match="cannot be called from current stack status"):
        cloudformation.continue_update_rollback(StackName=stack["StackId"])
