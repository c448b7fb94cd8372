"""Models the launcher and etcd's membership API on a virtual clock.

``test_overwrite.py`` runs the same scenarios on this model and on real launchers. A snapshot is its
keys as JSON, followed by their SHA-256.
"""

import hashlib
import json
import sys
from dataclasses import dataclass, field

from quorumshift.adapters.connection import NotSent
from quorumshift.adapters.http import JsonResponse
from quorumshift.domain.cluster.launchers import Launcher
from quorumshift.domain.errors import ChangeRefused, Transient
from quorumshift.domain.releases import VERSION
from quorumshift.domain.version_numbers import parse_version
from quorumshift.servers.etcd.client import EtcdClient
from quorumshift.servers.etcd.control import EtcdRaft
from tests.launcher.restore.bench import Bench

STOP_SECONDS = 57
"""How long a stopped task keeps running."""


@dataclass
class Cluster:
    """``members`` has the entries of etcd's member list, by ID."""

    id: int
    keys: set[str]
    members: dict[str, dict] = field(default_factory=dict)
    alarms: list[str] = field(default_factory=list)


@dataclass
class Disk:
    """A task's data. ``is_up`` is whether its etcd runs."""

    cluster: Cluster
    raft_id: str
    is_up: bool = True


def _encode_snapshot(keys):
    content = json.dumps(sorted(keys)).encode()
    return content + hashlib.sha256(content).digest()


class ModelClient(EtcdClient):
    def __init__(self, model):
        super().__init__(2379)
        self._model = model

    def _send(self, address, path, body, *_):
        return self._model.respond(address, path, body)

    def read_metrics(self, address, seconds):
        return f"etcd_server_quota_backend_bytes {self._model.quota_bytes}"


