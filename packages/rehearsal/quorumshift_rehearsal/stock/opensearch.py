"""OpenSearch without its security plugin, a service for each node. A key is a document."""

from __future__ import annotations

import asyncio
import json
import logging
import os
import re
import sys
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Any

from awsstage.cloudmap import hosts as cloud_map
from quorumshift_rehearsal.stock.base import (
    OWN_ADDRESS,
    Image,
    ListedMember,
    NodeView,
    StockServer,
    Store,
    ask_json,
)

if TYPE_CHECKING:
    from awsstage.core.world import World
    from quorumshift.config import Configuration

_PORT, _INDEX = 9200, "keys"
_JVM = (
    "-Xms256m -Xmx256m -XX:TieredStopAtLevel=1 -XX:-UsePerfData -XX:-UseG1GC -XX:+UseSerialGC "
    "-Xlog:disable -Dopensearch.networkaddress.cache.ttl=1 "
    "-Dopensearch.networkaddress.cache.negative.ttl=1"
)
"""Small, because several share this machine; and a name is cached for a second only."""
_ENTRYPOINT = f"""{OWN_ADDRESS}
import shutil, sys
home = os.path.dirname(os.path.dirname(sys.argv[1]))
shutil.copytree(home + "/config", "config")
os.makedirs(home + "/plugins", exist_ok=True)
with open("config/jvm.options") as file:
    kept = [line for line in file if "logs/" not in line]
with open("config/jvm.options", "w") as file:
    file.writelines(kept)
os.environ.update(OPENSEARCH_PATH_CONF=os.path.abspath("config"), OPENSEARCH_TMPDIR=os.getcwd())
given = {{key: value for key, value in os.environ.items() if "." in key}}
given.update({{"network.host": address, "path.logs": os.path.abspath("logs")}})
user = ["unshare", "--map-user=1000", "--map-group=1000"] if os.getuid() == 0 else []
command = [*user, sys.argv[1], *(f"-E{{key}}={{value}}" for key, value in given.items())]
os.execvp(command[0], command)
"""
"""As in the official image, a variable with a dot in its name is a setting, and the server is not
root. A task's user namespace has one user, so it takes another namespace to change that."""


class OpenSearch(StockServer):
    name = "opensearch"
    install = "micromamba install -c conda-forge opensearch"
    ports = (_PORT, 9300)
    boots_seconds = 180.0
    asks_every = 0.5

    def version(self) -> str:
        """See ``StockServer``. Its program would need seconds to say it."""
        jars = (self.program(self.name).parents[1] / "lib").glob("opensearch-[0-9]*.jar")
        return re.sub(r"^opensearch-|\.jar$", "", next(jars).name)

    def image(self, world: World, version: str, *, per_node: bool) -> Image:
        """See ``StockServer``. conda-forge's build brings its own Java."""
        program = self.program_of(self.name, version).resolve()
        own = [one / "lib/jvm" for one in program.parents if (one / "conda-meta").is_dir()]
        hosts = f"-Djdk.net.hosts.file={world.directory / cloud_map.FILE}"
        variables = {"PATH": os.defpath, "OPENSEARCH_JAVA_OPTS": f"{_JVM} {hosts}"}
        if java := next(iter(own), os.environ.get("JAVA_HOME")):
            variables["OPENSEARCH_JAVA_HOME"] = str(java)
        return Image([sys.executable, "-c", _ENTRYPOINT, str(program)], variables)

    def node(self, name: str, hosts: Mapping[str, str], volume: str) -> dict[str, str]:
        """See ``StockServer``."""
        return {
            "node.name": name,
            "path.data": f"{volume}/{name}",
            "discovery.seed_hosts": ",".join(hosts.values()),
            "cluster.initial_cluster_manager_nodes": ",".join(hosts),
            "cluster.routing.allocation.disk.threshold_enabled": "false",
        }

    def set_up(self, world: World, configuration: Configuration, addresses: Sequence[str]) -> bool:
        """Create an index with a copy on every node."""
        if ask_json(addresses[0], _PORT, "/_cluster/health")["number_of_nodes"] < len(addresses):
            return False
        if not ask_json(addresses[0], _PORT, f"/{_INDEX}*"):
            copies = {"settings": {"number_of_replicas": len(addresses) - 1}}
            ask_json(addresses[0], _PORT, f"/{_INDEX}", "PUT", copies)
        return ask_json(addresses[0], _PORT, "/_cluster/health")["status"] == "green"

    def look(self, folder: Path, address: str, seconds: float) -> NodeView:
        """See ``StockServer``. A voter that has left the cluster has no address."""
        path = "/_cluster/state/cluster_manager_node,nodes,metadata/none?local=true"
        said = ask_json(address, _PORT, path, seconds=seconds)
        voting, nodes = said["metadata"]["cluster_coordination"], said["nodes"]
        names = {one: nodes[one]["transport_address"].rpartition(":")[0] for one in nodes}
        own = next((one for one in names if names[one] == address), "")
        if own not in voting["last_committed_config"]:
            raise OSError("it has not joined")
        self._known |= names
        members = [
            ListedMember(one, self._known.get(one, "")) for one in voting["last_committed_config"]
        ]
        return NodeView(own, voting["term"], said["cluster_manager_node"], members)

    def __init__(self) -> None:
        self._known: dict[str, str] = {}

    async def connect(self, folder: Path, addresses: Callable[[], list[str]]) -> Store:
        """See ``StockServer``."""
        return _Documents(addresses)


class _Documents(Store):
    """Through opensearch-py, with a client for each node."""

    def __init__(self, addresses: Callable[[], list[str]]) -> None:
        logging.getLogger("opensearch").setLevel(logging.CRITICAL)
        self._addresses = addresses
        self._clients: dict[str, Any] = {}

    def _client(self, address: str) -> Any:
        from opensearchpy import AsyncOpenSearch

        if address not in self._clients:
            self._clients[address] = AsyncOpenSearch([f"{address}:{_PORT}"], max_retries=0)
        return self._clients[address]

    async def put(self, key: str, value: str) -> str:
        address = self._addresses()[0]
        await self._client(address).index(index=_INDEX, id=key, body=json.dumps({"value": value}))
        return address

    async def get(self, key: str) -> str | None:
        found = await self._client(self._addresses()[0]).get(
            index=_INDEX, id=key, params={"preference": "_primary", "ignore": 404}
        )
        return found["_source"]["value"] if found["found"] else None

    async def close(self) -> None:
        await asyncio.gather(*(one.close() for one in self._clients.values()))


SERVER = OpenSearch()
