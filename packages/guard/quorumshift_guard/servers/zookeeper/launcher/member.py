"""Runs one task's ZooKeeper: as a non-member, admitted, removed, and perhaps admitted again.

The server starts in two cases only: the task is named as a bootstrap node, or the ensemble lists an
observer at its address, whose id becomes ``myid``. The disk is wiped only when the task's own
server shows a committed list without it.
"""

from __future__ import annotations

import asyncio
import base64
import contextlib
import hashlib
import logging
import os
import re
import shutil
import signal
import sys
from collections.abc import AsyncIterator, Iterable, Mapping, Sequence
from dataclasses import dataclass

from quorumshift.launcher.control import Bootstrap, Conflict, ControlPort
from quorumshift.launcher.task import (
    Certificate,
    LaunchError,
    Task,
    check_ports,
    describe_exit,
    issue_certificate,
    read_task,
    spawn,
    stop_process,
)

ELECTION_PORT = 3888
PLAIN_PORT = 2182
"""The client port beside TLS, because ``reconfig`` needs one. The stacks open it to nobody."""
_PROGRAM = "zkServer.sh"
_VARIABLES = {
    "ZOO_TICK_TIME": ("tickTime", "2000"),
    "ZOO_INIT_LIMIT": ("initLimit", "5"),
    "ZOO_SYNC_LIMIT": ("syncLimit", "2"),
    "ZOO_MAX_CLIENT_CNXNS": ("maxClientCnxns", "60"),
    "ZOO_AUTOPURGE_PURGEINTERVAL": ("autopurge.purgeInterval", "0"),
    "ZOO_AUTOPURGE_SNAPRETAINCOUNT": ("autopurge.snapRetainCount", "3"),
    "ZOO_ADMINSERVER_ENABLED": ("admin.enableServer", "false"),
    "ZOO_4LW_COMMANDS_WHITELIST": ("4lw.commands.whitelist", "srvr"),
}
"""The official image's variables → their keys in ``zoo.cfg``, and defaults."""
_SUPER_DIGEST = "ZOO_SUPER_DIGEST"
"""A variable of its own, so that it can come from a secret."""
_ROOT_PASSWORD = "QUORUMSHIFT_ROOT_PASSWORD"
"""With ``raft.secure``, the password of the super user ``root``, as whom quorumshift logs in."""
_RESERVED = re.compile(
    r"server\..*|data(Log)?Dir|(secureC|c)lientPort.*|dynamicConfigFile|peerType|reconfigEnabled"
    r"|standaloneEnabled|db\.autocreate|forceSnapshotSync|ZOO_MY_ID|ZOO_SERVERS"
)
_POLL_SECONDS = 0.25
_QUERY_SECONDS = 1.0
_STOP_SECONDS = 3.0
_MAX_CONSECUTIVE_FAILURES = 5
"""How often the server may fail in a row while the others serve."""
_STEADY_SECONDS = 60.0
"""After the server has run this long, its failures are counted from zero again."""
log = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True)
class MemberList:
    """A committed member list. ``servers`` maps each ID to the value of its ``server.ID`` line."""

    version: int
    servers: Mapping[str, str]

    def find_id(self, address: str) -> str:
        """Return the ID of the member at this address, or an empty string."""
        ids = (
            server_id for server_id, line in self.servers.items() if line.startswith(f"{address}:")
        )
        return next(ids, "")

    def admits(self, address: str) -> bool:
        """Whether a new server may start at this address. A participant there belongs to an earlier
        task, whose votes and log a new one would not have."""
        return ":observer" in self.servers.get(self.find_id(address), "")


def _read_super_digest(environment: Mapping[str, str]) -> str:
    """Return the super user's name and the hash of its login, or an empty string."""
    if not (password := environment.get(_ROOT_PASSWORD)):
        return environment.get(_SUPER_DIGEST, "")
    if environment.get(_SUPER_DIGEST):
        raise LaunchError(
            f"{_SUPER_DIGEST} can't be used with raft.secure, because ZooKeeper has only one super "
            "user. Remove the variable, and log in with the admin secret"
        )
    digest = hashlib.sha1(f"root:{password}".encode()).digest()  # ZooKeeper's default algorithm
    return f"root:{base64.b64encode(digest).decode()}"


def read_options(arguments: Sequence[str], environment: Mapping[str, str]) -> dict[str, str]:
    """Return the user's part of ``zoo.cfg``. Raises :class:`LaunchError`."""
    options = {key: environment.get(name) or default for name, (key, default) in _VARIABLES.items()}
    if digest := _read_super_digest(environment):
        options["DigestAuthenticationProvider.superDigest"] = digest
    for number, entry in enumerate((*environment.get("ZOO_CFG_EXTRA", "").split(), *arguments), 1):
        key, equals, value = entry.partition("=")
        if not equals:  # don't print the entry, which may be part of a password
            raise LaunchError(
                f"option {number} (counting ZOO_CFG_EXTRA, then the command arguments) is not in "
                "key=value format"
            )
        options[key] = value
    for key in (*options, *(name for name in environment if name.startswith("ZOO_"))):
        if _RESERVED.fullmatch(key):
            raise LaunchError(
                f"{key} is managed by the launcher. Remove it from the container's settings"
            )
    # quorumshift reads the status with srvr, the members with conf, and the digests with hash.
    options["4lw.commands.whitelist"] += ",srvr,conf,hash"
    return options


