"""Forwards one JSON request to the leader, and sends it again if that's safe.

A read is always safe to repeat. So is a write that wasn't sent, or that etcd says it has dropped.
Any other write may have been applied, and a second attempt could undo what another client has
written since. Its client gets an error, as it would from etcd itself.

One such case can be decided: a put whose leader died. Once the next leader has served a read, the
first attempt is in the key's history, or it never will be. If it isn't there, the put is sent
again. If it's the key's newest change, it's written again on the condition that it still is.
Readers see no difference, and a watcher sees the value twice.
"""

from __future__ import annotations

import asyncio
import base64
import json
import re
from collections.abc import Sequence
from http import HTTPStatus
from typing import Any, NamedTuple

from quorumshift.launcher import wire
from quorumshift.servers.etcd.launcher.client import Gateway, Invalid, Leader, NoAnswer, View

_PATHS = ("/v3/kv/", "/v3/lease/grant", "/v3/lease/revoke")
"""Path prefixes of the requests that get a single, prompt response."""
_READ, _PUT = "/v3/kv/range", "/v3/kv/put"
RETRY_SECONDS = 8.0
"""Covers an election, or a deposed leader's response to a write. etcd's own limit is 7."""
_ANSWER_SECONDS = 60.0
_PAUSE_SECONDS = 0.01
_ERROR_BYTES = 65536
_NOT_APPLIED = (b"raft proposal dropped", b"rpc not supported for learner")
_HEADER = re.compile(rb'"revision": ?"(\d+)", ?"raft_term": ?"(\d+)"')
_OPERATIONS = 128
"""The most operations in one transaction, by etcd's default."""
_REVISIONS = 8 * _OPERATIONS
"""The most revisions of history that are searched."""
_UNAVAILABLE = 14
_SERVER_ERROR = int(HTTPStatus.INTERNAL_SERVER_ERROR)
_NOT_UNDERSTOOD = (ValueError, LookupError, TypeError, RecursionError)


class _Retry(Exception):
    """The request has had no effect."""


class _Unknown(Exception):
    """The request may have had its effect."""


def can_forward(head: wire.Head) -> bool:
    """Whether the request is one that :class:`Forwarder` handles."""
    is_post = head.method == b"POST" and head.first_line.endswith(b"1.1\r\n")
    return is_post and head.path.startswith(_PATHS)


class Request(NamedTuple):
    """A JSON request. ``gateway`` has the client's own connections, without our identity."""

    head: wire.Head
    body: bytes
    client: wire.Incoming
    gateway: Gateway

    def fail(self, reason: str) -> None:
        """Answer as etcd does when it is unavailable."""
        self.client.respond_json(503, {"error": reason, "code": _UNAVAILABLE, "message": reason})


