"""Collects the cluster's warnings for ``status`` and the periodic reconciler, in both modes."""

from __future__ import annotations

from collections.abc import Callable
from typing import cast

from quorumshift.domain.cluster.observation import ClusterObservation
from quorumshift.domain.cluster.warnings import ClusterWarning, warn_of_low_space
from quorumshift.ports.raft import HasQuota, RaftControl


def find_warnings(
    raft: RaftControl, observe: Callable[[], ClusterObservation]
) -> tuple[ClusterWarning, ...]:
    """Return the warnings, most urgent first. ``observe`` is only called if a check needs it."""
    warnings = []
    if hasattr(raft, "fetch_usage"):
        warnings += _check_space(cast(HasQuota, raft), observe())
    return tuple(warnings)


def _check_space(raft: HasQuota, cluster: ClusterObservation) -> list[ClusterWarning]:
    from quorumshift.domain.reconciler.repair import advise_on_full_database

    usages = raft.fetch_usage([node.address for node in cluster.nodes if node.report])
    return warn_of_low_space(usages, advise_on_full_database(cluster))
