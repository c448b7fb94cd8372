"""The part of ``raft check --change`` that tests what keeps a team's data safe.

The disasters are played on the spare node: it's restored from the cluster's snapshot, paused so
that it has no quorum, and restarted alone. The cluster itself only gets a few writes.
"""

import secrets
import tempfile
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, field
from functools import partial
from itertools import chain
from pathlib import Path
from typing import IO, Protocol

from quorumshift.adapters.clock import SystemClock
from quorumshift.adapters.connection import has_port
from quorumshift.adapters.control_port import RecoveryPort
from quorumshift.adapters.http_probe import HttpProbe
from quorumshift.config import Configuration, load
from quorumshift.doctor.checks import Checklist, Group, because
from quorumshift.domain.cluster.observation import MemberListSource, MemberStatus
from quorumshift.domain.cluster.replica_consistency import Agreement
from quorumshift.domain.cluster.unfinished_restore import Fence
from quorumshift.domain.errors import ChangeRefused, QuorumshiftError, Transient
from quorumshift.ports.raft import CheckedRaft, Comparing, Fencing, SnapshotSource
from quorumshift.ports.system import Clock
from quorumshift.ports.traffic import Reply
from quorumshift.probe.nodes import Nodes
from quorumshift.probe.sample_writes import SampleWrites
from quorumshift.servers.snapshots import CHUNK_BYTES
from quorumshift.usecases.observer import retry_until

_FIX = "see docs/servers/your-own-raft.md, and the endpoint in docs/raft-over-http.yaml"
_TRANSFER_SECONDS = 840.0
_NO_WRITES = "the configuration has no rehearsal.write"


class OwnRaft(CheckedRaft, Comparing, Fencing, Protocol):
    """The client of a server that implements ``docs/raft-over-http.yaml``."""


class _Skipped(Exception):
    """A check can't be made. The message completes "because"."""


def prepare_data_check(
    raft: OwnRaft, snapshots: SnapshotSource, nodes: Nodes, file: Path, patience: float
) -> Callable[[], Group]:
    """Return the function that makes the checks, with the ports and requests in the configuration
    ``file``. ``patience`` is how many seconds a node may take to lead.

    Call this before the spare node first joins. From then on it can find a leader to forward to,
    which would hide a health check that needs one.
    """
    checks = Checklist("what keeps the data safe")
    try:
        configuration = load(file)
    except QuorumshiftError as error:
        checks.skip(because(f"--config can't be read: {error}"), "snapshots and recovery")
        return checks.group
    check = _DataCheck(raft, snapshots, nodes, configuration, SystemClock(), patience)
    return partial(check.run, checks, check.request_health() if nodes.spare else Reply(True, ""))


