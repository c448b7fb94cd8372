"""The cluster in memory, served by HTTP servers that keep to the contract."""

from __future__ import annotations

import contextlib
import json
import threading
from collections.abc import Callable
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any
from urllib.parse import unquote

from awsstage.core.block import take_block
from quorumshift.domain.errors import ChangeRefused, Transient
from quorumshift.servers.http.control import LEADER, MEMBERS, STATUS, HttpRaft
from tests.servers.http.contract import expect_answer, expect_request
from tests.servers.memory_raft import MemoryBench

PORT = 8081
PATIENCE = 10.0
"""Seconds for one call. On a busy machine these servers may need more than the one second that a
real node has; one that is down refuses at once."""
Answer = tuple[int, Any] | None
"""Status and body; ``None``: the connection is closed instead."""
Respond = Callable[[str, str, Any], Answer]


class HttpBench:
    """A :class:`~tests.servers.bench.RaftBench`; :meth:`close` ends it. ``wrong``: requests
    and answers that are not in the contract. ``confirms``: a leader says whether a quorum has
    confirmed it."""

    def __init__(self, *, confirms: bool = False) -> None:
        self._confirms = confirms
        self._block = take_block()
        self._memory = MemoryBench(self._block.task)
        self._servers: dict[str, ThreadingHTTPServer] = {}
        self._lock = threading.Lock()
        self._aliases = 0
        self.wrong: list[Exception] = []
        self.voters = self._memory.voters
        for address in self.voters:
            self._serve(address)
        self.control = HttpRaft(PORT, timeout=PATIENCE)

    def spare(self, number: int) -> str:
        """The ``number``-th address outside."""
        return self._memory.spare(number)

    def boot(self, address: str) -> None:
        """The node is up from now on."""
        self._memory.boot(address)
        self._serve(address)

    def crash(self, address: str) -> None:
        """The node is down, and its port closed."""
        self._memory.crash(address)
        self._stop(address)

    def losing_replies(self, address: str) -> str:
        """A server that does what it is asked, and closes the connection instead of saying so."""
        self._aliases += 1
        alias = f"{self._block.prefix}.{250 + self._aliases}"

        def respond(method: str, path: str, body: Any) -> Answer:
            answer = self._respond(address, method, path, body)
            return answer if method == "GET" else None

        self.serve(alias, respond)
        return alias

    def write(self, key: str, value: str, via: str) -> bool:
        """Commit an entry."""
        return self._memory.write(key, value, via)

    def read(self, key: str, via: str) -> str | None:
        """The last value committed."""
        return self._memory.read(key, via)

    def pause(self) -> None:
        """One tick."""
        with self._lock:
            self._memory.pause()

    def close(self) -> None:
        """End every server, and give the block back."""
        with contextlib.closing(self._block.lock):
            for address in list(self._servers):
                self._stop(address)
        assert not self.wrong, self.wrong

    def serve(self, address: str, respond: Respond) -> None:
        """Have a server answer there."""
        self._servers[address] = serve(address, respond)

    def _serve(self, address: str) -> None:
        self.serve(address, lambda method, path, body: self._respond(address, method, path, body))

    def _stop(self, address: str) -> None:
        server = self._servers.pop(address)
        server.shutdown()
        server.server_close()

    def _respond(self, address: str, method: str, path: str, body: Any) -> Answer:
        with self._lock:
            try:
                expect_request(method, path, body)
                answer = self._answer(address, method, path, body)
                expect_answer(method, path, *answer)
            except Exception as error:  # noqa: BLE001 # the test's own thread raises it
                self.wrong.append(error)
                return None
            return answer

    def _answer(self, address: str, method: str, path: str, body: Any) -> tuple[int, Any]:
        memory, cluster = self._memory.control, self._memory.cluster
        one = cluster.at(address)
        if one is None or not one.up:
            return 503, {"error": "Raft is not up"}
        report = memory.observe([address]).reports[address]
        if path == STATUS:
            if not (listed := memory._list(cluster.config(one.applied))):
                return 503, {"error": "it waits for the log"}
            leads = report.leader == report.raft_id
            return 200, {
                **({"confirmed": leads and cluster.leads()} if self._confirms else {}),
                "id": report.raft_id,
                "cluster": "ours",
                "term": report.term,
                "leader": report.leader,
                "lastIndex": report.last_index,
                "appliedIndex": report.applied_index,
                "members": [
                    {"id": each.raft_id, "address": each.address, "role": each.role.value}
                    for each in listed
                ],
                "membersCommitted": True,
            }
        if report.leader != report.raft_id:
            return 421, {"error": "this node does not lead"}
        try:
            self._change(address, method, path, body)
        except ChangeRefused as error:
            return 409, {"error": str(error)}
        except Transient as error:
            return 503, {"error": str(error)}
        return 204, None

    def _change(self, leader: str, method: str, path: str, body: Any) -> None:
        memory, via = self._memory.control, [leader]
        whom = unquote(path.removeprefix(f"{MEMBERS}/").removesuffix("/promote"))
        if path == MEMBERS:
            memory.admit(body["address"], via)
        elif path == LEADER:
            memory.transfer(body["id"], via)
        elif method == "DELETE":
            memory.remove(whom, via)
        else:
            memory.promote(whom, via)


def serve(
    address: str, respond: Callable[..., Answer], *, with_token: bool = False, port: int = PORT
) -> ThreadingHTTPServer:
    """A server of JSON, in threads of its own. ``with_token``: ``respond`` also gets the header
    ``Authorization``."""

    class Handler(BaseHTTPRequestHandler):
        protocol_version = "HTTP/1.1"

        def _answer(self) -> None:
            size = int(self.headers.get("Content-Length") or 0)
            body = json.loads(self.rfile.read(size) or "null")
            token = [self.headers.get("Authorization") or ""] if with_token else []
            answer = respond(self.command, self.path, body, *token)
            if answer is None:
                self.close_connection = True
                return
            status, said = answer
            text = b"" if said is None else json.dumps(said).encode()
            self.send_response(status)
            if status != 204:
                self.send_header("Content-Type", "application/json")
                self.send_header("Content-Length", str(len(text)))
            self.end_headers()
            self.wfile.write(text)

        do_GET = do_POST = do_DELETE = _answer  # http.server's names

        def log_message(self, format: str, *args: Any) -> None:  # its name
            """Nobody reads it."""

    server = ThreadingHTTPServer((address, port), Handler)
    server.daemon_threads = True
    threading.Thread(
        target=server.serve_forever, kwargs={"poll_interval": 0.02}, daemon=True
    ).start()
    return server
