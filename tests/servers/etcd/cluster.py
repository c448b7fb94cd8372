"""Runs clusters of real etcd processes, each on its own block of loopback addresses."""

import base64
import contextlib
import os
import shutil
import signal
import ssl
import subprocess
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

import trustme

from awsstage.core.block import take_block
from awsstage.core.processes import Spawner
from quorumshift.adapters.access import Access, NodeCredentials
from quorumshift.adapters.connection import NoReply, NotSent
from quorumshift.servers.etcd.client import EtcdClient
from quorumshift.servers.etcd.control import EtcdRaft
from quorumshift_rehearsal.faults.damage import claim_applied
from quorumshift_rehearsal.programs.etcd import find_etcd
from tests.servers.bench import DIE_WITH_PARENT, find_agreed_leader, until
from tests.servers.etcd.fake_servers import (
    build_lossy_grpc_proxy,
    build_lossy_http_proxy,
    run_fake_server,
)

CLIENT, PEER = 2379, 2380
ROOT = Path(__file__).parents[3]
ETCD = os.environ.get("QUORUMSHIFT_TEST_ETCD") or str(find_etcd().files["etcd"])
"""The etcd binary under test. The variable can select one that's too old for a rehearsal."""
ROOT_USER = {"username": "root", "password": "not-a-secret"}
"""Credentials that exist only in test clusters."""


def server_version() -> str:
    """Return the version of the etcd under test, such as ``3.5.1``."""
    return subprocess.check_output([ETCD, "--version"], text=True).split()[2]


class ClusterCA:
    """Signs the certificates of one cluster and of its clients."""

    def __init__(self, directory: Path) -> None:
        self._ca = trustme.CA()
        self._directory = directory
        self.file = directory / "ca.pem"
        self._ca.cert_pem.write_to_path(str(self.file))

    def options(self, address: str) -> dict[str, str]:
        """Issue a node's certificate, and return the etcd options that require mutual TLS from
        clients and peers."""
        pem_file = self._directory / f"{address}.pem"
        # Its peers see it at 127.0.0.1, from where every connection on loopback comes.
        issued = self._ca.issue_cert(address, "127.0.0.1", common_name="etcd")
        issued.private_key_and_cert_chain_pem.write_to_path(str(pem_file))
        files = {"cert-file": pem_file, "key-file": pem_file, "trusted-ca-file": self.file}
        return {
            **{name: str(file) for name, file in files.items()},
            **{f"peer-{name}": str(file) for name, file in files.items()},
            "client-cert-auth": "true",
            "peer-client-cert-auth": "true",
            "bcrypt-cost": "4",
        }

    def credentials(self, common_name: str | None = None, **others: str) -> NodeCredentials:
        """Return credentials with a new client certificate. ``others`` sets more fields, such as
        ``username``."""
        issued = self._ca.issue_cert("client.example", common_name=common_name)
        (chain,) = issued.cert_chain_pems
        return NodeCredentials(
            ca=self.file.read_text(),
            certificate=chain.bytes().decode(),
            key=issued.private_key_pem.bytes().decode(),
            **others,
        )

    def server(self, address: str) -> ssl.SSLContext:
        """Return a TLS context for a fake server at ``address``."""
        context = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH)
        self._ca.issue_cert(address).configure_cert(context)
        return context


