"""What a rehearsal needs to know of an unmodified server.

Three processes use it: the rehearsal, its observer and its load. They share only the stage's
``folder``. One service is created from the kind's ``starter/rolling.toml``. A service for each
node, and any of a declared server, is the team's own, and is adopted.
"""

from __future__ import annotations

import http.client
import json
import os
import shutil
import ssl
import subprocess
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Any, NamedTuple

from awsstage.core.preflight import CannotStart

if TYPE_CHECKING:  # the observer and the load need no AWS client
    from awsstage.core.world import World
    from quorumshift.config import Configuration
    from quorumshift.config.settings import Settings

OWN_ADDRESS = """
import json, os, urllib.request
_task = json.load(urllib.request.urlopen(os.environ["ECS_CONTAINER_METADATA_URI_V4"]))
address = _task["Networks"][0]["IPv4Addresses"][0]
"""
"""The start of a Python entrypoint. On AWS a server listens on all addresses; here the tasks share
one machine, so it must listen on ``address``."""


def ask_json(
    address: str,
    port: int,
    path: str,
    method: str = "GET",
    body: Any = None,
    seconds: float = 10,
    headers: Mapping[str, str] | None = None,
    tls: ssl.SSLContext | None = None,
) -> Any:
    """Call a server's HTTP API. Raises ``OSError``, also for a status that is no success."""
    connection = http.client.HTTPConnection(address, port, timeout=seconds)
    if tls:
        connection = http.client.HTTPSConnection(address, port, timeout=seconds, context=tls)
    try:
        sent = {"Content-Type": "application/json", **(headers or {})}
        connection.request(method, path, body and json.dumps(body), sent)
        response = connection.getresponse()
        if response.status >= http.client.MULTIPLE_CHOICES:
            raise OSError(f"HTTP {response.status}")
        return json.loads(response.read() or "null")
    except (http.client.HTTPException, ValueError) as error:
        raise OSError(f"invalid or missing response: {error!r}") from None
    finally:
        connection.close()


class Image(NamedTuple):
    """Its tasks run ``entrypoint``, and then the container's command."""

    entrypoint: Sequence[str]
    environment: Mapping[str, str]


class ListedMember(NamedTuple):
    """``address``: an IP address, or a name in Cloud Map. ``votes``: its vote counts now."""

    raft_id: str
    address: str
    votes: bool = True


class NodeView(NamedTuple):
    """What one node says, from its own memory. ``leader``: a Raft id; ``None``: it knows none.
    ``term``: the same on all who follow one leader; 0 will do. ``members``: empty if this node
    cannot list them. The leader's list counts."""

    raft_id: str
    term: int
    leader: str | None
    members: Sequence[ListedMember]


class Store:
    """The server's usual client. Many calls run at once, and only that client repeats one. A
    failure raises any ``Exception``. The load gives up after ten seconds."""

    async def put(self, key: str, value: str) -> str | None:
        """Return when the write is acknowledged: the address that was asked, if that is known."""
        raise NotImplementedError

    async def get(self, key: str) -> str | None:
        """Read what was acknowledged, never something older; ``None``: there is no such key."""
        raise NotImplementedError

    async def rewind(self) -> None:
        """Prepare to read every key once more; nothing is written after that."""

    async def close(self) -> None:
        """Close the connections."""


class StockServer:
    """One server. Its module imports its client only inside of methods."""

    name: str
    install: str
    """How to get the program, as a command."""
    ports: tuple[int, ...] = ()
    """All on which a node listens."""
    joins_itself = False
    """Whether a new task joins without us. Else one service has no ``--baseline``."""
    election_seconds = 0.0
    """How long an election may last, if it matters that on AWS a dead leader's replacement starts
    only afterwards. Then no task of one service starts sooner."""
    boots_seconds = 0.0
    """How much longer than others its first tasks need."""
    ready_command: tuple[str, ...] = ()
    """A health check that passes while the node at ``localhost`` serves."""
    asks_every = 0.25
    """The observer's interval, in seconds."""

    def version(self) -> str:
        """Return the installed version, such as ``1.7.3``. Raises ``CannotStart``."""
        raise NotImplementedError

    def count_voters(self, nodes: int) -> int:
        """Return how many nodes vote in a cluster of this size."""
        return nodes

    def overrides(self, plain: Configuration, *, per_node: bool) -> dict[str, Any]:
        """Return the keys that the rehearsal changes. They win over its own changes."""
        return {}

    def prepare(self, world: World, configuration: Configuration) -> None:
        """Create what the team has before any task runs, such as a key or a secret."""

    def image(self, world: World, version: str, *, per_node: bool) -> Image:
        """Return the image of ``version``: ``1``, or one that begins with ``2``. It should run as
        the official one would with the starter's files. Its tasks get
        nothing that AWS would not give them."""
        raise NotImplementedError

    def node(self, name: str, hosts: Mapping[str, str], volume: str) -> dict[str, str]:
        """Return the variables of the service ``name``, which runs one node. ``hosts``: each
        service's name in Cloud Map. ``volume``: where EFS is mounted, the same for all."""
        raise NotImplementedError

    def pool(self, host: str, count: int) -> dict[str, str]:
        """Return the variables of one service with all nodes of a declared server, and no volume.
        ``host``: its name in Cloud Map. Empty: the server cannot run so."""
        return {}

    def set_up(self, world: World, configuration: Configuration, addresses: Sequence[str]) -> bool:
        """Do what an operator does once, when the first tasks run. It is called until it returns
        ``True``; an ``OSError`` counts as ``False``."""
        return True

    def for_operator(self, settings: Settings) -> Settings:
        """Return the settings with which a program that is no function calls the nodes."""
        return settings

    def look(self, folder: Path, address: str, seconds: float) -> NodeView:
        """Ask one node, without the product's adapter, and without a quorum. Raises
        ``TimeoutError`` after ``seconds``, and any other ``OSError`` if it is no member."""
        raise NotImplementedError

    async def connect(self, folder: Path, addresses: Callable[[], list[str]]) -> Store:
        """Return a client. ``addresses``: what Cloud Map has now, in random order."""
        raise NotImplementedError

    def program(self, name: str) -> Path:
        """Return a program on the PATH. Raises ``CannotStart``."""
        if found := shutil.which(name):
            return Path(found).resolve()
        raise CannotStart(f"{name} is not on the PATH; install it: {self.install}")

    def program_of(self, name: str, version: str) -> Path:
        """The same for an image. The first may have an older one, so that a test can upgrade it."""
        older = os.environ.get("QUORUMSHIFT_TEST_OLD_SERVER") if version == "1" else None
        return Path(older) if older else self.program(name)

    def output(self, *command: str | Path, **environment: str) -> str:
        """Run a program, with only these variables; return what it printed."""
        ran = subprocess.run(command, env=environment, capture_output=True, text=True, timeout=60)
        return ran.stdout + ran.stderr
