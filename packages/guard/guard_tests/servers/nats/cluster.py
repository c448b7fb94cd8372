"""Runs real NATS servers on their own block of loopback addresses."""

import asyncio
import contextlib
import json
import os
import shutil
import signal
import threading
import time
from pathlib import Path

import nats
import pytest

from awsstage.core.block import take_block
from awsstage.core.processes import Spawner
from quorumshift.adapters.access import Access, NodeCredentials, build_tls_context
from quorumshift.domain.cluster.observation import MemberListSource
from quorumshift_guard.servers.nats.client import MOVE, REMOVE, STEP_DOWN, NatsClient
from quorumshift_guard.servers.nats.control import NatsRaft
from tests.servers.bench import find_agreed_leader, get_ids_by_address, retry_while_transient, until
from tests.servers.etcd.cluster import ROOT, ClusterCA

PORT = 4222
PASSWORD = "not-a-secret"
REQUIRED_SUBJECTS = [
    *(f"$SYS.REQ.SERVER.*.{query}" for query in ("JSZ", "HEALTHZ", "ROUTEZ", "RAFTZ")),
    STEP_DOWN,
    f"{MOVE}.*.*",
    REMOVE,
]
"""The minimal publish permissions, as listed in docs/servers/nats.md."""
STREAMS = {"three": 3, "one": 1}
"""The name and replica count of each stream that ``create_streams`` creates."""


def find_nats_binary(release=""):
    """Return this Debian release's nats-server, or by default the one on the PATH. Skip if
    missing."""
    folder = Path(os.environ.get("QUORUMSHIFT_TEST_SERVERS", ""), f"nats-server-{release}", "bin")
    path = shutil.which("nats-server", path=folder if release else None)
    return path or pytest.skip(f"nats-server {release} is missing: run scripts/servers.sh")


async def ignore_error(_error):
    pass


def make_user(name, publish=None):
    permissions = {"permissions": {"publish": publish, "subscribe": "_INBOX.>"}} if publish else {}
    return {"user": name, "password": PASSWORD, **permissions}


ACCOUNTS = {
    "SYS": {
        "users": [
            make_user("guard", REQUIRED_SUBJECTS),
            make_user("reader", REQUIRED_SUBJECTS[:-1]),
        ]
    },
    "APP": {"jetstream": "enabled", "users": [make_user("app"), make_user("guard-APP")]},
}


