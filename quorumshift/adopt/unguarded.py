"""Finds the ECS services in a region that appear to run a known clustered server, but have no
guard."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from typing import Any

from quorumshift.adapters.aws.client import chunks, paginate
from quorumshift.adapters.aws.guards import WORKERS, InstalledGuard
from quorumshift.adopt.recognition import container_of, recognise
from quorumshift.domain.arns import arn_suffix
from quorumshift.domain.overview import Unguarded

Json = Mapping[str, Any]
_MIN_NODES = 3


def find_unguarded(ecs: Any, guards: Sequence[InstalledGuard]) -> list[Unguarded]:
    """Return the unguarded clusters of at least three nodes, sorted by ECS cluster and service
    names.

    Only services with rolling deployments count. A service with several tasks is a cluster of its
    own. Single-task services are grouped if they run the same server in the same ECS cluster.
    """

    def named(cluster: str) -> list[tuple[str, list[str]]]:
        arns = paginate(ecs.list_services, "serviceArns", cluster=cluster, maxResults=100)
        free = [
            n for n in map(arn_suffix, arns) if not any(one.covers(cluster, [n]) for one in guards)
        ]
        return [(cluster, some) for some in chunks(free, 10)]

    def described(which: tuple[str, list[str]]) -> list[tuple[str, Json]]:
        found = ecs.describe_services(cluster=which[0], services=which[1])["services"]
        return [(which[0], one) for one in found if _is_active_rolling_service(one)]

    def server(revision: str) -> str:
        return _server(ecs.describe_task_definition(taskDefinition=revision)["taskDefinition"])

    with ThreadPoolExecutor(WORKERS) as pool:
        clusters = map(arn_suffix, paginate(ecs.list_clusters, "clusterArns"))
        batches = [one for its in pool.map(named, clusters) for one in its]
        services = [one for its in pool.map(described, batches) for one in its]
        revisions = sorted({one["taskDefinition"] for _, one in services})
        servers = dict(zip(revisions, pool.map(server, revisions), strict=True))
    together: dict[tuple[str, str, str], dict[str, int]] = defaultdict(dict)
    for cluster, one in services:
        name, desired = one["serviceName"], one["desiredCount"]
        own = name if desired > 1 else ""
        together[cluster, servers[one["taskDefinition"]], own][name] = desired
    found = (
        Unguarded(cluster, tuple(sorted(its)), kind, sum(its.values()))
        for (cluster, kind, _), its in together.items()
        if kind and sum(its.values()) >= _MIN_NODES
    )
    return sorted(found, key=lambda one: (one.cluster, one.services))


def _is_active_rolling_service(service: Json) -> bool:
    controller = (service.get("deploymentController") or {}).get("type") or "ECS"
    strategy = (service.get("deploymentConfiguration") or {}).get("strategy") or "ROLLING"
    return (controller, strategy) == ("ECS", "ROLLING") and service["desiredCount"] > 0


def _server(definition: Json) -> str:
    """Return the server kind or preset that a task definition runs, or an empty string if none is
    recognised."""
    containers = map(container_of, definition.get("containerDefinitions") or ())
    return recognise(containers, declared=True).server
