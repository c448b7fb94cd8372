"""Tests how each package treats faulty snapshot code."""

import contextlib
import functools
import hashlib
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from quorumshift.servers.http.control import read_status
from tests.servers.bench import until
from tests.servers.examples.cluster import TEST_RESTORE, ExampleBench
from tests.servers.examples.programs import build_go_service, build_rust_service
from tests.servers.http.cluster import PORT, start_json_server
from tests.servers.http.contract import validate_response
from tests.servers.member_ids import list_followers

pytestmark = [pytest.mark.slow, pytest.mark.timeout(900)]
type Boot = Callable[[str], str]
FAULTY = {
    "hashicorp": functools.partial(build_go_service, "faulty", extends_example=True),
    "openraft": functools.partial(build_rust_service, "faulty", extends_example=True),
}
on_hashicorp = pytest.mark.parametrize("example", ["hashicorp"], indirect=True)
on_openraft = pytest.mark.parametrize("example", ["openraft"], indirect=True)


@pytest.fixture(params=FAULTY)
def example(request: pytest.FixtureRequest) -> str:
    return request.param


@pytest.fixture
def cluster(example: str, tmp_path: Path) -> Iterator[ExampleBench]:
    """Return healthy voters that have the key which a lossy release loses, and a short log."""
    with contextlib.closing(ExampleBench(tmp_path, FAULTY[example]())) as bench:
        bench.found()
        assert bench.write("order", "paid", bench.leader())
        bench.compact_log()
        yield bench


@pytest.fixture
def boot(cluster: ExampleBench, monkeypatch: pytest.MonkeyPatch) -> Boot:
    """Return a function that starts an idle node with these faults, and returns its address."""

    def start(faults: str) -> str:
        monkeypatch.setenv("FAULTS", faults)
        address = cluster.spare(len(cluster.running()))
        cluster.boot(address)
        return address

    return start


def admit(bench: ExampleBench, leader: str, address: str, **options: bool) -> None:
    def is_admitted() -> bool:
        return bench.ask(leader, "POST", "/raft/members", address=address, **options).status == 204

    until(bench, "its admission", is_admitted)


def wait_for_refusal(bench: ExampleBench, address: str) -> None:
    until(bench, "its refusal", lambda: bench.status(address).get("refusedSnapshot"))


def wait_until_caught_up(bench: ExampleBench, address: str, leader: str) -> None:
    index = bench.status(leader)["appliedIndex"]
    until(bench, "its catch-up", lambda: bench.status(address).get("appliedIndex", 0) >= index)
    assert "refusedSnapshot" not in bench.status(address)


def count_copies(bench: ExampleBench, leader: str, *others: str) -> int:
    return len({one["value"] for one in bench.compute_checksums(leader, (leader, *others))})


def lead_with(bench: ExampleBench, address: str) -> None:
    bench.add_voter(address)
    bench.make_leader(address)


@pytest.mark.parametrize(
    ("fault", "matches"),
    [
        ("one-state", [True, True]),
        ("lossy-writer", [True, False]),
        ("lossy-reader", [False, False]),
    ],
)
def test_checksums_show_which_load_lost_data(
    cluster: ExampleBench, boot: Boot, fault: str, matches: list[bool]
) -> None:
    """With ``one-state``, a load fails if the previous state is still in memory."""
    snapshot, original = cluster.back_up(cluster.leader())
    status, body = cluster.try_restore(boot(fault), snapshot)
    assert status == 200
    assert [body[key] == original for key in ("loaded", "reloaded")] == matches


def test_failure_names_its_stage_and_only_the_log_quotes_the_error(
    cluster: ExampleBench, boot: Boot
) -> None:
    snapshot, _ = cluster.back_up(cluster.leader())
    for stage in ("load", "save", "reload", "checksum"):
        status, body = cluster.try_restore(node := boot(stage), snapshot)
        assert (status, body["stage"]) == (422, stage)
        assert "secret" not in body["error"]
        assert "secret" in cluster.read_log(node)
        assert cluster.try_restore(node, b"")[0] == 400


def test_idle_node_stops_a_test_that_outgrows_its_memory(
    cluster: ExampleBench, boot: Boot, monkeypatch: pytest.MonkeyPatch
) -> None:
    leader, metadata = cluster.leader(), cluster.spare(20)
    small, _ = cluster.back_up(leader)
    for number in range(100):
        assert cluster.write(f"key-{number}", "x" * 2**20, leader)
    large, _ = cluster.back_up(leader)
    server = start_json_server(metadata, lambda *_: (200, {"Limits": {"Memory": 64}}))
    with server, contextlib.ExitStack() as exits:
        exits.callback(server.shutdown)
        monkeypatch.setenv("ECS_CONTAINER_METADATA_URI_V4", f"http://{metadata}:{PORT}")
        node = boot("")
        assert cluster.try_restore(node, large)[0] == 413
        assert cluster.try_restore(node, small)[0] == 200


