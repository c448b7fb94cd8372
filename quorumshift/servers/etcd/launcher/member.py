"""Runs one task's etcd: as a non-member, admitted, removed, and perhaps admitted again.

etcd starts on an empty disk in two cases only: the task is named as a bootstrap node, or the leader
lists a new learner at its address. The disk is wiped only when a quorum confirms the removal, or
when etcd can't start from a snapshot.

The launcher handles these stages:

- Bootstrap: It starts a new cluster only if quorumshift selects this task as an initial member. If
  the whole cluster is lost, it waits for you to run ``recover``.
- Join: It finds the leader through Cloud Map, and starts etcd once the task has been added as a
  learner. It never reuses the member ID of an earlier task at the same address.
- Serve: It forwards requests on ``service.port``, whether or not the local member votes.
- Crash: It restarts etcd with its existing data. After five failures in a row, the task exits, but
  only if the other members have a quorum.
- Removal: Once a quorum confirms that the member was removed, it deletes the data and waits to be
  added again, in case the deployment rolls back.
- Shutdown: After SIGTERM, it keeps etcd running until the member is no longer a voter or the stop
  timeout is about to expire.

If you write your own supervisor, it has to handle all the stages above. Watch out for two things:

- Start etcd only after the member has been added, with ``--initial-cluster-state=existing`` and the
  exact member list in ``--initial-cluster``. If etcd starts too early, it exits with ``member count
  is unequal``.
- Don't use etcd's plain ``/health`` as the health check. It fails when the quorum is lost, so ECS
  would stop the surviving members. Use ``/livez`` if your version has it, or
  ``/health?serializable=true&exclude=NOSPACE`` on 3.5.3 or later.
"""

from __future__ import annotations

import asyncio
import contextlib
import functools
import logging
import os
import shutil
from collections.abc import AsyncIterator, Collection, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path

from quorumshift.launcher.control import Bootstrap, Conflict
from quorumshift.launcher.task import (
    Certificate,
    LaunchError,
    Task,
    describe_exit,
    run_tool,
    spawn,
    stop_process,
)
from quorumshift.servers.etcd.launcher.client import (
    WATCHFUL_SECONDS,
    Gateway,
    Member,
    NoAnswer,
    View,
)
from quorumshift.servers.etcd.launcher.cut_offs import CutOffs
from quorumshift.servers.etcd.launcher.revisions import build_revision_flags
from quorumshift.servers.etcd.launcher.security import Secrets
from quorumshift.servers.etcd.launcher.settings import find_setting

_STOP_SECONDS = 1.0
"""The time allowed for etcd to transfer its leadership on shutdown, which takes a tenth of this."""
_LOG_START_BYTES = 65536
"""How much of the log to compare. A restored log is far shorter, so any new entry lands in this."""
log = logging.getLogger(__name__)
_QUERY_TIMEOUT_SECONDS = 2.0
_MAX_CONSECUTIVE_FAILURES = 5
_STEADY_SECONDS = 60.0
"""After etcd has run this long, its failures are counted from zero again."""


@dataclass(frozen=True, slots=True)
class InitialCluster:
    """The cluster that etcd creates or joins when it starts without data."""

    members: Mapping[str, str]
    """Address → name of every member."""
    token: str = ""
    """The token of a new cluster. Empty when joining an existing cluster."""
    raft_id: str = ""
    """This member's id, if it joins."""


def member_name(address: str, node: str) -> str:
    """Return the etcd member name for the task with this address and node ID."""
    return f"{address.replace('.', '-')}-{node}"


