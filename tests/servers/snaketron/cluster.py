"""Serves the in-memory cluster through real gRPC servers that implement SnakeTron's extended
API."""

import contextlib
from typing import Any

from google.protobuf.message import Message
from grpclib.const import Status
from grpclib.exceptions import GRPCError

from awsstage.core.block import take_block
from quorumshift.domain.cluster.observation import (
    MemberListSource,
    MemberStatus,
    RaftRole,
    RaftView,
)
from quorumshift.domain.errors import ChangeRefused, Transient
from quorumshift.servers.snaketron import game_relay_pb2 as pb
from quorumshift.servers.snaketron.control import (
    NO_SUCH_MEMBER,
    NOT_THE_LEADER,
    NOT_YET,
    ONLY_A_VOTER,
    TOO_MANY_LEARNERS,
    SnaketronRaft,
)
from quorumshift.servers.snaketron.view import RegisteredServers, Server
from tests.servers.memory_raft import MemoryBench
from tests.servers.snaketron.nodes import RelayNodes

SPARES = 6
_REASON_BY_ERROR_TEXT = {
    "there is a learner already": TOO_MANY_LEARNERS,
    "no such member": NO_SUCH_MEMBER,
    "it is no voter": ONLY_A_VOTER,
}
_REPLIES: dict[str, tuple[type[Message], str]] = {
    "RequestJoinAsLearner": (pb.JoinAsLearnerResponse, "accepted"),
    "RequestPromotion": (pb.PromotionResponse, "promoted"),
    "RequestRemoval": (pb.RemovalResponse, "removed"),
    "RequestLeadershipTransfer": (pb.LeadershipTransferResponse, "transferred"),
}


class RelayBench:
    """A :class:`~tests.servers.bench.RaftBench` of gRPC servers. Call :meth:`close` to stop them.

    The bench also acts as the ``servers`` table, which lists the spare nodes whether or not they
    respond. The servers' thread runs only while an adapter call waits for it, so the cluster needs
    no lock.
    """

    def __init__(self) -> None:
        self._block = take_block()
        self._memory = MemoryBench(self._block.task)
        self._nodes = RelayNodes(self._block.aws)
        self._aliases = 0
        self.voters = self._memory.voters
        for address in self.voters:
            self._serve(address)
        self.control = SnaketronRaft(self._nodes.port, registry=self)

    def servers(self) -> RegisteredServers:
        """Return a row for each spare node. The in-memory cluster assigns IDs in the same order."""
        first_id = len(self.voters) + 1
        rows = (Server(str(first_id + n), self.spare(n), "active") for n in range(SPARES))
        return RegisteredServers(tuple(rows))

    def spare(self, number: int) -> str:
        return self._memory.spare(number)

    def boot(self, address: str) -> None:
        self._memory.boot(address)
        self._serve(address)

    def crash(self, address: str) -> None:
        self._memory.crash(address)
        self._nodes.stop(address)

    def losing_replies(self, address: str) -> str:
        """Start a server that applies changes but resets the stream without responding, and return
        its address."""
        self._aliases += 1
        alias = f"{self._block.prefix}.{250 + self._aliases}"

        async def answer(call: str, request: Any) -> Message | None:
            reply = self._answer(address, call, request)
            return reply if call == "GetRaftStatus" else None

        self._nodes.serve(alias, answer)
        return alias

    def write(self, key: str, value: str, via: str) -> bool:
        return self._memory.write(key, value, via)

    def read(self, key: str, via: str) -> str | None:
        return self._memory.read(key, via)

    def pause(self) -> None:
        self._memory.pause()

    def close(self) -> None:
        """Stop the servers and release the addresses."""
        with contextlib.closing(self._block.lock):
            self._nodes.close()

    def _serve(self, address: str) -> None:
        async def answer(call: str, request: Any) -> Message:
            return self._answer(address, call, request)

        self._nodes.serve(address, answer)

    def _answer(self, address: str, call: str, request: Any) -> Message:
        node = self._memory.cluster.at(address)
        if node is None or not node.up:
            raise GRPCError(Status.UNAVAILABLE, "Raft is not up")
        view = self._memory.control.observe([address])
        report = view.reports[address]
        if call == "GetRaftStatus":
            return _build_status(address, report, view)
        reply, success_field = _REPLIES[call]
        if report.leader != report.raft_id:
            return reply(**{success_field: False, "reason": NOT_THE_LEADER})
        try:
            self._change(address, call, request)
        except Transient as error:
            return reply(**{success_field: False, "reason": f"{NOT_YET}{error}"})
        except ChangeRefused as error:
            reason = next(
                reason for text, reason in _REASON_BY_ERROR_TEXT.items() if text in str(error)
            )
            return reply(**{success_field: False, "reason": reason})
        return reply(**{success_field: True})

    def _change(self, leader: str, call: str, request: Any) -> None:
        memory, cluster, via = self._memory.control, self._memory.cluster, [leader]
        if call == "RequestJoinAsLearner":
            address, _, port = request.grpc_addr.rpartition(":")
            assert int(port) == self._nodes.port
            memory.admit(address, via)
            node = cluster.at(address)
            assert node is not None
            assert node.raft_id == request.node_id
        elif call == "RequestPromotion":
            memory.promote(request.node_id, via)
        elif call == "RequestRemoval":
            memory.remove(request.node_id, via)
        else:
            memory.transfer(request.node_id, via)


def _build_status(address: str, report: MemberStatus, view: RaftView) -> pb.RaftStatusResponse:
    leads = report.leader == report.raft_id
    return pb.RaftStatusResponse(
        is_leader=leads,
        leader_id=report.leader or "",
        leader_addr=f"{address}:50051" if leads else "",
        current_term=report.term,
        last_log_index=report.last_index,
        last_applied=report.applied_index,
        node_id=report.raft_id,
        members=[
            pb.RaftMember(
                node_id=member.raft_id,
                grpc_addr=f"{member.address}:50051",
                is_learner=member.role is RaftRole.LEARNER,
            )
            for member in view.members
            if report.voters is not None
        ],
        members_confirmed=leads and view.membership is MemberListSource.CONFIRMED,
    )
