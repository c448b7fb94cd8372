"""Consul or Nomad, started by the starter's own script. Only servers run, never a client agent."""

from __future__ import annotations

import http.client
import json
import os
import re
import shutil
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import TYPE_CHECKING, Any

from awsstage.core.preflight import CannotStart
from quorumshift_rehearsal.stock.base import (
    Image,
    ListedMember,
    NodeView,
    StockServer,
    Store,
    request_json,
)

if TYPE_CHECKING:
    from aiohttp import ClientResponse

    from awsstage.core.world import World
    from quorumshift.config import Configuration

_SCRIPT = "start-server"
_LISTED = re.compile(r"Suffrage:(\w+) ID:(\S+) Address:(\S+?):\d+}")
_CONNECTIONS = 60
"""To one server. It takes only 100 from one address, and here all callers have the same."""


class AutopilotServer(StockServer):
    """``ports`` begins with that of the HTTP API."""

    joins_itself = True
    path: str
    """Of a stored value; ``{}`` is its key."""
    read_query = ""

    def version(self) -> str:
        said = self.output(self.program(self.name), "version", CHECKPOINT_DISABLE="1")
        return said.split()[1].removeprefix("v")

    def image(self, world: World, version: str, *, per_node: bool) -> Image:
        from quorumshift import starter

        folder = world.directory / f"image-{version}"
        if not folder.exists():
            folder.mkdir()
            (folder / self.name).symlink_to(self.program_of(self.name, version))
            (folder / "wget").symlink_to(self._wget())
            (folder / _SCRIPT).write_bytes(starter.build_files(self.name, "sample")[_SCRIPT])
            (folder / _SCRIPT).chmod(0o755)
        path = os.pathsep.join((str(folder), os.defpath))
        return Image((str(folder / _SCRIPT),), {"PATH": path, "CHECKPOINT_DISABLE": "1"})

    def _wget(self) -> Path:
        if found := shutil.which("wget"):
            return Path(found)
        raise CannotStart(f"wget is not on the PATH, and {_SCRIPT} needs it; install it")

    def overrides(self, plain: Configuration, *, per_node: bool) -> dict[str, Any]:
        """After a crash, the gossip pool refuses the server's name for up to two real minutes."""
        return {"deployment.node_minutes": plain.deployment.node_minutes} if per_node else {}

    def node(self, name: str, hosts: Mapping[str, str], volume: str) -> dict[str, str]:
        return {
            "SERVER_NAME": name,
            "DATA_DIR": f"{volume}/{name}",
            "BOOTSTRAP_EXPECT": str(len(hosts)),
            "QUORUMSHIFT_PEERS": " ".join(hosts.values()),
        }

    def look(self, folder: Path, address: str, seconds: float) -> NodeView:
        answer = request_json(address, self.ports[0], "/v1/agent/self", seconds=seconds)
        said = {key.lower(): one for key, one in answer.items()}
        raft, leads_at = said["stats"]["raft"], said["stats"][self.name]["leader_addr"]
        members = [
            ListedMember(raft_id, host, suffrage == "Voter")
            for suffrage, raft_id, host in _LISTED.findall(raft["latest_configuration"])
        ]
        if not members:
            raise OSError("the node has not joined the cluster")
        leaders = (one.raft_id for one in members if leads_at.startswith(f"{one.address}:"))
        return NodeView(
            said["member"]["Tags"]["id"], int(raft["term"]), next(leaders, None), members
        )

    async def connect(self, folder: Path, addresses: Callable[[], list[str]]) -> Store:
        return _HttpStore(self, addresses)


class _HttpStore(Store):
    """Sends each request to one server's HTTP API, as HashiCorp's own client does. A value is
    stored in the form of a Nomad variable."""

    def __init__(self, server: AutopilotServer, addresses: Callable[[], list[str]]) -> None:
        import aiohttp

        self._server, self._addresses = server, addresses
        connector = aiohttp.TCPConnector(limit=0, limit_per_host=_CONNECTIONS)
        self._session = aiohttp.ClientSession(connector=connector)

    def _url(self, address: str, key: str) -> str:
        server = self._server
        return f"http://{address}:{server.ports[0]}/v1/{server.path.format(key.encode().hex())}"

    async def put(self, key: str, value: str) -> str:
        address, body = self._addresses()[0], {"Items": {"value": value}}
        async with self._session.put(self._url(address, key), json=body) as response:
            await _answer(response)
        return address

    async def get(self, key: str) -> str | None:
        url = self._url(self._addresses()[0], key) + self._server.read_query
        async with self._session.get(url) as response:
            if response.status == http.client.NOT_FOUND:
                return None
            return json.loads(await _answer(response))["Items"]["value"]

    async def close(self) -> None:
        await self._session.close()


async def _answer(response: ClientResponse) -> str:
    text = await response.text()
    if response.status != http.client.OK:
        raise OSError(f"HTTP {response.status}: {text[:80]}")
    return text