class Member:
    """Starts the server once it is a member, and keeps it running (implements
    ``control.ControlledMember``). ``options``: the user's part of ``zoo.cfg``."""

    def __init__(self, task: Task, options: Mapping[str, str], tls: Certificate | None) -> None:
        self._task, self._options, self._tls = task, options, tls
        self._context = tls.build_client_context() if tls else None
        self._directory = task.directory / "zookeeper"
        self._newest: MemberList | None = None

    @property
    def has_data(self) -> bool:
        """Whether this task has a member's data, or is getting them."""
        return self._directory.exists()

    @property
    def fresh(self) -> bool:
        """Whether this task has never been a member, nor seen an ensemble."""
        return not self.has_data and self._newest is None

    def bootstrap(self, record: Bootstrap) -> None:
        """Configure this task as one of the first voters. IDs follow the order of the record's
        sorted addresses, so all bootstrap nodes agree on them."""
        log.info("this task is a bootstrap node for cluster %s", record.cluster)
        task = self._task
        peer_ports_and_role = f"{task.peer_port}:{ELECTION_PORT}:participant"
        port = PLAIN_PORT if self._tls else task.raft_port
        lines = (
            f"{address}:{peer_ports_and_role};{address}:{port}" for address in sorted(record.nodes)
        )
        self._write_config(
            MemberList(0, {str(number): line for number, line in enumerate(lines, 1)})
        )
        (self._directory / "initialize").touch()  # it may vote on an empty disk, this once

    async def restart_alone(self, raft_id: str) -> None:
        """Raise ``Conflict``."""
        raise Conflict("the ZooKeeper launcher cannot restart a node as a single-member cluster")

    async def restore(self, snapshot: AsyncIterator[bytes]) -> None:
        """Raise ``Conflict``."""
        raise Conflict("the ZooKeeper launcher cannot restore a snapshot")

    async def live(self) -> None:
        """Wait to become a member, run the server until it's removed, delete its data, and repeat
        until cancelled.

        Raises :class:`LaunchError` if the disk has old data, or if the server can't be kept running
        and its data isn't needed.
        """
        if self.has_data:  # the container was started again, on its disk
            raise LaunchError(
                f"{self._directory} contains data from a previous run, which the launcher cannot "
                "reuse. Start each task with an empty disk"
            )
        while True:
            log.info("waiting to be added to the cluster or selected as a bootstrap node")
            while not self.has_data:
                members = await self._fetch_list_from_peers()
                # Check has_data again, because a bootstrap request may have arrived meanwhile.
                if members and members.admits(self._task.address) and not self.has_data:
                    self._write_config(members)
                else:
                    await asyncio.sleep(_POLL_SECONDS)
            await self._run_until_removed()
            shutil.rmtree(self._directory)
            log.info(
                "this member was removed from the ensemble, and its local data has been deleted"
            )

    async def _run_until_removed(self) -> None:
        """Run the server, restarting it when it exits, until its own member list no longer has it.

        While other servers are serving, raise ``LaunchError`` if this one keeps failing or never
        served. Otherwise, raise only if it has stored no data.
        """
        clock = asyncio.get_running_loop().time
        failures = 0
        address = self._task.address
        myid = (self._directory / "myid").read_text()
        log.info("starting ZooKeeper as server.%s", myid)
        has_served = False
        while True:
            started_at = clock()
            server = await spawn([_PROGRAM, "start-foreground", str(self._directory / "zoo.cfg")])
            try:
                while server.returncode is None:
                    if members := await self._fetch_newest_list([address]):
                        has_served = True
                        if members.find_id(address) != myid:
                            return
                    await asyncio.sleep(_POLL_SECONDS * (4 if has_served else 1))
            finally:
                await stop_process(server, _STOP_SECONDS)
            exit_message = f"ZooKeeper {describe_exit(server.returncode)}"
            failures = 1 if clock() - started_at > _STEADY_SECONDS else failures + 1
            others_serve = await self._fetch_list_from_peers() is not None
            if others_serve and (failures >= _MAX_CONSECUTIVE_FAILURES or not has_served):
                raise LaunchError(f"{exit_message}. See its log above")
            # Without a quorum the task never exits: its disk may hold the last copy.
            if not (others_serve or any(self._directory.glob("version-2/log.*"))):
                raise LaunchError(f"{exit_message} before storing any data. See its log above")
            log.warning("%s. Restarting it with its existing data", exit_message)

    def _write_config(self, members: MemberList) -> None:
        """Write ``myid`` and ``zoo.cfg``. From then on the server keeps that file up to date."""
        task = self._task
        self._directory.mkdir(mode=0o700)
        (self._directory / "myid").write_text(members.find_id(task.address))
        options = {
            "admin.serverAddress": task.address,
            **self._prepare_tls(),
            **self._options,
            "dataDir": self._directory,
            "reconfigEnabled": "true",
            "standaloneEnabled": "false",
            "db.autocreate": "false",  # on an empty disk it takes no part in an election
            # A server that was just an observer may take its log in memory for the whole history
            # (minCommittedLog is -1; seen on 3.8.0). If it leads, it sends a new server only that
            # log, and the new server then serves and votes without the data.
            "forceSnapshotSync": "true",
            **{f"server.{server_id}": line for server_id, line in members.servers.items()},
        }
        lines = (f"{key}={value}\n" for key, value in options.items())
        (self._directory / "zoo.cfg").write_text("".join(lines))

    def _prepare_tls(self) -> dict[str, object]:
        """Write the key store and return the TLS options for ``zoo.cfg``, if TLS is enabled."""
        if self._tls is None:
            return {}
        keystore = self._directory / "keystore.pem"
        keystore.write_text(self._tls.key.read_text() + self._tls.certificate.read_text())
        options: dict[str, object] = {
            "secureClientPort": self._task.raft_port,
            "secureClientPortAddress": self._task.address,
            "serverCnxnFactory": "org.apache.zookeeper.server.NettyServerCnxnFactory",
            "sslQuorum": "true",
            "admin.forceHttps": "true",
        }
        for prefix in ("ssl", "ssl.quorum"):
            options[f"{prefix}.keyStore.location"] = keystore
            options[f"{prefix}.trustStore.location"] = self._tls.authority
        return options

    async def _fetch_list_from_peers(self) -> MemberList | None:
        """Fetch the newest member list from the other tasks and the last known members."""
        member_lines = self._newest.servers.values() if self._newest else ()
        peers = await self._task.peers() | {line.partition(":")[0] for line in member_lines}
        return await self._fetch_newest_list(peers - {self._task.address})

    async def _fetch_newest_list(self, addresses: Iterable[str]) -> MemberList | None:
        """Fetch and remember these servers' newest member list. Return ``None`` if none is
        serving."""
        answers = await asyncio.gather(*map(self._fetch_member_list, addresses))
        newest = max(filter(None, answers), key=lambda members: members.version, default=None)
        self._newest = newest or self._newest
        return newest

    async def _fetch_member_list(self, address: str) -> MemberList | None:
        """Read a server's member list with ``conf``. Return ``None`` if the server isn't
        serving."""
        try:
            async with asyncio.timeout(_QUERY_SECONDS):
                port = self._task.raft_port
                reader, writer = await asyncio.open_connection(address, port, ssl=self._context)
                with contextlib.closing(writer):
                    writer.write(b"conf")
                    response = (await reader.read()).decode(errors="replace")
        except OSError:
            return None
        version = re.search(r"^version=([0-9a-f]+)$", response, re.M)
        servers = dict(re.findall(r"^server\.(\d+)=(\S+)$", response, re.M))
        return MemberList(int(version[1], 16), servers) if version else None


