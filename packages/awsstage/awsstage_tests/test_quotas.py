"""Tests that the account's quotas are reported and enforced."""

import time
from dataclasses import replace

import pytest
from botocore.exceptions import ClientError

from awsstage.testing.service import SampleService, engine, service, until

__all__ = ["engine", "service"]


@pytest.fixture
def set_quotas(world, monkeypatch):
    return lambda **values: monkeypatch.setattr(world, "quotas", replace(world.quotas, **values))


def test_ec2_refuses_an_address_or_a_vpc_beyond_the_quota(world, set_quotas):
    ec2 = world.client("ec2")
    vpcs = len(ec2.describe_vpcs()["Vpcs"])
    set_quotas(elastic_ips=len(ec2.describe_addresses()["Addresses"]) + 1, vpcs=vpcs)
    address = ec2.allocate_address(Domain="vpc")
    with pytest.raises(ClientError, match="AddressLimitExceeded"):
        ec2.allocate_address(Domain="vpc")
    ec2.release_address(AllocationId=address["AllocationId"])
    with pytest.raises(ClientError, match="VpcLimitExceeded"):
        ec2.create_vpc(CidrBlock="10.99.0.0/16")
    reply = world.client("service-quotas").get_service_quota(
        ServiceCode="vpc", QuotaCode="L-F678F1CE"
    )
    assert reply["Quota"]["Value"] == vpcs


def test_a_task_waits_for_fargate_vcpus_and_then_counts_as_usage(
    world, service: SampleService, set_quotas
):
    def read_usage():
        labels = {"Service": "Fargate", "Type": "Resource", "Resource": "vCPU"}
        labels["Class"] = "Standard/OnDemand"
        points = world.client("cloudwatch").get_metric_statistics(
            Namespace="AWS/Usage",
            MetricName="ResourceCount",
            Dimensions=[{"Name": name, "Value": value} for name, value in labels.items()],
            StartTime=time.time() - 60,
            EndTime=time.time() + 60,
            Period=120,
            Statistics=["Maximum"],
        )["Datapoints"]
        return max(point["Maximum"] for point in points)

    set_quotas(fargate_vcpus=0)
    service.create()
    until(lambda: service.events("reached the limit on the number of vCPUs"))
    assert not service.ecs.list_tasks(cluster=service.name)["taskArns"]
    set_quotas(fargate_vcpus=100)
    until(lambda: service.ecs.list_tasks(cluster=service.name)["taskArns"])
    assert read_usage() >= 0.25
