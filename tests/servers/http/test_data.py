"""Tests snapshots, checksums and holds against scripted replies. The examples test real ones."""

import hashlib
import threading
from http.server import BaseHTTPRequestHandler, HTTPServer

import pytest

from quorumshift.adapters.access import Access
from quorumshift.adapters.connection import NotSent
from quorumshift.adapters.http import JsonResponse
from quorumshift.domain.cluster.replica_consistency import Agreement
from quorumshift.domain.cluster.unfinished_restore import Fence
from quorumshift.domain.errors import SnapshotFailed, Transient
from quorumshift.servers.http.checksums import Checksum, compare_checksums
from quorumshift.servers.http.control import read_status
from quorumshift.servers.http.snapshots import INDEX_HEADER, HttpSnapshots
from quorumshift.servers.http.standard import StandardRaft
from tests.servers.http.contract import validate_request, validate_response

A, B, C = ADDRESSES = ("127.0.0.1", "127.0.0.2", "127.0.0.3")
SNAPSHOT = b"state" + hashlib.sha256(b"state").digest()


class Cluster(StandardRaft):
    """``A`` leads. Each node in ``states`` reports that value after the next checksum entry."""

    comparison_seconds = 0.2

    def __init__(self, addresses=ADDRESSES):
        super().__init__(8081)
        members = [{"id": address, "address": address, "role": "voter"} for address in addresses]
        shared = {"cluster": "ours", "term": 2, "leader": A, "lastIndex": 9, "appliedIndex": 9}
        shared |= {"members": members, "membersCommitted": True, "checksum": None, "hold": None}
        self.statuses = {address: {"id": address, **shared} for address in addresses}
        self.states = dict.fromkeys(addresses, "same")
        self.reports_next = {}
        self.entries = 0

    def _call(self, method, address, path, body, seconds):
        validate_request(method, path, body)
        if address not in self.statuses:
            raise NotSent("connection refused")
        if path == "/raft/status":
            code = 503 if "error" in self.statuses[address] else 200
            validate_response(method, path, code, self.statuses[address])
            return JsonResponse(code, self.statuses[address])
        if path == "/raft/hold":
            self.statuses[address]["hold"] = body
            return JsonResponse(204, {})
        self.entries += 1
        for node, value in self.states.items():
            self.statuses[node]["checksum"] = {"index": 9 + self.entries, "value": value}
        for node, checksum in self.reports_next.items():
            self.statuses[node]["checksum"] = checksum
        return JsonResponse(204, {})


def test_equal_checksums_agree_and_a_different_one_does_not():
    cluster = Cluster()
    assert cluster.compare(ADDRESSES).agreement is Agreement.AGREE
    cluster.states[C] = "other"
    comparison = cluster.compare(ADDRESSES)
    assert (comparison.separates(A, B), comparison.separates(A, C)) == (False, True)


def test_a_later_copy_is_outvoted():
    whole = Checksum(9, "whole")
    comparison = compare_checksums({A: whole, B: whole, C: Checksum(9, "less", since=5)}, {})
    assert [comparison.can_spare(address) for address in ADDRESSES] == [False, False, True]


@pytest.mark.parametrize("stuck", [(C,), ADDRESSES])
def test_an_earlier_checksum_proves_nothing(stuck):
    cluster = Cluster()
    cluster.compare(ADDRESSES)
    for address in stuck:
        del cluster.states[address]
    assert cluster.compare(ADDRESSES).agreement is Agreement.UNKNOWN


def test_a_silent_node_makes_the_comparison_unknown():
    cluster = Cluster()
    del cluster.statuses[C]
    comparison = cluster.compare(ADDRESSES)
    assert comparison.agreement is Agreement.UNKNOWN
    assert f"{C} did not return its status" in comparison.sentence


def test_a_release_without_checksums_is_deployable_and_gets_no_log_entry():
    cluster = Cluster()
    del cluster.statuses[C]["checksum"]
    assert (cluster.compare(ADDRESSES).agreement, cluster.entries) == (Agreement.UNSUPPORTED, 0)


@pytest.mark.parametrize(
    ("value", "agreement"), [("same", Agreement.UNSUPPORTED), ("other", Agreement.DIFFER)]
)
def test_only_checksums_of_one_format_are_compared(value, agreement):
    checksums = {A: Checksum(9, "same"), B: Checksum(9, value), C: Checksum(9, "new", "v2")}
    assert compare_checksums(checksums, {}).agreement is agreement


@pytest.mark.parametrize(
    ("previous", "own", "agreement"),
    [
        ("same", "new", Agreement.AGREE),
        ("other", "new", Agreement.DIFFER),
        ("same", "other", Agreement.DIFFER),
    ],
)
def test_two_releases_are_compared_in_each_format_that_they_share(previous, own, agreement):
    reported = {"index": 9, "format": "v2", "value": own, "previous": {"": previous}}
    checksums = {
        A: Checksum(9, "same"),
        B: Checksum(9, "new", "v2", previous={"": "same"}),
        C: read_status(C, Cluster().statuses[C] | {"checksum": reported}).checksum,
    }
    assert compare_checksums(checksums, {}).agreement is agreement


