"""Finds the ECS services in a region that appear to run a known clustered server, but have no
guard."""

from collections import defaultdict
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from itertools import chain

from quorumshift.adapters.aws.client import EcsClient, chunks, paginate
from quorumshift.adapters.aws.ecs.reader import (
    MAX_SERVICES_PER_CALL,
    describe_definition,
    describe_services,
)
from quorumshift.adapters.aws.installed_services import WORKERS, InstalledService
from quorumshift.adopt.recognition import recognise_server
from quorumshift.domain.arns import arn_suffix
from quorumshift.domain.ecs.services import ServiceDescription
from quorumshift.domain.overview import Unguarded

_MIN_NODES = 3


def find_unguarded(ecs: EcsClient, guards: Sequence[InstalledService]) -> list[Unguarded]:
    """Return the unguarded clusters of at least three nodes, sorted by ECS cluster and service
    names.

    Only services with rolling deployments count. A service with several tasks is a cluster of its
    own. Single-task services are grouped if they run the same server in the same ECS cluster.
    """

    def list_unguarded_batches(cluster: str) -> list[tuple[str, list[str]]]:
        """List the services without a guard, in batches for one call each."""
        arns = paginate(ecs.list_services, "serviceArns", cluster=cluster, maxResults=100)
        names = [
            name
            for name in map(arn_suffix, arns)
            if not any(guard.covers(cluster, [name]) for guard in guards)
        ]
        return [(cluster, batch) for batch in chunks(names, MAX_SERVICES_PER_CALL)]

    def fetch_rolling_services(
        batch: tuple[str, list[str]],
    ) -> list[tuple[str, ServiceDescription]]:
        cluster, names = batch
        services = describe_services(ecs, cluster, names)
        return [
            (cluster, service) for service in services if service.is_rolling and service.desired
        ]

    def fetch_server_kind(revision: str) -> str:
        containers = describe_definition(ecs, revision).containers
        return recognise_server(containers, include_presets=True).server

    with ThreadPoolExecutor(WORKERS) as pool:
        clusters = map(arn_suffix, paginate(ecs.list_clusters, "clusterArns"))
        batches = list(chain.from_iterable(pool.map(list_unguarded_batches, clusters)))
        services = list(chain.from_iterable(pool.map(fetch_rolling_services, batches)))
        revisions = sorted({service.definition for _, service in services})
        servers = dict(zip(revisions, pool.map(fetch_server_kind, revisions), strict=True))
    groups: dict[tuple[str, str, str], dict[str, int]] = defaultdict(dict)
    for cluster, service in services:
        group_name = service.name if service.desired > 1 else ""  # single-task services share one
        groups[cluster, servers[service.definition], group_name][service.name] = service.desired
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