class Etcd:
    """The etcd process. ``options`` are the user's extra flags, and ``program`` is the command."""

    def __init__(
        self,
        task: Task,
        options: Sequence[str] = (),
        certificate: Certificate | None = None,
        program: Sequence[str] = ("etcd",),
        secrets: Secrets | None = None,
    ) -> None:
        self.name = member_name(task.address, task.node)
        self._task = task
        self._user_options = options
        self._certificate = certificate
        self._program = program
        self._secrets = secrets
        self._directory = task.directory / "etcd"
        self._process: asyncio.subprocess.Process | None = None
        self._restored_log = b""

    @property
    def is_running(self) -> bool:
        """Whether etcd was started and has not exited."""
        return self._process is not None and self._process.returncode is None

    @property
    def has_data(self) -> bool:
        """Whether etcd has written a log, so that it may have voted or acknowledged a write."""
        return (self._directory / "member" / "wal").exists()

    @property
    def requires_client_certificates(self) -> bool:
        """Whether ``--client-cert-auth`` is on, as it is with ``raft.client_certificates``."""
        return find_setting("client-cert-auth", self._user_options).lower() in ("1", "t", "true")

    @property
    def has_only_snapshot(self) -> bool:
        """Whether etcd has added nothing to the log that a restore wrote. It logs its own election
        before it accepts a write, so it has then never served."""
        return bool(self._restored_log) and self._read_log_start() == self._restored_log

    def _read_log_start(self) -> bytes:
        """Return the start of the newest log file, without the zeros that etcd preallocates."""
        try:
            with max((self._directory / "member" / "wal").glob("*.wal")).open("rb") as log_file:
                return log_file.read(_LOG_START_BYTES).rstrip(b"\0")
        except (OSError, ValueError):  # ValueError: there is no log file
            return b""

    async def run(self, start: InitialCluster, port: int = 0, *, alone: bool = False) -> int:
        """Run etcd until it exits, and return its exit code, which is negative for a signal.

        etcd ignores ``start`` if it already has data. With ``alone``, it drops every other member.
        ``port`` replaces the port on which it listens for clients.
        """
        self._directory.mkdir(mode=0o700, exist_ok=True)
        options = self._build_identity_options(start) | self._build_server_options(start)
        if port:
            options["listen-client-urls"] = self._build_url(self._task.address, port)
        flags = _format_flags(options)
        forced = ["--force-new-cluster"] if alone else []
        self._process = await spawn([*self._program, *flags, *forced, *self._user_options])
        return await self._process.wait()

    async def restore(
        self, snapshot: Path, start: InitialCluster, revision_flags: Sequence[str]
    ) -> None:
        """Write the data directory from a snapshot. Raises :class:`LaunchError`."""
        self.wipe()
        flags = [*_format_flags(self._build_identity_options(start)), *revision_flags]
        try:
            await run_tool("etcdutl", "snapshot", "restore", str(snapshot), *flags)
        except LaunchError:
            self.wipe()
            raise
        self._restored_log = self._read_log_start()

    async def apply_cut_offs(self, start: InitialCluster, cut_offs: CutOffs) -> None:
        """Change the restored users. No client has been served, so the data is still only that of
        the snapshot."""
        await cut_offs.apply(functools.partial(self.run, start))
        await self.stop()
        self._restored_log = self._read_log_start()

    def wipe(self) -> None:
        """Delete the data."""
        shutil.rmtree(self._directory, ignore_errors=True)
        self._restored_log = b""

    async def wait_for_exit(self) -> None:
        if self._process is not None:
            await self._process.wait()

    async def stop(self, seconds: float = _STOP_SECONDS) -> None:
        """Stop etcd, with SIGKILL after ``seconds``."""
        if self._process is not None:
            await stop_process(self._process, seconds)

    def _build_url(self, address: str, port: int) -> str:
        return f"{'https' if self._certificate else 'http'}://{address}:{port}"

    def _build_identity_options(self, start: InitialCluster) -> dict[str, object]:
        """Build the options that identify the member and its cluster, for both etcd and etcdutl."""
        task = self._task
        peers = (
            f"{name}={self._build_url(address, task.peer_port)}"
            for address, name in start.members.items()
        )
        return {
            "name": self.name,
            "data-dir": self._directory,
            "initial-advertise-peer-urls": self._build_url(task.address, task.peer_port),
            "initial-cluster": ",".join(peers),
            **({"initial-cluster-token": start.token} if start.token else {}),
        }

    def _build_server_options(self, start: InitialCluster) -> dict[str, object]:
        """Build the options that only the server takes: the cluster state, listeners, TLS and
        tokens."""
        task = self._task
        flags: dict[str, object] = {
            "initial-cluster-state": "new" if start.token else "existing",
            "listen-peer-urls": self._build_url(task.address, task.peer_port),
            "listen-client-urls": self._build_url(task.address, task.raft_port),
            "advertise-client-urls": self._build_url(task.address, task.raft_port),
        }
        if tls := self._certificate:
            for prefix in ("", "peer-"):
                flags |= {f"{prefix}cert-file": tls.certificate, f"{prefix}key-file": tls.key}
            # A trusted CA makes etcd require certificates, so for clients it's set only on request.
            flags["peer-trusted-ca-file"] = tls.authority
            if self.requires_client_certificates:
                flags["trusted-ca-file"] = tls.authority
            if secrets := self._secrets:
                key_file = tls.key.with_name("token.key")
                key_file.write_text(secrets.token_key)
                lifetime = f"ttl={secrets.login_seconds}s"
                flags["auth-token"] = f"jwt,priv-key={key_file},sign-method=HS256,{lifetime}"
                # The passwords are long and random, and a client may log in for each new stream.
                flags["bcrypt-cost"] = 4
        return flags


