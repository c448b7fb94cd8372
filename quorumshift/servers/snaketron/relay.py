"""One call to one node's ``game_relay.GameRelay``, over gRPC.

Something else than SnakeTron may listen on the port: it may refuse, stay silent, send one byte at a
time, send nonsense, or send without end. Each of these raises
:class:`~quorumshift.adapters.nodes.calls.NotSent`,
:class:`~quorumshift.adapters.nodes.calls.NoReply` or :class:`Declined` before the deadline, and
nothing else. The calls are plain HTTP/2: the nodes' security group keeps others out.
"""

from __future__ import annotations

import asyncio
import ipaddress
import logging
import os
from collections.abc import Coroutine
from dataclasses import dataclass
from typing import Any, TypeVar

from google.protobuf.message import Message
from grpclib.client import Channel, Handler, Stream, UnaryUnaryMethod
from grpclib.const import Status
from grpclib.exceptions import GRPCError, StreamTerminatedError
from grpclib.metadata import decode_grpc_message
from grpclib.protocol import H2Protocol

from quorumshift.adapters.nodes.calls import LONGEST_TEXT, NoReply, NotSent
from quorumshift.servers.snaketron import game_relay_pb2 as pb

SERVICE = "game_relay.GameRelay"
_MOST_BYTES = 1 << 20
"""More than any answer to us needs: a member takes about 30 bytes."""
_TYPE_AT, _SETTINGS = 3, b"\x04"
"""The type of a server's first frame, and its place there (RFC 9113, sections 3.4 and 4.1)."""
_STRANGER = "it does not speak gRPC"
_LOG = logging.getLogger(__name__)

T = TypeVar("T")
Answered = TypeVar("Answered", bound=Message)


class Declined(Exception):
    """The node answered with a gRPC status other than OK. ``code``: the name of the status."""

    def __init__(self, code: str, message: str) -> None:
        super().__init__(f"{code} {message[:LONGEST_TEXT]!r}")
        self.code = code


@dataclass(frozen=True, slots=True)
class Call:
    """One request for a change.

    ``method``: the call's name.
    ``request``: what is sent.
    ``reply``: the type of the answer.
    ``made``: the answer's field that says whether the change was made.
    """

    method: str
    request: Message
    reply: type[Message]
    made: str


@dataclass(frozen=True, slots=True)
class ChangeReply:
    """A node's answer to a change. ``reason``: why the change was not made."""

    made: bool
    reason: str

    def __str__(self) -> str:
        return repr(self.reason[:LONGEST_TEXT]) if self.reason else "no, without a reason"


def join(node_id: str, grpc_addr: str) -> Call:
    """Make a node a learner."""
    request = pb.JoinAsLearnerRequest(node_id=node_id, grpc_addr=grpc_addr)
    return Call("RequestJoinAsLearner", request, pb.JoinAsLearnerResponse, "accepted")


def promotion(node_id: str) -> Call:
    """Make a learner a voter."""
    request = pb.PromotionRequest(node_id=node_id)
    return Call("RequestPromotion", request, pb.PromotionResponse, "promoted")


def removal(node_id: str) -> Call:
    """Remove a member (extension)."""
    request = pb.RemovalRequest(node_id=node_id)
    return Call("RequestRemoval", request, pb.RemovalResponse, "removed")


def transfer(node_id: str) -> Call:
    """Move leadership to this voter (extension)."""
    request = pb.LeadershipTransferRequest(node_id=node_id)
    return Call("RequestLeadershipTransfer", request, pb.LeadershipTransferResponse, "transferred")


def run(work: Coroutine[Any, Any, T]) -> T:
    """Run ``work`` to its end on an event loop of its own."""

    async def main() -> T:
        # When grpclib cannot read some bytes, the call ends with a reason. asyncio would print a
        # traceback as well, which helps nobody.
        loop = asyncio.get_running_loop()
        loop.set_exception_handler(lambda _, context: _LOG.debug("%s", context))
        return await work

    return asyncio.run(main())


async def status(address: str, port: int, seconds: float) -> pb.RaftStatusResponse:
    """What the node says of itself. Raises as :func:`change` does."""
    return await _ask(address, port, "GetRaftStatus", pb.Empty(), pb.RaftStatusResponse, seconds)


async def change(address: str, port: int, call: Call, seconds: float) -> ChangeReply:
    """Ask for one change, all within ``seconds``.

    Raises :class:`~quorumshift.adapters.nodes.calls.NotSent`,
    :class:`~quorumshift.adapters.nodes.calls.NoReply` or :class:`Declined`, with a reason for
    people.
    """
    reply: Any = await _ask(address, port, call.method, call.request, call.reply, seconds)
    return ChangeReply(bool(getattr(reply, call.made)), str(reply.reason))


