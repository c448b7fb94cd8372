"""Tests how a node of each example bootstraps, is removed, rejoins and stops."""

from collections.abc import Callable

import pytest

from tests.servers.bench import retry_while_transient, until
from tests.servers.examples.cluster import ExampleBench
from tests.servers.member_ids import list_followers

pytestmark = pytest.mark.slow


def test_bootstrap_starts_one_cluster_of_exactly_the_listed_processes(
    make_bench: Callable[[], ExampleBench],
) -> None:
    bench = make_bench()
    first, second, late = bench.voters
    bench.start(dict.fromkeys(bench.voters, ()))
    tasks = {address: bench.describe(address)["node"] for address in bench.voters}
    assert bench.bootstrap(first, "token", tasks | {first: "an-earlier-process"}) == 409
    assert bench.bootstrap(first, "token", {second: tasks[first]}) == 409
    assert (
        bench.describe(first).items()
        >= {"node": tasks[first], "data": False, "fresh": True}.items()
    )

    assert bench.bootstrap(first, "token", tasks) == 202
    assert (
        bench.describe(first).items()
        >= {"node": tasks[first], "data": True, "fresh": False}.items()
    )
    assert bench.bootstrap(second, "token", tasks) == 202
    bench.found()  # the third founder joins without its request

    assert bench.bootstrap(late, "token", tasks) == 202
    assert bench.bootstrap(first, "token", tasks) == 202
    assert bench.bootstrap(first, "another token", tasks) == 409


def test_removed_member_reports_no_data_but_rejoins_without_a_snapshot(bench: ExampleBench) -> None:
    """After a rollback, the snapshot would come from the version that failed."""
    leader, (removed, _) = bench.leader(), list_followers(bench)
    member = bench.remove(removed)
    assert bench.ask(removed, "GET", "/raft/status").status == 503
    described = bench.describe(removed)
    assert (described["data"], described["fresh"]) == (False, False)
    for number in range(200):
        assert bench.write("key", str(number), leader)
    bench.download_snapshot(leader)

    assert bench.add_voter(removed, (leader,)) == member
    kept, original = bench.compute_checksums(leader, (removed, leader))
    assert (kept["value"], kept["since"]) == (original["value"], 0)
    assert bench.describe(removed)["data"]


def test_member_that_missed_its_removal_finds_out(bench: ExampleBench) -> None:
    """The leader steps down before the removal is committed, so it never sends the news."""
    leader, (dead, slow), removed = bench.leader(), list_followers(bench), bench.spare(0)
    member = bench.add_learner(removed)
    bench.crash(dead)
    bench.freeze(slow)
    assert bench.ask(leader, "DELETE", f"/raft/members/{member}").status != 204
    until(bench, "the loss of the leader", lambda: bench.status(leader)["leader"] is None)
    bench.thaw(slow)
    retry_while_transient(bench, lambda: bench.control.remove(member, bench.voters))
    until(bench, "its status", lambda: bench.ask(removed, "GET", "/raft/status").status == 503)
    assert not bench.describe(removed)["data"]


def test_after_sigterm_a_node_serves_until_it_is_not_a_member(bench: ExampleBench) -> None:
    leader, (stopping, other) = bench.leader(), list_followers(bench)
    bench.terminate(stopping)
    bench.terminate(bench.spare(0))
    assert bench.wait_for_exit(bench.spare(0)) == 0

    bench.freeze(other)  # so that the write needs the stopping node's vote
    assert bench.write("key", "1", stopping)
    bench.thaw(other)
    assert bench.request(stopping, "GET", "/health")[0] == 200
    until(bench, "all voters", lambda: bench.status(other)["leader"] == bench.status(leader)["id"])
    bench.remove(stopping)
    assert bench.wait_for_exit(stopping) == 0


def test_member_that_is_never_removed_exits_before_ecs_would_kill_it(
    make_bench: Callable[[], ExampleBench], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("QUORUMSHIFT_STOP_SECONDS", "3")
    bench = make_bench()
    bench.found()
    leader, (follower, _) = bench.leader(), list_followers(bench)
    bench.terminate(leader)
    assert bench.wait_for_exit(leader) == 0
    assert bench.write("key", "1", follower)
