"""Tests CloudFormation change sets and asynchronous stack operations through an ordinary client.

``stack.deploy(resources, exports)`` creates or updates a stack without a change set. ``BROKEN`` is
a resource whose creation fails.
"""

import json
import threading

import botocore.session
import pytest
from botocore.exceptions import ClientError

from awsstage.cloudformation import exports
from awsstage.cloudformation.provision import BOOTSTRAP_PARAMETER, BOOTSTRAP_VERSION, bootstrap
from awsstage.core.world import REGION
from awsstage.testing.service import until
from awsstage_tests.stacks import (
    BROKEN,
    Stack,
    build_ssm_parameter,
    get_att,
    make_unique_name,
    ref,
    resource,
    stack,
)

__all__ = ["stack"]


@pytest.fixture(scope="module")
def client(world):
    keys = {"aws_access_key_id": "test", "aws_secret_access_key": "test"}
    session = botocore.session.get_session()
    return session.create_client("cloudformation", REGION, endpoint_url=world.endpoint, **keys)


def create_change_set(stack, resources, declared=None, **options):
    """Create a change set and return its description. ``declared`` is the template's Parameters
    section."""
    body = json.dumps({"Resources": resources, "Outputs": {}, "Parameters": declared or {}})
    identity = {"StackName": stack.name, "ChangeSetName": make_unique_name("change")}
    stack.client.create_change_set(**identity, TemplateBody=body, **options)
    return stack.client.describe_change_set(**identity)


def wait_for_stack_status(stack):
    until(lambda: not stack.status.endswith("_IN_PROGRESS"))
    return stack.status


def execute_change_set(stack, change_set):
    stack.client.execute_change_set(ChangeSetName=change_set["ChangeSetId"])
    return wait_for_stack_status(stack)


def describe_stack(stack):
    return stack.client.describe_stacks(StackName=stack.name)["Stacks"][0]


def test_a_change_set_reports_direct_and_indirect_replacements(stack):
    def named(name):
        return resource("SSM::Parameter", Name=name, Type="String", Value="x")

    def template(text):
        return {
            "Same": build_ssm_parameter("x"),
            "Edited": build_ssm_parameter(make_unique_name(text)),
            "Renamed": named(make_unique_name(text)),
            "UsesRenamed": build_ssm_parameter(ref("Renamed")),
            "UsesEdited": build_ssm_parameter(ref("Edited")),
            "NamedAfterEdited": named(get_att("Edited", "Value")),
            text: build_ssm_parameter("x"),
        }

    stack.deploy(template("Old"))
    changes = [
        change["ResourceChange"] for change in create_change_set(stack, template("New"))["Changes"]
    ]
    assert {one["LogicalResourceId"]: one.get("Replacement", one["Action"]) for one in changes} == {
        "Edited": "False",
        "Renamed": "True",
        "UsesRenamed": "False",
        "NamedAfterEdited": "Conditional",
        "Old": "Remove",
        "New": "Add",
    }


def test_an_empty_or_outdated_change_set_cannot_be_executed(stack):
    stack.deploy({"Value": build_ssm_parameter("a")})
    empty, first, second = (
        create_change_set(stack, {"Value": build_ssm_parameter(text)}) for text in "abc"
    )
    assert "didn't contain changes" in empty["StatusReason"]
    with pytest.raises(ClientError, match="InvalidChangeSetStatus"):
        execute_change_set(stack, empty)
    assert execute_change_set(stack, first) == "UPDATE_COMPLETE"
    with pytest.raises(ClientError, match="ChangeSetNotFound"):
        execute_change_set(stack, second)


def test_a_change_set_has_no_failed_events_and_a_missing_one_is_reported(stack):
    stack.deploy({"Value": build_ssm_parameter("old")})
    change_set = create_change_set(stack, {"Value": build_ssm_parameter("new")})
    query = {"StackName": stack.name, "Filters": {"FailedEvents": True}}
    response = stack.client.describe_events(**query, ChangeSetName=change_set["ChangeSetName"])
    assert response["OperationEvents"] == []
    with pytest.raises(ClientError, match="ChangeSetNotFound"):
        stack.client.describe_events(**query, ChangeSetName="missing")


def test_imports_are_resolved_when_the_change_set_is_executed(world, stack):
    export = make_unique_name("export")
    importing = {"Value": build_ssm_parameter({"Fn::ImportValue": export})}
    stack.deploy({"Value": build_ssm_parameter("old")})
    assert (
        execute_change_set(stack, create_change_set(stack, importing)) == "UPDATE_ROLLBACK_COMPLETE"
    )
    events = stack.client.describe_stack_events(StackName=stack.name)["StackEvents"]
    assert f"No export named {export} found" in [one.get("ResourceStatusReason") for one in events]

    early = create_change_set(stack, importing)
    Stack(world).deploy({"Value": build_ssm_parameter("x")}, {export: "new"})
    assert execute_change_set(stack, early) == "UPDATE_COMPLETE"
    assert stack.parameter_value("Value") == "new"


