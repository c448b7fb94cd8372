"""The ports to a Raft cluster: membership changes, bootstrap, recovery and snapshots."""

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from typing import TYPE_CHECKING, Protocol

from quorumshift.domain.cluster.abilities import Ability
from quorumshift.domain.cluster.observation import RaftView, Task
from quorumshift.domain.cluster.policy import Capabilities
from quorumshift.domain.errors import Transient

if TYPE_CHECKING:
    from quorumshift.domain.cluster.credentials import CertificateExpiry
    from quorumshift.domain.cluster.replica_consistency import Comparison
    from quorumshift.domain.cluster.unfinished_restore import Fence
    from quorumshift.domain.cluster.warnings import DatabaseUsage
    from quorumshift.domain.reconciler.bootstrap import BootstrapRecord, Statuses
    from quorumshift.domain.recovery.quorum_recovery import KeptOut
    from quorumshift.domain.snapshots.restore_test import RestoreReply
    from quorumshift.domain.snapshots.retention import SavedSnapshot


class RaftControl(Protocol):
    """Reads a service's Raft cluster and changes its members.

    ``via`` lists the addresses to ask, the leader's first where it is known. Every change may be
    repeated: what is already done is not an error. A change raises ``ChangeRefused`` when Raft
    rejects it, and ``Transient`` when no node could be asked or no reply came.
    """

    dialect: Capabilities

    @property
    def abilities(self) -> frozenset[Ability]:
        """The optional interfaces that this client implements (see ``ServerKind.abilities``)."""

    def observe(self, addresses: Sequence[str]) -> RaftView:
        """Read the member list and each node's status, querying all addresses in parallel. Never
        raises for an unreachable node."""

    def admit(self, address: str, via: Sequence[str]) -> None:
        """Make the node at ``address`` a learner."""

    def promote(self, raft_id: str, via: Sequence[str]) -> None:
        """Make a learner a voter."""

    def transfer(self, raft_id: str, via: Sequence[str]) -> None:
        """Move leadership to this voter."""

    def remove(self, raft_id: str, via: Sequence[str]) -> None:
        """Remove a member. Raises ``ChangeRefused`` if the member is known to be the leader."""


class Draining(Protocol):
    """A client for a server whose nodes may hold the only copy of some data (``sole_copies``). Its
    ``remove`` also drains the node, and raises ``Transient`` until no such data remains."""

    def drain(self, raft_id: str, via: Sequence[str]) -> None:
        """Start moving the data that only this member has to other members. Raises
        ``ChangeRefused`` or ``Transient``."""


class Ready(Protocol):
    """A client for a server that has no member list, so each task counts as a node."""

    def observe_tasks(self, tasks: Sequence[Task]) -> RaftView:
        """Query all tasks in parallel. Never raises for an unreachable node."""

    def done(self, via: Sequence[str]) -> None:
        """Re-enable whatever ``Draining.drain`` disabled. Raises ``ChangeRefused`` or
        ``Transient``."""


class Comparing(Protocol):
    """A client that can check whether the members' data is consistent. Other clients can't detect
    this."""

    def compare(self, addresses: Sequence[str]) -> Comparison:
        """Compare the data of members that have just responded. This never raises and takes a few
        seconds at most, but is too costly for every poll.

        Concurrent writes must not cause a false mismatch, so a member that can't be read at the
        same log position as the others is reported as *unread*.
        """


class LossyAdmission(Protocol):
    """A client for a server whose nodes refuse a snapshot that loads with the wrong checksum."""

    def admit(self, address: str, via: Sequence[str], *, accepts_data_loss: bool = False) -> None:
        """Admit a node. With ``accepts_data_loss``, it takes whatever it can load."""


class CheckedRaft(RaftControl, Protocol):
    """A Raft whose nodes ``raft check`` can test one by one."""

    def why_unreachable(self, address: str) -> str:
        """Explain why this node counts as unreachable, or return an empty string if it responds
        correctly."""


