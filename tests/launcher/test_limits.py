"""Tests that no client can use up a task's memory, or keep other clients out."""

import asyncio
import contextlib
import http.client
import json
import resource
import socket
from pathlib import Path

import pytest

from quorumshift.launcher import wire
from quorumshift.launcher.limits import OutOfMemory, RequestMemory
from quorumshift.launcher.task import Task
from quorumshift.servers.etcd.launcher.client import Gateway, View
from quorumshift.servers.etcd.launcher.proxy import Proxy
from tests.etcd_clients.program import EtcdLoad
from tests.etcd_releases import CURRENT, build_path
from tests.launcher.frames import DATA, HEADERS, RawClient
from tests.launcher.secure import (
    PORT,
    Application,
    build_secure_variables,
    build_tls,
    read_client_secret,
    write_pem_files,
)
from tests.launcher.tasks import b64, launch_fleet, put_key, request_json
from tests.rehearsal.fleet import Metadata, until

MEBIBYTE = 1 << 20
TASK_MEBIBYTES, LAUNCHER_MEBIBYTES = 512, 128
CONNECTIONS = 768
"""What docs/servers/etcd.md promises a task of this size."""


def test_the_largest_holder_of_the_requests_memory_makes_room():
    async def hold(memory, size):
        async with memory.hold() as note_memory:
            note_memory(size)
            await asyncio.sleep(0)
            await asyncio.sleep(0)
            await asyncio.sleep(0)
        return size // MEBIBYTE

    async def compete(*sizes):
        memory = RequestMemory(10 * MEBIBYTE)
        holders = (hold(memory, size * MEBIBYTE) for size in sizes)
        results = await asyncio.gather(*holders, return_exceptions=True)
        assert await hold(memory, 10 * MEBIBYTE) == 10  # they have returned everything
        return [None if isinstance(result, OutOfMemory) else result for result in results]

    assert asyncio.run(compete(4, 6)) == [4, 6]
    assert asyncio.run(compete(9, 2, 3)) == [None, 2, 3]
    assert asyncio.run(compete(2, 11)) == [2, None]


@pytest.mark.parametrize(
    ("sent", "response"),
    [
        pytest.param(b"", b"", id="silence"),
        pytest.param(b"PRI * HTTP", b"", id="half-a-preface"),
        pytest.param(b"POST /v3/kv/put HTTP/1.1\r\nHo", b"", id="half-a-head"),
        *(
            pytest.param(
                b"POST %b HTTP/1.1\r\nHost: a\r\nContent-Length: 9\r\n\r\n{" % path.encode(),
                b"HTTP/1.1 400",
                id=f"half-a-body-for-{path}",
            )
            for path in ("/v3/kv/put", "/v3/auth/authenticate", "/livez")
        ),
    ],
)
def test_a_client_that_stalls_is_disconnected(monkeypatch, sent, response):
    monkeypatch.setattr(wire, "CLIENT_SECONDS", 0.05)

    async def stall():
        proxy = Proxy(Task("127.0.0.1", "", 0, 2379, 2380, 2381, 30), View(Gateway(2379), None))
        with proxy.listen() as listener:
            reader, writer = await asyncio.open_connection(*listener.socket.getsockname())
            with contextlib.closing(writer):
                writer.write(sent)
                return await asyncio.wait_for(reader.read(), 20)

    assert asyncio.run(stall())[:12] == response


class CappedTask:
    """One voter, whose two processes the kernel limits to ``TASK_MEBIBYTES`` together. ``secret``
    is the application's, or ``None`` in an open cluster."""

    def __init__(self, fleet, variables, secret):
        self.fleet, self.secret = fleet, secret
        self.address = fleet.listening(**variables)
        fleet.bootstrap()
        until(self.can_write)
        self._pids = fleet.tasks[self.address].pid, fleet.etcd(self.address)
        caps = LAUNCHER_MEBIBYTES, TASK_MEBIBYTES - LAUNCHER_MEBIBYTES
        for pid, cap in zip(self._pids, caps, strict=True):
            resource.prlimit(pid, resource.RLIMIT_DATA, (cap * MEBIBYTE, cap * MEBIBYTE))

    def can_write(self, value="value"):
        if self.secret is None:
            return put_key(self.address, "key", value) == 200
        body = {"key": b64("key"), "value": b64(value)}
        return Application(self.secret).call(self.address, "/v3/kv/put", **body).ok

    def connect(self):
        if self.secret is None:
            return contextlib.closing(http.client.HTTPConnection(self.address, PORT, timeout=60))
        tls = build_tls(self.secret)
        return contextlib.closing(
            http.client.HTTPSConnection(self.address, PORT, timeout=60, context=tls)
        )

    def upload(self, path, pieces, headers=None):
        """Return the status, or 0 if the launcher closed the connection first."""
        with self.connect() as connection, contextlib.suppress(OSError):
            connection.request("POST", path, pieces, headers or {})
            return connection.getresponse().status
        return 0

    def check_survival(self):
        until(self.can_write)
        assert self.fleet.etcd(self.address) == self._pids[1], "etcd was restarted"
        log = self.fleet.log(self.address).read_text()
        assert "Traceback" not in log
        statuses = (Path(f"/proc/{pid}/status").read_text() for pid in self._pids)
        peaks = [int(status.partition("VmHWM:")[2].split()[0]) >> 10 for status in statuses]
        print(f"peak MiB of the launcher and etcd: {peaks}")


