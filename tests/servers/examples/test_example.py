"""What ``docs/servers/your-own-raft.md`` asks of a node, asked of each example."""

from __future__ import annotations

import contextlib
import http.client
import json
from pathlib import Path

import pytest

from quorumshift.cli.main import main
from quorumshift.domain.cluster.observation import MemberListSource, RaftRole
from quorumshift.domain.errors import ChangeRefused, Transient
from quorumshift.servers.http.control import LEADER, MEMBERS, STATUS
from tests.servers.bench import ids, persist, standings, until
from tests.servers.examples.cluster import ExampleBench, HashicorpBench
from tests.servers.http.cluster import PORT
from tests.servers.http.contract import expect_answer
from tests.servers.member_ids import NOBODY, followers

pytestmark = pytest.mark.slow


def test_raft_check_finds_nothing(bench: ExampleBench, capsys: pytest.CaptureFixture[str]) -> None:
    urls = [f"http://{one}:{PORT}" for one in bench.voters]
    code = main(["raft", "check", *urls, "--change", "--spare", bench.spare(0)])
    page = capsys.readouterr().out
    assert (code, page.splitlines()[-1]) == (0, "12 OK, 0 SKIP, 0 FAIL"), page


def test_a_node_that_gets_a_snapshot_knows_its_cluster(bench: ExampleBench) -> None:
    control, via, new = bench.control, bench.voters, bench.spare(0)
    bench.compact_log()
    persist(bench, lambda: control.admit(new, via))
    learner = ids(control.observe(via))[new]
    persist(bench, lambda: control.promote(learner, via))
    persist(bench, lambda: control.transfer(learner, via))

    until(bench, "its lead", lambda: bench.ask(new, "GET", STATUS).body["leader"] == learner)
    assert bench.read("key-0", new) == "1"
    view = control.observe([*via, new])
    assert (view.membership, view.unknown) == (MemberListSource.CONFIRMED, ())


def test_every_answer_is_as_the_contract_has_it(bench: ExampleBench) -> None:
    at = bench.leader()
    leader_id = ids(bench.control.observe(bench.voters))[at]
    for address, method, path, body, status in (
        (at, "GET", STATUS, None, 200),
        (bench.spare(0), "GET", STATUS, None, 503),
        (followers(bench)[0], "DELETE", f"{MEMBERS}/{NOBODY}", None, 421),
        (at, "DELETE", f"{MEMBERS}/{leader_id}", None, 409),
        (at, "POST", MEMBERS, {"address": bench.spare(5)}, 503),
        (at, "POST", LEADER, {"id": leader_id}, 204),
    ):
        with contextlib.closing(http.client.HTTPConnection(address, PORT)) as connection:
            # In chunks, without a length, as a proxy may pass it on.
            chunks = iter([json.dumps(body).encode()]) if body else None
            connection.request(method, path, chunks, {"Content-Type": "application/json"})
            answer = connection.getresponse()
            assert answer.status == status, (method, path)
            expect_answer(method, path, status, json.loads(answer.read() or "null"))


def test_a_hashicorp_node_tells_its_cluster_before_it_has_applied_anything(tmp_path: Path) -> None:
    """Or it would be taken for a node of another cluster, and people be told to stop it."""
    with contextlib.closing(HashicorpBench(tmp_path)) as bench:
        first = bench.voters[0]
        bench.start({first: bench.voters})
        alone = bench.ask(first, "GET", STATUS).body
        bench.found()
        assert alone["appliedIndex"] == 0
        assert alone["cluster"] == bench.ask(first, "GET", STATUS).body["cluster"]


@pytest.mark.parametrize("bench", ["hashicorp"], indirect=True)
def test_a_change_that_takes_long_is_answered_before_it_ends(bench: ExampleBench) -> None:
    """The library gives a transfer up after its election timeout, which is more than 0.9 s."""
    at, (silent, _) = bench.leader(), followers(bench)
    bench.freeze(silent)
    said = bench.ask(at, "POST", LEADER, id=f"{silent}-0")
    assert (said.status, said.message) == (503, "the change goes on")


def test_a_dead_follower_may_go_but_costs_no_healthy_one(bench: ExampleBench) -> None:
    """The library would begin that change, and never have a quorum again."""
    control, via = bench.control, bench.voters
    dead, healthy = followers(bench)
    members = ids(control.observe(via))
    bench.crash(dead)
    with pytest.raises(Transient):
        control.remove(members[healthy], via)
    assert bench.write("still", "1", healthy)
    persist(bench, lambda: control.remove(members[dead], via))
    assert set(ids(control.observe(via))) == set(via) - {dead}


def test_a_new_node_at_the_address_of_a_lost_voter_does_not_count(bench: ExampleBench) -> None:
    """The library talks to an address, whatever id the node there has."""
    at, (lost, other) = bench.leader(), followers(bench)
    bench.crash(lost)
    bench.boot(lost)
    bench.crash(other)

    def gave_up() -> bool:
        assert not bench.write("key", "1", at), "one voter of three is left"
        return bench.ask(at, "GET", STATUS).body["leader"] is None

    until(bench, "the loss of the leader", gave_up)
    assert bench.ask(lost, "GET", STATUS).status == 503


def test_a_new_node_at_the_address_of_a_lost_voter_is_admitted_after_it(
    bench: ExampleBench,
) -> None:
    control, via, (lost, _) = bench.control, bench.voters, followers(bench)
    old = ids(control.observe(via))[lost]
    bench.crash(lost)
    bench.boot(lost)
    with pytest.raises(ChangeRefused, match=old):
        control.admit(lost, via)
    persist(bench, lambda: control.remove(old, via))
    persist(bench, lambda: control.admit(lost, via))
    view = control.observe(via)
    assert standings(view)[lost] is RaftRole.LEARNER
    assert ids(view)[lost] != old
