"""The calls of etcd's JSON gateway, made over gRPC. So everything above is the same for both.

A call is one request of HTTP/2 on a connection of its own (gRPC's ``PROTOCOL-HTTP2.md``), with the
TLS, the deadlines and the errors of :mod:`~quorumshift.adapters.nodes.http`.
"""

from __future__ import annotations

import contextlib
from collections.abc import Iterator, Mapping
from typing import Any

from google.protobuf.json_format import MessageToDict, ParseDict
from google.protobuf.message import DecodeError

from quorumshift.adapters.deadline import Deadline
from quorumshift.adapters.grpc import UNUSABLE, Declined, call
from quorumshift.adapters.nodes.calls import endpoint, url_host
from quorumshift.adapters.nodes.http import (
    CONNECTS_SECONDS,
    JsonResponse,
    TooSlow,
    connected,
    no_reply,
)
from quorumshift.adapters.nodes.security import Security
from quorumshift.servers.etcd import wire_pb2 as wire

_CALLS: Mapping[str, tuple[str, Any, Any]] = {
    "/v3/auth/authenticate": ("Auth/Authenticate", wire.User, wire.Token),
    "/v3/auth/role/list": ("Auth/RoleList", wire.Nothing, wire.Nothing),
    "/v3/cluster/member/add": ("Cluster/MemberAdd", wire.Admission, wire.Admitted),
    "/v3/cluster/member/list": ("Cluster/MemberList", wire.Listing, wire.Members),
    "/v3/cluster/member/promote": ("Cluster/MemberPromote", wire.Member, wire.Members),
    "/v3/cluster/member/remove": ("Cluster/MemberRemove", wire.Member, wire.Members),
    "/v3/kv/range": ("KV/Range", wire.Read, wire.Nothing),
    "/v3/maintenance/snapshot": ("Maintenance/Snapshot", wire.Nothing, wire.Piece),
    "/v3/maintenance/status": ("Maintenance/Status", wire.Nothing, wire.Status),
    "/v3/maintenance/transfer-leadership": ("Maintenance/MoveLeader", wire.Transfer, wire.Nothing),
}
"""The gateway's path → the method, what it takes, and what it gives."""
_HTTP = {"3": 400, "5": 404, "6": 409, "7": 403, "8": 429, "9": 400, "14": 503, "16": 401}
"""gRPC's status → HTTP's (``google/rpc/code.proto``). Any other is 500: it may have been done."""
_UNUSABLE = (*UNUSABLE, DecodeError)


def post(
    address: str,
    port: int,
    path: str,
    body: Mapping[str, object],
    seconds: float,
    security: Security,
) -> JsonResponse:
    """See :func:`~quorumshift.adapters.nodes.http.post`."""
    address, port = endpoint(address, port)
    try:
        (answer,) = _call(address, port, path, body, seconds, security)
    except Declined as error:
        return JsonResponse(_HTTP.get(error.code, 500), {"message": str(error)})
    except _UNUSABLE as error:
        raise no_reply(port, error) from None
    return JsonResponse(200, answer)


def stream(
    address: str, port: int, path: str, seconds: float, security: Security
) -> Iterator[Mapping[str, Any]]:
    """See :func:`~quorumshift.adapters.nodes.http.stream`."""
    try:
        yield from _call(address, port, path, {}, seconds, security)
    except TimeoutError:
        raise TooSlow(seconds) from None
    except _UNUSABLE as error:
        raise no_reply(port, error) from None


def _call(
    address: str,
    port: int,
    path: str,
    body: Mapping[str, object],
    seconds: float,
    security: Security,
) -> Iterator[dict[str, Any]]:
    method, takes, gives = _CALLS[path]
    request = ParseDict(dict(body), takes()).SerializeToString()
    headers = {
        ":scheme": "https" if security.tls else "http",
        ":authority": f"{url_host(address)}:{port}",
        ":path": f"/etcdserverpb.{method}",
        **({"authorization": security.token} if security.token else {}),
    }
    if security.tls:
        security.tls.set_alpn_protocols(["h2"])
    deadline, connects = Deadline(seconds), Deadline(min(seconds, CONNECTS_SECONDS))
    with contextlib.closing(connected(address, port, connects, security)) as connection:
        for message in call(connection.sock, headers, request, deadline):
            yield MessageToDict(gives.FromString(message), preserving_proto_field_name=True)
