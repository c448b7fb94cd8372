"""Tests when the launcher starts and stops etcd. On an empty disk, it must never create a second
cluster or use another task's member ID.

On the control port (``post_to_control_port``), ``/member`` reports whether the task has
``data``, and whether it's still ``fresh`` enough to found a cluster. ``/bootstrap`` takes a
``fleet.record()``, which lists the founding tasks, and returns 202 to accept it or 409 to refuse
it.

``launch_fleet(path, n)`` starts a cluster of n tasks. ``fleet.listening()`` starts another task,
which isn't a member, and returns its address. ``fleet.etcd(address)`` is the PID of the task's
etcd, or ``None``.
"""

import os
import signal

import pytest

from quorumshift.servers.etcd.launcher.client import Member
from quorumshift.servers.etcd.launcher.member import InitialCluster, find_admission
from tests.launcher.tasks import PYTHON, get_key, launch_fleet, put_key, request_json, run_command
from tests.rehearsal.fleet import (
    change_membership,
    find_etcd_leader,
    get_etcd_status,
    list_etcd_members,
    post_to_control_port,
    until,
)

pytestmark = pytest.mark.extended

VOTER = Member("1", "first", "10.0.0.1", learner=False)
"""A member's ID, name and address. etcd leaves the name empty until the member has started."""


def test_a_new_learner_joins_with_exactly_the_listed_members():
    listed = [VOTER, Member("2", "", "10.0.0.2", learner=True)]
    joins = InitialCluster({"10.0.0.1": "first", "10.0.0.2": "us"}, raft_id="2")
    assert find_admission("10.0.0.2", "us", listed) == joins


@pytest.mark.parametrize(
    "entry",
    [
        pytest.param(Member("2", "", "10.0.0.3", learner=True), id="another-address"),
        pytest.param(Member("2", "", "10.0.0.2", learner=False), id="a-voter"),
        pytest.param(Member("2", "earlier", "10.0.0.2", learner=True), id="a-learner-that-ran"),
        pytest.param(Member("9", "", "10.0.0.2", learner=True), id="a-list-before-our-removal"),
    ],
)
def test_task_joins_only_as_an_unstarted_unremoved_learner_at_its_own_address(entry):
    assert find_admission("10.0.0.2", "us", [VOTER, entry], removed={"9"}) is None


def test_a_task_is_healthy_without_a_cluster_and_starts_none(tmp_path):
    with launch_fleet(tmp_path, 0) as fleet:
        address = fleet.listening()
        fleet.says(address, "waiting to be added")
        said = post_to_control_port(address, "/member")[1]
        assert (said["data"], said["fresh"]) == (False, True)
        assert fleet.etcd(address) is None
        health = ["/bin/sh", "-c", f"cd {fleet.disks[0]} && {PYTHON} {fleet.launcher} health"]
        assert run_command(health).returncode == 0
        assert fleet.terminate(address) == 0
        assert "the launcher did not respond" in run_command(health).stderr


@pytest.mark.parametrize(
    "body",
    [
        {},
        {"cluster": "a", "nodes": 3},
        {"cluster": "a,b=c", "nodes": []},
        {"cluster": 1, "nodes": []},
    ],
)
def test_malformed_bootstrap_request_gets_status_400(tmp_path, body):
    with launch_fleet(tmp_path, 0) as fleet:
        address = fleet.listening()
        assert post_to_control_port(address, "/bootstrap", **body)[0] == 400
        assert post_to_control_port(address, "/member")[1]["fresh"]


