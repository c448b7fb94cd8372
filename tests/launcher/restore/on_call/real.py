"""Adds failing tasks, ECS and the reconciler to the bench with real launchers and etcd."""

import contextlib
import os
import signal

from quorumshift.adapters.connection import CallFailed, in_parallel
from quorumshift.domain.cluster.health import evaluate_health
from quorumshift.domain.cluster.observation import RaftRole
from quorumshift.domain.cluster.policy import Policy
from quorumshift.domain.errors import Transient
from tests.launcher.restore.on_call.faults import Fault
from tests.launcher.restore.on_call.terminal import Terminal
from tests.launcher.restore.real import RealBench, launch_bench
from tests.launcher.tasks import b64
from tests.rehearsal.fleet import until

_WRITE_SECONDS = 0.5


class FaultyTasks(RealBench):
    """Has the methods of ``FaultyModel`` that an incident uses, except ``replace_node``."""

    policy = Policy(stabilisation_seconds=2, settle_deadline_seconds=20)

    def __init__(self, fleet, size):
        super().__init__(fleet, size, {})
        self._suspended = {}

    def inject(self, fault, address):
        if fault is Fault.KILL:
            self.end_task(address)
            return
        launcher = None if fault is Fault.HANG else self.fleet.tasks[address].pid
        self._suspended[address] = list(filter(None, (launcher, self.fleet.etcd(address))))
        for process in self._suspended[address]:
            os.kill(process, signal.SIGSTOP)

    def resume(self, address):
        for process in self._suspended.pop(address):
            os.kill(process, signal.SIGCONT)

    def end_task(self, address):
        """End etcd too, which would otherwise outlive its launcher for a moment."""
        self._suspended.pop(address, None)
        if etcd := self.fleet.etcd(address):
            with contextlib.suppress(ProcessLookupError):
                os.kill(etcd, signal.SIGKILL)
        super().end_task(address)

    def wait(self):
        for address in list(self.stopping):
            self.end_task(address)
        while len(self.fleet.tasks) < self.size:
            self.fleet.listening()
        if self.list_clusters_with_quorum() and not self.observe().restore:
            until(self._reconcile, 180)

    def _reconcile(self):
        """Take one step towards making each responsive task a healthy voter. Return if all are."""
        cluster = self.observe()
        nodes = [node for node in cluster.nodes if node.address not in self._suspended]
        waiting = [node for node in nodes if node.role is not RaftRole.VOTER]
        if not waiting:
            return len(evaluate_health(cluster, self.policy).healthy) == len(nodes)
        node, via = min(waiting, key=lambda node: node.raft_id is None), [self.find_leader()]
        with contextlib.suppress(Transient):
            if node.raft_id:
                self.connect().promote(node.raft_id, via)
            else:
                self.connect().admit(node.address, via)
        return False

    def write_everywhere(self, key):
        client = self.build_client()

        def put(address):
            with contextlib.suppress(CallFailed):
                response = client.post(address, "/v3/kv/put", {"key": b64(key)}, _WRITE_SECONDS)
                return response.body["header"]["cluster_id"] if response.ok else None

        return len(set(in_parallel(put, self.list_running())) - {None})

    def holds(self, snapshot, key):
        return key.encode() in snapshot

    def list_tasks_with_files(self):
        has_data = self.port.have_data(self.list_running())
        return [address for address in has_data if has_data[address]]

    def ask_colleague(self, command):
        return Terminal(self).run(command, confirms=False)


@contextlib.contextmanager
def launch_faulty_tasks(folder, size):
    with launch_bench(folder, size) as bench:
        yield FaultyTasks(bench.fleet, size)
