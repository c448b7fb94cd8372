"""Reads the names that a policy needs, and that the configuration does not have."""

from __future__ import annotations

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
class LookedUp:
    """What the account has; empty: it has none, or has not told.

    ``keys``: the id of the guard's KMS key.
    ``families``: those of the services' task definitions.
    ``streams``: patterns of their containers' logs, as ``<group>:log-stream:<stream>``.
    """

    keys: tuple[str, ...] = ()
    families: tuple[str, ...] = ()
    streams: tuple[str, ...] = ()


def of_stack(cloudformation: Any, stack: str) -> LookedUp:
    """Read the key of a guard, if that is installed."""
    listing = cloudformation.list_stack_resources
    try:
        resources = list(paginate(listing, "StackResourceSummaries", "NextToken", StackName=stack))
    except ClientError as error:
        if aws_error_code(error) == "ValidationError":  # which means that there is none
            return LookedUp()
        raise
    ids = (
        each.get("PhysicalResourceId") for each in resources if each["ResourceType"] == kms_key.TYPE
    )
    return LookedUp(keys=tuple(filter(None, ids)))


def of_services(ecs: Any, configuration: Configuration) -> LookedUp:
    """Read the families and logs of the services. Raises ``ObservationFailed`` if one is gone."""
    families = {configuration.names.family}
    streams = set()
    for revision in _revisions(ecs, configuration):
        definition = ecs.describe_task_definition(taskDefinition=revision)["taskDefinition"]
        families.add(arn_suffix(revision).partition(":")[0])
        for container in definition["containerDefinitions"]:
            options = container.get("logConfiguration", {}).get("options", {})
            if prefix := options.get("awslogs-stream-prefix"):
                streams.add(f"{options['awslogs-group']}:log-stream:{prefix}/{container['name']}/*")
    return LookedUp(families=tuple(sorted(families)), streams=tuple(sorted(streams)))


def _revisions(ecs: Any, configuration: Configuration) -> Iterator[str]:
    cluster = configuration.names.cluster
    for names in chunks(configuration.ecs_services, 10):
        services = ecs.describe_services(cluster=cluster, services=names)["services"]
        if missing := set(names) - {service["serviceName"] for service in services}:
            raise ObservationFailed(f"ECS service {min(missing)} not found in cluster {cluster}")
        yield from (service["taskDefinition"] for service in services)