def test_new_task_at_a_dead_founders_address_refuses_to_bootstrap_in_its_place(tmp_path):
    with launch_fleet(tmp_path, 0) as fleet:
        first, second, dying = (fleet.start() for _ in range(3))
        record = fleet.record()
        fleet.kill(dying)
        fleet.listening(address=dying)
        for _ in range(2):  # the Lambda function may run twice
            answers = [
                post_to_control_port(at, "/bootstrap", **record)[0] for at in (first, second, dying)
            ]
            assert answers == [202, 202, 409]
        until(lambda: put_key(dying, "key", "forwarded") == 200)
        assert not list_etcd_members(first)[dying].learner
        assert fleet.etcd(dying) is None
        assert post_to_control_port(first, "/bootstrap", **fleet.record("second"))[0] == 409

        fleet.kill(first)
        fleet.kill(second)
        assert post_to_control_port(dying, "/bootstrap", **record)[0] == 409
        assert post_to_control_port(dying, "/member")[1]["fresh"] is False
        assert "run `quorumshift recover`" in fleet.log(dying).read_text()


@pytest.mark.slow
def test_founders_that_get_the_bootstrap_request_late_still_join(tmp_path):
    with launch_fleet(tmp_path, 0) as fleet:
        nodes = [fleet.start() for _ in range(5)]
        record = fleet.record()
        for address in nodes[:3]:
            post_to_control_port(address, "/bootstrap", **record)
        until(lambda: put_key(nodes[4], "key", "early") == 200)
        for address in nodes[3:]:
            assert post_to_control_port(address, "/bootstrap", **record)[0] == 202
        until(lambda: all(get_key(at, "key", port=2379) == "early" for at in nodes))


def test_a_task_joins_survives_its_removal_and_joins_again(tmp_path):
    with launch_fleet(tmp_path, 1) as fleet:
        (via,) = fleet.tasks
        task = fleet.listening()
        ids = []
        for value in ("once", "again"):
            change_membership(via, "add", peerURLs=[f"http://{task}:2380"], isLearner=True)
            until(lambda: get_etcd_status(task))
            ids.append(get_etcd_status(task).raft_id)
            assert put_key(task, "key", value) == 200
            change_membership(via, "remove", ID=ids[-1])
            until(lambda: post_to_control_port(task, "/member")[1]["data"] is False)
            assert get_key(task, "key") == value
        assert ids[0] != ids[1]
        assert not (fleet.disks[1] / "etcd").exists()  # the removed task's data directory


def test_an_etcd_that_crashes_is_started_again_on_its_data(tmp_path):
    with launch_fleet(tmp_path, 1) as fleet:
        (address,) = fleet.tasks
        assert put_key(address, "key", "kept") == 200
        os.kill(fleet.etcd(address), signal.SIGKILL)
        fleet.says(address, "etcd was killed by signal 9. Restarting it")
        until(lambda: get_key(address, "key") == "kept")


def test_etcd_exits_when_its_launcher_is_killed(tmp_path):
    with launch_fleet(tmp_path, 1) as fleet:
        (address,) = fleet.tasks
        fleet.kill(address)
        until(lambda: get_etcd_status(address) is None)


@pytest.mark.slow
def test_after_sigterm_a_voter_stays_until_its_vote_is_removed(tmp_path):
    with launch_fleet(tmp_path, 0) as fleet:
        nodes = [fleet.start(QUORUMSHIFT_STOP_SECONDS="600") for _ in range(3)]
        fleet.bootstrap()
        via = until(lambda: find_etcd_leader(nodes))
        stopping = next(address for address in nodes if address != via)
        fleet.tasks[stopping].send_signal(signal.SIGTERM)
        until(lambda: request_json(stopping, "/livez")[0] == 503)
        change_membership(via, "remove", ID=until(lambda: get_etcd_status(stopping)).raft_id)
        assert fleet.wait(stopping, 60) == 0


def test_after_sigterm_a_voter_that_is_never_removed_still_exits_cleanly(tmp_path):
    with launch_fleet(tmp_path, 0) as fleet:
        address = fleet.start(QUORUMSHIFT_STOP_SECONDS="4")
        fleet.bootstrap()
        until(lambda: get_etcd_status(address))
        assert fleet.terminate(address) == 0
        assert get_etcd_status(address) is None
