"""Tests that no client load fails the launcher's health checks or its control port."""

import asyncio
import contextlib
import resource
import socket
import subprocess
from pathlib import Path

import pytest

from quorumshift.launcher.channel import PIECE, Channel, ClientQueue, Poller
from quorumshift.launcher.listener import Listener
from quorumshift.launcher.task import Task
from quorumshift.servers.etcd.launcher.client import Gateway, Leader, View
from quorumshift.servers.etcd.launcher.proxy import Proxy
from tests.launcher.frames import DATA, HEADERS, SETTINGS, RawClient, encode_frame
from tests.launcher.tasks import PYTHON, launch_fleet, put_key, request_json
from tests.rehearsal.fleet import post_to_control_port, until

pytestmark = pytest.mark.extended

EVENT = encode_frame(DATA, 0, 1, b"event")


@pytest.fixture
def connect():
    """Open clients' connections, which are closed after the test."""
    with contextlib.ExitStack() as stack:
        yield lambda client: stack.enter_context(contextlib.closing(client))


def has_data(connection):
    connection.setblocking(False)
    with contextlib.suppress(BlockingIOError):
        return bool(connection.recv(1, socket.MSG_PEEK))
    return False


def test_a_health_check_overtakes_the_events_that_wait_to_be_relayed(tmp_path, connect):
    """The proxy runs in the test's event loop, so it can't begin until every event is waiting."""
    members = []

    async def fake_etcd(channel):
        channel.write(encode_frame(SETTINGS))
        members.append(channel)
        await asyncio.Future()

    async def count_events_before_the_response(address):
        view = View(Gateway(2379), None)
        view._elect(Leader("1", address, 1))
        proxy = Proxy(Task(address, "", 8080, 2379, 2380, 2381, 30), view)
        with proxy.listen(), Listener(address, 2379, fake_etcd):
            clients = [connect(RawClient(address)) for _ in range(600)]
            await asyncio.to_thread(lambda: [client.read_until(SETTINGS) for client in clients])
            for member in members:
                member.write(EVENT)
            check = connect(socket.create_connection((address, 8080)))
            check.sendall(b"GET /livez HTTP/1.1\r\nHost: task\r\n\r\n")
            while not has_data(check):  # one turn of the loop at a time
                await asyncio.sleep(0)
            assert check.recv(100).startswith(b"HTTP/1.1 200 ")
            return sum(has_data(client.socket) for client in clients)

    with launch_fleet(tmp_path, 0) as fleet:
        assert asyncio.run(count_events_before_the_response(fleet.world.block.task(0))) < 150


def test_surplus_clients_are_turned_away_and_the_checks_still_pass(tmp_path, connect):
    with launch_fleet(tmp_path, 1) as fleet:
        ((address, process),) = fleet.tasks.items()
        resource.prlimit(process.pid, resource.RLIMIT_NOFILE, (256, 256))
        watcher = connect(RawClient(address))
        watcher.begin_call("Watch/Watch")
        watcher.send_key(b"key", is_watch=True)
        watcher.read_until(DATA)

        leaked = []
        for _ in range(150):
            leaked.append(connect(RawClient(address)))
            leaked[-1].read_until(SETTINGS)
        leaked += [connect(socket.create_connection((address, 8080))) for _ in range(300)]
        assert request_json(address, "/livez")[0] == 200
        assert post_to_control_port(address, "/member")[0] == 200
        subprocess.run([PYTHON, fleet.launcher, "health"], cwd=fleet.disks[0], check=True)
        surplus = connect(RawClient(address))
        surplus.begin_call("KV/Range")
        assert b"too many connections" in surplus.read_until(HEADERS)
        assert put_key(address, "key", "value") == 503

        assert put_key(address, "key", "seen", port=2379) == 200
        assert b"seen" in watcher.read_until(DATA)
        log = fleet.log(address).read_text()
        assert (log.count("turning new clients away"), log.count("Traceback")) == (1, 0)
        for client in leaked:
            client.close()
        until(lambda: put_key(address, "key", "value") == 200)


def test_the_kernel_probes_an_idle_client_within_a_minute(connect):
    """That's how a connection ends if its client has vanished. See ``man proc_net_tcp``."""

    async def read_timer():
        accepted = asyncio.Queue()

        async def hold(channel):
            accepted.put_nowait(channel)
            await asyncio.Future()

        with Listener("127.0.0.1", 0, hold) as listener:
            client = connect(socket.create_connection(listener.socket.getsockname()))
            await accepted.get()
            ports = [
                f"0100007F:{end[1]:04X}" for end in (client.getpeername(), client.getsockname())
            ]
            rows = (line.split() for line in Path("/proc/net/tcp").read_text().splitlines())
            return next(row[5] for row in rows if row[1:3] == ports).split(":")

    kind, ticks = asyncio.run(read_timer())
    assert (kind, int(ticks, 16) <= 60 * 100) == ("02", True)


def test_a_wait_in_the_queue_does_not_count_as_the_peers_silence(connect):
    class BackedUpQueue(Poller):
        def watch(self, _descriptor, events, callback):
            if events:
                asyncio.get_running_loop().call_later(0.05, callback)

    async def open_connection(server):
        channel = Channel(socket.socket(), BackedUpQueue())
        with contextlib.closing(channel):
            await channel.connect(*server.getsockname(), seconds=0.01)
            with pytest.raises(TimeoutError):  # this time, the peer is silent
                await channel.read_exactly(1, seconds=0.01)

    asyncio.run(open_connection(connect(socket.create_server(("127.0.0.1", 0)))))


def test_a_client_that_stops_reading_holds_back_the_server_and_loses_nothing(connect):
    data = bytes(range(256)) * 100_000

    def open_pair(queue):
        with socket.create_server(("127.0.0.1", 0)) as server:
            far = connect(socket.create_connection(server.getsockname(), 60))
            return connect(Channel(server.accept()[0], queue)), far

    async def relay():
        queue = ClientQueue()
        (source, server), (sink, client) = open_pair(queue), open_pair(queue)
        relaying = asyncio.create_task(source.relay_to(sink))
        sending = asyncio.create_task(asyncio.to_thread(server.sendall, data))
        while not sink.unsent:  # one turn of the loop at a time
            await asyncio.sleep(0)
        for _ in range(1000):
            await asyncio.sleep(0)
        assert sum(map(len, sink.unsent)) <= PIECE
        with client.makefile("rb") as stream:
            received = await asyncio.to_thread(stream.read, len(data))
        await sending
        relaying.cancel()
        source.close()
        sink.close()
        return received

    assert asyncio.run(relay()) == data
