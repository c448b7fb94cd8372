"""Helpers for building CloudFormation templates, and for creating and updating stacks."""

import json
import uuid
from collections.abc import Callable
from typing import Any

import pytest
from botocore.exceptions import ClientError

from awsstage.core.world import World


def resource(kind: str, **properties: Any) -> dict[str, Any]:
    return {"Type": f"AWS::{kind}", "Properties": properties}


def ref(name: str) -> dict[str, str]:
    return {"Ref": name}


def get_att(name: str, attribute: str) -> dict[str, list[str]]:
    return {"Fn::GetAtt": [name, attribute]}


def make_unique_name(name: str) -> str:
    return f"{name}-{uuid.uuid4().hex[:8]}"


def build_ssm_parameter(value):
    return resource("SSM::Parameter", Type="String", Value=value)


BROKEN = resource("SSM::Parameter", Name="/aws/reserved", Type="String", Value="x")
"""A resource whose creation fails."""


def policy_document(action, arn="*"):
    statement = {"Effect": "Allow", "Action": action, "Resource": arn}
    return {"Version": "2012-10-17", "Statement": [statement]}


class Stack:
    def __init__(self, world):
        self.world, self.client, self.name = (
            world,
            world.client("cloudformation"),
            make_unique_name("stack"),
        )
        self._exists = False

    def deploy(self, resources, exports=None):
        """Create or update the stack. ``exports`` maps each export's name to its value."""
        outputs = {
            f"Output{number}": {"Value": value, "Export": {"Name": name}}
            for number, (name, value) in enumerate((exports or {}).items())
        }
        body = json.dumps({"Resources": resources, "Outputs": outputs})
        call = self.client.update_stack if self._exists else self.client.create_stack
        call(StackName=self.name, TemplateBody=body)
        self._exists = True

    def deploy_and_roll_back(self, resources):
        """Start an update that fails after it has applied all of these resources."""
        broken = BROKEN | {"DependsOn": list(resources)}
        with pytest.raises(ClientError, match="Broken"):
            self.deploy({**resources, "Broken": broken})
        assert self.status == "UPDATE_ROLLBACK_COMPLETE"

    @property
    def status(self):
        return self.client.describe_stacks(StackName=self.name)["Stacks"][0]["StackStatus"]

    def physical_id(self, name):
        response = self.client.describe_stack_resource(StackName=self.name, LogicalResourceId=name)
        return response["StackResourceDetail"]["PhysicalResourceId"]

    def parameter_value(self, name):
        response = self.world.client("ssm").get_parameter(Name=self.physical_id(name))
        return response["Parameter"]["Value"]


@pytest.fixture
def stack(world):
    return Stack(world)


Create = Callable[..., dict[str, str]]


@pytest.fixture
def create(world: World) -> Create:
    """A factory for stacks. ``create(resources, outputs)`` creates one and returns its outputs."""

    def make(resources: dict[str, Any], outputs: dict[str, Any] | None = None) -> dict[str, str]:
        client = world.client("cloudformation")
        stack = f"stack-{uuid.uuid4().hex[:8]}"
        template = {
            "Resources": resources,
            "Outputs": {key: {"Value": value} for key, value in (outputs or {}).items()},
        }
        client.create_stack(StackName=stack, TemplateBody=json.dumps(template))
        (description,) = client.describe_stacks(StackName=stack)["Stacks"]
        assert description["StackStatus"] == "CREATE_COMPLETE"
        return {
            output["OutputKey"]: output["OutputValue"] for output in description.get("Outputs", [])
        }

    return make