def launch(options: Sequence[str], health_socket: str) -> int:
    """Run until SIGTERM (exit code 0) or an error (1). ``options``: lines for ``zoo.cfg``."""
    logging.basicConfig(stream=sys.stdout, level=logging.INFO, format="launcher: %(message)s")
    try:
        asyncio.run(_run(read_task(), read_options(options, os.environ), health_socket))
    except LaunchError as error:
        log.error("%s", error)
        return 1
    return 0


async def _run(task: Task, options: Mapping[str, str], health_socket: str) -> None:
    """Check the container, then run the member, its control port and its health socket until
    SIGTERM or SIGINT."""
    if not shutil.which(_PROGRAM):
        raise LaunchError(f"{_PROGRAM} is not on the image's PATH")
    if not os.access(task.directory, os.W_OK):
        raise LaunchError(f"cannot write to {task.directory}, where ZooKeeper stores its data")
    ports = {
        "raft.port": task.raft_port,
        "raft.peer_port": task.peer_port,
        "raft.bootstrap_port": task.control_port,
        "elections": ELECTION_PORT,
    }
    check_ports(task.address, ports)
    member = Member(task, options, await issue_certificate(task))
    member_task = asyncio.create_task(member.live())
    for signal_number in (signal.SIGTERM, signal.SIGINT):
        asyncio.get_running_loop().add_signal_handler(signal_number, member_task.cancel)
    ControlPort(task, member).listen()
    # The container's health check only tests that this socket accepts a connection.
    await asyncio.start_unix_server(lambda _, writer: writer.close(), health_socket)
    with contextlib.suppress(asyncio.CancelledError):
        await member_task
