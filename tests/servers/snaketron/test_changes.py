"""Tests which node the SnakeTron adapter sends each membership change to, and how it interprets the
response.

``build_extended_status("2", "1", members)`` describes node 2 following leader 1. A node served with
``first=True`` has only the original API, which lacks removal and leadership transfer. ``("4", 4)``
is a ``servers`` table row with ID "4" at ``world.at(4)``. See ``world.py``.

A node's ``asked`` lists the changes that it received, as ``(RPC name, request)``. ``NOT_UP`` is the
error "raft is not initialized". ``answering(address)`` exempts a node from ``SHORT_TIMEOUT`` (0.5
s).
"""

import asyncio
import contextlib
from collections.abc import Callable, Iterator
from typing import Any

import pytest
from google.protobuf.message import Message
from grpclib.const import Status
from grpclib.exceptions import GRPCError

from quorumshift.domain.errors import ChangeRefused, QuorumshiftError, Transient
from quorumshift.servers.snaketron import game_relay_pb2 as pb
from quorumshift.servers.snaketron.control import NOT_THE_LEADER
from tests.servers.snaketron.nodes import ORIGINAL_RPCS, ScriptedNode, blackhole
from tests.servers.snaketron.world import (
    NOT_UP,
    SHORT_TIMEOUT,
    TIMEOUT,
    World,
    build_extended_status,
    build_original_status,
)

pytestmark = pytest.mark.extended

JOIN, PROMOTE = "RequestJoinAsLearner", "RequestPromotion"
REMOVE, TRANSFER = "RequestRemoval", "RequestLeadershipTransfer"
REPLIES: dict[str, tuple[type[Message], str]] = {
    JOIN: (pb.JoinAsLearnerResponse, "accepted"),
    PROMOTE: (pb.PromotionResponse, "promoted"),
    REMOVE: (pb.RemovalResponse, "removed"),
    TRANSFER: (pb.LeadershipTransferResponse, "transferred"),
}


@pytest.fixture
def world() -> Iterator[World]:
    with contextlib.closing(World()) as world:
        yield world


def accept_all_changes() -> dict[str, Message]:
    return {
        call: reply(**{success_field: True}) for call, (reply, success_field) in REPLIES.items()
    }


def reject_all_changes(reason: str) -> dict[str, Message]:
    return {
        call: reply(**{success_field: False, "reason": reason})
        for call, (reply, success_field) in REPLIES.items()
    }


def start_cluster(world: World, replies: dict[str, Message]) -> ScriptedNode:
    """Start leader 1 with these replies, and return it. Followers 2 and 3 reply "Not the
    leader"."""
    for number in (2, 3):
        status = build_extended_status(str(number), "1", world.members(1, 2, 3))
        world.serve(number, ScriptedNode(status, reject_all_changes(NOT_THE_LEADER)))
    return world.serve(
        1, ScriptedNode(build_extended_status("1", "1", world.members(1, 2, 3)), replies)
    )


def request_change(
    world: World, call: str, via: list[str], *rows: tuple[str, int], timeout: float = TIMEOUT
) -> None:
    """Add or promote node 4, or remove or transfer leadership to node 3, depending on ``call``.
    ``via`` lists the addresses to try, and ``rows`` fills the ``servers`` table."""
    raft = world.raft(*rows, timeout=timeout)
    if call == JOIN:
        raft.admit(world.at(4), via)
    elif call == PROMOTE:
        raft.promote("4", via)
    else:
        {REMOVE: raft.remove, TRANSFER: raft.transfer}[call]("3", via)


def test_admit_promote_and_remove_send_the_matching_rpc_to_the_leader(world: World) -> None:
    leader = start_cluster(world, accept_all_changes())
    via = [world.at(n) for n in (1, 2, 3)]
    raft = world.raft(("4", 4))
    raft.admit(world.at(4), via)
    raft.promote("4", via)
    raft.remove("3", via)

    assert leader.asked == [
        (
            JOIN,
            pb.JoinAsLearnerRequest(node_id="4", grpc_addr=f"{world.at(4)}:{world.nodes.port}"),
        ),
        (PROMOTE, pb.PromotionRequest(node_id="4")),
        (REMOVE, pb.RemovalRequest(node_id="3")),
    ]


def test_admit_prefers_the_id_that_the_node_reports_to_the_servers_table(world: World) -> None:
    leader = start_cluster(world, accept_all_changes())
    world.serve(4, ScriptedNode(build_extended_status("44", "", [])))
    world.raft().admit(world.at(4), [world.at(1)])
    assert leader.asked[0][1].node_id == "44"
    world.raft(("4", 4)).admit(world.at(4), [world.at(1)])
    assert leader.asked[1][1].node_id == "44"  # the table lists ID 4


