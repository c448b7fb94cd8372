"""Looks up the resource names that an IAM policy needs but the configuration doesn't contain."""

from dataclasses import dataclass
from typing import Any

from botocore.exceptions import ClientError

from quorumshift.adapters.aws.client import EcsClient, aws_error_code, paginate
from quorumshift.adapters.aws.ecs.reader import describe_definition, describe_services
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


def read_service_resources(ecs: EcsClient, configuration: Configuration) -> DiscoveredResources:
    """Read the ECS services' task definition families and log streams.

    Raises ``ObservationFailed`` if a service doesn't exist.
    """
    cluster, names = configuration.names.cluster, configuration.ecs_services
    services = list(describe_services(ecs, cluster, names))
    if missing := set(names) - {service.name for service in services}:
        raise ObservationFailed(f"ECS service {min(missing)} not found in cluster {cluster}")
    families = {configuration.names.family}
    streams = set()
    for service in services:
        families.add(arn_suffix(service.definition).partition(":")[0])
        for container in describe_definition(ecs, service.definition).containers:
            options = container.log_options
            if prefix := options.get("awslogs-stream-prefix"):
                streams.add(f"{options['awslogs-group']}:log-stream:{prefix}/{container.name}/*")
    return DiscoveredResources(families=tuple(sorted(families)), streams=tuple(sorted(streams)))
