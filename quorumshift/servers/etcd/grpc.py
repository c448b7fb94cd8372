"""Translates calls to etcd's JSON gateway into gRPC, so that other code works with either."""

from collections.abc import Iterator, Mapping
from typing import Any

from google.protobuf.json_format import MessageToDict, ParseDict
from google.protobuf.message import DecodeError

from quorumshift.adapters import grpc
from quorumshift.adapters.connection import Security, awaiting_reply, endpoint
from quorumshift.adapters.http import JsonResponse
from quorumshift.servers.etcd import wire_pb2 as wire

_CALLS: Mapping[str, tuple[str, Any, Any]] = {
    "/v3/auth/authenticate": ("Auth/Authenticate", wire.User, wire.Token),
    "/v3/auth/role/list": ("Auth/RoleList", wire.Nothing, wire.Nothing),
    "/v3/auth/status": ("Auth/AuthStatus", wire.Nothing, wire.AuthStatus),
    "/v3/cluster/member/add": ("Cluster/MemberAdd", wire.Admission, wire.Admitted),
    "/v3/cluster/member/list": ("Cluster/MemberList", wire.Listing, wire.Members),
    "/v3/cluster/member/promote": ("Cluster/MemberPromote", wire.Member, wire.Members),
    "/v3/cluster/member/remove": ("Cluster/MemberRemove", wire.Member, wire.Members),
    "/v3/kv/range": ("KV/Range", wire.Read, wire.Counted),
    "/v3/lease/grant": ("Lease/LeaseGrant", wire.Nothing, wire.Nothing),
    "/v3/maintenance/hashkv": ("Maintenance/HashKV", wire.Hashing, wire.Hashed),
    "/v3/maintenance/snapshot": ("Maintenance/Snapshot", wire.Nothing, wire.Piece),
    "/v3/maintenance/status": ("Maintenance/Status", wire.Nothing, wire.Status),
    "/v3/maintenance/transfer-leadership": ("Maintenance/MoveLeader", wire.Transfer, wire.Nothing),
}
"""The gateway's path → the method, its request and its response."""
_HTTP_STATUS_BY_GRPC_CODE = {
    "INVALID_ARGUMENT": 400,
    "FAILED_PRECONDITION": 400,
    "UNAUTHENTICATED": 401,
    "PERMISSION_DENIED": 403,
    "NOT_FOUND": 404,
    "ALREADY_EXISTS": 409,
    "RESOURCE_EXHAUSTED": 429,
    "UNAVAILABLE": 503,
}
"""From ``google/rpc/code.proto``. Other codes become 500, since the call may have taken effect."""


def post(
    address: str,
    port: int,
    path: str,
    body: Mapping[str, object],
    seconds: float,
    security: Security,
) -> JsonResponse:
    """Make the gRPC call for a gateway ``path``, and return the response that the gateway would.
    This is the gRPC equivalent of :func:`~quorumshift.adapters.http.post`."""
    try:
        message = grpc.call(address, port, *_encode_request(path, body), seconds, security)
    except grpc.Declined as error:
        return JsonResponse(_HTTP_STATUS_BY_GRPC_CODE.get(error.code, 500), {"message": str(error)})
    # Report a response that can't be decoded as `NoReply`.
    with awaiting_reply(endpoint(address, port)[1], seconds, DecodeError):
        return JsonResponse(200, _decode_response(path, message))


def stream(
    address: str, port: int, path: str, seconds: float, security: Security
) -> Iterator[Mapping[str, Any]]:
    """Make the streaming gRPC call for a gateway ``path``, and yield each message as a
    dictionary."""
    with awaiting_reply(port, seconds, grpc.Declined, DecodeError):
        for message in grpc.stream(address, port, *_encode_request(path, {}), seconds, security):
            yield _decode_response(path, message)


def _encode_request(path: str, body: Mapping[str, object]) -> tuple[str, bytes]:
    """Return the gRPC method and serialized request for a gateway path and JSON body."""
    name, request_type, _ = _CALLS[path]
    return f"/etcdserverpb.{name}", ParseDict(dict(body), request_type()).SerializeToString()


def _decode_response(path: str, message: bytes) -> dict[str, Any]:
    _, _, response_type = _CALLS[path]
    return MessageToDict(response_type.FromString(message), preserving_proto_field_name=True)
