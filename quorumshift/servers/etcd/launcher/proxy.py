"""The clients' port of a task, which serves even while the task has no member.

Each client gets its own connections to etcd, so none can read another's response. The first bytes
of a connection say what it is:

- A health check is answered at once. Everything else waits for its turn in the clients' queue.
- ``grpc_clients`` and ``json_clients`` serve the two protocols.
- With ``raft.secure``, the launcher decrypts a TLS connection, and then treats it in the same way.
  In plain text, it serves only the health checks.
- Any other TLS connection is relayed unread, so etcd itself checks the client's certificate.
"""

from __future__ import annotations

from quorumshift.launcher import wire
from quorumshift.launcher.channel import TLS_HANDSHAKE, Channel, ClientQueue
from quorumshift.launcher.listener import ClientLimit, Listener, finish
from quorumshift.launcher.task import Certificate, Task
from quorumshift.servers.etcd.launcher import http2, json_clients
from quorumshift.servers.etcd.launcher.checks import TaskChecks
from quorumshift.servers.etcd.launcher.client import View
from quorumshift.servers.etcd.launcher.grpc_clients import GrpcClients
from quorumshift.servers.etcd.launcher.json_clients import HEALTH_PATH, NEEDS_TLS, JsonClients
from quorumshift.servers.etcd.launcher.security import ClusterSecurity
from quorumshift.servers.etcd.launcher.upstreams import Upstreams

_HEALTH_CHECK = f"GET {HEALTH_PATH} ".encode()
_TOO_MANY = "this task has too many connections"


class Proxy:
    """Serves ``task.service_port``."""

    def __init__(
        self,
        task: Task,
        view: View,
        certificate: Certificate | None = None,
        security: ClusterSecurity | None = None,
        checks: TaskChecks | None = None,
    ) -> None:
        self._task = task
        self._server_tls = certificate.build_server_context() if certificate and security else None
        http1_tls, http2_tls = (
            certificate.build_client_context(protocol, anonymous=True) if certificate else None
            for protocol in ("http/1.1", "h2")
        )
        self._limit = ClientLimit()
        self._queue = queue = ClientQueue()
        self._upstreams = upstreams = Upstreams(task.address, view, security)
        self._unread = wire.Connections(task.raft_port, queue=queue)
        self._json = JsonClients(upstreams, task.raft_port, http1_tls, queue, checks)
        self.grpc = GrpcClients(upstreams, wire.Connections(task.raft_port, http2_tls, queue))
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
        with self._limit.count() as has_room:
            first = await client.peek(len(_HEALTH_CHECK))
            if first == _HEALTH_CHECK:
                await self._json.serve_health_check(client)
                return
            await client.join(self._queue)
            if not first.startswith(TLS_HANDSHAKE):
                await self._route(client, has_room=has_room)
            elif not has_room:
                return
            elif self._server_tls:
                await client.start_tls(self._server_tls)
                await self._route(client, has_room=True)
            elif upstream := await self._upstreams.to_voter(self._unread):
                await self._upstreams.tunnel(client, upstream)
            await finish(client)

    async def _route(self, client: Channel, *, has_room: bool) -> None:
        lacks_tls = self._server_tls is not None and not client.is_encrypted
        while len(client.received) < len(b"PR"):
            await client.receive()
        if client.received.startswith(b"PR"):
            await client.read_exactly(len(http2.PREFACE))
            if lacks_tls or not has_room:
                await http2.refuse(client, NEEDS_TLS if lacks_tls else _TOO_MANY)
            else:
                await self.grpc.serve(client)
        elif has_room:
            await self._json.serve(client, lacks_tls=lacks_tls)
        else:
            json_clients.refuse(wire.Incoming(client), 503, _TOO_MANY)