def test_full_disk_is_not_blamed_on_the_release(cluster: ExampleBench) -> None:
    leader, node = cluster.leader(), cluster.spare(0)
    assert cluster.write("large", "x" * 2**22, leader)
    cluster.limit_file_size(node, 2**20)
    assert cluster.try_restore(node, cluster.back_up(leader)[0])[0] == 413


@on_hashicorp
def test_failing_checksum_prevents_neither_a_backup_nor_a_join(
    cluster: ExampleBench, boot: Boot
) -> None:
    cluster.add_learner(node := boot("checksum"))
    snapshot, checksums = cluster.back_up(node)
    assert (b"paid" in snapshot, checksums) == (True, None)


@on_openraft
def test_node_whose_checksum_panics_refuses_a_snapshot_but_can_be_backed_up(
    cluster: ExampleBench, boot: Boot
) -> None:
    """The leader's checksum didn't panic, so the loaded state may be damaged."""
    leader, node = cluster.leader(), boot("checksum")
    admit(cluster, leader, node)
    wait_for_refusal(cluster, node)
    admit(cluster, leader, node, acceptDataLoss=True)
    wait_until_caught_up(cluster, node, leader)
    snapshot, checksums = cluster.back_up(node)
    assert (b"paid" in snapshot, checksums) == (True, None)


@on_openraft
@pytest.mark.parametrize("event", ["hang-up", "admission"])
def test_load_stops_when_the_caller_hangs_up_or_the_node_needs_its_memory(
    cluster: ExampleBench, boot: Boot, event: str
) -> None:
    leader, node = cluster.leader(), boot("endless-first-load")
    snapshot, _ = cluster.back_up(leader)
    with cluster.connect(node, PORT) as connection:
        connection.request("POST", TEST_RESTORE, snapshot)
        until(cluster, "the load", lambda: "loading a snapshot" in cluster.read_log(node))
        if event == "admission":
            cluster.add_voter(node)
            assert connection.getresponse().status == 409
    until(cluster, "its end", lambda: "the load was cancelled" in cluster.read_log(node))
    assert cluster.try_restore(node, snapshot)[0] == 200


def test_odd_checksum_is_hashed_and_any_other_is_reported_as_it_is(
    cluster: ExampleBench, example: str
) -> None:
    """The service's checksum is the key's value. In Go, each ``?`` is a byte that isn't UTF-8."""
    leader = cluster.leader()
    cases = [("", True), ("x" * 161, True), ("?", example == "hashicorp"), ("é\n" * 80, False)]
    for value, is_odd in cases:
        assert cluster.write("checksum", value, leader)
        (reported,) = cluster.compute_checksums(leader, (leader,))
        digest = hashlib.sha256(value.encode().replace(b"?", b"\xff")).hexdigest()
        assert reported["value"] == (digest if is_odd else value)
        read_status(leader, cluster.status(leader))


@on_hashicorp
def test_error_that_is_not_utf_8_is_still_a_whole_document(
    cluster: ExampleBench, boot: Boot
) -> None:
    cluster.add_learner(node := boot("save"))
    assert "value \ufffd" in cluster.ask(node, "GET", "/raft/snapshot").body["error"]


def test_new_format_is_compared_through_the_previous_one(cluster: ExampleBench, boot: Boot) -> None:
    leader = cluster.leader()
    cluster.add_learner(new := boot("new-format"))
    old, changed = cluster.compute_checksums(leader, (leader, new))
    assert (changed["format"], changed["previous"]) == ("é", {"": old["value"]})
    assert cluster.back_up(new)[1].keys() == {"", "é"}
    assert cluster.back_up(new)[1][""] == cluster.back_up(leader)[1][""]

    cluster.add_learner(long := boot("new-format long-format"))
    assert cluster.back_up(long)[1].keys() == {"é"}

    admit(cluster, leader, lossy := boot("new-format lossy-reader"))
    wait_for_refusal(cluster, lossy)


