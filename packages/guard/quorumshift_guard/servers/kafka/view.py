"""Decides whether each Kafka node is ready, and whether it may stop.

The rules follow Strimzi's ``KafkaQuorumCheck`` and ``KafkaAvailability``. A node is reported as
unhealthy only for its own problems, so that the guard can tell which node to replace.

A task *claims* the node ID that it reports. An *unclaimed* ID belongs to a voter or a replica, but
no readable task reports it.
"""

from collections import Counter, defaultdict
from collections.abc import Collection, Iterator, Sequence

from quorumshift.domain.cluster.data_loss import add_data_locations, find_misplaced_data
from quorumshift.domain.cluster.observation import (
    MemberListSource,
    MemberStatus,
    RaftMember,
    RaftRole,
    RaftView,
    Task,
)
from quorumshift.domain.cluster.observation import quorum as majority
from quorumshift.domain.cluster.storage import NodeData, is_on_volume
from quorumshift_guard.servers.kafka.model import NO_LEADER, Cluster, Failure, Partition, Server
from quorumshift_guard.servers.kafka.replication import find_unreachable_leaders

_MAX_LISTED_TOPICS = 20
"""How many topics a warning names."""
_UNKNOWN_COPIES = "it may hold the only copy of a partition"
_NO_VOLUME = "its log.dirs isn't on a persistent volume"


def build_view(cluster: Cluster, tasks: Sequence[Task]) -> RaftView:
    """Return a report for each task. As with a declared server, a node's ID is its address."""
    if tasks and (reasons := _explain_unreadable(cluster)):
        return RaftView((), MemberListSource.UNKNOWN, reports={}, unknown=reasons)
    rules = Rules(cluster, tasks)
    reports = {task.address: report for task in tasks if (report := rules.build_status(task))}
    members = tuple(RaftMember(task.address, task.address, RaftRole.VOTER) for task in tasks)
    return RaftView(
        members, MemberListSource.DECLARED, reports, warnings=dict(rules.find_warnings(tasks))
    )


def _explain_unreadable(cluster: Cluster) -> tuple[str, ...]:
    """Return why the whole cluster is unreadable: no node responded, or access errors hide its
    state. Nodes with the same error share a sentence. Return an empty tuple if it's readable."""
    failures = cluster.failures
    denied = {address: failure for address, failure in failures.items() if failure.denied}
    # If other nodes are readable, a single denial is treated as that node's own problem.
    if denied and cluster.metadata is None and (len(denied) > 1 or not cluster.servers):
        failures = denied
    elif cluster.servers or any(failure.responded for failure in failures.values()):
        return ()
    addresses = defaultdict(list)
    for address, failure in sorted(failures.items()):
        addresses[failure.why].append(address)
    return tuple(f"{', '.join(group)}: {why}." for why, group in addresses.items())


def _find_misplaced(cluster: Cluster, tasks: Sequence[Task]) -> dict[str, str]:
    """Find the replacements whose data is no longer on a volume, with a reason for each address.
    Brokers and controllers are compared separately, because their storage may differ."""
    by_role: dict[bool, dict[str, tuple[str, ...]]] = {True: {}, False: {}}
    for address, server in cluster.servers.items():
        by_role[server.is_broker][address] = server.vital_dirs
    return find_misplaced_data(tasks, by_role[True]) | find_misplaced_data(tasks, by_role[False])