def test_a_failed_creation_is_rolled_back_and_cannot_be_updated(stack):
    resources = {"Value": build_ssm_parameter("x"), "Broken": BROKEN | {"DependsOn": "Value"}}
    change_set = create_change_set(stack, resources, ChangeSetType="CREATE")
    assert stack.status == "REVIEW_IN_PROGRESS"
    assert execute_change_set(stack, change_set) == "ROLLBACK_COMPLETE"
    assert not stack.client.describe_stack_resources(StackName=stack.name)["StackResources"]
    with pytest.raises(ClientError, match="can not be updated"):
        create_change_set(stack, resources)


def test_a_stack_keeps_its_role_when_another_tool_replaces_its_parameters(world, stack, role):
    bootstrap(world)
    version = {
        "Version": {"Type": "AWS::SSM::Parameter::Value<String>", "Default": BOOTSTRAP_PARAMETER}
    }
    resources = {"Value": build_ssm_parameter(ref("Version"))}
    execute_change_set(
        stack, create_change_set(stack, resources, version, ChangeSetType="CREATE", RoleARN=role)
    )
    assert stack.parameter_value("Value") == BOOTSTRAP_VERSION
    assert describe_stack(stack)["Parameters"][0]["ParameterValue"] == BOOTSTRAP_PARAMETER
    previous = [{"ParameterKey": "Version", "UsePreviousValue": True}]
    # A change set fails if it contains no changes.
    assert create_change_set(stack, resources, version, Parameters=previous)["Status"] == "FAILED"

    given = [{"ParameterKey": "Bucket", "ParameterValue": "assets"}]
    resources = {"Value": build_ssm_parameter(ref("Bucket"))}
    execute_change_set(
        stack, create_change_set(stack, resources, {"Bucket": {"Type": "String"}}, Parameters=given)
    )
    assert describe_stack(stack)["Parameters"] == given
    assert describe_stack(stack)["RoleARN"] == role


def test_create_update_and_delete_stack_return_before_the_operation_ends(
    client, stack, monkeypatch
):
    proceed = threading.Semaphore(0)
    for first_step in ("check_imports", "check_before_deletion"):
        monkeypatch.setattr(exports, first_step, lambda _: proceed.acquire(timeout=30))
    for operation, call in (("CREATE", client.create_stack), ("UPDATE", client.update_stack)):
        body = json.dumps({"Resources": {"Value": build_ssm_parameter(operation)}})
        stack.name = call(StackName=stack.name, TemplateBody=body)["StackId"]
        with pytest.raises(ClientError, match=f"is in {operation}_IN_PROGRESS state"):
            client.update_stack(StackName=stack.name, TemplateBody=body)
        proceed.release()
        assert wait_for_stack_status(stack) == f"{operation}_COMPLETE"
    client.delete_stack(StackName=stack.name)
    assert stack.status == "DELETE_IN_PROGRESS"
    proceed.release()
    assert wait_for_stack_status(stack) == "DELETE_COMPLETE"


def test_an_imported_export_cancels_the_deletion(world, client, stack):
    stack.deploy({"Value": build_ssm_parameter("kept")}, {stack.name: "x"})
    Stack(world).deploy({"Value": build_ssm_parameter({"Fn::ImportValue": stack.name})})
    client.delete_stack(StackName=stack.name)
    assert wait_for_stack_status(stack) == "CREATE_COMPLETE"
    assert "Delete canceled" in describe_stack(stack)["StackStatusReason"]
    assert stack.parameter_value("Value") == "kept"


def test_termination_protection_refuses_the_deletion(client, stack):
    stack.deploy({"Value": build_ssm_parameter("kept")})
    client.update_termination_protection(StackName=stack.name, EnableTerminationProtection=True)
    with pytest.raises(ClientError, match="TerminationProtection is enabled"):
        client.delete_stack(StackName=stack.name)


def test_a_protected_load_balancer_fails_the_deletion(world, client, stack):
    key = "deletion_protection.enabled"
    subnets = world.client("ec2").describe_subnets()["Subnets"]
    balancer = resource(
        "ElasticLoadBalancingV2::LoadBalancer",
        Name=stack.name,
        Subnets=[subnet["SubnetId"] for subnet in subnets if subnet["DefaultForAz"]],
        LoadBalancerAttributes=[{"Key": key, "Value": "true"}],
    )
    stack.deploy({"Balancer": balancer})
    stack.name = describe_stack(stack)["StackId"]
    client.delete_stack(StackName=stack.name)
    assert wait_for_stack_status(stack) == "DELETE_FAILED"
    assert "deletion protection is enabled" in describe_stack(stack)["StackStatusReason"]

    world.client("elbv2").modify_load_balancer_attributes(
        LoadBalancerArn=stack.physical_id("Balancer"), Attributes=[{"Key": key, "Value": "false"}]
    )
    client.delete_stack(StackName=stack.name)
    assert wait_for_stack_status(stack) == "DELETE_COMPLETE"
