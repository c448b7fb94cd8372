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
from pathlib import Path

import pytest

from tests import etcd_releases
from tests.etcd_clients.replacing import Deployer
from tests.launcher.restore.real import launch_bench
from tests.launcher.secure import PORT, read_client_secret, write_pem_files
from tests.launcher.tasks import b64
from tests.launcher.test_secure_cluster import build_variables
from tests.rehearsal.fleet import PEERS, until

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


@pytest.mark.slow
@pytest.mark.timeout(1800)
def test_other_clients_keep_their_watches_and_leases(tmp_path):
    def read_events(name):
        lines = (tmp_path / f"{name}.out").read_text().splitlines()
        return [int(line.split()[1]) for line in lines if line.startswith("saw ")]

    def expect_new_events():
        counts = {name: len(read_events(name)) for name in HELD_KEYS}
        for name, count in counts.items():
            until(lambda name=name, count=count: len(read_events(name)) > count + 3, 400)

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
        for name, command in list_commands().items():
            output = stack.enter_context((tmp_path / f"{name}.out").open("w"))
            process = subprocess.Popen([*command, *arguments], stdout=output, env=environment)
            stack.enter_context(process)
            stack.callback(process.kill)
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
        events = read_events(name)
        assert events == list(range(events[0], events[0] + len(events))), name
        print(f"{name}: {len(events)} events")
