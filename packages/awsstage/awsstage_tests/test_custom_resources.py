"""Tests the requests that CloudFormation sends to a custom resource, and how it handles
responses.

``stack.deploy_and_roll_back`` applies a template, then fails the update on an additional resource.
"""

import json
from dataclasses import replace

import pytest
from botocore.exceptions import ClientError

from awsstage.testing.service import engine, prepare_sample_service
from awsstage_tests.stacks import build_ssm_parameter, get_att, ref, resource, stack

__all__ = ["engine", "stack"]

HANDLER = """
import json, urllib.request
import botocore.session

cloudformation = botocore.session.get_session().create_client("cloudformation")

def handler(event, context):
    (stack,) = cloudformation.describe_stacks(StackName=event["StackId"])["Stacks"]
    kind, new = event["RequestType"], event["ResourceProperties"]
    old = event.get("OldResourceProperties", {})
    print("request", json.dumps([kind, old.get("Value"), new["Value"], stack["StackStatus"]]))
    body = {
        "Status": "FAILED" if new.get("Fails") == kind else "SUCCESS",
        "Reason": "refused by the function",
        "PhysicalResourceId": new.get("Id", "constant"),
        "Data": {"Upper": new["Value"].upper()},
    }
    urllib.request.urlopen(urllib.request.Request(
        event["ResponseURL"], json.dumps(body).encode(), {"Content-Type": ""}, method="PUT"
    ))
"""
CREATED = ("Create", None, "old", "CREATE_IN_PROGRESS")
UPDATED = ("Update", "old", "new", "UPDATE_IN_PROGRESS")
ROLLED_BACK = ("Update", "new", "old", "UPDATE_ROLLBACK_IN_PROGRESS")
DISCARDED = ("Delete", None, "new", "UPDATE_ROLLBACK_COMPLETE_CLEANUP_IN_PROGRESS")
CLEANED_UP = ("Delete", None, "old", "UPDATE_COMPLETE_CLEANUP_IN_PROGRESS")


@pytest.fixture
def template(stack, role):
    """A factory for templates with a custom resource, and a parameter (``User``) that holds the
    resource's value in upper case.

    ``Fails`` is the request type that the function rejects, and ``Id`` is the physical ID that it
    returns.
    """

    def build(value, **properties):
        function = resource(
            "Lambda::Function",
            FunctionName=stack.name,
            Role=role,
            Runtime="python3.14",
            Handler="index.handler",
            Timeout=60,
            Code={"ZipFile": HANDLER},
        )
        properties |= {"ServiceToken": get_att("Function", "Arn"), "Value": value}
        return {
            "User": build_ssm_parameter(get_att("Custom", "Upper")),
            "Custom": resource("CloudFormation::CustomResource", **properties),
            "Function": function,
        }

    return build


def list_requests(stack):
    """Return each request's type, old value and new value, and the stack's status at the time."""
    log = stack.world.client("logs").filter_log_events(logGroupName=f"/aws/lambda/{stack.name}")
    lines = (event["message"].partition("request ")[2] for event in log["events"])
    return [tuple(json.loads(line)) for line in lines if line]


def test_new_data_updates_the_resources_that_use_it(stack, template):
    stack.deploy(template("old"), {stack.name: ref("Custom")})
    assert stack.parameter_value("User") == "OLD"
    stack.deploy(template("new"))
    stack.deploy(template("new") | {"Unrelated": build_ssm_parameter("any")})
    assert stack.parameter_value("User") == "NEW"
    assert list_requests(stack) == [CREATED, UPDATED]


def test_a_throttled_request_is_delivered_later(stack, template, world, monkeypatch):
    quotas, say = world.quotas, world.events.say

    def make_room_after_a_throttle(kind, *arguments, **details):
        if kind == "throttle":
            world.quotas = quotas
        say(kind, *arguments, **details)

    monkeypatch.setattr(world, "quotas", replace(quotas, concurrent_executions=0))
    monkeypatch.setattr(world.events, "say", make_room_after_a_throttle)
    stack.deploy(template("old"))
    assert list_requests(stack) == [CREATED]


