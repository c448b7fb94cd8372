"""Simulates one player, who sends commands over a WebSocket (a *link*) and reconnects as needed.

After a ``Shutdown`` message, the player opens a new link first, and closes the old one once all its
commands are answered. If a link breaks, the player reconnects immediately. Unanswered commands are
resent with the same ID, so that the service applies them only once.
"""

import asyncio
import contextlib
import json
import random
from collections.abc import AsyncIterator, Callable, Coroutine
from dataclasses import dataclass
from typing import Any

import aiohttp

from quorumshift_rehearsal.counting.read_back import value_for_key
from quorumshift_rehearsal.players.tally import ReconnectCause, Tally

MIN_STABLE_SECONDS = 1.0
"""A connection that ends sooner counts as a failure, and makes the player back off."""
BACK_OFF_SECONDS = (0.05, 1.0)
"""The initial and maximum delay. It doubles after each failure, with 50% jitter."""


@dataclass
class Arena:
    """The state that all players share.

    ``elapsed``: returns the seconds since the first player arrived.
    ``timeout``: seconds to wait for a response before dropping the connection.
    ``finishing``: the run is ending, so players no longer leave.
    ``over``: the run has ended, so commands are no longer resent.
    """

    url: str
    connector: aiohttp.BaseConnector
    tally: Tally
    elapsed: Callable[[], float]
    timeout: float
    finishing: bool = False
    over: bool = False


@dataclass
class _Command:
    """An unanswered command. It has been sent ``times`` times, most recently at ``at`` over
    ``link``.

    ``link`` is ``None`` if the command still has to be sent or resent.
    """

    key: str
    link: Link | None = None
    at: float = 0.0
    times: int = 0


