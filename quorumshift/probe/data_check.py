"""The part of ``raft check --change`` that tests what keeps a team's data safe.

The disasters are played on the spare node: it's restored from the cluster's snapshot, paused so
that it has no quorum, and restarted alone. The cluster itself gets a few writes, and briefly lends
one follower to the restored cluster.
"""

import os
import secrets
import socket
import tempfile
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, field
from functools import partial
from itertools import chain
from pathlib import Path
from typing import IO, NoReturn, Protocol

from quorumshift.adapters.clock import SystemClock
from quorumshift.adapters.connection import has_port
from quorumshift.adapters.control_port import RecoveryPort
from quorumshift.adapters.http_probe import HttpProbe
from quorumshift.config import Configuration, load
from quorumshift.doctor.checks import Checklist, Group, because
from quorumshift.domain.cluster.observation import (
    MemberListSource,
    MemberStatus,
    RaftRole,
    RaftView,
)
from quorumshift.domain.cluster.replica_consistency import Agreement
from quorumshift.domain.cluster.unfinished_restore import Fence
from quorumshift.domain.errors import ChangeRefused, QuorumshiftError, Transient
from quorumshift.domain.snapshots.restore_test import RestoreStatus
from quorumshift.ports.raft import CheckedRaft, Comparing, Fencing, RestoreTester, SnapshotSource
from quorumshift.ports.system import Clock
from quorumshift.ports.traffic import Reply
from quorumshift.probe.nodes import Nodes
from quorumshift.probe.sample_writes import TIMEOUT_SECONDS, SampleWrites
from quorumshift.servers.base import NodeApi
from quorumshift.servers.snapshots import CHUNK_BYTES
from quorumshift.usecases.cluster.observer import retry_until

_FIXES = {
    "forwarding": "have every node, member or not, forward requests to the leader, and check that "
    "rehearsal.write and rehearsal.read fit your API",
    "checksum": "compute the checksum from the whole replicated state and nothing else, when a "
    "node applies the entry of POST /raft/checksum",
    "snapshot": "have GET /raft/snapshot take a new snapshot, send its index in "
    "Raft-Applied-Index, and end with its SHA-256 hash",
    "test restore": "have POST /raft/test-restore return 400 for an empty body. It must load any "
    "other upload, save that state, load it again, and return both checksums",
    "restore": "have POST /restore start a new cluster from the snapshot",
    "restored log": "have POST /restore start the log at the current time in microseconds since "
    "1970. If you use an example's package, copy its latest version",
    "restored members": "have POST /restore store the upload as Raft's own snapshot, so that the "
    "leader sends it to each new member, which must first discard another cluster's data",
    "pause": "have PUT /raft/hold pause the only voter, which then reports its hold and no leader",
    "health without a quorum": "answer service.health_path on every node, without asking Raft. The "
    "packages do if you start them with that path in QUORUMSHIFT_HEALTH_PATH, as the stacks do",
    "restarting alone": "have POST /restart-alone keep the cluster ID, the state and the whole log",
}
"""What to do about each check, unless its failure is a ``_Failed``."""
_LATER_ENTRIES = 25
"""How far the cluster's log advances after the snapshot. A restore appends fewer entries."""
_KEEP_ALL_DATA = "have your snapshot code save and load the whole state"
_VERIFY_HASH = "refuse an upload unless its last 32 bytes are the SHA-256 hash of the rest"
_TRANSFER_SECONDS = 840.0
_NO_WRITES = "the configuration has no rehearsal.write"


class OwnRaft(CheckedRaft, Comparing, Fencing, Protocol):
    """The client of a server that implements ``docs/raft-over-http.yaml``."""


class _Skipped(Exception):
    """A check can't be made. The message completes "because"."""


class _Failed(Transient):
    """A check has failed in a way that has its own fix."""

    def __init__(self, seen: str, fix: str) -> None:
        super().__init__(seen)
        self.fix = fix