def test_a_later_failure_sends_an_update_with_the_properties_swapped(stack, template):
    stack.deploy(template("old"))
    stack.deploy_and_roll_back(template("new"))
    assert list_requests(stack) == [CREATED, UPDATED, ROLLED_BACK]
    assert stack.parameter_value("User") == "OLD"


def test_a_refused_update_is_rolled_back_before_its_dependents_change(stack, template, world):
    stack.deploy(template("old"))
    with pytest.raises(ClientError, match="refused by the function"):
        stack.deploy(template("new", Fails="Update"))
    assert list_requests(stack) == [CREATED, UPDATED, ROLLED_BACK]
    found = world.client("ssm").get_parameter(Name=stack.physical_id("User"))
    assert found["Parameter"]["Version"] == 1  # it was never rewritten


def test_a_refused_rollback_blocks_further_updates(stack, template):
    stack.deploy(template("old", Fails="Update"))
    with pytest.raises(ClientError, match="then UPDATE_ROLLBACK_FAILED"):
        stack.deploy(template("new", Fails="Update"))
    with pytest.raises(ClientError, match="is in UPDATE_ROLLBACK_FAILED state"):
        stack.deploy(template("new"))


def test_a_new_physical_id_is_a_replacement(stack, template):
    stack.deploy(template("old", Id="first"))
    stack.deploy_and_roll_back(template("new", Id="second"))
    assert (stack.physical_id("Custom"), stack.parameter_value("User")) == ("first", "OLD")
    stack.deploy(template("new", Id="second"))
    assert list_requests(stack) == [CREATED, UPDATED, DISCARDED, UPDATED, CLEANED_UP]


def test_a_refused_deletion_does_not_fail_the_update(stack, template):
    stack.deploy(template("old", Fails="Delete"))
    stack.deploy({"User": build_ssm_parameter("none")})
    assert (stack.status, list_requests(stack)) == ("UPDATE_COMPLETE", [CREATED, CLEANED_UP])


def test_a_response_is_limited_to_four_kilobytes(stack, template):
    with pytest.raises(ClientError, match="Response object is too long"):
        stack.deploy(template("x" * 4096))


def test_an_update_adds_a_custom_resource_with_a_function_in_a_vpc(stack, template, world, engine):
    network = prepare_sample_service(world, engine).network["awsvpcConfiguration"]
    vpc = {"SubnetIds": network["subnets"], "SecurityGroupIds": network["securityGroups"]}
    refusing, accepting = template("new", Fails="Create"), template("new")
    for resources in (refusing, accepting):
        resources["Function"]["Properties"]["VpcConfig"] = vpc
    stack.deploy({"User": build_ssm_parameter("none")})

    with pytest.raises(ClientError, match="refused by the function"):
        stack.deploy(refusing)
    stack.deploy(accepting)

    added = ("Create", None, "new", "UPDATE_IN_PROGRESS")
    assert list_requests(stack) == [added, DISCARDED, added]
    assert stack.parameter_value("User") == "NEW"


def test_an_update_moves_a_function_into_a_vpc_and_back(stack, template, world, engine):
    network = prepare_sample_service(world, engine).network["awsvpcConfiguration"]
    vpc = {"SubnetIds": network["subnets"], "SecurityGroupIds": network["securityGroups"]}
    inside = template("new")
    inside["Function"]["Properties"]["VpcConfig"] = vpc
    stack.deploy(template("old"))
    for resources, subnets in ((inside, network["subnets"]), (template("old"), [])):
        stack.deploy(resources)
        function = world.client("lambda").get_function_configuration(FunctionName=stack.name)
        assert function.get("VpcConfig", {}).get("SubnetIds", []) == subnets
