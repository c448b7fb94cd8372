"""Saves the data of the Raft cluster."""

from __future__ import annotations

from dataclasses import dataclass

from quorumshift.domain.cluster.policy import Policy
from quorumshift.domain.cluster.reading import read
from quorumshift.domain.errors import Transient
from quorumshift.ports.raft import SnapshotSource, SnapshotStore
from quorumshift.usecases.observer import Observer


@dataclass(frozen=True, slots=True)
class Snapshots:
    """See ``ports``."""

    observer: Observer
    source: SnapshotSource
    store: SnapshotStore
    policy: Policy

    def save(self, name: str, seconds: float, address: str = "") -> tuple[str, int]:
        """Save what the leader has, which is the latest, within so many ``seconds``; or, if nobody
        can lead any more, what the voter at ``address`` has.

        Returns where it is, and its size in bytes. Raises ``SnapshotFailed`` and ``Transient``;
        then nothing is saved.
        """
        seen = self.observer.look(None)
        if address:
            whose = next((node for node in seen.voters if node.address == address), None)
            missing = f"{address} is no voter of the Raft cluster"
        else:
            whose, missing = read(seen, self.policy).leader, "nobody leads the Raft cluster"
        if whose is None:
            raise Transient(f"no snapshot was saved, because {missing}")
        return self.store.save(name, self.source.snapshot(whose.address, seconds))
