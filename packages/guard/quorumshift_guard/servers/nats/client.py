"""Sends requests to NATS servers as a user of the system account, with nats-py.

Each call has its own connections: a function is frozen between invocations, and a server drops a
client that misses its pings.
"""

from __future__ import annotations

import asyncio
import contextlib
import json
import math
import ssl
from collections.abc import AsyncIterator, Mapping, Sequence
from dataclasses import dataclass, field

from nats import errors
from nats.aio.client import Client

from quorumshift.adapters.access import Access
from quorumshift.adapters.connection import LONGEST_TEXT, endpoint, url_host
from quorumshift.servers.statuses import UnreachableReason
from quorumshift_guard.servers.nats.config import MANUAL, META_GROUP
from quorumshift_guard.servers.nats.replies import Json, Server, read_server

STEP_DOWN, REMOVE = "$JS.API.META.LEADER.STEPDOWN", "$JS.API.SERVER.REMOVE"
MOVE = "$JS.API.ACCOUNT.STREAM.MOVE"
"""Followed by the account and the stream."""
_SERVER = "$SYS.REQ.SERVER"
_QUERIES: Mapping[str, Json] = {
    "JSZ": {"accounts": True, "streams": True, "consumer": True, "config": True, "limit": 1 << 30},
    "HEALTHZ": {},
    "ROUTEZ": {},
}
_FAILURES = (OSError, errors.Error, ValueError, LookupError, TypeError, AttributeError)
_DENIED = ("authorization violation", "permissions violation", "authentication expired")
_LIMITS = {
    "maximum connections": "max_connections",
    "maximum account active connections": "the system account's max_connections",
    "maximum payload": "max_payload",
    "maximum control line": "max_control_line",
    "too many tokens": "max_subscription_tokens",
}
"""Words of an error → the server's option that causes it."""


class NoAnswerError(Exception):
    """A request that got no usable reply. It may have been carried out."""

    def __init__(self, status: UnreachableReason, *, other_handshake: bool = False) -> None:
        """``other_handshake``: the server may expect TLS and its greeting in the other order."""
        super().__init__(status.why)
        self.status, self.other_handshake = status, other_handshake


