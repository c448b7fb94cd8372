"""Tests what a node reports about its server, and how halted nodes are compared."""

import pytest

from quorumshift.domain.cluster.replica_consistency import Agreement
from quorumshift.domain.cluster.server_state import Package, ServerState, Shortage, Stuck
from quorumshift.servers.http.control import read_status
from tests.servers.http.test_data import ADDRESSES, A, B, C, Cluster

PACKAGE = {"package": {"language": "go", "version": "0.13.0"}}


def test_the_state_is_read_from_a_status_and_from_a_refusal():
    cluster = Cluster()
    cluster.statuses[A] |= {
        **PACKAGE,
        "restarts": 2,
        "full": "disk",
        "halted": {"index": 7, "unacknowledged": True},
    }
    cluster.statuses[C] = {"error": "stuck", "stuck": "badSnapshot", "restarts": 1}
    cluster.statuses[C] |= {"id": C, "lastTerm": 2, "lastIndex": 8}
    view = cluster.observe(ADDRESSES)
    assert view.servers == {
        A: ServerState(
            Package("go", "0.13.0"), 2, Shortage.DISK, halted_at=7, is_halt_unacknowledged=True
        ),
        B: ServerState(),
        C: ServerState(restarts=1, stuck=Stuck.BAD_SNAPSHOT, stuck_id=C, stuck_log=(2, 8)),
    }
    assert set(view.reports) == {A, B}


@pytest.mark.parametrize("key", ["package", "restarts", "full", "halted", "stuck"])
@pytest.mark.parametrize("value", [None, True, -1, 1.5, "x", [], {}, {"index": "7", "language": 1}])
def test_a_malformed_field_is_ignored(key, value):
    status = read_status(A, Cluster().statuses[A] | {key: value})
    assert (status.report.raft_id, status.server) == (A, ServerState())


def halt(*addresses):
    cluster = Cluster()
    for address in addresses:
        cluster.statuses[address]["halted"] = {"index": 7}
        del cluster.states[address]
    return cluster


@pytest.mark.parametrize("halted", [ADDRESSES, (A, B)])
def test_nothing_waits_for_the_checksums_of_halted_nodes(halted):
    comparison = halt(*halted).compare(ADDRESSES)
    assert (comparison.agreement, comparison.lacking) == (Agreement.UNSUPPORTED, halted)
    assert "halted before log entry 7" in comparison.sentence


def test_the_nodes_that_are_not_halted_are_still_compared():
    cluster = halt(C)
    assert cluster.compare(ADDRESSES).agreement is Agreement.AGREE
    cluster.states[B] = "other"
    assert cluster.compare(ADDRESSES).agreement is Agreement.DIFFER