class Fencing(RaftControl, Protocol):
    """A client with which a snapshot can replace a working cluster's data. See
    ``domain/recovery/overwrite.py`` for the terms. Changes raise ``ChangeRefused`` or
    ``Transient``, and ``snapshot`` is an S3 location."""

    def why_cannot_fence(self, leader: str) -> str:
        """Return why this cluster's data can't be replaced, as sentences, or an empty string."""

    def mark_restore(self, snapshot: str, leader: str, at: int = 0) -> None:
        """Record the restore in the cluster, so that every view reports it. ``at`` is the time in
        epoch seconds."""

    def fence(self, snapshot: str, fence: Fence, leader: str) -> None:
        """Take the quorum from a single-node cluster until it's restarted alone."""

    def unmark_restore(self, via: Sequence[str]) -> None:
        """Remove a restore's records from a cluster that has a quorum."""


class RestoreInspector(Protocol):
    """A client that understands its server's snapshots, and can tell whether a restore will work.
    A team's own snapshots are opaque, so its client can't."""

    def read_snapshot_version(self, read: Callable[[int, int], bytes]) -> tuple[int, ...]:
        """Return the oldest major and minor version that can open a snapshot, or an empty tuple if
        the snapshot names none. ``read`` takes an offset and a size."""

    def read_used_revision(self, read: Callable[[int, int], bytes]) -> int:
        """Return a revision that the snapshot's cluster had reached, if a restore wouldn't get past
        it by following the clock. Otherwise, return 0."""

    def is_open_after_restore(self, read: Callable[[int, int], bytes]) -> bool:
        """Whether a cluster that is restored from the snapshot would accept anonymous clients."""

    def requires_login(self, address: str) -> bool:
        """Whether the working cluster of this member has authentication on."""

    def fetch_quota(self, address: str) -> int | None:
        """Return the database size in bytes at which the member rejects writes, if it's known."""

    def try_write(self, address: str) -> str:
        """Make a write that changes no key, and return its error or an empty string. A member that
        is over its quota raises its alarm only then."""


class HasQuota(Protocol):
    """A server that rejects writes once its database reaches a quota."""

    def fetch_usage(self, addresses: Sequence[str]) -> Sequence[DatabaseUsage]:
        """Ask these members in parallel, and leave out any that doesn't report. Never raises."""


class TaskChecks(Protocol):
    """Asks the tasks' launchers about themselves. Each method returns the first problem as a clause
    that begins with the task's address, or an empty string."""

    def find_access_problem(self, addresses: Sequence[str], *, requires_reply: bool) -> str:
        """Find a task that can't log in to the cluster, or whose certificate isn't trusted. With
        ``requires_reply``, a task that doesn't respond is a problem too."""

    def find_client_problem(self, addresses: Sequence[str]) -> str:
        """Find a voter that keeps failing a client's write although the cluster has a leader."""


class Certificates(Protocol):
    """Reads the certificates that the nodes and the Lambda functions use with each other. A node
    that doesn't respond is left out. Each method raises ``Transient`` if the secret can't be read.
    """

    def list_expiries(self, addresses: Sequence[str]) -> Iterable[CertificateExpiry]:
        """Return the expiry of each node's certificate, of its CAs', and of our own."""

    def find_node_of_previous_ca(self, addresses: Sequence[str]) -> str:
        """Return a node that only the secret's previous version trusts, or an empty string."""


class MemberRestart(Protocol):
    """Restarts a member after the quorum is lost (docs/guides/recovery.md)."""

    def have_data(self, addresses: Sequence[str]) -> Mapping[str, bool | None]:
        """Whether each task has a Raft member's data; ``None``: it did not report."""

    def restart_alone(self, address: str, raft_id: str) -> None:
        """Restart this member as a single-node cluster with its existing data, and return when it
        starts. Raises ``ChangeRefused`` or ``Transient``."""

    def restore(self, address: str, size: int, pieces: Iterable[bytes], seconds: float) -> None:
        """Have this task start a cluster of its own from a snapshot of ``size`` bytes. Returns when
        it starts. Raises ``ChangeRefused``, and ``Transient``, also after ``seconds``."""


class SupervisedRestart(MemberRestart, Protocol):
    """Also restarts a halted or stuck server (``domain/recovery/supervised.py``). Each method
    raises ``ChangeRefused`` or ``Transient``."""

    def restart_alone(
        self, address: str, raft_id: str, *, skip: int = 0, accepts_data_loss: bool = False
    ) -> None:
        """``skip`` is the index of a command to leave out. With ``accepts_data_loss``, the member
        loads its own snapshot despite a wrong checksum."""

    def retire(self, address: str) -> None:
        """Have a stuck node give up its cluster, and report that it has no data."""


