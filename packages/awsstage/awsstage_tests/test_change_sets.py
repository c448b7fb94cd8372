"""Tests CloudFormation change sets and asynchronous stack operations through an ordinary client."""

import json
import threading

import botocore.session
import pytest
from botocore.exceptions import ClientError

from awsstage.cloudformation import exports
from awsstage.cloudformation.provision import BOOTSTRAP_PARAMETER, BOOTSTRAP_VERSION, bootstrap
from awsstage.core.world import REGION
from awsstage.testing.service import until
from awsstage_tests.stacks import BROKEN, Stack, att, parameter, ref, resource, stack, unique

__all__ = ["stack"]


@pytest.fixture(scope="module")
def client(world):
    keys = {"aws_access_key_id": "test", "aws_secret_access_key": "test"}
    session = botocore.session.get_session()
    return session.create_client("cloudformation", REGION, endpoint_url=world.endpoint, **keys)


def propose(stack, resources, declared=None, **options):
    """Create a change set and return its description. ``declared`` is the template's Parameters
    section."""
    body = json.dumps({"Resources": resources, "Outputs": {}, "Parameters": declared or {}})
    identity = {"StackName": stack.name, "ChangeSetName": unique("change")}
    stack.client.create_change_set(**identity, TemplateBody=body, **options)
    return stack.client.describe_change_set(**identity)


def wait(stack):
    until(lambda: not stack.status.endswith("_IN_PROGRESS"))
    return stack.status


def execute(stack, change_set):
    stack.client.execute_change_set(ChangeSetName=change_set["ChangeSetId"])
    return wait(stack)


def describe(stack):
    return stack.client.describe_stacks(StackName=stack.name)["Stacks"][0]


def test_a_change_set_reports_direct_and_indirect_replacements(stack):
    def named(name):
        return resource("SSM::Parameter", Name=name, Type="String", Value="x")

    def template(text):
        return {
            "Same": parameter("x"),
            "Edited": parameter(unique(text)),
            "Renamed": named(unique(text)),
            "UsesRenamed": parameter(ref("Renamed")),
            "UsesEdited": parameter(ref("Edited")),
            "NamedAfterEdited": named(att("Edited", "Value")),
            text: parameter("x"),
        }

    stack.deploy(template("Old"))
    changes = [change["ResourceChange"] for change in propose(stack, template("New"))["Changes"]]
    assert {one["LogicalResourceId"]: one.get("Replacement", one["Action"]) for one in changes} == {
        "Edited": "False",
        "Renamed": "True",
        "UsesRenamed": "False",
        "NamedAfterEdited": "Conditional",
        "Old": "Remove",
        "New": "Add",
    }


def test_an_empty_or_outdated_change_set_cannot_be_executed(stack):
    stack.deploy({"Value": parameter("a")})
    empty, first, second = (propose(stack, {"Value": parameter(text)}) for text in "abc")
    assert "didn't contain changes" in empty["StatusReason"]
    with pytest.raises(ClientError, match="InvalidChangeSetStatus"):
        execute(stack, empty)
    assert execute(stack, first) == "UPDATE_COMPLETE"
    with pytest.raises(ClientError, match="ChangeSetNotFound"):
        execute(stack, second)


def test_imports_are_resolved_when_the_change_set_is_executed(world, stack):
    export = unique("export")
    importing = {"Value": parameter({"Fn::ImportValue": export})}
    stack.deploy({"Value": parameter("old")})
    assert execute(stack, propose(stack, importing)) == "UPDATE_ROLLBACK_COMPLETE"
    events = stack.client.describe_stack_events(StackName=stack.name)["StackEvents"]
    assert f"No export named {export} found" in [one.get("ResourceStatusReason") for one in events]

    early = propose(stack, importing)
    Stack(world).deploy({"Value": parameter("x")}, {export: "new"})
    assert execute(stack, early) == "UPDATE_COMPLETE"
    assert stack.parameter_value("Value") == "new"


