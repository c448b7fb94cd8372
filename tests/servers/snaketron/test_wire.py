"""Tests SnakeTron's wire format against literal bytes, and against grpcio as an independent gRPC
implementation.

``world.py`` describes the original and extended APIs. ``world.raft(("17", 3))`` returns an adapter
whose ``servers`` table lists ID "17" at ``world.at(3)``.
"""

import contextlib
import shlex
import shutil
import subprocess
import sys
from collections.abc import Callable, Iterator, Mapping
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from pathlib import Path
from typing import Any

import grpc
import pytest
from google.protobuf import descriptor_pb2, descriptor_pool, message_factory
from google.protobuf.message import Message
from grpc_tools import protoc

from quorumshift.domain.cluster.observation import (
    MemberListSource,
    MemberStatus,
    NodeCapabilities,
    RaftMember,
    RaftRole,
)
from quorumshift.domain.errors import ChangeRefused, Transient
from quorumshift.servers.snaketron import game_relay_pb2 as pb
from tests.sample import SETTINGS, build_raft_client
from tests.servers.snaketron.nodes import ScriptedNode
from tests.servers.snaketron.world import World, build_extended_status

ROOT = Path(__file__).parents[3]
RELAY = ROOT / "quorumshift" / "servers" / "snaketron"
SERVICE = "game_relay.GameRelay"


def encode_string_field(number: int, value: str) -> bytes:
    """Encode a protobuf string field of less than 128 bytes."""
    return bytes([number << 3 | 2, len(value)]) + value.encode()


ORIGINAL_STATUS = (
    b"\x08\x01"  # 1 is_leader: true
    b"\x12\x012"  # 2 leader_id: "2"
    b"\x1a\x0e10.0.0.2:50051"  # 3 leader_addr
    b"\x20\xac\x02"  # 4 current_term: 300
    b"\x28\x80\x80\x80\x80\x80\x20"  # 5 last_log_index: 2 ** 40
    b"\x30\xff\xff\xff\xff\xff\xff\xff\xff\xff\x01"  # 6 last_applied: 2 ** 64 - 1
)
LEARNER = (
    b"\x0a\x0217"  # 1 node_id: "17"
    b"\x12\x0e10.0.0.3:50051"  # 2 grpc_addr
    b"\x18\x01"  # 3 is_learner: true
)
VOTER = b"\x0a\x012\x12\x0e10.0.0.2:50051"
STATUS = (
    ORIGINAL_STATUS + b"\x3a\x012"  # 7 node_id: "2"
    b"\x42"
    + bytes([len(VOTER)])
    + VOTER  # 8 members, one by one
    + b"\x42"
    + bytes([len(LEARNER)])
    + LEARNER
    + b"\x48\x01"  # 9 members_confirmed: true
    b"\x50\x80\x01"  # 10 open_connections: 128
)
MEMBERS = [
    pb.RaftMember(node_id="2", grpc_addr="10.0.0.2:50051"),
    pb.RaftMember(node_id="17", grpc_addr="10.0.0.3:50051", is_learner=True),
]
ORIGINAL_FIELDS: dict[str, Any] = {
    "is_leader": True,
    "leader_id": "2",
    "leader_addr": "10.0.0.2:50051",
    "current_term": 300,
    "last_log_index": 2**40,
    "last_applied": 2**64 - 1,
}
GOLDEN: list[tuple[Message, bytes]] = [
    (pb.Empty(), b""),
    (pb.RaftStatusResponse(), b""),
    (pb.RaftStatusResponse(**ORIGINAL_FIELDS), ORIGINAL_STATUS),
    (
        pb.RaftStatusResponse(
            **ORIGINAL_FIELDS,
            node_id="2",
            members=MEMBERS,
            members_confirmed=True,
            open_connections=128,
        ),
        STATUS,
    ),
    (MEMBERS[1], LEARNER),
    (
        pb.JoinAsLearnerRequest(node_id="17", grpc_addr="10.0.0.3:50051"),
        b"\x0a\x0217\x12\x0e10.0.0.3:50051",
    ),
    (pb.JoinAsLearnerResponse(accepted=True), b"\x08\x01"),
    (
        pb.JoinAsLearnerResponse(reason="Not the leader"),
        b"\x12\x0eNot the leader",
    ),
    (pb.PromotionRequest(node_id="17"), b"\x0a\x0217"),
    (pb.PromotionResponse(promoted=True, reason="ok"), b"\x08\x01\x12\x02ok"),
    (pb.RemovalRequest(node_id="17"), b"\x0a\x0217"),
    (pb.RemovalResponse(removed=True, reason="ok"), b"\x08\x01\x12\x02ok"),
    (pb.LeadershipTransferRequest(node_id="17"), b"\x0a\x0217"),
    (pb.LeadershipTransferResponse(transferred=True, reason="ok"), b"\x08\x01\x12\x02ok"),
]


