"""OpenSearch without its security plugin. A key is a document.

As with logs, the load begins a new index from time to time.
"""

from __future__ import annotations

import asyncio
import json
import logging
import os
import re
import sys
import time
import tomllib
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Any

from awsstage.cloudmap import hosts as cloud_map
from quorumshift.adopt import presets
from quorumshift_rehearsal.stock.base import (
    OWN_ADDRESS,
    Image,
    ListedMember,
    NodeView,
    StockServer,
    Store,
    request_json,
)

if TYPE_CHECKING:
    from awsstage.core.world import World
    from quorumshift.config import Configuration

_PORT, _INDEX = 9200, "keys"
_INDEX_SECONDS = 10
"""The load alternates between the original index and a new one at this interval. Keep it short, so
that even a fast upgrade creates an index while old and new nodes are both running."""
_ANY_DISK = {"cluster.routing.allocation.disk.threshold_enabled": "false"}
_JVM = (
    "-Xms256m -Xmx256m -XX:TieredStopAtLevel=1 -XX:-UsePerfData -XX:-UseG1GC -XX:+UseSerialGC "
    "-Xlog:disable -Dopensearch.networkaddress.cache.ttl=1 "
    "-Dopensearch.networkaddress.cache.negative.ttl=1"
)
"""Small, because several share this machine; and a name is cached for a second only."""
_ENTRYPOINT = f"""{OWN_ADDRESS}
import contextlib, shutil, socket, sys, time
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
given.setdefault("path.data", os.path.abspath("data"))
def is_in_cluster(peer):
    try:
        with urllib.request.urlopen(f"http://{{peer}}:{_PORT}", timeout=2) as answer:
            return json.load(answer)["cluster_uuid"] != "_na_"
    except OSError:
        return False
while count := int(os.environ.get("FOUNDERS", 0)):
    given["node.name"], peers = address, []
    with contextlib.suppress(OSError):
        peers = socket.gethostbyname_ex(given["discovery.seed_hosts"])[2]
    if any(map(is_in_cluster, peers)):
        break
    if len(peers) == count and address in peers:
        given["cluster.initial_cluster_manager_nodes"] = ",".join(peers)
        break
    time.sleep(0.5)
user = ["unshare", "--map-user=1000", "--map-group=1000"] if os.getuid() == 0 else []
command = [*user, sys.argv[1], *(f"-E{{key}}={{value}}" for key, value in given.items())]
os.execvp(command[0], command)
"""
"""As in the official image, a variable with a dot in its name is a setting, and the server is not
root. A task's user namespace has one user, so it takes another namespace to change that. The
tasks of one service found a cluster only if none of their peers is in one."""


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
        hosts = f"-Djdk.net.hosts.file={world.directory / cloud_map.HOSTS_FILE}"
        if next((program.parents[1] / "lib").glob("opensearch-2.*.jar"), None):
            policy = world.directory / "hosts.policy"  # for its security manager
            file = f'java.io.FilePermission "{world.directory / cloud_map.HOSTS_FILE}", "read"'
            policy.write_text(f"grant {{ permission {file}; }};", encoding="utf-8")
            hosts += f" -Djava.security.policy={policy}"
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
            **_ANY_DISK,
        }

    def pool(self, host: str, count: int) -> dict[str, str]:
        """See ``StockServer``."""
        return {"FOUNDERS": str(count), "discovery.seed_hosts": host, **_ANY_DISK}

    def overrides(self, plain: Configuration, *, per_node: bool) -> dict[str, Any]:
        """Without volumes, the sample has what ``init`` drafts for such a service."""
        if per_node or plain.raft.options.empty_disk:
            return {}
        drafted = tomllib.loads(
            presets.render_tables(self.name, plain.service.name, empty_disks=True)
        )
        return {f"raft.declared.{k}": value for k, value in drafted["raft"]["declared"].items()}

    def set_up(self, world: World, configuration: Configuration, addresses: Sequence[str]) -> bool:
        """Create an index with a shard for each node, and one replica, as by default."""
        if request_json(addresses[0], _PORT, "/_cluster/health")["number_of_nodes"] < len(
            addresses
        ):
            return False
        if not request_json(addresses[0], _PORT, f"/{_INDEX}*"):
            copies = {"settings": {"number_of_shards": len(addresses)}}
            request_json(addresses[0], _PORT, f"/{_INDEX}", "PUT", copies)
        return request_json(addresses[0], _PORT, "/_cluster/health")["status"] == "green"

    def look(self, folder: Path, address: str, seconds: float) -> NodeView:
        """See ``StockServer``. A voter that has left the cluster has no address."""
        path = "/_cluster/state/cluster_manager_node,nodes,metadata/none?local=true"
        said = request_json(address, _PORT, path, seconds=seconds)
        voting, nodes = said["metadata"]["cluster_coordination"], said["nodes"]
        names = {one: nodes[one]["transport_address"].rpartition(":")[0] for one in nodes}
        own = next((one for one in names if names[one] == address), "")
        if own not in voting["last_committed_config"]:
            raise OSError("the node has not joined the cluster")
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
    """Through opensearch-py. As by default, it tries another node if one cannot be reached."""

    def __init__(self, addresses: Callable[[], list[str]]) -> None:
        logging.getLogger("opensearch").setLevel(logging.CRITICAL)
        self._addresses = addresses
        self._clients: dict[frozenset[str], Any] = {}
        self._began = time.monotonic()
        self._indexes: dict[str, str] = {}

    @property
    def _client(self) -> Any:
        from opensearchpy import AsyncOpenSearch

        if (hosts := frozenset(self._addresses())) not in self._clients:
            self._clients[hosts] = AsyncOpenSearch([f"{one}:{_PORT}" for one in hosts])
        return self._clients[hosts]

    async def put(self, key: str, value: str) -> None:
        period = int((time.monotonic() - self._began) / _INDEX_SECONDS)
        index = self._indexes[key] = f"{_INDEX}-{period}" if period % 2 else _INDEX
        await self._client.index(index=index, id=key, body=json.dumps({"value": value}))

    async def get(self, key: str) -> str | None:
        found = await self._client.get(index=self._indexes[key], id=key, params={"ignore": 404})
        return found["_source"]["value"] if found.get("found") else None

    async def close(self) -> None:
        await asyncio.gather(*(one.close() for one in self._clients.values()))


SERVER = OpenSearch()