@dataclass(frozen=True, slots=True)
class NatsClient:
    """Calls the servers on their client port. ``timeout``: seconds for one call to one server.
    ``status_timeout``: for the status of one that has let us in; it lists every stream. An
    engine takes no step on an observation that is five seconds old."""

    port: int
    access: Access
    timeout: float = 2.0
    status_timeout: float = 4.0
    _tls_first: set[str] = field(default_factory=set, init=False, repr=False, compare=False)
    """The addresses of the servers with ``handshake_first``."""
    _unrotated: set[str] = field(default_factory=set, init=False, repr=False, compare=False)
    """The addresses of those that take only the secret's previous version."""

    def servers(
        self, addresses: Sequence[str], probes: Mapping[str, Json]
    ) -> list[Server | UnreachableReason]:
        """Ask all addresses at once about themselves. ``probes``: requests whose replies do not
        matter; a server that denies one counts as unreachable."""

        async def ask_all() -> list[Server | UnreachableReason]:
            return await asyncio.gather(*(self._server(one, probes) for one in addresses))

        return asyncio.run(ask_all())

    def request(self, address: str, requests: Mapping[str, Json]) -> list[Json]:
        """Send each body to its subject, and return the replies. Raises ``NoAnswerError``."""

        async def send() -> list[Json]:
            async with self.connected(address, self.timeout) as connection:
                return await self._replies(connection, requests)

        return asyncio.run(send())

    def names(self, address: str, processes: Sequence[str]) -> list[str]:
        """Ask these server processes for their names, through the server at ``address``. Raises
        ``NoAnswerError``."""
        replies = self.request(address, {f"{_SERVER}.{one}.ROUTEZ": {} for one in processes})
        return [str(reply.get("server", {}).get("name")) for reply in replies]

    def read_copies(self, server: Server, title: str) -> list[Json] | None:
        """Return the state of each copy of the stream ``ACCOUNT/STREAM``, or ``None`` unless
        ``server`` is connected to all other members. Raises ``NoAnswerError``."""
        processes = (server.process, *server.routes)
        queries = {f"{_SERVER}.{one}.JSZ": _QUERIES["JSZ"] for one in processes}
        statuses = [reply.get("data") or {} for reply in self.request(server.address, queries)]
        members = [status for status in statuses if status.get("meta_cluster")]
        if not 0 < server.size <= len(members):
            return None
        return [
            stream["state"]
            for status in members
            for account in status.get("account_details") or ()
            for stream in account.get("stream_detail") or ()
            if f"{account['id']}/{stream['name']}" == title
        ]

    def explain_login(self, account: str, error: Exception) -> str:
        """Say how to fix a refused login of an account's backup user."""
        return (
            f"cannot use the streams of account {account} ({error}). Add the user "
            f"{self.access.known.username}-{account} to that account, with the system user's "
            f"password and no permission limits ({MANUAL})"
        )

    async def _server(self, address: str, probes: Mapping[str, Json]) -> Server | UnreachableReason:
        """Each server has its own users. So the secret's other version is tried too, and kept if it
        works."""
        first = await self._greeted(address, probes)
        if isinstance(first, Server) or not first.denied[1] or len(self.access.known.logins) < 2:
            return first
        self._unrotated.symmetric_difference_update({address})
        if isinstance(second := await self._greeted(address, probes), Server):
            return second
        self._unrotated.discard(address)
        return first

    async def _greeted(
        self, address: str, probes: Mapping[str, Json]
    ) -> Server | UnreachableReason:
        """A server with ``handshake_first`` does not greet before TLS, and nothing announces that.
        So the other order is tried too, and kept if it works."""
        try:
            return await self._status(address, probes)
        except NoAnswerError as error:
            first = error
        if not first.other_handshake:
            return first.status
        self._tls_first.symmetric_difference_update({address})
        try:
            return await self._status(address, probes)
        except NoAnswerError as error:
            if not error.other_handshake:
                return error.status
        self._tls_first.symmetric_difference_update({address})
        return first.status

    async def _status(self, address: str, probes: Mapping[str, Json]) -> Server:
        async with self.connected(address, self.status_timeout) as connection:
            for subject, body in probes.items():
                await connection.publish(subject, json.dumps(body).encode())
            info = connection._server_info  # nats-py has no public way to the server's id
            queries, version = dict(_QUERIES), connection.connected_server_version
            if (version.major, version.minor, version.patch) >= (2, 10, 27):
                queries["RAFTZ"] = {"group": META_GROUP}
            prefix = f"{_SERVER}.{info['server_id']}"
            asked = {f"{prefix}.{name}": body for name, body in queries.items()}
            return read_server(address, *await self._replies(connection, asked))

    async def _replies(self, connection: Client, requests: Mapping[str, Json]) -> list[Json]:
        replies = []
        for subject, body in requests.items():
            payload = json.dumps(body).encode() if body else b""
            reply = await connection.request(subject, payload, math.inf)
            replies.append(dict(json.loads(reply.data)))
        return replies

    @contextlib.asynccontextmanager
    async def connected(
        self, address: str, seconds: float, account: str = ""
    ) -> AsyncIterator[Client]:
        """Connect to this server and no other, and allow so many seconds more. With ``account``,
        log in as that account's backup user. Raises ``NoAnswerError`` for every failure."""
        host, port = endpoint(address, self.port)
        known = self.access.known.logins[-1 if address in self._unrotated else 0]
        security, connection = self.access.security, Client()
        reported: list[Exception] = []
        signed_in = False

        def allow(more: float) -> None:
            with contextlib.suppress(RuntimeError):  # the time is over already
                limit.reschedule(asyncio.get_running_loop().time() + more)

        async def note(error: Exception) -> None:
            reported.append(error)
            if _is_denial(error):  # the server sends no reply after it
                allow(0)

        try:
            async with asyncio.timeout(self.timeout) as limit:
                await connection.connect(
                    f"nats://{url_host(host)}:{port}",
                    name="quorumshift",
                    error_cb=note,
                    allow_reconnect=False,
                    max_reconnect_attempts=1,
                    reconnect_time_wait=0,
                    tls=security.tls,
                    tls_hostname=None if security.has_patterns else security.name or None,
                    tls_handshake_first=address in self._tls_first,
                    user=f"{known.username}-{account}" if account else known.username or None,
                    password=known.password or None,
                    token=known.token or None,
                )
                signed_in = True
                allow(0 if any(map(_is_denial, reported)) else seconds)
                yield connection
                if reported:
                    raise reported[0]
        except _FAILURES as error:
            cause, greeted = (*reported, error)[0], bool(connection._server_info)
            status = self._why(address, cause, greeted=greeted, signed_in=signed_in)
            if connection._server_info.get("tls_required") and not self.access.speaks_tls:
                status = UnreachableReason(f"{address}: the server requires TLS", tls_at=address)
            if signed_in and isinstance(cause, TimeoutError):
                after = f" after {seconds:g} s" if limit.expired() else ""  # or had its own limit
                status = UnreachableReason(f"{address}: request timed out{after}")
            mismatch = isinstance(cause, TimeoutError) or _is_plain_text(cause)
            other = self.access.speaks_tls and mismatch and not greeted
            raise NoAnswerError(status, other_handshake=other) from None
        finally:
            with contextlib.suppress(*_FAILURES):
                await asyncio.wait_for(connection.close(), 0.2)

    def _why(
        self, address: str, error: Exception, *, greeted: bool, signed_in: bool
    ) -> UnreachableReason:
        text = str(error).removeprefix("nats: ")[:LONGEST_TEXT]
        # The server words one of its limits as a denial.
        if option := next((name for words, name in _LIMITS.items() if words in text.lower()), ""):
            return UnreachableReason(f"{address}: {text} (raise {option})")
        if _is_denial(error):
            return UnreachableReason(f"{address}: {text}", denied=(address, text))
        if isinstance(error, errors.NoRespondersError):
            text = "no responders for the request"
            return UnreachableReason(
                f"{address}: {text}", denied=(address, "the user is not in the system account")
            )
        if isinstance(error, ssl.SSLError) and not self.access.speaks_tls:
            return UnreachableReason(f"{address}: the server requires TLS", tls_at=address)
        if isinstance(error, ssl.SSLCertVerificationError):
            why = f"{address}: the server's certificate is not trusted ({error.verify_message})"
            return UnreachableReason(why, untrusted=address)
        if isinstance(error, TimeoutError):
            hint = ""
            if greeted:
                hint = " during login (if you use auth_callout, add the user to auth_users)"
            elif not self.access.speaks_tls:
                hint = " (a server with handshake_first only responds to TLS)"
            return UnreachableReason(f"{address}: timed out after {self.timeout:g} s{hint}")
        if isinstance(error, ConnectionError) and greeted and not signed_in:
            return UnreachableReason(
                f"{address}: the server closed the connection before login (it may have reached "
                "max_connections)"
            )
        if isinstance(error, OSError | errors.Error):
            return UnreachableReason(f"{address}: {text}")
        return UnreachableReason(
            f"{address}: could not parse the response ({error!r:.{LONGEST_TEXT}})"
        )


def _is_denial(error: Exception) -> bool:
    return any(text in str(error).lower() for text in _DENIED)


def _is_plain_text(error: Exception) -> bool:
    """Whether the server answered our TLS handshake with its greeting."""
    return isinstance(error, ssl.SSLError) and error.reason in (
        "WRONG_VERSION_NUMBER",
        "RECORD_LAYER_FAILURE",
    )
