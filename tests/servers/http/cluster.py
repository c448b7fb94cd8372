"""Serves the in-memory cluster through HTTP servers that implement ``docs/raft-over-http.yaml``."""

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
from tests.servers.http.contract import validate_request, validate_response
from tests.servers.memory_raft import MemoryBench

PORT = 8081
REQUEST_TIMEOUT = 10.0
"""The timeout in seconds. On a busy machine, these servers may need more than the one second that a
real node gets. A server that's down refuses the connection immediately."""
Answer = tuple[int, Any] | None
"""An HTTP status and body, or ``None`` to close the connection without responding."""
Respond = Callable[[str, str, Any], Answer]


class HttpBench:
    """A :class:`~tests.servers.bench.RaftBench` of HTTP servers. Call :meth:`close` to stop them.

    ``wrong``: errors for the requests and responses that violated the contract.
    ``confirms``: the leader reports whether a quorum has confirmed its leadership.
    """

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
        self.control = HttpRaft(PORT, timeout=REQUEST_TIMEOUT)

    def spare(self, number: int) -> str:
        return self._memory.spare(number)

    def boot(self, address: str) -> None:
        self._memory.boot(address)
        self._serve(address)

    def crash(self, address: str) -> None:
        self._memory.crash(address)
        self._stop(address)

    def losing_replies(self, address: str) -> str:
        """Start a server that applies changes but closes the connection without responding, and
        return its address."""
        self._aliases += 1
        alias = f"{self._block.prefix}.{250 + self._aliases}"

        def respond(method: str, path: str, body: Any) -> Answer:
            answer = self._respond(address, method, path, body)
            return answer if method == "GET" else None

        self.serve(alias, respond)
        return alias

    def write(self, key: str, value: str, via: str) -> bool:
        return self._memory.write(key, value, via)

    def read(self, key: str, via: str) -> str | None:
        return self._memory.read(key, via)

    def pause(self) -> None:
        with self._lock:
            self._memory.pause()

    def close(self) -> None:
        """Stop the servers, release the addresses, and fail if the contract was violated."""
        with contextlib.closing(self._block.lock):
            for address in list(self._servers):
                self._stop(address)
        assert not self.wrong, self.wrong

    def serve(self, address: str, respond: Respond) -> None:
        """Start a server at ``address`` that runs until the bench is closed."""
        self._servers[address] = start_json_server(address, respond)

    def _serve(self, address: str) -> None:
        self.serve(address, lambda method, path, body: self._respond(address, method, path, body))

    def _stop(self, address: str) -> None:
        server = self._servers.pop(address)
        server.shutdown()
        server.server_close()

    def _respond(self, address: str, method: str, path: str, body: Any) -> Answer:
        with self._lock:
            try:
                validate_request(method, path, body)
                answer = self._answer(address, method, path, body)
                validate_response(method, path, *answer)
            except Exception as error:  # noqa: BLE001 # the test's own thread raises it
                self.wrong.append(error)
                return None
            return answer

    def _answer(self, address: str, method: str, path: str, body: Any) -> tuple[int, Any]:
        memory, cluster = self._memory.control, self._memory.cluster
        node = cluster.at(address)
        if node is None or not node.up:
            return 503, {"error": "Raft is not up"}
        report = memory.observe([address]).reports[address]
        if path == STATUS:
            if not (members := memory._list(cluster.config(node.applied))):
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
                    {"id": member.raft_id, "address": member.address, "role": member.role.value}
                    for member in members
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
        member_id = unquote(path.removeprefix(f"{MEMBERS}/").removesuffix("/promote"))
        if path == MEMBERS:
            memory.admit(body["address"], via)
        elif path == LEADER:
            memory.transfer(body["id"], via)
        elif method == "DELETE":
            memory.remove(member_id, via)
        else:
            memory.promote(member_id, via)


def start_json_server(
    address: str, respond: Callable[..., Answer], *, with_token: bool = False, port: int = PORT
) -> ThreadingHTTPServer:
    """Start a background server that calls ``respond(method, path, body)`` for each request.
    ``with_token`` adds the ``Authorization`` header as a fourth argument."""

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
            status, response_body = answer
            text = b"" if response_body is None else json.dumps(response_body).encode()
            self.send_response(status)
            if status != 204:
                self.send_header("Content-Type", "application/json")
                self.send_header("Content-Length", str(len(text)))
            self.end_headers()
            self.wfile.write(text)

        do_GET = do_POST = do_DELETE = _answer  # http.server's names

        def log_message(self, format: str, *args: Any) -> None:  # http.server's signature
            """Suppress the access log."""

    server = ThreadingHTTPServer((address, port), Handler)
    server.daemon_threads = True
    threading.Thread(
        target=server.serve_forever, kwargs={"poll_interval": 0.02}, daemon=True
    ).start()
    return server
