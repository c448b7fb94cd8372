"""Reads one Kafka node at its task's address. Every request version exists from Kafka 3.3 on."""

import contextlib
import math
from collections.abc import Collection, Iterable, Iterator, Mapping
from concurrent.futures import ThreadPoolExecutor, wait
from dataclasses import dataclass
from typing import Any

from kafka.protocol.admin import (
    DescribeConfigsRequest,
    DescribeLogDirsRequest,
    DescribeQuorumRequest,
    ListPartitionReassignmentsRequest,
)
from kafka.protocol.metadata import ApiVersionsRequest, MetadataRequest

from quorumshift.adapters.access import Access
from quorumshift.adapters.connection import (
    PLAIN,
    CallFailed,
    Closed,
    Deadline,
    NoReply,
    NotSent,
    TimedOut,
    Untrusted,
    connect,
    endpoint,
    has_port,
)
from quorumshift_guard.servers.containers import split_paths
from quorumshift_guard.servers.kafka.config import NO_SASL, KafkaOptions
from quorumshift_guard.servers.kafka.connection import (
    Connection,
    Denied,
    Unusable,
    WrongPassword,
    describe_error_code,
)
from quorumshift_guard.servers.kafka.model import (
    FETCH_TIMEOUT_MS,
    Contact,
    Metadata,
    Partition,
    Quorum,
    Server,
)

_CONNECTION_SECONDS = 3.0
"""The time limit for one connection, with all of its requests."""
_LISTING_SECONDS = 6.0
"""The time limit for a connection that lists partitions, which a Lambda function decodes on a
fraction of a CPU."""
_ADVERTISED_SECONDS = 1.0
"""Short, because a firewall may drop these connections, and the guard can't act on a slow poll."""
_UNKNOWN_TOPIC, _TOPIC_DENIED, _CLUSTER_DENIED = 3, 29, 31
_TOPIC, _NODE = 2, 4
"""The resource types of DescribeConfigs."""
_MIN_ISR_KEY = "min.insync.replicas"
_FETCH_TIMEOUT = "controller.quorum.fetch.timeout.ms"
_AUTHORIZER = "authorizer.class.name"
_METADATA_DIR = "metadata.log.dir"
_NODE_KEYS = ("process.roles", "log.dirs", "log.dir", _METADATA_DIR, _FETCH_TIMEOUT, _AUTHORIZER)