class EtcdBench:
    """A :class:`~tests.servers.bench.RaftBench` of real etcd processes. Call :meth:`close` to stop
    them.

    Members are named after their addresses. The election timeout is half of etcd's default.
    """

    def __init__(
        self, directory: Path, size: int = 3, *, secured: bool = False, **options: str
    ) -> None:
        """Start ``size`` voters.

        ``secured``: require mutual TLS and authentication.
        ``options``: etcd's command-line options, with ``_`` for ``-``. In a value, ``{at}`` stands
        for the node's address.
        """
        self._directory = directory
        self._options = {name.replace("_", "-"): text for name, text in options.items()}
        directory.mkdir(exist_ok=True)
        self._block = take_block()
        self._spawner = Spawner()
        self._processes: dict[str, subprocess.Popen[bytes]] = {}
        self._exits = contextlib.ExitStack()
        self._aliases = 0
        self._grpc = False
        self._has_users = False
        self.authority = ClusterCA(directory) if secured else None
        self._scheme = "https" if secured else "http"
        self.client = EtcdClient(CLIENT)
        if self.authority:
            root_credentials = self.authority.credentials(**ROOT_USER)
            self.client = EtcdClient(CLIENT, Access(lambda: root_credentials, tls=True))
        self.control = EtcdRaft(self.client)
        self.voters = tuple(self._block.task(number) for number in range(size))
        for address in self.voters:
            self.start(address, self.voters, "new")

    def speak_grpc(self) -> None:
        """Switch ``control`` to gRPC, without TLS."""
        self._grpc = True
        self.control = EtcdRaft(EtcdClient(CLIENT, grpc=True))

    def wait_ready(self) -> None:
        """Wait until the voters agree on a leader. Then enable authentication if the cluster is
        secured."""
        until(
            self,
            "a leader",
            lambda: find_agreed_leader(self.control.observe(self.voters)) is not None,
        )
        if self.authority and not self._has_users:
            self._has_users = True
            self.require_user()

    def require_user(self) -> None:
        """Create the root user and enable authentication."""
        name, password = ROOT_USER["username"], ROOT_USER["password"]
        for path, body in (
            ("user/add", {"name": name, "password": password}),
            ("role/add", {"name": "root"}),
            ("user/grant", {"user": name, "role": "root"}),
            ("enable", {}),
        ):
            response = self.client.post(self.voters[0], f"/v3/auth/{path}", body, 5.0)
            assert response.ok, response

    def start(
        self, address: str, members: tuple[str, ...], state: str, *, deaf: bool = False
    ) -> None:
        """Start an etcd with ``members`` as its initial cluster.

        ``state``: ``new`` or ``existing``.
        ``deaf``: listen on the wrong peer port, so that the node can connect to its peers but they
        can't connect to it.
        """
        client, peer = (f"{self._scheme}://{address}:{port}" for port in (CLIENT, PEER))
        name = self._options.get("name", "{at}").format
        options = {
            "name": address,
            "data-dir": str(self._directory / address),
            "listen-client-urls": client,
            "advertise-client-urls": client,
            "listen-peer-urls": f"{self._scheme}://{address}:{PEER + deaf}",
            "initial-advertise-peer-urls": peer,
            "initial-cluster": ",".join(
                f"{name(at=member)}={self._scheme}://{member}:{PEER}" for member in members
            ),
            "initial-cluster-state": state,
            "heartbeat-interval": "50",
            "election-timeout": "500",
            "log-level": "error",
            **(self.authority.options(address) if self.authority else {}),
            **{name: text.format(at=address) for name, text in self._options.items()},
        }
        self._processes[address] = self._spawner.program(
            [*DIE_WITH_PARENT, ETCD, *(f"--{name}={value}" for name, value in options.items())],
            env=os.environ,
            log=self._directory / f"{address}.log",
            cwd=ROOT,
        )

    def spare(self, number: int) -> str:
        return self._block.task(len(self.voters) + number)

    def boot(self, address: str) -> None:
        """Start the etcd of a node that was admitted."""
        members = self.control.observe(self.addresses()).members
        self.start(address, tuple(member.address for member in members), "existing")

    def crash(self, address: str) -> None:
        self._processes[address].kill()
        self._processes[address].wait()

    def lose_writes(self, address: str, write: Callable[[], object]) -> None:
        """Make a follower miss the data that ``write`` writes, while it still appears to have
        applied the whole log."""
        other = next(voter for voter in self.voters if voter != address)
        self._processes[address].terminate()
        self._processes[address].wait()
        write()
        index = int(self.client.post(other, "/v3/maintenance/status", {}, 5).body["raftIndex"])
        claim_applied(self._directory / address, index)
        self.start(address, self.voters, "existing")
        until(self, "its return", lambda: address in self.control.observe(self.voters).reports)

    def freeze(self, address: str) -> None:
        """Suspend the process, so that its port accepts connections but never responds."""
        process = self._processes[address]
        process.send_signal(signal.SIGSTOP)
        os.waitid(os.P_PID, process.pid, os.WSTOPPED)  # all its threads stand still now

    def running(self, address: str) -> bool:
        """Return whether the node's process is alive."""
        return self._processes[address].poll() is None

    def addresses(self) -> tuple[str, ...]:
        """All addresses where an etcd was ever started."""
        return tuple(self._processes)

    def losing_replies(self, address: str) -> str:
        """Start a proxy to ``address`` that drops the responses to changes, and return its
        address."""
        self._aliases += 1
        alias = f"{self._block.prefix}.{250 + self._aliases}"
        tls = self.authority.server(alias) if self.authority else None
        handler = (
            build_lossy_grpc_proxy(address)
            if self._grpc
            else build_lossy_http_proxy(address, self.client)
        )
        self._exits.enter_context(run_fake_server(alias, handler, tls))
        return alias

    def write(self, key: str, value: str, via: str) -> bool:
        """Put a key, and return whether etcd acknowledged it within a second."""
        body = {"key": _base64(key), "value": _base64(value)}
        return self._call(via, "/v3/kv/put", body) is not None

    def read(self, key: str, via: str) -> str | None:
        response = self._call(via, "/v3/kv/range", {"key": _base64(key)}) or {}
        values = response.get("kvs") or [{}]
        value = values[0].get("value")
        return None if value is None else base64.b64decode(value).decode()

    def pause(self) -> None:
        time.sleep(0.1)

    def close(self) -> None:
        """Stop every process and proxy, release the addresses, and delete the data."""
        for process in self._processes.values():
            if process.poll() is None:
                process.kill()
                process.wait()
        self._spawner.close()
        self._exits.close()
        self._block.lock.close()
        for address in self._processes:  # a hundred megabytes each; the logs stay
            shutil.rmtree(self._directory / address, ignore_errors=True)

    def _call(self, via: str, path: str, body: dict[str, Any]) -> dict[str, Any] | None:
        try:
            answer = self.client.post(via, path, body, 1.0)
        except NotSent, NoReply:
            return None
        return dict(answer.body) if answer.ok else None


def _base64(text: str) -> str:
    return base64.b64encode(text.encode()).decode()
