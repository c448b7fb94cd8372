"""The ports to a Raft cluster: membership changes, bootstrap, recovery and snapshots."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import TYPE_CHECKING, Protocol

from quorumshift.domain.cluster.observation import RaftView, Task
from quorumshift.domain.cluster.policy import Capabilities

if TYPE_CHECKING:
    from quorumshift.domain.cluster.replica_consistency import Comparison
    from quorumshift.domain.recovery.bootstrap import BootstrapRecord, Statuses
    from quorumshift.domain.recovery.quorum_recovery import SavedSnapshot


class RaftControl(Protocol):
    """Reads a service's Raft cluster and changes its members.

    ``via`` lists the addresses to ask, the leader's first where it is known. Every change may be
    repeated: what is already done is not an error. A change raises ``ChangeRefused`` when Raft
    rejects it, and ``Transient`` when no node could be asked or no reply came.
    """

    dialect: Capabilities

    def observe(self, addresses: Sequence[str]) -> RaftView:
        """Query all addresses at once. Never raises for an unreachable node."""

    def admit(self, address: str, via: Sequence[str]) -> None:
        """Make the node at ``address`` a learner."""

    def promote(self, raft_id: str, via: Sequence[str]) -> None:
        """Make a learner a voter."""

    def transfer(self, raft_id: str, via: Sequence[str]) -> None:
        """Move leadership to this voter."""

    def remove(self, raft_id: str, via: Sequence[str]) -> None:
        """Remove a member. Raises ``ChangeRefused`` if it is seen to lead."""


class Draining(Protocol):
    """The client of a server whose reports can name ``sole_copies``. Its ``remove`` drains too, and
    raises ``Transient`` until the node has none."""

    def drain(self, raft_id: str, via: Sequence[str]) -> None:
        """Begin to move what only this member has to others. Raises like every change."""


class Ready(Protocol):
    """The client of a server that lists no members. Each task is a node."""

    def observe_tasks(self, tasks: Sequence[Task]) -> RaftView:
        """Like ``RaftControl.observe``."""

    def done(self, via: Sequence[str]) -> None:
        """Switch on what ``Draining.drain`` has switched off. Raises like every change."""


class Comparing(Protocol):
    """The client of a server whose members' copies of the data can be compared. A client without
    this method can never tell."""

    def compare(self, addresses: Sequence[str]) -> Comparison:
        """Compare the copies of the members at these addresses, which have just answered. Never
        raises, and takes some seconds at most. It is too costly for each poll.

        Writes go on meanwhile, and must not make sound copies differ: a member that cannot be read
        at the same point of the log as the others is *unread*."""


class CheckedRaft(RaftControl, Protocol):
    """A Raft whose nodes ``raft check`` can test one by one."""

    def why_unreachable(self, address: str) -> str:
        """Return why this node counts as unreachable; empty: it responds as it should."""


class MemberRestart(Protocol):
    """Restarts a member after the quorum is lost (docs/reference/recovery.md)."""

    def have_data(self, addresses: Sequence[str]) -> Mapping[str, bool | None]:
        """Whether each task has a Raft member's data; ``None``: it did not report."""

    def restart_alone(self, address: str, raft_id: str) -> None:
        """Have this member started again, on its data, as a cluster without other members. Returns
        when it starts. Raises ``ChangeRefused`` and ``Transient``."""

    def restore(self, address: str, size: int, pieces: Iterable[bytes], seconds: float) -> None:
        """Have this task start a cluster of its own from a snapshot of ``size`` bytes. Returns when
        it starts. Raises ``ChangeRefused``, and ``Transient``, also after ``seconds``."""


class SnapshotSource(Protocol):
    """Reads all data of a Raft cluster."""

    def snapshot(self, address: str, seconds: float) -> Iterator[bytes]:
        """Stream a snapshot of the member at ``address``. After the last piece, size and hash
        are verified. Raises ``Transient``, and ``SnapshotFailed`` if it takes longer than
        ``seconds``."""


class SnapshotStore(Protocol):
    """Keeps snapshots."""

    def save(self, name: str, pieces: Iterable[bytes]) -> tuple[str, int]:
        """Save the pieces as one file. Returns where it is, and its size in bytes. If a piece
        cannot be had or saved, nothing is kept. Raises ``SnapshotFailed`` and ``Transient``."""

    def newest(self) -> SavedSnapshot | None:
        """The latest snapshot; ``None``: there is none. Raises ``SnapshotFailed`` and
        ``Transient``."""

    def newest_first(self) -> Sequence[SavedSnapshot]:
        """List all snapshots. Raises the same."""

    def delete(self, location: str) -> None:
        """Delete a snapshot. Raises the same."""

    def read(self, location: str) -> Iterator[bytes]:
        """Stream the snapshot at this location. Raises ``SnapshotFailed`` and ``Transient``."""


class BootstrapStore(Protocol):
    """Stores a service's bootstrap record. Both methods raise ``Transient``."""

    def read(self) -> BootstrapRecord | None:
        """The record as the last successful write left it; ``None``: there was none."""

    def write(self, record: BootstrapRecord) -> None:
        """Store the record if the stored version is the one before, and else do nothing. Only
        :meth:`read` shows which: a write that is sent twice loses against itself."""


class BootstrapTasks(Protocol):
    """Calls the tasks on ``raft.bootstrap_port``. Neither method raises."""

    def statuses(self, addresses: Sequence[str]) -> Statuses:
        """Query all addresses at once."""

    def send(self, record: BootstrapRecord, addresses: Sequence[str]) -> Sequence[str]:
        """Send the record to all at once. Returns a sentence for each that did not accept it."""
