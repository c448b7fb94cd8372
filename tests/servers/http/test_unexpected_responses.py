"""Tests the HTTP adapter with nodes outside the cluster, invalid responses, rejected tokens and
unusual roles.

A view's ``unsupported`` lists problems that an operator must fix, and ``unknown`` explains why the
member list isn't confirmed.
"""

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
from tests.servers.http.cluster import PORT, REQUEST_TIMEOUT, Answer, start_json_server

pytestmark = pytest.mark.extended

Start = Callable[[int, Any], str]


@pytest.fixture
def start() -> Iterator[Start]:
    """A function ``start(number, response)`` that starts a fake node and returns its address.

    The node sends the same response to every request: a dictionary with status 200, or a ``(status,
    body)`` pair. ``None`` closes the connection.
    """
    block = take_block()
    with contextlib.ExitStack() as servers:
        servers.enter_context(contextlib.closing(block.lock))

        def start_node(number: int, response: Any) -> str:
            def respond(method: str, path: str, body: Any) -> Answer:
                return (200, response) if isinstance(response, dict) else response

            address = block.task(number)
            server = start_json_server(address, respond)
            servers.callback(server.server_close)
            servers.callback(server.shutdown)
            return address

        yield start_node


def build_status(number: int, members: str, **overrides: Any) -> dict[str, Any]:
    """Return the status of node ``number`` in term 5. Each digit of ``members`` is a voter's ID,
    and the first is the leader."""
    return {
        "id": str(number),
        "cluster": "ours",
        "term": 5,
        "leader": members[0],
        "lastIndex": 100,
        "appliedIndex": 100,
        "members": [
            {"id": member_id, "address": f"10.0.0.{member_id}", "role": "voter"}
            for member_id in members
        ],
        "membersCommitted": True,
        **overrides,
    }


def get_member_ids(view: RaftView) -> set[str]:
    return {member.raft_id for member in view.members}


def observe_with_extra_nodes(start: Start, *extra_responses: Any) -> tuple[RaftView, list[str]]:
    """Start healthy nodes 1 to 3, and another node for each extra response. Return the view and all
    the addresses."""
    addresses = [start(node, build_status(node, "123")) for node in (1, 2, 3)]
    addresses += [start(number, response) for number, response in enumerate(extra_responses, 4)]
    return HttpRaft(PORT, timeout=REQUEST_TIMEOUT).observe(addresses), addresses


def test_adapter_refuses_to_remove_the_leader_even_if_the_server_would_accept(start: Start) -> None:
    """The fake nodes return 200 for every request."""
    _, addresses = observe_with_extra_nodes(start)
    with pytest.raises(ChangeRefused, match="is now the leader"):
        HttpRaft(PORT, timeout=REQUEST_TIMEOUT).remove("1", addresses)


def test_node_that_formed_its_own_cluster_is_excluded_despite_a_higher_term(start: Start) -> None:
    view, addresses = observe_with_extra_nodes(
        start, build_status(4, "4", cluster="another", term=9)
    )
    assert (view.membership, get_member_ids(view)) == (MemberListSource.CONFIRMED, set("123"))
    assert list(view.other_cluster) == [addresses[3]]


def test_removed_node_in_a_higher_term_does_not_affect_the_member_list(start: Start) -> None:
    view, _ = observe_with_extra_nodes(start, build_status(4, "1234", term=90, leader=None))
    assert (view.membership, get_member_ids(view)) == (MemberListSource.CONFIRMED, set("123"))


def test_node_that_has_not_joined_a_cluster_is_left_out_of_the_reports(start: Start) -> None:
    waits = {**build_status(4, "1"), "members": [], "leader": None, "term": 0}
    del waits["cluster"]
    view, addresses = observe_with_extra_nodes(start, waits)
    assert view.membership == MemberListSource.CONFIRMED
    assert addresses[3] not in view.reports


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
def test_invalid_response_is_ignored_and_the_member_list_is_still_confirmed(
    start: Start, said: Any
) -> None:
    view, addresses = observe_with_extra_nodes(start, said)
    assert view.membership == MemberListSource.CONFIRMED
    assert addresses[3] not in view.reports