class Forwarder:
    """Forwards JSON requests to the leader."""

    def __init__(self, view: View) -> None:
        self._view = view
        self._revision = 0
        """The revision of a response that was forwarded: every later write has a higher one."""

    async def forward(self, request: Request) -> None:
        """Answer the request. Raises one of ``wire.BROKEN`` if a response is interrupted."""
        clock = asyncio.get_running_loop().time
        deadline, pause = clock() + RETRY_SECONDS, _PAUSE_SECONDS
        reason = "the etcd cluster has no leader"
        while (left := deadline - clock()) > 0:
            if leader := self._view.leader or await self._view.find_leader(left):
                try:
                    return await self._try(request, leader)
                except _Unknown as error:
                    return request.fail(f"{error}; the write may have been applied")
                except _Retry as error:
                    reason = str(error)
                self._view.doubt(leader)
                await asyncio.sleep(pause)
                pause = min(2 * pause, 10 * _PAUSE_SECONDS)
        return request.fail(f"request timed out after {RETRY_SECONDS:.0f} s: {reason}")

    async def _try(self, request: Request, leader: Leader) -> None:
        head, body, client, gateway = request
        before, is_read, is_responding = self._revision, head.path == _READ, False
        try:
            async with asyncio.timeout(_ANSWER_SECONDS) as limit:
                with leader.trying(limit, 0.0 if is_read else RETRY_SECONDS):
                    server = await gateway.connections.borrow(leader.address)
                    try:
                        response = await server.send(head.with_body(body))
                        if response.status < _SERVER_ERROR:
                            first_piece = server.take_piece() or await server.read_piece()
                            self._note_header(first_piece, leader)
                            is_responding = True
                            return await client.pass_on(response, first_piece, server)
                        error = await server.body(_ERROR_BYTES)
                    finally:
                        gateway.connections.give_back(leader.address, server)
        except wire.NotSent as unsent:
            raise _Retry(str(unsent)) from None
        except wire.BROKEN as broken:
            if is_responding:  # not Malformed, which would blame the client
                raise EOFError("the response was interrupted") from None
            reason = f"the leader {leader.address} did not respond"
            if is_read:
                raise _Retry(reason) from None
            self._view.doubt(leader)
            # After a timeout the leader may be alive, and pass the write on at any time.
            if head.path != _PUT or isinstance(broken, TimeoutError):
                raise _Unknown(reason) from None
            return await self._settle(request, leader, before)
        if is_read or any(words in error for words in _NOT_APPLIED):
            raise _Retry(f"the leader {leader.address} returned {error.decode(errors='replace')}")
        return client.respond(response.passed_on, error)

    def _note_header(self, first_piece: bytes, leader: Leader) -> None:
        """Note the revision and the term with which a response begins."""
        if header := _HEADER.search(first_piece, 0, 256):
            self._revision = int(header[1])
            if int(header[2]) > leader.term:
                self._view.doubt(leader)

    async def _settle(self, request: Request, dead: Leader, before: int) -> None:
        """Decide a put whose connection broke. ``before`` is a revision from before it was sent."""
        unknown = _Unknown(f"lost the connection to the leader {dead.address}")
        try:
            put = json.loads(request.body)
            if not before or not set(put) <= {"key", "value", "lease"}:
                raise unknown
            async with asyncio.timeout(RETRY_SECONDS):
                await dead.superseded.wait()
                leader = await self._view.find_leader(None)
                if leader is None or leader.term <= dead.term:
                    raise unknown
                history = await self._history(request, leader, put["key"], before)
                found = first_write(history, put.get("value", ""), before)
                if found is None:
                    raise _Retry(str(unknown))
                guard = {"key": put["key"], "target": "MOD", "mod_revision": found}
                done = await self._txn(request, leader, [{"request_put": put}], [guard])
        except (NoAnswer, Invalid, TimeoutError, *_NOT_UNDERSTOOD):
            raise unknown from None
        if not done.get("succeeded"):
            raise unknown
        request.client.respond_json(200, {"header": done["header"]})

    async def _history(self, request: Request, leader: Leader, key: str, before: int) -> list[Any]:
        """Return the key's entry at each revision after ``before`` at which it existed."""
        now = await self._txn(request, leader, [{"request_range": {"key": key}}])
        newest = int(now["header"]["revision"])
        if not 0 <= newest - before <= _REVISIONS:
            raise LookupError("the key history is too long or belongs to another cluster")
        reads = [
            {"request_range": {"key": key, "revision": revision}}
            for revision in range(before + 1, newest + 1)
        ]
        history = []
        for first in range(0, len(reads), _OPERATIONS):
            done = await self._txn(request, leader, reads[first : first + _OPERATIONS])
            for one in done["responses"]:
                history += one["response_range"].get("kvs", [])
        return history

    async def _txn(
        self, request: Request, leader: Leader, then: Sequence[Any], when: Sequence[Any] = ()
    ) -> Any:
        """Run a transaction with the client's own headers, and so with its permissions."""
        body = json.dumps({"compare": when, "success": then}).encode()
        return await request.gateway.send(leader.address, "/v3/kv/txn", request.head.headers, body)


def first_write(history: Sequence[Any], value: str, before: int) -> int | None:
    """Return the first revision after ``before`` that wrote ``value``, if any."""
    return next(
        (
            int(entry["mod_revision"])
            for entry in history
            if int(entry["mod_revision"]) > before
            and _bytes(entry.get("value", "")) == _bytes(value)
        ),
        None,
    )


def _bytes(text: str) -> bytes:
    """Decode base64 as etcd does: either alphabet, with or without padding."""
    return base64.urlsafe_b64decode(f"{text}==")
