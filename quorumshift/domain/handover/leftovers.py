"""Finds the members and locks that a failed deployment has left behind."""

from quorumshift.domain.cluster.observation import ClusterObservation
from quorumshift.domain.cluster.policy import Policy
from quorumshift.domain.deployment.rollback import (
    list_non_blue_members,
)
from quorumshift.domain.handover.locks import (
    list_unneeded_locks,
)


def has_leftover_members_or_locks(cluster: ClusterObservation, policy: Policy) -> bool:
    """Whether a failed deployment that no execution tracks has left members outside blue, or
    unneeded locks."""
    return bool(list_non_blue_members(cluster) or list_unneeded_locks(cluster, policy))
