"""Tests quorum recovery (docs/guides/recovery.md) with the ``RecoveryPort`` client and launchers
that run a real etcd.

A fleet has three tasks by default. ``restore`` takes an address, the snapshot's size, its chunks
and a timeout in seconds.
"""

from pathlib import Path

import pytest

from quorumshift.adapters.control_port import RecoveryPort
from quorumshift.domain.cluster.observation import MemberListSource
from quorumshift.domain.errors import ChangeRefused, Transient
from quorumshift.servers.etcd.client import EtcdClient, EtcdSnapshots
from quorumshift.servers.etcd.control import EtcdRaft
from quorumshift_rehearsal.service.node import CLIENT_PORT, RECOVERY_PORT
from tests.launcher.tasks import get_key, launch_fleet, put_key
from tests.rehearsal.fleet import Fleet, find_etcd_leader, get_etcd_status, list_etcd_members, until

RECOVERY_CLIENT = RecoveryPort(RECOVERY_PORT)


def read_raft_id(address: str) -> str:
    member_status = get_etcd_status(address)
    assert member_status is not None
    return member_status.raft_id


def all_report_has_data(expected: bool, *addresses: str) -> bool:
    """Return whether every task answers ``expected`` when asked if it has cluster data."""
    return RECOVERY_CLIENT.have_data(addresses) == dict.fromkeys(addresses, expected)


def is_single_node_cluster(address: str) -> bool:
    view = EtcdRaft().observe([address])
    confirmed = view.membership is MemberListSource.CONFIRMED
    return confirmed and [member.address for member in view.members] == [address]


def kill_quorum(fleet: Fleet, addresses: list[str]) -> list[str]:
    """Kill these tasks, wait until there's no leader, and return the survivors' addresses."""
    for address in addresses:
        fleet.kill(address)
    survivors = list(fleet.tasks)
    until(lambda: find_etcd_leader(survivors) is None)
    return survivors


@pytest.mark.slow
def test_member_restarted_alone_keeps_its_data_and_the_other_survivor_leaves(
    tmp_path: Path,
) -> None:
    with launch_fleet(tmp_path, size=5) as fleet:
        assert put_key(next(iter(fleet.tasks)), "before", "1") == 200
        chosen, other = kill_quorum(fleet, list(fleet.tasks)[2:])
        new = fleet.start()
        assert all_report_has_data(True, chosen, other)
        until(lambda: all_report_has_data(False, new))
        RECOVERY_CLIENT.restart_alone(chosen, read_raft_id(chosen))
        until(lambda: is_single_node_cluster(chosen))
        until(lambda: get_key(chosen, "before") == "1")
        until(lambda: all_report_has_data(False, other))
        assert get_key(other, "before") == "1", "it forwards now"


@pytest.mark.slow
def test_restart_alone_is_refused_with_a_live_quorum_or_the_wrong_member_id(tmp_path: Path) -> None:
    with launch_fleet(tmp_path) as fleet:
        first, *others = fleet.tasks
        ours = read_raft_id(first)
        with pytest.raises(ChangeRefused, match=r"cannot restart .* still has a quorum"):
            RECOVERY_CLIENT.restart_alone(first, ours)
        kill_quorum(fleet, others)
        with pytest.raises(ChangeRefused, match=f"this task runs member {ours}, not 7"):
            RECOVERY_CLIENT.restart_alone(first, "7")
        assert len(list_etcd_members(first)) == 3


@pytest.mark.slow
def test_new_task_restores_a_snapshot_after_every_member_is_lost(tmp_path: Path) -> None:
    with launch_fleet(tmp_path) as fleet:
        first = next(iter(fleet.tasks))
        assert put_key(first, "before", "1") == 200
        data = list(EtcdSnapshots(EtcdClient(CLIENT_PORT)).snapshot(first, 60))
        size = sum(map(len, data))
        assert put_key(first, "after", "1") == 200
        for address in list(fleet.tasks):
            fleet.kill(address)
        chosen, other = fleet.start(), fleet.start()
        until(lambda: all_report_has_data(False, chosen, other))
        with pytest.raises(ChangeRefused, match="the snapshot cannot be restored"):
            RECOVERY_CLIENT.restore(chosen, 4, [b"none"], 600)
        RECOVERY_CLIENT.restore(chosen, size, data, 600)
        until(lambda: is_single_node_cluster(chosen))
        until(lambda: get_key(other, "before") == "1")
        assert get_key(other, "after") is None
        with pytest.raises(ChangeRefused, match="this task already has cluster data"):
            RECOVERY_CLIENT.restore(chosen, size, data, 600)
        with pytest.raises(ChangeRefused, match="still has a quorum"):
            RECOVERY_CLIENT.restore(other, size, data, 600)


def test_unreachable_task_has_unknown_data_and_recovery_calls_raise_transient() -> None:
    assert RECOVERY_CLIENT.have_data(["127.0.0.77"]) == {"127.0.0.77": None}
    assert RECOVERY_CLIENT.have_data([]) == {}
    with pytest.raises(Transient, match=r"Cannot restart 127\.0\.0\.77 as a single-node cluster"):
        RECOVERY_CLIENT.restart_alone("127.0.0.77", "7")
    with pytest.raises(Transient, match=r"Cannot start 127\.0\.0\.77 from the snapshot"):
        RECOVERY_CLIENT.restore("127.0.0.77", 1, [b"1"], 600)