@pytest.mark.parametrize("fault", ["lossy-reader", "load"])
def test_empty_node_refuses_a_snapshot_once_and_gets_no_vote(
    cluster: ExampleBench, example: str, boot: Boot, fault: str
) -> None:
    leader, node = cluster.leader(), boot(fault)
    admit(cluster, leader, node)
    retry, count = ("[ERROR]", 4) if example == "hashicorp" else ("Delaying the leader's next", 1)
    until(cluster, "retries", lambda: cluster.read_log(node).count(retry) >= count)
    assert cluster.read_log(node).count("loading a snapshot") == 1
    response = cluster.ask(node, "GET", "/raft/status")
    assert (response.status, response.body["refusedSnapshot"]) == (503, True)
    validate_response("GET", "/raft/status", 503, response.body)
    (learner,) = (one["id"] for one in cluster.status(leader)["members"] if one["address"] == node)
    assert cluster.ask(leader, "POST", f"/raft/members/{learner}/promote").status == 503


def test_new_leader_sends_its_own_snapshot_and_a_good_leader_heals_the_refusal(
    cluster: ExampleBench, boot: Boot
) -> None:
    """The lossy leader joined from a complete file, which would hide its bug."""
    good, node = cluster.leader(), cluster.spare(0)
    lead_with(cluster, lossy := boot("lossy-writer"))
    admit(cluster, lossy, node)
    wait_for_refusal(cluster, node)
    cluster.make_leader(good)
    wait_until_caught_up(cluster, node, good)
    assert count_copies(cluster, good, node) == 1


@on_hashicorp
def test_leader_that_cannot_save_sends_the_snapshot_that_it_joined_from(
    cluster: ExampleBench, boot: Boot
) -> None:
    lead_with(cluster, leader := boot("save"))
    cluster.add_voter(cluster.spare(0), (leader,))
    assert count_copies(cluster, leader, cluster.spare(0)) == 1


def refuse_with_data(cluster: ExampleBench, boot: Boot) -> tuple[str, str, str]:
    """Readmit a member under a lossy leader whose log starts later. Return the member, the
    previous leader and the lossy one."""
    good, (old, _) = cluster.leader(), list_followers(cluster)
    cluster.remove(old)
    assert cluster.write("missed", "1", good)
    cluster.download_snapshot(good)
    lead_with(cluster, lossy := boot("lossy-writer"))
    admit(cluster, lossy, old)
    wait_for_refusal(cluster, old)
    return old, good, lossy


def test_node_with_data_keeps_it_and_catches_up_from_a_good_leaders_log(
    cluster: ExampleBench, example: str, boot: Boot
) -> None:
    """In Rust, the member counts as removed until it has a member list that includes it."""
    old, good, _ = refuse_with_data(cluster, boot)
    if example == "hashicorp":
        assert cluster.ask(old, "GET", "/raft/status").status == 200
        assert b"paid" in cluster.download_snapshot(old)[0]
    cluster.make_leader(good)
    wait_until_caught_up(cluster, old, good)
    assert count_copies(cluster, good, old) == 1
    assert cluster.status(old)["checksum"]["since"] == 0


@on_hashicorp
def test_node_that_refused_a_snapshot_restarts_alone_with_its_own_data(
    cluster: ExampleBench, boot: Boot
) -> None:
    old, _, _ = refuse_with_data(cluster, boot)
    for address in set(cluster.running()) - {old}:
        cluster.crash(address)
    until(cluster, "the restart", lambda: cluster.restart_alone(old).status == 202)
    assert cluster.read("order", old) == "paid"
    assert "refusedSnapshot" not in cluster.status(old)


def test_data_loss_is_accepted_on_request_and_for_one_admission(
    cluster: ExampleBench, boot: Boot
) -> None:
    good, first, second = cluster.leader(), boot("lossy-reader"), boot("lossy-reader")
    admit(cluster, good, first, acceptDataLoss=True)
    wait_until_caught_up(cluster, first, good)
    assert count_copies(cluster, good, first) == 2

    admit(cluster, good, second)
    wait_for_refusal(cluster, second)
    admit(cluster, good, second, acceptDataLoss=True)  # it's already a learner
    wait_until_caught_up(cluster, second, good)

    cluster.remove(first)
    assert cluster.write("missed", "1", good)
    cluster.download_snapshot(good)
    lead_with(cluster, later := cluster.spare(0))
    admit(cluster, later, first)
    wait_for_refusal(cluster, first)


@on_hashicorp
def test_restored_cluster_takes_snapshots_after_compacting_its_whole_log(
    cluster: ExampleBench,
) -> None:
    """An entry above 32 MiB isn't retained. The library then deletes from index 0 upwards."""
    node = cluster.spare(0)
    assert cluster.restore(node, cluster.back_up(cluster.leader())[0]) == 202
    assert cluster.request(node, "POST", "/huge")[0] == 200
    for _ in range(2):
        assert b"paid" in cluster.download_snapshot(node)[0]