@dataclass
class _DataCheck:
    raft: OwnRaft
    snapshots: SnapshotSource
    nodes: Nodes
    configuration: Configuration
    clock: Clock
    patience: float
    _written: dict[str, str] = field(default_factory=dict)
    _checksum: str = ""

    def run(self, checks: Checklist, first_health: Reply) -> Group:
        """Make the checks. Each returns its finding, or raises ``QuorumshiftError`` if it fails."""

        def make(name: str, check: Callable[[], str]) -> bool:
            try:
                checks.ok(name, check())
            except _Skipped as reason:
                checks.skip(because(str(reason)), name)
            except QuorumshiftError as error:
                checks.fail(name, str(error), _FIX)
            else:
                return True
            return False

        before = self._try_checksum(self.nodes.addresses)
        make("forwarding", self._check_forwarding)
        make("checksum", partial(self._check_checksum, before))
        with tempfile.TemporaryFile() as file:
            steps: dict[str, Callable[[], str]] = {
                "snapshot": partial(self._download, file),
                "restore": partial(self._check_round_trip, file),
                "pause": self._check_pause,
            }
            last_steps: dict[str, Callable[[], str]] = {
                "health without a quorum": partial(self._check_health, first_health),
                "restarting alone": self._check_restart,
            }
            names = [*steps, *last_steps]
            for position, (name, step) in enumerate(steps.items()):
                if not make(name, step):
                    checks.skip(because(f"{name} did not pass"), *names[position + 1 :])
                    return checks.group()
        for name, step in last_steps.items():
            make(name, step)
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
        failures = [f"{address}: {why}" for address in addresses if (why := self._write(address))]
        if failures:
            raise ChangeRefused(f"every node must forward to the leader, but {'; '.join(failures)}")
        for address in addresses:
            self._require_values(address, "after they were written")
        return f"all {len(addresses)} nodes served a write, and read the others' back"

    def _check_checksum(self, before: str) -> str:
        comparison = self.raft.compare(self.nodes.addresses)
        if comparison.agreement is Agreement.UNSUPPORTED:
            raise _Skipped(f"{comparison.what}, so a deployment can't notice lost data")
        if comparison.agreement is not Agreement.AGREE:
            raise ChangeRefused(comparison.sentence)
        self._checksum = next(iter(comparison.readings[0].values.values()))
        if not self._written:
            return "the nodes agree, but nothing was written to see whether it changes"
        if self._checksum == before:
            raise ChangeRefused("the checksum did not change, although the data did")
        return "the nodes agree, and it changed with the data"

    def _download(self, file: IO[bytes]) -> str:
        if not self.configuration.raft.snapshot_days:
            raise _Skipped("the configuration has no raft.snapshot_days")
        address = self.nodes.addresses[0]
        self._try_checksum(self.nodes.addresses)  # waits until the node has applied our writes
        file.writelines(self.snapshots.snapshot(address, _TRANSFER_SECONDS))
        return f"{address} sent {file.tell():,} bytes with the right hash"

    def _check_round_trip(self, file: IO[bytes]) -> str:
        """Restore the snapshot on the spare node, first with a wrong hash."""
        spare, size = self.nodes.spare, file.tell()
        if not (spare and self.configuration.raft.recovery_port):
            raise _Skipped("it needs --spare and raft.recovery_port")
        if not (self._written or self._checksum):
            raise _Skipped(f"there is no checksum to compare, and {_NO_WRITES}")
        old_cluster = self._wait_for_leader(self.nodes.addresses).cluster
        retry_until(self._require_empty_spare, self.clock, self.clock.now() + self.patience)
        try:
            self._port.restore(spare, size + 1, chain(_read(file), [b"\0"]), _TRANSFER_SECONDS)
        except ChangeRefused:
            self._require_empty_spare()
        else:
            raise ChangeRefused(f"{spare} accepted a snapshot with a wrong hash")
        self._port.restore(spare, size, _read(file), _TRANSFER_SECONDS)
        if self._wait_for_leader([spare]).cluster == old_cluster:
            raise ChangeRefused("the restored cluster must have a new cluster ID")
        self._require_same_data("after the restore")
        return f"{spare} rejected a damaged copy, and started from the snapshot with the same data"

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
        key, value = f"raft-check-{secrets.token_hex(4)}", secrets.token_hex(8)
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
            raise Transient(f'{spare} is not a member, so POST /member must return "data": false')

    def _try_checksum(self, addresses: Sequence[str]) -> str:
        """Return the checksum on which these nodes agree, or an empty string."""
        comparison = self.raft.compare(addresses)
        agrees = comparison.agreement is Agreement.AGREE
        return comparison.readings[0].values[addresses[0]] if agrees else ""

    def _wait_for_leader(self, addresses: Sequence[str]) -> MemberStatus:
        """Wait until these nodes have a quorum, and return the first one's report."""

        def read_report() -> MemberStatus:
            view = self.raft.observe(addresses)
            is_confirmed = view.membership is MemberListSource.CONFIRMED
            if not (is_confirmed and addresses[0] in view.reports):
                raise Transient(f"{addresses[0]} has no leader. {' '.join(view.unknown)}")
            return view.reports[addresses[0]]

        return retry_until(read_report, self.clock, self.clock.now() + self.patience)

    def _pause(self) -> None:
        spare = self.nodes.spare
        self.raft.fence("raft check", Fence(spare, undo="", at=int(self.clock.now())), spare)
        restore = self.raft.observe([spare]).restore
        if not (restore and restore.blocks_writes):
            raise ChangeRefused(f"a paused node must report its hold and no leader, unlike {spare}")


def _read(file: IO[bytes]) -> Iterator[bytes]:
    file.seek(0)
    return iter(partial(file.read, CHUNK_BYTES), b"")
