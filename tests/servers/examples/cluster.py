"""Runs clusters of the example servers in ``examples/http``, each on its own block of loopback
addresses."""

from __future__ import annotations

import abc
import contextlib
import os
import signal
import subprocess
import time
from collections.abc import Mapping
from pathlib import Path

from awsstage.core.block import take_block
from awsstage.core.processes import Spawner
from quorumshift.adapters.connection import NoReply, NotSent
from quorumshift.adapters.http import JsonResponse, post
from quorumshift.domain.cluster.observation import MemberListSource
from quorumshift.servers.http.control import STATUS, HttpRaft
from quorumshift_rehearsal.samples import ROOT
from tests.servers.bench import find_agreed_leader, until
from tests.servers.examples.programs import build_hashicorp, build_openraft
from tests.servers.http.cluster import PORT, REQUEST_TIMEOUT, Answer, start_json_server

KV_PORT = 8080
BOOTSTRAP_PORT = 2381
SIZE = 3


class ExampleBench(abc.ABC):
    """A :class:`~tests.servers.bench.RaftBench` of example servers. Call :meth:`found` to create
    the cluster, and :meth:`close` to stop it.

    The first three spare nodes run from the start, because the leader asks a new node for its ID.
    """

    def __init__(self, directory: Path) -> None:
        self._directory = directory
        self._block = take_block()
        self._spawner = Spawner()
        self._processes: dict[str, subprocess.Popen[bytes]] = {}
        self._exits = contextlib.ExitStack()
        self.control = HttpRaft(PORT, timeout=REQUEST_TIMEOUT)
        self.voters: tuple[str, ...] = tuple(self._block.task(number) for number in range(SIZE))

    def found(self) -> None:
        """Start the nodes that do not run yet, and wait until all voters have the same log."""
        founders = dict.fromkeys(self.voters, self.voters)
        self.start(founders | {self.spare(number): () for number in range(SIZE)})

        def voters_agree() -> bool:
            view = self.control.observe(self.voters)
            applied = [report.applied_index for report in view.reports.values()]
            in_sync = len(applied) == SIZE and len(set(applied)) == 1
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
            self._processes[address] = self._spawner.python(
                "tests.servers.etcd.process",
                *self._build_command(address, nodes[address]),
                log=self._directory / f"{address}.log",
                cwd=ROOT,
            )
        until(self, "their answers", lambda: all(self._call(node, "GET", STATUS) for node in nodes))

    def spare(self, number: int) -> str:
        return self._block.task(SIZE + number)

    def boot(self, address: str) -> None:
        """Start a node that waits to be admitted, unless one runs there."""
        self.start({address: ()})

    def crash(self, address: str) -> None:
        self._processes[address].kill()
        self._processes[address].wait()

    def freeze(self, address: str) -> None:
        """Suspend the process, so that its ports accept connections but never respond."""
        process = self._processes[address]
        process.send_signal(signal.SIGSTOP)
        os.waitid(os.P_PID, process.pid, os.WSTOPPED)

    def thaw(self, address: str) -> None:
        self._processes[address].send_signal(signal.SIGCONT)

    def terminate(self, address: str) -> None:
        self._processes[address].terminate()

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

    def ask(self, address: str, method: str, path: str, /, **body: str) -> JsonResponse:
        """Send a request to the node's admin API directly, without the adapter."""
        return post(address, PORT, path, body, REQUEST_TIMEOUT, method=method, strict=False)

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
        """Write a key, and return whether any node acknowledged the write."""
        return self._use(via, "PUT", key, value=value) is not None

    def read(self, key: str, via: str) -> str | None:
        """Return the value that the leader reads after a barrier."""
        response = self._use(via, "GET", key)
        return response.body["value"] if response else None

    @abc.abstractmethod
    def compact_log(self) -> None:
        """Write ``key-0`` and more keys, until the leader has to send new nodes a snapshot."""

    @abc.abstractmethod
    def _build_command(self, address: str, founders: tuple[str, ...]) -> list[str]: ...

    def pause(self) -> None:
        time.sleep(0.1)

    def close(self) -> None:
        """Stop every process and proxy, and release the addresses."""
        for address in self.running():
            self.crash(address)
        self._spawner.close()
        self._exits.close()
        self._block.lock.close()

    def _use(self, via: str, method: str, key: str, **body: str) -> JsonResponse | None:
        """Send a key-value request to ``via`` and then to the other nodes, and return the first
        success. The Go example doesn't forward requests to the leader."""
        addresses = dict.fromkeys([via, *self.running()])
        responses = (
            self._call(address, method, f"/kv/{key}", KV_PORT, **body) for address in addresses
        )
        return next((response for response in responses if response and response.ok), None)

    def _call(
        self, address: str, method: str, path: str, port: int = PORT, **body: str
    ) -> JsonResponse | None:
        try:
            return post(address, port, path, body, REQUEST_TIMEOUT, method=method, strict=False)
        except NotSent, NoReply:
            return None


class HashicorpBench(ExampleBench):
    def compact_log(self) -> None:
        for number in range(20):
            assert self.write(f"key-{number}", "1", self.voters[0])
        assert post(self.leader(), KV_PORT, "/snapshot", {}, REQUEST_TIMEOUT).ok

    def _build_command(self, address: str, founders: tuple[str, ...]) -> list[str]:
        return [build_hashicorp(), address, *founders]


class OpenraftBench(ExampleBench):
    def start(self, nodes: Mapping[str, tuple[str, ...]]) -> None:
        """Also start the other founders, because a bootstrap request needs their IDs."""
        super().start(
            {founder: () for founders in nodes.values() for founder in founders} | dict(nodes)
        )
        for address, founders in nodes.items():
            if founders:
                tasks = {founder: self.describe(founder)["node"] for founder in founders}
                assert self.bootstrap(address, "first", tasks) == 202

    def describe(self, address: str):
        """Return the node's ``/member`` response, which has its ID (``node``) and whether it has
        ``data``."""
        until(
            self,
            "its bootstrap port",
            lambda: self._call(address, "POST", "/member", BOOTSTRAP_PORT),
        )
        return post(address, BOOTSTRAP_PORT, "/member", {}, REQUEST_TIMEOUT).body

    def bootstrap(self, address: str, cluster: str, tasks: Mapping[str, str]) -> int:
        """Ask a node to found a cluster of ``tasks`` (node IDs by address), and return the HTTP
        status."""
        nodes = [{"address": founder, "node": node} for founder, node in tasks.items()]
        body = {"cluster": cluster, "nodes": nodes}
        return post(address, BOOTSTRAP_PORT, "/bootstrap", body, REQUEST_TIMEOUT).status

    def compact_log(self) -> None:
        leader_address = self.leader()
        for number in range(600):
            assert self.write(f"key-{number}", "1", leader_address)

    def _build_command(self, address: str, founders: tuple[str, ...]) -> list[str]:
        return [build_openraft(), address]
