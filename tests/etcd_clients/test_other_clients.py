"""Runs jetcd, npm's etcd3, PyPI's etcd3 and Patroni through a user change, a deployment and a
rollback of the etcd starter.

Each application in ``others/`` holds a key with a lease, and prints ``saw N`` for the Nth event of
its watch, or Patroni's Nth renewal. The test runs this module as a program, like
test_deployments.py.
"""

import contextlib
import os
import random
import select
import socket
import socketserver
import subprocess
import sys
import threading
from dataclasses import asdict
from pathlib import Path

import pytest

from tests import etcd_releases
from tests.etcd_clients.test_deployments import (
    deploy,
    install_starter,
    roll_back_after_votes_have_moved,
)
from tests.launcher.secure import write_pem_files
from tests.service_lifecycle.restoring import (
    call_etcd,
    read_credentials,
    wait_for,
    wait_until_whole,
)

SOURCES = Path(__file__).with_name("others")
HELD_KEYS = {
    "java": "java/held",
    "node": "node/held",
    "python": "python/held",
    "patroni": "/patroni/leader",
}


@pytest.mark.slow
@pytest.mark.timeout(3600)
def test_other_clients_keep_their_watches_and_leases(tmp_path):
    subprocess.run(
        [sys.executable, "-m", __name__, tmp_path],
        cwd=etcd_releases.ROOT,
        env=os.environ | {"PATH": etcd_releases.build_path()},
        check=True,
    )


@contextlib.contextmanager
def forward_to_any_task(service):
    """Yield a loopback port that stands in for DNS, because each client has its own resolver. Each
    connection goes to a random address of the Cloud Map name."""

    def connect():
        records = map(str.split, service.ecs.cloud_map.hosts.read_text().splitlines())
        addresses = [fields[0] for fields in records if service.configuration.peers_name in fields]
        for address in random.sample(addresses, len(addresses)):
            with contextlib.suppress(OSError):
                return socket.create_connection((address, service.configuration.service.port))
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


def main(folder):
    def read_events(name):
        lines = (folder / f"{name}.out").read_text().splitlines()
        return [int(line.split()[1]) for line in lines if line.startswith("saw ")]

    def expect_new_events():
        for name in HELD_KEYS:
            print(f"waiting for {name}", flush=True)
            before = len(read_events(name))
            wait_for(lambda name=name, before=before: len(read_events(name)) > before + 3)

    def read_held_keys():
        return {
            name: call_etcd(service, "range", key)["kvs"][0]["create_revision"]
            for name, key in HELD_KEYS.items()
        }

    def change_users(service, _terminal):
        root = read_credentials(service).connect_as_root(service.configuration.raft.port)
        address = next(iter(service.list_tasks())).address
        assert root.post(address, "/v3/auth/user/add", {"name": "x", "password": "y"}, 20).ok
        expect_new_events()
        assert root.post(address, "/v3/auth/user/delete", {"name": "x"}, 20).ok

    with (
        install_starter("codedeploy", folder) as (service, terminal),
        forward_to_any_task(service) as port,
        contextlib.ExitStack() as stack,
    ):
        secret = asdict(read_credentials(service))
        arguments = [
            str(port),
            service.configuration.peers_name,
            *write_pem_files(secret, folder).values(),
        ]
        login = {"USERNAME": secret["username"], "PASSWORD": secret["password"]}
        for name, command in list_commands().items():
            output = stack.enter_context((folder / f"{name}.out").open("w"))
            process = subprocess.Popen(
                [*command, *arguments], stdout=output, env=os.environ | login
            )
            stack.enter_context(process)
            stack.callback(process.kill)
        expect_new_events()
        held = read_held_keys()
        for scenario in (change_users, deploy, roll_back_after_votes_have_moved):
            scenario(service, terminal)
            wait_until_whole(service, terminal, nodes=3)
            expect_new_events()
            assert read_held_keys() == held
    for name in HELD_KEYS:
        events = read_events(name)
        assert events == list(range(events[0], events[0] + len(events))), name
        print(f"{name}: {len(events)} events", flush=True)


if __name__ == "__main__":
    main(Path(sys.argv[1]))