@contextlib.contextmanager
def launch_capped_task(folder, monkeypatch, *, is_secure, minor=CURRENT):
    monkeypatch.setattr(Metadata, "mebibytes", TASK_MEBIBYTES)
    variables = build_secure_variables(minor) if is_secure else {}
    with launch_fleet(folder, 0) as fleet:
        secret = read_client_secret(variables) if is_secure else None
        task = CappedTask(fleet, variables | {"PATH": build_path(minor)}, secret)
        yield task
        task.check_survival()


BOTH_STARTERS = pytest.mark.parametrize("is_secure", [True, False], ids=["secure", "open"])


@pytest.mark.slow
@pytest.mark.timeout(900)
@BOTH_STARTERS
def test_no_body_is_unlimited_and_stalled_ones_block_nobody(tmp_path, monkeypatch, is_secure):
    def build_pieces():
        return iter([b'{"password":"', *[b"x" * MEBIBYTE] * 300])

    with (
        launch_capped_task(tmp_path, monkeypatch, is_secure=is_secure) as task,
        contextlib.ExitStack() as stack,
    ):
        length = {"Content-Length": str(sum(map(len, build_pieces())))}
        for path in ("/v3/kv/put", "/v3/auth/authenticate", "/v3/watch"):
            for headers in (length, {}, {"Upgrade": "other"}):
                assert task.upload(path, build_pieces(), headers) in (0, 400)
        for _ in range(8):
            with contextlib.suppress(OSError):  # the launcher ends the largest
                stalled = {"Content-Length": str(16 * MEBIBYTE)}
                body = iter([b"x" * (16 * MEBIBYTE - 1)])
                stack.enter_context(task.connect()).request("POST", "/v3/kv/put", body, stalled)
        assert task.can_write("x" * 150_000)


@pytest.mark.slow
@pytest.mark.timeout(900)
def test_unfinished_grpc_calls_cost_only_their_own_connection(tmp_path, monkeypatch):
    with (
        launch_capped_task(tmp_path, monkeypatch, is_secure=False) as task,
        RawClient(task.address) as bystander,
        RawClient(task.address) as hoarder,
    ):
        with pytest.raises(OSError):  # noqa: PT011, PT012 # any broken connection will do
            for stream in range(1, 200_000, 2):
                hoarder.begin_call("KV/Put", stream)
                hoarder.send(DATA, 0, stream, (2_000_000).to_bytes(5) + bytes(16_000))
        bystander.begin_call("Watch/Watch")
        bystander.send_key(b"key", is_watch=True)
        bystander.read_until(DATA)


@pytest.mark.slow
@pytest.mark.timeout(900)
@pytest.mark.parametrize("minor", ["3.5", "3.6", CURRENT])
def test_refused_writes_do_not_fill_the_log(tmp_path, monkeypatch, minor):
    """etcd checks a write's permission only once it's in the log. These add up to 490 MB."""
    with launch_capped_task(tmp_path, monkeypatch, is_secure=True, minor=minor) as task:
        body = json.dumps({"key": b64("key"), "value": b64("x" * 1_400_000)})
        assert {task.upload("/v3/kv/put", body) for _ in range(350)} <= {400, 401, 403}


@pytest.mark.slow
@pytest.mark.timeout(900)
@BOTH_STARTERS
def test_the_published_number_of_watching_clients_fits(tmp_path, monkeypatch, is_secure):
    with (
        launch_capped_task(tmp_path, monkeypatch, is_secure=is_secure) as task,
        contextlib.ExitStack() as stack,
    ):
        files = write_pem_files(task.secret, tmp_path) if is_secure else {}
        options = {"load": "watch", "connections": CONNECTIONS - 2, "pause": "1s", **files}
        load = stack.enter_context(EtcdLoad(f"{task.address}:{PORT}", **options))
        tls = build_tls(task.secret) if is_secure else None
        stack.enter_context(RawClient(task.address, tls))  # the load's writer is the other one
        with contextlib.closing(RawClient(task.address, tls)) as surplus:
            surplus.begin_call("KV/Range")
            assert b"too many connections" in surplus.read_until(HEADERS)
        assert request_json(task.address, "/livez")[0] == 200
        assert load.read_results()["failures"] == {}


@pytest.mark.slow
@pytest.mark.timeout(900)
def test_strangers_cannot_take_the_clients_connections(tmp_path, monkeypatch):
    with (
        launch_capped_task(tmp_path, monkeypatch, is_secure=True) as task,
        contextlib.ExitStack() as stack,
    ):
        _, files = resource.getrlimit(resource.RLIMIT_NOFILE)
        resource.setrlimit(resource.RLIMIT_NOFILE, (files, files))
        for _ in range(2 * CONNECTIONS):
            stack.enter_context(socket.create_connection((task.address, PORT), 60))
        assert task.can_write()
