"""Restores snapshots onto the etcd starter, with real etcd and the real stacks.

``test_acceptance.py`` restores and undoes on both blue/green engines. Like it, each test runs this
module as a program.
"""

import contextlib
import json
import re
import subprocess
import sys
import time
from pathlib import Path

import pytest

from quorumshift.domain.cluster.unfinished_restore import Fence
from quorumshift.domain.errors import Transient
from quorumshift.servers.etcd.control import EtcdRaft
from quorumshift.servers.statuses import leader_of, locate_member
from tests.service_lifecycle.restoring import (
    call_etcd,
    connect_as_root,
    find_deployment_snapshot,
    list_keys,
    observe_cluster,
    restore_and_undo,
    wait_for,
    wait_until_whole,
)
from tests.service_lifecycle.terminal import Terminal

pytestmark = [pytest.mark.slow, pytest.mark.timeout(3600)]

USAGE, REFUSED = 2, 4
KEY = "precious"
QUOTA = "service.environment.ETCD_QUOTA_BACKEND_BYTES"
ALARMS = "/v3/maintenance/alarm"


def run_as_program(scenario, engine, folder):
    command = [sys.executable, "-m", __name__, scenario.__name__, engine, folder]
    subprocess.run(command, cwd=Path(__file__).parents[2], check=True)


@pytest.mark.guard
def test_a_rolling_service_restores_deleted_keys_and_undoes_that(tmp_path):
    run_as_program(restore_deleted_key, "rolling", tmp_path)


@pytest.mark.parametrize("engine", ["ecs", "rolling"])
def test_an_interrupted_restore_is_left_alone_until_the_advised_command_runs(engine, tmp_path):
    run_as_program(finish_interrupted_restore, engine, tmp_path)


def test_restored_data_survives_a_total_loss_and_a_new_install_without_daily_snapshots(tmp_path):
    run_as_program(lose_every_task_and_then_reinstall, "codedeploy", tmp_path)


@pytest.mark.guard
def test_a_total_loss_after_a_restore_brings_a_rolling_services_restored_data_back(tmp_path):
    run_as_program(lose_every_task_after_a_restore, "rolling", tmp_path)


def test_a_snapshot_over_the_quota_is_restored_after_a_total_loss_and_its_advice_works(tmp_path):
    run_as_program(restore_snapshot_over_the_quota, "codedeploy", tmp_path)


def save_snapshot(service, name):
    """Save a snapshot of the leader as ``recover`` does, under a deployment's name."""
    view = observe_cluster(service)
    _, leader = locate_member(leader_of(view), view)
    event = {"execution": {"name": name, "startTime": "2027-01-01T00:00:00Z"}, "address": leader}
    function = service.configuration.names.function("SaveSnapshot")
    response = service.world.client("lambda").invoke(
        FunctionName=function, Payload=json.dumps(event)
    )
    return json.load(response["Payload"])["location"]


def lose_every_task(service):
    lost = set(service.list_tasks())
    for task in lost:
        service.ecs.kill(task)
    wait_for(lambda: len(tasks := set(service.list_tasks())) == 3 and not tasks & lost)


def lose_every_task_after_a_restore(service, terminal):
    call_etcd(service, "put", KEY)
    location = save_snapshot(service, "good")
    call_etcd(service, "deleterange", KEY)
    save_snapshot(service, "discarded")
    output = terminal.run(f"quorumshift recover --snapshot {location} --overwrite --confirm orders")
    assert "too old" not in output
    wait_until_whole(service, terminal, nodes=3)
    assert "launcher is recent enough" in terminal.run("quorumshift doctor --output json || true")

    lose_every_task(service)
    terminal.run("quorumshift recover --confirm orders")
    assert list_keys(service, KEY) == {KEY}
    wait_until_whole(service, terminal, nodes=3)


def restore_snapshot_over_the_quota(service, terminal):
    deploy = "quorumshift deploy --apply-settings --allow-degraded --yes"
    for number in range(8):
        call_etcd(service, "put", f"large/{number}", value="eHh4" * 100_000)
    restore = f"quorumshift recover --snapshot {save_snapshot(service, 'large')} --confirm orders"
    terminal.update_stacks({QUOTA: "2000000"})
    lose_every_task(service)
    terminal.run(deploy)
    output = terminal.run(restore)
    assert "accepts writes" not in output
    assert "recovery#the-database-is-full" in output
    wait_for(lambda: list(service.list_tasks().values()) == [True] * 3)
    assert "NOSPACE" in terminal.run("quorumshift status")

    terminal.update_stacks({QUOTA: "80000000"})
    terminal.run(deploy)
    client, address = connect_as_root(service), observe_cluster(service).members[0].address
    for alarm in client.post(address, ALARMS, {"action": "GET"}, 10).body["alarms"]:
        assert client.post(address, ALARMS, alarm | {"action": "DEACTIVATE"}, 10).ok
    call_etcd(service, "put", KEY)
    assert len(list_keys(service, "large/")) == 8


