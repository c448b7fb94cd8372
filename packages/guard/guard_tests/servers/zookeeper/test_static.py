"""Tests a typical existing ZooKeeper ensemble: a static member list without ``reconfig``.

``bench.control`` is the adapter, and ``bench.lines`` maps each myid to its ``server.N`` entry.
"""

import contextlib

import pytest

from guard_tests.servers.zookeeper.cluster import Ensemble, needs_zookeeper
from quorumshift.cli.main import main
from quorumshift.domain.cluster.observation import MemberListSource
from quorumshift.domain.errors import ChangeRefused
from quorumshift_guard.servers.zookeeper.control import ZooKeeperRaft
from tests.servers.bench import find_agreed_leader, get_ids_by_address, until

pytestmark = [needs_zookeeper, pytest.mark.slow]


@pytest.fixture(scope="module")
def bench(tmp_path_factory):
    """An ensemble with IDs above 255, and local sessions, which don't involve the quorum."""
    folder = tmp_path_factory.mktemp("zookeeper")
    with contextlib.closing(
        Ensemble(folder, "localSessionsEnabled=true", first_id=1001)
    ) as ensemble:
        ensemble.control = ZooKeeperRaft(ensemble.client, managed=False)
        yield ensemble.found()


def test_static_ensemble_is_observed_with_confirmed_members_and_ids(bench):
    view = bench.control.observe(bench.voters)
    assert (view.membership, view.unknown, view.unsupported) == (MemberListSource.CONFIRMED, (), ())
    assert get_ids_by_address(view) == dict(
        zip(bench.voters, ("1001", "1002", "1003"), strict=True)
    )
    assert {at: report.raft_id for at, report in view.reports.items()} == get_ids_by_address(view)


def test_managed_membership_is_refused_if_reconfig_is_disabled(bench):
    managed = ZooKeeperRaft(bench.client)
    (why,) = managed.observe(bench.voters).unsupported
    assert "reconfigEnabled=true" in why
    with pytest.raises(ChangeRefused, match="reconfiguration is disabled"):
        managed.admit(bench.spare(0), bench.voters)


def test_raft_check_passes(bench, capsys):
    nodes = (f"{at}:2181" for at in bench.voters)
    assert main(["raft", "check", "--dialect", "zookeeper", *nodes]) == 0, capsys.readouterr()


def test_node_listing_only_itself_is_a_separate_cluster_and_rejoins_with_the_full_list(bench):
    assert bench.write("kept", "1", bench.voters[0])
    before = bench.control.observe(bench.voters)
    node = next(at for at in bench.voters if at != find_agreed_leader(before))
    myid = get_ids_by_address(before)[node]
    for alone in ("standaloneEnabled=true", "standaloneEnabled=false"):
        bench.crash(node)
        bench.configure(node, myid, {myid: bench.lines[myid]}, alone)
        bench.start(node)
        until(bench, alone, lambda: node in bench.control.observe(bench.voters).other_cluster)
        view = bench.control.observe(bench.voters)
        assert get_ids_by_address(view) == get_ids_by_address(before)
        assert find_agreed_leader(view) == find_agreed_leader(before)
        assert node not in view.reports

    bench.crash(node)
    bench.configure(node, myid, bench.lines)
    bench.start(node)
    bench.wait_whole()
    assert bench.read("kept", node) == "1"


def test_a_local_session_does_not_confirm_a_leader_without_followers(bench):
    at = find_agreed_leader(bench.control.observe(bench.voters))
    for other in set(bench.voters) - {at}:
        bench.freeze(other)
    assert bench.control.observe([at]).membership is MemberListSource.UNKNOWN
