"""Runs real ZooKeeper servers on their own block of loopback addresses."""

import contextlib
import itertools
import os
import select
import shutil
import signal
import socket
import struct
import time
from pathlib import Path

import pytest
from kazoo.exceptions import NodeExistsError, ZookeeperError
from kazoo.protocol.serialization import Create, GetData, Reconfig, SetData, Sync
from kazoo.security import OPEN_ACL_UNSAFE

from awsstage.core.block import take_block
from awsstage.core.processes import Spawner
from quorumshift.adapters.connection import CallFailed, Deadline
from quorumshift.domain.cluster.observation import RaftRole
from quorumshift_guard.servers.zookeeper.client import ZooKeeperClient
from quorumshift_guard.servers.zookeeper.control import ZooKeeperRaft
from tests.servers.bench import find_agreed_leader, get_ids_by_address, retry_while_transient, until
from tests.servers.etcd.fake_servers import run_fake_server
from tests.source_files import ROOT

PORT = 2181
PATH = f"{os.environ['PATH']}:/usr/share/zookeeper/bin"
SERVER = shutil.which("zkServer.sh", path=PATH) or ""
SMALL_JVM_ENVIRONMENT = {
    "JVMFLAGS": "-Xmx64m -XX:TieredStopAtLevel=1 -XX:+UseSerialGC -XX:-UsePerfData "
    "-Djdk.net.hosts.file=/etc/hosts",  # avoids DNS lookups
    "JMXDISABLE": "true",
}
RECONFIG_OPTIONS = ("reconfigEnabled=true", "skipACL=yes")
needs_zookeeper = pytest.mark.skipif(not SERVER, reason="zkServer.sh is not installed")


def build_class_path_environment(release=""):
    """Return the variables that add the jars that Debian's script lacks for TLS and the
    AdminServer.

    ``release`` selects that Debian release's ZooKeeper instead of the installed one.
    """
    shared = Path("/usr/share/java")
    folder = Path(os.environ.get("QUORUMSHIFT_TEST_SERVERS", ""), f"zookeeper-{release}")
    if release and not folder.exists():
        pytest.skip(f"ZooKeeper of {release} is missing: run scripts/servers.sh")
    server_jars = [
        (folder if release else shared) / f"zookeeper{part}.jar" for part in ("-jute", "")
    ]
    extra_jars = [
        shared / f"{name}.jar" for name in ("netty-codec", "servlet-api", "jetty9-util-ajax")
    ]
    flags = f"-cp {os.pathsep.join(map(str, server_jars + extra_jars))}"
    return {"SERVER_JVMFLAGS": flags} if SERVER.startswith("/usr/share/") else {}


