"""Tests the NATS starter's script and configuration with real servers and delayed DNS records."""

import contextlib
import json
import os
import subprocess
import sys
import time
from types import SimpleNamespace

import pytest

from awsstage.cloudmap import private_etc
from awsstage.cloudmap.hosts import write_etc
from awsstage.core.block import take_block
from guard_tests.servers.nats.cluster import PASSWORD, find_nats_binary
from quorumshift import starter
from quorumshift_rehearsal.stock.nats import monitor
from tests.servers.bench import until

PEERS_DNS_NAME = "orders.orders.internal"
CLOCK = SimpleNamespace(pause=lambda: time.sleep(0.1))


class Task:
    """A local stand-in for an ECS task, with its own directory and hosts file."""

    def __init__(self, folder, address, program):
        self.folder, self.address = folder, address
        folder.mkdir()
        for name, content in starter.build_files("nats", "orders").items():
            (folder / name).write_bytes(content)
        (folder / "nats-server").symlink_to(program)
        metadata = json.dumps({"Networks": [{"IPv4Addresses": [address]}]})
        answer = f"""[ "$2" = metadata ] && echo '{metadata}' && exit"""
        (folder / "wget").write_text(f'#!/bin/sh\n{answer}\nPATH={os.defpath} exec wget "$@"\n')
        for name in ("wget", "start-server"):
            (folder / name).chmod(0o755)
        self.variables = {
            "PATH": f"{folder}{os.pathsep}{os.defpath}",
            "ECS_CONTAINER_METADATA_URI_V4": "metadata",
            "NATS_CONFIG": "nats.conf",
            "QUORUMSHIFT_ROOT_PASSWORD": PASSWORD,
            "QUORUMSHIFT_CLIENT_USER": "app",
            "QUORUMSHIFT_CLIENT_PASSWORD": "1e5",  # NATS would read it as a number if unquoted
            "QUORUMSHIFT_PEERS": PEERS_DNS_NAME,
        }

    def resolves(self, *tasks):
        """Make the peers' DNS name resolve to ``tasks`` for this task."""
        write_etc(self.folder / "etc", {PEERS_DNS_NAME: [task.address for task in tasks]})

    @contextlib.contextmanager
    def running(self):
        command = [sys.executable, private_etc.__file__, "0", "etc", "--", "start-server"]
        with (self.folder / "log").open("w") as log:
            process = subprocess.Popen(
                command, cwd=self.folder, env=self.variables, stdout=log, stderr=log
            )
        try:
            yield
        finally:
            process.kill()
            process.wait()

    def is_healthy(self):
        command = ["start-server", "health"]
        result = subprocess.run(command, cwd=self.folder, env=self.variables, capture_output=True)
        return result.returncode == 0

    def leader(self):
        with contextlib.suppress(OSError):
            return monitor(self.address, "/jsz", 1).get("meta_cluster", {}).get("leader")
        return None


@pytest.mark.slow
@pytest.mark.parametrize("release", ["bookworm", "sid"])
def test_tasks_are_healthy_before_dns_lists_their_peers_and_then_form_one_cluster(
    release, tmp_path
):
    """``release`` is the Debian release whose nats-server is used."""
    with contextlib.ExitStack() as stack:
        block = take_block()
        stack.callback(block.lock.close)
        tasks = [
            Task(tmp_path / str(n), block.task(n), find_nats_binary(release)) for n in range(3)
        ]
        for task in tasks:
            task.resolves(task)
            stack.enter_context(task.running())
        until(CLOCK, "healthy tasks", lambda: all(one.is_healthy() for one in tasks))
        for task in tasks:
            task.resolves(*tasks)

        def one_leader():
            leaders = {one.leader() for one in tasks}
            return len(leaders) == 1 and all(leaders)

        until(CLOCK, "one leader", one_leader)
        assert all(one.is_healthy() for one in tasks)
        # The script keeps this file while it waits for peers, and reports healthy if it exists.
        assert not any((one.folder / "waiting").exists() for one in tasks)
