"""Tests the Rust example's membership changes, bootstrap endpoints and request forwarding."""

import contextlib
import time
from concurrent.futures import ThreadPoolExecutor

import pytest

from quorumshift.adapters.http import post
from quorumshift.servers.http.control import LEADER, MEMBERS, STATUS
from tests.servers.bench import get_ids_by_address, retry_while_transient, until
from tests.servers.examples.cluster import KV_PORT, OpenraftBench
from tests.servers.examples.programs import run_cargo
from tests.servers.http.cluster import REQUEST_TIMEOUT

pytestmark = pytest.mark.slow
PEER_PORT = 7000
on_openraft = pytest.mark.parametrize("bench", ["openraft"], indirect=True)


def list_followers(bench):
    return sorted(set(bench.voters) - {bench.leader()})


def add_learner(bench, address):
    """Add the node as a learner, and return its ID."""
    retry_while_transient(bench, lambda: bench.control.admit(address, bench.voters))
    return bench.describe(address)["node"]


def add_voter(bench, address):
    node = add_learner(bench, address)
    retry_while_transient(bench, lambda: bench.control.promote(node, bench.voters))
    return node


def test_the_example_passes_clippy_and_rustfmt():
    """``run_cargo`` raises if the command fails."""
    run_cargo("clippy", "--locked", "--", "--deny", "warnings")
    run_cargo("fmt", "--check")


@on_openraft
def test_changing_one_voter_needs_no_joint_configuration(bench):
    """A joint configuration takes a second log entry, and the example has no code to finish one."""
    leader, node = bench.leader(), add_learner(bench, bench.spare(0))
    before = bench.ask(leader, "GET", STATUS).body["lastIndex"]
    retry_while_transient(bench, lambda: bench.control.promote(node, bench.voters))
    retry_while_transient(bench, lambda: bench.control.remove(node, bench.voters))
    assert bench.ask(leader, "GET", STATUS).body["lastIndex"] == before + 2  # one entry per change


@on_openraft
@pytest.mark.parametrize(("configs", "committed"), [([["a"]], True), ([["a"], ["b"]], False)])
def test_an_applied_member_list_counts_as_committed_unless_it_is_joint(bench, configs, committed):
    """The test acts as the leader, because the endpoints never start a joint configuration."""
    address, leader = bench.spare(0), {"term": 1, "voted_for": "a"}
    nodes = {name: {"address": bench.spare(5), "cluster": "other"} for name in "ab"}
    log_id = {"leader_id": 1, "index": 0}
    payload = {"Membership": {"configs": configs, "nodes": nodes}}
    last = {**log_id, "index": 1}
    append = {
        "vote": {"leader_id": leader, "committed": True},
        "entries": [{"log_id": log_id, "payload": payload}, {"log_id": last, "payload": "Blank"}],
        "leader_commit": last,
    }
    path = f"/nodes/{bench.describe(address)['node']}"
    assert post(address, PEER_PORT, path, {"Append": append}, REQUEST_TIMEOUT).ok
    until(bench, "both entries", lambda: bench.ask(address, "GET", STATUS).body.get("appliedIndex"))
    assert bench.ask(address, "GET", STATUS).body["membersCommitted"] is committed


@on_openraft
def test_a_change_is_not_reported_as_done_until_a_quorum_has_it(bench):
    leader, followers, new = bench.leader(), list_followers(bench), bench.spare(0)
    for follower in followers:
        bench.freeze(follower)
    assert bench.ask(leader, "POST", MEMBERS, address=new).status == 503
    # 421: not the leader.
    assert bench.ask(leader, "POST", MEMBERS, address=new).status in (421, 503)
    assert not bench.ask(leader, "GET", STATUS).body["membersCommitted"]
    for follower in followers:
        bench.thaw(follower)
    assert (
        add_learner(bench, new) in get_ids_by_address(bench.control.observe(bench.voters)).values()
    )


