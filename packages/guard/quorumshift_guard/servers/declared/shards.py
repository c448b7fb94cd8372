"""Protects unreplicated OpenSearch and Elasticsearch indices when the data directory changes.

With volumes, the presets let a node restart although it has an index's only copy. Users have their
own copies of a preset, so the stricter check is built in.
"""

from quorumshift.domain.ecs.task_definitions import Container
from quorumshift_guard.servers.containers import read_option, split_paths
from quorumshift_guard.servers.declared.config import Declaration

HAS_NO_ONLY_COPY = (
    "/_cluster/state/routing_table?filter_path=cluster_uuid,**.state,**.node,**.index unless "
    "keys(@) != ['cluster_uuid'] && (map(&values(shards), values(routing_table.indices))[] "
    "| [?[?state != 'UNASSIGNED'] && !([?state == 'STARTED' && node && node != '{id}'])] "
    "| [:1].join(' ', ['the only copy of a shard of', [0].index]))"
)


def keeps_shards_in_place(declaration: Declaration) -> bool:
    """Whether the guard can find a node's shards, and doesn't move them away before it restarts.

    Finding them requires the ``id`` query. A ``drained`` check waits for the shards to move away.
    """
    return (
        declaration.server in ("opensearch", "elasticsearch")
        and bool(declaration.id)
        and not declaration.drained
    )


def find_data_directories(container: Container) -> tuple[str, ...]:
    """Return ``path.data``, in any of the forms that the official images accept."""
    variables = container.environment
    variable = variables.get("path.data") or variables.get("ES_SETTING_PATH_DATA", "")
    return split_paths(read_option(container, r"-E ?path\.data") or variable)
