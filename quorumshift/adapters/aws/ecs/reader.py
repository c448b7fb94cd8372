"""Reads ECS services, task definitions and tasks. AWS's errors pass through, so that a caller never
mistakes a resource that it couldn't read for a missing one."""

from collections.abc import Iterator, Sequence
from typing import Any

from quorumshift.adapters.aws.client import EcsClient, chunks, paginate
from quorumshift.adapters.aws.newer_fields import RAW
from quorumshift.domain.ecs.services import ServiceDescription, parse_service
from quorumshift.domain.ecs.task_definitions import Definition, parse_definition

MAX_SERVICES_PER_CALL = 10
_MAX_TASKS_PER_CALL = 100


def describe_services(
    ecs: EcsClient, cluster: str, names: Sequence[str], *, tags: bool = False, whole: bool = False
) -> Iterator[ServiceDescription]:
    """Yield the services that ECS knows, including recently deleted ones.

    With ``whole``, ``described`` is the response's own JSON, which has the fields that the SDK
    doesn't know.
    """
    options: dict[str, Any] = {"include": ["TAGS"]} if tags else {}
    for batch in chunks(names, MAX_SERVICES_PER_CALL):
        response: Any = ecs.describe_services(cluster=cluster, services=batch, **options)
        yield from map(parse_service, (response[RAW] if whole else response)["services"])


def find_service(
    ecs: EcsClient, cluster: str, name: str, *, tags: bool = False, whole: bool = False
) -> ServiceDescription | None:
    """Return the active service of this name, if there is one."""
    services = describe_services(ecs, cluster, [name], tags=tags, whole=whole)
    return next((service for service in services if service.is_active), None)


def describe_definition(ecs: EcsClient, revision: str) -> Definition:
    """Read a revision. ECS still describes one that was deregistered, or deleted while tasks run
    it."""
    return parse_definition(ecs.describe_task_definition(taskDefinition=revision)["taskDefinition"])


def list_task_arns(ecs: EcsClient, cluster: str, **filters: Any) -> list[str]:
    return list(paginate(ecs.list_tasks, "taskArns", cluster=cluster, **filters))


def describe_tasks(
    ecs: EcsClient, cluster: str, arns: Sequence[str], *, tags: bool = False
) -> Iterator[dict[str, Any]]:
    """Yield the JSON of those tasks that ECS still knows."""
    options: dict[str, Any] = {"include": ["TAGS"]} if tags else {}
    for batch in chunks(arns, _MAX_TASKS_PER_CALL):
        yield from map(dict, ecs.describe_tasks(cluster=cluster, tasks=batch, **options)["tasks"])