class Ensemble:
    """A :class:`~tests.servers.bench.RaftBench` of real servers.

    ``options``: extra lines for ``zoo.cfg``.
    ``control``: the adapter under test.
    ``lines``: each initial server's entry in the member list, by ID.
    """

    def __init__(self, directory, *options, first_id=1, size=3):
        self.directory, self.options = directory, options
        self._block, self._spawner = take_block(), Spawner()
        self._processes, self._exits = {}, contextlib.ExitStack()
        self._used = size
        self._aliases = itertools.count(250)
        self.client = ZooKeeperClient(PORT)
        self.control = ZooKeeperRaft(self.client)
        self.voters = tuple(self._block.task(number) for number in range(size))
        self.lines = {
            str(first_id + number): f"{address}:2888:3888:participant;{address}:{PORT}"
            for number, address in enumerate(self.voters)
        }

    def found(self):
        """Start the initial voters, and wait until they have a leader."""
        for address, myid in zip(self.voters, self.lines, strict=True):
            self.configure(address, myid, self.lines)
            self.start(address)
        self.wait_whole()
        return self

    def wait_whole(self):
        def whole():
            view = self.control.observe(self.voters)
            return set(view.reports) >= set(self.voters) and find_agreed_leader(view) is not None

        until(self, "all voters under one leader", whole)

    def configure(self, address, myid, lines, *more):
        home = self.directory / address
        shutil.rmtree(home, ignore_errors=True)
        home.mkdir(parents=True)
        (home / "myid").write_text(myid)
        defaults = ("tickTime=500", "initLimit=40", "syncLimit=20", "admin.enableServer=false")
        servers = (f"server.{server_id}={line}" for server_id, line in lines.items())
        options = (option.format(at=address) for option in (*self.options, *more))
        text = (*defaults, "forceSync=no", "preAllocSize=64", f"dataDir={home}", *options, *servers)
        (home / "zoo.cfg").write_text("\n".join(text))

    def start(self, address):
        self._processes[address] = self._spawner.python(
            "tests.servers.etcd.process",
            *(SERVER, "start-foreground", str(self.directory / address / "zoo.cfg")),
            env={**os.environ, **SMALL_JVM_ENVIRONMENT},
            log=self.directory / f"{address}.log",
            cwd=ROOT,
        )

    def heal(self):
        """Restore three running voters for the next test, and switch to unused spare addresses."""
        for address, process in self._processes.items():
            if process.poll() is None:
                process.send_signal(signal.SIGCONT)
            elif address in self.voters:
                self.start(address)
        running = [host for host, process in self._processes.items() if process.poll() is None]
        until(
            self, "a leader", lambda: find_agreed_leader(self.control.observe(running)) is not None
        )
        view = self.control.observe(running)
        voters = [member.address for member in view.members if member.role is RaftRole.VOTER]
        self.voters = tuple(sorted(voters, key=lambda host: host != find_agreed_leader(view))[:3])
        self.wait_whole()
        for address, raft_id in get_ids_by_address(view).items():
            if address not in self.voters:
                retry_while_transient(
                    self, lambda member_id=raft_id: self.control.remove(member_id, self.voters)
                )
        for address in set(running) - set(self.voters):
            self.crash(address)
        self._used += 6

    def spare(self, number):
        return self._block.task(self._used + number)

    def boot(self, address):
        """Start a server that has already been added to the member list."""
        with self.client.session(self.voters[0], Deadline(10)) as session:
            session.call(Sync("/"))
            entries = session.call(GetData("/zookeeper/config", None))[0].decode().split()
        lines = dict(entry.removeprefix("server.").split("=") for entry in entries[:-1])
        myid = next(
            server_id for server_id, line in lines.items() if line.startswith(f"{address}:")
        )
        self.configure(address, myid, lines)
        self.start(address)

    def crash(self, address):
        self._processes[address].kill()
        self._processes[address].wait()

    def lose_writes(self, address):
        """Make a follower lose every znode while still appearing caught up.

        A server takes its zxid from its snapshot's file name, so this renames the first, empty
        snapshot.
        """
        self.crash(address)
        with self.client.session(
            next(voter for voter in self.voters if voter != address), Deadline(5)
        ) as session:
            session.call(Sync("/"))
        folder = self.directory / address / "version-2"
        first, *later = sorted(
            folder.glob("snapshot.*"), key=lambda snapshot: int(snapshot.suffix[1:], 16)
        )
        for file in (*later, *folder.glob("log.*")):
            file.unlink()
        first.rename(folder / f"snapshot.{session.zxid:x}")
        self.start(address)
        self.wait_whole()

    def freeze(self, address):
        process = self._processes[address]
        process.send_signal(signal.SIGSTOP)
        os.waitid(os.P_PID, process.pid, os.WSTOPPED)

    def losing_replies(self, address):
        """Return the address of a proxy to this server that drops the reply to a ``reconfig``."""

        def talk(client):
            with socket.create_connection((address, PORT)) as server:
                changing = False
                while True:
                    source = select.select([client, server], [], [])[0][0]
                    data = source.recv(65536)
                    if not data or (changing and source is server):
                        return
                    (server if source is client else client).sendall(data)
                    changing = data[8:12] == struct.pack("!i", Reconfig.type) and len(data) > 32

        alias = f"{self._block.prefix}.{next(self._aliases)}"
        self.answer_at(alias, talk)
        return alias

    def answer_at(self, address, talk):
        """Run a fake server at ``address``, which passes each connection to ``talk``."""
        self._exits.enter_context(run_fake_server(address, talk, port=PORT))

    def write(self, key, value, via):
        try:
            with self.client.session(via, Deadline(2)) as session:
                with contextlib.suppress(NodeExistsError):
                    session.call(Create(f"/{key}", b"", OPEN_ACL_UNSAFE, 0))
                session.call(SetData(f"/{key}", value.encode(), -1))
        except CallFailed, ZookeeperError:
            return False
        return True

    def read(self, key, via):
        with self.client.session(via, Deadline(5)) as session:
            return session.call(GetData(f"/{key}", None))[0].decode()

    def pause(self):
        time.sleep(0.1)

    def close(self):
        for address in self._processes:
            self.crash(address)
        self._spawner.close()
        self._exits.close()
        self._block.lock.close()
