"""Rehearses RabbitMQ with two quorum queues and one service per node.

A write is a confirmed message to both queues. The ``live`` queue is consumed immediately, and
serves the reads. The ``kept`` queue retains every message through all restarts, and is consumed at
the end to check for losses.
"""

import asyncio
import base64
import json
import logging
import os
import sys
from collections import defaultdict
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
    request_json,
)

if TYPE_CHECKING:
    from awsstage.core.world import World
    from quorumshift.config import Configuration

_AMQP, _HTTP, _PEERS, _EPMD = 5672, 15672, 25672, 4369
_USER, _GUARD = "rehearsal", "guard"
"""The usernames for the rehearsal and the guard. Each user's password is its name."""
_LIVE, _KEPT, _EXCHANGE = "live", "kept", "amq.fanout"
_ENTRYPOINT = f"""{OWN_ADDRESS}
import socket, sys, time
def is_named():
    try:
        return socket.gethostbyname(os.environ["RABBITMQ_NODENAME"].partition("@")[2]) == address
    except OSError:
        return False
while not is_named():
    time.sleep(0.1)
epmd = socket.create_server((address, {_EPMD}))
if not os.fork():
    while True:
        with epmd.accept()[0] as asking:
            if asking.recv(999)[2:3] == b"n":
                asking.sendall(({_EPMD}).to_bytes(4, "big"))
peers = os.environ["PEERS"].split()
lines = [f"cluster_formation.classic_config.nodes.{{n}} = {{one}}" for n, one in enumerate(peers, 1)]
lines += ["cluster_formation.peer_discovery_backend = classic_config", "log.console = true"]
lines += [f"listeners.tcp.1 = {{address}}:{_AMQP}", f"management.tcp.ip = {{address}}"]
lines += [f"distribution.listener.interface = {{address}}", "log.file = false"]
lines += ["default_user = {_USER}", "default_pass = {_USER}"]
with open("rabbitmq.conf", "w") as file:
    file.write("\\n".join(lines))
with open(os.open(".erlang.cookie", os.O_WRONLY | os.O_CREAT, 0o400), "w") as file:
    file.write("{_USER}")
with open("enabled_plugins", "w") as file:
    file.write("[rabbitmq_management].")
os.environ.update(
    HOME=os.getcwd(),
    RABBITMQ_DIST_PORT=str({_PEERS} + int(address.rpartition(".")[2])),
    RABBITMQ_CONFIG_FILE=os.path.abspath("rabbitmq.conf"),
    RABBITMQ_ENABLED_PLUGINS_FILE=os.path.abspath("enabled_plugins"),
    RABBITMQ_LOG_BASE=os.getcwd(),
    ERL_CRASH_DUMP=os.path.abspath("crash.dump"),
    ERL_FLAGS=os.environ["ERL_FLAGS"] + " -kernel inet_dist_use_interface {{%s}}" % address.replace(".", ","),
)
os.execv(sys.argv[1], sys.argv[1:])
"""  # noqa: E501 # a program
"""Configures and starts RabbitMQ without Erlang's port mapper (epmd).

epmd always binds 127.0.0.1 too, so only one task could run it. Instead, the nodes use a fixed port,
and a stub answers the one epmd request that RabbitMQ still sends. RabbitMQ then only checks that
``RABBITMQ_DIST_PORT`` is free on all addresses.
"""
_ERLANG_FLAGS = (
    f"-start_epmd false -erl_epmd_port {_PEERS} -dist_listen false "
    "+S 1:1 +SDcpu 1:1 +SDio 2 +sbwt none +sbwtdcpu none +sbwtdio none"
)


