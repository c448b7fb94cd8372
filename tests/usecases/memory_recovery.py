"""In-memory versions of the tasks' recovery port and the snapshot bucket."""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field

from quorumshift.domain.cluster.observation import RaftRole
from quorumshift.domain.errors import ChangeRefused
from quorumshift.domain.snapshots.retention import SavedSnapshot
from tests.servers.memory_cluster import MemoryNode
from tests.usecases.service import MemoryService


@dataclass
class MemoryRestart:
    """The recovery port of tasks that follow docs/guides/recovery.md.

    ``asked``: the addresses that received a restart or restore request.
    ``deaf``: whether the tasks accept a restart request without acting on it.
    ``starts``: the time at which each address starts to respond.
    """

    service: MemoryService
    asked: list[str] = field(default_factory=list)
    deaf: bool = False
    starts: dict[str, float] = field(default_factory=dict)

    def have_data(self, addresses: Sequence[str]) -> Mapping[str, bool | None]:
        return {address: self._has_data(address) for address in addresses}

    def _has_data(self, address: str) -> bool | None:
        if self.starts.get(address, 0) > self.service.clock.now():
            return None
        node = self.service.cluster.at(address)
        return node is not None and node.applied > 0

    def restart_alone(self, address: str, raft_id: str) -> None:
        cluster, node = self.service.cluster, self.service.cluster.at(address)
        assert node is not None
        if cluster.leads():
            raise ChangeRefused("a quorum answers")
        self.asked.append(address)
        if self.deaf:
            return
        for other in cluster.nodes.values():
            other.up = other is node
        del cluster.log[node.applied :]
        cluster.log.append({raft_id: RaftRole.VOTER})
        node.applied = len(cluster.log)

    def restore(self, address: str, size: int, pieces: Iterable[bytes], seconds: float) -> None:
        assert len(b"".join(pieces)) == size
        self.asked.append(address)
        cluster = self.service.cluster
        raft_id = str(len(cluster.nodes) + 1)
        cluster.log.append({raft_id: RaftRole.VOTER})
        cluster.nodes[raft_id] = MemoryNode(address, raft_id, up=True, applied=len(cluster.log))


@dataclass
class MemorySnapshots:
    """The snapshot bucket. ``saved`` maps each location to its contents, oldest first."""

    saved: dict[str, bytes] = field(default_factory=dict)

    def save(self, name: str, pieces: Iterable[bytes]) -> tuple[str, int]:
        self.saved[name] = b"".join(pieces)
        return name, len(self.saved[name])

    def newest_first(self) -> list[SavedSnapshot]:
        files = reversed(self.saved.items())
        return [SavedSnapshot(name, "2026-12-21 04:00 UTC", len(data)) for name, data in files]

    def read(self, location: str) -> Iterator[bytes]:
        yield self.saved[location]

    def read_range(self, location: str, start: int, size: int) -> bytes:
        return self.saved[location][start : start + size]
