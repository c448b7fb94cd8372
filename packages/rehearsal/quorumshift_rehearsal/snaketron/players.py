"""Serves SnakeTron's players, who exchange JSON messages with a node over WebSockets.

A player sends ``{"type": "Command", "id": key, "value": text}``, and needn't wait for a reply
before sending more. The node sends:

- ``Welcome`` when the player connects.
- ``Ack`` {id} once a command's value is on a majority's disks, or else ``Nack`` {id, reason}.
- ``Shutdown`` when the node has been removed or is stopping, in time to reconnect elsewhere.
- ``Error`` {reason} for a message that isn't a command.
"""

import asyncio
import contextlib
import json
from collections import defaultdict
from typing import Any

from aiohttp import web

from quorumshift.servers.etcd.launcher.client import Invalid
from quorumshift_rehearsal.service.forward import NotServed, Store
from quorumshift_rehearsal.service.front import SLOW_SECONDS
from quorumshift_rehearsal.service.node import Node
from quorumshift_rehearsal.service.sockets import Sockets

_MAX_IN_FLIGHT = 64
"""The limit on one player's concurrent commands. At the limit, the socket isn't read."""
_FINISH_SECONDS = 0.3
"""How long running commands get to finish before their socket is closed."""
_CLOSE_SECONDS = 0.3
_NOTIFY_SECONDS = 0.2

Socket = web.WebSocketResponse
Commands = dict[asyncio.Task[None], str]
"""A player's running commands, each with its key."""


class NotACommand(Exception):
    """A player's message isn't a valid command."""


class Players(Sockets):
    """The players connected to this node. Their commands are written to ``store``."""

    def __init__(self, node: Node, store: Store) -> None:
        super().__init__(node, close_seconds=_CLOSE_SECONDS)
        self._store = store
        self._slow = node.behaviour == "slow"
        self._commands: defaultdict[Socket, Commands] = defaultdict(dict)

    async def drain(self) -> None:
        """Tell all players to reconnect elsewhere, without waiting for slow connections."""
        await super().drain()
        sends = [
            asyncio.create_task(self._send_shutdown(socket)) for socket in tuple(self._open_sockets)
        ]
        if sends:
            await asyncio.wait(sends, timeout=_NOTIFY_SECONDS)

    async def send_on(self, seconds: float) -> None:
        """Tell the current players to reconnect elsewhere, spread over ``seconds`` so that they
        don't all reconnect at once. Players who connect later may stay."""
        sockets = tuple(self._open_sockets)
        for socket in sockets:
            await self._send_shutdown(socket)
            await asyncio.sleep(seconds / len(sockets))

    async def _on_open(self, socket: Socket) -> None:
        await socket.send_json({"type": "Welcome", **self._identity})
        if self.draining:
            await self._send_shutdown(socket)

    async def _on_text(self, socket: Socket, text: str) -> None:
        """Start the player's command in the background, and wait if too many are running."""
        try:
            key, value = parse_command(text)
        except NotACommand as error:
            await socket.send_json({"type": "Error", "reason": str(error)})
            return
        in_flight = self._commands[socket]
        command = asyncio.create_task(self._execute_command(socket, key, value))
        in_flight[command] = key
        command.add_done_callback(lambda done: in_flight.pop(done, None))
        if len(in_flight) >= _MAX_IN_FLIGHT:
            await asyncio.wait(in_flight, return_when=asyncio.FIRST_COMPLETED)

    async def _execute_command(self, socket: Socket, key: str, value: str) -> None:
        if self._slow:
            await asyncio.sleep(SLOW_SECONDS)
        try:
            await self._store.put(key, value)
        except (NotServed, Invalid) as error:
            await _send(socket, {"type": "Nack", "id": key, "reason": str(error)})
        else:
            await _send(socket, {"type": "Ack", "id": key})

    async def _before_close(self, socket: Socket) -> None:
        """Wait briefly for running commands, then cancel the rest and send a ``Nack`` for each."""
        in_flight = dict(self._commands.get(socket, {}))
        if not in_flight:
            return
        _, unfinished = await asyncio.wait(in_flight, timeout=_FINISH_SECONDS)
        for command in unfinished:
            command.cancel()
            reason = "the node is shutting down; the command may or may not have been written"
            await _send(socket, {"type": "Nack", "id": in_flight[command], "reason": reason})

    def _on_closed(self, socket: Socket) -> None:
        for command in self._commands.pop(socket, {}):
            command.cancel()

    async def _send_shutdown(self, socket: Socket) -> None:
        await _send(socket, {"type": "Shutdown", **self._identity})


def parse_command(text: str) -> tuple[str, str]:
    """Return a command's key and value. Raises :class:`NotACommand`."""
    try:
        message = json.loads(text)
    except ValueError:
        raise NotACommand("the message is not valid JSON") from None
    if not isinstance(message, dict) or message.get("type") != "Command":
        raise NotACommand('expected {"type": "Command", "id": …, "value": …}')
    key, value = message.get("id"), message.get("value")
    if not isinstance(key, str) or not key or not isinstance(value, str):
        raise NotACommand("a command needs a non-empty string id and a string value")
    return key, value


async def _send(socket: Socket, message: dict[str, Any]) -> None:
    """Send a message, unless the player has disconnected."""
    if not socket.closed:
        with contextlib.suppress(ConnectionResetError):
            await socket.send_json(message)
