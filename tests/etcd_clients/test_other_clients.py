"""Runs jetcd, npm's etcd3, PyPI's etcd3 and Patroni through a user change, a deployment and a
rollback, with real launchers and etcd.

Each application in ``others/`` holds a key with a lease, and prints ``saw N`` for the Nth event of
its watch, or Patroni's Nth renewal.
"""

import contextlib
import os
import random
import select
import socket
import socketserver
import subprocess
import threading
from dataclasses import replace
from pathlib import Path

import pytest

from quorumshift.adapters.http import post
from tests import etcd_releases
from tests.etcd_clients.replacing import Deployer
from tests.launcher.restore.real import launch_bench
from tests.launcher.secure import PORT, Application, read_client_secret, write_pem_files
from tests.launcher.tasks import b64
from tests.launcher.test_secure_cluster import build_variables
from tests.rehearsal.fleet import PEERS, until

pytestmark = [pytest.mark.slow, pytest.mark.timeout(1800)]

SOURCES = Path(__file__).with_name("others")
HELD_KEYS = {
    "java": "java/held",
    "node": "node/held",
    "python": "python/held",
    "patroni": "/patroni/leader",
}


@contextlib.contextmanager
def forward_to_any_task(deployer):
    """Yield a loopback port that stands in for DNS, because each client has its own resolver. Each
    connection goes to a random address of the Cloud Map name."""

    def connect():
        addresses = deployer.addresses
        for address in random.sample(addresses, len(addresses)):
            with contextlib.suppress(OSError):
                return socket.create_connection((address, PORT))
        raise ConnectionRefusedError

    class Forwarder(socketserver.BaseRequestHandler):
        def handle(self):
            with contextlib.suppress(OSError), connect() as task:
                other_end = {self.request: task, task: self.request}
                while data := (source := select.select(other_end, [], [])[0][0]).recv(65536):
                    other_end[source].sendall(data)

    with socketserver.ThreadingTCPServer(("127.0.0.1", 0), Forwarder) as server:
        server.daemon_threads = True
        threading.Thread(target=server.serve_forever, daemon=True).start()
        yield server.server_address[1]
        server.shutdown()


def list_commands():
    servers = etcd_releases.find_folder().parents[1]

    def find(pattern):
        return max(servers.glob(pattern), default=None) or pytest.fail(
            "run scripts/servers.sh etcd-other-clients"
        )

    jars = f"{find('jetcd-*/libs')}/*"
    modules = f"NODE_PATH={find('etcd3-node-*/node_modules')}"
    old_protobuf = "PROTOCOL_BUFFERS_PYTHON_IMPLEMENTATION=python"
    return {
        "java": [
            "java",
            "-XX:TieredStopAtLevel=1",
            "-Xmx200m",
            "-cp",
            jars,
            SOURCES / "JavaClient.java",
        ],
        "node": ["env", modules, "node", SOURCES / "node_client.js"],
        "python": [
            "env",
            old_protobuf,
            find("etcd3-python-*/bin/python"),
            SOURCES / "python_client.py",
        ],
        "patroni": [find("patroni-*/bin/python"), SOURCES / "patroni_client.py"],
    }


@contextlib.contextmanager
def run_client(name, arguments, folder, environment=None):
    with (folder / f"{name}.out").open("w") as output:
        command = [*list_commands()[name], *arguments]
        with subprocess.Popen(command, stdout=output, env=environment) as process:
            try:
                yield
            finally:
                process.kill()


def read_events(name, folder):
    lines = (folder / f"{name}.out").read_text().splitlines()
    return [int(line.split()[1]) for line in lines if line.startswith("saw ")]


def test_other_clients_keep_their_watches_and_leases(tmp_path):
    def expect_new_events():
        counts = {name: len(read_events(name, tmp_path)) for name in HELD_KEYS}
        for name, count in counts.items():
            until(lambda name=name, count=count: len(read_events(name, tmp_path)) > count + 3, 400)

    def read_held_keys():
        entries = {
            name: bench.call_etcd("/v3/kv/range", key=b64(key)).get("kvs")
            for name, key in HELD_KEYS.items()
        }
        return {name: found and found[0]["create_revision"] for name, found in entries.items()}

    variables = build_variables()
    secret = read_client_secret(variables)
    with launch_bench(tmp_path, **variables) as bench, contextlib.ExitStack() as stack:
        deployer = Deployer(bench, tmp_path)
        port = stack.enter_context(forward_to_any_task(deployer))
        arguments = [str(port), PEERS, *write_pem_files(secret, tmp_path).values()]
        environment = os.environ | {"USERNAME": secret["username"], "PASSWORD": secret["password"]}
        for name in HELD_KEYS:
            stack.enter_context(run_client(name, arguments, tmp_path, environment))
        expect_new_events()
        held = read_held_keys()
        assert all(held.values())
        for change in (
            lambda: bench.call_etcd("/v3/auth/user/add", name="reports", password="secret"),
            lambda: bench.call_etcd("/v3/auth/user/delete", name="reports"),
            lambda: deployer.replace(deployer.addresses),
            lambda: deployer.replace(deployer.replace(deployer.addresses[:1])),  # a rollback
        ):
            change()
            expect_new_events()
            assert read_held_keys() == held
    for name in HELD_KEYS:
        events = read_events(name, tmp_path)
        assert events == list(range(events[0], events[0] + len(events))), name
        print(f"{name}: {len(events)} events")


def test_a_node_watch_outlives_the_token_that_opened_it(tmp_path):
    """The client would resume a closed watch with its expired token, and lose it for good."""
    variables = build_variables() | {"QUORUMSHIFT_LOGIN_SECONDS": "10"}
    secret, application = read_client_secret(variables), Application.of(variables)
    with launch_bench(tmp_path, size=1, **variables) as bench, contextlib.ExitStack() as stack:
        address = bench.find_leader()

        def expect_a_new_event():
            count = len(read_events("node", tmp_path))
            until(
                lambda: (
                    application.can_write(address, "node/tick")
                    and len(read_events("node", tmp_path)) > count
                )
            )

        def wait_until_a_new_token_expires():
            token = application.log_in(address).body["token"]
            security, read = replace(application.without_login, token=token), {"key": b64("key")}
            until(
                lambda: (
                    "invalid auth token"
                    in post(address, PORT, "/v3/kv/range", read, 20, security).message
                )
            )

        until(lambda: application.can_write(address))
        port = stack.enter_context(forward_to_any_task(Deployer(bench, tmp_path)))
        files = write_pem_files(secret, tmp_path).values()
        arguments = [str(port), PEERS, *files, secret["username"], secret["password"]]
        stack.enter_context(run_client("node", arguments, tmp_path))
        expect_a_new_event()
        for _ in range(2):
            wait_until_a_new_token_expires()
            expect_a_new_event()
    assert "error" not in (tmp_path / "node.out").read_text()
