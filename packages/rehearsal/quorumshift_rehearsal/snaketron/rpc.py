"""The gRPC service ``game_relay.GameRelay`` of one node."""

from collections.abc import Awaitable, Callable
from typing import Any, NoReturn

from google.protobuf.message import Message
from grpclib.const import Cardinality, Handler, Status
from grpclib.exceptions import GRPCError
from grpclib.server import Stream

from quorumshift.servers.snaketron import game_relay_pb2 as pb
from quorumshift_rehearsal.snaketron.changes import Changes
from quorumshift_rehearsal.snaketron.peers import SERVICE
from quorumshift_rehearsal.snaketron.raft import Raft, RaftDown


class GameRelay:
    """Handles the gRPC calls. Unless ``extended``, removal and transfer return UNIMPLEMENTED."""

    def __init__(self, raft: Raft, changes: Changes, *, extended: bool) -> None:
        self._raft = raft
        self._changes = changes
        self._extended = extended

    def __mapping__(self) -> dict[str, Handler]:
        """Return the handler for each method's path. grpclib's server calls this."""
        methods = {
            "GetRaftStatus": _build_handler(self._status, pb.Empty, pb.RaftStatusResponse),
            "RequestJoinAsLearner": _build_handler(
                self._join, pb.JoinAsLearnerRequest, pb.JoinAsLearnerResponse
            ),
            "RequestPromotion": _build_handler(
                self._promote, pb.PromotionRequest, pb.PromotionResponse
            ),
            "RequestRemoval": _build_handler(
                self._remove if self._extended else _unimplemented,
                pb.RemovalRequest,
                pb.RemovalResponse,
            ),
            "RequestLeadershipTransfer": _build_handler(
                self._transfer if self._extended else _unimplemented,
                pb.LeadershipTransferRequest,
                pb.LeadershipTransferResponse,
            ),
        }
        return {f"/{SERVICE}/{name}": handler for name, handler in methods.items()}

    async def _status(self, _: pb.Empty, seconds: float | None) -> pb.RaftStatusResponse:
        return await self._raft.build_status_response(seconds)

    async def _join(self, request: pb.JoinAsLearnerRequest, _: Any) -> pb.JoinAsLearnerResponse:
        outcome = await self._changes.join(request.node_id, request.grpc_addr)
        return pb.JoinAsLearnerResponse(accepted=outcome.done, reason=outcome.reason)

    async def _promote(self, request: pb.PromotionRequest, _: Any) -> pb.PromotionResponse:
        outcome = await self._changes.promote(request.node_id)
        return pb.PromotionResponse(promoted=outcome.done, reason=outcome.reason)

    async def _remove(self, request: pb.RemovalRequest, _: Any) -> pb.RemovalResponse:
        outcome = await self._changes.remove(request.node_id)
        return pb.RemovalResponse(removed=outcome.done, reason=outcome.reason)

    async def _transfer(
        self, request: pb.LeadershipTransferRequest, _: Any
    ) -> pb.LeadershipTransferResponse:
        outcome = await self._changes.transfer(request.node_id)
        return pb.LeadershipTransferResponse(transferred=outcome.done, reason=outcome.reason)


async def _unimplemented(_request: Message, _seconds: float | None) -> NoReturn:
    """Reject the call. grpclib's own UNIMPLEMENTED response lacks a header that clients expect."""
    raise GRPCError(Status.UNIMPLEMENTED, "Method not found")


def _build_handler[Request: Message, Reply: Message](
    respond: Callable[[Request, float | None], Awaitable[Reply]],
    request_type: type[Request],
    reply_type: type[Reply],
) -> Handler:
    """Wrap ``respond`` as a unary gRPC handler that reports ``RaftDown`` as UNAVAILABLE.

    ``respond`` receives the request, and the seconds until the caller's deadline, if it set one.
    """

    async def handle(stream: Stream[Request, Reply]) -> None:
        message = await stream.recv_message()
        if message is None:
            raise GRPCError(Status.INVALID_ARGUMENT, "no request was sent")
        seconds = stream.deadline.time_remaining() if stream.deadline else None
        try:
            await stream.send_message(await respond(message, seconds))
        except RaftDown as error:
            raise GRPCError(Status.UNAVAILABLE, str(error)) from None

    return Handler(handle, Cardinality.UNARY_UNARY, request_type, reply_type)