@on_openraft
def test_a_learner_that_is_down_or_behind_is_not_promoted(bench):
    leader, learner = bench.leader(), bench.spare(0)
    path = f"{MEMBERS}/{add_learner(bench, learner)}/promote"
    bench.crash(learner)
    assert bench.ask(leader, "POST", path).status == 503
    for number in range(101):  # the example allows a lag of 100 entries
        assert bench.write("key", str(number), leader)
    assert "hasn't caught up" in bench.ask(leader, "POST", path).message


@on_openraft
def test_leadership_is_not_transferred_to_a_voter_that_is_down(bench):
    leader, (dead, _) = bench.leader(), list_followers(bench)
    node = bench.describe(dead)["node"]
    bench.crash(dead)
    assert bench.ask(leader, "POST", LEADER, id=node).message == f"{node} isn't responding"


@on_openraft
def test_a_removed_voter_rejoins_from_a_snapshot(bench, tmp_path):
    address = bench.spare(0)
    node = add_voter(bench, address)
    retry_while_transient(bench, lambda: bench.control.remove(node, bench.voters))
    bench.compact_log()  # writes key-0 = "1", and more keys until a snapshot is needed
    add_voter(bench, address)
    retry_while_transient(bench, lambda: bench.control.transfer(node, bench.voters))
    assert bench.read("key-0", address) == "1"
    assert "Installed a snapshot" in (tmp_path / f"{address}.log").read_text()


@on_openraft
def test_a_bootstrap_request_never_starts_a_second_cluster(bench):
    """The fixture has founded the cluster "first". Repeating that request is accepted (202), but a
    different cluster name, node ID or address is refused (409)."""
    voter, spare = bench.voters[0], bench.spare(0)
    tasks = {address: bench.describe(address)["node"] for address in bench.voters}
    assert bench.describe(voter)["data"]
    assert bench.bootstrap(voter, "first", tasks) == 202
    assert bench.bootstrap(voter, "second", tasks) == 409
    assert bench.bootstrap(spare, "first", {spare: "an-earlier-process"}) == 409
    assert bench.bootstrap(spare, "first", {voter: bench.describe(spare)["node"]}) == 409
    assert not bench.describe(spare)["data"]


def test_a_bootstrapped_node_keeps_its_member_list_through_the_first_election(tmp_path):
    with contextlib.closing(OpenraftBench(tmp_path)) as bench:
        bench.start(dict.fromkeys(bench.voters, ()))
        tasks = {address: bench.describe(address)["node"] for address in bench.voters}

        def bootstrap_and_watch(address):
            assert bench.bootstrap(address, "first", tasks) == 202
            had_members = False
            deadline = time.monotonic() + 30
            while not (response := bench.ask(address, "GET", STATUS)).body.get("appliedIndex"):
                assert time.monotonic() < deadline
                assert response.ok or not had_members
                had_members = response.ok

        with ThreadPoolExecutor(len(tasks)) as pool:
            list(pool.map(bootstrap_and_watch, tasks))


@on_openraft
def test_a_follower_forwards_writes_even_after_sigterm(bench):
    follower, _ = list_followers(bench)
    bench.terminate(follower)
    assert post(follower, KV_PORT, "/kv/key", {"value": "1"}, REQUEST_TIMEOUT, method="PUT").ok
    assert bench.read("key", bench.leader()) == "1"


@on_openraft
def test_a_new_task_finds_the_leader_when_dns_lists_only_a_follower(bench, monkeypatch):
    follower, _ = list_followers(bench)
    monkeypatch.setenv("QUORUMSHIFT_PEERS", follower)
    task = bench.spare(3)
    bench.boot(task)
    assert post(task, KV_PORT, "/kv/key", {"value": "1"}, REQUEST_TIMEOUT, method="PUT").ok
    assert post(task, KV_PORT, "/kv/key", {}, REQUEST_TIMEOUT, method="GET").body == {"value": "1"}