class Player:
    """A player whose session lasts for ``seconds``. :meth:`play` runs the whole session."""

    def __init__(self, arena: Arena, number: int, seconds: float) -> None:
        self._arena = arena
        self._tally = arena.tally
        self._number = number
        self._arrived_at = arena.elapsed()
        self._leaves_at = self._arrived_at + seconds
        self._session = aiohttp.ClientSession(
            connector=arena.connector,
            connector_owner=False,
            cookie_jar=aiohttp.CookieJar(unsafe=True),  # accept cookies from an IP address
        )
        self._link: Link | None = None
        self._links: set[Link] = set()
        self._pending: dict[str, _Command] = {}
        self._state_changed = asyncio.Event()
        self._failure_streak = 0
        self._has_left = False
        self._tasks: set[asyncio.Task[None]] = set()

    @property
    def waiting(self) -> int:
        """The number of unanswered commands."""
        return len(self._pending)

    async def play(self) -> None:
        """Stay connected until the session has expired and every command is answered, then
        leave."""
        async with self._session:
            cause: ReconnectCause | None = None
            while (link := await self._connect(cause)) is not None:
                old_link, self._link = self._link, link
                if old_link is not None:
                    self._drain(old_link)
                await self._send_pending()
                await self._wait_while_usable(link)
                cause = ReconnectCause.TOLD if link.told else ReconnectCause.BROKEN
                lifetime = self._arena.elapsed() - link.since
                self._failure_streak = (
                    0 if lifetime >= MIN_STABLE_SECONDS else self._failure_streak + 1
                )
            self._has_left = True
            self._tally.gone(self._number)
            for link in tuple(self._links):
                self._drain(link)
            await asyncio.gather(*self._tasks)

    async def command(self, key: str) -> None:
        """Send a command, unless the player hasn't connected yet or is about to leave."""
        if self._link is None or self._is_session_expired():
            return
        self._tally.sent += 1
        self._pending[key] = _Command(key)
        await self._send_pending()

    def check(self, at: float) -> None:
        """Close the connections on which a response is overdue at time ``at``."""
        overdue_links = {
            command.link
            for command in self._pending.values()
            if command.link is not None and at - command.at > self._arena.timeout
        }
        for link in overdue_links:
            if link is not None and not link.fault:
                link.fault = f"no response within {self._arena.timeout:.0f} s"
                self._close(link)

    def _is_session_expired(self) -> bool:
        return self._arena.elapsed() >= self._leaves_at

    def _can_leave(self) -> bool:
        return self._is_session_expired() and not self._pending and not self._arena.finishing

    async def _connect(self, cause: ReconnectCause | None) -> Link | None:
        """Open a link, retrying with backoff. Return ``None`` if the player can leave instead.

        ``cause`` is the reason for reconnecting, or ``None`` for the first connection.
        """
        while not self._can_leave():
            if self._failure_streak:
                initial, maximum = BACK_OFF_SECONDS
                pause = min(maximum, initial * 2 ** min(self._failure_streak - 1, 10))
                await asyncio.sleep(pause * random.uniform(0.5, 1.5))
            try:
                arena = self._arena
                link = await open_link(self._session, arena.url, arena.elapsed, arena.timeout)
            except NoLink as error:
                self._failure_streak += 1
                self._tally.failures.note(f"connecting: {error}", self._arena.elapsed())
                continue
            finally:
                if cause is None:
                    self._tally.entered(self._arena.elapsed() - self._arrived_at)
            self._tally.opened(self._number, link.version, link.node, link.since, cause)
            self._links.add(link)
            self._run_in_background(self._receive_messages(link))
            return link
        return None

    async def _wait_while_usable(self, link: Link) -> None:
        """Wait until the link receives ``Shutdown`` or closes, or until the player can leave."""
        while not (link.told or link.ended or self._can_leave()):
            self._state_changed.clear()
            remaining = self._leaves_at - self._arena.elapsed()
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(remaining if remaining > 0 else None):
                    await self._state_changed.wait()

    async def _receive_messages(self, link: Link) -> None:
        try:
            async for payload in link.receive_payloads():
                self._handle_message(link, payload)
        finally:
            self._handle_disconnect(link)

    def _handle_message(self, link: Link, payload: dict[str, Any]) -> None:
        kind = payload.get("type")
        if kind == "Shutdown":
            link.told = True
            self._state_changed.set()
        elif kind in ("Ack", "Nack"):
            reason = f"rejected: {payload.get('reason')}" if kind == "Nack" else None
            self._handle_response(str(payload.get("id")), reason)

    def _handle_response(self, key: str, rejection: str | None) -> None:
        """Count a command's Ack or Nack, and close its link if that has finished draining."""
        command = self._pending.pop(key, None)
        if command is None:
            return  # it was sent twice, and already answered on the other connection
        if rejection is None:
            self._tally.acknowledged.append(key)
        else:
            self._tally.nacked += 1
            self._tally.failures.note(rejection, self._arena.elapsed())
        if command.link is not None:
            command.link.owes -= 1
            if command.link.leaving and not command.link.owes:
                self._close(command.link)
        if not self._pending:
            self._state_changed.set()

    def _handle_disconnect(self, link: Link) -> None:
        """Record that a link has closed, and resend its unanswered commands."""
        link.ended = True
        self._links.discard(link)
        at = self._arena.elapsed()
        self._tally.closed(self._number, link.version, link.node, at, wanted=self._has_left)
        if not link.told and not link.leaving:
            self._tally.failures.note(f"connection: {link.fault}", at)
        for command in self._pending.values():
            if command.link is link:
                command.link = None
        if not self._arena.over:
            self._run_in_background(self._send_pending())
        self._state_changed.set()

    async def _send_pending(self) -> None:
        """Send the unanswered commands that aren't in flight, if the current link is open."""
        link = self._link
        if link is None or link.ended:
            return
        for command in [pending for pending in self._pending.values() if pending.link is None]:
            command.link, command.at = link, self._arena.elapsed()
            command.times += 1
            if command.times > 1:
                self._tally.resent += 1
            link.owes += 1
            payload = {"type": "Command", "id": command.key, "value": value_for_key(command.key)}
            with contextlib.suppress(aiohttp.ClientError, ConnectionError):
                await link.socket.send_str(json.dumps(payload))  # the reader handles a disconnect

    def _drain(self, link: Link) -> None:
        """Close the link as soon as all of its commands are answered."""
        link.leaving = True
        if not link.owes and not link.ended:
            self._close(link)

    def _close(self, link: Link) -> None:
        self._run_in_background(link.close())

    def _run_in_background(self, action: Coroutine[Any, Any, None]) -> None:
        task = asyncio.create_task(action)
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)


