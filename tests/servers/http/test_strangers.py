"""Nodes that founded a cluster of their own, were removed, wait, or answer something else."""

from __future__ import annotations

import contextlib
from collections.abc import Callable, Iterator
from typing import Any

import pytest

from awsstage.core.block import take_block
from quorumshift.adapters.access import Access, NodeCredentials
from quorumshift.domain.cluster.health import Decision, assess_health
from quorumshift.domain.cluster.matching import build_cluster_observation
from quorumshift.domain.cluster.observation import Colour, MemberListSource, RaftView, Task
from quorumshift.domain.cluster.policy import Policy
from quorumshift.domain.errors import ChangeRefused
from quorumshift.servers.http.control import HttpRaft
from tests.servers.http.cluster import PATIENCE, PORT, Answer, serve

pytestmark = pytest.mark.extended

Start = Callable[[int, Any], str]


@pytest.fixture
def start() -> Iterator[Start]:
    """Have the node with this number answer so; returns its address. An answer that is a dictionary
    is a status."""
    block = take_block()
    with contextlib.ExitStack() as servers:
        servers.enter_context(contextlib.closing(block.lock))

        def started(number: int, said: Any) -> str:
            def respond(method: str, path: str, body: Any) -> Answer:
                return (200, said) if isinstance(said, dict) else said

            address = block.task(number)
            server = serve(address, respond)
            servers.callback(server.server_close)
            servers.callback(server.shutdown)
            return address

        yield started


def status(number: int, members: str, **more: Any) -> dict[str, Any]:
    """Of a node in term 5 that follows the first member."""
    return {
        "id": str(number),
        "cluster": "ours",
        "term": 5,
        "leader": members[0],
        "lastIndex": 100,
        "appliedIndex": 100,
        "members": [{"id": one, "address": f"10.0.0.{one}", "role": "voter"} for one in members],
        "membersCommitted": True,
        **more,
    }


def voters(view: RaftView) -> set[str]:
    return {one.raft_id for one in view.members}


def confirmed(start: Start, *others: Any) -> tuple[RaftView, list[str]]:
    """What is seen of a cluster of three, beside others."""
    where = [start(one, status(one, "123")) for one in (1, 2, 3)]
    where += [start(number, said) for number, said in enumerate(others, 4)]
    return HttpRaft(PORT, timeout=PATIENCE).observe(where), where


def test_a_leader_that_would_remove_itself_is_not_asked(start: Start) -> None:
    """These nodes say 200 to everything."""
    _, where = confirmed(start)
    with pytest.raises(ChangeRefused, match="is now the leader"):
        HttpRaft(PORT, timeout=PATIENCE).remove("1", where)


def test_a_founder_is_set_aside(start: Start) -> None:
    """Its term is higher, and it is the quorum of its own cluster."""
    view, where = confirmed(start, status(4, "4", cluster="another", term=9))
    assert (view.membership, voters(view)) == (MemberListSource.CONFIRMED, set("123"))
    assert list(view.other_cluster) == [where[3]]


def test_a_removed_node_that_campaigns_is_in_nobodys_way(start: Start) -> None:
    view, _ = confirmed(start, status(4, "1234", term=90, leader=None))
    assert (view.membership, voters(view)) == (MemberListSource.CONFIRMED, set("123"))


def test_a_node_that_waits_has_no_cluster_yet(start: Start) -> None:
    waits = {**status(4, "1"), "members": [], "leader": None, "term": 0}
    del waits["cluster"]
    view, where = confirmed(start, waits)
    assert view.membership == MemberListSource.CONFIRMED
    assert where[3] not in view.reports


@pytest.mark.parametrize(
    "said",
    [
        {"members": [{"id": "4", "address": "10.0.0.4", "role": []}]},
        {"members": [7]},
        {"members": {"1": 2}},
        {},
        (200, ["a list"]),
        (500, None),
        None,
    ],
)
def test_nonsense_of_one_node_costs_its_answer_alone(start: Start, said: Any) -> None:
    view, where = confirmed(start, said)
    assert view.membership == MemberListSource.CONFIRMED
    assert where[3] not in view.reports