@dataclass(frozen=True)
class KafkaClient:
    """Queries individual nodes. Each query opens its own connection, and may raise
    ``CallFailed``."""

    broker_port: int
    controller_port: int
    options: KafkaOptions
    access: Access

    def contact(self, address: str) -> Contact:
        """Find a node's broker listener, or else its controller listener, and read the quorum."""
        try:
            return self._probe_listener(address, endpoint(address, self.broker_port)[1])
        except NotSent as broker_error:
            # A certificate error means that a listener was found. An explicit port is the only one
            # to try.
            if isinstance(broker_error, Untrusted) or has_port(address):
                raise
            try:
                return self._probe_listener(address, self.controller_port)
            except CallFailed as controller_error:
                raise type(controller_error)(f"{broker_error}, and {controller_error}") from None

    def _probe_listener(self, address: str, port: int) -> Contact:
        """Identify the listener on a port, and read the quorum through it. Only a broker listener
        offers the Metadata API."""
        with self.open(address, port) as connection:
            apis = {api.api_key for api in connection.call(ApiVersionsRequest(version=0)).api_keys}
            if DescribeQuorumRequest.API_KEY not in apis:
                raise Unusable("it isn't running Kafka 3.3 or later in KRaft mode")
            if MetadataRequest.API_KEY not in apis:
                return Contact(address, port, serves_clients=False, quorum=_read_quorum(connection))
            cluster_id = _describe_topics(connection, ()).cluster_id
            try:
                return Contact(
                    address,
                    port,
                    serves_clients=True,
                    cluster=cluster_id,
                    quorum=_read_quorum(connection),
                )
            except TimedOut:  # a broker holds the request until it finds an active controller
                return Contact(address, port, serves_clients=True, cluster=cluster_id)

    def read_server(self, contact: Contact, guesses: Iterable[Collection[int]]) -> Server:
        """Read a node's ID and settings.

        No request returns a node's own ID, but a node describes only its own configuration. So this
        requests the configuration of each group of IDs in ``guesses``, until an ID succeeds.
        """
        with self.open(contact.address, contact.port, _LISTING_SECONDS) as connection:
            for ids in filter(None, guesses):
                for result in _describe_configs(connection, _NODE, map(str, ids), _NODE_KEYS):
                    _require_permission(result.error_code, "DescribeConfigs", "the cluster")
                    if not result.error_code:
                        return _describe_server(connection, contact, result)
        raise Unusable("it hasn't connected to the active controller")

    def read_metadata(self, contact: Contact, stored_topics: frozenset[str]) -> Metadata:
        """Read all partitions from a broker. ``stored_topics`` are those on the brokers' disks."""
        with self.open(contact.address, contact.port, _LISTING_SECONDS) as connection:
            response = _describe_topics(connection, names=None)
            topics = list(response.topics)
            # Kafka silently omits the topics that we can't describe, unless we ask by name.
            if unlisted := stored_topics - {topic.name for topic in topics}:
                topics += _describe_topics(connection, sorted(unlisted)).topics
            topics = [topic for topic in topics if topic.error_code != _UNKNOWN_TOPIC]
            for topic in topics:
                _require_success(topic.error_code, "Describe", f"topic {topic.name}")
            minimums = _read_min_isr(connection, [topic.name for topic in topics])
            partitions = [
                Partition(
                    topic.name,
                    partition.partition_index,
                    tuple(partition.replica_nodes),
                    tuple(partition.isr_nodes),
                    minimums[topic.name],
                    partition.leader_id,
                )
                for topic in topics
                if topic.name in minimums
                for partition in topic.partitions
            ]
            if any(len(partition.in_sync) < len(partition.replicas) for partition in partitions):
                partitions = list(_omit_added_replicas(connection, partitions))
        advertised = {broker.node_id: (broker.host, broker.port) for broker in response.brokers}
        return Metadata(frozenset(advertised), partitions, advertised)

    def find_reachable(self, advertised: Mapping[int, tuple[str, int]]) -> set[int]:
        """Return the brokers whose advertised addresses accept a connection. This sends nothing,
        because a wrong address must not receive our credentials."""
        pool = ThreadPoolExecutor(max_workers=len(advertised) or 1)
        attempts = {
            pool.submit(_accepts_connection, *target): node for node, target in advertised.items()
        }
        finished, _ = wait(attempts, _ADVERTISED_SECONDS)
        pool.shutdown(wait=False)  # a socket's timeout doesn't cover its DNS lookup
        return {attempts[attempt] for attempt in finished if attempt.result()}

    @contextlib.contextmanager
    def open(
        self, address: str, port: int, seconds: float = _CONNECTION_SECONDS
    ) -> Iterator[Connection]:
        """Connect and log in. During a rotation, a node may accept only the previous password."""
        is_controller = port == self.controller_port
        mechanism = self.options.choose_mechanism(controller=is_controller)
        key = f"raft.kafka.{'controller_' if is_controller else ''}sasl_mechanism"
        is_plain = is_controller and self.options.controller_plaintext
        security = PLAIN if is_plain else self.access.security
        logins = self.access.known.logins
        for login in logins:
            deadline = Deadline(seconds)
            with connect(endpoint(address)[0], port, _CONNECTION_SECONDS, security) as sock:
                connection = Connection(sock, port, deadline)
                try:
                    if login.username and mechanism != NO_SASL:
                        connection.authenticate(mechanism, login, key)
                    yield connection
                    return
                except WrongPassword:
                    if login is logins[-1]:
                        raise
                except TimedOut:
                    raise
                except NoReply as error:  # Kafka just hangs up on a client without TLS or SASL
                    hint = "If the listener uses TLS or SASL, check raft.tls and raft.secret"
                    raise Closed(f"{error}. {hint}") from None


def _accepts_connection(host: str, port: int) -> bool:
    try:
        # The limit is for each IP address, and a load balancer may have no target in some zones.
        with connect(host, port, _ADVERTISED_SECONDS / 4, PLAIN):
            return True
    except NotSent:
        return False


def _read_quorum(connection: Connection) -> Quorum | None:
    """Return the quorum, or ``None`` from a standby controller or during an election."""
    topic_type = DescribeQuorumRequest.TopicData
    metadata_topic = topic_type(
        topic_name="__cluster_metadata", partitions=[topic_type.PartitionData(partition_index=0)]
    )
    response = connection.call(DescribeQuorumRequest(version=1, topics=[metadata_topic]))
    _require_permission(response.error_code, "Describe", "the cluster")
    log = next((log for topic in response.topics for log in topic.partitions), None)
    if response.error_code or log is None or log.error_code:
        return None
    # A node that lost its disk is listed twice. A voter's entry counts, or else the newest one.
    observers = sorted(log.observers, key=lambda replica: replica.last_caught_up_timestamp)
    replicas = (*observers, *log.current_voters)
    caught_up_at = {replica.replica_id: replica.last_caught_up_timestamp for replica in replicas}
    if (now := caught_up_at.get(log.leader_id, -1)) < 0:  # the leader's entry is the current time
        return None
    return Quorum(
        leader=log.leader_id,
        epoch=log.leader_epoch,
        voters=frozenset(voter.replica_id for voter in log.current_voters),
        lag_ms={
            node_id: now - timestamp if timestamp >= 0 else math.inf
            for node_id, timestamp in caught_up_at.items()
        },
    )


