"""Tests the configuration keys that adapt the stacks to an AWS account's policies and limits."""

import json
from ipaddress import ip_network

import pytest

from tests.config.files import load_expecting_error
from tests.infra.template import Template, merge_stacks
from tests.synthesized import (
    ACCOUNT_RESTRICTIONS,
    ADOPTS_EVERYTHING,
    BY_ECS,
    ETCD,
    MOVED_TO_ECS_ENGINE,
    synthesized,
)

pytestmark = pytest.mark.extended


@pytest.fixture(scope="module")
def ruled():
    """A template with a permissions boundary, a custom VPC range, ``deployment.hook_minutes = 580``
    and ``scaling.alarms_via_service = false``."""
    return Template(merge_stacks(synthesized(ETCD, ACCOUNT_RESTRICTIONS)))


def test_every_role_has_the_configured_permissions_boundary(ruled):
    found = {ruled.text(one["PermissionsBoundary"]) for one in ruled.of("AWS::IAM::Role").values()}
    assert found == {"arn:aws:iam::123456789012:policy/team/boundary"}


def test_subnets_and_security_group_rules_use_the_configured_vpc_range(ruled):
    whole = ip_network(ruled.one("AWS::EC2::VPC")["CidrBlock"])
    subnets = [ip_network(one["CidrBlock"]) for one in ruled.of("AWS::EC2::Subnet").values()]
    # Each of three zones has a public and a private subnet.
    assert (str(whole), [one.subnet_of(whole) for one in subnets]) == ("172.20.4.0/24", [True] * 6)
    assert str(whole) in json.dumps(ruled.of("AWS::EC2::SecurityGroup"))
    assert "10.0.0.0" not in json.dumps(ruled.resources)  # the default range


def test_disabling_alarms_via_service_removes_the_condition_from_the_alarm_grants(ruled):
    found = [one for _, one in ruled.statements() if "cloudwatch:PutMetricAlarm" in one["Action"]]
    assert found
    assert not [one for one in found if "Condition" in one]


def test_hook_minutes_of_580_fits_all_hook_timeouts_into_cloudformations_33_hours(ruled):
    hooks = ruled.one("AWS::ECS::Service")["DeploymentConfiguration"]["LifecycleHooks"]
    minutes = (
        one["TimeoutConfiguration"]["TimeoutInMinutes"] * len(one["LifecycleStages"])
        for one in hooks
    )
    assert sum(minutes) == 33 * 60  # four stages of 60 minutes, and the last hook's three of 580


@pytest.mark.parametrize(
    ("keys", "says"),
    [
        ({"environment.vpc_range": "10.0.0.1/16"}, "has host bits set"),
        ({"environment.vpc_range": "10.300.0.0/16"}, "must be a CIDR block such as"),
        ({"environment.vpc_range": "10.0.0.0/25"}, "an IPv4 CIDR block between /16 and /24"),
        ({**ADOPTS_EVERYTHING, "environment.vpc_range": "10.1.0.0/16"}, "no effect with adopt.vpc"),
        ({"environment.permissions_boundary": "arn:aws:iam::1:policy/p"}, "name of an IAM policy"),
        ({"deployment.hook_minutes": 580}, "only to a service that quorumshift creates"),
        (
            {**MOVED_TO_ECS_ENGINE, "deployment.hook_minutes": 580},
            "only to a service that quorumshift creates",
        ),
        (
            {**BY_ECS, "deployment.hook_minutes": 120, "deployment.termination_wait_minutes": 61},
            "must be at most 60 ",  # hook_minutes minus an hour for the handover
        ),
    ],
)
def test_invalid_vpc_range_permissions_boundary_or_hook_minutes_is_rejected(keys, says):
    assert says in load_expecting_error(ETCD, keys)