def test_401_without_a_body_is_reported_as_a_token_problem(start: Start) -> None:
    addresses = [start(one, (401, None)) for one in (1, 2, 3)]
    view = HttpRaft(PORT, timeout=REQUEST_TIMEOUT).observe(addresses)
    assert view.membership is MemberListSource.UNKNOWN
    assert "Check the token in raft.secret" in view.unsupported[0]
    with pytest.raises(ChangeRefused, match="Check the token"):
        HttpRaft(PORT, timeout=REQUEST_TIMEOUT).remove("1", addresses)


def test_token_with_a_newline_is_rejected_without_being_revealed(start: Start) -> None:
    """A text editor can add a trailing newline to a secret."""
    known = NodeCredentials(token="s3cret\n")  # not a real token
    view = HttpRaft(PORT, Access(lambda: known), REQUEST_TIMEOUT).observe(
        [start(1, build_status(1, "1"))]
    )
    assert "the token contains characters that are not allowed in an HTTP header" in view.unknown[0]
    assert "s3cret" not in f"{view}"


@pytest.mark.parametrize("as_object", [False, True])
def test_token_echoed_in_an_error_response_is_redacted(start: Start, as_object: bool) -> None:
    """Like a JWT, the token is longer than the excerpt that error messages quote."""
    known = NodeCredentials(token="s3cret" * 40)  # not a real token
    said = f"unknown token {known.token}"
    addresses = [start(1, (401, {"error": said} if as_object else said))]
    raft = HttpRaft(PORT, Access(lambda: known), REQUEST_TIMEOUT)
    with pytest.raises(ChangeRefused, match="unknown token") as refused:
        raft.remove("1", addresses)
    assert "s3cret" not in f"{raft.observe(addresses)} {refused.value}"


def test_409_without_a_body_is_a_permanent_rejection(start: Start) -> None:
    with pytest.raises(ChangeRefused, match="a permanent rejection"):
        HttpRaft(PORT, timeout=REQUEST_TIMEOUT).promote("9", [start(1, (409, None))])


@pytest.mark.parametrize(
    ("groups", "role", "decision", "said"),
    [
        (1, "voter", Decision.PROCEED, "3 of 3 voters are healthy"),
        (2, "voter", Decision.ABORT, "Found multiple Raft groups on {last}. "),
        (1, "witness", Decision.ABORT, "{last} is a witness (a voter that stores no data)"),
    ],
)
def test_multiple_raft_groups_or_a_witness_fail_the_health_check(
    start: Start, groups: int, role: str, decision: Decision, said: str
) -> None:
    members: list[dict[str, str]] = []
    for number, more in enumerate(({}, {}, {"groups": groups}), 1):
        address = start(number, build_status(number, "123", **more) | {"members": members})
        members.append({"id": str(number), "address": address, "role": role if more else "voter"})
    addresses = [one["address"] for one in members]
    view = HttpRaft(PORT, timeout=REQUEST_TIMEOUT).observe(addresses)
    tasks = [Task(at, at, Colour.BLUE, ready=True) for at in addresses]
    verdict = assess_health(
        build_cluster_observation(at=0, tasks=tasks, desired=3, view=view), Policy()
    )
    assert verdict.decision is decision
    assert said.format(last=addresses[-1]) in verdict.sentence


def test_removed_witness_does_not_make_the_cluster_unsupported(start: Start) -> None:
    removed = build_status(4, "1234")
    removed["members"][-1]["role"] = "witness"
    assert observe_with_extra_nodes(start, removed)[0].unsupported == ()


@pytest.mark.parametrize("role", ["learner", "replica"])
def test_replica_role_is_parsed_as_a_learner_with_the_replica_flag(start: Start, role: str) -> None:
    told = build_status(1, "12")
    told["members"][-1]["role"] = role
    last = HttpRaft(PORT, timeout=REQUEST_TIMEOUT).observe([start(1, told)]).members[-1]
    assert last.role == "learner"
    assert last.replica == (role == "replica")
