"""Models a team's own server, which implements ``docs/raft-over-http.yaml`` and nothing more.

It differs from etcd in what a node does outside the cluster. It learns of its removal only from a
leader of its own cluster. A survivor of a lost quorum keeps its old member list until it's admitted
again.
"""

import copy

from quorumshift.adapters.connection import NotSent
from quorumshift.adapters.http import JsonResponse
from quorumshift.domain.errors import ChangeRefused, Transient
from quorumshift.servers.http.standard import StandardRaft
from tests.launcher.restore.on_call.model import FaultyModel


class ModelRaft(StandardRaft):
    def __init__(self, model):
        super().__init__(8081)
        self._model = model

    def _call(self, method, address, path, body, seconds):
        return self._model.serve(method, address, path, body)


class OwnServerModel(FaultyModel):
    """``holds_by_id`` has the body of each member's last ``PUT /raft/hold``."""

    server = "http"

    def __init__(self, size):
        self.holds_by_id = {}
        super().__init__(size)

    def connect(self):
        return ModelRaft(self)

    def serve(self, method, address, path, body):
        if address not in self.disks or address in self.unreachable | self.hung:
            raise NotSent("connection refused")
        if not self._responds(address):
            return JsonResponse(503, {"error": "waits to be admitted"})
        disk = self.disks[address]
        if path == "/raft/status":
            return JsonResponse(200, self._build_status(disk))
        if path == "/raft/hold":
            is_alone = list(disk.cluster.members) == [disk.raft_id]
            if (self._is_paused(disk.raft_id), False) == (True, body["paused"]) or (
                body["paused"] and not is_alone
            ):
                return JsonResponse(409, {"error": "cannot change the pause"})
            self.holds_by_id[disk.raft_id] = body
            return JsonResponse(204, {})
        assert method == "DELETE"
        if self._find_leader(disk.cluster) != disk.raft_id:
            return JsonResponse(421, {"error": "this node does not lead"})
        self._change(disk.cluster, "/remove", {"ID": path.rpartition("/")[2]})
        return JsonResponse(204, {})

    def _build_status(self, disk):
        leader = self._find_leader(disk.cluster)
        members = [
            {"id": raft_id, "address": entry["peerURLs"][0][7:-5], "role": "voter"}
            for raft_id, entry in disk.cluster.members.items()
        ]
        return {
            "id": disk.raft_id,
            "cluster": str(disk.cluster.id),
            "term": int(leader or 0),  # so that each leader has its own
            "leader": leader,
            "lastIndex": 9,
            "appliedIndex": 9,
            "members": members,
            "membersCommitted": True,
            "hold": self.holds_by_id.get(disk.raft_id),
        }

    def _is_paused(self, raft_id):
        return self.holds_by_id.get(raft_id, {}).get("paused", False)

    def _find_leader(self, cluster):
        leader = super()._find_leader(cluster)
        return None if self._is_paused(leader) else leader

    def _follow_removals(self):
        for address, (cluster, _) in list(self._removals.items()):
            if address not in self.unreachable | self.hung and self._find_leader(cluster):
                self.disks[address] = None
                del self._removals[address]

    def resume(self, address):
        """A task that wakes up reads the rest of a snapshot, even beside a working cluster."""
        self.unreachable.discard(address)
        if content := self._unread_uploads.pop(address, None):
            try:
                self.restore(address, len(content), [content], 0)
            except ChangeRefused:
                return

    def restart_alone(self, address, raft_id):
        if not self._responds(address):
            raise Transient(f"Cannot restart {address} as a single-node cluster: no response")
        disk = self.disks[address]
        if disk.raft_id != raft_id or self._find_leader(disk.cluster):
            raise ChangeRefused("the cluster still has a quorum")
        self._removals.pop(address, None)
        self.holds_by_id.pop(raft_id, None)
        disk.cluster = copy.deepcopy(disk.cluster)
        disk.cluster.members = {raft_id: disk.cluster.members[raft_id]}

    def _join(self, address, cluster):
        self._removals.pop(address, None)
        super()._join(address, cluster)

    def wait(self):
        """The reconciler also admits the other survivors, which then discard their data."""
        super().wait()
        cluster = self.observe()
        if cluster.unsupported or cluster.unknown or not self.list_clusters_with_quorum():
            return
        working = self.working_cluster()
        for address, disk in self.disks.items():
            if self._responds(address) and disk.cluster is not working:
                self._join(address, working)
