"""Looks up the resource names that an IAM policy needs but the configuration doesn't contain."""

from collections.abc import Iterator
from dataclasses import dataclass
from typing import Any

from botocore.exceptions import ClientError

from quorumshift.adapters.aws.client import aws_error_code, chunks, paginate
from quorumshift.config import Configuration
from quorumshift.domain.arns import arn_suffix
from quorumshift.domain.errors import ObservationFailed
from quorumshift.install import kms_key


@dataclass(frozen=True, slots=True)
class DiscoveredResources:
    """Resource names read from the account. A field is empty if none exist or none were read.

    ``keys``: the ID of the guard's KMS key.
    ``families``: the task definition families of the ECS services.
    ``streams``: patterns for their containers' logs, as ``<group>:log-stream:<stream>``.
    """

    keys: tuple[str, ...] = ()
    families: tuple[str, ...] = ()
    streams: tuple[str, ...] = ()


def read_stack_keys(cloudformation: Any, stack: str) -> DiscoveredResources:
    """Read the ID of the KMS key in a guard's stack, if the guard is installed."""
    listing = cloudformation.list_stack_resources
    try:
        resources = list(paginate(listing, "StackResourceSummaries", "NextToken", StackName=stack))
    except ClientError as error:
        if aws_error_code(error) == "ValidationError":  # the stack doesn't exist
            return DiscoveredResources()
        raise
    ids = (
        resource.get("PhysicalResourceId")
        for resource in resources
        if resource["ResourceType"] == kms_key.TYPE
    )
    return DiscoveredResources(keys=tuple(filter(None, ids)))


def read_service_resources(ecs: Any, configuration: Configuration) -> DiscoveredResources:
    """Read the ECS services' task definition families and log streams.

    Raises ``ObservationFailed`` if a service doesn't exist.
    """
    families = {configuration.names.family}
    streams = set()
    for revision in _fetch_service_revisions(ecs, configuration):
        definition = ecs.describe_task_definition(taskDefinition=revision)["taskDefinition"]
        families.add(arn_suffix(revision).partition(":")[0])
        for container in definition["containerDefinitions"]:
            options = container.get("logConfiguration", {}).get("options", {})
            if prefix := options.get("awslogs-stream-prefix"):
                streams.add(f"{options['awslogs-group']}:log-stream:{prefix}/{container['name']}/*")
    return DiscoveredResources(families=tuple(sorted(families)), streams=tuple(sorted(streams)))


def _fetch_service_revisions(ecs: Any, configuration: Configuration) -> Iterator[str]:
    cluster = configuration.names.cluster
    for names in chunks(configuration.ecs_services, 10):  # the limit of DescribeServices
        services = ecs.describe_services(cluster=cluster, services=names)["services"]
        if missing := set(names) - {service["serviceName"] for service in services}:
            raise ObservationFailed(f"ECS service {min(missing)} not found in cluster {cluster}")
        yield from (service["taskDefinition"] for service in services)
