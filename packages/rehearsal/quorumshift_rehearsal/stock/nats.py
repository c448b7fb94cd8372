"""NATS JetStream, started by the starter's own script. Half of the keys go to a stream with three
replicas, and half to a stream with one."""

from __future__ import annotations

import asyncio
import contextlib
import http.client
import json
import os
import re
import shutil
import zlib
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Any

from awsstage.core.preflight import CannotStart
from quorumshift_rehearsal.stock.base import Image, ListedMember, NodeView, StockServer, Store

if TYPE_CHECKING:
    from nats.aio.client import Client

    from awsstage.core.world import World
    from quorumshift.config import Configuration

USER = {"username": "root", "password": "only-for-a-rehearsal"}
STREAMS = {"three": 3, "one": 1}
"""Name → replicas."""
_SECRET, _SCRIPT, _CONFIG = "rehearsal/system_user", "start-server", "nats.conf"
_CLIENT_PORT, _ROUTE_PORT, _MONITOR_PORT = 4222, 6222, 8222
_ADDRESS_IN_NAME = re.compile(r"nats-([\d-]+)-t\d+")


class Nats(StockServer):
    name = "nats"
    install = "apt-get install nats-server"
    ports = (_CLIENT_PORT, _ROUTE_PORT, _MONITOR_PORT)
    joins_itself = True
    # Its timeout is 4 to 9 s. Two empty servers can elect each other meanwhile (server/raft.go).
    election_seconds = 10.0

    def version(self) -> str:
        return self.output(self.program("nats-server"), "--version").split()[-1].removeprefix("v")

    def overrides(self, plain: Configuration, *, per_node: bool) -> dict[str, Any]:
        secret = _SECRET if per_node else ""
        logins = {"raft.secure": not per_node, "raft.secret": secret}
        return {**logins, "adopt.secrets": {}, "service.secrets": {}}

    def prepare(self, world: World, configuration: Configuration) -> None:
        world.client("secretsmanager").create_secret(Name=_SECRET, SecretString=json.dumps(USER))

    def image(self, world: World, version: str, *, per_node: bool) -> Image:
        from quorumshift import starter

        folder = world.directory / f"image-{version}"
        if not folder.exists():
            if not (wget := shutil.which("wget")):
                raise CannotStart(f"wget is not on the PATH, and {_SCRIPT} needs it; install it")
            # The first image may have an older binary, so that a test can upgrade it.
            older = os.environ.get("QUORUMSHIFT_TEST_OLD_SERVER") if version == "1" else None
            folder.mkdir()
            (folder / "nats-server").symlink_to(older or self.program("nats-server"))
            (folder / "wget").symlink_to(wget)
            for name in (_SCRIPT, _CONFIG):
                (folder / name).write_bytes(starter.build_files(self.name, "sample")[name])
            (folder / _SCRIPT).chmod(0o755)
        path = os.pathsep.join((str(folder), os.defpath))
        return Image((str(folder / _SCRIPT),), {"PATH": path, "NATS_CONFIG": str(folder / _CONFIG)})

    def node(self, name: str, hosts: Mapping[str, str], volume: str) -> dict[str, str]:
        return {
            "SERVER_NAME": hosts[name],
            "DATA_DIR": f"{volume}/{name}",
            "QUORUMSHIFT_ROOT_PASSWORD": USER["password"],
            "QUORUMSHIFT_CLIENT_USER": "app",
            "QUORUMSHIFT_CLIENT_PASSWORD": USER["password"],
            "QUORUMSHIFT_PEERS": " ".join(hosts.values()),
        }

    def set_up(self, world: World, configuration: Configuration, addresses: Sequence[str]) -> bool:
        from nats.errors import Error

        async def create() -> None:
            connection = await _connect(addresses[0])
            try:
                streams = connection.jetstream(timeout=2)
                for name, replicas in STREAMS.items():
                    subjects = [f"{name}.*"]
                    await streams.add_stream(name=name, subjects=subjects, num_replicas=replicas)
                    await streams.add_consumer(name, durable_name="worker")
            finally:
                await connection.close()

        with contextlib.suppress(Error):
            asyncio.run(create())
            return True
        return False

    def look(self, folder: Path, address: str, seconds: float) -> NodeView:
        name = monitor(address, "/varz", seconds)["server_name"]
        meta = monitor(address, "/jsz", seconds).get("meta_cluster")
        if not meta:
            raise OSError("JetStream is not running")
        leader = meta.get("leader") or None
        names = [name, *(one["name"] for one in meta.get("replicas") or ())]
        members = [ListedMember(one, _host(one)) for one in names] if leader == name else []
        return NodeView(name, 0, leader, members)

    async def connect(self, folder: Path, addresses: Callable[[], list[str]]) -> Store:
        return _Streams(addresses)


def monitor(address: str, path: str, seconds: float) -> dict[str, Any]:
    """Read a page of a server's monitoring port. Raises ``OSError``."""
    connection = http.client.HTTPConnection(address, _MONITOR_PORT, timeout=seconds)
    try:
        connection.request("GET", path)
        return json.load(connection.getresponse())
    except (http.client.HTTPException, ValueError) as error:
        raise OSError(f"no status: {error!r}") from None
    finally:
        connection.close()


def _host(name: str) -> str:
    found = _ADDRESS_IN_NAME.fullmatch(name)
    return found[1].replace("-", ".") if found else name


async def _connect(address: str) -> Client:
    import nats

    async def ignore(_: Exception) -> None:
        """The failed request reports it."""

    return await nats.connect(
        f"nats://{address}:{_CLIENT_PORT}",
        error_cb=ignore,
        allow_reconnect=False,
        max_reconnect_attempts=1,
        reconnect_time_wait=0,
    )


class _Streams(Store):
    """Keeps one connection. When it closes, the next goes to another address of Cloud Map."""

    def __init__(self, addresses: Callable[[], list[str]]) -> None:
        self._addresses, self._address, self._lock = addresses, "", asyncio.Lock()
        self._connection: Client | None = None

    async def _connected(self) -> Client:
        from nats.errors import NoServersError

        async with self._lock:
            if self._connection and self._connection.is_connected:
                return self._connection
            for address in self._addresses():
                with contextlib.suppress(OSError, NoServersError):
                    self._connection, self._address = await _connect(address), address
                    return self._connection
            raise NoServersError

    async def put(self, key: str, value: str) -> str:
        streams = (await self._connected()).jetstream()
        await streams.publish(_subject(key), value.encode())
        return self._address

    async def get(self, key: str) -> str | None:
        from nats.js.errors import NotFoundError

        streams, subject = (await self._connected()).jetstream(), _subject(key)
        try:  # the stream's leader answers
            found = await streams.get_last_msg(subject.partition(".")[0], subject)
        except NotFoundError as error:
            if "no message" not in str(error.description):  # the stream itself is away
                raise
            return None
        return (found.data or b"").decode()

    async def close(self) -> None:
        if self._connection:
            await self._connection.close()


def _subject(key: str) -> str:
    stream = list(STREAMS)[zlib.crc32(key.encode()) % len(STREAMS)]
    return f"{stream}.{key.encode().hex()}"


SERVER = Nats()
