"""The clients' port of a task, which serves even while the task has no member.

Each client gets its own connections to etcd, so none can read another's response. The first bytes
of a connection say what it is:

- A health check is answered at once. Everything else waits for its turn in the clients' queue.
- ``grpc_clients`` and ``json_clients`` serve the two protocols.
- With ``raft.secure``, the launcher decrypts a TLS connection, so that it can move its client to
  another member. In plain text, it serves only the checks. etcd takes the common name of a gRPC
  connection's certificate for its user, so the launcher issues itself one with the client's name.
  etcd's JSON gateway rejects a common name, so JSON requests get the task's own certificate.
- Any other TLS connection is relayed unread, so etcd itself checks the client's certificate.
"""

from __future__ import annotations

import asyncio
import logging
import ssl
from typing import Literal

from quorumshift.launcher import wire
from quorumshift.launcher.channel import TLS_HANDSHAKE, Channel, ClientQueue
from quorumshift.launcher.limits import ConnectionLimit, RequestMemory
from quorumshift.launcher.listener import Listener, finish
from quorumshift.launcher.task import Certificate, LaunchError, Task, issue_user_certificate
from quorumshift.servers.etcd.launcher import http2, json_clients, memory
from quorumshift.servers.etcd.launcher.checks import TaskChecks
from quorumshift.servers.etcd.launcher.client import View
from quorumshift.servers.etcd.launcher.grpc_clients import GrpcClients
from quorumshift.servers.etcd.launcher.json_clients import HEALTH_PATH, NEEDS_TLS, JsonClients
from quorumshift.servers.etcd.launcher.security import ClusterSecurity, identify_caller
from quorumshift.servers.etcd.launcher.upstreams import Upstreams

log = logging.getLogger(__name__)
_HEALTH_CHECK = f"GET {HEALTH_PATH} ".encode()
_TOO_MANY = "this task has too many connections"


class Proxy:
    """Serves ``task.service_port``. With ``security``, ``clients`` is whether a client must have a
    certificate."""

    def __init__(
        self,
        task: Task,
        view: View,
        certificate: Certificate | None = None,
        security: ClusterSecurity | None = None,
        checks: TaskChecks | None = None,
        clients: ssl.VerifyMode = ssl.CERT_OPTIONAL,
    ) -> None:
        self._task, self._certificate = task, certificate
        self._server_tls = http1_tls = http2_tls = None
        if certificate:
            # With a team's own CA, a client in plain text must not gain the task's certificate.
            http1_tls = certificate.build_client_context("http/1.1", anonymous=not security)
            http2_tls = certificate.build_client_context("h2", anonymous=not security)
            self._server_tls = certificate.build_server_context(clients) if security else None
        self._limit = ConnectionLimit(memory.limit_connections(task.memory))
        self._queue = queue = ClientQueue()
        self._upstreams = upstreams = Upstreams(task.address, view, security)
        self._unread = wire.Connections(task.raft_port, queue=queue)
        self._by_user = {"": wire.Connections(task.raft_port, http2_tls, queue)}
        self._issuing = asyncio.Lock()
        requests = RequestMemory(memory.limit_requests(task.memory))
        self._json = JsonClients(upstreams, task.raft_port, http1_tls, queue, requests, checks)
        self.grpc = GrpcClients(upstreams, requests)
        self._is_draining = False

    def listen(self) -> Listener:
        """Open the port."""
        return Listener(self._task.address, self._task.service_port, self._serve)

    async def drain(self) -> None:
        """Ask clients to leave, and return when no JSON request is in progress."""
        if not self._is_draining:
            self._is_draining = True
            self.grpc.send_all_away()
        await self._json.drain()

    async def _serve(self, client: Channel) -> None:
        with self._limit.count():
            async with asyncio.timeout(wire.CLIENT_SECONDS):
                protocol = await self._detect_protocol(client)
            lacks_tls = self._server_tls is not None and not client.is_encrypted
            if protocol == "check" or (protocol == "json" and lacks_tls):
                await self._json.serve_check(client)
            elif lacks_tls:
                await http2.refuse(client, NEEDS_TLS)
            elif protocol != "unread":
                await self._serve_client(client, is_grpc=protocol == "grpc")
            elif self._limit.admit() and (upstream := await self._upstreams.to_voter(self._unread)):
                await self._upstreams.tunnel(client, upstream)
            await finish(client)

    async def _detect_protocol(self, client: Channel) -> Literal["check", "unread", "grpc", "json"]:
        """Read the start of a connection, after its TLS handshake if that's ours to make."""
        first = await client.peek(len(_HEALTH_CHECK))
        if first == _HEALTH_CHECK:
            return "check"
        await client.join(self._queue)
        if first.startswith(TLS_HANDSHAKE):
            if self._server_tls is None:
                return "unread"
            await client.start_tls(self._server_tls)
        while len(client.received) < len(b"PR"):
            await client.receive()
        if not client.received.startswith(b"PR"):
            return "json"
        await client.read_exactly(len(http2.PREFACE))
        return "grpc"

    async def _serve_client(self, client: Channel, *, is_grpc: bool) -> None:
        caller, security = identify_caller(client.peer_certificate), self._upstreams.security
        if security and (refusal := await security.find_refusal(caller, self._upstreams.view)):
            await _refuse(client, *refusal, is_grpc=is_grpc)
        elif not self._limit.admit():
            await _refuse(client, 503, _TOO_MANY, is_grpc=is_grpc)
        elif is_grpc:
            await self.grpc.serve(client, caller.user, await self._connect_as(caller.user))
        else:
            await self._json.serve(client, caller.user)

    async def _connect_as(self, user: str) -> wire.Connections:
        """Return the gRPC connections that etcd takes for this user's."""
        async with self._issuing:
            if user not in self._by_user and self._certificate:
                try:
                    certificate = await issue_user_certificate(self._certificate, user)
                except LaunchError as error:
                    log.error("cannot forward a client: %s", error)
                    raise wire.NotSent(str(error)) from None
                tls = certificate.build_client_context("h2")
                self._by_user[user] = wire.Connections(self._task.raft_port, tls, self._queue)
        return self._by_user[user]


async def _refuse(client: Channel, status: int, reason: str, *, is_grpc: bool) -> None:
    if is_grpc:
        await http2.refuse(client, reason)
    else:
        json_clients.refuse(wire.Incoming(client), status, reason)
