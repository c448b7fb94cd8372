"""Defines the interface through which a rehearsal runs a *stock* (unmodified) server.

Three processes use it: the rehearsal, its observer and its load generator. They share only the
simulator's ``folder``. A single service is created from the dialect's ``starter/rolling.toml``.
Per-node services, and all services of a declared server, are treated as the team's own and adopted.
"""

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
"""The start of a Python entrypoint, which sets ``address`` to the task's IP address. Simulated
tasks share one machine, so a server can't listen on all addresses as it would on AWS."""


def request_json(
    address: str,
    port: int,
    path: str,
    method: str = "GET",
    body: Any = None,
    seconds: float = 10,
    headers: Mapping[str, str] | None = None,
    tls: ssl.SSLContext | None = None,
) -> Any:
    """Call a server's HTTP API, and return its JSON. Raises ``OSError`` on any failure, including
    an unsuccessful status."""
    connection = http.client.HTTPConnection(address, port, timeout=seconds)
    if tls:
        connection = http.client.HTTPSConnection(address, port, timeout=seconds, context=tls)
    try:
        all_headers = {"Content-Type": "application/json", **(headers or {})}
        connection.request(method, path, body and json.dumps(body), all_headers)
        response = connection.getresponse()
        if response.status >= http.client.MULTIPLE_CHOICES:
            raise OSError(f"HTTP {response.status}")
        return json.loads(response.read() or "null")
    except (http.client.HTTPException, ValueError) as error:
        raise OSError(f"invalid or missing response: {error!r}") from None
    finally:
        connection.close()


class Image(NamedTuple):
    """A simulated container image. The container's command is appended to ``entrypoint``."""

    entrypoint: Sequence[str]
    environment: Mapping[str, str]


class ListedMember(NamedTuple):
    """An entry in a member list. ``address`` is an IP address or a Cloud Map name, and ``votes`` is
    whether the member currently counts toward the quorum."""

    raft_id: str
    address: str
    votes: bool = True


class NodeView(NamedTuple):
    """One node's local view of the cluster.

    ``term``: equal on all nodes that follow the same leader. A constant 0 is fine.
    ``leader``: the leader's Raft ID, or ``None`` if the node knows of no leader.
    ``members``: empty if this node can't list them. The leader's list takes precedence.
    """

    raft_id: str
    term: int
    leader: str | None
    members: Sequence[ListedMember]


class Store:
    """A key-value interface to the server's usual client library.

    Calls run concurrently, and only the library may retry them. A failure can raise any
    ``Exception``. The load generator times out after ten seconds.
    """

    async def put(self, key: str, value: str) -> str | None:
        """Write a key, and wait for the acknowledgement. Return the node's address, if it's
        known."""
        raise NotImplementedError

    async def get(self, key: str) -> str | None:
        """Return a key's acknowledged value, never a stale one, or ``None`` if the key is
        missing."""
        raise NotImplementedError

    async def rewind(self) -> None:
        """Prepare for the final read of every key. Nothing is written after this call."""

    async def close(self) -> None:
        """Close the connections."""


class StockServer:
    """Runs and queries one type of server. Subclasses import client libraries only in methods."""

    name: str
    install: str
    """The command or instructions for installing the server."""
    ports: tuple[int, ...] = ()
    """All ports that a node listens on."""
    joins_itself = False
    """Whether a new task joins without quorumshift. ``--baseline`` needs this for a single
    service."""
    election_seconds = 0.0
    """The longest election, which becomes the minimum task start time in a single service. Set this
    if it matters that, on AWS, a dead leader's replacement starts only after the election."""
    boots_seconds = 0.0
    """Extra time to allow for the first tasks to start."""
    ready_command: tuple[str, ...] = ()
    """A health check that passes while the node at ``localhost`` serves."""
    asks_every = 0.25
    """The observer's polling interval, in seconds."""

    def version(self) -> str:
        """Return the installed version, such as ``1.7.3``. Raises ``CannotStart``."""
        raise NotImplementedError

    def count_voters(self, nodes: int) -> int:
        """Return how many nodes vote in a cluster of this size."""
        return nodes

    def overrides(self, plain: Configuration, *, per_node: bool) -> dict[str, Any]:
        """Return this server's overrides for the original configuration, ``plain``. They take
        precedence over the rehearsal's general overrides."""
        return {}

    def prepare(self, world: World, configuration: Configuration) -> None:
        """Create the resources that must exist before any task starts, such as a key or a
        secret."""

    def image(self, world: World, version: str, *, per_node: bool) -> Image:
        """Return the image for ``version``, which is ``1`` (old) or starts with ``2`` (new).

        It should behave like the official image with the starter's files. Its tasks must get
        nothing that AWS wouldn't give them.
        """
        raise NotImplementedError

    def node(self, name: str, hosts: Mapping[str, str], volume: str) -> dict[str, str]:
        """Return the environment variables for the single-node service ``name``.

        ``hosts`` maps each service to its Cloud Map name. ``volume`` is the shared EFS mount path.
        """
        raise NotImplementedError

    def pool(self, host: str, count: int) -> dict[str, str]:
        """Return the environment variables for a service that runs all ``count`` nodes of a
        declared server without a volume, under the Cloud Map name ``host``. The result is empty if
        the server doesn't support that."""
        return {}

    def set_up(self, world: World, configuration: Configuration, addresses: Sequence[str]) -> bool:
        """Perform the operator's one-time setup once the first tasks are running.

        This is retried until it returns ``True``. An ``OSError`` counts as ``False``.
        """
        return True

    def for_operator(self, settings: Settings) -> Settings:
        """Adapt the Lambda functions' settings for a program that calls the nodes from outside
        Lambda."""
        return settings

    def look(self, folder: Path, address: str, seconds: float) -> NodeView:
        """Fetch one node's view of the cluster, without using quorumshift's adapter or needing a
        quorum.

        Raises ``TimeoutError`` after ``seconds``, or another ``OSError`` if the node isn't a
        member.
        """
        raise NotImplementedError

    async def connect(self, folder: Path, addresses: Callable[[], list[str]]) -> Store:
        """Return a client. ``addresses`` returns the current Cloud Map addresses in random
        order."""
        raise NotImplementedError

    def program(self, name: str) -> Path:
        """Find an executable on the PATH, or raise ``CannotStart``."""
        if path := shutil.which(name):
            return Path(path).resolve()
        raise CannotStart(f"{name} is not on the PATH; install it: {self.install}")

    def program_of(self, name: str, version: str) -> Path:
        """Find the executable for an image version. Upgrade tests can give version 1 an older
        one."""
        old_path = os.environ.get("QUORUMSHIFT_TEST_OLD_SERVER") if version == "1" else None
        return Path(old_path) if old_path else self.program(name)

    def output(self, *command: str | Path, **environment: str) -> str:
        """Run a program with only these environment variables, and return its stdout and stderr."""
        result = subprocess.run(
            command, env=environment, capture_output=True, text=True, timeout=60
        )
        return result.stdout + result.stderr
