"""Tests that ECS reads a task's secrets at every start, with the execution role's current
policy."""

import pytest

from awsstage.core.world import ACCOUNT, REGION
from awsstage.testing.service import engine, service, until
from awsstage_tests.stacks import policy_document, ref, resource, stack

__all__ = ["engine", "service", "stack"]

PREFIX = f"arn:aws:secretsmanager:{REGION}:{ACCOUNT}:secret:"
DENIED = "is not authorized to perform: secretsmanager:GetSecretValue"


def build_template(name, suffix):
    """Return a secret, and a role that may read the secret's partial ARN followed by ``suffix``."""
    document = policy_document("secretsmanager:GetSecretValue", PREFIX + name + suffix)
    return {
        "Secret": resource("SecretsManager::Secret", Name=name, SecretString="value"),
        "Role": resource("IAM::Role", RoleName=name, AssumeRolePolicyDocument={}),
        "Policy": resource(
            "IAM::Policy", PolicyName="read", PolicyDocument=document, Roles=[ref("Role")]
        ),
    }


def create_service(service, name):
    role = f"arn:aws:iam::{ACCOUNT}:role/{name}"
    service.create(execution_role=role, secrets=[{"name": "TOKEN", "valueFrom": PREFIX + name}])


def wait_for_start_failure(service):
    def failed_tasks():
        stopped = service.tasks(desiredStatus="STOPPED")
        return [task for task in stopped if task.get("stopCode") == "TaskFailedToStart"]

    reason = until(failed_tasks)[0]["stoppedReason"]
    assert reason.startswith("ResourceInitializationError: unable to pull secrets")
    return reason


@pytest.mark.parametrize("suffix", ["", "-?????", "-other*"])
def test_the_grant_must_match_the_complete_arn(stack, service, suffix):
    """A secret's complete ARN ends in a hyphen and six characters, which none of these suffixes
    match."""
    stack.deploy(build_template(stack.name, suffix))
    create_service(service, stack.name)
    assert DENIED in wait_for_start_failure(service)


def test_a_task_without_an_execution_role_cannot_read_a_secret(stack, service):
    stack.deploy(build_template(stack.name, "*"))
    service.create(secrets=[{"name": "TOKEN", "valueFrom": stack.physical_id("Secret")}])
    assert "no executionRoleArn" in wait_for_start_failure(service)


def test_a_task_is_replaced_only_while_its_role_has_the_grant(stack, service, engine):
    stack.deploy(build_template(stack.name, "-??????"))
    create_service(service, stack.name)
    service.steady()

    stack.deploy(build_template(stack.name, "-other*"))
    engine.kill(service.tasks()[0]["taskArn"])
    assert DENIED in wait_for_start_failure(service)

    stack.deploy(build_template(stack.name, "*"))
    until(lambda: any(task["lastStatus"] == "RUNNING" for task in service.tasks()))


@pytest.mark.parametrize(
    ("immediately", "code"),
    [(True, "ResourceNotFoundException"), (False, "InvalidRequestException")],
)
def test_a_task_cannot_start_with_a_deleted_secret(stack, service, world, immediately, code):
    stack.deploy(build_template(stack.name, "*"))
    secrets = world.client("secretsmanager")
    secrets.delete_secret(SecretId=stack.name, ForceDeleteWithoutRecovery=immediately)
    create_service(service, stack.name)
    assert code in wait_for_start_failure(service)