@pytest.mark.parametrize(("message", "wire"), GOLDEN, ids=lambda one: type(one).__name__)
def test_messages_serialize_to_and_parse_from_their_golden_bytes(
    message: Message, wire: bytes
) -> None:
    assert message.SerializeToString() == wire
    assert type(message).FromString(wire) == message


def test_golden_messages_cover_every_field_in_the_proto_file() -> None:
    covered = {
        (message.DESCRIPTOR.name, field.name)
        for message, _ in GOLDEN
        for field, _ in message.ListFields()
    }
    defined = {
        (name, field.name)
        for name, message in pb.DESCRIPTOR.message_types_by_name.items()
        for field in message.fields
    }
    assert covered == defined


@pytest.fixture
def world() -> Iterator[World]:
    with contextlib.closing(World()) as world:
        yield world


class RawGrpcioServer:
    """A grpcio server that exchanges raw bytes, without using the generated messages.

    ``replies``: the response for each RPC. Other RPCs are unimplemented.
    ``asked``: the requests received, as ``(RPC name, bytes)``.
    """

    def __init__(self, at: str, replies: Mapping[str, bytes]) -> None:
        self.asked: list[tuple[str, bytes]] = []
        self._server = grpc.server(ThreadPoolExecutor(2))
        calls = {
            name: grpc.unary_unary_rpc_method_handler(self._answer(name, reply))
            for name, reply in replies.items()
        }
        handler = grpc.method_handlers_generic_handler(SERVICE, calls)
        self._server.add_generic_rpc_handlers((handler,))
        assert self._server.add_insecure_port(at)
        self._server.start()

    def close(self) -> None:
        self._server.stop(None).wait()

    def _answer(self, name: str, reply: bytes) -> Callable[[bytes, object], bytes]:
        def answer(request: bytes, _context: object) -> bytes:
            self.asked.append((name, request))
            return reply

        return answer


def test_adapter_works_with_a_grpcio_server_that_has_the_original_api(world: World) -> None:
    address = world.at(2)
    replies = {
        "GetRaftStatus": ORIGINAL_STATUS,
        "RequestJoinAsLearner": b"\x08\x01",
        "RequestPromotion": b"\x12\x0eNot the leader",
    }
    with contextlib.closing(RawGrpcioServer(f"{address}:{world.nodes.port}", replies)) as node:
        raft = world.raft(("2", 2), ("17", 3))
        view = raft.observe([address])
        assert view.membership is MemberListSource.INFERRED
        report = MemberStatus("2", 300, "2", 2**40, 2**64 - 1, None, NodeCapabilities.LIMITED, None)
        assert view.reports == {address: report}

        node.asked.clear()
        raft.admit(world.at(3), [address])
        at = f"{world.at(3)}:{world.nodes.port}"
        assert node.asked == [("RequestJoinAsLearner", b"\x0a\x0217" + encode_string_field(2, at))]
        with pytest.raises(Transient, match="Not the leader"):
            raft.promote("17", [address])
        assert node.asked[1] == ("RequestPromotion", b"\x0a\x0217")
        with pytest.raises(ChangeRefused, match="RequestRemoval"):
            raft.remove("17", [address])
        with pytest.raises(ChangeRefused, match="RequestLeadershipTransfer"):
            raft.transfer("17", [address])


@pytest.mark.seam("snaketron")
def test_adapter_works_with_a_grpcio_server_that_has_the_extended_api(world: World) -> None:
    address = world.at(2)
    replies = {
        "GetRaftStatus": STATUS,
        "RequestRemoval": b"\x08\x01",
        "RequestLeadershipTransfer": b"\x12\x15Only a voter can lead",
    }
    with contextlib.closing(RawGrpcioServer(f"{address}:{world.nodes.port}", replies)) as node:
        raft = world.raft()
        view = raft.observe([address])
        assert view.membership is MemberListSource.CONFIRMED
        assert view.members == (
            RaftMember("2", "10.0.0.2", RaftRole.VOTER),
            RaftMember("17", "10.0.0.3", RaftRole.LEARNER),
        )
        voters = frozenset("2")
        report = MemberStatus("2", 300, "2", 2**40, 2**64 - 1, voters, NodeCapabilities.FULL, 128)
        assert view.reports == {address: report}
        raft.remove("17", [address])
        with pytest.raises(ChangeRefused, match="Promote the node first"):
            raft.transfer("17", [address])
        assert [call for call in node.asked if call[0] != "GetRaftStatus"] == [
            ("RequestRemoval", b"\x0a\x0217"),
            ("RequestLeadershipTransfer", b"\x0a\x0217"),
        ]