def test_who_does_not_know_us_says_so_without_json(start: Start) -> None:
    where = [start(one, (401, None)) for one in (1, 2, 3)]
    view = HttpRaft(PORT, timeout=PATIENCE).observe(where)
    assert view.membership is MemberListSource.UNKNOWN
    assert "Check the token in raft.secret" in view.unsupported[0]
    with pytest.raises(ChangeRefused, match="Check the token"):
        HttpRaft(PORT, timeout=PATIENCE).remove("1", where)


def test_a_token_that_no_header_may_have_is_not_quoted(start: Start) -> None:
    """A secret that was written with an editor."""
    known = NodeCredentials(token="s3cret\n")  # a test's
    view = HttpRaft(PORT, Access(lambda: known), PATIENCE).observe([start(1, status(1, "1"))])
    assert "the token contains characters that are not allowed in an HTTP header" in view.unknown[0]
    assert "s3cret" not in f"{view}"


@pytest.mark.parametrize("as_object", [False, True])
def test_a_token_that_a_node_repeats_is_not_quoted(start: Start, as_object: bool) -> None:
    """It is longer than what is quoted, as a JWT is."""
    known = NodeCredentials(token="s3cret" * 40)  # a test's
    said = f"unknown token {known.token}"
    where = [start(1, (401, {"error": said} if as_object else said))]
    raft = HttpRaft(PORT, Access(lambda: known), PATIENCE)
    with pytest.raises(ChangeRefused, match="unknown token") as refused:
        raft.remove("1", where)
    assert "s3cret" not in f"{raft.observe(where)} {refused.value}"


def test_no_is_no_whatever_the_body(start: Start) -> None:
    with pytest.raises(ChangeRefused, match="a permanent rejection"):
        HttpRaft(PORT, timeout=PATIENCE).promote("9", [start(1, (409, None))])


@pytest.mark.parametrize(
    ("groups", "role", "decision", "said"),
    [
        (1, "voter", Decision.PROCEED, "3 of 3 voters are healthy"),
        (2, "voter", Decision.ABORT, "Found multiple Raft groups on {last}. "),
        (1, "witness", Decision.ABORT, "{last} is a witness (a voter that stores no data)"),
    ],
)
def test_several_groups_and_a_witness_are_refused(
    start: Start, groups: int, role: str, decision: Decision, said: str
) -> None:
    members: list[dict[str, str]] = []
    for number, more in enumerate(({}, {}, {"groups": groups}), 1):
        address = start(number, status(number, "123", **more) | {"members": members})
        members.append({"id": str(number), "address": address, "role": role if more else "voter"})
    where = [one["address"] for one in members]
    view = HttpRaft(PORT, timeout=PATIENCE).observe(where)
    tasks = [Task(at, at, Colour.BLUE, ready=True) for at in where]
    verdict = assess_health(
        build_cluster_observation(at=0, tasks=tasks, desired=3, view=view), Policy()
    )
    assert verdict.decision is decision
    assert said.format(last=where[-1]) in verdict.sentence


def test_a_witness_that_was_removed_is_in_nobodys_way(start: Start) -> None:
    removed = status(4, "1234")
    removed["members"][-1]["role"] = "witness"
    assert confirmed(start, removed)[0].unsupported == ()


@pytest.mark.parametrize("role", ["learner", "replica"])
def test_a_replica_is_a_learner_with_a_label(start: Start, role: str) -> None:
    told = status(1, "12")
    told["members"][-1]["role"] = role
    last = HttpRaft(PORT, timeout=PATIENCE).observe([start(1, told)]).members[-1]
    assert last.role == "learner"
    assert last.replica == (role == "replica")
