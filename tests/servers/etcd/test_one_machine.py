"""Tests ``quorumshift raft check`` against real etcd nodes that share an IP address."""

import contextlib
import shutil
import socket
import time

import pytest

from awsstage.core.processes import Spawner
from quorumshift.cli.main import main
from quorumshift.probe.raft_check import NOBODY
from quorumshift.servers.etcd.client import EtcdClient
from quorumshift.servers.etcd.control import EtcdRaft
from tests.servers.bench import find_agreed_leader
from tests.servers.etcd.cluster import ETCD, ROOT


def find_free_ports(count):
    with contextlib.ExitStack() as stack:
        servers = [
            stack.enter_context(socket.create_server(("127.0.0.1", 0))) for _ in range(count)
        ]
        return [server.getsockname()[1] for server in servers]


class SingleHostCluster:
    """Three etcd nodes (0 to 2) and a spare (3) on ``host``. ``clients`` and ``peers`` hold their
    ports."""

    def __init__(self, directory, host):
        ports = find_free_ports(8)
        self.clients, self.peers = ports[:4], ports[4:]
        self.urls = [f"{host}:{port}" for port in self.clients]
        self._directory, self._host = directory, host
        self._spawner, self._processes = Spawner(), []

    def start(self, number):
        peers = [f"http://{self._host}:{port}" for port in self.peers[: max(3, number + 1)]]
        options = {
            "name": number,
            "data-dir": self._directory / "data" / str(number),
            "listen-client-urls": f"http://{self.urls[number]}",
            "advertise-client-urls": f"http://{self.urls[number]}",
            "listen-peer-urls": peers[number],
            "initial-advertise-peer-urls": peers[number],
            "initial-cluster": ",".join(f"{name}={url}" for name, url in enumerate(peers)),
            "initial-cluster-state": "new" if number < 3 else "existing",
        }
        arguments = (f"--{name}={value}" for name, value in options.items())
        log = self._directory / f"{number}.log"
        module = "tests.servers.etcd.process"
        self._processes.append(self._spawner.python(module, ETCD, *arguments, log=log, cwd=ROOT))

    def view(self):
        return EtcdRaft(EtcdClient(0)).observe([f"127.0.0.1:{port}" for port in self.clients[:3]])

    def close(self):
        for process in self._processes:
            process.kill()
            process.wait()
        self._spawner.close()
        shutil.rmtree(self._directory / "data", ignore_errors=True)


@pytest.fixture(params=["127.0.0.1", "localhost"])
def laptop(request, tmp_path, monkeypatch):
    """A running three-node cluster on one host. The adapter's default timeout is raised to 30
    seconds."""
    monkeypatch.setattr(EtcdRaft.__init__, "__defaults__", (None, 30.0))
    with contextlib.closing(SingleHostCluster(tmp_path, request.param)) as cluster:
        for number in range(3):
            cluster.start(number)
        while len((view := cluster.view()).reports) < 3 or find_agreed_leader(view) is None:
            assert all(process.poll() is None for process in cluster._processes)
            time.sleep(0.1)
        yield cluster


@pytest.mark.slow
def test_raft_check_distinguishes_nodes_on_the_same_host_by_port(laptop, capsys, monkeypatch):
    """``--change`` fails (exit code 4) if a member is left out, and rejects (exit code 2) a peer
    port that's in use. Otherwise, it adds the spare node and removes it again."""

    def check(*more, named=3):
        code = main(["raft", "check", *laptop.urls[:named], "--dialect", "etcd", *more])
        said = capsys.readouterr()
        return code, " ".join((said.out + said.err).split())

    for more in ((), ("--grpc",)):
        code, output = check(*more)
        assert code == 0, output
        assert f"127.0.0.1:{laptop.clients[2]}" in output, output
    code, output = check("--change", named=2)
    assert code == 4, output
    assert "members that you didn't pass" in output, output
    assert "transferred to" not in output, output  # no leadership transfer was made

    spare = ("--change", "--patience", "45", "--spare", laptop.urls[3], "--peer-port")
    code, output = check(*spare, str(laptop.peers[1]))
    assert code == 2, output
    assert f"used by member 127.0.0.1:{laptop.clients[1]}" in output, output

    promote = EtcdRaft.promote

    def start_and_promote(raft, raft_id, via):
        """A stock etcd exits if it starts before its admission."""
        # NOBODY is the nonexistent member ID that `raft check` probes with.
        if raft_id != NOBODY and len(laptop._processes) == 3:
            laptop.start(3)
        promote(raft, raft_id, via)

    monkeypatch.setattr(EtcdRaft, "promote", start_and_promote)
    before = laptop.view().members
    code, output = check(*spare, str(laptop.peers[3]))
    assert code == 0, output
    assert " 0 SKIP" in output, output
    assert f"127.0.0.1:{laptop.clients[3]} is a voter" in output
    assert laptop.view().members == before
