"""Tests that a simulated Lambda function can only make the calls that its role allows.

``refusal`` and ``denial`` return the access-denied message, or an empty string for an allowed call.
"""

import json
import uuid

import pytest
from moto.iam.models import iam_backends

from awsstage.core.permissions import denial, needed, refusal
from awsstage.core.world import ACCOUNT, World
from awsstage.server import EmbeddedAws
from awsstage.testing.plugin import Functions
from awsstage.testing.resources import make_role

SOURCE = """
import botocore.exceptions, botocore.session

def ask(event, context):
    session, said = botocore.session.get_session(), []
    for service, operation in event:
        try:
            getattr(session.create_client(service), operation)()
            said.append("")
        except botocore.exceptions.ClientError as error:
            said.append(error.response["Error"]["Code"])
    return said
"""


@pytest.fixture
def lister(world: World, functions: Functions) -> str:
    """The name of a function whose role allows only ``ecs:ListClusters``."""
    name = functions(SOURCE, "ask")["ask"]
    world.client("lambda").update_function_configuration(
        FunctionName=name, Role=make_role(world, "ecs:ListClusters")
    )
    return name


def test_a_call_that_the_role_does_not_allow_is_denied_and_logged(
    aws: EmbeddedAws, world: World, lister: str
) -> None:
    event = [("ecs", "list_clusters"), ("ecs", "list_services"), ("sns", "list_topics")]
    answer = world.client("lambda").invoke(FunctionName=lister, Payload=json.dumps(event))
    denied = "AccessDeniedException"
    assert json.loads(answer["Payload"].read()) == ["", denied, denied]
    mine = [(call.action, call.error) for call in aws.calls.all() if call.caller == lister]
    assert mine == [
        ("ecs:ListClusters", ""),
        ("ecs:ListServices", denied),
        ("sns:ListTopics", denied),
    ]
    errors = [event.text for event in world.events.all("error") if lister in event.text]
    assert len(errors) == 2
    assert errors[0].endswith(
        f"/{lister} is not authorized to perform: ecs:ListServices, because of no allow in its "
        "role's policies"
    )


def test_an_invocation_of_a_deleted_function_loses_access_once_its_role_is_deleted(
    world: World, functions: Functions
) -> None:
    source = f"""{SOURCE}
def leave(event, context):
    session, listing = botocore.session.get_session(), [("ecs", "list_clusters")]
    session.set_credentials("administrator", "administrator")
    session.create_client("lambda").delete_function(FunctionName=context.function_name)
    before, iam = ask(listing, context), session.create_client("iam")
    for policy in iam.list_role_policies(RoleName=event)["PolicyNames"]:
        iam.delete_role_policy(RoleName=event, PolicyName=policy)
    iam.delete_role(RoleName=event)
    return before + ask(listing, context)
"""
    name, role = functions(source, "leave")["leave"], make_role(world, "ecs:ListClusters")
    world.client("lambda").update_function_configuration(FunctionName=name, Role=role)
    event = json.dumps(role.rpartition("/")[2])
    answer = world.client("lambda").invoke(FunctionName=name, Payload=event)
    assert json.loads(answer["Payload"].read()) == ["", "AccessDeniedException"]


def test_get_caller_identity_needs_no_permission_and_returns_the_assumed_role(
    world: World, functions: Functions
) -> None:
    source = f"""{SOURCE}
def who(event, context):
    return botocore.session.get_session().create_client("sts").get_caller_identity()["Arn"]
"""
    name, role = functions(source, "who")["who"], make_role(world, "ecs:ListClusters")
    world.client("lambda").update_function_configuration(FunctionName=name, Role=role)
    arn = json.loads(world.client("lambda").invoke(FunctionName=name)["Payload"].read())
    assert arn == f"arn:aws:sts::{ACCOUNT}:assumed-role/{role.rpartition('/')[2]}/{name}"


def test_a_role_lookup_tolerates_the_concurrent_creation_of_another_role(
    world: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A stack can still be creating roles while its first functions are running."""
    make_role(world, "ecs:ListClusters")
    roles = iam_backends[ACCOUNT]["aws"].roles

    class Slow:
        @property
        def arn(self) -> str:
            monkeypatch.setitem(roles, "made meanwhile", self)
            return "another"

    monkeypatch.setitem(roles, "slow", Slow())
    assert "because of no allow" in denial("arn:aws:iam::1:role/gone", "me", "ecs:ListClusters")


def test_an_explicit_deny_overrides_an_allow(world: World, lister: str) -> None:
    iam, name = world.client("iam"), make_role(world, "ecs:List*").rpartition("/")[2]
    world.client("lambda").update_function_configuration(
        FunctionName=lister, Role=f"arn:aws:iam::123456789012:role/{name}"
    )
    assert refusal(lister, "ecs:ListClusters") == ""
    deny = {"Effect": "Deny", "Action": "ecs:listclusters", "Resource": "*"}
    policy = {"Version": "2012-10-17", "Statement": deny}
    iam.put_role_policy(RoleName=name, PolicyName="no", PolicyDocument=json.dumps(policy))
    assert "an explicit deny in" in refusal(lister, "ecs:ListClusters")
    assert refusal(lister, "ecs:ListServices") == ""


def test_an_attached_managed_policy_grants_its_actions(world: World, lister: str) -> None:
    iam, role = world.client("iam"), make_role(world, "ecs:ListClusters")
    statement = {"Effect": "Allow", "Action": ["sns:Publish"], "Resource": "*"}
    policy = {"Version": "2012-10-17", "Statement": [statement]}
    made = iam.create_policy(PolicyName=f"p-{lister}", PolicyDocument=json.dumps(policy))
    iam.attach_role_policy(RoleName=role.rpartition("/")[2], PolicyArn=made["Policy"]["Arn"])
    world.client("lambda").update_function_configuration(FunctionName=lister, Role=role)
    assert refusal(lister, "sns:Publish") == ""
    assert refusal(lister, "sns:Subscribe") != ""


def test_a_role_without_policies_grants_nothing(world: World, lister: str) -> None:
    name = f"role-{uuid.uuid4().hex[:8]}"
    world.client("iam").create_role(RoleName=name, AssumeRolePolicyDocument="{}")
    for role in (name, "nobody-s-role"):
        world.client("lambda").update_function_configuration(
            FunctionName=lister, Role=f"arn:aws:iam::123456789012:role/{role}"
        )
        assert "because of no allow" in refusal(lister, "ecs:ListClusters")


def test_overriding_alarms_also_requires_the_update_deployment_group_permission() -> None:
    create, change = "codedeploy:CreateDeployment", "codedeploy:UpdateDeploymentGroup"
    override = json.dumps({"overrideAlarmConfiguration": {"enabled": False}}).encode()
    assert needed(create, b"{}") == (create,)
    assert needed(create, override) == (create, change)
    assert needed("codedeploy:ListDeployments", override) == ("codedeploy:ListDeployments",)


def test_describing_all_stacks_also_needs_the_permission_to_list_them():
    describe, request = "cloudformation:DescribeStacks", b"Action=DescribeStacks&Version=2010-05-15"
    assert needed(describe, request) == (describe, "cloudformation:ListStacks")
    assert needed(describe, request + b"&StackName=orders") == (describe,)
