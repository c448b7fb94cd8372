"""Runs clusters of the example servers in ``examples/http``, each on its own block of loopback
addresses."""

import contextlib
import http.client
import json
import os
import resource
import subprocess
import time
from collections.abc import Iterable, Mapping
from pathlib import Path
from typing import Any

from awsstage.core.block import take_block
from awsstage.core.processes import Spawner
from quorumshift.adapters.connection import NoReply, NotSent
from quorumshift.adapters.http import JsonResponse, post
from quorumshift.domain.cluster.observation import MemberListSource
from quorumshift.servers.http.control import STATUS, HttpRaft
from quorumshift_rehearsal.samples import ROOT
from tests.servers.bench import DIE_WITH_PARENT, find_agreed_leader, retry_while_transient, until
from tests.servers.examples.process_tree import ProcessTree, kill_together
from tests.servers.examples.programs import build_hashicorp, build_openraft
from tests.servers.http.cluster import PORT, REQUEST_TIMEOUT, Answer, start_json_server
from tests.servers.http.contract import validate_response

KV_PORT = 8080
BOOTSTRAP_PORT = 2381
SIZE = 3
TEST_RESTORE = "/raft/test-restore"
_PREFIX = (*DIE_WITH_PARENT, "env", "--ignore-signal=XFSZ")
"""With that signal, ``limit_file_size`` would kill a node, which a full disk doesn't."""


