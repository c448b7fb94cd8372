"""Provides real gRPC servers on loopback addresses that return scripted SnakeTron responses."""

import asyncio
import contextlib
import socket
import threading
from collections.abc import Awaitable, Callable, Coroutine, Iterator, Mapping
from typing import Any

from google.protobuf.message import Message
from grpclib.const import Cardinality, Handler
from grpclib.exceptions import GRPCError
from grpclib.server import Server, Stream

from quorumshift.servers.snaketron import game_relay_pb2 as pb

Answer = Callable[[str, Any], Awaitable[Message | None]]
"""Takes an RPC's name and request, and returns the response, or ``None`` to reset the stream."""

ORIGINAL_RPCS: Mapping[str, tuple[type[Message], type[Message]]] = {
    "GetRaftStatus": (pb.Empty, pb.RaftStatusResponse),
    "RequestJoinAsLearner": (pb.JoinAsLearnerRequest, pb.JoinAsLearnerResponse),
    "RequestPromotion": (pb.PromotionRequest, pb.PromotionResponse),
}
"""The request and response types of SnakeTron's original API."""
EXTENDED_RPCS: Mapping[str, tuple[type[Message], type[Message]]] = {
    **ORIGINAL_RPCS,
    "RequestRemoval": (pb.RemovalRequest, pb.RemovalResponse),
    "RequestLeadershipTransfer": (
        pb.LeadershipTransferRequest,
        pb.LeadershipTransferResponse,
    ),
}


class _Servicer:
    def __init__(
        self,
        service: str,
        calls: Mapping[str, tuple[type[Message], type[Message]]],
        answer: Answer,
    ) -> None:
        self._service = service
        self._calls = calls
        self._answer = answer

    def __mapping__(self) -> dict[str, Handler]:
        return {
            f"/{self._service}/{name}": Handler(
                self._serving(name), Cardinality.UNARY_UNARY, request, reply
            )
            for name, (request, reply) in self._calls.items()
        }

    def _serving(self, name: str) -> Callable[[Stream[Any, Any]], Coroutine[Any, Any, None]]:
        async def serve(stream: Stream[Any, Any]) -> None:
            reply = await self._answer(name, await stream.recv_message())
            if reply is None:
                await stream.cancel()
            else:
                await stream.send_message(reply)

        return serve


class RelayNodes:
    """Runs gRPC servers on one event loop in a background thread. They all use ``port``, which was
    free at ``address``."""

    def __init__(self, address: str) -> None:
        self.address = address
        with socket.create_server((address, 0)) as probe:
            self.port: int = probe.getsockname()[1]
        self._loop = asyncio.new_event_loop()
        self._thread = threading.Thread(target=self._loop.run_forever, name="relay-nodes")
        self._thread.start()
        self._servers: dict[str, Server] = {}

    def serve(
        self,
        address: str,
        answer: Answer,
        *,
        calls: Mapping[str, tuple[type[Message], type[Message]]] = EXTENDED_RPCS,
        service: str = "game_relay.GameRelay",
    ) -> None:
        """Start a server at ``address``."""
        self._servers[address] = self._run(self._start(address, service, calls, answer))

    def stop(self, address: str) -> None:
        """End the server at ``address``; connections are refused from now on."""
        self._run(self._stop(self._servers.pop(address)))

    def close(self) -> None:
        """Stop every server and the event loop."""
        for address in list(self._servers):
            self.stop(address)
        self._loop.call_soon_threadsafe(self._loop.stop)
        self._thread.join()
        self._loop.close()

    def _run[T](self, work: Coroutine[Any, Any, T]) -> T:
        return asyncio.run_coroutine_threadsafe(work, self._loop).result(10)

    async def _start(
        self,
        address: str,
        service: str,
        calls: Mapping[str, tuple[type[Message], type[Message]]],
        answer: Answer,
    ) -> Server:
        server = Server([_Servicer(service, calls, answer)])
        await server.start(address, self.port)
        return server

    async def _stop(self, server: Server) -> None:
        server.close()
        await server.wait_closed()


class ScriptedNode:
    """An :data:`Answer` that returns fixed responses after a delay of ``seconds``.

    ``status``: the response to ``GetRaftStatus``.
    ``replies``: for each other RPC, a message, an error to raise, or ``None`` for a lost response.
    ``asked``: the changes received, as ``(RPC name, request)``.
    """

    def __init__(
        self,
        status: pb.RaftStatusResponse | GRPCError,
        replies: Mapping[str, Message | GRPCError | None] | None = None,
        *,
        seconds: float = 0.0,
    ) -> None:
        self.status = status
        self.replies = dict(replies or {})
        self.asked: list[tuple[str, Any]] = []
        self._seconds = seconds

    async def __call__(self, call: str, request: Any) -> Message | None:
        await asyncio.sleep(self._seconds)
        if call == "GetRaftStatus":
            return _return_or_raise(self.status)
        self.asked.append((call, request))
        return _return_or_raise(self.replies[call])


def _return_or_raise(reply: Message | GRPCError | None) -> Message | None:
    if isinstance(reply, GRPCError):
        raise reply
    return reply


def build_member(node_id: str, address: str, *, learner: bool = False) -> pb.RaftMember:
    return pb.RaftMember(node_id=node_id, grpc_addr=f"{address}:50051", is_learner=learner)


@contextlib.contextmanager
def blackhole(address: str, port: int) -> Iterator[None]:
    """Listen at ``address`` with a full backlog, so that connection attempts time out."""
    with contextlib.ExitStack() as stack:
        server = stack.enter_context(socket.socket())
        server.bind((address, port))
        server.listen(0)
        while True:
            filler = stack.enter_context(socket.socket())
            filler.settimeout(0.2)
            try:
                filler.connect((address, port))
            except TimeoutError:
                break
        yield