class ModelBench(Bench):
    """``disks`` maps each task's address to its data, or to ``None`` if it's empty.

    ``unreachable``: the addresses of the tasks that run, and don't respond.
    ``restored_member_starts``: whether etcd starts after a restore.
    ``launcher``: what every launcher reports about itself.
    """

    launcher = Launcher(parse_version(VERSION), (3, 5, 30))
    quota_bytes = 2**31

    def __init__(self, size=3):
        super().__init__()
        self.size, self.clock, self.port = size, self, self
        self.disks, self.unreachable, self.restored_member_starts = {}, set(), True
        self._seconds, self._stop_at = 1000.0, {}
        self._numbers = iter(range(1, sys.maxsize))  # itertools.count can't be deep-copied
        cluster = Cluster(next(self._numbers), set())
        for _ in range(size):
            self._join(self.start_task(), cluster)

    # The clock and ECS

    def now(self):
        return self._seconds

    def sleep(self, seconds):
        self._seconds += seconds
        for address in list(self.stopping):
            if self._seconds >= self._stop_at[address]:
                self.end_task(address)

    def stop_task(self, task, reason):
        super().stop_task(task, reason)
        self._stop_at.setdefault(task.removeprefix("arn:"), self._seconds + STOP_SECONDS)

    def start_task(self):
        address = f"10.0.0.{next(self._numbers)}"
        self.disks[address] = None
        return address

    def end_task(self, address):
        del self.disks[address]
        self.stopping.discard(address)

    def list_running(self):
        return list(self.disks)

    # The clients and the reconciler

    def connect(self):
        return EtcdRaft(ModelClient(self))

    def connect_to_snapshots(self):
        return self

    def snapshot(self, address, seconds):
        disk = self.disks.get(address)
        if disk is None or address in self.unreachable:
            raise Transient(f"no snapshot was saved: {address} did not respond")
        yield _encode_snapshot(disk.cluster.keys)

    def working_cluster(self):
        (cluster,) = self._list_working_clusters()
        return cluster

    def list_clusters_with_quorum(self):
        return {cluster.id for cluster in self._list_working_clusters()}

    def put(self, key):
        self.working_cluster().keys.add(key)

    def delete(self, key):
        self.working_cluster().keys.discard(key)

    def read_keys(self):
        return set(self.working_cluster().keys)

    def take_snapshot(self):
        return _encode_snapshot(self.read_keys())

    def regrow(self):
        """Replace each stopped task and add every empty one, but leave stopping tasks running."""
        while len(self.disks) - len(self.stopping) < self.size:
            self.start_task()
        for address, disk in self.disks.items():
            if disk is None and address not in self.stopping:
                self._join(address, self.working_cluster())

    # The launcher's recovery port

    def have_data(self, addresses):
        responding = self.disks.keys() - self.unreachable
        return {
            address: self.disks[address] is not None if address in responding else None
            for address in addresses
        }

    def fetch_launchers(self, addresses):
        responses = self.have_data(addresses).items()
        return {address: None if data is None else self.launcher for address, data in responses}

    def restart_alone(self, address, raft_id):
        disk = self.disks.get(address)
        if disk is None:
            raise Transient(f"Cannot restart {address}")
        if self._list_working_clusters() or disk.raft_id != raft_id:
            raise ChangeRefused("the cluster still has a quorum")
        disk.cluster.members = {raft_id: disk.cluster.members[raft_id]}

    def restore(self, address, size, pieces, seconds):
        """Unlike the launcher, this doesn't look for a quorum, which a partition could hide."""
        content = b"".join(pieces)
        if self.have_data([address])[address] is not False or len(content) != size:
            raise ChangeRefused("this task already has cluster data")
        try:
            keys = set(json.loads(content[:-32]))
        except ValueError:
            raise ChangeRefused("the snapshot cannot be restored") from None
        self._join(address, Cluster(next(self._numbers), keys))
        self.disks[address].is_up = self.restored_member_starts

    # etcd

    def respond(self, address, path, body):
        disk = self.disks.get(address)
        if disk is None or not disk.is_up or address in self.unreachable:
            raise NotSent("connection refused")
        cluster, leader = disk.cluster, self._find_leader(disk.cluster)
        header = {"cluster_id": str(cluster.id), "member_id": disk.raft_id}
        if path.endswith("/status"):
            status = {"version": "3.5.30", "leader": leader, "raftTerm": "2", "raftIndex": "9"}
            return JsonResponse(200, {"header": header, **status, "errors": cluster.alarms})
        needs_quorum = path.endswith(("/add", "/remove")) or body.get("linearizable")
        error = "no leader" if needs_quorum and not leader else self._change(cluster, path, body)
        if error:
            return JsonResponse(503, {"message": f"etcdserver: {error}"})
        return JsonResponse(200, {"header": header, "members": list(cluster.members.values())})

    def _change(self, cluster, path, body):
        """Apply a membership change, and return etcd's error if it refuses."""
        if path.endswith("/add"):
            voters = self._list_voters(cluster)
            if voters != self._list_live_voters(cluster):
                return "unhealthy cluster"
            if body.get("isLearner") and len(voters) < len(cluster.members):
                return "too many learner members in cluster"
            raft_id = str(next(self._numbers))
            cluster.members[raft_id] = {"ID": raft_id, **body}
        if path.endswith("/remove"):
            if cluster.members.pop(body["ID"], None) is None:
                return "member not found"
            for address, disk in self.disks.items():
                if disk and disk.raft_id == body["ID"] and address not in self.unreachable:
                    self.disks[address] = None
        return ""

    def _join(self, address, cluster):
        raft_id = str(next(self._numbers))
        cluster.members[raft_id] = {"ID": raft_id, "peerURLs": [f"http://{address}:2380"]}
        self.disks[address] = Disk(cluster, raft_id)

    def _list_voters(self, cluster):
        return [raft_id for raft_id, entry in cluster.members.items() if not entry.get("isLearner")]

    def _list_live_voters(self, cluster):
        disks = (disk for address, disk in self.disks.items() if address not in self.unreachable)
        live = {disk.raft_id for disk in disks if disk and disk.is_up}
        return [raft_id for raft_id in self._list_voters(cluster) if raft_id in live]

    def _find_leader(self, cluster):
        live = self._list_live_voters(cluster)
        return live[0] if 2 * len(live) > len(self._list_voters(cluster)) else None

    def _list_working_clusters(self):
        clusters = {disk.cluster.id: disk.cluster for disk in self.disks.values() if disk}
        return [cluster for cluster in clusters.values() if self._find_leader(cluster)]
