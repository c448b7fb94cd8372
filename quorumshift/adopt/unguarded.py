"""Finds the ECS services in a region that appear to run a known clustered server, but have no
guard."""

from collections import defaultdict
from collections.abc import Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from itertools import chain
from typing import Any

from quorumshift.adapters.aws.client import chunks, paginate
from quorumshift.adapters.aws.installed_services import WORKERS, InstalledService
from quorumshift.adopt.recognition import parse_container, recognise_server
from quorumshift.domain.arns import arn_suffix
from quorumshift.domain.overview import Unguarded

Json = Mapping[str, Any]
_MIN_NODES = 3


def find_unguarded(ecs: Any, guards: Sequence[InstalledService]) -> list[Unguarded]:
    """Return the unguarded clusters of at least three nodes, sorted by ECS cluster and service
    names.

    Only services with rolling deployments count. A service with several tasks is a cluster of its
    own. Single-task services are grouped if they run the same server in the same ECS cluster.
    """

    def list_unguarded_batches(cluster: str) -> list[tuple[str, list[str]]]:
        """List the services without a guard, in batches of ten, the limit of DescribeServices."""
        arns = paginate(ecs.list_services, "serviceArns", cluster=cluster, maxResults=100)
        names = [
            name
            for name in map(arn_suffix, arns)
            if not any(guard.covers(cluster, [name]) for guard in guards)
        ]
        return [(cluster, batch) for batch in chunks(names, 10)]

    def fetch_rolling_services(batch: tuple[str, list[str]]) -> list[tuple[str, Json]]:
        cluster, names = batch
        services = ecs.describe_services(cluster=cluster, services=names)["services"]
        return [(cluster, service) for service in services if _is_active_rolling_service(service)]

    def fetch_server_kind(revision: str) -> str:
        return _identify_server(
            ecs.describe_task_definition(taskDefinition=revision)["taskDefinition"]
        )

    with ThreadPoolExecutor(WORKERS) as pool:
        clusters = map(arn_suffix, paginate(ecs.list_clusters, "clusterArns"))
        batches = list(chain.from_iterable(pool.map(list_unguarded_batches, clusters)))
        services = list(chain.from_iterable(pool.map(fetch_rolling_services, batches)))
        revisions = sorted({service["taskDefinition"] for _, service in services})
        servers = dict(zip(revisions, pool.map(fetch_server_kind, revisions), strict=True))
    groups: dict[tuple[str, str, str], dict[str, int]] = defaultdict(dict)
    for cluster, service in services:
        name = service["serviceName"]
        desired = service["desiredCount"]
        group_name = name if desired > 1 else ""  # single-task services share a group
        groups[cluster, servers[service["taskDefinition"]], group_name][name] = desired
    unguarded = (
        Unguarded(
            cluster,
            services=tuple(sorted(task_counts)),
            server=kind,
            nodes=sum(task_counts.values()),
        )
        for (cluster, kind, _), task_counts in groups.items()
        if kind and sum(task_counts.values()) >= _MIN_NODES
    )
    return sorted(unguarded, key=lambda group: (group.cluster, group.services))


def _is_active_rolling_service(service: Json) -> bool:
    controller = (service.get("deploymentController") or {}).get("type") or "ECS"
    strategy = (service.get("deploymentConfiguration") or {}).get("strategy") or "ROLLING"
    return (controller, strategy) == ("ECS", "ROLLING") and service["desiredCount"] > 0


def _identify_server(definition: Json) -> str:
    """Return the server kind or preset that a task definition runs, or an empty string if none is
    recognised."""
    containers = map(parse_container, definition.get("containerDefinitions") or ())
    return recognise_server(containers, include_presets=True).server