@pytest.mark.parametrize("rows", [(), (("4", 4), ("5", 4))], ids=["none", "two"])
def test_node_with_an_unknown_or_ambiguous_id_is_not_admitted(
    world: World, rows: tuple[tuple[str, int], ...]
) -> None:
    leader = start_cluster(world, accept_all_changes())
    world.serve(4, ScriptedNode(NOT_UP))
    with pytest.raises(Transient) as raised:
        request_change(world, JOIN, [world.at(1)], *rows)
    text = str(raised.value)
    assert text.startswith(f"Cannot add {world.at(4)} as a learner: the node's Raft ID is unknown")
    assert "raft is not initialized" in text
    assert ("IDs in the servers table: 4, 5" if rows else "no servers table") in text
    assert leader.asked == []


def test_change_reaches_the_leader_after_followers_reject_it(world: World) -> None:
    """Addresses are tried in order. If the leader's address isn't among them, it's looked up by the
    leader's ID."""
    leader = start_cluster(world, accept_all_changes())
    request_change(world, PROMOTE, [world.at(n) for n in (2, 9, 1)])  # nothing runs at 9
    request_change(world, PROMOTE, [world.at(3), world.at(2)])
    assert [call for call, _ in leader.asked] == [PROMOTE, PROMOTE]


@pytest.mark.parametrize("call", [JOIN, PROMOTE, REMOVE])
def test_change_without_a_leader_raises_transient_with_each_nodes_response(
    world: World, call: str
) -> None:
    for number in (1, 2):
        status = build_extended_status(str(number), "", world.members(1, 2, 3))
        world.serve(number, ScriptedNode(status, reject_all_changes(NOT_THE_LEADER)))
    with pytest.raises(Transient) as raised:
        request_change(world, call, [world.at(1), world.at(2), world.at(9)], ("4", 4))
    text = str(raised.value)
    assert text.startswith("Cannot ")
    for number in (1, 2):
        assert f"{world.at(number)} returned 'Not the leader'" in text
    assert f"{world.at(9)}: cannot connect" in text
    assert text.endswith("Check the cluster's status and retry")


EXPECTED_ERRORS: dict[str, dict[str, tuple[type[QuorumshiftError] | None, str]]] = {
    "Not yet: it is not in sync": {
        JOIN: (Transient, "and retry"),
        PROMOTE: (Transient, "and retry"),
        TRANSFER: (Transient, "and retry"),
    },
    "not yet:a voter is not connected": {REMOVE: (Transient, "and retry")},
    "Too many learners": {JOIN: (ChangeRefused, "existing learner first")},
    "No such member": {
        PROMOTE: (ChangeRefused, "before trying again"),
        REMOVE: (None, ""),
        TRANSFER: (ChangeRefused, "before trying again"),
    },
    "only a voter can lead": {TRANSFER: (ChangeRefused, "Promote the node first")},
    "the moon is full": {
        JOIN: (Transient, "check that node's log"),
        PROMOTE: (Transient, "check that node's log"),
        REMOVE: (ChangeRefused, "Check that node's log"),
        TRANSFER: (ChangeRefused, "Check that node's log"),
    },
    "": {PROMOTE: (Transient, "log"), REMOVE: (ChangeRefused, "log")},
}
"""The expected error and advice, by the leader's rejection reason and the RPC. ``None`` means
success."""


@pytest.mark.parametrize(
    ("reason", "call", "error", "advice"),
    [
        (reason, call, *means)
        for reason, calls in EXPECTED_ERRORS.items()
        for call, means in calls.items()
    ],
)
def test_rejection_reasons_are_classified_as_transient_or_permanent_with_advice(
    world: World,
    reason: str,
    call: str,
    error: type[QuorumshiftError] | None,
    advice: str,
) -> None:
    start_cluster(world, reject_all_changes(reason))
    via = [world.at(n) for n in (1, 2, 3)]
    if error is None:
        request_change(world, call, via)
        return
    with pytest.raises(error, match=advice) as raised:
        request_change(world, call, via, ("4", 4))
    assert f": {world.at(1)} returned " in str(raised.value)
    assert (repr(reason) if reason else "with no reason") in str(raised.value)