ORIGINAL_PROTO = """
syntax = "proto3";
package game_relay;
message Empty {}
message RaftStatusResponse {
  bool is_leader = 1;
  string leader_id = 2;
  string leader_addr = 3;
  uint64 current_term = 4;
  uint64 last_log_index = 5;
  uint64 last_applied = 6;
}
message JoinAsLearnerRequest { string node_id = 1; string grpc_addr = 2; }
message JoinAsLearnerResponse { bool accepted = 1; string reason = 2; }
message PromotionRequest { string node_id = 1; }
message PromotionResponse { bool promoted = 1; string reason = 2; }
"""


@pytest.fixture
def first_contract(tmp_path: Path) -> Callable[[str], type[Message]]:
    """A function that returns the original API's message classes by name, from a separate
    descriptor pool."""
    (tmp_path / "first.proto").write_text(ORIGINAL_PROTO)
    out = tmp_path / "first.bin"
    options = ["protoc", f"-I{tmp_path}", f"--descriptor_set_out={out}", "first.proto"]
    assert protoc.main(options) == 0
    pool = descriptor_pool.DescriptorPool()
    for file in descriptor_pb2.FileDescriptorSet.FromString(out.read_bytes()).file:
        pool.Add(file)

    def get_message_class(name: str) -> type[Message]:
        full_name = f"game_relay.{name}"
        descriptor = pool.FindMessageTypeByName(full_name)
        return message_factory.GetMessageClass(descriptor)

    return get_message_class


def test_grpcio_client_of_the_original_api_works_with_an_extended_api_node(
    world: World, first_contract: Callable[[str], type[Message]]
) -> None:
    status = build_extended_status("2", "2", MEMBERS, connections=9)
    script = world.serve(
        2,
        ScriptedNode(
            status,
            {
                "RequestJoinAsLearner": pb.JoinAsLearnerResponse(accepted=True),
                "RequestPromotion": pb.PromotionResponse(reason="Not yet: not in sync"),
            },
        ),
    )
    with grpc.insecure_channel(f"{world.at(2)}:{world.nodes.port}") as channel:

        def call(name: str, request: str, reply: str, **fields: object) -> Any:
            ask = channel.unary_unary(
                f"/{SERVICE}/{name}",
                request_serializer=lambda message: message.SerializeToString(),
                response_deserializer=first_contract(reply).FromString,
            )
            return ask(first_contract(request)(**fields))

        told = call("GetRaftStatus", "Empty", "RaftStatusResponse")
        # The address, term and indexes are the defaults of `build_extended_status`.
        assert (told.is_leader, told.leader_id, told.leader_addr) == (True, "2", "somewhere:50051")
        assert (told.current_term, told.last_log_index, told.last_applied) == (3, 20, 20)
        joined = call(
            "RequestJoinAsLearner",
            "JoinAsLearnerRequest",
            "JoinAsLearnerResponse",
            node_id="17",
            grpc_addr="10.0.0.3:50051",
        )
        assert joined.accepted
        promoted = call("RequestPromotion", "PromotionRequest", "PromotionResponse", node_id="17")
        assert (promoted.promoted, promoted.reason) == (False, "Not yet: not in sync")
    assert [request.node_id for _, request in script.asked] == ["17", "17"]


@pytest.mark.parametrize(
    ("variable", "proto"),
    [("RELAY", RELAY / "game_relay.proto"), ("ETCD", RELAY.parent / "etcd" / "wire.proto")],
)
def test_generated_protobuf_modules_match_the_output_of_make_proto(
    variable: str, proto: Path, tmp_path: Path
) -> None:
    shutil.copy(proto, tmp_path)
    asked = ["make", "-n", "-s", "proto", f"{variable}={tmp_path}"]
    told = subprocess.check_output(asked, cwd=ROOT, text=True)
    (command,) = (shlex.split(line) for line in told.splitlines() if line.endswith(proto.name))
    subprocess.run([sys.executable, *command[1:]], cwd=ROOT, check=True)
    for name in (f"{proto.stem}_pb2.py", f"{proto.stem}_pb2.pyi"):
        assert (tmp_path / name).read_text() == proto.with_name(name).read_text(), "run make proto"


def test_adapter_connects_to_the_configured_raft_port(world: World) -> None:
    """No server is running, so the port appears in the connection error."""
    chosen = replace(SETTINGS, dialect="snaketron")
    assert (
        f"port {chosen.raft_port} " in build_raft_client(chosen).observe([world.at(1)]).unknown[0]
    )
