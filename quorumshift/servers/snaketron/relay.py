"""Calls one node's gRPC service ``game_relay.GameRelay``.

The calls are plain HTTP/2: the nodes' security group keeps others out.
"""

from __future__ import annotations

import ipaddress
from dataclasses import dataclass
from typing import Any, TypeVar

from google.protobuf.message import DecodeError, Message

from quorumshift.adapters import grpc
from quorumshift.adapters.connection import LONGEST_TEXT, NotSent, awaiting_reply
from quorumshift.servers.snaketron import game_relay_pb2 as pb

SERVICE = "game_relay.GameRelay"

_Reply = TypeVar("_Reply", bound=Message)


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
        return repr(self.reason[:LONGEST_TEXT]) if self.reason else "a rejection with no reason"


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


def status(address: str, port: int, seconds: float) -> pb.RaftStatusResponse:
    """Return the node's own status. Raises as :func:`change` does."""
    return _call(address, port, "GetRaftStatus", pb.Empty(), pb.RaftStatusResponse, seconds)


def change(address: str, port: int, call: Call, seconds: float) -> ChangeReply:
    """Request one change, within ``seconds``. Raises ``NotSent``, ``NoReply`` or ``Declined``."""
    reply: Any = _call(address, port, call.method, call.request, call.reply, seconds)
    return ChangeReply(bool(getattr(reply, call.made)), str(reply.reason))


def _call(
    address: str, port: int, method: str, request: Message, reply: type[_Reply], seconds: float
) -> _Reply:
    try:
        ipaddress.ip_address(address)  # a name would be looked up without a deadline
    except ValueError:
        raise NotSent(f"{address!r} is not an IP address") from None
    sent = request.SerializeToString()
    message = grpc.call(address, port, f"/{SERVICE}/{method}", sent, seconds)
    with awaiting_reply(port, seconds, DecodeError):
        return reply.FromString(message)