def _format_flags(options: Mapping[str, object]) -> list[str]:
    return [f"--{name}={value}" for name, value in options.items()]


def find_admission(
    address: str, name: str, members: Sequence[Member], removed: Collection[str] = ()
) -> InitialCluster | None:
    """Return the cluster to join as ``name`` if ``members`` has a new learner at ``address``.

    A voter at this address, or a learner that has started (and so has a name), belongs to an
    earlier task. Starting that member on an empty disk would lose its votes and log. ``removed``
    lists this task's former member IDs, which aren't reused either.
    """
    own_entry = next((member for member in members if member.address == address), None)
    if own_entry is None or not own_entry.learner or own_entry.name or own_entry.raft_id in removed:
        return None
    names = {member.address: member.name or member.raft_id for member in members}
    return InitialCluster(names | {address: name}, raft_id=own_entry.raft_id)


class Membership:
    """Starts etcd once it's a member, and keeps it running (implements ``ControlledMember``).

    The ``taken_out`` event is set when this task's member has been removed from the cluster.
    """

    def __init__(self, task: Task, etcd: Etcd, gateway: Gateway, view: View) -> None:
        self.etcd = etcd
        self.taken_out = asyncio.Event()
        self._task = task
        self._gateway = gateway
        self._view = view
        self._start: InitialCluster | None = None
        self._removed: set[str] = set()
        self._alone = False
        self._restoring = False
        self.used_revision = 0
        """A revision that the service has reached, which a restore must stay above."""
        self.cut_offs: CutOffs | None = None

    @property
    def has_data(self) -> bool:
        """Whether this task has a member's data, or is receiving it."""
        return self._restoring or self._start is not None or self.etcd.has_data

    @property
    def fresh(self) -> bool:
        """Whether this task has never been a member, nor seen a cluster."""
        return not (self.has_data or self._view.has_seen_a_cluster)

    async def supervise(self) -> None:
        """Wait to become a member, run etcd until the member is removed, and repeat until
        cancelled.

        Raises :class:`LaunchError` if the disk has data from an earlier run, or if etcd can't be
        kept running and its data isn't needed.
        """
        if self.etcd.has_data:  # the container was started again, on its disk
            raise LaunchError(
                f"{self._task.directory / 'etcd'} contains data from a previous run, which the "
                "launcher cannot reuse. Start each task with an empty disk"
            )
        failures = 0
        while True:
            start = await self._wait_for_start()
            exit_code = await self._run_until_removed(start)
            self._start = None
            failures = 0 if exit_code is None else failures + 1
            # Only a join is retried: etcd exits if the peer that it asks has a stale member list.
            # Only a new cluster has a token.
            if exit_code is not None and (start.token or failures == _MAX_CONSECUTIVE_FAILURES):
                raise LaunchError(
                    f"etcd {describe_exit(exit_code)} during startup. See its log above"
                )
            await asyncio.sleep(WATCHFUL_SECONDS * failures)

    async def _wait_for_start(self) -> InitialCluster:
        """Wait until this task is admitted as a learner, or a bootstrap or restore sets ``_start``.
        Meanwhile, ``watchful`` makes the view refresh the member list more often."""
        log.info("waiting to be added to the cluster or selected as a bootstrap node")
        self._view.watchful = True
        while self._start is None:
            members = () if self._restoring else self._view.members
            self._start = find_admission(self._task.address, self.etcd.name, members, self._removed)
            if self._start is None:
                await asyncio.sleep(WATCHFUL_SECONDS / 4)
        self._view.watchful = False
        return self._start

    async def _run_until_removed(self, start: InitialCluster) -> int | None:
        """Run etcd, and restart it after each crash.

        Once a quorum confirms the member's removal, or etcd fails to start from a snapshot, wipe
        the data and return ``None``. If etcd exits before writing any data, return its exit code.
        """
        clock = asyncio.get_running_loop().time
        log.info("starting etcd with members %s", ", ".join(start.members))
        failures = 0
        while True:
            started_at = clock()
            alone = self._alone
            self._alone = False
            exit_code = await self.etcd.run(start, alone=alone)
            if self._alone:  # restart_alone() stopped etcd
                continue
            if not self.etcd.has_data:
                return exit_code
            if self.etcd.has_only_snapshot:  # keeping it would block the restore of another one
                self.etcd.wipe()
                log.error(
                    "etcd %s before it started from the snapshot, so the restored data has been "
                    "deleted. See its log above",
                    describe_exit(exit_code),
                )
                return None
            members = await self.fetch_confirmed_members()
            if members is not None and not self._is_listed(start, members):
                self._removed.add(start.raft_id)
                self.etcd.wipe()
                self.taken_out.set()
                log.info(
                    "this member was removed from the cluster, and its local data has been deleted"
                )
                return None
            failures = 1 if clock() - started_at > _STEADY_SECONDS else failures + 1
            if members is not None and failures >= _MAX_CONSECUTIVE_FAILURES:
                raise LaunchError(
                    f"etcd {describe_exit(exit_code)} ({failures} failures in a row). "
                    "See its log above. "
                    "Stopping this task, because the other members have a quorum"
                )
            # Without a quorum the task never exits: its disk may hold the last copy.
            log.warning("etcd %s. Restarting it with its existing data", describe_exit(exit_code))

    def _is_listed(self, start: InitialCluster, members: Sequence[Member]) -> bool:
        """Whether ``members`` includes this task's member, by name or by ID."""
        return any(
            member.name == self.etcd.name or member.raft_id == start.raft_id for member in members
        )

    async def fetch_confirmed_members(self) -> tuple[Member, ...] | None:
        """Fetch a quorum-confirmed member list from the leader, or return ``None`` on timeout."""
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(_QUERY_TIMEOUT_SECONDS):
                while True:
                    if leader := await self._view.find_leader(seconds=None):
                        try:
                            response = await self._gateway.members(
                                leader.address, _QUERY_TIMEOUT_SECONDS, confirmed=True
                            )
                            return response.members
                        except NoAnswer:
                            self._view.doubt(leader)  # look up the leader again first
        return None

    def bootstrap(self, record: Bootstrap) -> None:
        """Start as one of the first voters, which all derive the same member IDs from
        ``record``."""
        log.info("this task is a bootstrap node for cluster %s", record.cluster)
        names = {address: member_name(address, node) for address, node in record.nodes.items()}
        self._start = InitialCluster(names, record.cluster)

    async def restart_alone(self, raft_id: str) -> None:
        """Restart member ``raft_id`` as a single-member cluster. Raises ``Conflict`` if this task
        doesn't run that member, or if the cluster still has a quorum."""
        if await self.fetch_confirmed_members() is not None:
            raise Conflict(
                "cannot restart as a single-member cluster, because the cluster still has a quorum"
            )
        try:
            own_id = (
                await self._gateway.members(self._task.address, _QUERY_TIMEOUT_SECONDS)
            ).told_by
        except NoAnswer as error:
            raise Conflict(f"etcd in this task did not respond: {error}") from None
        if own_id != raft_id:
            raise Conflict(f"this task runs member {own_id}, not {raft_id}")
        log.warning("restarting etcd as a single-member cluster at the operator's request")
        self._alone = True
        await self.etcd.stop()

    async def restore(self, snapshot: AsyncIterator[bytes]) -> None:
        """Start a single-member cluster from a snapshot. Raises ``Conflict`` if this task has data,
        the cluster still has a quorum, or the snapshot can't be restored."""
        if self.has_data:
            raise Conflict("this task already has cluster data")
        task = self._task
        self._restoring = True
        # etcd derives the cluster and member IDs from the token, and this task may restore again.
        start = InitialCluster({task.address: self.etcd.name}, f"restored-{os.urandom(8).hex()}")
        file = task.directory / "snapshot.db"
        try:
            with file.open("wb") as stream:
                async for chunk in snapshot:
                    stream.write(chunk)
            # Each of these takes seconds, during which no cluster accepts writes.
            members, revision_flags = await asyncio.gather(
                self.fetch_confirmed_members(), build_revision_flags(file, self.used_revision)
            )
            if members is not None:
                raise Conflict("cannot restore a snapshot, because the cluster still has a quorum")
            await self.etcd.restore(file, start, revision_flags)
            if self.cut_offs:
                await self.etcd.apply_cut_offs(start, self.cut_offs)
            self._start = start
        except (LaunchError, OSError) as error:
            raise Conflict(f"the snapshot cannot be restored: {error}") from None
        finally:
            file.unlink(missing_ok=True)
            self._restoring = False
        log.warning("starting etcd from a snapshot at the operator's request")
