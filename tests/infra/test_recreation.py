"""Tests the plans of ``install --restore-deleted`` against the real templates."""

import json

import pytest

from quorumshift.doctor import inventory, resource_types
from quorumshift.install.assembly import stacks_of
from quorumshift.install.recreation import remove_from_template
from tests.synthesized import BY_ECS, ETCD, ROLLING, synthesized

STACK_ID = "arn:aws:cloudformation:eu-west-3:123456789012:stack/sample-deployment/1"
# The load balancer itself does change, because it refers to the bucket for its access logs.
UNTOUCHED_TYPES = (
    "AWS::ECS::",
    "AWS::ElasticLoadBalancingV2::Listener",
    "AWS::ElasticLoadBalancingV2::TargetGroup",
)


def list_resources(stack):
    ids = {name: f"id-{index}" for index, name in enumerate(stack.template["Resources"])}
    return inventory.list_stack_resources(STACK_ID, ids, stack.template)


def resolve_alarm_names(properties, resources):
    """Replace references to alarms, as CloudFormation does before it compares the properties."""
    text = json.dumps(properties)
    for alarm in (item for item in resources if item.type == resource_types.ALARM):
        text = text.replace(json.dumps({"Ref": alarm.logical_id}), json.dumps(alarm.physical_id))
    return json.loads(text)


@pytest.mark.extended
@pytest.mark.parametrize(("file", "overrides"), [(ETCD, {}), (ETCD, BY_ECS), (ROLLING, {})])
def test_the_first_update_is_valid_and_leaves_the_tasks_and_listeners_alone(file, overrides):
    for stack in stacks_of(synthesized(file, overrides)):
        recreatable = [item for item in list_resources(stack) if item.can_be_recreated]
        template = remove_from_template(stack.template, recreatable)
        removed = stack.template["Resources"].keys() - template["Resources"].keys()
        assert removed >= {resource.logical_id for resource in recreatable}
        text = json.dumps(template)
        assert not [name for name in removed if f'"{name}"' in text or f"${{{name}" in text]
        for name, resource in stack.template["Resources"].items():
            if resource["Type"].startswith(UNTOUCHED_TYPES):
                expected = resolve_alarm_names(resource["Properties"], recreatable)
                assert template["Resources"][name]["Properties"] == expected
            if resource["Type"] == "AWS::IAM::Policy":  # or another role would lose it meanwhile
                assert len(resource["Properties"]["Roles"]) == 1


@pytest.mark.extended
def test_a_role_is_not_recreated_if_its_new_name_would_start_a_deployment():
    refused = [
        resource.logical_id[:-8]  # without the CDK's hash
        for stack in stacks_of(synthesized(ETCD, BY_ECS))
        for resource in list_resources(stack)
        if resource.type == resource_types.ROLE and not resource.can_be_recreated
    ]
    assert sorted(refused) == [
        "EcsRolesHooks",
        "EcsRolesInfrastructure",
        "ServiceTaskDefinitionExecutionRole",
        "ServiceTaskDefinitionTaskRole",
    ]
