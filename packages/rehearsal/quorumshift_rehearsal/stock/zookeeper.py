"""ZooKeeper: one service under the launcher, or a service for each node with a static list."""

from __future__ import annotations

import asyncio
import contextlib
import logging
import os
import re
import shutil
import socket
import sys
import threading
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import TYPE_CHECKING, Any

from awsstage.cloudmap import hosts as cloud_map
from awsstage.core.preflight import CannotStart
from quorumshift import starter
from quorumshift.domain.version_numbers import parse_version
from quorumshift_guard.servers.zookeeper.config import CLIENT_PORT, ELECTION_PORT, PEER_PORT
from quorumshift_rehearsal.stock.base import (
    OWN_ADDRESS,
    Image,
    ListedMember,
    NodeView,
    StockServer,
    Store,
)

if TYPE_CHECKING:
    from awsstage.core.world import World
    from quorumshift.config import Configuration

_POLL_SECONDS = 0.1
_DEBIAN = "/usr/share/zookeeper/bin"
_JVM = (
    "-Xmx64m -XX:TieredStopAtLevel=1 -XX:+UseSerialGC -XX:-UsePerfData "
    "-Dzookeeper.preAllocSize=1024 -Dsun.net.inetaddr.ttl=1 -Dsun.net.inetaddr.negative.ttl=1"
)
"""Small, because several share this machine; and a name is cached for a second only."""
_ENTRYPOINT = f"""{OWN_ADDRESS}
data = os.environ["ZOO_DATA_DIR"]
os.makedirs(data, exist_ok=True)
with open(data + "/myid", "w") as file:
    file.write(os.environ["ZOO_MY_ID"])
lines = ["dataDir=" + data, "tickTime=2000", "initLimit=5", "syncLimit=2"]
lines += ["admin.enableServer=false"]
lines += ["4lw.commands.whitelist=" + os.environ["ZOO_4LW_COMMANDS_WHITELIST"]]
lines += os.environ["ZOO_SERVERS"].replace("0.0.0.0", address).split()
lines += os.environ["ZOO_CFG_EXTRA"].split()
with open("zoo.cfg", "w") as file:
    file.write("\\n".join(lines))
os.execvp("zkServer.sh", ["zkServer.sh", "start-foreground", os.path.abspath("zoo.cfg")])
"""
"""Does what the official image's entrypoint does with these variables."""
_SERVES = f'exec 3<>"/dev/tcp/${{0#//}}/{CLIENT_PORT}" && echo srvr >&3 && grep -q ^Mode: <&3'