class NatsBench:
    """Three servers, with as much of ``RaftBench`` as the reused contract tests need.

    ``control``: the adapter under test.
    ``options``: a function from a server's number to extra configuration for that server.
    """

    def __init__(self, directory, program, *, secured=False, options=lambda _number: {}):
        self.directory, self.program, self.options = directory, program, options
        self._block, self._spawner, self.processes = take_block(), Spawner(), {}
        self.authority = ClusterCA(directory) if secured else None
        credentials = self.credentials("guard")
        self.client = NatsClient(PORT, Access(lambda: credentials, tls=secured))
        self.control = NatsRaft(self.client, 250, managed=True)
        self.voters = tuple(self._block.task(number) for number in range(3))
        for address in self.voters:
            self.boot(address)

    def credentials(self, name):
        make = self.authority.credentials if self.authority else NodeCredentials
        return make(username=name, password=PASSWORD)

    def spare(self, number):
        return self._block.task(len(self.voters) + number)

    def boot(self, address, program=""):
        configuration = {
            "server_name": f"nats-{address}",
            "listen": f"{address}:{PORT}",
            "jetstream": {"store_dir": str(self.directory / address)},
            "cluster": {
                "name": "test",
                "listen": f"{address}:6222",
                "routes": [f"nats://{voter}:6222" for voter in self.voters],
            },
            "accounts": ACCOUNTS,
            "system_account": "SYS",
        }
        if self.authority:
            files = self.authority.options(address)
            pair, ca = files["cert-file"], files["trusted-ca-file"]
            tls = {"cert_file": pair, "key_file": pair, "ca_file": ca, "verify": True}
            configuration["tls"] = tls
        number = next(n for n in range(9) if self._block.task(n) == address)
        for key, value in self.options(number).items():
            merges = isinstance(value, dict)
            configuration[key] = {**configuration.get(key, {}), **value} if merges else value
        file = self.directory / f"{address}.conf"
        file.write_text(json.dumps(configuration, indent=1))
        self.processes[address] = self._spawner.python(
            "tests.servers.etcd.process",
            *(program or self.program, "--config", str(file)),
            log=self.directory / f"{address}.log",
            cwd=ROOT,
        )

    def running(self):
        return [
            address for address, process in list(self.processes.items()) if process.poll() is None
        ]

    def view(self):
        return self.control.observe(self.running())

    def wait_whole(self, members=3):
        """Wait until ``members`` servers and all Raft groups are healthy, and return that view."""
        last_view = []

        def whole():
            last_view[:] = [view := self.view()]
            healthy = not view.incomplete and not any(
                report.unhealthy_reason for report in view.reports.values()
            )
            counts = len(view.members) == len(view.reports) == members
            return (
                view.membership is MemberListSource.CONFIRMED
                and counts
                and healthy
                and find_agreed_leader(view)
            )

        try:
            until(self, "a whole cluster", whole)
        except AssertionError:
            raise AssertionError(f"not whole: {last_view[0]}") from None
        return last_view[0]

    def create_streams(self):
        async def create(js):
            for name, replicas in STREAMS.items():
                await js.add_stream(name=name, subjects=[f"{name}.*"], num_replicas=replicas)
                await js.add_consumer(name, durable_name="worker")
            return True

        self.wait_whole()
        until(self, "the streams", lambda: self.as_app(self.voters[0], create))
        self.wait_whole()

    def do(self, work):
        """Retry ``work`` with a JetStream context until it succeeds, and return its result."""
        results = []

        async def noted(js):
            results.append(await work(js))
            return True

        until(self, "an answer of JetStream", lambda: self.as_app(self.running()[0], noted))
        return results[0]

    def fill(self, name, replicas, *, size=1, consumer=None, **config):
        """Create a stream with 50 messages. ``consumer``: the settings of the durable consumer
        ``billing``, which acknowledges 30."""

        async def write(js):
            await js.add_stream(name=name, subjects=[name], num_replicas=replicas, **config)
            for number in range(50):
                await js.publish(name, b"x" * size, headers={"Nats-Msg-Id": str(number)})

        async def consume(js):
            await js.add_consumer(name, durable_name="billing", **consumer)
            for message in await (await js.pull_subscribe_bind("billing", name)).fetch(30):
                await message.ack_sync()

        self.wait_whole(len(self.running()))
        self.do(write)
        if consumer is not None:
            self.do(consume)
        self.wait_whole(len(self.running()))

    def seal(self, stream):
        config = self.do(lambda js: js.stream_info(stream)).config
        self.do(lambda js: js.update_stream(config, sealed=True))

    def acknowledged(self, stream):
        return self.do(lambda js: js.consumer_info(stream, "billing")).ack_floor.stream_seq

    def copies(self, stream, consumer=""):
        """Return each server's replica of a stream or consumer, by address."""
        return {
            server.address: replica
            for server in self.client.servers(self.running(), {})
            for replica in server.replicas
            if (replica.stream, replica.consumer) == (stream, consumer)
        }

    def join(self, number=0):
        """Start a further server, and return its address."""
        self.boot(self.spare(number))
        self.wait_whole(len(self.running()))
        return self.spare(number)

    def depose(self, address):
        """Move leadership away from this server, as the planner does before a removal."""
        view = self.view()
        if find_agreed_leader(view) == address:
            other = next(
                raft_id
                for candidate, raft_id in get_ids_by_address(view).items()
                if candidate != address and candidate in view.reports
            )
            retry_while_transient(self, lambda: self.control.transfer(other, self.running()))
        until(
            self, "another leader", lambda: find_agreed_leader(self.view()) not in (None, address)
        )

    def remove(self, address):
        """Remove this server as a deployment does. Raises ``ChangeRefused``."""
        self.depose(address)
        raft_id = get_ids_by_address(self.view())[address]
        retry_while_transient(self, lambda: self.control.remove(raft_id, self.running()))
        self.crash(address)

    def holder(self):
        """Return the address of the server that holds the single-replica stream."""
        (holder,) = (
            address for address, report in self.view().reports.items() if report.sole_copies
        )
        return holder

    def as_app(self, via, work):
        """Run ``work`` with a JetStream context as user ``app``. Return ``None`` if it fails."""

        async def run():
            tls = build_tls_context(self.credentials("app")) if self.authority else None
            connection = nats.NATS()
            try:
                await connection.connect(
                    f"nats://{via}:{PORT}",
                    user="app",
                    password=PASSWORD,
                    tls=tls,
                    error_cb=ignore_error,
                    max_reconnect_attempts=1,
                    reconnect_time_wait=0.05,
                )
                return await work(connection.jetstream(timeout=1))
            except nats.errors.Error, OSError:
                return None
            finally:
                await connection.close()

        return asyncio.run(run())

    def keys(self, stream):
        """Return the stream's subjects without their prefix."""
        subjects = []

        async def read(js):
            subjects[:] = (await js.stream_info(stream, subjects_filter=">")).state.subjects or ()
            return True

        until(self, "the stream's state", lambda: self.as_app(self.running()[-1], read))
        return {subject.partition(".")[2] for subject in subjects}

    @contextlib.contextmanager
    def writing(self):
        """Write to both streams in the background, and yield the acknowledged keys by stream."""
        acknowledged, done = {name: set() for name in STREAMS}, threading.Event()

        async def load(js):
            for _ in range(10):
                for name, keys in acknowledged.items():
                    key = str(time.monotonic_ns())
                    await js.publish(f"{name}.{key}", b"x")
                    keys.add(key)
                await asyncio.sleep(0.01)

        def run():
            while not done.is_set():
                self.as_app(self.running()[-1], load)

        thread = threading.Thread(target=run)
        thread.start()
        try:
            yield acknowledged
        finally:
            done.set()
            thread.join()

    def crash(self, address, how=signal.SIGKILL):
        self.processes[address].send_signal(how)
        self.processes[address].wait()

    def freeze(self, address):
        self.processes[address].send_signal(signal.SIGSTOP)
        os.waitid(os.P_PID, self.processes[address].pid, os.WSTOPPED)

    def pause(self):
        time.sleep(0.1)

    def close(self):
        for address in self.running():
            self.crash(address)
        self._spawner.close()
        self._block.lock.close()