def _describe_server(connection: Connection, contact: Contact, result: Any) -> Server:
    """Build a ``Server`` from a node's DescribeConfigs result. If an authorizer could hide topics
    from us, also read which topics the broker stores."""
    settings = {entry.name: entry.value or "" for entry in result.configs}
    is_broker = settings.get("process.roles") != "controller"
    if is_broker and not contact.serves_clients:
        raise Unusable("its broker isn't accepting connections on raft.port")
    may_hide_topics = is_broker and settings.get(_AUTHORIZER) != ""
    directories = settings.get("log.dirs") or settings.get("log.dir", "")
    return Server(
        node_id=int(result.resource_name),
        is_broker=is_broker,
        log_dirs=split_paths(directories),
        fetch_timeout_ms=int(settings.get(_FETCH_TIMEOUT) or FETCH_TIMEOUT_MS),
        stored_topics=_read_stored_topics(connection) if may_hide_topics else frozenset(),
        metadata_dir=settings.get(_METADATA_DIR, ""),
    )


def _read_stored_topics(connection: Connection) -> frozenset[str]:
    """Return the topics on a broker's disks. Topic ACLs don't filter this list."""
    response = connection.call(DescribeLogDirsRequest(version=3, topics=None))
    _require_success(response.error_code, "Describe", "the cluster")
    return frozenset(topic.name for directory in response.results for topic in directory.topics)


def _read_min_isr(connection: Connection, topics: Collection[str]) -> dict[str, int]:
    """Return each topic's ``min.insync.replicas``, unless the topic has just been deleted."""
    results = _describe_configs(connection, _TOPIC, topics, (_MIN_ISR_KEY,))
    values = dict.fromkeys(topics, "")
    for result in results:
        if result.error_code == _UNKNOWN_TOPIC:
            values.pop(result.resource_name, None)
            continue
        _require_success(result.error_code, "DescribeConfigs", f"topic {result.resource_name}")
        for entry in result.configs:
            values[result.resource_name] = entry.value or ""
    for topic, value in values.items():
        if not value.isdecimal():
            raise Unusable(f"it didn't return {_MIN_ISR_KEY} for topic {topic}")
    return {topic: int(value) for topic, value in values.items()}


def _omit_added_replicas(
    connection: Connection, partitions: Iterable[Partition]
) -> Iterator[Partition]:
    """Leave out the replicas that a reassignment is copying, because their brokers are healthy. If
    the controller can't list them, they count as out of sync."""
    response = connection.call(
        ListPartitionReassignmentsRequest(
            version=0, timeout_ms=int(_CONNECTION_SECONDS * 1000), topics=None
        )
    )
    adding = {
        (topic.name, partition.partition_index): set(partition.adding_replicas)
        for topic in response.topics
        for partition in topic.partitions
    }
    for partition in partitions:
        copying = adding.get((partition.topic, partition.number), set()) - {*partition.in_sync}
        replicas = tuple(node_id for node_id in partition.replicas if node_id not in copying)
        yield partition._replace(replicas=replicas)


def _describe_topics(connection: Connection, names: Iterable[str] | None) -> Any:
    """Request the metadata of the named topics, or of all topics if ``names`` is ``None``."""
    topic = MetadataRequest.MetadataRequestTopic
    topics = None if names is None else [topic(name=name) for name in names]
    return connection.call(
        MetadataRequest(version=7, topics=topics, allow_auto_topic_creation=False)
    )


def _describe_configs(
    connection: Connection, resource_type: int, names: Iterable[str], keys: Collection[str]
) -> Any:
    resource = DescribeConfigsRequest.DescribeConfigsResource
    resources = [
        resource(resource_type=resource_type, resource_name=name, configuration_keys=list(keys))
        for name in names
    ]
    return connection.call(DescribeConfigsRequest(version=2, resources=resources)).results


def _require_permission(code: int, operation: str, resource: str) -> None:
    if code in (_TOPIC_DENIED, _CLUSTER_DENIED):
        raise Denied(
            f"the guard's Kafka user lacks the {operation} permission on {resource}. Allow "
            "Describe and DescribeConfigs on the cluster and on all topics"
        )


def _require_success(code: int, operation: str, resource: str) -> None:
    _require_permission(code, operation, resource)
    if code:
        raise Unusable(f"it returned {describe_error_code(code)} for {resource}")
