"""Provides the bench with the packaged launcher and real etcd."""

import base64
import contextlib
from dataclasses import replace

import pytest

from quorumshift.adapters.access import Access, NodeCredentials, read_credentials
from quorumshift.adapters.clock import SystemClock
from quorumshift.adapters.control_port import RecoveryPort
from quorumshift.adapters.launcher_checks import LauncherChecks
from quorumshift.domain.cluster.health import evaluate_health
from quorumshift.domain.cluster.observation import RaftRole
from quorumshift.domain.errors import Transient
from quorumshift.servers.etcd.client import EtcdClient, EtcdSnapshots
from quorumshift.servers.etcd.control import EtcdRaft
from quorumshift.servers.etcd.cut_offs import EtcdCutOffs
from quorumshift.servers.etcd.signing_client import SigningEtcdClient
from quorumshift.usecases.recovery.restore_checks import RestoreChecks
from quorumshift_rehearsal.service.node import CLIENT_PORT, RECOVERY_PORT
from tests.launcher.restore.bench import Bench
from tests.launcher.secure import read_admin_secret
from tests.launcher.tasks import b64, launch_fleet
from tests.rehearsal.fleet import until
from tests.releases.checkout import check_out
from tests.service_lifecycle.terminal import Terminal

TIMEOUT_SECONDS = 10


class TextFile:
    text = ""

    def read(self):
        return self.text

    def write(self, text):
        self.text = text


class RealBench(Bench):
    """``variables``: each task's extra environment. ``credentials``: those in ``raft.secret``.

    A stopped task keeps running until the test calls ``end_task``.
    """

    def __init__(self, fleet, size, variables):
        super().__init__()
        self.fleet, self.size, self.variables = fleet, size, variables
        self.is_secure = "QUORUMSHIFT_TOKEN_KEY" in variables
        self.credentials = NodeCredentials(ca=variables.get("QUORUMSHIFT_TLS_CA", ""))
        if self.is_secure:
            self.credentials = read_credentials(read_admin_secret(variables), pytest.fail)
        self.clock, self.speaks_grpc = SystemClock(), False
        if self.is_secure:
            access = self.build_access()
            self.cut_offs = EtcdCutOffs(
                self.build_client(access), access, TextFile(), RECOVERY_PORT
            )
        self.port = RecoveryPort(
            RECOVERY_PORT,
            self.build_access() if self.is_secure else None,
            lambda: RestoreChecks(self.connect(), self.bucket).find_used_revision(),
            self.cut_offs,
        )

    def build_access(self):
        return Access(lambda: self.credentials, tls=bool(self.credentials.ca))

    def build_client(self, access=None):
        client_class = SigningEtcdClient if self.is_secure else EtcdClient
        return client_class(CLIENT_PORT, access or self.build_access(), grpc=self.speaks_grpc)

    def build_launcher_checks(self, access=None):
        return LauncherChecks(RECOVERY_PORT, access or self.build_access(), self.is_secure)

    def connect(self, access=None):
        access = access or self.build_access()
        return EtcdRaft(self.build_client(access), launchers=self.build_launcher_checks(access))

    def connect_to_snapshots(self):
        return EtcdSnapshots(self.build_client())

    def connect_as_function(self):
        access = self.build_access()  # so the two share a login
        return self.connect(access), EtcdSnapshots(self.build_client(access))

    def list_running(self):
        return list(self.fleet.tasks)

    def end_task(self, address):
        self.fleet.kill(address)
        self.stopping.discard(address)

    def find_leader(self):
        return until(lambda: evaluate_health(self.observe(), self.policy).leader).address

    def call_etcd(self, path, **body):
        client_class = SigningEtcdClient if self.is_secure else EtcdClient
        client = client_class(CLIENT_PORT, self.build_access())
        response = client.post(self.find_leader(), path, body, TIMEOUT_SECONDS)
        assert response.ok, response
        return response.body

    def enable_authentication(self, **passwords):
        """Give each user the root role, and put root's login in ``raft.secret``."""
        for name, password in passwords.items():
            self.call_etcd("/v3/auth/user/add", name=name, password=password)
            self.call_etcd("/v3/auth/user/grant", user=name, role="root")
        self.call_etcd("/v3/auth/enable")
        self.credentials = replace(self.credentials, username="root", password=passwords["root"])

    def put(self, key):
        self.call_etcd("/v3/kv/put", key=b64(key))

    def delete(self, key):
        self.call_etcd("/v3/kv/deleterange", key=b64(key))

    def read_keys(self):
        everything = {"key": b64("\0"), "range_end": b64("\0"), "keys_only": True}
        entries = self.call_etcd("/v3/kv/range", **everything).get("kvs", ())
        return {base64.b64decode(entry["key"]).decode() for entry in entries}

    def take_snapshot(self):
        return b"".join(self.connect_to_snapshots().snapshot(self.find_leader(), 60))

    def regrow(self):
        """Start a task for each one that is stopping, and make every running task a voter."""
        while len(self.fleet.tasks) - len(self.stopping) < self.size:
            self.fleet.start(**self.variables)
        until(self._take_step_towards_full_size, 180)

    def _take_step_towards_full_size(self):
        cluster, via = self.observe(), [self.find_leader()]
        waiting = [node for node in cluster.nodes if node.role is not RaftRole.VOTER]
        if not waiting:
            return len(evaluate_health(cluster, self.policy).healthy) == self.size
        node = min(waiting, key=lambda node: node.raft_id is None)
        with contextlib.suppress(Transient):
            if node.raft_id:
                self.connect().promote(node.raft_id, via)
            else:
                self.connect().admit(node.address, via)
        return False


def build_earlier_launcher(release, folder):
    terminal = Terminal(folder)
    terminal.install_quorumshift(check_out(release, folder))
    terminal.run("quorumshift init --server etcd")
    return terminal.project / "launcher.pyz"


@contextlib.contextmanager
def launch_bench(folder, size=3, release="", **variables):
    """Yield a bench whose ``size`` tasks form a healthy cluster. ``release`` is the commit whose
    launcher they run, if it isn't the current one."""
    with launch_fleet(folder, 0) as fleet:
        if release:
            fleet.launcher = build_earlier_launcher(release, folder)
        for _ in range(size):
            fleet.start(**variables)
        bench = RealBench(fleet, size, variables)
        if size:
            fleet.bootstrap()
            bench.regrow()
        yield bench