class ZooKeeper(StockServer):
    name = "zookeeper"
    install = "apt install zookeeper"
    ports = (CLIENT_PORT, PEER_PORT, ELECTION_PORT)
    ready_command = ("/bin/bash", "-c", _SERVES, "//localhost")

    def __init__(self) -> None:
        self._leader = ""
        self._ids: dict[str, str] = {}

    def version(self) -> str:
        """See ``StockServer``."""
        script = self._script()
        variables = {"PATH": os.environ["PATH"], "JMXDISABLE": "true", **self._java()}
        said = self.output(script, "version", **variables)
        if found := re.search(r"version (\d+\.\d+\.\d+)", said):
            return found[1]
        raise CannotStart(f"`{script} version` did not print a version: {said.strip()[-200:]}")

    def overrides(self, plain: Configuration, *, per_node: bool) -> dict[str, Any]:
        """See ``StockServer``. Snapshots need ZooKeeper 3.9, and the launcher's AdminServer, which
        can't start with the class path of Debian's package."""
        has_admin_server = not per_node and not self._script().is_relative_to(_DEBIAN)
        has_snapshots = has_admin_server and parse_version(self.version()) >= (3, 9)
        return {} if has_snapshots else {"raft.snapshot_days": 0}

    def image(self, world: World, version: str, *, per_node: bool) -> Image:
        """See ``StockServer``."""
        programs = world.directory / f"{self.name}-bin"
        variables = {
            "PATH": os.pathsep.join(
                (str(programs), str(self._script().parent), *os.get_exec_path())
            ),
            "JVMFLAGS": f"{_JVM} -Djdk.net.hosts.file={world.directory / cloud_map.HOSTS_FILE}",
            "JMXDISABLE": "true",
            "ZOO_LOG_DIR": "logs",
            **self._java(),
        }
        if per_node:
            return Image([sys.executable, "-c", _ENTRYPOINT], variables)
        launcher = programs / "quorumshift-launcher"
        if not programs.exists():
            programs.mkdir()
            launcher.write_bytes(starter.build_launcher(self.name))
            launcher.chmod(0o755)
            (programs / "python3").symlink_to(Path(sys.executable).resolve())
        return Image([str(launcher), self.name], variables)

    def node(self, name: str, hosts: Mapping[str, str], volume: str) -> dict[str, str]:
        """See ``StockServer``. As is usual, a node lists itself as 0.0.0.0."""
        ids = {one: number for number, one in enumerate(hosts, 1)}
        ports = f"{PEER_PORT}:{ELECTION_PORT}"
        at = {**hosts, name: "0.0.0.0"}
        return {
            "ZOO_MY_ID": str(ids[name]),
            "ZOO_SERVERS": " ".join(
                f"server.{ids[one]}={at[one]}:{ports};{at[one]}:{CLIENT_PORT}" for one in hosts
            ),
            "ZOO_DATA_DIR": f"{volume}/{name}",
            "ZOO_4LW_COMMANDS_WHITELIST": "srvr,conf",  # for the rehearsal's observer
            "ZOO_CFG_EXTRA": "fastleader.maxNotificationInterval=1000",
        }

    def look(self, folder: Path, address: str, seconds: float) -> NodeView:
        """See ``StockServer``. A server without a leader says nothing else, not even its id."""
        said = _word(address, "conf", seconds)
        if not (own := re.search(r"^serverId=(\d+)$", said, re.M)):
            if address not in self._ids:
                raise ConnectionError(f"{address} has not joined yet")
            return NodeView(self._ids[address], 0, None, ())
        self._ids[address] = own[1]
        members = [
            ListedMember(raft_id, host, role == "participant")
            for raft_id, host, role in re.findall(
                r"^server\.(\d+)=([^:]+):\d+:\d+:(\w+)", said, re.M
            )
        ]
        return NodeView(own[1], 0, self._leader_of(folder, members, seconds), members)

    def _leader_of(self, folder: Path, members: list[ListedMember], seconds: float) -> str | None:
        """A follower does not name its leader, so the members are asked."""
        for member in sorted(members, key=lambda one: one.raft_id != self._leader):
            named = member.address
            is_ip = named.replace(".", "").isdecimal()
            for address in (
                [named] if is_ip else cloud_map.read_hosts(folder / cloud_map.HOSTS_FILE, [named])
            ):
                with contextlib.suppress(OSError):
                    if "Mode: leader" in _word(address, "srvr", seconds):
                        self._leader = member.raft_id
                        return member.raft_id
        return None

    async def connect(self, folder: Path, addresses: Callable[[], list[str]]) -> Znodes:
        """See ``StockServer``."""
        return await asyncio.to_thread(Znodes, addresses)

    def _script(self) -> Path:
        debian = shutil.which("java") and shutil.which("zkServer.sh", path=_DEBIAN)
        found = shutil.which("zkServer.sh") or debian
        return Path(found).resolve() if found else self.program("zkServer.sh")

    def _java(self) -> dict[str, str]:
        return {"JAVA_HOME": home} if (home := os.environ.get("JAVA_HOME")) else {}


def _word(address: str, word: str, seconds: float) -> str:
    with socket.create_connection((address, CLIENT_PORT), seconds) as connection:
        connection.sendall(word.encode())
        with connection.makefile(encoding="utf-8") as answer:
            return answer.read()


class Znodes(Store):
    """A znode for each key, through kazoo."""

    def __init__(self, addresses: Callable[[], list[str]]) -> None:
        from kazoo.client import KazooClient

        logging.getLogger("kazoo").setLevel(logging.CRITICAL)
        self._addresses = addresses
        retry = {"max_tries": -1, "delay": 0.05, "max_delay": 0.2}
        self._client = KazooClient(self._hosts(), connection_retry=retry)
        self._client.start()
        self._closed = threading.Event()
        threading.Thread(target=self._follow_names, daemon=True).start()

    async def put(self, key: str, value: str) -> None:
        """See ``Store``. The load writes each key once."""
        await self._call(self._client.create_async, _path(key), value.encode())

    async def get(self, key: str) -> str | None:
        """See ``Store``."""
        from kazoo.exceptions import NoNodeError

        await self._call(self._client.sync_async, _path(key))
        try:
            return (await self._call(self._client.get_async, _path(key)))[0].decode()
        except NoNodeError:
            return None

    async def close(self) -> None:
        """See ``Store``."""
        self._closed.set()
        await asyncio.to_thread(self._client.stop)
        self._client.close()

    def _hosts(self) -> list[str]:
        return [f"{address}:{CLIENT_PORT}" for address in self._addresses()]

    def _follow_names(self) -> None:
        """As if kazoo looked the names up at its next connection. It needs a thread: kazoo blocks
        its caller once some hundred requests wait for a connection."""
        while not self._closed.wait(_POLL_SECONDS):
            if hosts := self._hosts():
                self._client.set_hosts(hosts)

    async def _call(self, method: Callable[..., Any], *arguments: object) -> Any:
        while not self._client.connected:  # kazoo has no event for asyncio
            await asyncio.sleep(_POLL_SECONDS)
        loop, done = asyncio.get_running_loop(), asyncio.Event()
        result = method(*arguments)
        result.rawlink(lambda _: loop.call_soon_threadsafe(done.set))
        await done.wait()
        return result.get()


def _path(key: str) -> str:
    return f"/{key.replace('/', '%2F')}"


SERVER = ZooKeeper()
