"""Protects unreplicated OpenSearch and Elasticsearch indices when the data directory changes.

With volumes, the presets let a node restart although it has an index's only copy. Users have their
own copies of a preset, so the stricter check is built in.
"""

from collections.abc import Mapping
from typing import Any

from quorumshift.servers.containers import read_option, read_variables, split_paths
from quorumshift.servers.declared.config import Declaration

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


def find_data_directories(container: Mapping[str, Any]) -> tuple[str, ...]:
    """Return ``path.data``, in any of the forms that the official images accept."""
    variables = read_variables(container)
    variable = variables.get("path.data") or variables.get("ES_SETTING_PATH_DATA", "")
    return split_paths(read_option(container, r"-E ?path\.data") or variable)
