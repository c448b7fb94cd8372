"""Whether a deployment can still be undone if the old version cannot read what the new one stores.

While an old voter is left, the cluster keeps to the old version. After that it may use the newer
one, and then no old task can join it (etcd, "Upgrade etcd from v3.5 to v3.6", section Rollback).
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from quorumshift.domain.cluster.observation import ClusterObservation, Colour, quorum
from quorumshift.domain.rollout.appspec import HANDOVER_STAGE
from quorumshift.domain.rollout.rollout import Progress, Rollout, StageStatus


def is_irreversible(state: Mapping[str, Any]) -> bool:
    """Whether the execution with this data deploys what cannot be undone. If it deploys the live
    revision again with the same image, nothing changes for the stored data."""
    revision = state.get("revision") or {}
    declared = (state.get("request") or {}).get("irreversible") is True
    return declared and (revision.get("from") != revision.get("to") or "moved" in revision)


def may_be_final(rollout: Rollout) -> bool:
    """Whether :func:`is_final` can be true, so that a look at the cluster is worth it."""
    return rollout.irreversible or rollout.unstoppable


def is_final(rollout: Rollout, cluster: ClusterObservation | None) -> bool:
    """Whether ``rollout`` runs and must go on to its end: it is irreversible and its last old voter
    has left, or the engine does not stop it any more.

    ``cluster``: as seen for this rollout. While the votes move and it is not known who votes, the
    answer is no.
    """
    if rollout.progress is not Progress.RUNNING:
        return False
    if rollout.unstoppable or not rollout.irreversible:
        return rollout.unstoppable
    stage = rollout.stage(HANDOVER_STAGE)
    if stage is not StageStatus.RUNNING:
        return stage is StageStatus.DONE
    if cluster is None or cluster.blind:
        return False
    voters = cluster.voters
    return bool(voters) and not any(node.colour is Colour.BLUE for node in voters)


def must_go_on(rollout: Rollout, cluster: ClusterObservation | None) -> bool:
    """Whether ``rollout`` runs, and it is safer to let it end than to stop it: it is final, or the
    engine is ending blue. Then too few blue tasks are left to take the votes back."""
    return is_final(rollout, cluster) or _blue_is_ending(rollout, cluster)


def _blue_is_ending(rollout: Rollout, cluster: ClusterObservation | None) -> bool:
    if rollout.progress is not Progress.RUNNING or cluster is None:
        return False
    blue = sum(node.colour is Colour.BLUE and bool(node.task) for node in cluster.nodes)
    return rollout.stage(HANDOVER_STAGE) is StageStatus.DONE and blue < quorum(cluster.seats)