@pytest.mark.parametrize(
    "reported",
    [
        "text",
        {"value": "same"},
        {"index": 10, "value": ""},
        {"index": 10, "value": "x" * 161},
        {"index": 10, "value": "same", "since": -1},
        {"index": 10, "value": "same", "previous": ["1"]},
        {"index": 10, "value": "same", "previous": {"1": 7}},
    ],
)
def test_an_invalid_checksum_counts_as_unread_and_hides_no_status(reported, monkeypatch):
    monkeypatch.setattr(f"{__name__}.validate_response", lambda *_: None)
    cluster = Cluster()
    del cluster.states[C]
    cluster.statuses[C]["checksum"] = reported
    assert set(cluster.observe(ADDRESSES).reports) == {*ADDRESSES}
    cluster.statuses[C]["checksum"], cluster.reports_next = None, {C: reported}
    comparison = cluster.compare(ADDRESSES)
    assert (comparison.agreement, comparison.spare) == (Agreement.UNKNOWN, (C,))
    assert f"{C} reported an invalid checksum" in comparison.sentence


def test_a_release_whose_checksums_are_all_invalid_is_not_compared():
    comparison = compare_checksums(dict.fromkeys(ADDRESSES, Checksum(9, problem="empty")), {})
    assert (comparison.agreement, comparison.lacking) == (Agreement.UNSUPPORTED, ADDRESSES)


def test_an_invalid_checksum_hides_no_difference_between_the_others():
    checksums = {A: Checksum(9, "one"), B: Checksum(9, "other"), C: Checksum(9, problem="empty")}
    comparison = compare_checksums(checksums, {})
    assert (comparison.agreement, comparison.spare) == (Agreement.DIFFER, ())


@pytest.mark.parametrize("has_status", [False, True])
def test_a_node_reports_that_it_refused_a_snapshot(has_status):
    cluster = Cluster()
    cluster.statuses[C] = (cluster.statuses[C] if has_status else {"error": "no data"}) | {
        "refusedSnapshot": True
    }
    view = cluster.observe(ADDRESSES)
    assert (view.refused_snapshot, C in view.reports) == ((C,), has_status)


@pytest.mark.parametrize("since", [5, 0], ids=["later", "tied or not reported"])
def test_newcomers_do_not_outvote_the_oldest_copy(since):
    copied = Checksum(9, "lacks a key", since=since)
    comparison = compare_checksums({A: Checksum(9, "whole"), B: copied, C: copied}, {})
    assert comparison.agreement is Agreement.DIFFER
    assert not any(map(comparison.can_spare, ADDRESSES))
    assert not comparison.outvotes(A)
    assert "replace" not in comparison.sentence


def test_a_checksum_that_may_quote_data_is_not_printed():
    values = {A: "9f3a", B: "9f3a", C: "alice,hunter2"}
    sentence = compare_checksums({at: Checksum(9, one) for at, one in values.items()}, {}).sentence
    assert "checksum 9f3a" in sentence
    assert "hunter2" not in sentence


def test_a_mark_ends_with_the_leaders_term():
    cluster = Cluster()
    cluster.mark_restore("s3://kept/good.db", A, at=7)
    assert cluster.observe(ADDRESSES).restore.began == 7
    for status in cluster.statuses.values():
        status["term"] += 1
    assert cluster.observe(ADDRESSES).restore is None


def test_a_node_is_fenced_only_once_it_stops_leading():
    cluster = Cluster([A])
    cluster.fence("s3://kept/good.db", Fence(B, "s3://kept/undo.db", at=7), A)
    assert not cluster.observe([A]).restore.blocks_writes
    cluster.statuses[A]["leader"] = None
    assert cluster.observe([A]).restore.fence == Fence(B, "s3://kept/undo.db", 7, A, A)


def download(status=200, index="9", content=SNAPSHOT):
    class Handler(BaseHTTPRequestHandler):
        def do_GET(self):
            self.send_response(status)
            if index:
                self.send_header(INDEX_HEADER, index)
            self.end_headers()
            self.wfile.write(content)

    with HTTPServer((A, 0), Handler) as server:
        threading.Thread(target=server.handle_request, daemon=True).start()
        return b"".join(HttpSnapshots(Cluster(), server.server_port, Access()).snapshot(A, 60))


def test_a_snapshot_is_passed_on_unchanged():
    assert download() == SNAPSHOT


@pytest.mark.parametrize(
    ("reply", "error", "text"),
    [
        ({"status": 404}, SnapshotFailed, "does not implement GET /raft/snapshot"),
        ({"status": 401}, SnapshotFailed, "Check the token"),
        ({"status": 503}, Transient, "returned 503"),
        ({"index": ""}, SnapshotFailed, INDEX_HEADER),
        ({"index": "8"}, SnapshotFailed, "from index 8, although it had applied 9"),
        ({"content": SNAPSHOT[:-1]}, Transient, "SHA-256"),
        ({"content": b""}, Transient, "SHA-256"),
    ],
)
def test_a_snapshot_that_cannot_be_trusted_is_refused(reply, error, text):
    with pytest.raises(error, match=text):
        download(**reply)
