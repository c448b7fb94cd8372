"""Saves snapshots of the Raft cluster's data."""

from __future__ import annotations

from dataclasses import dataclass

from quorumshift.domain.cluster.health import evaluate_health
from quorumshift.domain.cluster.policy import Policy
from quorumshift.domain.errors import Transient
from quorumshift.ports.raft import SnapshotSource, SnapshotStore
from quorumshift.usecases.observer import Observer


@dataclass(frozen=True, slots=True)
class SnapshotSaver:
    """Streams a member's data into the bucket."""

    observer: Observer
    source: SnapshotSource
    store: SnapshotStore
    policy: Policy

    def save(self, name: str, seconds: float, address: str = "") -> tuple[str, int]:
        """Save a snapshot within ``seconds``, and return its location and its size in bytes.

        The snapshot comes from the voter at ``address`` or, by default, from the leader, which has
        the latest data. Nothing is saved if this raises ``SnapshotFailed`` or ``Transient``.
        """
        cluster = self.observer.observe(deployment=None)
        if address:
            voter = next((node for node in cluster.voters if node.address == address), None)
            problem = f"{address} is not a voter in the Raft cluster"
        else:
            voter = evaluate_health(cluster, self.policy).leader
            problem = "the Raft cluster has no leader"
        if voter is None:
            raise Transient(f"no snapshot was saved, because {problem}")
        return self.store.save(name, self.source.snapshot(voter.address, seconds))
