"""Observes a Kafka cluster in three rounds: the quorum, each node's ID, and the partitions."""

from collections import Counter
from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import replace
from functools import reduce
from typing import Any, NoReturn

from quorumshift.adapters.connection import CallFailed, Untrusted, in_parallel
from quorumshift.domain.cluster.observation import Colour, RaftView, Task
from quorumshift.domain.cluster.policy import Capabilities
from quorumshift.domain.errors import ChangeRefused
from quorumshift.servers.statuses import view_if_unqueryable
from quorumshift_guard.servers.kafka import KIND
from quorumshift_guard.servers.kafka.client import KafkaClient
from quorumshift_guard.servers.kafka.connection import Denied, Unusable
from quorumshift_guard.servers.kafka.model import (
    NO_LEADER,
    Cluster,
    Contact,
    Failure,
    Metadata,
    Quorum,
    Server,
)
from quorumshift_guard.servers.kafka.view import build_view

_METADATA_SOURCE_COUNT = 2
"""How many brokers are asked for the partitions. Each responds from its own cache, which can be
stale, so a replica counts as in sync only if both list it."""


class KafkaNodes:
    """Implements ``ports.RaftControl`` for reading only. It refuses every membership change."""

    abilities = KIND.abilities

    def __init__(self, client: KafkaClient, dialect: Capabilities) -> None:
        self.dialect = dialect
        self._client = client
        self._last_ids: dict[str, list[int]] = {}
        """Each address's last ID. Tried first: a node logs each request for another node's ID."""

    def observe_tasks(self, tasks: Sequence[Task]) -> RaftView:
        """Report whether each task is ready, and whether it may stop."""
        addresses = [task.address for task in tasks]
        if tasks and (view := view_if_unqueryable(addresses, self._client.access.refresh)):
            return view
        locked = {task.address for task in tasks if task.locked_until}
        cluster = self.read_cluster(addresses, locked)
        wrong_addresses = self._find_wrong_addresses(cluster, tasks)
        return build_view(replace(cluster, wrong_addresses=wrong_addresses), tasks)

    def _find_wrong_addresses(self, cluster: Cluster, tasks: Sequence[Task]) -> dict[int, str]:
        """Return the replacement brokers' advertised addresses that accept no connection, by node
        ID.

        If no broker's address accepts a connection, return nothing: the guard has no route to them,
        which says nothing about the new version.
        """
        advertised = cluster.metadata.advertised if cluster.metadata else {}
        # An `unproven` task is one that an unfinished deployment started.
        servers = (cluster.servers.get(task.address) for task in tasks if task.unproven)
        replacement_ids = {server.node_id for server in servers if server} & advertised.keys()
        if not replacement_ids:
            return {}
        reachable = self._client.find_reachable(advertised)
        if not reachable:
            return {}
        return {
            node_id: "{}:{}".format(*advertised[node_id]) for node_id in replacement_ids - reachable
        }

    def observe(self, addresses: Sequence[str]) -> RaftView:
        """Observe the nodes without task details from ECS, so none is known to have a volume."""
        return self.observe_tasks(
            [Task(arn="", address=address, colour=Colour.BLUE, ready=True) for address in addresses]
        )

    def read_cluster(self, addresses: Sequence[str], locked: Collection[str] = ()) -> Cluster:
        """Read the quorum, then each node's ID and settings, and then the partitions.

        ``locked`` has the addresses of the nodes that were in the cluster before any replacement.
        """
        failures: dict[str, Failure] = {}
        contacts = _query_nodes(self._client.contact, addresses, failures)
        failures |= _find_foreign_brokers(contacts, locked)
        contacts = _omit_addresses(contacts, failures)
        quorum = _choose_quorum(contacts.values())
        if quorum is None:
            leaderless = Failure("no active controller was found, so the KRaft quorum may be lost")
            return Cluster(failures=failures | dict.fromkeys(contacts, leaderless))
        ids = sorted(quorum.lag_ms)

        def read_server(address: str) -> Server:
            return self._client.read_server(
                contacts[address], (self._last_ids.get(address, []), ids)
            )

        servers = _query_nodes(read_server, list(contacts), failures)
        self._last_ids = {address: [server.node_id] for address, server in servers.items()}
        for server in servers.values():
            if server.node_id == quorum.leader:
                quorum = replace(quorum, fetch_timeout_ms=server.fetch_timeout_ms)
        sources = _rank_metadata_sources(servers, quorum, locked)
        stored_topics = frozenset[str]().union(
            *(servers[address].stored_topics for address in sources)
        )

        def read_metadata(address: str) -> Metadata:
            return self._client.read_metadata(contacts[address], stored_topics)

        responses = _query_nodes(read_metadata, sources[:_METADATA_SOURCE_COUNT], failures)
        # Try one more source, because one broken broker must not block its own replacement.
        if len(responses) < _METADATA_SOURCE_COUNT:
            responses |= _query_nodes(
                read_metadata,
                sources[_METADATA_SOURCE_COUNT : _METADATA_SOURCE_COUNT + 1],
                failures,
            )
        metadata = reduce(_merge_metadata, responses.values()) if responses else None
        return Cluster(_omit_addresses(servers, failures), failures, quorum, metadata)

    def _refuse(self, *_: Any, **__: Any) -> NoReturn:
        raise ChangeRefused("quorumshift never changes the members of a Kafka cluster")

    admit = promote = transfer = remove = _refuse