def test_leaders_transient_rejection_is_not_retried_on_another_node(world: World) -> None:
    start_cluster(world, reject_all_changes("Not yet: a voter is not connected"))
    other = world.serve(5, ScriptedNode(build_extended_status("5", "1", []), accept_all_changes()))
    with pytest.raises(Transient):
        request_change(world, REMOVE, [world.at(1), world.at(5)])
    assert other.asked == []


@pytest.mark.parametrize("reply", ["already a voter", None, "boom"], ids=["said", "lost", "error"])
def test_member_list_decides_whether_a_change_succeeded_after_an_unclear_response(
    world: World, reply: str | None
) -> None:
    """The response is an unrecognized reason, is lost, or is a gRPC error."""
    answers: dict[str, Any] = dict.fromkeys(REPLIES, None)
    if reply == "boom":
        answers = dict.fromkeys(REPLIES, GRPCError(Status.INTERNAL, reply))
    elif reply is not None:
        answers = dict(reject_all_changes(reply))
    leader = start_cluster(world, answers)
    leader.status = build_extended_status("1", "1", world.members(1, 2, 3, learners=(4,)))
    via = [world.at(1)]
    request_change(world, JOIN, via, ("4", 4))
    world.raft().promote("3", via)  # succeeds: already a voter
    world.raft().remove("5", via)  # succeeds: not a member
    assert [call for call, _ in leader.asked] == [JOIN, PROMOTE, REMOVE]
    with pytest.raises(QuorumshiftError, match=world.at(1)):
        world.raft().promote("4", via)
    with pytest.raises(QuorumshiftError, match=world.at(1)):
        world.raft().remove("3", via)


def test_only_a_confirmed_list_shows_that_a_change_was_made(world: World) -> None:
    leader = start_cluster(world, dict.fromkeys(REPLIES, None))
    leader.status = build_extended_status("1", "1", world.members(1, 2, 3, 4), confirmed=False)
    with pytest.raises(Transient):
        request_change(world, PROMOTE, [world.at(1)])


def test_change_skips_an_unreachable_address_and_fails_if_no_address_is_left(
    world: World, answering: Callable[..., None]
) -> None:
    leader = start_cluster(world, accept_all_changes())
    answering(world.at(1))
    with blackhole(world.at(8), world.nodes.port):
        request_change(world, PROMOTE, [world.at(8), world.at(1)], timeout=SHORT_TIMEOUT)
        assert len(leader.asked) == 1
        with pytest.raises(
            Transient, match=r"cannot connect to port \d+ \(timed out after 0.5 s\)"
        ):
            request_change(world, PROMOTE, [world.at(8)], timeout=SHORT_TIMEOUT)
    with pytest.raises(Transient, match="no node addresses are known"):
        request_change(world, PROMOTE, [])


@pytest.mark.parametrize("call", [REMOVE, TRANSFER])
def test_unimplemented_rpc_is_refused_with_the_nodes_address_and_the_rpc_name(
    world: World, call: str
) -> None:
    world.serve(
        1, ScriptedNode(build_original_status("1", leads=True), reject_all_changes("")), first=True
    )
    status = build_extended_status("2", "1", world.members(1, 2, 3))
    world.serve(2, ScriptedNode(status, reject_all_changes(NOT_THE_LEADER)))
    world.serve(3, ScriptedNode(build_original_status("1"), reject_all_changes("")), first=True)
    with pytest.raises(ChangeRefused) as raised:
        request_change(world, call, [world.at(n) for n in (1, 2, 3)])
    at = world.at(1) if call == REMOVE else world.at(3)
    assert f"{at} does not implement {call}" in str(raised.value)
    assert "docs/servers/snaketron.md" in str(raised.value)


def test_follower_without_the_removal_rpc_does_not_cause_a_permanent_refusal(world: World) -> None:
    world.serve(
        1,
        ScriptedNode(
            build_extended_status("1", "1", world.members(1, 2, 3)),
            reject_all_changes("Not yet: busy"),
        ),
    )
    world.serve(2, ScriptedNode(build_original_status("1")), first=True)
    with pytest.raises(Transient):
        request_change(world, REMOVE, [world.at(2), world.at(1)])
    world.nodes.stop(world.at(1))
    with pytest.raises(Transient, match="cannot connect"):
        request_change(world, REMOVE, [world.at(1), world.at(2)])


