"""Adds failing tasks, ECS and the reconciler to the model of etcd and its launcher.

A removed member keeps a copy of the data and of the member list. Its etcd exits once a former peer
tells it of the removal, and its launcher deletes the copy only once a quorum confirms that.
"""

import copy
import json
from concurrent.futures import Executor, Future

from quorumshift.adapters.connection import NotSent
from quorumshift.domain.cluster.health import evaluate_health
from quorumshift.domain.errors import ChangeRefused, Transient
from quorumshift.domain.reconciler.repair import why_not_replaceable
from tests.launcher.restore.model import STOP_SECONDS, ModelBench
from tests.launcher.restore.on_call.faults import Fault

_CHANGE_SECONDS = 0.6
_WIPE_SECONDS = 1.5
"""Longer than two membership changes, so that several removed members can still have files."""
_POLL_SECONDS_AFTER_FAULT = 10
"""Makes the product poll less often while it waits for a failed task, which saves CPU time."""


class InlineExecutor(Executor):
    """Replaces the etcd adapter's threads, which the model doesn't need."""

    def __init__(self, max_workers):
        pass

    def submit(self, function, /, *arguments, **keywords):
        future = Future()
        future.set_result(function(*arguments, **keywords))
        return future


class FaultyModel(ModelBench):
    """``unreachable`` has the frozen tasks, and ``hung`` those of which only etcd is."""

    def __init__(self, size):
        self.hung = set()
        self._removals = {}
        self._unread_uploads = {}
        self._shortest_sleep = 0
        super().__init__(size)

    # What the incident uses

    def start_task(self):
        address = f"10.0.0.{100 + next(self._numbers)}"  # so that addresses sort by age
        self.disks[address] = None
        return address

    def find_leader(self):
        return evaluate_health(self.observe(), self.policy).leader.address

    def inject(self, fault, address):
        self._shortest_sleep = _POLL_SECONDS_AFTER_FAULT
        if fault is Fault.KILL:
            self.end_task(address)
        elif fault is not Fault.HANG:
            self.unreachable.add(address)
        elif self.disks[address]:
            self.hung.add(address)

    def resume(self, address):
        """A task that wakes up still reads a snapshot that is in its socket's buffer."""
        self.unreachable.discard(address)
        content = self._unread_uploads.pop(address, None)
        if content and not self.list_clusters_with_quorum():
            try:
                super().restore(address, len(content), [content], 0)
            except ChangeRefused:
                return

    def replace_lost_tasks(self):
        while len(self.disks) - len(self.stopping) < self.size:
            self.start_task()

    def wait(self):
        """Let ECS end and replace tasks, and let the reconciler do what it can."""
        self.sleep(STOP_SECONDS)
        self.replace_lost_tasks()
        cluster = self.observe()
        if cluster.unsupported or cluster.unknown or not self.list_clusters_with_quorum():
            return
        working = self.working_cluster()
        for node in cluster.voters:
            if not node.task:
                del working.members[node.raft_id]
        if self._list_voters(working) == self._list_live_voters(working):
            for address, disk in self.disks.items():
                if disk is None and address not in self.unreachable:
                    self._join(address, working)

    def replace_node(self, address):
        """Do what ``quorumshift replace`` does, and return its refusal if there is one."""
        cluster = self.observe()
        node = cluster.node(address)
        if refusal := why_not_replaceable(cluster, node, self.connect().dialect, self.policy):
            return refusal
        self.working_cluster().members.pop(node.raft_id, None)
        self.end_task(address)
        return ""

    def write_everywhere(self, key):
        """Offer a write to every cluster, and return how many acknowledged it."""
        clusters = self._list_working_clusters()
        for cluster in clusters:
            cluster.keys.add(key)
        return len(clusters)

    def snapshot(self, address, seconds):
        if not self._responds(address):
            raise Transient(f"no snapshot was saved: {address} did not respond")
        yield from super().snapshot(address, seconds)

    def holds(self, snapshot, key):
        return json.dumps(key).encode() in snapshot

    def list_tasks_with_files(self):
        return [address for address, disk in self.disks.items() if disk]

    # ECS and the launcher

    def sleep(self, seconds):
        super().sleep(max(seconds, self._shortest_sleep))
        self._follow_removals()

    def stop_task(self, task, reason):
        if task.removeprefix("arn:") in self.disks:
            super().stop_task(task, reason)

    def end_task(self, address):
        super().end_task(address)
        self._removals.pop(address, None)
        self._unread_uploads.pop(address, None)

    def restore(self, address, size, pieces, seconds):
        if address not in self.disks:
            raise Transient(f"Cannot start {address} from the snapshot: connection refused")
        content = b"".join(pieces)
        if address not in self.disks:
            raise Transient(f"Cannot start {address} from the snapshot: connection reset")
        if address in self.unreachable:
            self._unread_uploads[address] = content
            self.sleep(seconds)
            raise Transient(f"Cannot start {address} from the snapshot: timed out")
        super().restore(address, size, [content], seconds)

    def restart_alone(self, address, raft_id):
        """The learners stay, as they do if etcd's log has a Raft snapshot."""
        if address not in self.disks or address in self.unreachable:
            raise Transient(f"Cannot restart {address} as a single-node cluster: no response")
        if not self._responds(address) or self.disks[address].raft_id != raft_id:
            raise ChangeRefused("etcd in this task did not respond")
        if self._list_working_clusters():
            raise ChangeRefused("the cluster still has a quorum")
        cluster = self.disks[address].cluster
        self._removals.pop(address, None)
        self._remove(cluster, set(self._list_voters(cluster)) - {raft_id})

    # etcd

    def respond(self, address, path, body):
        if address in self.hung:
            raise NotSent("timed out")
        return super().respond(address, path, body)

    def _change(self, cluster, path, body):
        if not path.endswith("/remove") or body["ID"] not in cluster.members:
            return super()._change(cluster, path, body)
        self._remove(cluster, {body["ID"]})
        self._seconds += _CHANGE_SECONDS
        self._follow_removals()
        return ""

    def _remove(self, cluster, raft_ids):
        for address, disk in self.disks.items():
            if disk and disk.cluster is cluster and disk.raft_id in raft_ids:
                disk.cluster = copy.deepcopy(cluster)
                self._removals[address] = (cluster, self.now())
        for raft_id in raft_ids:
            del cluster.members[raft_id]
        self._follow_removals()

    def _follow_removals(self):
        for address, (cluster, removed_at) in list(self._removals.items()):
            disk = self.disks[address]
            if address in self.unreachable | self.hung:
                continue
            if self._list_live_voters(cluster):
                disk.is_up = False
            is_due = not disk.is_up and self.now() >= removed_at + _WIPE_SECONDS
            if is_due and self._list_working_clusters():
                self.disks[address] = None
                del self._removals[address]

    def _responds(self, address):
        disk = self.disks.get(address)
        return bool(disk and disk.is_up) and address not in self.unreachable | self.hung

    def _list_live_voters(self, cluster):
        disks = (disk for address, disk in self.disks.items() if self._responds(address))
        live = {disk.raft_id for disk in disks if disk.cluster is cluster}
        return [raft_id for raft_id in self._list_voters(cluster) if raft_id in live]

    def _list_working_clusters(self):
        clusters = {id(disk.cluster): disk.cluster for disk in self.disks.values() if disk}
        return [cluster for cluster in clusters.values() if self._find_leader(cluster)]