def _query_nodes[T](
    read: Callable[[str], T], addresses: Sequence[str], failures: dict[str, Failure]
) -> dict[str, T]:
    """Call ``read`` for all addresses in parallel. Return the successful results by address, and
    add the errors to ``failures``."""

    def attempt(address: str) -> T | Failure:
        try:
            return read(address)
        except Untrusted as error:
            why = f'{str(error).rstrip(".")}. Check raft.tls_name, and "ca" in raft.secret'
            return Failure(why, denied=True)
        except CallFailed as error:
            return Failure(
                str(error), responded=isinstance(error, Unusable), denied=isinstance(error, Denied)
            )

    results = {}
    for address, result in zip(addresses, in_parallel(attempt, addresses), strict=True):
        if isinstance(result, Failure):
            failures[address] = result
        else:
            results[address] = result
    return results


def _omit_addresses[T](by_address: Mapping[str, T], addresses: Collection[str]) -> dict[str, T]:
    return {address: value for address, value in by_address.items() if address not in addresses}


def _find_foreign_brokers(
    contacts: Mapping[str, Contact], locked: Collection[str]
) -> dict[str, Failure]:
    """Find the brokers whose cluster ID differs from that of most locked brokers."""
    ids = {address: contact.cluster for address, contact in contacts.items() if contact.cluster}
    sizes = Counter(ids.values())
    locks = Counter(cluster for address, cluster in ids.items() if address in locked)
    expected_id = max(sizes, key=lambda cluster: (locks[cluster], sizes[cluster]), default="")
    return {
        address: Failure(f"its cluster ID is {cluster} instead of {expected_id}")
        for address, cluster in ids.items()
        if cluster != expected_id
    }


def _choose_quorum(contacts: Collection[Contact]) -> Quorum | None:
    """Return the newest description. A controller that was formatted with ``--standalone`` on an
    empty disk leads a quorum of its own, so the number of voters comes before the epoch."""
    quorums = (contact.quorum for contact in contacts if contact.quorum)
    return max(quorums, key=lambda quorum: (len(quorum.voters), quorum.epoch), default=None)


def _rank_metadata_sources(
    servers: Mapping[str, Server], quorum: Quorum, locked: Collection[str]
) -> list[str]:
    """Return the addresses of the brokers to ask for metadata, best first.

    Caught-up brokers come first. Among them, a replacement (which has no lock) is preferred,
    because its metadata can't be from before its own restart.
    """
    ranked = sorted(
        (not quorum.is_caught_up(server.node_id), address in locked, address)
        for address, server in servers.items()
        if server.is_broker and quorum.is_following(server.node_id)
    )
    return [address for *_, address in ranked]


def _merge_metadata(first: Metadata, second: Metadata) -> Metadata:
    """Combine two brokers' metadata, keeping the more cautious value wherever they differ.

    A replica is ``disputed`` if only one of the brokers lists it as in sync.
    """
    merged = {(partition.topic, partition.number): partition for partition in first.partitions}
    for partition in second.partitions:
        key = partition.topic, partition.number
        other = merged.setdefault(key, partition)
        if other != partition:
            merged[key] = partition._replace(
                replicas=tuple(dict.fromkeys((*partition.replicas, *other.replicas))),
                in_sync=tuple(node for node in partition.in_sync if node in other.in_sync),
                minimum=max(partition.minimum, other.minimum),
                leader=partition.leader if other.leader == NO_LEADER else other.leader,
                disputed=tuple({*partition.in_sync} ^ {*other.in_sync}),
            )
    return Metadata(first.brokers & second.brokers, list(merged.values()), first.advertised)