def delete_a_key_after_a_deployment(service, terminal):
    call_etcd(service, "put", KEY)
    terminal.run("quorumshift deploy --yes")
    wait_until_whole(service, terminal, nodes=3)
    call_etcd(service, "deleterange", KEY)


def restore_deleted_key(service, terminal):
    delete_a_key_after_a_deployment(service, terminal)
    restore_and_undo(service, terminal, KEY)


def finish_interrupted_restore(service, terminal):
    """The test takes the function's first steps itself, so that it can stop after each."""
    delete_a_key_after_a_deployment(service, terminal)
    location, view = find_deployment_snapshot(terminal), observe_cluster(service)
    raft = EtcdRaft(connect_as_root(service), peer_port=service.configuration.raft.peer_port)
    _, leader = locate_member(leader_of(view), view)
    others = [member for member in view.members if member.address != leader]

    def succeeds(change, *arguments):
        with contextlib.suppress(Transient):  # etcd refuses changes for 5 s after a member joins
            change(*arguments)
            return True

    wait_for(lambda: succeeds(raft.mark_restore, location, leader, int(time.time())))
    with service.expect_no_notification():  # the restore isn't overdue
        for member in others:
            wait_for(lambda member=member: succeeds(raft.remove, member.raft_id, [leader]))
        for function in ("Reconcile", "Keep"):
            name = service.configuration.names.function(function)
            response = service.world.client("lambda").invoke(FunctionName=name, Payload="{}")
            assert "FunctionError" not in response
    assert "has not finished" in terminal.run("quorumshift deploy --yes", REFUSED)
    terminal.run(f"quorumshift replace {others[0].address} --yes", REFUSED)
    assert len(raft.observe([leader]).members) == 1
    read_advice(terminal, has_quorum=True)

    undo = save_snapshot(service, "before-restore/000000")
    raft.fence(location, Fence(others[0].address, undo, int(time.time())), leader)
    terminal.run(f"{read_advice(terminal, has_quorum=False)} --confirm orders")
    assert list_keys(service, KEY) == {KEY}
    wait_until_whole(service, terminal, nodes=3)
    assert terminal.run_for_json("quorumshift status")["gaps"] == []


def read_advice(terminal, has_quorum):
    """Check that ``status`` and ``recover`` advise the same command, and return it."""
    status = terminal.run_for_json("quorumshift status")
    assert status["quorum"] is has_quorum
    for output in (
        terminal.run("quorumshift status"),
        terminal.run("quorumshift recover", REFUSED),
    ):
        commands = set(re.findall("`(quorumshift [^`]+)`", output))
        assert commands - {"quorumshift logs"} == {status["nextCommand"]}  # it changes nothing
    return status["nextCommand"]


def lose_every_task_and_then_reinstall(service, terminal):
    lose_every_task_after_a_restore(service, terminal)
    removal = terminal.run_for_json("quorumshift uninstall --yes --delete-service orders")
    terminal.run("aws logs delete-log-group --log-group-name /ecs/orders")
    terminal.update_stacks({"raft.snapshot_daily": False})
    assert not list_keys(service, KEY)
    output = terminal.run(
        f"quorumshift recover --snapshot {removal['snapshot']} --confirm orders", USAGE
    )
    copy, restore = re.search("(aws s3 cp .*) (quorumshift recover .*)", output).groups()
    terminal.run(copy)
    terminal.run(f"{restore} --confirm orders")
    assert list_keys(service, KEY) == {KEY}


def main(scenario, engine, folder):
    from tests.iam.recording import check_permissions
    from tests.service_lifecycle.empty_account import EmptyAccount  # slow to import
    from tests.service_lifecycle.service import SETTINGS

    terminal = Terminal(folder)
    terminal.provisioner = "install"
    terminal.install_quorumshift()
    if engine == "rolling":
        terminal.run("quorumshift init --server etcd --engine rolling")
        settings = {"deployment.node_bake_seconds": 1, "raft.snapshot_days": 7}
        terminal.edit_configuration({"environment.name": "dev", **settings})
    else:
        terminal.run("quorumshift init --server etcd")
        terminal.edit_configuration(SETTINGS | {"deployment.engine": engine})
    # test_from_a_repository.py checks blue/green's permissions.
    check = check_permissions if engine == "rolling" else contextlib.nullcontext
    with EmptyAccount(terminal) as service, check(service.aws):
        ecr = service.world.client("ecr")
        ecr.create_repository(repositoryName="orders", imageTagMutability="IMMUTABLE")
        service.push_image("v1")
        terminal.update_stacks()
        wait_for(lambda: list(service.list_tasks().values()) == [True] * 3)
        scenario(service, terminal)


if __name__ == "__main__":
    main(globals()[sys.argv[1]], sys.argv[2], Path(sys.argv[3]))
