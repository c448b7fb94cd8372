"""Tests the check containers that ``doctor`` prints, on a real MongoDB replica set with an arbiter.

The ``ready`` container is healthy while its member is, and ``spare`` while its member may be
stopped.
"""

import contextlib
import os
import signal
import subprocess

import pytest

from awsstage.core.block import take_block
from awsstage.testing.service import until
from guard_tests.rehearsal.without_http.servers import INSTALLED, PASSWORD, MongoDb
from guard_tests.servers.declared.sample_services import (
    ALL_SERVICES,
    get_suggested_sidecars,
    make_account_with_image,
)

PROGRAMS = INSTALLED / "bin"
TIMEOUT = 120


class ReplicaSet:
    """A primary, a secondary and an arbiter. Every process runs in a directory of its own."""

    def __init__(self, folder, stack):
        self._folder, self._stack = folder, stack
        self._environment = MongoDb().image_variables(folder) | {
            "PATH": f"{PROGRAMS}:{os.environ['PATH']}",
            "HOME": str(folder),
            "CHECK_PASSWORD": PASSWORD,
        }
        block = take_block()
        stack.callback(block.lock.close)
        self.primary, self.secondary, self.arbiter = hosts = [*map(block.task, range(3))]
        (key := folder / "key").touch(0o600)
        key.write_text("madeupkey")
        command = ["mongod", "--replSet=shop", "--dbpath=.", f"--keyFile={key}", "--nounixsocket"]
        command += ["--oplogSize=50", "--wiredTigerCacheSizeGB=0.25", "--logpath=log"]
        self.servers = {host: self._start(host, [*command, f"--bind_ip={host}"]) for host in hosts}

    def initiate(self):
        import pymongo

        def connect(host):
            milliseconds = TIMEOUT * 1000
            client = pymongo.MongoClient(host, directConnection=True, timeoutMS=milliseconds)
            client.admin.command("ping")
            return self._stack.enter_context(client).admin

        admin, *_ = map(connect, self.servers)
        members = [
            {"_id": 0, "host": self.primary},
            {"_id": 1, "host": self.secondary, "priority": 0},
            {"_id": 2, "host": self.arbiter, "arbiterOnly": True},
        ]
        admin.command("replSetInitiate", {"_id": "shop", "members": members})
        until(lambda: admin.command("hello")["isWritablePrimary"], seconds=TIMEOUT)
        admin.command("createUser", "root", pwd=PASSWORD, roles=["clusterMonitor"])

    def attach(self, container, host):
        """Start a container next to a member. Returns a function that runs its health check."""
        name = f"{container['name']}-{host}"
        self._start(name, [word.replace("localhost", host) for word in container["entryPoint"]])
        check = ["sh", "-c", container["healthCheck"]["command"][1]]
        options = {"cwd": self._folder / name, "env": self._environment, "capture_output": True}
        return lambda: subprocess.run(check, **options).returncode == 0

    def _start(self, name, command):
        (folder := self._folder / name).mkdir()
        process = subprocess.Popen(
            command, cwd=folder, env=self._environment, stdin=subprocess.DEVNULL, process_group=0
        )
        self._stack.enter_context(process)
        self._stack.callback(os.killpg, process.pid, signal.SIGKILL)
        return process


@pytest.fixture
def replica_set(tmp_path):
    if not all((PROGRAMS / name).exists() for name in ("mongod", "mongosh")):
        pytest.skip("run scripts/servers.sh")
    with contextlib.ExitStack() as stack:
        started = ReplicaSet(tmp_path, stack)
        started.initiate()
        yield started


@pytest.mark.slow
def test_an_arbiter_may_restart_only_while_the_other_members_are_up(replica_set, tmp_path):
    account, file = make_account_with_image("mongo:8.0", 27017), tmp_path / "quorumshift.toml"
    account.init(file, ALL_SERVICES)
    ready, spare, _ = get_suggested_sidecars(account, file)[0]
    arbiter_is_ready = replica_set.attach(ready, replica_set.arbiter)
    may_restart = [
        replica_set.attach(spare, host) for host in (replica_set.primary, replica_set.arbiter)
    ]
    until(lambda: arbiter_is_ready() and all(check() for check in may_restart), seconds=TIMEOUT)

    replica_set.servers[replica_set.secondary].kill()
    until(lambda: not any(check() for check in may_restart), seconds=TIMEOUT)
    assert arbiter_is_ready()
