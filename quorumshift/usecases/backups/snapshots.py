"""Saves snapshots of the Raft cluster's data."""

from collections.abc import Iterator
from dataclasses import dataclass

from quorumshift.domain.cluster.health import evaluate_health
from quorumshift.domain.cluster.observation import ClusterObservation
from quorumshift.domain.cluster.policy import Policy
from quorumshift.domain.cluster.server_problems import (
    choose_snapshot_source,
    why_state_lacks_writes,
)
from quorumshift.domain.errors import SnapshotFailed, Transient
from quorumshift.domain.snapshots.occasions import (
    FINAL_FOLDER,
    SAFETY_FOLDER,
    build_halted_snapshot_key,
)
from quorumshift.domain.snapshots.retention import DAILY
from quorumshift.ports.raft import CutOffs, SnapshotSource, SnapshotStore, SnapshotThrottled
from quorumshift.usecases.cluster.observer import Observer

_TURN_SECONDS = 1.0


@dataclass(frozen=True, slots=True)
class SnapshotSaver:
    """Streams a member's data into the bucket."""

    observer: Observer
    source: SnapshotSource
    store: SnapshotStore
    policy: Policy
    cut_offs: CutOffs | None = None

    def save(
        self, name: str, seconds: float, address: str = "", *, waits_for_turn: bool = True
    ) -> tuple[str, int]:
        """Save a snapshot within ``seconds``, and return its location and its size in bytes.

        The snapshot comes from the voter at ``address`` or, by default, from the member with the
        latest data. Nothing is saved if this raises ``SnapshotFailed`` or ``Transient``.
        ``waits_for_turn`` retries while the server's rate limit refuses the snapshot.

        A halted server's data may be older than the latest backup. It's then saved under another
        name, which a recovery doesn't choose, and can't be a scheduled or final snapshot.
        """
        cluster = self.observer.observe(deployment=None)
        if address:
            voter = next((node for node in cluster.voters if node.address == address), None)
            problem = f"{address} is not a voter in the Raft cluster"
        else:
            leader = evaluate_health(cluster, self.policy).leader
            voter = choose_snapshot_source(cluster, leader) if leader else None
            problem = "the Raft cluster has no leader"
        if voter is None:
            raise Transient(f"no snapshot was saved, because {problem}")
        if why := why_state_lacks_writes(cluster, voter):
            if name.startswith((f"{DAILY}/", f"{FINAL_FOLDER}/")):
                raise SnapshotFailed(f"no snapshot was saved, because {why}")
            if f"/{SAFETY_FOLDER}/" not in name:
                name = build_halted_snapshot_key(self.observer.clock.now())
        self.record_cut_offs(cluster)
        return self.save_from(voter.address, name, seconds, waits_for_turn=waits_for_turn)

    def record_cut_offs(self, cluster: ClusterObservation) -> None:
        """Record the access that was taken away, which the earlier snapshots still have."""
        if self.cut_offs and (leader := evaluate_health(cluster, self.policy).leader):
            self.cut_offs.record(leader.address)

    def save_from(
        self, address: str, name: str, seconds: float, *, waits_for_turn: bool = True
    ) -> tuple[str, int]:
        """Like :meth:`save`, but don't check that the node is a voter, or call any other node."""
        pieces = self._stream(address, seconds, waits_for_turn=waits_for_turn)
        return self.store.save(name, pieces)

    def _stream(self, address: str, seconds: float, *, waits_for_turn: bool) -> Iterator[bytes]:
        clock = self.observer.clock
        deadline = clock.now() + seconds
        while True:
            try:
                yield from self.source.snapshot(address, seconds)
            except SnapshotThrottled:  # it's raised before the first piece
                if not waits_for_turn or clock.now() + 2 * _TURN_SECONDS >= deadline:
                    raise
            else:
                return
            clock.sleep(_TURN_SECONDS)
            seconds = deadline - clock.now()
