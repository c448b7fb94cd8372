"""Calls one node's gRPC service ``game_relay.GameRelay``.

The calls are plain HTTP/2: the nodes' security group keeps others out.
"""

import ipaddress
from dataclasses import dataclass
from typing import Any

from google.protobuf.message import DecodeError, Message

from quorumshift.adapters import grpc
from quorumshift.adapters.connection import LONGEST_TEXT, NotSent, awaiting_reply
from quorumshift.servers.snaketron import game_relay_pb2 as pb

SERVICE = "game_relay.GameRelay"


@dataclass(frozen=True, slots=True)
class Call:
    """A gRPC request that changes the cluster.

    ``reply``: the response's message type.
    ``success_field``: the name of the response's field that says whether the change was made.
    """

    method: str
    request: Message
    reply: type[Message]
    success_field: str


@dataclass(frozen=True, slots=True)
class ChangeReply:
    """A node's answer to a change. ``reason``: why the change was not made."""

    made: bool
    reason: str

    def __str__(self) -> str:
        return repr(self.reason[:LONGEST_TEXT]) if self.reason else "a rejection with no reason"


def build_join_call(node_id: str, grpc_addr: str) -> Call:
    """Build the request that adds a node as a learner."""
    request = pb.JoinAsLearnerRequest(node_id=node_id, grpc_addr=grpc_addr)
    return Call("RequestJoinAsLearner", request, pb.JoinAsLearnerResponse, "accepted")


def build_promotion_call(node_id: str) -> Call:
    """Build the request that makes a learner a voter."""
    request = pb.PromotionRequest(node_id=node_id)
    return Call("RequestPromotion", request, pb.PromotionResponse, "promoted")


def build_removal_call(node_id: str) -> Call:
    """Build the request that removes a member. Only nodes with the extended contract support it."""
    request = pb.RemovalRequest(node_id=node_id)
    return Call("RequestRemoval", request, pb.RemovalResponse, "removed")


def build_transfer_call(node_id: str) -> Call:
    """Build the request that makes this voter the leader. It needs the extended contract."""
    request = pb.LeadershipTransferRequest(node_id=node_id)
    return Call("RequestLeadershipTransfer", request, pb.LeadershipTransferResponse, "transferred")


def fetch_status(address: str, port: int, seconds: float) -> pb.RaftStatusResponse:
    """Fetch a node's Raft status. Raises ``NotSent``, ``NoReply`` or ``Declined``."""
    return _call(address, port, "GetRaftStatus", pb.Empty(), pb.RaftStatusResponse, seconds)


def send_change(address: str, port: int, call: Call, seconds: float) -> ChangeReply:
    """Request one change, within ``seconds``. Raises ``NotSent``, ``NoReply`` or ``Declined``."""
    reply: Any = _call(address, port, call.method, call.request, call.reply, seconds)
    return ChangeReply(bool(getattr(reply, call.success_field)), str(reply.reason))


def _call[Reply: Message](
    address: str, port: int, method: str, request: Message, reply_type: type[Reply], seconds: float
) -> Reply:
    """Call a ``GameRelay`` method on one node, and decode the response."""
    try:
        ipaddress.ip_address(address)  # a name would be looked up without a deadline
    except ValueError:
        raise NotSent(f"{address!r} is not an IP address") from None
    payload = request.SerializeToString()
    message = grpc.call(address, port, f"/{SERVICE}/{method}", payload, seconds)
    with awaiting_reply(port, seconds, DecodeError):
        return reply_type.FromString(message)