class RabbitMq(StockServer):
    name = "rabbitmq"
    install = "micromamba install -c conda-forge rabbitmq-server"
    ports = (_AMQP, _HTTP, _PEERS, _EPMD)
    boots_seconds = 90.0
    asks_every = 0.5

    def version(self) -> str:
        """Return the installed version from a plugin's name, which avoids starting Erlang."""
        plugins = self.program("rabbitmq-server").parents[1] / "plugins"
        return next(plugins.glob("rabbit-[0-9]*")).name.removeprefix("rabbit-")

    def overrides(self, plain: Configuration, *, per_node: bool) -> dict[str, Any]:
        """Return the configuration override that names the guard's secret."""
        return {"raft.secret": f"{plain.service.name}/{_GUARD}"}

    def prepare(self, world: World, configuration: Configuration) -> None:
        """Create the secret with the guard's credentials."""
        credentials = json.dumps({"username": _GUARD, "password": _GUARD})
        secrets = world.client("secretsmanager")
        secrets.create_secret(Name=configuration.raft.secret, SecretString=credentials)

    def image(self, world: World, version: str, *, per_node: bool) -> Image:
        """Return an image that runs RabbitMQ with the Erlang that conda-forge's build includes."""
        home = self.program_of("rabbitmq-server", version).resolve().parents[1]
        path = os.pathsep.join((str(home.parents[1] / "bin"), os.defpath))
        variables = {"PATH": path, "ERL_FLAGS": _ERLANG_FLAGS, "LANG": "C.UTF-8"}
        # Only the server listens, and not the helper that it starts to find its peers.
        variables["RABBITMQ_SERVER_ADDITIONAL_ERL_ARGS"] = "-dist_listen true"
        return Image([sys.executable, "-c", _ENTRYPOINT, f"{home}/sbin/rabbitmq-server"], variables)

    def node(self, name: str, hosts: Mapping[str, str], volume: str) -> dict[str, str]:
        """Return the environment variables for the node ``name``. ``hosts`` has all DNS names."""
        return {
            "RABBITMQ_NODENAME": f"rabbit@{hosts[name]}",
            "RABBITMQ_USE_LONGNAME": "true",
            "RABBITMQ_MNESIA_BASE": f"{volume}/{name}",
            "PEERS": " ".join(f"rabbit@{host}" for host in hosts.values()),
        }

    def set_up(self, world: World, configuration: Configuration, addresses: Sequence[str]) -> bool:
        """Create the queues and the guard's user if all nodes have joined. Return whether they
        had."""
        first_node, size = addresses[0], len(addresses)
        for address in addresses:
            _call_api(address, "health/checks/is-in-service")
        if sum(node["running"] for node in _call_api(first_node, "nodes")) < size:
            return False
        _call_api(first_node, f"users/{_GUARD}", "PUT", {"password": _GUARD, "tags": "monitoring"})
        arguments = {"x-queue-type": "quorum", "x-quorum-initial-group-size": size}
        for queue in (_LIVE, _KEPT):
            _call_api(
                first_node, f"queues/%2F/{queue}", "PUT", {"durable": True, "arguments": arguments}
            )
            _call_api(
                first_node, f"bindings/%2F/e/{_EXCHANGE}/q/{queue}", "POST", {"routing_key": ""}
            )
        return True

    def look(self, folder: Path, address: str, seconds: float) -> NodeView:
        """Fetch a node's view of the ``kept`` queue's Raft group, which stands for the cluster."""
        queue = _call_api(address, f"queues/%2F/{_KEPT}?disable_stats=true", seconds=seconds)
        members = [ListedMember(name, name.partition("@")[2]) for name in queue.get("members", ())]
        hosts = folder / cloud_map.HOSTS_FILE
        for member in members:
            if address in cloud_map.read_hosts(hosts, [member.address]):
                self._node_names[address] = member.raft_id
        if self._node_names.get(address) not in queue.get("online", ()):
            raise OSError("the node's replica is not running")
        leader = queue["leader"] if queue.get("leader") in queue["online"] else None
        return NodeView(self._node_names[address], 0, leader, members)

    def __init__(self) -> None:
        self._node_names: dict[str, str] = {}

    async def connect(self, folder: Path, addresses: Callable[[], list[str]]) -> Store:
        """Return the load generator's AMQP client."""
        return _QueueStore(addresses)


def _call_api(
    address: str, path: str, method: str = "GET", body: Any = None, seconds: float = 10
) -> Any:
    headers = {"Authorization": f"Basic {base64.b64encode(f'{_USER}:{_USER}'.encode()).decode()}"}
    return request_json(address, _HTTP, f"/api/{path}", method, body, seconds, headers)


class _QueueStore(Store):
    """Stores keys as messages, through aio-pika. If the connection breaks, the next call
    reconnects."""

    def __init__(self, addresses: Callable[[], list[str]]) -> None:
        for name in ("aio_pika", "aiormq"):
            logging.getLogger(name).setLevel(logging.CRITICAL)
        self._addresses = addresses
        self._opening = asyncio.Lock()
        self._connection: Any = None
        self._channel: Any = None
        self._address = ""
        self._rewound = False
        self._values: dict[str, str] = {}
        self._arrived: defaultdict[str, asyncio.Event] = defaultdict(asyncio.Event)

    async def _ensure_channel(self) -> Any:
        """Return an open channel. If necessary, reconnect and resume consuming the ``live``
        queue."""
        import aio_pika

        async with self._opening:
            if self._channel is None or self._channel.is_closed:
                await self.close()
                self._channel, self._address = None, self._addresses()[0]
                self._connection = await aio_pika.connect(f"amqp://{_USER}:{_USER}@{self._address}")
                channel = await self._connection.channel(on_return_raises=True)
                await (await channel.get_queue(_LIVE)).consume(self._handle_live_message)
                self._channel = channel
        return self._channel

    async def _handle_live_message(self, message: Any) -> None:
        if not self._rewound:
            self._values[message.message_id] = message.body.decode()
            self._arrived[message.message_id].set()
        await message.ack()

    async def put(self, key: str, value: str) -> str:
        """Publish a persistent message to both queues, and return the connected node's address."""
        import aio_pika

        exchange = await (await self._ensure_channel()).get_exchange(_EXCHANGE, ensure=False)
        await exchange.publish(
            aio_pika.Message(value.encode(), message_id=key, delivery_mode=2), ""
        )
        return self._address

    async def get(self, key: str) -> str | None:
        """Wait until the key's message is consumed, or after ``rewind``, look it up without
        waiting."""
        if not self._rewound:
            await self._ensure_channel()
            await self._arrived[key].wait()
        return self._values.get(key)

    async def rewind(self) -> None:
        """Drain the ``kept`` queue, so that later reads show what survived the restarts."""
        queue = await (await self._ensure_channel()).get_queue(_KEPT)
        if not self._rewound:  # a retry must keep the messages that were already consumed
            self._rewound = True
            self._values = {}
        while message := await queue.get(no_ack=True, fail=False):
            self._values[message.message_id] = message.body.decode()

    async def close(self) -> None:
        if self._connection:
            await self._connection.close()


SERVER = RabbitMq()
