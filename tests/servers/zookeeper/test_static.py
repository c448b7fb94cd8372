"""An ensemble as teams run it today: a static list, no ``reconfig``, and default options."""

import contextlib

import pytest

from quorumshift.cli.main import main
from quorumshift.domain.cluster.observation import MemberListSource
from quorumshift.domain.errors import ChangeRefused
from quorumshift.servers.zookeeper.control import ZooKeeperRaft
from tests.servers.bench import ids, leader, until
from tests.servers.zookeeper.cluster import Ensemble, needs_zookeeper

pytestmark = [needs_zookeeper, pytest.mark.slow]


@pytest.fixture(scope="module")
def bench(tmp_path_factory):
    """With ids above 255, and with sessions that no quorum knows."""
    folder = tmp_path_factory.mktemp("zookeeper")
    with contextlib.closing(Ensemble(folder, "localSessionsEnabled=true", first_id=1001)) as made:
        made.control = ZooKeeperRaft(made.client, managed=False)
        yield made.found()


def test_it_is_read_without_any_option(bench):
    view = bench.control.observe(bench.voters)
    assert (view.membership, view.unknown, view.unsupported) == (MemberListSource.CONFIRMED, (), ())
    assert ids(view) == dict(zip(bench.voters, ("1001", "1002", "1003"), strict=True))
    assert {at: report.raft_id for at, report in view.reports.items()} == ids(view)


def test_managed_membership_is_refused_by_name(bench):
    managed = ZooKeeperRaft(bench.client)
    (why,) = managed.observe(bench.voters).unsupported
    assert "reconfigEnabled=true" in why
    with pytest.raises(ChangeRefused, match="reconfiguration is disabled"):
        managed.admit(bench.spare(0), bench.voters)


def test_raft_check_passes(bench, capsys):
    nodes = (f"{at}:2181" for at in bench.voters)
    assert main(["raft", "check", "--dialect", "zookeeper", *nodes]) == 0, capsys.readouterr()


def test_a_node_without_the_list_is_another_cluster_and_with_it_rejoins_on_an_empty_disk(bench):
    assert bench.write("kept", "1", bench.voters[0])
    before = bench.control.observe(bench.voters)
    node = next(at for at in bench.voters if at != leader(before))
    myid = ids(before)[node]
    for alone in ("standaloneEnabled=true", "standaloneEnabled=false"):
        bench.crash(node)
        bench.configure(node, myid, {myid: bench.lines[myid]}, alone)
        bench.start(node)
        until(bench, alone, lambda: node in bench.control.observe(bench.voters).other_cluster)
        view = bench.control.observe(bench.voters)
        assert ids(view) == ids(before)
        assert leader(view) == leader(before)
        assert node not in view.reports

    bench.crash(node)
    bench.configure(node, myid, bench.lines)
    bench.start(node)
    bench.wait_whole()
    assert bench.read("kept", node) == "1"


def test_a_local_session_does_not_confirm_a_leader_without_followers(bench):
    at = leader(bench.control.observe(bench.voters))
    for other in set(bench.voters) - {at}:
        bench.freeze(other)
    assert bench.control.observe([at]).membership is MemberListSource.UNKNOWN
