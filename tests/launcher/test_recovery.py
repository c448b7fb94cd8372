"""Tests quorum recovery (docs/reference/recovery.md) with the ``RecoveryPort`` client and launchers
that run a real etcd."""

from __future__ import annotations

from pathlib import Path

import pytest

from quorumshift.adapters.control_port import RecoveryPort
from quorumshift.domain.cluster.observation import MemberListSource
from quorumshift.domain.errors import ChangeRefused, Transient
from quorumshift.servers.etcd.client import EtcdClient, EtcdSnapshots
from quorumshift.servers.etcd.control import EtcdRaft
from quorumshift_rehearsal.service.node import CLIENT_PORT, RECOVERY_PORT
from tests.launcher.tasks import get, launched, put
from tests.rehearsal.fleet import Fleet, leader, members, status, until

PORT = RecoveryPort(RECOVERY_PORT)


def raft_id(address: str) -> str:
    member_status = status(address)
    assert member_status is not None
    return member_status.raft_id


def have(expected: bool, *addresses: str) -> bool:
    """Return whether every task answers ``expected`` when asked if it has cluster data."""
    return PORT.have_data(addresses) == dict.fromkeys(addresses, expected)


def leads_alone(address: str) -> bool:
    view = EtcdRaft().observe([address])
    confirmed = view.membership is MemberListSource.CONFIRMED
    return confirmed and [member.address for member in view.members] == [address]


def lose(fleet: Fleet, addresses: list[str]) -> list[str]:
    """Kill these tasks, wait until there's no leader, and return the survivors' addresses."""
    for address in addresses:
        fleet.kill(address)
    survivors = list(fleet.tasks)
    until(lambda: leader(survivors) is None)
    return survivors


@pytest.mark.slow
def test_member_restarted_alone_keeps_its_data_and_the_other_survivor_leaves(
    tmp_path: Path,
) -> None:
    with launched(tmp_path, size=5) as fleet:
        assert put(next(iter(fleet.tasks)), "before", "1") == 200
        chosen, other = lose(fleet, list(fleet.tasks)[2:])
        new = fleet.start()
        assert have(True, chosen, other)
        until(lambda: have(False, new))
        PORT.restart_alone(chosen, raft_id(chosen))
        until(lambda: leads_alone(chosen))
        until(lambda: get(chosen, "before") == "1")
        until(lambda: have(False, other))
        assert get(other, "before") == "1", "it forwards now"


@pytest.mark.slow
def test_restart_alone_is_refused_with_a_live_quorum_or_the_wrong_member_id(tmp_path: Path) -> None:
    with launched(tmp_path) as fleet:
        first, *others = fleet.tasks
        ours = raft_id(first)
        with pytest.raises(ChangeRefused, match=r"cannot restart .* still has a quorum"):
            PORT.restart_alone(first, ours)
        lose(fleet, others)
        with pytest.raises(ChangeRefused, match=f"this task runs member {ours}, not 7"):
            PORT.restart_alone(first, "7")
        assert len(members(first)) == 3


@pytest.mark.slow
def test_new_task_restores_a_snapshot_after_every_member_is_lost(tmp_path: Path) -> None:
    with launched(tmp_path) as fleet:
        first = next(iter(fleet.tasks))
        assert put(first, "before", "1") == 200
        data = list(EtcdSnapshots(EtcdClient(CLIENT_PORT)).snapshot(first, 60))
        size = sum(map(len, data))
        assert put(first, "after", "1") == 200
        for address in list(fleet.tasks):
            fleet.kill(address)
        chosen, other = fleet.start(), fleet.start()
        until(lambda: have(False, chosen, other))
        with pytest.raises(ChangeRefused, match="the snapshot cannot be restored"):
            PORT.restore(chosen, 4, [b"none"], 600)
        PORT.restore(chosen, size, data, 600)
        until(lambda: leads_alone(chosen))
        until(lambda: get(other, "before") == "1")
        assert get(other, "after") is None
        with pytest.raises(ChangeRefused, match="this task already has cluster data"):
            PORT.restore(chosen, size, data, 600)
        with pytest.raises(ChangeRefused, match="still has a quorum"):
            PORT.restore(other, size, data, 600)


def test_unreachable_task_has_unknown_data_and_recovery_calls_raise_transient() -> None:
    assert PORT.have_data(["127.0.0.77"]) == {"127.0.0.77": None}
    assert PORT.have_data([]) == {}
    with pytest.raises(Transient, match=r"Cannot restart 127\.0\.0\.77 as a single-node cluster"):
        PORT.restart_alone("127.0.0.77", "7")
    with pytest.raises(Transient, match=r"Cannot start 127\.0\.0\.77 from the snapshot"):
        PORT.restore("127.0.0.77", 1, [b"1"], 600)