class ExampleBench:
    """A :class:`~tests.servers.bench.RaftBench` of example servers. Call :meth:`found` to create
    the cluster, and :meth:`close` to stop it.

    The first three spare nodes run from the start, because the leader asks a new node for its ID.
    Nodes inherit this process's environment. By default, ``QUORUMSHIFT_PEERS`` is the first voter.
    """

    def __init__(self, directory: Path, program: str, size: int = SIZE) -> None:
        self.program = program
        self._directory = directory
        self._block = take_block()
        self._spawner = Spawner()
        self._processes: dict[str, subprocess.Popen[bytes]] = {}
        self._exits = contextlib.ExitStack()
        self.control = HttpRaft(PORT, timeout=REQUEST_TIMEOUT)
        self.voters: tuple[str, ...] = tuple(self._block.task(number) for number in range(size))

    def found(self, spares: int = SIZE) -> None:
        """Start the nodes that do not run yet, and wait until all voters have the same log."""
        founders = dict.fromkeys(self.voters, self.voters)
        self.start(founders | {self.spare(number): () for number in range(spares)})

        def voters_agree() -> bool:
            view = self.control.observe(self.voters)
            applied = [report.applied_index for report in view.reports.values()]
            in_sync = len(applied) == len(self.voters) and len(set(applied)) == 1
            return (
                in_sync
                and view.membership is MemberListSource.CONFIRMED
                and find_agreed_leader(view) is not None
            )

        until(self, "a leader", voters_agree)

    def start(self, nodes: Mapping[str, tuple[str, ...]]) -> None:
        """Start the nodes that aren't running, and wait until they respond. ``nodes`` maps each
        address to the founding members, or to ``()`` for a node that joins later."""
        for address in nodes.keys() - set(self.running()):
            self._processes[address] = self._spawner.program(
                [*_PREFIX, *self.build_command(address, nodes[address])],
                env=self.build_environment(address),
                log=self._directory / f"{address}.log",
                cwd=ROOT,
            )
        for address in nodes:
            self.describe(address)

    def build_command(self, address: str, founders: tuple[str, ...]) -> list[str]:
        return [self.program, address, *founders]

    def build_environment(self, address: str) -> dict[str, str]:
        return {
            "QUORUMSHIFT_PEERS": self.voters[0],
            **os.environ,
            "TMPDIR": str(self._directory),  # a killed node can't delete its snapshots
        }

    def spare(self, number: int) -> str:
        return self._block.task(len(self.voters) + number)

    def boot(self, address: str) -> None:
        """Start a node that waits to be admitted, unless one runs there."""
        self.start({address: ()})

    def processes(self, address: str) -> ProcessTree:
        return ProcessTree(self._processes[address])

    def crash(self, address: str) -> None:
        """Kill all of the node's processes, as when its task ends. Its data is lost."""
        self.processes(address).kill()

    def crash_server(self, *addresses: str) -> None:
        """Kill these nodes' servers at once, and leave their supervisors to restart them. A node
        without a supervisor ends."""
        kill_together([self.processes(address).members()[-1] for address in addresses])

    def freeze(self, address: str) -> None:
        """Suspend the node, so that its ports accept connections but never respond."""
        self.processes(address).freeze()

    def thaw(self, address: str) -> None:
        self.processes(address).thaw()

    def limit_file_size(self, address: str, size: int) -> None:
        """Make the node's writes fail beyond this size, as on a full disk."""
        self.processes(address).limit(resource.RLIMIT_FSIZE, size)

    def terminate(self, address: str) -> None:
        self._processes[address].terminate()

    def wait_for_exit(self, address: str) -> int:
        """Wait until the node's process has ended, and return its exit status."""
        until(self, "its exit", lambda: address not in self.running())
        return self._processes[address].returncode

    def read_log(self, address: str) -> str:
        return (self._directory / f"{address}.log").read_text(errors="replace")

    def running(self) -> list[str]:
        """The addresses where a node runs."""
        return [
            address for address, process in list(self._processes.items()) if process.poll() is None
        ]

    def leader(self) -> str:
        """Return the address of the leader that the initial voters follow."""
        address = find_agreed_leader(self.control.observe(self.voters))
        assert address is not None
        return address

    def ask(self, address: str, method: str, path: str, /, **body: object) -> JsonResponse:
        """Send a request to the node's admin API directly, without the adapter."""
        return post(address, PORT, path, body, REQUEST_TIMEOUT, method=method, strict=False)

    def status(self, address: str) -> dict[str, Any]:
        """Return the node's status, or its error if it has none."""
        return dict(self.ask(address, "GET", STATUS).body)

    def describe(self, address: str) -> dict[str, Any]:
        """Wait for the node's bootstrap port, and return its ``/member`` response."""
        until(self, "its answer", lambda: self._call(address, "POST", "/member", BOOTSTRAP_PORT))
        return dict(post(address, BOOTSTRAP_PORT, "/member", {}, REQUEST_TIMEOUT).body)

    def bootstrap(self, address: str, cluster: str, tasks: Mapping[str, str]) -> int:
        """Ask a node to found a cluster of ``tasks`` (node IDs by address), and return the HTTP
        status."""
        nodes = [{"address": founder, "node": node} for founder, node in tasks.items()]
        body = {"cluster": cluster, "nodes": nodes}
        return post(address, BOOTSTRAP_PORT, "/bootstrap", body, REQUEST_TIMEOUT).status

    def add_learner(self, address: str, via: tuple[str, ...] = ()) -> str:
        """Admit the node, wait until it follows the leader, and return its ID."""
        retry_while_transient(self, lambda: self.control.admit(address, via or self.voters))
        until(self, "its admission", lambda: self.status(address).get("leader"))
        return self.status(address)["id"]

    def add_voter(self, address: str, via: tuple[str, ...] = ()) -> str:
        """Admit and promote the node, and return its ID."""
        member = self.add_learner(address, via)
        retry_while_transient(self, lambda: self.control.promote(member, via or self.voters))
        return member

    def remove(self, address: str) -> str:
        """Remove the node from the initial voters' cluster, and return the ID that it had."""
        member = self.status(address)["id"]
        retry_while_transient(self, lambda: self.control.remove(member, self.voters))
        return member

    def make_leader(self, address: str) -> None:
        status = self.status(address)
        via = [member["address"] for member in status["members"]]
        retry_while_transient(self, lambda: self.control.transfer(status["id"], via))
        until(self, "its lead", lambda: self.status(address)["leader"] == status["id"])

    def download_snapshot(self, address: str) -> tuple[bytes, int]:
        """Return a new snapshot of the node, and its applied index."""
        snapshot, headers = self._download(address)
        return snapshot, int(headers["Raft-Applied-Index"])

    def back_up(self, address: str) -> tuple[bytes, Any]:
        """Return a new snapshot of the node, and its checksums or ``None``."""
        snapshot, headers = self._download(address)
        checksums = headers.get("Raft-Checksums", "null")
        assert checksums.isascii()
        assert len(checksums) <= 1000
        return snapshot, json.loads(checksums)

    def try_restore(self, address: str, body: bytes | list[bytes]) -> tuple[int, dict[str, Any]]:
        """Upload a snapshot to ``/raft/test-restore``, and return the status and the response."""
        with self.connect(address, PORT) as connection:
            connection.request("POST", TEST_RESTORE, body)
            response = connection.getresponse()
            result = json.load(response)
        validate_response("POST", TEST_RESTORE, response.status, result)
        return response.status, result

    def restore(self, address: str, snapshot: bytes) -> int:
        """Upload a snapshot to ``/restore``, and return the HTTP status."""
        with self.connect(address, BOOTSTRAP_PORT) as connection:
            connection.request("POST", "/restore", snapshot)
            return connection.getresponse().status

    def restart_alone(self, address: str, member: str = "") -> JsonResponse:
        body = {"raftId": member or self.status(address)["id"]}
        return post(address, BOOTSTRAP_PORT, "/restart-alone", body, 60)

    def hold(self, address: str, note: str = "", *, paused: bool = False) -> int:
        return self.ask(address, "PUT", "/raft/hold", note=note, paused=paused).status

    def compute_checksums(self, leader: str, addresses: tuple[str, ...]) -> list[dict[str, Any]]:
        """Request a checksum, and return the result of each of these members."""
        before = self.status(leader)["lastIndex"]
        assert self.ask(leader, "POST", "/raft/checksum").status == 204

        def read() -> list[dict[str, Any]]:
            return [self.status(address).get("checksum") or {"index": 0} for address in addresses]

        until(self, "the checksums", lambda: all(one["index"] > before for one in read()))
        return read()

    def request(
        self, address: str, method: str, path: str, body: bytes | Iterable[bytes] | None = None
    ) -> tuple[int, bytes]:
        """Send a client's request to the service port, and return the status and the body."""
        with self.connect(address, KV_PORT) as connection:
            connection.request(method, path, body, {"Content-Type": "application/json"})
            response = connection.getresponse()
            return response.status, response.read()

    def connect(self, address: str, port: int) -> contextlib.closing[http.client.HTTPConnection]:
        return contextlib.closing(http.client.HTTPConnection(address, port, timeout=60))

    def losing_replies(self, address: str) -> str:
        """Start a proxy to ``address`` that drops the responses to changes, and return its
        address."""

        def respond(method: str, path: str, body: dict[str, str] | None) -> Answer:
            response = self.ask(address, method, path, **(body or {}))
            return (response.status, response.body) if method == "GET" else None

        alias = f"{self._block.prefix}.251"
        self._exits.callback(self._exits.enter_context(start_json_server(alias, respond)).shutdown)
        return alias

    def write(self, key: str, value: str, via: str) -> bool:
        """Write a key through this node, and return whether the write was acknowledged."""
        response = self._call(via, "PUT", f"/kv/{key}", KV_PORT, value=value)
        return response is not None and response.ok

    def read(self, key: str, via: str) -> str | None:
        """Read a key through this node. Fails if the node doesn't return a value or null."""
        response = post(via, KV_PORT, f"/kv/{key}", {}, REQUEST_TIMEOUT, method="GET", strict=False)
        assert response.ok, response
        return response.body["value"]

    def compact_log(self) -> None:
        """Write ``key-0``, and make every voter send a snapshot to a node that joins."""
        assert self.write("key-0", "1", self.voters[0])
        for address in self.voters:
            self.download_snapshot(address)

    def pause(self) -> None:
        time.sleep(0.1)

    def close(self) -> None:
        """Stop every process and proxy, and release the addresses."""
        for address in self.running():
            self.crash(address)
        self._spawner.close()
        self._exits.close()
        self._block.lock.close()

    def _download(self, address: str) -> tuple[bytes, http.client.HTTPMessage]:
        with self.connect(address, PORT) as connection:
            connection.request("GET", "/raft/snapshot")
            response = connection.getresponse()
            assert response.status == 200, response.read()
            return response.read(), response.headers

    def _call(
        self, address: str, method: str, path: str, port: int = PORT, **body: str
    ) -> JsonResponse | None:
        try:
            return post(address, port, path, body, REQUEST_TIMEOUT, method=method, strict=False)
        except NotSent, NoReply:
            return None


class HashicorpBench(ExampleBench):
    def __init__(self, directory: Path, size: int = SIZE) -> None:
        super().__init__(directory, build_hashicorp(), size)


class OpenraftBench(ExampleBench):
    def __init__(self, directory: Path, size: int = SIZE) -> None:
        super().__init__(directory, build_openraft(), size)