def prepare_data_check(
    raft: OwnRaft, api: NodeApi, nodes: Nodes, file: Path, patience: float
) -> Callable[[], Group] | None:
    """Return the function that makes the checks, with the ports and requests in the configuration
    ``file``, or ``None`` unless the server is a team's own. ``patience`` is how many seconds a node
    may take to lead.

    Call this before the spare node first joins. From then on it can find a leader to forward to,
    which would hide a health check that needs one.
    """
    if not (api.snapshots and api.restore_tester):
        return None
    checks = Checklist("what keeps the data safe")
    try:
        configuration = load(file)
    except QuorumshiftError as error:
        checks.skip(because(f"--config can't be read: {error}"), "snapshots and recovery")
        return checks.group
    check = _DataCheck(
        raft, api.snapshots, api.restore_tester, nodes, configuration, SystemClock(), patience
    )
    return partial(check.run, checks, check.request_health() if nodes.spare else Reply(True, ""))


@dataclass
class _DataCheck:
    raft: OwnRaft
    snapshots: SnapshotSource
    tester: RestoreTester
    nodes: Nodes
    configuration: Configuration
    clock: Clock
    patience: float
    _written: dict[str, str] = field(default_factory=dict)
    _checksum: str = ""
    _old_index: int = 0
    _restored_index: int = 0

    def run(self, checks: Checklist, first_health: Reply) -> Group:
        """Make the checks. Each returns its finding, or raises ``QuorumshiftError`` if it fails."""

        def make(name: str, check: Callable[[], str]) -> bool:
            try:
                checks.ok(name, check())
            except _Skipped as reason:
                checks.skip(because(str(reason)), name)
            except _Failed as failure:
                checks.fail(name, str(failure), failure.fix)
            except QuorumshiftError as error:
                checks.fail(name, str(error), _FIXES[name])
            else:
                return True
            return False

        before = self._try_checksum(self.nodes.addresses)
        make("forwarding", self._check_forwarding)
        make("checksum", partial(self._check_checksum, before))
        with tempfile.TemporaryFile() as file:
            steps: dict[str, Callable[[], str]] = {
                "snapshot": partial(self._download, file),
                "test restore": partial(self._check_test_restore, file),
                "restore": partial(self._check_round_trip, file),
                "restored log": self._check_restored_log,
                "restored members": self._check_join,
                "pause": self._check_pause,
                "health without a quorum": partial(self._check_health, first_health),
                "restarting alone": self._check_restart,
            }
            for position, (name, step) in enumerate(steps.items()):
                if not make(name, step) and name in ("snapshot", "restore", "pause"):
                    checks.skip(because(f"{name} did not pass"), *list(steps)[position + 1 :])
                    break
        return checks.group()

    def request_health(self) -> Reply:
        return HttpProbe().get(f"http://{self.nodes.spare}{self.configuration.service.health_url}")

    def _check_forwarding(self) -> str:
        """Write through every node, including the spare, which has just left the cluster."""
        if not self.configuration.rehearsal.write:
            raise _Skipped(_NO_WRITES)
        addresses = [*self.nodes.addresses, *filter(None, [self.nodes.spare])]
        if any(map(has_port, addresses)):
            raise _Skipped("service.port needs a separate IP address for each node")
        _require_listener(addresses[0], self.configuration.service.port)
        failures = [f"{address}: {why}" for address in addresses if (why := self._write(address))]
        if failures:
            raise ChangeRefused(f"every node must forward to the leader, but {'; '.join(failures)}")
        for address in addresses:
            self._require_values(address, "after they were written")
        return f"all {len(addresses)} nodes served a write, and read the others' back"

    def _check_checksum(self, before: str) -> str:
        comparison = self.raft.compare(self.nodes.addresses)
        if comparison.agreement is Agreement.UNSUPPORTED:
            self._report_missing(comparison.what, "POST /raft/checksum")
        if comparison.agreement is not Agreement.AGREE:
            raise ChangeRefused(comparison.sentence)
        self._checksum = next(iter(comparison.readings[0].values.values()))
        if not self._written:
            return "the nodes agree, but nothing was written to see whether it changes"
        if self._checksum == before:
            raise ChangeRefused("the checksum did not change, although the data did")
        return "the nodes agree, and it changed with the data"

    def _report_missing(self, seen: str, endpoint: str) -> NoReturn:
        if self.configuration.raft.checksums:
            fix = f"implement {endpoint} (docs/raft-over-http.yaml), which raft.checksums requires"
            raise _Failed(seen, fix)
        raise _Skipped(f"{seen}, so a deployment can't notice lost data")

    def _download(self, file: IO[bytes]) -> str:
        if not self.configuration.raft.snapshot_days:
            raise _Skipped("the configuration has no raft.snapshot_days")
        address = self.nodes.addresses[0]
        self._try_checksum(self.nodes.addresses)  # waits until the node has applied our writes
        file.writelines(self.snapshots.snapshot(address, _TRANSFER_SECONDS))
        return f"{address} sent {file.tell():,} bytes with the right hash"

    def _check_test_restore(self, file: IO[bytes]) -> str:
        """Have the spare node test a snapshot, as a new task does in every deployment."""
        if not (spare := self.nodes.spare):
            raise _Skipped("it needs --spare")
        reply = self.tester.test_copy(self.nodes.addresses[0], spare, _TRANSFER_SECONDS)
        if reply.status is RestoreStatus.MISSING:
            self._report_missing(reply.problem, "POST /raft/test-restore")
        if reply.misses_original or reply.spoils_snapshots:
            lossy = "the cluster's snapshot" if reply.misses_original else "its own snapshot"
            seen = reply.problem or f"{spare} got a different checksum after it loaded {lossy}"
            raise _Failed(seen, _KEEP_ALL_DATA)
        if reply.problem:
            raise ChangeRefused(reply.problem)
        if not reply.is_compared:
            raise _Failed(
                "the snapshot came without a checksum in a format that the spare node reports",
                'have GET /raft/snapshot send the header Raft-Checksums: {"FORMAT": "VALUE"}',
            )
        damaged = self.tester.test(spare, _read_damaged(file), _TRANSFER_SECONDS)
        if damaged.status is not RestoreStatus.UNAVAILABLE:
            raise _Failed(f"{spare} did not return 400 for a wrong hash", _VERIFY_HASH)
        if self.configuration.raft.recovery_port:
            self._retry(self._require_empty_spare)
        return f"{spare} loaded, saved and reloaded the same data, and rejected a damaged copy"

    def _check_round_trip(self, file: IO[bytes]) -> str:
        """Restore the snapshot on the spare node, first with a wrong hash."""
        spare, size = self.nodes.spare, file.seek(0, os.SEEK_END)
        if not (spare and self.configuration.raft.recovery_port):
            raise _Skipped("it needs --spare and raft.recovery_port")
        if not (self._written or self._checksum):
            raise _Skipped(f"there is no checksum to compare, and {_NO_WRITES}")
        old_cluster = self._wait_for_leader(self.nodes.addresses).cluster
        self._advance_log()
        self._retry(self._require_empty_spare)
        try:
            self._port.restore(spare, size + 1, _read_damaged(file), _TRANSFER_SECONDS)
        except ChangeRefused:
            self._require_empty_spare()
        else:
            raise _Failed(f"{spare} accepted a snapshot with a wrong hash", _VERIFY_HASH)
        self._port.restore(spare, size, _read(file), _TRANSFER_SECONDS)
        restored = self._wait_for_leader([spare])
        if restored.cluster == old_cluster:
            raise _Failed(
                "the restored cluster has the old cluster's ID",
                "have POST /restore generate a new cluster ID",
            )
        self._restored_index = restored.last_index  # before our reads can append entries
        try:
            self._require_same_data("after the restore")
        except ChangeRefused as error:
            raise _Failed(str(error), _KEEP_ALL_DATA) from None
        return f"{spare} rejected a damaged copy, and started from the snapshot with the same data"

    def _advance_log(self) -> None:
        """Have the cluster use indexes that the snapshot doesn't know of."""
        addresses, port = self.nodes.addresses, self.configuration.service.port
        for _ in range(_LATER_ENTRIES):
            if not self._written:
                self._try_checksum(addresses)
            elif why := self._requests.send_write(addresses[0], port, *_make_pair()):
                raise _Failed(f"{addresses[0]} rejected a write: {why}", _FIXES["forwarding"])
        self._old_index = max(one.last_index for one in self._observe(addresses).reports.values())

    def _check_restored_log(self) -> str:
        old, new = self._old_index, self._restored_index
        seen = f"the old log reached index {old:,}, and the restored one is at {new:,}"
        if new <= old:
            raise ChangeRefused(f"{seen}, so a state that remembers indexes would drop new writes")
        return seen

    def _check_join(self) -> str:
        """Lend a follower to the restored cluster. A restore that bypasses Raft leaves it empty."""
        if not self._checksum:
            raise _Skipped("there is no checksum to compare")
        spare, view = self.nodes.spare, self._observe(self.nodes.addresses)
        leader = view.reports[self.nodes.addresses[0]].leader
        voters = [one for one in view.members if one.role is RaftRole.VOTER]
        guest = next((one.address for one in voters if one.raft_id != leader), "")
        if not guest:
            raise _Skipped("the cluster has no follower that could join the restored one")
        home = [address for address in self.nodes.addresses if address != guest]
        try:
            self._move(guest, home, [spare])
            self._wait_for_leader([guest, spare])
            comparison = self.raft.compare([spare, guest])
        finally:
            self._bring_home(guest, home)
        if comparison.agreement is not Agreement.AGREE:
            raise ChangeRefused(
                f"{guest} joined the restored cluster, but did not get its data: "
                f"{comparison.readings[0] if comparison.readings else comparison.sentence}"
            )
        return f"{guest} joined the restored cluster, got its data, and is back in its own"

    def _bring_home(self, guest: str, home: Sequence[str]) -> None:
        try:
            self._move(guest, [self.nodes.spare], home)
            raft_id = self._wait_for_leader([guest, *home]).raft_id
            if self.raft.dialect.learners_at_a_time:
                self._retry(partial(self.raft.promote, raft_id, home))
        except QuorumshiftError as error:
            raise _Failed(
                f"{guest} could not return from the restored cluster: {error}",
                "have a removed node discard its data and take a new ID when another cluster "
                "admits it. Restart all test nodes, because the cluster now lacks a voter",
            ) from None

    def _move(self, address: str, source: Sequence[str], target: Sequence[str]) -> None:
        """Remove a node from one cluster if it's a member there, and admit it to another."""
        for member in self._observe(source).members:
            if member.address == address:
                self._retry(partial(self.raft.remove, member.raft_id, source))

        def admit() -> None:
            try:
                self.raft.admit(address, target)
            except ChangeRefused as error:  # the node may not have noticed its removal yet
                raise Transient(str(error)) from None

        self._retry(admit)

    def _check_pause(self) -> str:
        spare = self.nodes.spare
        if why := self.raft.why_cannot_fence(spare):
            raise _Skipped(f"the spare node can't be paused. {why} Also restart the spare node")
        # This write is only in the log, where restarting alone has to find it.
        if self._written and (why := self._write(spare)):
            raise ChangeRefused(f"the restored cluster rejected a write: {why}")
        self._checksum = self._try_checksum([spare])
        self._pause()
        return f"{spare} stopped leading"

    def _check_health(self, first: Reply) -> str:
        reply = self.request_health() if first.ok else first
        if not reply.ok:
            service = self.configuration.service
            is_separate = service.health[0] != service.port
            _require_listener(
                self.nodes.spare, service.health[0], "HEALTH" if is_separate else "SERVICE"
            )
            raise ChangeRefused(f"{reply.text}, so ECS would stop the survivors of an outage")
        return reply.text

    def _check_restart(self) -> str:
        spare = self.nodes.spare
        before = self.raft.observe([spare]).reports.get(spare)
        if before is None:
            raise Transient(self.raft.why_unreachable(spare))
        self._port.restart_alone(spare, before.raft_id)
        try:
            if self._wait_for_leader([spare]).cluster != before.cluster:
                raise ChangeRefused("a node that restarts alone must keep its cluster ID")
            self._require_same_data("after it restarted alone")
        finally:
            self._pause()  # so that it can be admitted again
        return f"{spare} leads again, with the same data"

    @property
    def _port(self) -> RecoveryPort:
        return RecoveryPort(self.configuration.raft.recovery_port)

    @property
    def _requests(self) -> SampleWrites:
        return SampleWrites(self.configuration.rehearsal.write, self.configuration.rehearsal.read)

    def _write(self, address: str) -> str:
        key, value = _make_pair()
        problem = self._requests.send_write(address, self.configuration.service.port, key, value)
        if not problem:
            self._written[key] = value
        return problem

    def _require_values(self, address: str, when: str) -> None:
        port = self.configuration.service.port
        for key, value in self._written.items():
            if problem := self._requests.find_value(address, port, key, value):
                raise ChangeRefused(f"{address} did not return all values {when}: {problem}")

    def _require_same_data(self, when: str) -> None:
        spare = self.nodes.spare
        self._require_values(spare, when)
        if self._checksum and (now := self._try_checksum([spare])) != self._checksum:
            raise ChangeRefused(
                f"{spare} has {now or 'no checksum'} {when}, instead of {self._checksum}. Either "
                "data was lost, or another client wrote during this check"
            )

    def _require_empty_spare(self) -> None:
        spare = self.nodes.spare
        if self._port.have_data([spare])[spare] is not False:
            raise _Failed(
                f"{spare} is not a member, but doesn't report that it's empty",
                'have POST /member return "data": false after a removal, a test or a bad upload',
            )

    def _try_checksum(self, addresses: Sequence[str]) -> str:
        """Return the checksum on which these nodes agree, or an empty string."""
        comparison = self.raft.compare(addresses)
        agrees = comparison.agreement is Agreement.AGREE
        return comparison.readings[0].values[addresses[0]] if agrees else ""

    def _wait_for_leader(self, addresses: Sequence[str]) -> MemberStatus:
        """Wait until these nodes have a quorum, and return the first one's report."""
        return self._observe(addresses).reports[addresses[0]]

    def _observe(self, addresses: Sequence[str]) -> RaftView:
        """Wait until these nodes have a quorum, and the first one reports its status."""

        def observe() -> RaftView:
            view = self.raft.observe(addresses)
            is_confirmed = view.membership is MemberListSource.CONFIRMED
            if not (is_confirmed and addresses[0] in view.reports):
                raise Transient(f"{addresses[0]} has no leader. {' '.join(view.unknown)}")
            return view

        return self._retry(observe)

    def _retry[T](self, step: Callable[[], T]) -> T:
        return retry_until(step, self.clock, self.clock.now() + self.patience)

    def _pause(self) -> None:
        spare = self.nodes.spare
        self.raft.fence("raft check", Fence(spare, undo="", at=int(self.clock.now())), spare)
        restore = self.raft.observe([spare]).restore
        if not (restore and restore.blocks_writes):
            raise ChangeRefused(f"a paused node must report its hold and no leader, unlike {spare}")


def _make_pair() -> tuple[str, str]:
    return f"raft-check-{secrets.token_hex(4)}", secrets.token_hex(8)


def _require_listener(address: str, port: int, purpose: str = "SERVICE") -> None:
    try:
        socket.create_connection((address, port), TIMEOUT_SECONDS).close()
    except OSError as error:
        raise _Failed(
            f"cannot connect to port {port} of {address}: {error}",
            "start the nodes with the ports in the configuration file. The examples need "
            f"QUORUMSHIFT_{purpose}_PORT={port}",
        ) from None


def _read(file: IO[bytes]) -> Iterator[bytes]:
    file.seek(0)
    return iter(partial(file.read, CHUNK_BYTES), b"")


def _read_damaged(file: IO[bytes]) -> Iterator[bytes]:
    return chain(_read(file), [b"\0"])
