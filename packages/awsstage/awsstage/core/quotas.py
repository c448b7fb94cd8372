"""The quotas that the simulator enforces. Set ``World.quotas`` to choose them."""

from dataclasses import dataclass


@dataclass(frozen=True, slots=True)
class Quotas:
    """The limits of one Region. ``fargate_vcpus`` applies to On-Demand and to Spot separately."""

    concurrent_executions: int
    elastic_ips: int
    vpcs: int
    fargate_vcpus: float


NEW_ACCOUNT = Quotas(concurrent_executions=10, elastic_ips=5, vpcs=5, fargate_vcpus=6)
"""The defaults in the AWS General Reference, apart from Lambda's. Its guide says only that new
accounts have less than 1,000, and users report 10 (DataDog/datadog-serverless-functions, pull
621)."""
RAISED = Quotas(concurrent_executions=1_000, elastic_ips=1_000, vpcs=1_000, fargate_vcpus=4_000)
"""An account that has room for anything that one machine can simulate."""