async def _ask(
    address: str,
    port: int,
    method: str,
    request: Message,
    reply: type[Answered],
    seconds: float,
) -> Answered:
    try:
        ipaddress.ip_address(address)  # a name would be looked up without a deadline
    except ValueError:
        raise NotSent(f"{address!r} is not an IP address") from None
    channel = _Channel(address, port)
    async with channel:
        call = UnaryUnaryMethod[Message, Answered](
            channel, f"/{SERVICE}/{method}", type(request), reply
        )
        # grpclib ends a late call by cancelling its task, and never takes that back (0.4.9). So
        # each call has its own task.
        task = asyncio.create_task(_exchange(channel, call, request, seconds))
        done, _ = await asyncio.wait([task], timeout=seconds)
        if not done:
            task.cancel()
            await asyncio.wait([task])
        try:
            answer = task.result()
        except GRPCError as error:
            raise Declined(error.status.name, error.message or "") from None
        except (Exception, asyncio.CancelledError) as error:  # noqa: BLE001 # see the module's text
            why = _reason(error, channel, seconds)
            if channel.sent:
                raise NoReply(f"no usable answer on port {port} ({why})") from None
            raise NotSent(f"no connection to port {port} ({why})") from None
    if answer is None:
        raise NoReply(f"no usable answer on port {port} (an empty one)")
    return answer


async def _exchange(
    channel: _Channel, call: UnaryUnaryMethod[Message, Answered], request: Message, seconds: float
) -> Answered | None:
    async with call.open(timeout=seconds) as stream:
        await stream.send_request()
        channel.sent = True
        await stream.send_message(request, end=True)
        try:
            return await stream.recv_message()
        except GRPCError as error:
            raise _status_told(error, stream) from None


def _status_told(error: GRPCError, stream: Stream[Any, Any]) -> GRPCError:
    """The status of an answer without a content type, which grpclib does not read. Its own server,
    and others, answer so when they do not know a call."""
    headers = dict(stream._stream.headers or ())
    if "content-type" in headers or "grpc-status" not in headers:
        return error
    try:
        told = Status(int(headers["grpc-status"]))
    except ValueError:
        return error
    return GRPCError(told, decode_grpc_message(headers.get("grpc-message", "")))


def _reason(error: BaseException, channel: _Channel, seconds: float) -> str:
    if isinstance(error, TimeoutError | asyncio.CancelledError):
        return f"nothing within {seconds:g} s"
    if isinstance(error, OSError) and error.errno:
        return os.strerror(error.errno).lower()
    if channel.ended:
        return channel.ended
    if isinstance(error, AttributeError):  # how grpclib fails on a connection that has ended
        return "connection lost"
    text = str(error)[:LONGEST_TEXT] or type(error).__name__
    if isinstance(error, StreamTerminatedError) and text == "Protocol error":
        return _STRANGER
    return text[:1].lower() + text[1:]


class _Channel(Channel):
    """One connection. ``sent``: a request was sent on it. ``ended``: why it ended, if that is
    known."""

    sent = False
    ended = ""

    def _protocol_factory(self) -> H2Protocol:
        return _Wary(self, Handler(), self._config, self._h2_config)


class _Wary(H2Protocol):
    """Ends a connection that does not begin as HTTP/2 does, or that brings too many bytes.

    The first bytes of another protocol may look like the head of a frame that never comes. And
    HTTP/2's flow control limits nothing here, because grpclib opens the windows again as it reads.
    """

    def __init__(self, channel: _Channel, *rest: Any) -> None:
        super().__init__(*rest)
        self._channel = channel
        self._received = 0
        self._head = b""

    def data_received(self, data: bytes) -> None:
        self._received += len(data)
        self._head += data[: _TYPE_AT + 1 - len(self._head)]
        if self._head[_TYPE_AT:] not in (b"", _SETTINGS):
            self._end(_STRANGER)
        elif self._received > _MOST_BYTES:
            self._end(f"more than {_MOST_BYTES:,} bytes")
        else:
            super().data_received(data)

    def connection_lost(self, exc: BaseException | None) -> None:
        if hasattr(
            self.processor, "processors"
        ):  # otherwise it is closed already, and the call knows why
            self._channel.ended = "connection lost"
            super().connection_lost(exc)

    def _end(self, why: str) -> None:
        self._channel.ended = why
        self.processor.close(why)
