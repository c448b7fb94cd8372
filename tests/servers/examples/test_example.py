"""Tests that each example server meets the requirements in ``docs/servers/your-own-raft.md``.

``bench.control`` is the adapter, and ``bench.spare(n)`` is an address outside the cluster. Spares 0
to 2 are running, but haven't joined.
"""

import contextlib
import http.client
import json

import pytest

from quorumshift.domain.cluster.observation import MemberListSource, RaftRole
from quorumshift.domain.errors import ChangeRefused, Transient
from quorumshift.servers.http.control import LEADER, MEMBERS, STATUS
from tests.servers.bench import (
    get_ids_by_address,
    get_roles_by_address,
    retry_while_transient,
    until,
)
from tests.servers.examples.cluster import ExampleBench
from tests.servers.http.cluster import PORT
from tests.servers.http.contract import validate_response
from tests.servers.member_ids import UNKNOWN_MEMBER_ID, list_followers

pytestmark = pytest.mark.slow


def test_node_that_joins_from_a_snapshot_has_the_data_and_reports_the_same_cluster(
    bench: ExampleBench,
) -> None:
    control, via, new = bench.control, bench.voters, bench.spare(0)
    bench.compact_log()
    bench.add_voter(new)
    bench.make_leader(new)

    assert bench.read("key-0", new) == "1"
    assert bench.compute_checksums(new, (new,))[0]["since"] > 0
    view = control.observe([*via, new])
    assert (view.membership, view.unknown) == (MemberListSource.CONFIRMED, ())


def test_statuses_and_response_bodies_match_the_openapi_contract(bench: ExampleBench) -> None:
    at = bench.leader()
    leader_id = get_ids_by_address(bench.control.observe(bench.voters))[at]
    for address, method, path, body, status in (
        (at, "GET", STATUS, None, 200),
        (bench.spare(0), "GET", STATUS, None, 503),
        (list_followers(bench)[0], "DELETE", f"{MEMBERS}/{UNKNOWN_MEMBER_ID}", None, 421),
        (at, "DELETE", f"{MEMBERS}/{leader_id}", None, 409),
        (at, "POST", MEMBERS, {"address": bench.spare(5)}, 503),  # nothing runs there
        (at, "POST", LEADER, {"id": leader_id}, 204),
    ):
        with contextlib.closing(http.client.HTTPConnection(address, PORT)) as connection:
            # In chunks, without a length, as a proxy may pass it on.
            chunks = iter([json.dumps(body).encode()]) if body else None
            connection.request(method, path, chunks, {"Content-Type": "application/json"})
            answer = connection.getresponse()
            assert answer.status == status, (method, path)
            validate_response(method, path, status, json.loads(answer.read() or "null"))


def test_a_learner_that_is_down_is_not_promoted(bench: ExampleBench) -> None:
    learner = bench.add_learner(bench.spare(0))
    bench.crash(bench.spare(0))
    assert bench.ask(bench.leader(), "POST", f"{MEMBERS}/{learner}/promote").status == 503


def test_leadership_is_not_transferred_to_a_voter_that_hangs(bench: ExampleBench) -> None:
    at, (silent, _) = bench.leader(), list_followers(bench)
    member = bench.status(silent)["id"]
    bench.freeze(silent)
    assert bench.ask(at, "POST", LEADER, id=member).status == 503
    assert bench.write("key", "1", at)


def test_dead_follower_can_be_removed_but_blocks_removing_a_healthy_follower(
    bench: ExampleBench,
) -> None:
    """Left to itself, the Raft library would start removing the healthy follower, and lose the
    quorum permanently."""
    control, via = bench.control, bench.voters
    dead, healthy = list_followers(bench)
    members = get_ids_by_address(control.observe(via))
    bench.crash(dead)
    with pytest.raises(Transient):
        control.remove(members[healthy], via)
    assert bench.write("still", "1", healthy)
    retry_while_transient(bench, lambda: control.remove(members[dead], via))
    assert set(get_ids_by_address(control.observe(via))) == set(via) - {dead}


def test_new_node_at_a_dead_voters_address_does_not_count_toward_the_quorum(
    bench: ExampleBench,
) -> None:
    """The Raft library sends messages to an address without checking the ID of the node there."""
    at, (lost, other) = bench.leader(), list_followers(bench)
    bench.crash(lost)
    bench.boot(lost)
    bench.crash(other)

    def gave_up() -> bool:
        assert not bench.write("key", "1", at), "one voter of three is left"
        return bench.ask(at, "GET", STATUS).body["leader"] is None

    until(bench, "the loss of the leader", gave_up)
    assert bench.ask(lost, "GET", STATUS).status == 503  # it hasn't joined a cluster


def test_new_node_at_a_dead_voters_address_can_join_only_after_that_voter_is_removed(
    bench: ExampleBench,
) -> None:
    control, via, (lost, _) = bench.control, bench.voters, list_followers(bench)
    old = get_ids_by_address(control.observe(via))[lost]
    bench.crash(lost)
    bench.boot(lost)
    with pytest.raises(ChangeRefused, match=old):
        control.admit(lost, via)
    retry_while_transient(bench, lambda: control.remove(old, via))
    retry_while_transient(bench, lambda: control.admit(lost, via))
    view = control.observe(via)
    assert get_roles_by_address(view)[lost] is RaftRole.LEARNER
    assert get_ids_by_address(view)[lost] != old
