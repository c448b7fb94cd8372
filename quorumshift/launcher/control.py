"""The control port, through which quorumshift's Lambda functions bootstrap or recover a cluster.

``docs/guides/recovery.md`` describes the requests. The tasks' security group blocks all other
callers.

A task never decides to bootstrap. One Lambda function chooses the bootstrap nodes, once, and
records each node's address and ``node`` ID. That ID is unique to a launcher process, so a task that
reuses an address, or whose launcher restarts, is never mistaken for a bootstrap node.
"""

from __future__ import annotations

import asyncio
import functools
import json
import logging
import re
import ssl
from collections.abc import AsyncIterator, Awaitable, Callable, Mapping
from dataclasses import dataclass
from typing import Any, Protocol

from quorumshift.domain.releases import VERSION
from quorumshift.launcher import wire
from quorumshift.launcher.channel import TLS_HANDSHAKE, Channel
from quorumshift.launcher.listener import Listener
from quorumshift.launcher.task import Task

log = logging.getLogger(__name__)
_MAX_BODY_BYTES = 1 << 20
_STALL_SECONDS = 120.0
"""How long an upload may make no progress. A lost host never resets its connections."""
Handler = Callable[[Any], Awaitable[Mapping[str, object]]]
"""Turns a request's JSON body into the response's."""


class Conflict(Exception):
    """The request would do harm, or cannot be done. The message says why."""


@dataclass(frozen=True, slots=True)
class Bootstrap:
    """The record of a bootstrap: the cluster's token, and address → node id of its first voters."""

    cluster: str
    nodes: Mapping[str, str]


class ControlledMember(Protocol):
    """The task's Raft member, as the control port sees it for any server kind."""

    @property
    def has_data(self) -> bool:
        """Whether the task has a member's data, or is receiving it."""

    @property
    def fresh(self) -> bool:
        """Whether the task has never been a member, nor seen a cluster."""

    def bootstrap(self, record: Bootstrap) -> None:
        """Start the member, which has no data, as one of the first voters."""

    async def restart_alone(self, raft_id: str) -> None:
        """Start again on the same data, without other members. Raises :class:`Conflict`."""

    async def restore(self, snapshot: AsyncIterator[bytes]) -> None:
        """Start a cluster of one from a snapshot. Raises :class:`Conflict`."""


class ControlPort:
    """Answers ``POST`` of ``/member``, ``/bootstrap``, ``/restart-alone`` and ``/restore``.

    ``server_version``: the version of the server in the image, if the launcher knows it.
    ``handlers``: the server's own requests, by path.
    """

    def __init__(
        self,
        task: Task,
        member: ControlledMember,
        server_version: str = "",
        handlers: Mapping[str, Handler] | None = None,
    ) -> None:
        self._versions = {"launcher": VERSION, "server": server_version}
        self._task = task
        self._member = member
        self._handlers = handlers or {}
        self._accepted_clusters: set[str] = set()
        self._warned_clusters: set[str] = set()

    def listen(self, tls: ssl.SSLContext | None = None) -> Listener:
        """Open the port. With ``tls``, it accepts both TLS and plain text."""
        serve = functools.partial(self._serve, tls)
        return Listener(self._task.address, self._task.control_port, serve)

    async def _serve(self, tls: ssl.SSLContext | None, channel: Channel) -> None:
        """Handle one request, and turn any conflict or invalid body into an error response."""
        if tls and await channel.peek(1) == TLS_HANDSHAKE:
            await channel.start_tls(tls)
        client = wire.Incoming(channel)
        request = await client.request()
        client.is_closing = True
        path = request.path
        try:
            status, body = await self._dispatch_request(
                path if request.method == b"POST" else "", client
            )
        except Conflict as error:
            status, body = 409, {"error": str(error)}
        except (ValueError, LookupError, TypeError, RecursionError, wire.Malformed) as error:
            status, body = 400, {"error": f"invalid request body for {path}: {error!r}"}
        client.respond_json(status, body)

    async def _dispatch_request(
        self, path: str, client: wire.Incoming
    ) -> tuple[int, Mapping[str, object]]:
        """Perform the request for ``path``, and return the response's status and JSON body."""
        member = self._member
        if path == "/restore":
            snapshot = _limit_stalls(client.pieces())
            try:
                await member.restore(snapshot)
            finally:
                async for _ in snapshot:  # the sender only reads the response after uploading
                    pass
            return 202, {"restores": True}
        body = json.loads(await client.body(_MAX_BODY_BYTES) or b"{}")
        if path == "/member":
            state = {"data": member.has_data, "fresh": member.fresh, "node": self._task.node}
            return 200, state | self._versions
        if path == "/bootstrap":
            self._bootstrap(_parse_bootstrap(body))
            return 202, {"bootstraps": body["cluster"]}
        if path == "/restart-alone":
            await member.restart_alone(str(body["raftId"]))
            return 202, {"restarts": body["raftId"]}
        if handler := self._handlers.get(path):
            return 200, await handler(body)
        paths = ("/member", "/bootstrap", "/restart-alone", "/restore", *self._handlers)
        return 404, {"error": f"POST to one of {', '.join(paths)}"}

    def _bootstrap(self, record: Bootstrap) -> None:
        """Start the member if the record lists this task. Repeating an accepted request does
        nothing.

        Raises :class:`Conflict` if the task isn't listed (logged once per cluster), or already has
        data.
        """
        if record.cluster in self._accepted_clusters:
            return
        if record.nodes.get(self._task.address) != self._task.node:
            if record.cluster not in self._warned_clusters:
                self._warned_clusters.add(record.cluster)
                log.warning(
                    "the cluster was bootstrapped without this task, so this task will not start "
                    "a new cluster. If no members are left, run `quorumshift recover`"
                )
            raise Conflict("this task is not one of the bootstrap nodes")
        if self._member.has_data:
            raise Conflict("this task already has cluster data")
        self._accepted_clusters.add(record.cluster)
        self._member.bootstrap(record)


async def _limit_stalls(pieces: AsyncIterator[bytes]) -> AsyncIterator[bytes]:
    """Yield the pieces of an upload. Raises :class:`Conflict` if the sender stops sending."""
    while True:
        try:
            piece = await asyncio.wait_for(anext(pieces, None), _STALL_SECONDS)
        except TimeoutError:
            raise Conflict(f"the upload made no progress for {_STALL_SECONDS:.0f} s") from None
        if piece is None:
            return
        yield piece


def _parse_bootstrap(body: Any) -> Bootstrap:
    """Parse a bootstrap record. Its values become server options, so only safe characters are
    allowed. Raises ``ValueError``, ``LookupError`` or ``TypeError``."""
    record = Bootstrap(body["cluster"], {node["address"]: node["node"] for node in body["nodes"]})
    for value in (record.cluster, *record.nodes, *record.nodes.values()):
        if not re.fullmatch(r"[A-Za-z0-9.-]+", value):
            raise ValueError(f"{value!r} is not a valid token, address or ID")
    return record
