"""Tests what's specific to the Rust example. The tests in this folder that take ``bench`` cover
the behaviour that both examples share."""

import contextlib
import hashlib
import json
import subprocess
import time
from concurrent.futures import ThreadPoolExecutor

import pytest

from quorumshift.adapters.http import post
from quorumshift.servers.http.control import LEADER, MEMBERS, STATUS
from tests.servers.bench import get_ids_by_address, until
from tests.servers.examples.cluster import OpenraftBench
from tests.servers.examples.programs import build_openraft, run_cargo
from tests.servers.http.cluster import REQUEST_TIMEOUT
from tests.servers.member_ids import list_followers

pytestmark = pytest.mark.slow
PEER_PORT = 7000
on_openraft = pytest.mark.parametrize("bench", ["openraft"], indirect=True)


def replicate(bench, address, configs, *payloads, admitted=True):
    """Act as the leader ``a`` of another cluster. Send a committed log with a member list of the
    node and ``configs``, followed by ``payloads``. Without ``admitted``, the list omits the node
    and isn't committed."""
    node = bench.describe(address)["node"]
    nodes = {name: {"address": bench.spare(5)} for name in ("a", "b", node if admitted else "a")}
    payloads = [{"Membership": {"configs": configs, "nodes": nodes}}, "Blank", *payloads]
    entries = [
        {"log_id": {"leader_id": 1, "index": index}, "payload": payload}
        for index, payload in enumerate(payloads)
    ]
    append = {
        "vote": {"leader_id": {"term": 1, "voted_for": "a"}, "committed": True},
        "entries": entries,
        "leader_commit": entries[-1]["log_id"] if admitted else None,
    }
    incarnation = {"cluster": "other", "restarts": []}
    envelope = {"to": node, "incarnation": incarnation, "message": {"Append": append}}
    post(address, PEER_PORT, "/message", envelope, REQUEST_TIMEOUT)


def write_megabyte(bench, address, key):
    body = json.dumps({"value": "x" * 2**20}).encode()
    assert bench.request(address, "PUT", f"/kv/{key}", [body])[0] == 200


def build_snapshot(keys, value):
    """Return a snapshot in the format of the example's ``store.rs``."""
    fields = (field for key in range(keys) for field in (str(key).encode(), value))
    state = keys.to_bytes(8) + b"".join(len(field).to_bytes(8) + field for field in fields)
    return state + hashlib.sha256(state).digest()


def count_installed_snapshots(bench, address):
    return bench.read_log(address).count("Installed a snapshot")


@pytest.mark.seam("raft-package")
@pytest.mark.timeout(900)
def test_the_example_passes_clippy_and_rustfmt():
    """``run_cargo`` raises if the command fails."""
    run_cargo("clippy", "--locked", "--workspace", "--all-targets", "--", "--deny", "warnings")
    run_cargo("fmt", "--all", "--check")


@pytest.mark.seam("raft-package")
@pytest.mark.timeout(900)
def test_the_crates_unit_tests_pass():
    """``run_cargo`` raises if a test fails."""
    run_cargo("test", "--locked", "--workspace", "--test", "unit")


@pytest.mark.parametrize(
    ("arguments", "environment", "message"),
    [
        ([], {}, "Outside ECS, pass this node's IP address"),
        (["node-1"], {}, "node-1 isn't an IP address"),
        (["127.0.0.1", "127.0.0.2"], {}, "List 127.0.0.1 among the founders"),
        (["127.0.0.1"], {"QUORUMSHIFT_RAFT_PORT": "x"}, "QUORUMSHIFT_RAFT_PORT must be a number"),
    ],
)
def test_bad_settings_are_explained(arguments, environment, message):
    command = [build_openraft(), *arguments]
    result = subprocess.run(
        command, env=environment, capture_output=True, text=True, timeout=30, check=False
    )
    assert result.returncode == 1
    assert message in result.stderr


@on_openraft
def test_changing_one_voter_needs_no_joint_configuration(bench):
    """A joint configuration takes a second log entry, and the example has no code to finish one."""
    leader, spare = bench.leader(), bench.spare(0)
    bench.add_learner(spare)
    before = bench.status(leader)["lastIndex"]
    bench.add_voter(spare)
    bench.remove(spare)
    assert bench.status(leader)["lastIndex"] == before + 2  # one entry per change


