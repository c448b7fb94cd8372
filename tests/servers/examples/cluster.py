"""Real processes of the examples in ``examples/http`` on a loopback block of their own."""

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
from tests.servers.bench import leader, until
from tests.servers.examples.programs import build_hashicorp, build_openraft
from tests.servers.http.cluster import PATIENCE, PORT, Answer, serve

USERS = 8080
BOOTSTRAP = 2381
SIZE = 3


class ExampleBench(abc.ABC):
    """A :class:`~tests.servers.bench.RaftBench` after :meth:`found`; :meth:`close` ends it.

    The first three spare nodes run from the start, for the leader asks a node for its id.
    """

    def __init__(self, directory: Path) -> None:
        self._directory = directory
        self._block = take_block()
        self._spawner = Spawner()
        self._processes: dict[str, subprocess.Popen[bytes]] = {}
        self._exits = contextlib.ExitStack()
        self.control = HttpRaft(PORT, timeout=PATIENCE)
        self.voters: tuple[str, ...] = tuple(self._block.task(number) for number in range(SIZE))

    def found(self) -> None:
        """Start the nodes that do not run yet, and wait until all voters have the same log."""
        founders = dict.fromkeys(self.voters, self.voters)
        self.start(founders | {self.spare(number): () for number in range(SIZE)})

        def agree() -> bool:
            view = self.control.observe(self.voters)
            applied = [one.applied_index for one in view.reports.values()]
            same = len(applied) == SIZE and len(set(applied)) == 1
            return (
                same and view.membership is MemberListSource.CONFIRMED and leader(view) is not None
            )

        until(self, "a leader", agree)

    def start(self, nodes: Mapping[str, tuple[str, ...]]) -> None:
        """Start those that do not run, and wait for their answers. ``nodes``: address → the
        founders, or none for a node that waits to be admitted."""
        for address in nodes.keys() - set(self.running()):
            self._processes[address] = self._spawner.python(
                "tests.servers.etcd.process",
                *self._build_command(address, nodes[address]),
                log=self._directory / f"{address}.log",
                cwd=ROOT,
            )
        until(self, "their answers", lambda: all(self._call(at, "GET", STATUS) for at in nodes))

    def spare(self, number: int) -> str:
        """The ``number``-th address outside."""
        return self._block.task(SIZE + number)

    def boot(self, address: str) -> None:
        """Start a node that waits to be admitted, unless one runs there."""
        self.start({address: ()})

    def crash(self, address: str) -> None:
        """SIGKILL."""
        self._processes[address].kill()
        self._processes[address].wait()

    def freeze(self, address: str) -> None:
        """SIGSTOP: the ports still take connections, and nobody answers."""
        process = self._processes[address]
        process.send_signal(signal.SIGSTOP)
        os.waitid(os.P_PID, process.pid, os.WSTOPPED)

    def thaw(self, address: str) -> None:
        self._processes[address].send_signal(signal.SIGCONT)

    def terminate(self, address: str) -> None:
        self._processes[address].terminate()

    def running(self) -> list[str]:
        """The addresses where a node runs."""
        return [at for at, process in list(self._processes.items()) if process.poll() is None]

    def leader(self) -> str:
        """The address of the leader that the first voters follow."""
        found = leader(self.control.observe(self.voters))
        assert found is not None
        return found

    def ask(self, address: str, method: str, path: str, /, **body: str) -> JsonResponse:
        """One of the five calls, without the adapter."""
        return post(address, PORT, path, body, PATIENCE, method=method, strict=False)

    def losing_replies(self, address: str) -> str:
        """A forwarder to ``address``."""

        def respond(method: str, path: str, body: dict[str, str] | None) -> Answer:
            said = self.ask(address, method, path, **(body or {}))
            return (said.status, said.body) if method == "GET" else None

        alias = f"{self._block.prefix}.251"
        self._exits.callback(self._exits.enter_context(serve(alias, respond)).shutdown)
        return alias

    def write(self, key: str, value: str, via: str) -> bool:
        """Whether a node acknowledged it."""
        return self._use(via, "PUT", key, value=value) is not None

    def read(self, key: str, via: str) -> str | None:
        """What the leader has after a barrier."""
        said = self._use(via, "GET", key)
        return said.body["value"] if said else None

    @abc.abstractmethod
    def compact_log(self) -> None:
        """Write ``key-0`` and more keys, until the leader has to send new nodes a snapshot."""

    @abc.abstractmethod
    def _build_command(self, address: str, founders: tuple[str, ...]) -> list[str]: ...

    def pause(self) -> None:
        """A tenth of a second."""
        time.sleep(0.1)

    def close(self) -> None:
        """End every process and every forwarder, and give the block back."""
        for address in self.running():
            self.crash(address)
        self._spawner.close()
        self._exits.close()
        self._block.lock.close()

    def _use(self, via: str, method: str, key: str, **body: str) -> JsonResponse | None:
        """The Go example forwards nothing, so the others are asked after ``via``."""
        asked = dict.fromkeys([via, *self.running()])
        answers = (self._call(at, method, f"/kv/{key}", USERS, **body) for at in asked)
        return next((said for said in answers if said and said.ok), None)

    def _call(
        self, address: str, method: str, path: str, port: int = PORT, **body: str
    ) -> JsonResponse | None:
        try:
            return post(address, port, path, body, PATIENCE, method=method, strict=False)
        except (NotSent, NoReply):
            return None


class HashicorpBench(ExampleBench):
    def compact_log(self) -> None:
        for number in range(20):
            assert self.write(f"key-{number}", "1", self.voters[0])
        assert post(self.leader(), USERS, "/snapshot", {}, PATIENCE).ok

    def _build_command(self, address: str, founders: tuple[str, ...]) -> list[str]:
        return [build_hashicorp(), address, *founders]


class OpenraftBench(ExampleBench):
    def start(self, nodes: Mapping[str, tuple[str, ...]]) -> None:
        """Also start the other founders, because a bootstrap request needs their IDs."""
        super().start({one: () for founders in nodes.values() for one in founders} | dict(nodes))
        for address, founders in nodes.items():
            if founders:
                tasks = {one: self.describe(one)["node"] for one in founders}
                assert self.bootstrap(address, "first", tasks) == 202

    def describe(self, address: str):
        until(self, "its bootstrap port", lambda: self._call(address, "POST", "/member", BOOTSTRAP))
        return post(address, BOOTSTRAP, "/member", {}, PATIENCE).body

    def bootstrap(self, address: str, cluster: str, tasks: Mapping[str, str]) -> int:
        nodes = [{"address": at, "node": node} for at, node in tasks.items()]
        body = {"cluster": cluster, "nodes": nodes}
        return post(address, BOOTSTRAP, "/bootstrap", body, PATIENCE).status

    def compact_log(self) -> None:
        at = self.leader()
        for number in range(600):
            assert self.write(f"key-{number}", "1", at)

    def _build_command(self, address: str, founders: tuple[str, ...]) -> list[str]:
        return [build_openraft(), address]
