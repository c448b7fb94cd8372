"""Tests how the commands parse a real guard's template, and how ``install`` deploys it.

The sample guard is named ``keeper``.

``IN_A_COMPANY`` configures a second guard, ``staging``, with ``names.by_guard``, the tag
``team = "data"``, a CloudFormation role and an upload key. Its nodes' security groups end in 0, 2
and 3.
"""

import json
from unittest.mock import Mock

import pytest

from guard_tests.infra.synthesis import list_resource_properties, synthesize_guard_stack
from quorumshift.adapters.aws.installed_services import parse_deployment_template
from quorumshift.cli.stored_configuration import (
    find_changed_keys,
    find_stored_configuration,
    format_changed_keys,
)
from quorumshift.config import Environment, load
from quorumshift.config.settings import evidence_group
from quorumshift.install.bucket import PackageBucket
from quorumshift.install.stacks import Stacks
from tests.adapters.aws.api import Api, make_client_error
from tests.synthesized import (
    IN_A_COMPANY,
    NAMED_AFTER_A_SERVICE,
    NINE_SERVICE_GUARD,
    READY_BY_HTTP,
    ROLLING,
    SINGLE_SERVICE_GUARD,
)

NAME_PROPERTIES = (
    "LogGroupName TableName FunctionName StateMachineName QueueName TopicName AlarmName Name"
)


@pytest.mark.extended
@pytest.mark.parametrize(
    "keys", [{}, SINGLE_SERVICE_GUARD, NINE_SERVICE_GUARD, READY_BY_HTTP, IN_A_COMPANY]
)
def test_template_records_the_guarded_services_and_the_configuration(keys):
    written = load(ROLLING, keys)
    guard = parse_deployment_template(synthesize_guard_stack(keys).template, written.names.root)
    assert (guard.cluster, guard.services) == (written.names.cluster, written.ecs_services)
    assert (guard.store, guard.in_own_app) == (written.names.store, False)
    assert find_stored_configuration(guard) == written


def test_configuration_changes_are_listed_key_by_key():
    new = {"deployment.approve": ["before-handover"], "environment.tags": {"team": "Zoë"}}
    assert sorted(format_changed_keys(find_changed_keys(load(ROLLING), load(ROLLING, new)))) == [
        '  deployment.approve: [] → ["before-handover"]',
        '  environment.tags.team: not set → "Zoë"',
    ]


def test_logical_ids_reveal_a_users_cdk_app_in_a_template_without_metadata():
    text = json.dumps(synthesize_guard_stack({}).template).replace("quorumshift:", "unknown:")
    # Inside a CDK app, logical IDs include the parent construct's name, here `Orders`.
    nested = text.replace("fromkeeperdeployment", "fromOrderskeeperdeployment")
    found = [parse_deployment_template(json.loads(one), "keeper") for one in (text, nested)]
    assert [(one.stored, one.in_own_app) for one in found] == [("", False), ("", True)]


@pytest.mark.extended
def test_two_guards_of_services_with_the_same_names_share_no_name_and_no_metric():
    def names(keys):
        each = list_resource_properties(keys)
        own = (one for one in each if one.get("Namespace") == "quorumshift")
        named = {
            one[key]
            for one in each
            for key in NAME_PROPERTIES.split()
            if isinstance(one.get(key), str)
        }
        return named | {json.dumps(one["Dimensions"]) for one in own}

    earlier = names(NAMED_AFTER_A_SERVICE)
    assert {"quorumshift-zk-1-guard", '[{"Name": "Service", "Value": "zk-1"}]'} <= earlier
    assert earlier & names(IN_A_COMPANY) == set()


@pytest.mark.extended
def test_each_nodes_security_group_gets_an_ingress_rule_for_the_lambda_functions():
    rules = list_resource_properties(IN_A_COMPANY, "SecurityGroupIngress")
    opened = sorted(one["GroupId"] for one in rules if one["FromPort"] == 2379)
    assert opened == [f"sg-0123456789abcdef{number}" for number in (0, 2, 3)]


def test_evidence_log_left_by_an_earlier_guard_is_omitted_from_the_template():
    whole, without = (
        synthesize_guard_stack({}, one).template for one in ("", evidence_group("keeper"))
    )
    (gone,) = whole["Resources"].keys() - without["Resources"].keys()
    assert gone.startswith("Evidence")
    assert gone not in json.dumps(without)


@pytest.mark.extended
def test_configured_tags_role_and_kms_key_are_passed_to_cloudformation_and_s3():
    environment = load(ROLLING, IN_A_COMPANY).environment
    s3 = Api(
        "s3", list_objects_v2=make_client_error("NoSuchBucket"), create_bucket={}, put_object={}
    )
    s3.answers["put_bucket_tagging"] = {}
    ended = {"EventId": "1", "StackId": "id", "StackName": "a", "Timestamp": "2027-01-01"}
    ended |= {"LogicalResourceId": "a", "PhysicalResourceId": "id"}
    cloudformation = Api(
        "cloudformation",
        describe_stacks=make_client_error("ValidationError"),
        create_stack={"StackId": "id"},
        describe_stack_events={"StackEvents": [{**ended, "ResourceStatus": "CREATE_COMPLETE"}]},
        update_termination_protection={},
    )
    account = Mock(client=lambda _: s3, region="us-east-1", id="123456789012")
    bucket = PackageBucket(account, "staging", environment)
    stacks = Stacks(cloudformation, bucket, Mock(), print, environment.cloudformation_role)
    with stacks.prepared(synthesize_guard_stack(IN_A_COMPANY), None) as prepared:
        stacks.apply(prepared)
    (created,), tag = cloudformation.asked("create_stack"), {"Key": "team", "Value": "data"}
    assert created["RoleARN"] == environment.cloudformation_role
    assert tag in created["Tags"]
    assert [tag in one["Tagging"]["TagSet"] for one in s3.asked("put_bucket_tagging")] == [True]
    assert {one["SSEKMSKeyId"] for one in s3.asked("put_object")} == {environment.upload_key}
    PackageBucket(account, "plain", Environment()).upload_missing({"key": b""})
    assert s3.asked("put_object")[-1]["ServerSideEncryption"] == "AES256"
