"""Estimates the monthly cost of the resources that the stacks create."""

from dataclasses import replace

from quorumshift.config import Configuration
from quorumshift.config.service import ZONES

_HOURS_PER_MONTH = 730
# Hourly list prices for us-east-1 in 2026, in dollars. The tasks are on-demand x86 Fargate tasks.
_NAT_GATEWAY_PRICE = 0.045
_PUBLIC_IP_PRICE = 0.005
_LOAD_BALANCER_PRICE = 0.0225
_VCPU_PRICE = 0.04048
_GIB_PRICE = 0.004445
_MONITORING_DOLLARS = 17
"""A monthly allowance for the blue/green pipeline's metrics, alarms, KMS key and logs."""


def estimate_costs(configuration: Configuration) -> dict[str, float]:
    """Return the dollars per month for each resource that the stacks create. Adopted resources
    already exist, so they add nothing."""
    service = configuration.service
    gateways = configuration.environment.gateways()
    # ``cpu`` is in 1/1024 of a vCPU, and ``memory`` is in MiB.
    task_price = (service.cpu * _VCPU_PRICE + service.memory * _GIB_PRICE) / 1024
    costs = {}
    if not configuration.adopt.vpc:
        costs["NAT gateways"] = (
            gateways * (_NAT_GATEWAY_PRICE + _PUBLIC_IP_PRICE) * _HOURS_PER_MONTH
        )
    if not configuration.adopt.service:
        costs["Fargate tasks"] = service.desired_count * task_price * _HOURS_PER_MONTH
    if configuration.creates_load_balancer:
        addresses = 0 if configuration.load_balancer.internal else ZONES
        costs["load balancer"] = (
            _LOAD_BALANCER_PRICE + addresses * _PUBLIC_IP_PRICE
        ) * _HOURS_PER_MONTH
    if configuration.is_blue_green:
        costs["monitoring"] = _MONITORING_DOLLARS
    return costs


def describe_cost(configuration: Configuration) -> str:
    """Describe the cost of a configuration as ``init`` wrote it, and of its staging variant."""
    costs = estimate_costs(configuration)
    staging = replace(configuration, environment=replace(configuration.environment, name="staging"))
    parts, cheaper = _format_parts(costs), _format_total(estimate_costs(staging))
    variant = "" if staging == configuration else f', or {cheaper} if environment.name is "staging"'
    excluded = "traffic and storage" if "monitoring" in costs else "traffic, storage and monitoring"
    return (
        f"Estimated cost once you create the stacks: about {_format_total(costs)} a month "
        f"({parts}){variant}. This uses us-east-1 prices, and excludes {excluded}."
        f"{_describe_snapshot_cost(configuration)}"
    )


def describe_installed_cost(configuration: Configuration) -> str:
    """Describe the cost of the blue/green stacks that ``install`` is about to create."""
    costs = estimate_costs(configuration)
    return (
        f"Estimated cost: about {_format_total(costs)} a month ({_format_parts(costs)}). This uses "
        "on-demand x86 prices in us-east-1, and excludes traffic and storage."
        f"{_describe_snapshot_cost(configuration)}"
    )


def _describe_snapshot_cost(configuration: Configuration) -> str:
    """Return a sentence to append. benchmarks/README.md derives the amounts."""
    if not configuration.raft.daily_snapshot_days:
        return ""
    most = 30 if configuration.adopt.vpc else 11  # our VPC reaches S3 without a NAT gateway
    return f" Snapshots add $2 to ${most} a month for a database of up to 600 MB."


def _format_parts(costs: dict[str, float]) -> str:
    return ", ".join(f"{name} ${dollars:.0f}" for name, dollars in costs.items())


def _format_total(costs: dict[str, float]) -> str:
    """Format the total, rounded to the nearest ten dollars."""
    return f"${round(sum(costs.values()), -1):.0f}"
