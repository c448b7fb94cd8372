"""Tests that a task can only make the AWS calls that its task role allows."""

import pytest

from awsstage.core.world import ACCOUNT, REGION
from awsstage.testing.service import engine, service
from awsstage_tests.programs import define, evaluate_in_task, launch
from awsstage_tests.stacks import create, get_att, ref, resource

__all__ = ["create", "engine", "service"]


def list_tasks(task, cluster):
    """Call ListTasks from inside ``task``, and return the ARNs or the error's text."""
    ecs = "__import__('botocore.session').session.get_session().create_client('ecs')"
    return evaluate_in_task(task, f"{ecs}.list_tasks(cluster={cluster!r})['taskArns']")


@pytest.mark.slow
def test_a_task_lists_tasks_only_with_the_grant_and_in_its_cluster(aws, service, create):
    role = resource("IAM::Role", AssumeRolePolicyDocument={"Statement": []})
    made = create({"Role": role}, {"Arn": get_att("Role", "Arn"), "Name": ref("Role")})
    (task,) = launch(service, define(service, role=made["Arn"]))
    before = aws.calls.count()
    denied = f"/{task.id} is not authorized to perform: ecs:ListTasks"
    assert denied in list_tasks(task, service.name)

    cluster = f"arn:aws:ecs:{REGION}:{ACCOUNT}:cluster/{service.name}"
    grant = {
        "Effect": "Allow",
        "Action": "ecs:ListTasks",
        "Resource": "*",
        "Condition": {"ArnEquals": {"ecs:cluster": {"Fn::Join": ["", [cluster]]}}},
    }
    document = {"Version": "2012-10-17", "Statement": [grant]}
    policy = resource("IAM::Policy", PolicyName="p", PolicyDocument=document, Roles=[made["Name"]])
    create({"Policy": policy})
    assert list_tasks(task, service.name) == list_tasks(task, cluster) == [task.arn]
    assert denied in list_tasks(task, "another")
    assert aws.calls.count() == before  # a task's calls don't count as a Lambda function's


@pytest.mark.slow
def test_a_task_without_a_role_has_no_credentials(service, tmp_path):
    (tmp_path / ".aws").mkdir()  # the task must ignore the credentials in its HOME
    profile = "[default]\naws_access_key_id = theirs\naws_secret_access_key = theirs\n"
    (tmp_path / ".aws/credentials").write_text(profile)
    (task,) = launch(service, define(service, env={"HOME": str(tmp_path)}))
    assert list_tasks(task, service.name).startswith("NoCredentialsError")