class TransferringCluster:
    """Nodes that report node 3 as the leader instead of node 1, from 0.15 s after a transfer
    request.

    ``reply``: the response to the request, or ``None`` to lose the response.
    ``moves``: whether the leader really changes.
    ``asked``: the addresses that received the request.
    """

    def __init__(self, world: World, *, reply: Message | None, moves: bool = True) -> None:
        self.asked: list[str] = []
        self._world = world
        self._reply = reply
        self._moves = moves
        self._leader, self._term = "1", 3
        self._election: asyncio.Task[None] | None = None

    def serve(self, number: int, *, first: bool = False) -> None:
        """Start node ``number``. With ``first``, it has only the original API."""

        async def answer(call: str, request: Any) -> Message | None:
            if call == "GetRaftStatus":
                return self._status(number, first)
            assert (call, request.node_id) == (TRANSFER, "3")
            self.asked.append(self._world.at(number))
            if self._moves:
                self._election = asyncio.create_task(self._elect())
            return self._reply

        address = self._world.at(number)
        if first:
            self._world.nodes.serve(address, answer, calls=ORIGINAL_RPCS)
        else:
            self._world.nodes.serve(address, answer)

    async def _elect(self) -> None:
        await asyncio.sleep(0.15)
        self._leader, self._term = "3", 4

    def _status(self, number: int, first: bool) -> pb.RaftStatusResponse:
        if first:
            return build_original_status(
                self._leader, leads=str(number) == self._leader, term=self._term
            )
        members = self._world.members(1, 2, 3)
        return build_extended_status(str(number), self._leader, members, term=self._term)


@pytest.mark.parametrize("lost", [False, True])
def test_leadership_transfer_is_sent_to_the_leader_once_even_if_the_response_is_lost(
    world: World, lost: bool
) -> None:
    moving = TransferringCluster(world, reply=None if lost else accept_all_changes()[TRANSFER])
    for number in (1, 2, 3):
        moving.serve(number)
    raft = world.raft()
    via = [world.at(n) for n in (2, 1, 3)]
    try:
        raft.transfer("3", via)
    except Transient:
        assert lost  # the adapter checked before the election had finished
    while raft.observe(via).reports[world.at(2)].leader != "3":
        assert lost
    raft.transfer("3", via)
    assert moving.asked == [world.at(1)]


def test_transfer_is_sent_to_the_target_when_the_leader_has_only_the_original_api(
    world: World,
) -> None:
    moving = TransferringCluster(world, reply=accept_all_changes()[TRANSFER])
    for number in (1, 2, 3):
        moving.serve(number, first=number < 3)
    raft = world.raft(("1", 1), ("2", 2))
    raft.transfer("3", [world.at(n) for n in (1, 2, 3)])
    assert moving.asked == [world.at(3)]


def test_acknowledged_transfer_raises_transient_if_the_leader_does_not_change(
    world: World, answering: Callable[..., None]
) -> None:
    moving = TransferringCluster(world, reply=accept_all_changes()[TRANSFER], moves=False)
    for number in (1, 2, 3):
        moving.serve(number)
        answering(world.at(number))
    with pytest.raises(Transient, match=f"{world.at(1)} reported success, but"):
        request_change(world, TRANSFER, [world.at(n) for n in (1, 2, 3)], timeout=SHORT_TIMEOUT)


def test_leadership_does_not_go_to_a_node_that_does_not_answer(world: World) -> None:
    leader = start_cluster(world, accept_all_changes())
    world.nodes.stop(world.at(3))
    with pytest.raises(Transient, match=f"{world.at(3)}: cannot connect"):
        request_change(world, TRANSFER, [world.at(1), world.at(2)])
    assert leader.asked == []


def test_leadership_transfer_raises_transient_when_no_leader_responds(world: World) -> None:
    world.serve(
        2,
        ScriptedNode(build_extended_status("2", "1", world.members(1, 2, 3)), accept_all_changes()),
    )
    with pytest.raises(Transient, match="Cannot transfer leadership to node 3: "):
        request_change(world, TRANSFER, [world.at(2)])


def test_transfer_is_not_sent_to_a_non_member_that_leads_in_a_higher_term(world: World) -> None:
    """Node 5 has formed its own cluster, so the adapter uses the leader that the members report."""
    leader = start_cluster(world, reject_all_changes("Not yet: busy"))
    stranger = world.serve(
        5,
        ScriptedNode(build_original_status("5", leads=True, term=9), accept_all_changes()),
        first=True,
    )
    with pytest.raises(Transient, match=f"{world.at(1)} returned 'Not yet: busy'"):
        request_change(world, TRANSFER, [world.at(n) for n in (5, 1, 2, 3)])
    assert (len(leader.asked), stranger.asked) == (1, [])