class SnapshotThrottled(Transient):
    """The server limits how often it sends a snapshot, and has refused this one."""


class SnapshotSource(Protocol):
    """Reads all data of a Raft cluster."""

    def snapshot(self, address: str, seconds: float) -> Iterator[bytes]:
        """Stream a snapshot of the member at ``address``. After the last piece, size and hash
        are verified. The first piece may be a ``SnapshotHeader``. Raises ``Transient``, and
        ``SnapshotFailed`` if it takes longer than ``seconds``."""


class RestoreTester(Protocol):
    """Has a node test-restore a snapshot (``domain/snapshots/restore_test.py``). No method
    raises."""

    def probe(self, address: str) -> RestoreReply | None:
        """Return why this node wouldn't run a test now, or ``None`` if it would."""

    def test(
        self, address: str, pieces: Iterable[bytes], seconds: float, size: int | None = None
    ) -> RestoreReply:
        """Send a snapshot to this node. Its ``SnapshotHeader`` gives the original's checksums."""

    def test_copy(self, source: str, address: str, seconds: float) -> RestoreReply:
        """Stream a new snapshot of the member at ``source`` to the node at ``address``."""


class SnapshotStore(Protocol):
    """Keeps snapshots."""

    def save(self, name: str, pieces: Iterable[bytes]) -> tuple[str, int]:
        """Save the pieces as one file. Returns where it is, and its size in bytes. If a piece
        cannot be had or saved, nothing is kept. Raises ``SnapshotFailed`` and ``Transient``."""

    def newest_first(self) -> Sequence[SavedSnapshot]:
        """List all snapshots. Raises ``SnapshotFailed`` or ``Transient``."""

    def delete(self, location: str) -> None:
        """Delete a snapshot. Raises ``SnapshotFailed`` or ``Transient``."""

    def read(self, location: str) -> Iterator[bytes]:
        """Stream the snapshot at this location. Raises ``SnapshotFailed`` and ``Transient``."""

    def read_range(self, location: str, start: int, size: int) -> bytes:
        """Return up to ``size`` bytes of a snapshot. Raises like :meth:`read`."""


class TestedSnapshots(SnapshotStore, Protocol):
    """Also remembers when a snapshot was last test-restored."""

    def record_test_restore(self, location: str) -> None:
        """Record that this snapshot has just passed. Raises ``SnapshotFailed`` or ``Transient``."""


class RecordFile(Protocol):
    """A small file beside the snapshots. Both methods raise ``SnapshotFailed`` or ``Transient``."""

    def read(self) -> str:
        """Return the text, which is empty if the file doesn't exist."""

    def write(self, text: str) -> None:
        """Replace the text."""


class CutOffs(Protocol):
    """Keeps a restore from giving back access that an administrator has taken away. No method
    raises, because that must never prevent a snapshot or a restore."""

    def record(self, leader: str) -> None:
        """Record any change to the users and roles of the cluster that this node leads."""

    def preview(self, leader: str) -> str:
        """Return what a restore wouldn't give back, if anything. ``leader`` is empty if the cluster
        is lost."""

    def send(self, address: str) -> None:
        """Give the record to the task that is about to restore a snapshot."""

    def confirm(self, leader: str) -> KeptOut | None:
        """Make sure that the restored cluster lacks that access, and return what to report."""


class BootstrapStore(Protocol):
    """Stores a service's bootstrap record. Both methods raise ``Transient``."""

    def read(self) -> BootstrapRecord | None:
        """Return the last record that was written successfully, if any."""

    def write(self, record: BootstrapRecord) -> None:
        """Store the bootstrap record, unless another write has come first.

        ``record.version`` counts the writes, starting at 1. If it isn't exactly one more than the
        stored record's, this does nothing and raises no error. So call :meth:`read` to learn which
        record is stored. This method can't tell, because a request that is resent after a lost
        response conflicts with its own first attempt.
        """


class BootstrapTasks(Protocol):
    """Calls the tasks on ``raft.bootstrap_port``. Neither method raises."""

    def statuses(self, addresses: Sequence[str]) -> Statuses:
        """Ask all tasks in parallel whether they have data or have seen a cluster. The result is
        keyed by address, with ``None`` for a task without a valid response."""

    def send(self, record: BootstrapRecord, addresses: Sequence[str]) -> Sequence[str]:
        """Send the record to all at once. Returns a sentence for each that did not accept it."""
