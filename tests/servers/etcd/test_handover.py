"""Tests the handover planner on a real etcd cluster, from three blue voters to three green ones."""

import itertools
import time

import pytest

from quorumshift.domain.cluster.health import Decision, assess_termination
from quorumshift.domain.cluster.observation import Colour
from quorumshift.domain.cluster.state import ClusterState
from quorumshift.domain.handover.iteration import next_iteration
from tests.servers.bench import until
from tests.servers.etcd.cluster import EtcdBench
from tests.servers.handover import HandoverDriver, Writer

pytestmark = pytest.mark.slow


@pytest.mark.seam("etcd")
def test_handover_changes_one_voter_at_a_time_and_loses_no_acknowledged_write(
    etcd: EtcdBench,
) -> None:
    handover, writer = HandoverDriver(etcd), Writer(etcd, etcd.addresses)
    with writer.writing():
        began = time.monotonic()
        handover.run()
        took = time.monotonic() - began
        seen = handover.observe()
        verdict = assess_termination(seen, Colour.BLUE, handover.policy)
        assert verdict.decision is Decision.PROCEED, verdict.sentence
        for address in etcd.voters:
            if etcd.running(address):
                etcd.crash(address)  # all of blue ends at once
        written = len(writer.acknowledged)
        while len(writer.acknowledged) < written + 20:
            etcd.pause()

    print(
        f"{took:.1f} s, {len(writer.acknowledged)} writes, longest {writer.longest * 1000:.0f} ms"
    )
    assert {node.address for node in seen.voters} == set(handover.green)
    steps = list(itertools.pairwise(handover.voters))  # successive sets of voters
    assert all(len(before ^ after) <= 1 for before, after in steps), "one voter at a time"
    lost = [
        key
        for key in writer.acknowledged
        if etcd.read(key, handover.green[0]) != key.removeprefix("key-")
    ]
    assert lost == []


def test_quorum_survives_a_rollback_while_a_green_voter_is_frozen(etcd: EtcdBench) -> None:
    """The rollback starts when one blue and three green nodes vote, and all three available locks
    are in use."""
    handover = HandoverDriver(etcd)

    def one_blue_is_left() -> bool:
        voters = {node.address for node in handover.observe().voters}
        return len(voters) == 4 and voters > set(handover.green)

    handover.run(until=one_blue_is_left)
    seen = handover.observe()
    green = [node for node in seen.voters if node.colour is Colour.GREEN]
    locked = [node for node in green if node.task in handover.locks.until]
    frozen, other, *_ = (n for n in locked if n.report and n.report.leader != n.raft_id)
    etcd.freeze(frozen.address)

    look = ClusterState(handover.observe(), stopped=True)
    back = next_iteration(
        look, Colour.GREEN, handover.last, None, etcd.control.dialect, handover.policy
    )
    assert len(back.plan.path) > 1, back.reason
    for row in back.plan.path:
        assert set(row.voters) & set(handover.green) <= set(row.locked)

    for node in green:
        if node not in locked:  # what a rollback does
            etcd.crash(node.address)
    until(etcd, "a write", lambda: etcd.write("after", "the rollback", other.address))
