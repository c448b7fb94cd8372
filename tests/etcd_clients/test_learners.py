"""Shows why the starters send clients to the launcher's port, and not to etcd's own."""

import time

import pytest

from awsstage.cloudmap.hosts import write_hosts
from tests.etcd_clients.program import EtcdClients
from tests.launcher.tasks import launch_fleet
from tests.rehearsal.fleet import change_membership, find_etcd_leader, get_etcd_status, until

pytestmark = pytest.mark.slow

NAME = "orders.orders.internal"
ETCD_PORT, LAUNCHER_PORT = 2379, 8080
LEARNING_SECONDS = 3
"""How long the new member stays a learner, as if it had a large database to catch up on."""


def move_clients_to_a_learner(folder, port):
    """Remove the clients' voter while their name resolves to a learner, and return their report."""
    hosts = folder / "clients-hosts"
    with launch_fleet(folder, 2) as fleet:
        leader = until(lambda: find_etcd_leader(list(fleet.tasks)))
        (follower,) = set(fleet.tasks) - {leader}
        learner = fleet.listening()
        change_membership(leader, "add", peerURLs=[f"http://{learner}:2380"], isLearner=True)
        learner_id = until(lambda: get_etcd_status(learner)).raft_id
        write_hosts(hosts, {NAME: [follower]})
        with EtcdClients(f"{NAME}:{port}", hosts=hosts) as clients:
            write_hosts(hosts, {NAME: [learner]})
            change_membership(leader, "remove", ID=get_etcd_status(follower).raft_id)
            fleet.says(follower, "this member was removed")
            time.sleep(LEARNING_SECONDS)
            change_membership(leader, "promote", ID=learner_id)
            until(lambda: not get_etcd_status(learner).learner)
    return clients.report


def test_on_etcds_own_port_a_learner_ends_watches_and_waits_for_locks(tmp_path):
    """This needs etcd 3.6 or later. Clients retry the error that a 3.5 learner returns."""
    problems = move_clients_to_a_learner(tmp_path, ETCD_PORT).problems
    for kind in ("watch", "lock", "election"):
        assert "not supported for learner" in problems[kind][0]


def test_on_the_launchers_port_clients_never_reach_the_learner(tmp_path):
    report = move_clients_to_a_learner(tmp_path, LAUNCHER_PORT)
    report.check()
    assert not [call for call in report.failed_calls if "learner" in call]
