"""Checks that the service fits in the account's quotas, beside everything that already uses them.

A quota or usage that can't be read is a warning, because ``install`` would otherwise not show it.
"""

from collections.abc import Mapping
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta

from quorumshift.adapters.aws.client import paginate
from quorumshift.doctor.checks import Checklist, PendingStacks, QueryResult, Unknown, check
from quorumshift.doctor.deployment import read_functions
from quorumshift.doctor.expected import Expected
from quorumshift.doctor.queries import Aws, Facts, look_up, query, query_each
from quorumshift.doctor.service import read_service
from quorumshift.function_specs import MIN_UNRESERVED_CONCURRENCY

_FARGATE = {
    "FARGATE": ("L-3032A538", "Standard/OnDemand"),
    "FARGATE_SPOT": ("L-36FBB829", "Standard/Spot"),
}
"""Each capacity provider's vCPU quota, and the class of its usage metric (Amazon ECS Developer
Guide, "AWS Fargate service quotas" and "AWS Fargate usage metrics")."""
_USAGE_WINDOW = timedelta(minutes=5)
"""Fargate reports its usage every minute, with a delay. An unused account has no data points."""
_CPU_UNITS_PER_VCPU = 1024
_ADDRESSES, _VPCS = "Elastic IP addresses", "VPCs"
_SHARE_VPC = "use an existing VPC (`quorumshift init --vpc ID`, or adopt.vpc)"


@dataclass(frozen=True, slots=True)
class Usage:
    """A quota, and how much of it the whole account uses in this region."""

    quota: float
    used: float = 0


def _fetch_quota(aws: Aws, service: str, code: str) -> float:
    quotas = aws("service-quotas")
    value = look_up(
        lambda: quotas.get_service_quota(ServiceCode=service, QuotaCode=code)["Quota"]["Value"],
        "NoSuchResourceException",
    ).unwrap()
    if value is None:
        raise Unknown("Service Quotas has no value for this quota in this region")
    return float(value)


@query_each("servicequotas:GetServiceQuota", "cloudwatch:GetMetricStatistics")
def read_vcpus(aws: Aws) -> Mapping[str, QueryResult[Usage]]:
    """Read the vCPU quota and usage of each capacity provider of the service."""
    weights = aws.expected.service.capacity_providers
    return aws.each(
        lambda _, name: look_up(lambda: _fetch_vcpus(aws, *_FARGATE[name])),
        (name for name in sorted(weights) if weights[name]),
    )


def _fetch_vcpus(aws: Aws, quota_code: str, usage_class: str) -> Usage:
    quota, now = _fetch_quota(aws, "fargate", quota_code), datetime.now(UTC)
    labels = {"Service": "Fargate", "Type": "Resource", "Resource": "vCPU", "Class": usage_class}
    points = aws("cloudwatch").get_metric_statistics(
        Namespace="AWS/Usage",
        MetricName="ResourceCount",
        Dimensions=[{"Name": name, "Value": value} for name, value in labels.items()],
        StartTime=now - _USAGE_WINDOW,
        EndTime=now + timedelta(minutes=1),
        Period=60,
        Statistics=["Maximum"],
    )["Datapoints"]
    latest = max(points, key=lambda point: point["Timestamp"], default={"Maximum": 0})
    return Usage(quota, latest["Maximum"])


@query_each(
    "servicequotas:GetServiceQuota",
    "cloudformation:DescribeStacks",
    "ec2:DescribeAddresses",
    "ec2:DescribeVpcs",
)
def read_network_usage(aws: Aws) -> Mapping[str, QueryResult[Usage]]:
    """Read the quotas that a new VPC counts against, if the stacks have yet to create one."""
    adopt = aws.expected.adopt
    if adopt.vpc or adopt.service or not aws[read_service].absent or _has_network_stack(aws):
        return {}

    def count_addresses() -> int:
        # The quota excludes addresses that AWS manages, such as a load balancer's, and BYOIP.
        return sum(
            not address.get("ServiceManaged")
            and address.get("PublicIpv4Pool", "amazon") == "amazon"
            for address in aws("ec2").describe_addresses()["Addresses"]
        )

    def count_vpcs() -> int:
        return len(list(paginate(aws("ec2").describe_vpcs, "Vpcs", "NextToken")))

    return {
        _ADDRESSES: look_up(
            lambda: Usage(_fetch_quota(aws, "ec2", "L-0263D0A3"), count_addresses())
        ),
        _VPCS: look_up(lambda: Usage(_fetch_quota(aws, "vpc", "L-F678F1CE"), count_vpcs())),
    }