@on_openraft
@pytest.mark.parametrize(("configs", "committed"), [([["a"]], True), ([["a"], ["b"]], False)])
def test_an_applied_member_list_counts_as_committed_unless_it_is_joint(bench, configs, committed):
    address = bench.spare(0)
    replicate(bench, address, configs)
    until(bench, "both entries", lambda: bench.status(address).get("appliedIndex"))
    assert bench.status(address)["membersCommitted"] is committed


@on_openraft
def test_a_joining_node_has_no_status_while_its_member_list_is_from_before_its_admission(bench):
    address = bench.spare(0)
    replicate(bench, address, [["a"]], admitted=False)

    def count_voters():
        return post(address, PEER_PORT, "/view", {}, REQUEST_TIMEOUT).body["voters"]

    until(bench, "the member list", count_voters)
    assert bench.ask(address, "GET", STATUS).status == 503


def test_a_removed_member_finds_a_restored_node_that_only_an_earlier_member_list_had(tmp_path):
    """Both lists arrive in one message, and no DNS name lists the restored node."""
    with contextlib.closing(OpenraftBench(tmp_path)) as bench:
        removed, restored = bench.spare(0), bench.spare(5)
        bench.start({removed: (), restored: ()})
        assert bench.restore(restored, build_snapshot(1, b"paid")) == 202
        later = {"configs": [["a"]], "nodes": {"a": {"address": bench.spare(6)}}}
        replicate(bench, removed, [["a"]], {"Membership": later})
        assert bench.request(removed, "GET", "/kv/0") == (200, b'{"value":"paid"}')


@on_openraft
def test_a_command_from_a_newer_version_halts_the_member_without_being_logged(bench):
    address = bench.spare(0)
    replicate(bench, address, [["a"]], {"Normal": {"Command": "a secret"}}, "Blank")
    until(bench, "the last entry", lambda: bench.status(address).get("appliedIndex") == 3)
    status, log = bench.status(address), bench.read_log(address)
    assert (status["halted"], status["alarms"]) == ({"index": 2, "unacknowledged": True}, [])
    assert "can't parse" in log
    assert "a secret" not in str(status) + log
    assert bench.download_snapshot(address)[1] == 1


@on_openraft
def test_a_change_is_not_reported_as_done_until_a_quorum_has_it(bench):
    leader, followers, new = bench.leader(), list_followers(bench), bench.spare(0)
    for follower in followers:
        bench.freeze(follower)
    assert bench.ask(leader, "POST", MEMBERS, address=new).status == 503
    # 421: not the leader.
    assert bench.ask(leader, "POST", MEMBERS, address=new).status in (421, 503)
    assert not bench.status(leader)["membersCommitted"]
    for follower in followers:
        bench.thaw(follower)
    assert bench.add_learner(new) == get_ids_by_address(bench.control.observe(bench.voters))[new]


@on_openraft
def test_a_learner_that_is_behind_is_not_promoted(bench):
    leader, learner = bench.leader(), bench.spare(0)
    path = f"{MEMBERS}/{bench.add_learner(learner)}/promote"
    bench.crash(learner)
    for number in range(101):  # the example allows a lag of 100 entries
        assert bench.write("key", str(number), leader)
    assert "hasn't caught up" in bench.ask(leader, "POST", path).message


@on_openraft
def test_leadership_is_not_transferred_to_a_voter_that_is_down(bench):
    leader, (dead, _) = bench.leader(), list_followers(bench)
    node = bench.status(dead)["id"]
    bench.crash(dead)
    assert bench.ask(leader, "POST", LEADER, id=node).message == f"{node} isn't responding"


@on_openraft
@pytest.mark.parametrize(("megabytes", "snapshots"), [(1, 0), (72, 1)])
def test_a_removed_voter_needs_a_snapshot_only_after_64_mib_of_writes(bench, megabytes, snapshots):
    leader, (address, _) = bench.leader(), list_followers(bench)
    bench.compute_checksums(leader, bench.voters)  # so that every founder has the whole log
    before = count_installed_snapshots(bench, address)
    member = bench.remove(address)
    for number in range(megabytes):
        write_megabyte(bench, leader, f"key-{number}")

    assert bench.add_voter(address) == member
    assert len({one["value"] for one in bench.compute_checksums(leader, bench.voters)}) == 1
    assert count_installed_snapshots(bench, address) - before == snapshots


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