def test_a_failed_creation_is_rolled_back_and_cannot_be_updated(stack):
    resources = {"Value": parameter("x"), "Broken": BROKEN | {"DependsOn": "Value"}}
    change_set = propose(stack, resources, ChangeSetType="CREATE")
    assert stack.status == "REVIEW_IN_PROGRESS"
    assert execute(stack, change_set) == "ROLLBACK_COMPLETE"
    assert not stack.client.describe_stack_resources(StackName=stack.name)["StackResources"]
    with pytest.raises(ClientError, match="can not be updated"):
        propose(stack, resources)


def test_a_stack_keeps_its_role_when_another_tool_replaces_its_parameters(world, stack, role):
    bootstrap(world)
    version = {
        "Version": {"Type": "AWS::SSM::Parameter::Value<String>", "Default": BOOTSTRAP_PARAMETER}
    }
    resources = {"Value": parameter(ref("Version"))}
    execute(stack, propose(stack, resources, version, ChangeSetType="CREATE", RoleARN=role))
    assert stack.parameter_value("Value") == BOOTSTRAP_VERSION
    assert describe(stack)["Parameters"][0]["ParameterValue"] == BOOTSTRAP_PARAMETER
    previous = [{"ParameterKey": "Version", "UsePreviousValue": True}]
    assert propose(stack, resources, version, Parameters=previous)["Status"] == "FAILED"

    given = [{"ParameterKey": "Bucket", "ParameterValue": "assets"}]
    resources = {"Value": parameter(ref("Bucket"))}
    execute(stack, propose(stack, resources, {"Bucket": {"Type": "String"}}, Parameters=given))
    assert describe(stack)["Parameters"] == given
    assert describe(stack)["RoleARN"] == role


def test_create_update_and_delete_stack_return_before_the_operation_ends(
    client, stack, monkeypatch
):
    proceed = threading.Semaphore(0)
    for first_step in ("check_imports", "check_before_deletion"):
        monkeypatch.setattr(exports, first_step, lambda _: proceed.acquire(timeout=30))
    for operation, call in (("CREATE", client.create_stack), ("UPDATE", client.update_stack)):
        body = json.dumps({"Resources": {"Value": parameter(operation)}})
        stack.name = call(StackName=stack.name, TemplateBody=body)["StackId"]
        with pytest.raises(ClientError, match=f"is in {operation}_IN_PROGRESS state"):
            client.update_stack(StackName=stack.name, TemplateBody=body)
        proceed.release()
        assert wait(stack) == f"{operation}_COMPLETE"
    client.delete_stack(StackName=stack.name)
    assert stack.status == "DELETE_IN_PROGRESS"
    proceed.release()
    assert wait(stack) == "DELETE_COMPLETE"


def test_an_imported_export_cancels_the_deletion(world, client, stack):
    stack.deploy({"Value": parameter("kept")}, {stack.name: "x"})
    Stack(world).deploy({"Value": parameter({"Fn::ImportValue": stack.name})})
    client.delete_stack(StackName=stack.name)
    assert wait(stack) == "CREATE_COMPLETE"
    assert "Delete canceled" in describe(stack)["StackStatusReason"]
    assert stack.parameter_value("Value") == "kept"


def test_termination_protection_refuses_the_deletion(client, stack):
    stack.deploy({"Value": parameter("kept")})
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
    stack.name = describe(stack)["StackId"]
    client.delete_stack(StackName=stack.name)
    assert wait(stack) == "DELETE_FAILED"
    assert "deletion protection is enabled" in describe(stack)["StackStatusReason"]

    world.client("elbv2").modify_load_balancer_attributes(
        LoadBalancerArn=stack.physical_id("Balancer"), Attributes=[{"Key": key, "Value": "false"}]
    )
    client.delete_stack(StackName=stack.name)
    assert wait(stack) == "DELETE_COMPLETE"