def _has_network_stack(aws: Aws) -> bool:
    """Whether an unfinished installation has already taken its VPC and addresses."""
    name = f"{aws.expected.names.root}-network"
    stacks = look_up(lambda: aws("cloudformation").describe_stacks(StackName=name)["Stacks"]).value
    return any(stack["StackStatus"] != "ROLLBACK_COMPLETE" for stack in stacks or ())


@query("lambda:GetAccountSettings")
def read_unreserved(aws: Aws) -> int | None:
    """Read the account's unreserved concurrency, if the functions would reserve some."""
    if not aws.expected.reserved:
        return None
    limits = aws("lambda").get_account_settings()["AccountLimit"]
    return int(limits["UnreservedConcurrentExecutions"])


@check("limits")
def check_vcpus(checks: Checklist, expected: Expected, facts: Facts, _: PendingStacks) -> None:
    """Check that a deployment has room for twice the usual number of tasks."""
    service = facts[read_service].value
    if expected.in_place and service and not service.providers.keys() & _FARGATE.keys():
        return  # it runs on EC2
    count = running = expected.service.desired_count
    if service is None:
        running = 0
    elif not expected.per_node:  # or else this service runs only one of the nodes
        # A task that is starting, or has just crashed, counts as usage too.
        count, running = service.desired, max(service.running, service.desired)
    size = expected.service.cpu / _CPU_UNITS_PER_VCPU
    for provider, fact in facts[read_vcpus].items():
        name, needed = f"vCPUs of {provider}", 2 * count * size
        if usage := _require_usage(checks, name, fact):
            others = max(0, usage.used - running * size)
            checks.require_or_warn(
                others + needed <= usage.quota,
                name,
                f"the quota is {usage.quota:g} vCPUs, other tasks use {others:g}, and deploying "
                f"this service needs {needed:g}",
                "lower service.cpu, or request a higher quota in Service Quotas (AWS Fargate, vCPU "
                "resource count). A task that has stopped may count for five more minutes",
                lenient=expected.in_place and bool(service),
            )


@check("limits")
def check_network_quotas(
    checks: Checklist, expected: Expected, facts: Facts, _: PendingStacks
) -> None:
    """Check that there's room for the VPC, and for one address for each NAT gateway."""
    for name, fact in facts[read_network_usage].items():
        if usage := _require_usage(checks, name, fact):
            needed = expected.configuration.environment.gateways() if name == _ADDRESSES else 1
            free = int(usage.quota - usage.used)
            fewer = f"set environment.nat_gateways = {free}, " if free > 0 else ""
            quota = "Amazon EC2, EC2-VPC Elastic IPs" if name == _ADDRESSES else "VPCs per Region"
            checks.require(
                needed <= free,
                name,
                f"the account uses {usage.used:g} of {usage.quota:g}, and the stacks add {needed}",
                f"{fewer}{_SHARE_VPC}, or request a higher quota in Service Quotas ({quota})",
            )


def _require_usage(checks: Checklist, name: str, fact: QueryResult[Usage]) -> Usage | None:
    if fact.value is None:
        warn_of_unknown_quota(checks, name, fact.unknown)
    return fact.value


def warn_of_unknown_quota(checks: Checklist, name: str, reason: str) -> None:
    finding = f"cannot tell whether the service fits ({reason})"
    checks.warn(name, finding, "check the quota and its usage in the Service Quotas console")


@check("limits")
def check_concurrency(
    checks: Checklist, expected: Expected, facts: Facts, _: PendingStacks
) -> None:
    """Report whether new functions get their reserved concurrency, which they can do without."""
    name, unreserved = "concurrent executions", facts[read_unreserved]
    if not expected.reserved or any(function.value for function in facts[read_functions].values()):
        return
    if unreserved.value is None:
        checks.skip(unreserved.unknown or "Lambda did not report the account's quota", name)
    elif unreserved.value - expected.reserved >= MIN_UNRESERVED_CONCURRENCY:
        finding = f"the account has {unreserved.value:,} unreserved"
        checks.ok(name, f"{finding}, and the Lambda functions will reserve {expected.reserved}")
    else:
        checks.skip(
            f"the account has only {unreserved.value:,} unreserved, so `quorumshift install` "
            "reserves none. For `cdk deploy`, set functions.reserve = false",
            name,
        )