def test_no_node_needs_memory_for_a_second_copy_of_the_state(tmp_path):
    """The first node restores and sends the state. The second tests it, joins the first, is
    removed, and then restores the state over its own. glibc may keep a third of a freed state."""
    snapshot = build_snapshot(1000, b"x" * 100_000)
    with contextlib.closing(OpenraftBench(tmp_path, 1)) as bench:
        first, second = bench.voters[0], bench.spare(0)
        bench.start({first: (), second: ()})
        idle = {one: bench.processes(one).read_memory("VmHWM") for one in (first, second)}
        assert bench.restore(first, snapshot) == 202
        assert len(bench.download_snapshot(first)[0]) == len(snapshot)
        assert bench.try_restore(second, snapshot)[0] == 200
        bench.add_voter(second)
        bench.remove(second)
        until(bench, "its notice", lambda: not bench.describe(second)["data"])
        assert bench.restore(second, snapshot) == 202
        for address in (first, second):
            growth = bench.processes(address).read_memory("VmHWM") - idle[address]
            assert len(snapshot) < growth < 1.5 * len(snapshot)


def test_a_restored_log_is_purged_replicated_and_restarted_at_its_huge_index(tmp_path):
    with contextlib.closing(OpenraftBench(tmp_path, 1)) as bench:
        first, second = bench.voters[0], bench.spare(0)
        bench.start({first: (), second: ()})
        assert bench.restore(first, build_snapshot(1, b"paid")) == 202
        bench.add_voter(second)
        bench.remove(second)
        for number in range(72):  # more than the log keeps
            write_megabyte(bench, first, f"key-{number % 2}")
        bench.add_voter(second)
        assert count_installed_snapshots(bench, second) == 2
        before = bench.status(second)
        bench.crash(first)
        until(bench, "its restart", lambda: bench.restart_alone(second).status == 202)

        assert bench.write("key", "1", second)
        assert bench.read("0", second) == "paid"
        after = bench.status(second)
        assert 10**15 < before["lastIndex"] < after["lastIndex"] < before["lastIndex"] + 10
        assert before["lastTerm"] < after["lastTerm"]


def test_a_node_that_restarted_alone_keeps_its_data_when_the_old_majority_returns(tmp_path):
    with contextlib.closing(OpenraftBench(tmp_path)) as bench:
        bench.found()
        leader, (survivor, other) = bench.leader(), list_followers(bench)
        bench.freeze(leader)
        bench.freeze(other)
        until(bench, "its restart", lambda: bench.restart_alone(survivor).status == 202)
        assert bench.write("key", "after the restart", survivor)
        assert bench.hold(survivor, paused=True) == 204  # so that it has no leader of its own
        bench.thaw(leader)
        bench.thaw(other)

        for address in (leader, other):
            until(bench, "the news", lambda one=address: "restarted alone" in bench.read_log(one))
            assert bench.status(address)["leader"] is None
        invitation = {"cluster": bench.status(leader)["cluster"], "restarts": []}
        refusal = post(survivor, PEER_PORT, "/join", invitation, REQUEST_TIMEOUT)
        assert "a later restart" in refusal.message
        assert b"after the restart" in bench.download_snapshot(survivor)[0]


@on_openraft
def test_a_node_that_waits_after_a_crash_is_not_restarted_alone_beside_a_quorum(bench):
    """The frozen learner delays the node's decision to resume, because it waits for every peer."""
    node, _ = list_followers(bench)
    member = bench.status(node)["id"]
    bench.add_learner(bench.spare(0))
    until(bench, "the new list", lambda: len(bench.status(node)["members"]) == 4)
    bench.freeze(bench.spare(0))
    bench.crash_server(node)
    until(bench, "its data", lambda: "members" in bench.status(node))
    assert bench.restart_alone(node, member).status == 409


@on_openraft
def test_a_removed_member_does_not_forward_to_another_cluster_while_its_own_is_running(bench):
    """The other cluster is a spare node that `raft check` has restored, and will discard."""
    leader, (follower, removed), spare = bench.leader(), list_followers(bench), bench.spare(0)
    bench.add_learner(spare)  # so that the others know its address
    bench.remove(spare)
    bench.remove(removed)
    for address in (spare, removed):
        until(bench, "its notice", lambda address=address: not bench.describe(address)["data"])
    assert bench.restore(spare, build_snapshot(0, b"")) == 202
    bench.crash(leader)
    until(bench, "the loss of the leader", lambda: bench.status(follower)["leader"] is None)

    assert bench.request(removed, "PUT", "/kv/key", [b'{"value": "1"}'])[0] == 503
    assert bench.read("key", spare) is None
