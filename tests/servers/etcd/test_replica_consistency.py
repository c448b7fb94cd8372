"""Tests the comparison of real etcd members' data: healthy replicas always agree, and damage is
detected.

In a comparison, ``what`` describes what was compared, ``odd`` lists the members that differ from
the majority, and ``spare`` lists those that can be replaced without losing data.
"""

import base64
import contextlib

import pytest

from quorumshift.cli.main import main
from quorumshift.domain.cluster.replica_consistency import Agreement
from quorumshift.servers.etcd import copies
from quorumshift.servers.etcd.client import EtcdClient
from quorumshift.servers.etcd.control import EtcdRaft
from tests.servers.bench import (
    find_agreed_leader,
    get_ids_by_address,
    retry_while_transient,
    until,
    write_in_background,
)
from tests.servers.etcd.cluster import CLIENT, EtcdBench

pytestmark = pytest.mark.slow
GRPC_RAFT = EtcdRaft(EtcdClient(CLIENT, grpc=True))
"""An adapter that uses gRPC, because the bundled etcd's JSON gateway has no endpoint for the
hash."""


@pytest.fixture
def etcd(tmp_path):
    with contextlib.closing(EtcdBench(tmp_path, snapshot_count="10")) as bench:
        bench.wait_ready()
        yield bench


def write_keys(bench, prefix, count=5):
    leader_address = find_agreed_leader(bench.control.observe(bench.voters))
    for number in range(count):
        until(
            bench, "a write", lambda key=f"{prefix}{number}": bench.write(key, "x", leader_address)
        )


def list_followers(bench):
    return [
        address
        for address in bench.voters
        if address != find_agreed_leader(bench.control.observe(bench.voters))
    ]


def compact_history(bench):
    address = bench.voters[0]
    latest_revision = bench.client.post(address, "/v3/kv/range", {"key": "AA=="}, 5).body["header"][
        "revision"
    ]
    bench.client.post(address, "/v3/kv/compaction", {"revision": latest_revision}, 5)


def test_healthy_replicas_agree_during_writes_deletions_and_compactions(etcd):
    def change(number):
        at, key = etcd.voters[number % 3], f"key{number % 40}"
        if number % 200 == 199:
            compact_history(etcd)
        elif number % 7:
            etcd.write(key, str(number), at)
        else:
            body = {"key": base64.b64encode(key.encode()).decode()}
            etcd.client.post(at, "/v3/kv/deleterange", body, 5)

    with write_in_background(change):
        found = [raft.compare(etcd.voters) for raft in (etcd.control, GRPC_RAFT) * 30]
    assert {one.agreement for one in found} == {Agreement.AGREE}
    assert len({one.what for one in found}) > 10, "the revision did not move"
    assert "hash" in found[-1].what


def test_a_new_member_agrees_with_a_cluster_that_is_compacted_to_its_head(etcd):
    """``readings[0]`` holds each member's key count, and ``readings[1]`` its hash."""
    write_keys(etcd, "key", 30)
    compact_history(etcd)
    new = etcd.spare(0)
    retry_while_transient(etcd, lambda: etcd.control.admit(new, etcd.voters))
    etcd.boot(new)
    until(etcd, "its answer", lambda: new in etcd.control.observe([new]).reports)
    learning = GRPC_RAFT.compare(etcd.addresses())
    assert (learning.agreement, learning.readings[0].values[new]) == (Agreement.AGREE, "30 keys")
    raft_id = get_ids_by_address(etcd.control.observe(etcd.voters))[new]
    retry_while_transient(etcd, lambda: etcd.control.promote(raft_id, etcd.voters))
    until(etcd, "its vote", lambda: not etcd.control.observe([new]).reports[new].learns)
    voting = GRPC_RAFT.compare(etcd.addresses())
    assert (voting.agreement, len(voting.readings[1].values)) == (Agreement.AGREE, 4)


def test_member_that_lost_writes_is_detected_with_and_without_load(etcd, capsys):
    write_keys(etcd, "before")
    odd = list_followers(etcd)[0]
    sound = next(at for at in etcd.voters if at != odd)
    etcd.lose_writes(odd, lambda: [etcd.write(f"lost{number}", "x", sound) for number in range(5)])
    found = etcd.control.compare(etcd.voters)
    assert (found.odd, found.spare) == ((odd,), (odd,))
    assert f"only revision 6 on {odd}" in found.sentence  # etcd's initial 1, plus five writes
    with write_in_background(lambda number: etcd.write("one", str(number), sound)):
        assert [raft.compare(etcd.voters).odd for raft in (etcd.control, GRPC_RAFT)] == [(odd,)] * 2
    code = main(["raft", "check", "--dialect", "etcd", *(f"{at}:{CLIENT}" for at in etcd.voters)])
    page = " ".join(capsys.readouterr().out.split())
    assert code == 4  # a check failed
    assert f"FAIL copies: The data on {odd} differs" in page
    assert "`quorumshift replace`" in page


def test_agreement_is_unknown_when_a_member_does_not_respond(etcd, monkeypatch):
    # Too large to hash, so only keys are counted.
    monkeypatch.setattr(copies, "MAX_HASHED_BYTES", 0)
    assert GRPC_RAFT.compare(etcd.voters).what == "the number of keys at revision 1"
    gone = list_followers(etcd)[0]
    etcd.crash(gone)
    found = etcd.control.compare(etcd.voters)
    assert found.agreement == Agreement.UNKNOWN
    assert gone in found.sentence


def test_corrupt_and_nospace_alarms_are_attributed_to_the_right_member(etcd):
    members = get_ids_by_address(etcd.control.observe(etcd.voters))
    corrupt, full, _ = etcd.voters
    for at, alarm in ((full, "NOSPACE"), (corrupt, "CORRUPT")):
        body = {"action": "ACTIVATE", "memberID": members[at], "alarm": alarm}
        assert etcd.client.post(full, "/v3/maintenance/alarm", body, 5).ok

    def named():
        return {one.damaged for one in etcd.control.observe(etcd.voters).reports.values()}

    until(etcd, "the alarm at every member", lambda: named() == {(members[corrupt],)})
    reports = etcd.control.observe(etcd.voters).reports
    assert [at for at, one in reports.items() if one.no_space_reason] == [full]