class Rules:
    """The safety rules for one observation."""

    def __init__(self, cluster: Cluster, tasks: Sequence[Task] = ()) -> None:
        self._cluster = cluster
        self._quorum = cluster.quorum
        self._partitions = cluster.metadata.partitions if cluster.metadata else ()
        self._hosted: dict[int, list[Partition]] = defaultdict(list)
        for partition in self._partitions:
            for node_id in partition.replicas:
                self._hosted[node_id].append(partition)
        self._claims = Counter(server.node_id for server in cluster.servers.values())
        voters = self._quorum.voters if self._quorum else ()
        self._unclaimed = sorted({*voters, *self._hosted} - self._claims.keys())
        self._unreachable = find_unreachable_leaders(cluster.metadata) if cluster.metadata else ()
        self._misplaced = _find_misplaced(cluster, tasks)

    def build_status(self, task: Task) -> MemberStatus | None:
        """Report whether a task is ready and whether it's safe to stop. Return ``None`` if it
        didn't respond and nothing depends on it."""
        is_leader = False
        if server := self._cluster.servers.get(task.address):
            unready = self.explain_unready(server)
            data_loss = ""
            if misplaced := self._misplaced.get(task.address):
                # Its real data is still on the volume, where a revert will find it.
                unready = f"node {server.node_id} {misplaced}"
            elif server.is_broker:
                has_volume = is_on_volume(server.log_dirs, task.volumes)
                risk = task.explain_data_move(server.log_dirs) if has_volume else _NO_VOLUME
                data_loss = self._explain_data_loss([server.node_id], risk)
            stop_risk = data_loss or self.explain_outage(server.node_id)
            is_leader = self._quorum is not None and server.node_id == self._quorum.leader
        else:
            failure = self._cluster.failures[task.address]
            unready = failure.why
            data_loss = self._explain_unreadable_data_loss(task)
            stop_risk = self._explain_unreadable_stop_risk(task, failure, data_loss)
            if not (failure.responded or stop_risk):
                return None
        if unready and stop_risk:  # the guard shows only unhealthy_reason if both are set
            unready = f"{unready}. It is not safe to stop: {stop_risk}"
        report = MemberStatus(
            raft_id=task.address,
            term=0,
            leader=task.address if is_leader else None,
            last_index=0,
            applied_index=0,
            unhealthy_reason=f"is not ready: {unready}" if unready else "",
            needed=f"is not safe to stop: {stop_risk}" if stop_risk else "",
            loses_data=bool(data_loss),
            cannot_leave=is_leader,  # otherwise the guard would sort by availability zone first
        )
        if not (server and server.is_broker):
            return report
        unreplicated = (
            partition.name
            for partition in self._hosted[server.node_id]
            if len(partition.replicas) == 1
        )
        # Record where the data is, so that the guard notices if the replacement looks elsewhere.
        return add_data_locations(
            report, task, NodeData(server.log_dirs, only_copy=next(unreplicated, ""))
        )

    def explain_unready(self, server: Server) -> str:
        """Return why a node isn't ready, or an empty string."""
        node_id = server.node_id
        if self._claims[node_id] > 1:
            return f"another task also has node.id {node_id}"
        if not (self._quorum and self._quorum.is_following(node_id)):
            return f"node {node_id} hasn't caught up with the active controller"
        if not server.is_broker:
            return ""
        if self._cluster.metadata is None:
            return "no broker returned current partition metadata"
        if node_id not in self._cluster.metadata.brokers:
            return f"broker {node_id} is fenced"
        if address := self._cluster.wrong_addresses.get(node_id):
            return (
                f"broker {node_id} advertises {address} to clients, which doesn't accept "
                "connections. Check advertised.listeners"
            )
        if node_id in self._unreachable:
            return (
                f"no follower can replicate from broker {node_id}. Check its advertised "
                "inter-broker address, certificate and security group"
            )
        # Don't blame a follower for a leader that no broker can replicate from.
        hosted = (
            partition
            for partition in self._hosted[node_id]
            if partition.leader not in self._unreachable
        )
        if behind := [partition.name for partition in hosted if node_id not in partition.in_sync]:
            return f"broker {node_id} is out of sync for partition {_format_names(behind)}"
        return ""

    def explain_outage(self, node_id: int) -> str:
        """Return why stopping a node would interrupt writes, or an empty string."""
        return self._explain_quorum_loss(node_id) or self._explain_write_loss(node_id)

    def _explain_unreadable_stop_risk(self, task: Task, failure: Failure, data_loss: str) -> str:
        """Return why a task that we can't read isn't safe to stop, or an empty string.

        The task may be any unclaimed node. If it has no lock, it's a replacement that never became
        ready, which must not block its own rollback.
        """
        if not task.locked_until:
            return ""
        if failure.denied:
            return "the guard can't check it"
        return data_loss or next(filter(None, map(self.explain_outage, self._unclaimed)), "")

    def _explain_unreadable_data_loss(self, task: Task) -> str:
        """Return why stopping a locked task that we can't read may lose data, or an empty
        string."""
        # Its log.dirs is unknown, so assume that it could be the same as any other broker's.
        brokers = [server for server in self._cluster.servers.values() if server.is_broker]
        keeps_data = bool(task.volumes) and all(
            is_on_volume(broker.log_dirs, task.volumes) for broker in brokers
        )
        risk = task.explain_data_move() if keeps_data else _NO_VOLUME
        return self._explain_data_loss(self._unclaimed, risk) if task.locked_until else ""

    def _explain_data_loss(self, node_ids: Sequence[int], risk: str) -> str:
        """Return why replacing a task may lose a partition's only current copy, or an empty string.

        ``node_ids`` are the IDs that the task may have. ``risk`` is why its replacement may start
        without data, and is empty if the data will survive.
        """
        if not risk:
            return ""
        if self._cluster.metadata is None:
            return f"{_UNKNOWN_COPIES}, and {risk}"
        for node_id in node_ids:
            hosted = self._hosted[node_id]
            if sole_copies := [
                partition.name for partition in hosted if {*partition.in_sync} <= {node_id}
            ]:
                return (
                    f"broker {node_id} has the only current copy of partition "
                    f"{_format_names(sole_copies)}, and {risk}"
                )
        return ""

    def _explain_quorum_loss(self, node_id: int) -> str:
        """Return why the KRaft quorum can't spare this node, or an empty string."""
        quorum = self._quorum
        # A voter that has already fallen behind adds nothing to the quorum, so it may stop.
        if not (quorum and node_id in quorum.voters and quorum.is_following(node_id)):
            return ""
        others = sum(map(quorum.is_caught_up, quorum.voters - {node_id}))
        required = majority(len(quorum.voters))
        if others >= required:
            return ""
        return (
            f"without controller {node_id}, only {others} of {len(quorum.voters)} voters would be "
            f"caught up ({required} required)"
        )

    def _explain_write_loss(self, node_id: int) -> str:
        """Describe the partitions that would be below ``min.insync.replicas`` without this broker,
        or return an empty string.

        Skip partitions that have no leader, or never have a replica to spare. A ``disputed``
        replica, which only one of two brokers lists as in sync, may be needed but isn't relied on.
        """
        at_risk = [
            partition.name
            for partition in self._hosted[node_id]
            if partition.tolerates_restart and partition.leader != NO_LEADER
            # An unreachable leader's partitions can be fixed only by replacing that leader.
            if partition.leader not in self._unreachable
            if node_id in (*partition.in_sync, *partition.disputed)
            if len({*partition.in_sync} - {node_id}) < partition.minimum
        ]
        if not at_risk:
            return ""
        return (
            f"without broker {node_id}, partition {_format_names(at_risk)} would be below "
            "min.insync.replicas"
        )

    def find_warnings(self, tasks: Sequence[Task]) -> Iterator[tuple[str, str]]:
        """Yield each lasting risk, with what to do about it."""
        if topics := {
            partition.topic for partition in self._partitions if not partition.tolerates_restart
        }:
            yield (
                "these topics have no replica to spare, so acks=all writes to them fail while one "
                f"of their brokers restarts: {_format_names(topics, _MAX_LISTED_TOPICS)}",
                "give them more replicas than min.insync.replicas. The guard doesn't wait for them",
            )
        if topics := set(self._find_single_copies(tasks)):
            yield (
                "these topics have their only replica on a broker without a persistent volume: "
                f"{_format_names(topics, _MAX_LISTED_TOPICS)}",
                "add replicas or delete the topics. Until then, deployments wait at that broker",
            )
        if self._quorum and majority(len(self._quorum.voters)) == len(self._quorum.voters):
            yield (
                "the KRaft quorum can't tolerate the restart of any controller",
                "run at least three controllers. Until then, deployments wait at a controller",
            )
        if self._unclaimed and not self._cluster.failures:
            yield (
                f"no task was found for these node IDs: {', '.join(map(str, self._unclaimed))}",
                "unless they are restarting, add their ECS services to cluster.services",
            )

    def _find_single_copies(self, tasks: Sequence[Task]) -> Iterator[str]:
        """Yield the topics with a partition whose only replica isn't on a persistent volume."""
        for task in tasks:
            server = self._cluster.servers.get(task.address)
            if server and not is_on_volume(server.log_dirs, task.volumes):
                hosted = self._hosted[server.node_id]
                yield from (partition.topic for partition in hosted if len(partition.replicas) == 1)


def _format_names(names: Collection[str], limit: int = 1) -> str:
    shown = ", ".join(sorted(names)[:limit])
    return f"{shown} and {len(names) - limit:,} more" if len(names) > limit else shown
