"""Tests comparing the data on Consul and Nomad servers, and restoring their snapshots.

Each server's keys are listed twice. In the result, ``odd`` holds the servers that differ from the
others, and ``unread`` holds those that couldn't be compared.
"""

import itertools
import json
import shutil
import subprocess
import threading

import pytest
from hypothesis import given
from hypothesis import strategies as st

from guard_tests.servers.autopilot.cluster import MINIMAL_ACL_RULES, find_server_binary
from quorumshift.adapters.access import Access
from quorumshift.domain.cluster.replica_consistency import Agreement
from quorumshift_guard.servers.autopilot.control import AutopilotSnapshots
from quorumshift_guard.servers.autopilot.copies import Listing, Unread, reading_of
from tests.servers.bench import find_agreed_leader, until

ADDRESS_SUFFIXES = ("ADDR", "HTTP_ADDR")
"""The suffixes of the environment variables that hold Nomad's and Consul's server address."""


@given(
    st.lists(st.sampled_from("abc"), max_size=8),
    st.lists(st.tuples(st.integers(0, 8), st.integers(0, 8)), min_size=2, max_size=5),
)
def test_replicas_of_the_same_log_never_differ_at_any_read_index(log, points):
    """Each entry of the log creates a key, or deletes it.

    ``points`` holds the two Raft indexes at which each server is read.
    """

    def at(index):
        done = log[:index]
        return Listing(len(done), frozenset(key for key in done if done.count(key) % 2))

    rounds = [{str(n): at(pick(own)) for n, own in enumerate(points)} for pick in (min, max)]
    assert not reading_of("keys", rounds).differs


def compare_reads(**servers):
    """Compare servers, given two reads of each.

    ``x="2 ab, 4 abcd"`` means that server x had keys a and b at Raft index 2, and a to d at index
    4.
    """
    listings = {
        server: [
            Listing(int(text.split()[0]), frozenset(text.split()[1])) for text in pair.split(",")
        ]
        for server, pair in servers.items()
    }
    return reading_of(
        "keys",
        [
            {server: pair[round_index] for server, pair in listings.items()}
            for round_index in (0, 1)
        ],
    )


def test_keys_that_change_between_the_reads_are_not_a_difference():
    reading = compare_reads(x="2 ab, 4 abcd", y="1 a, 3 abc", z="3 abc, 5 bcd")
    assert (reading.differs, reading.unread) == (False, {})


def test_replica_missing_a_key_differs_and_a_lagging_replica_is_not_compared():
    assert compare_reads(x="3 abc, 4 abcd", y="2 ab, 3 abc", z="3 bc, 5 bcde").odd == {"z"}
    behind = compare_reads(x="3 abc, 3 abc", y="3 abc, 3 abc", z="1 a, 1 a")
    assert (behind.differs, [*behind.unread]) == (False, ["z"])
    assert reading_of("keys", [{"x": Unread("is silent")}]).unread == {"x": "is silent"}


def save_snapshot(bench, address, query=""):
    """Have this server save a snapshot, and return the folder in which it keeps it."""
    path = f"{bench.kind.snapshot}{query}"
    assert bench.call(address, "GET", path, seconds=30)
    folders = (file.parent for file in (bench.directory / address).rglob("state.bin"))
    return max(folders, key=lambda folder: int(folder.name.split("-")[1]))


@pytest.mark.slow
def test_compare_tolerates_concurrent_writes_and_identifies_a_replica_that_lost_keys(
    start, name, tmp_path
):
    bench = start(name)
    first = find_agreed_leader(bench.control.observe(bench.voters))
    odd = next(one for one in bench.voters if one != first)

    def agreement():
        return bench.control.compare(bench.voters).agreement

    until(bench, "a write", lambda: bench.write("early", "1", first))
    if name == "nomad":  # no client runs, so neither does the job
        group = {"Name": "group", "Tasks": [{"Name": "task", "Driver": "exec"}]}
        assert bench.call(first, "PUT", "jobs", {"Job": {"ID": "job", "TaskGroups": [group]}})
    until(bench, "equal copies", lambda: agreement() is Agreement.AGREE)
    early = shutil.copytree(save_snapshot(bench, odd, "?stale"), tmp_path / "early")

    done = threading.Event()

    def write():
        for number in itertools.takewhile(lambda _: not done.is_set(), itertools.count()):
            bench.write(f"key-{number}", "1", first)

    writer = threading.Thread(target=write)
    writer.start()
    try:
        seen = {agreement() for _ in range(10)}
    finally:
        done.set()
        writer.join()
    assert Agreement.AGREE in seen
    assert Agreement.DIFFER not in seen

    # Its newest snapshot gets the early state, so it lacks keys at the same Raft index.
    until(bench, "equal copies", lambda: agreement() is Agreement.AGREE)
    late = save_snapshot(bench, odd, "?stale")
    bench.crash(odd)
    old, new = (json.loads((one / "meta.json").read_text()) for one in (early, late))
    (late / "meta.json").write_text(json.dumps(new | {key: old[key] for key in ("CRC", "Size")}))
    shutil.copy(early / "state.bin", late)
    bench.boot(odd, bench.voters)
    bench.wait_whole(bench.voters)
    assert agreement() is Agreement.UNKNOWN
    until(bench, "a write", lambda: bench.write("late", "1", first))
    until(bench, "a difference", lambda: agreement() is Agreement.DIFFER)
    found = bench.control.compare(bench.voters)
    assert (found.odd, found.majority) == ((odd,), True)


@pytest.mark.slow
def test_keys_are_not_compared_without_read_permission_or_above_the_size_limit(start, monkeypatch):
    bench = start("consul", secured=True, size=1)
    assert bench.write("key", "1", bench.voters[0])
    for more, expected in (("", "unsupported"), ('\nkey_prefix "" { policy = "read" }', "agree")):
        control = bench.client(bench.access(bench.token(MINIMAL_ACL_RULES["consul"] + more)))
        assert control.compare(bench.voters).agreement == expected
    monkeypatch.setattr("quorumshift_guard.servers.autopilot.copies.MOST_BYTES", 4)
    assert "returned more than" in control.compare(bench.voters).sentence


@pytest.mark.slow
@pytest.mark.parametrize(("server", "version"), [("consul", ""), ("nomad", ""), ("nomad", "1.7.7")])
def test_snapshot_restores_into_a_new_cluster_unless_a_keyring_warning_was_reported(
    start, tmp_path, server, version
):
    """An empty ``version`` selects the default binary. After the warning, the restored variable is
    listed but can't be read."""
    old, new = (start(server, size=1, version=version) for _ in range(2))
    (source,), (target,) = old.voters, new.voters
    until(old, "a write", lambda: old.write("database", "password", source))
    file = tmp_path / "saved"
    file.write_bytes(
        b"".join(AutopilotSnapshots(old.kind, old.port, Access()).snapshot(source, 30))
    )
    warned = "keyring" in " ".join(old.control.observe([source]).warnings)
    old.crash(source)

    command = [
        find_server_binary(server, version),
        *["operator"] * (server == "nomad"),
        "snapshot",
        "restore",
    ]
    variables = {
        f"{server.upper()}_{one}": f"http://{target}:{new.port}" for one in ADDRESS_SUFFIXES
    }
    subprocess.run([*command, file], env=variables, check=True, capture_output=True)

    assert warned == (version == "1.7.7")
    if warned:
        until(new, "its name", lambda: "database" in str(new.call(target, "GET", "vars")))
        assert new.read("database", target) is None
    else:
        until(new, "the value", lambda: new.read("database", target) == "password")
    new.wait_whole([target])