# A player's WebSocket connection.


_TIMEOUT = aiohttp.ClientWSTimeout(ws_close=1.0)  # ty: ignore[unknown-argument] # of attrs
_MAX_MESSAGE_BYTES = 1 << 16
_CLOSING_TYPES = (
    aiohttp.WSMsgType.CLOSE,
    aiohttp.WSMsgType.CLOSING,
    aiohttp.WSMsgType.CLOSED,
    aiohttp.WSMsgType.ERROR,
)


class NoLink(Exception):
    """A connection couldn't be opened. The message has the reason."""


@dataclass(eq=False)
class Link:
    """A WebSocket connection to a node, opened ``since`` seconds into the run.

    ``told``: the node has sent ``Shutdown``.
    ``leaving``: the player will close the link once its commands are answered.
    ``owes``: the number of unanswered commands.
    ``fault``: why the link closed, or is being dropped.
    """

    socket: aiohttp.ClientWebSocketResponse
    version: str
    node: str
    since: float
    told: bool = False
    leaving: bool = False
    ended: bool = False
    owes: int = 0
    fault: str = ""

    async def receive_payloads(self) -> AsyncIterator[dict[str, Any]]:
        """Yield the node's JSON messages until the connection closes, then record why it closed."""
        while (message := await self.socket.receive()).type not in _CLOSING_TYPES:
            yield _parse_message(message)
        self.fault = self.fault or f"closed with {_describe_message(message)}"

    async def close(self) -> None:
        """Close the WebSocket with a handshake, discarding any further messages."""
        await self.socket.close()


async def open_link(
    session: aiohttp.ClientSession, url: str, clock: Callable[[], float], timeout: float
) -> Link:
    """Connect and wait for the Welcome, at most ``timeout`` seconds. Raises :class:`NoLink`."""
    try:
        async with asyncio.timeout(timeout):
            socket = await session.ws_connect(
                url, timeout=_TIMEOUT, max_msg_size=_MAX_MESSAGE_BYTES
            )
            try:
                first = await socket.receive()
            except BaseException:
                await socket.close()
                raise
    except aiohttp.WSServerHandshakeError as error:
        raise NoLink(f"status {error.status}") from None
    except TimeoutError:
        raise NoLink(f"no response within {timeout:.0f} s") from None
    except (aiohttp.ClientError, OSError) as error:
        raise NoLink(f"{type(error).__name__}: {error}") from error
    payload = _parse_message(first)
    if payload.get("type") != "Welcome":
        await socket.close()
        raise NoLink(f"expected a Welcome message, but got {_describe_message(first)}")
    return Link(socket, str(payload.get("version")), str(payload.get("node")), clock())


def _parse_message(message: aiohttp.WSMessage) -> dict[str, Any]:
    """Return the JSON object in a message, or an empty dictionary if it contains anything else."""
    if message.type is not aiohttp.WSMsgType.TEXT:
        return {}
    try:
        payload = json.loads(message.data)
    except ValueError:
        return {}
    return payload if isinstance(payload, dict) else {}


def _describe_message(message: aiohttp.WSMessage) -> str:
    if message.type is aiohttp.WSMsgType.TEXT:
        return f"{str(message.data)[:100]!r}"
    if message.type is aiohttp.WSMsgType.CLOSE:
        return f"code {message.data}"
    return "no message"
