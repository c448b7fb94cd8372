"""``quorumshift raft check`` against real etcds that share an address."""

from __future__ import annotations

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
from tests.servers.bench import leader
from tests.servers.etcd.cluster import ETCD, ROOT


def free_ports(count):
    with contextlib.ExitStack() as held:
        servers = [held.enter_context(socket.create_server(("127.0.0.1", 0))) for _ in range(count)]
        return [one.getsockname()[1] for one in servers]


class Laptop:
    """Three etcds and a spare one at ``host``, each with a port for clients and one for peers."""

    def __init__(self, directory, host):
        ports = free_ports(8)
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
        words = (f"--{name}={value}" for name, value in options.items())
        log = self._directory / f"{number}.log"
        module = "tests.servers.etcd.process"
        self._processes.append(self._spawner.python(module, ETCD, *words, log=log, cwd=ROOT))

    def view(self):
        return EtcdRaft(EtcdClient(0)).observe([f"127.0.0.1:{one}" for one in self.clients[:3]])

    def close(self):
        for process in self._processes:
            process.kill()
            process.wait()
        self._spawner.close()
        shutil.rmtree(self._directory / "data", ignore_errors=True)


@pytest.fixture(params=["127.0.0.1", "localhost"])
def laptop(request, tmp_path, monkeypatch):
    monkeypatch.setattr(EtcdRaft.__init__, "__defaults__", (None, 30.0))
    with contextlib.closing(Laptop(tmp_path, request.param)) as found:
        for number in range(3):
            found.start(number)
        while len((view := found.view()).reports) < 3 or leader(view) is None:
            assert all(process.poll() is None for process in found._processes)
            time.sleep(0.1)
        yield found


@pytest.mark.slow
def test_one_address_with_three_ports(laptop, capsys, monkeypatch):
    def check(*more, named=3):
        code = main(["raft", "check", *laptop.urls[:named], "--dialect", "etcd", *more])
        said = capsys.readouterr()
        return code, " ".join((said.out + said.err).split())

    for more in ((), ("--grpc",)):
        code, page = check(*more)
        assert code == 0, page
        assert f"127.0.0.1:{laptop.clients[2]}" in page, page
    code, page = check("--change", named=2)
    assert code == 4, page
    assert "members that you didn't pass" in page, page
    assert "transferred to" not in page, page

    spare = ("--change", "--patience", "45", "--spare", laptop.urls[3], "--peer-port")
    code, page = check(*spare, str(laptop.peers[1]))
    assert code == 2, page
    assert f"used by member 127.0.0.1:{laptop.clients[1]}" in page, page

    promote = EtcdRaft.promote

    def start_and_promote(raft, raft_id, via):
        """A stock etcd exits if it starts before its admission."""
        if raft_id != NOBODY and len(laptop._processes) == 3:
            laptop.start(3)
        promote(raft, raft_id, via)

    monkeypatch.setattr(EtcdRaft, "promote", start_and_promote)
    before = laptop.view().members
    code, page = check(*spare, str(laptop.peers[3]))
    assert code == 0, page
    assert " 0 SKIP" in page, page
    assert f"127.0.0.1:{laptop.clients[3]} is a voter" in page
    assert laptop.view().members == before
