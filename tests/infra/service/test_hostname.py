"""Tests the stacks of a service that has only a hostname, and its own task role policies."""

import pytest

from quorumshift.config import load
from quorumshift.updates.rules import list_refusals
from tests.config.sample_keys import CERTIFICATE
from tests.infra.template import Template, merge_stacks
from tests.synthesized import MANAGED_POLICY, PUBLIC_HOST, READ_RECEIPTS, SMALLEST, synthesized
from tests.updates.services import FakeService, make_edit

HOST = "play.example.com"


@pytest.fixture(scope="module")
def template():
    return Template(merge_stacks(synthesized(SMALLEST, PUBLIC_HOST)))


@pytest.mark.parametrize(
    ("changes", "address"),
    [
        ({}, f"https://{HOST}"),
        ({"load_balancer.listener_port": 8080}, f"https://{HOST}:8080"),
        ({"load_balancer.certificate": CERTIFICATE}, f"https://{HOST}:8080"),
        ({"load_balancer.plain_http": True}, ""),
    ],
)
def test_the_default_port_is_443_only_if_the_stacks_create_the_certificate(changes, address):
    assert load(SMALLEST, PUBLIC_HOST | changes).https_address == address


@pytest.mark.parametrize(
    ("key", "value"),
    [("host", "new.example.com"), ("certificate", CERTIFICATE), ("plain_http", True)],
)
def test_an_edit_that_deletes_the_dns_record_must_be_forced(key, value):
    changes = {f"load_balancer.{key}": value}
    (refusal,) = list_refusals(make_edit(PUBLIC_HOST, changes), FakeService())
    assert f"would delete the DNS record of {HOST}" in refusal
    forced = make_edit(PUBLIC_HOST, changes | {"environment.force_changes": [*changes]})
    assert list_refusals(forced, FakeService()) == []
    assert list_refusals(forced, FakeService(listener_refusal="green serves")) == ["green serves"]


@pytest.mark.extended
def test_the_listeners_use_the_new_certificate_and_the_record_is_in_the_same_zone(template):
    ((name, certificate),) = template.of("AWS::CertificateManager::Certificate").items()
    zone = {"Ref": "HostedZone"}
    assert certificate["DomainValidationOptions"] == [{"DomainName": HOST, "HostedZoneId": zone}]
    record = template.one("AWS::Route53::RecordSet")
    assert (record["Name"], record["HostedZoneId"]) == (HOST, zone)
    listeners = template.of("AWS::ElasticLoadBalancingV2::Listener").values()
    ours = [{"CertificateArn": {"Ref": name}}]
    assert {one["Port"]: one.get("Certificates") for one in listeners} == {
        80: None,
        443: ours,
        9090: ours,
    }


@pytest.mark.extended
def test_the_internet_cannot_reach_the_test_listener(template):
    groups = template.of("AWS::EC2::SecurityGroup").values()
    rules = [rule for group in groups for rule in group.get("SecurityGroupIngress", ())]
    rules += template.of("AWS::EC2::SecurityGroupIngress").values()
    assert {rule["FromPort"] for rule in rules if rule.get("CidrIp") == "0.0.0.0/0"} == {80, 443}


@pytest.mark.extended
def test_only_the_task_role_gets_the_policies(template):
    roles = template.of("AWS::IAM::Role")
    (role,) = (name for name in roles if MANAGED_POLICY in roles[name].get("ManagedPolicyArns", ()))
    assert template.one("AWS::ECS::TaskDefinition")["TaskRoleArn"] == {"Fn::GetAtt": [role, "Arn"]}
    assert [
        policy["Roles"]
        for policy in template.of("AWS::IAM::Policy").values()
        if READ_RECEIPTS in policy["PolicyDocument"]["Statement"]
    ] == [[{"Ref": role}]]
