"""Kafka in KRaft mode, with a service for each node.

Up to five nodes are both brokers and controllers. In a larger cluster, the first three are only
controllers, and the rest only brokers. A write is a record that is produced with ``acks=all`` to a
topic with three replicas and ``min.insync.replicas=2``.
"""

import asyncio
import contextlib
import logging
import os
import socket
import sys
import threading
from collections import defaultdict
from collections.abc import Callable, Iterator, Mapping, Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Any

from awsstage.cloudmap import hosts as cloud_map
from awsstage.core.preflight import CannotStart
from quorumshift_guard.servers.kafka.config import BROKER_PORT, CONTROLLER_PORT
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

TOPIC = "orders"
_PARTITIONS = 6
_REPLICAS = 3
_REPLICATION_PORT = 9094
_MAX_COMBINED_NODES = 5
_CONTROLLERS = 3
JVM = (
    *("-Xmx256m", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-XX:-UsePerfData"),
    *("-Djava.net.preferIPv4Stack=true", "-Dorg.slf4j.simpleLogger.showDateTime=true"),
    *("-Dsun.net.inetaddr.ttl=1", "-Dsun.net.inetaddr.negative.ttl=1"),
)
"""Options that keep the JVM small, because several nodes share this machine."""
_ENTRYPOINT = f"""{OWN_ADDRESS}
import subprocess, sys
with open("server.properties", "w") as file:
    for name, value in os.environ.items():
        if name.startswith("KAFKA_"):
            key = name.removeprefix("KAFKA_").lower().replace("_", ".")
            print(key + "=" + value.replace("0.0.0.0", address), file=file)
java = sys.argv[1:]
if not os.path.exists(os.environ["KAFKA_LOG_DIRS"] + "/meta.properties"):
    options = ["-t", os.environ["CLUSTER_ID"], "-c", "server.properties"]
    subprocess.run([*java, "kafka.tools.StorageTool", "format", *options], check=True)
os.execv(java[0], [*java, "kafka.Kafka", "server.properties"])
"""
"""Does what the official image's entrypoint does with these variables."""


def replication_login(password: str) -> dict[str, str]:
    """Return the variable with which the brokers authenticate to each other."""
    return {
        "KAFKA_LISTENER_NAME_INTERNAL_PLAIN_SASL_JAAS_CONFIG": (
            "org.apache.kafka.common.security.plain.PlainLoginModule required "
            f'username="broker" password="{password}" user_broker="{password}";'
        )
    }


class Kafka(StockServer):
    name = "kafka"
    install = "download Java 25 and Apache Kafka 4, and add their bin directories to the PATH"
    ports = (BROKER_PORT, CONTROLLER_PORT, _REPLICATION_PORT)
    boots_seconds = 180.0
    asks_every = 0.5

    def __init__(self) -> None:
        self._members: list[ListedMember] = []
        self._addresses: dict[str, str] = {}

    def version(self) -> str:
        """Check that Java is installed, and return the new image's Kafka version from a jar's
        name."""
        self.program("java")
        folder = self.find_jars("2")
        for jar in folder.glob("kafka-clients-*.jar"):
            return jar.stem.removeprefix("kafka-clients-")
        raise CannotStart(f"{folder} doesn't contain Kafka's jars; {self.install}")

    def find_jars(self, version: str) -> Path:
        """Return the ``libs`` directory for an image. If ``scripts/servers.sh`` has installed
        several releases, the rehearsal upgrades from the oldest to the newest."""
        servers = os.environ.get("QUORUMSHIFT_TEST_SERVERS")
        if servers and (installed := sorted(Path(servers).glob("kafka-*/libs"))):
            return installed[0 if version == "1" else -1]
        return self.program("kafka-server-start.sh").parents[1] / "libs"

    def count_voters(self, nodes: int) -> int:
        """Return the number of controllers in a cluster of this size."""
        return nodes if nodes <= _MAX_COMBINED_NODES else _CONTROLLERS

    def overrides(self, plain: Configuration, *, per_node: bool) -> dict[str, Any]:
        """Return the configuration overrides that select Kafka's ports."""
        return {"raft.port": BROKER_PORT, "raft.peer_port": CONTROLLER_PORT}

    def image(self, world: World, version: str, *, per_node: bool) -> Image:
        """Return an image that runs Kafka, and resolves names through the simulated Cloud Map."""
        hosts_option = f"-Djdk.net.hosts.file={world.directory / cloud_map.HOSTS_FILE}"
        java = [
            str(self.program("java")),
            *JVM,
            hosts_option,
            "-cp",
            f"{self.find_jars(version)}/*",
        ]
        return Image([sys.executable, "-c", _ENTRYPOINT, *java], replication_login("rehearsal"))

    def node(self, name: str, hosts: Mapping[str, str], volume: str) -> dict[str, str]:
        """Return the environment variables for the node ``name``. Its position in ``hosts``
        (service name to DNS name) determines its ID and roles."""
        ids = {service: number for number, service in enumerate(hosts, 1)}
        voters = list(hosts)[: self.count_voters(len(hosts))]
        roles = []
        ports: dict[str, int] = {}
        if name not in voters or len(voters) == len(hosts):
            roles.append("broker")
            ports |= {"CLIENT": BROKER_PORT, "INTERNAL": _REPLICATION_PORT}
        if name in voters:
            roles.append("controller")
            ports["CONTROLLER"] = CONTROLLER_PORT

        def listeners(host: str) -> str:
            return ",".join(f"{listener}://{host}:{port}" for listener, port in ports.items())

        return {
            "CLUSTER_ID": "cXVvcnVtc2hpZnQtdGVzdA",
            "KAFKA_NODE_ID": str(ids[name]),
            "KAFKA_PROCESS_ROLES": ",".join(roles),
            "KAFKA_CONTROLLER_QUORUM_VOTERS": ",".join(
                f"{ids[voter]}@{hosts[voter]}:{CONTROLLER_PORT}" for voter in voters
            ),
            "KAFKA_LISTENERS": listeners("0.0.0.0"),
            "KAFKA_ADVERTISED_LISTENERS": listeners(hosts[name]),
            "KAFKA_LISTENER_SECURITY_PROTOCOL_MAP": (
                "CLIENT:PLAINTEXT,INTERNAL:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT"
            ),
            "KAFKA_CONTROLLER_LISTENER_NAMES": "CONTROLLER",
            "KAFKA_INTER_BROKER_LISTENER_NAME": "INTERNAL",
            "KAFKA_SASL_ENABLED_MECHANISMS": "PLAIN",
            "KAFKA_SASL_MECHANISM_INTER_BROKER_PROTOCOL": "PLAIN",
            "KAFKA_LOG_DIRS": f"{volume}/{name}",
            "KAFKA_LOG_CLEANER_DEDUPE_BUFFER_SIZE": str(2 << 20),
            "KAFKA_NUM_PARTITIONS": str(_PARTITIONS),
            "KAFKA_DEFAULT_REPLICATION_FACTOR": str(_REPLICAS),
            "KAFKA_MIN_INSYNC_REPLICAS": "2",
        }

    def set_up(self, world: World, configuration: Configuration, addresses: Sequence[str]) -> bool:
        """Create the topic by requesting its metadata, and return whether all replicas are in
        sync."""
        from kafka.protocol.metadata import MetadataRequest

        topics = [MetadataRequest.MetadataRequestTopic(name=TOPIC)]
        request = MetadataRequest(version=7, topics=topics, allow_auto_topic_creation=True)
        for address in addresses:
            with contextlib.suppress(ConnectionRefusedError):  # it may be only a controller
                (topic,) = _send_request(address, BROKER_PORT, request, 5).topics
                in_sync = sum(len(partition.isr_nodes) for partition in topic.partitions)
                return in_sync == _PARTITIONS * _REPLICAS
        return False

    def look(self, folder: Path, address: str, seconds: float) -> NodeView:
        """Fetch a controller's view of the cluster.

        A standby controller reports neither its own ID nor the leader's, so this finds the ID
        through Cloud Map, and the leader by querying the other controllers.
        """
        quorum = self._describe_quorum(address, seconds)
        for member in self._members:
            for member_address in cloud_map.read_hosts(
                folder / cloud_map.HOSTS_FILE, [member.address]
            ):
                self._addresses[member.raft_id] = member_address
        ids = {
            member_address: raft_id for raft_id, member_address in self._addresses.copy().items()
        }
        if address not in ids:
            raise ConnectionError(f"{address} has not joined yet")
        for other in ids.keys() - {address}:
            with contextlib.suppress(OSError):
                quorum = quorum or self._describe_quorum(other, seconds / 4)
        if quorum is None:
            return NodeView(ids[address], 0, None, self._members)
        return NodeView(ids[address], quorum.leader_epoch, str(quorum.leader_id), self._members)

    def _describe_quorum(self, address: str, seconds: float) -> Any:
        """Return the state of the metadata log if this controller leads, and otherwise ``None``."""
        from kafka.protocol.admin import DescribeQuorumRequest

        data = DescribeQuorumRequest.TopicData
        first = data.PartitionData(partition_index=0)
        topics = [data(topic_name="__cluster_metadata", partitions=[first])]
        request = DescribeQuorumRequest(version=2, topics=topics)
        response = _send_request(address, CONTROLLER_PORT, request, seconds)
        if response.error_code:
            return None
        log = response.topics[0].partitions[0]
        if log.error_code:
            return None
        self._members = [
            ListedMember(str(node.node_id), node.listeners[0].host) for node in response.nodes
        ]
        return log

    async def connect(self, folder: Path, addresses: Callable[[], list[str]]) -> Store:
        """Return the load generator's Kafka client."""
        _resolve_with_cloud_map(folder / cloud_map.HOSTS_FILE)
        return await asyncio.to_thread(_TopicStore, addresses, asyncio.get_running_loop())


def _send_request(address: str, port: int, request: Any, seconds: float) -> Any:
    """Send one Kafka protocol request over a new connection, and return the response."""
    from kafka.protocol.parser import KafkaProtocol

    protocol = KafkaProtocol(client_id="rehearsal")
    protocol.send_request(request)
    with socket.create_connection((address, port), seconds) as connection:
        connection.sendall(protocol.send_bytes())
        while received := connection.recv(1 << 16):
            for _, response in protocol.receive_bytes(received):
                return response
    raise ConnectionError(f"{address} closed the connection")


def _resolve_with_cloud_map(hosts: Path) -> None:
    """Make the load's process resolve the brokers' advertised names, as it would in the VPC."""
    resolve = socket.getaddrinfo

    def look_up(host: str, port: int, *_: Any, **__: Any) -> Any:
        address = next(iter(cloud_map.read_hosts(hosts, [host])), host)
        return resolve(address, port, type=socket.SOCK_STREAM, flags=socket.AI_NUMERICHOST)

    vars(socket)["getaddrinfo"] = look_up


class _TopicStore(Store):
    """Stores each key as a record. One consumer serves the reads during the run, and another reads
    the whole topic again at the end."""

    def __init__(self, addresses: Callable[[], list[str]], loop: asyncio.AbstractEventLoop) -> None:
        from kafka import KafkaProducer

        logging.getLogger("kafka").setLevel(logging.CRITICAL)
        self._addresses = addresses
        self._loop = loop
        self._producer = KafkaProducer(acks="all", **self._fetch_client_settings())
        self._values: dict[str, str] = {}
        self._arrived: defaultdict[str, asyncio.Event] = defaultdict(asyncio.Event)
        self._final: dict[str, str] | None = None
        threading.Thread(
            target=self._consume_live, args=(self._open_consumer(),), daemon=True
        ).start()

    def _fetch_client_settings(self) -> dict[str, Any]:
        """Return client settings that bootstrap from the brokers' names, which outlive their
        tasks."""
        from kafka.protocol.metadata import MetadataRequest

        request = MetadataRequest(version=7, topics=[])
        for address in self._addresses():
            with contextlib.suppress(OSError):
                brokers = _send_request(address, BROKER_PORT, request, 5).brokers
                return {
                    "bootstrap_servers": [f"{broker.host}:{broker.port}" for broker in brokers],
                    "reconnect_backoff_max_ms": 1000,  # the Java client's default
                }
        raise ConnectionError("no broker responded")

    def _open_consumer(self) -> Any:
        from kafka import KafkaConsumer, TopicPartition

        consumer = KafkaConsumer(auto_offset_reset="earliest", **self._fetch_client_settings())
        consumer.assign([TopicPartition(TOPIC, number) for number in range(_PARTITIONS)])
        return consumer

    def _consume_live(self, consumer: Any) -> None:
        """Pass new records to the event loop, until ``rewind`` has read the whole topic."""
        with contextlib.closing(consumer):
            while self._final is None:
                for key, value in _poll(consumer):
                    self._loop.call_soon_threadsafe(self._receive, key, value)

    def _receive(self, key: str, value: str) -> None:
        self._values[key] = value
        self._arrived[key].set()

    async def put(self, key: str, value: str) -> None:
        done = asyncio.Event()
        future = await asyncio.to_thread(self._producer.send, TOPIC, value.encode(), key.encode())
        future.add_both(lambda _: self._loop.call_soon_threadsafe(done.set))
        await done.wait()
        if future.exception:
            raise future.exception

    async def get(self, key: str) -> str | None:
        """Wait until the key's record is consumed, or after ``rewind``, look it up without
        waiting."""
        if self._final is not None:
            return self._final.get(key)
        await self._arrived[key].wait()
        return self._values[key]

    async def rewind(self) -> None:
        """Read the whole topic again, so that later reads show what Kafka has actually kept."""
        self._final = await asyncio.to_thread(self._read_all)

    def _read_all(self) -> dict[str, str]:
        values: dict[str, str] = {}
        with contextlib.closing(self._open_consumer()) as consumer:
            ends = consumer.end_offsets(list(consumer.assignment()))
            while any(consumer.position(partition) < end for partition, end in ends.items()):
                values.update(_poll(consumer))
        return values

    async def close(self) -> None:
        await asyncio.to_thread(self._producer.close, 1)


def _poll(consumer: Any) -> Iterator[tuple[str, str]]:
    for records in consumer.poll(timeout_ms=500).values():
        for record in records:
            yield record.key.decode(), record.value.decode()


SERVER = Kafka()
