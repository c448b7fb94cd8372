"""Tests the operator's overrides (``unlock``, ``pause`` and ``resume``), and the advice to use
them.

Setups (see ``packages/guard/guard_tests/crash/world.py``): ``static`` (one service per node at
0/100, static membership), ``double`` (one service at 100/200), ``outside`` (another tool deploys),
``deaf`` (ECS events are lost) and ``unbaked`` (no bake). Revision 11 is the old one, and new ones
start at 12. The first argument of ``run`` and ``json`` is the expected exit code (1: failed or
held, 2: invalid usage, 4: refused or unhealthy).

In ``world``, ``first`` is the first ``deploy`` execution, ``hub`` is the clock (``looks`` checks
the invariants), ``service`` is ECS, and ``watcher.wrong`` has the violated invariants, which fail
the test unless cleared. ``message(TEXT)`` is the last notification with TEXT in its subject. The
periodic reconciler runs every 600 seconds.
"""

import re

import pytest

from guard_tests.simulations.override_scenarios import (
    NEW,
    OLD,
    hang_services,
    list_locked_services,
    list_subjects,
)
from guard_tests.simulations.terminal import terminal
from quorumshift.domain.unlock import TAG
from quorumshift_guard.model.unlocking import ENDED
from tests.crash.aws import ALARM

pytestmark = pytest.mark.extended


@pytest.fixture
def cluster(tmp_path):
    """A ``Terminal`` without invariant checks, which would fail on a deliberately unlocked
    voter."""
    with terminal("static,outside", tmp_path) as cli:
        cli.world.hub.looks = lambda: None
        yield cli
        cli.world.watcher.wrong.clear()


def extract_unlock_command(text):
    return re.search(r"`quorumshift (unlock [^`]+)`", text)[1]


def test_advised_unlock_command_lets_a_fix_in_when_every_node_hangs(cluster):
    """No node can confirm that the others are down, so the guard releases none automatically."""
    hang_services(cluster, "node-1", "node-2", "node-3")
    cluster.somebody_deploys()
    cluster.wait(120)
    command = extract_unlock_command(
        cluster.message("waits for nodes that are unreachable or not ready")
    )
    assert (
        command
        == extract_unlock_command(cluster.json(0, "status")["next"])
        == "unlock node-1 node-2 node-3"
    )
    command = command.removesuffix(" node-3")
    cluster.wait(1000)  # longer than the node timeout
    assert (cluster.revisions(), cluster.world.first.status) == (OLD, "RUNNING")

    output = cluster.run(0, f"{command} --yes --initiator kim --reason hung")
    assert "ECS will immediately stop 2 of the 3 nodes" in output
    assert "data is on persistent volumes" in output
    cluster.wait(120)
    assert cluster.world.cluster.has_quorum()
    assert "kim unlocked node-1 and node-2 until" in cluster.message("nodes are unlocked")
    assert cluster.run(0, "status").startswith("unlocked kim unlocked node-1 and node-2")
    assert (list_locked_services(cluster), cluster.json(0, "status")["next"].split("`")[1]) == (
        ["node-3"],
        "quorumshift resume",
    )

    cluster.run(0, "resume")
    cluster.until_ended()
    assert (
        cluster.revisions(),
        len(list_locked_services(cluster)),
        list_subjects(cluster)[-1],
    ) == (
        NEW,
        3,
        "deployed",
    )
    assert list_subjects(cluster).count("the guard is back") == 1


def test_unlock_all_lets_a_deployment_run_without_locks_until_it_expires(cluster):
    output = cluster.run(0, "unlock --all --for 20m --yes")
    assert "No deployment is pending" in output
    assert "persistent volumes" in output
    cluster.wait(30)
    assert list_locked_services(cluster) == []
    cluster.somebody_deploys()
    cluster.until_ended()
    assert (cluster.revisions(), list_subjects(cluster)[-1], list_locked_services(cluster)) == (
        NEW,
        "deployed",
        [],
    )
    cluster.wait(1200)
    assert (len(list_locked_services(cluster)), list_subjects(cluster)[-1]) == (
        3,
        "the guard is back",
    )


def test_alarm_causes_no_rollback_until_the_unlock_expires(cluster):
    cluster.somebody_deploys()
    cluster.until(lambda: "12" in cluster.revisions())
    cluster.run(0, "unlock node-3 --for 10m --yes")
    cluster.world.aws.alarms.add(ALARM)
    cluster.wait(590)
    # Neither "rolling back" nor "the guard is back" has been sent.
    assert not any("back" in one for one in list_subjects(cluster))
    cluster.until_ended()
    assert "rolled back (AlarmRang)" in list_subjects(cluster)


def test_unlock_survives_the_removal_of_the_service_tags(cluster):
    cluster.run(0, "unlock node-2 --yes")
    cluster.world.aws.service_tags["node-2"].clear()
    cluster.wait(700)
    assert list_locked_services(cluster) == ["node-1", "node-3"]
    cluster.run(0, "unlock node-3 --yes")
    assert list(cluster.json(0, "status")["unlock"]["tasks"]) == ["node-2", "node-3"]


def test_unlock_works_while_dynamodb_lambda_and_every_node_are_down(cluster):
    cluster.world.calls.outage("dynamodb", 7200)
    cluster.world.calls.outage("lambda", 120)
    hang_services(cluster, "node-1", "node-2", "node-3")
    output = cluster.run(0, "unlock --all --yes")
    assert "recorded only in the service tags" in output
    assert "within ten minutes" in output
    for task in cluster.world.service.tasks:
        cluster.world.cluster.at(task.address).up = True
    cluster.wait(1300)
    assert list_locked_services(cluster) == []


def test_service_tag_alone_starts_and_ends_an_unlock(cluster):
    tags = cluster.world.aws.service_tags["node-2"]
    tags[TAG] = f"until:{cluster.world.hub.now + 3600:.0f} tasks:all"
    cluster.wait(700)
    assert list_locked_services(cluster) == ["node-1", "node-3"]
    assert "Someone unlocked node-2" in cluster.message("nodes are unlocked")
    tags[TAG] = ENDED
    cluster.wait(700)
    assert len(list_locked_services(cluster)) == 3
    assert list_subjects(cluster) == ["nodes are unlocked", "the guard is back"]


def test_unlock_in_a_shared_service_targets_one_task_and_warns_of_data_loss(tmp_path):
    with terminal("double", tmp_path) as cli:
        cli.world.hub.looks = lambda: None
        first, *_ = cli.world.service.tasks
        assert "start empty and copy the data" in cli.run(0, f"unlock {first.address} --yes")
        cli.wait(700)
        assert [bool(task.locked_until) for task in cli.world.service.tasks] == [False, True, True]
        assert "DATA MAY BE PERMANENTLY LOST" in cli.run(0, "unlock --all --yes")
        cli.world.watcher.wrong.clear()


@pytest.mark.parametrize(
    ("line", "said"),
    [
        ("unlock --yes", "specify either the nodes to unlock or --all"),
        ("unlock node-1 --all --yes", "specify either the nodes to unlock or --all"),
        ("unlock node-9 --yes", "choose from: node-1, node-2, node-3"),
        ("unlock --all --for 49h --yes", "cannot exceed 48h"),
        ("unlock --all", "add --yes"),
    ],
)
def test_invalid_unlock_arguments_release_no_lock(cluster, line, said):
    assert said in cluster.run(2, line)
    assert len(list_locked_services(cluster)) == 3


def test_pause_blocks_the_next_node_even_past_the_node_timeout(tmp_path):
    with terminal("static,outside,unbaked", tmp_path) as cli:
        assert "no deployment is rolling out" in cli.run(4, "pause")
        cli.somebody_deploys()
        cli.until(lambda: "12" in cli.revisions())
        cli.json(0, "pause --initiator kim --reason lunch")
        cli.wait(1000)  # the node timeout is 900 seconds
        assert sorted(cli.revisions()) == ["11", "11", "12"]
        assert "paused: Paused by kim (lunch)" in cli.run(0, "status")
        cli.json(0, "resume")
        cli.until_ended()
        assert cli.revisions() == NEW


def test_at_its_deadline_a_paused_deployment_is_held(tmp_path):
    with terminal("static,outside,unbaked", tmp_path) as cli:
        cli.somebody_deploys()
        cli.until(lambda: "12" in cli.revisions())
        cli.run(0, "pause")
        cli.until_ended()
        assert sorted(cli.revisions()) == ["11", "11", "12"]
        cli.run(0, "resume --yes")
        assert cli.revisions() == NEW


def test_resume_skip_baking_ends_the_bake_of_the_running_deployment(tmp_path):
    with terminal("static,outside", tmp_path) as cli:
        assert "no deployment is in progress" in cli.run(4, "resume --skip baking --yes")
        cli.somebody_deploys()
        cli.until(lambda: "12" in cli.revisions())
        cli.wait(60)
        began = cli.world.hub.now
        assert "could reach every node first" in cli.run(0, "resume --skip baking --yes")
        cli.until_ended()
        assert cli.revisions() == NEW
        assert cli.world.hub.now - began < 200  # a full bake takes 300 seconds
        assert cli.world.watcher.wrong.pop("unbaked")  # the invariant check noticed the short bake


@pytest.mark.parametrize("shape", ["static", "double"])
def test_alarm_that_predates_an_external_deployment_does_not_block_it(tmp_path, shape):
    with terminal(f"{shape},outside,unbaked", tmp_path) as cli:
        cli.world.aws.alarms.add(ALARM)
        cli.wait(60)
        cli.somebody_deploys()
        cli.until_ended()
        assert (cli.revisions(), list_subjects(cli)) == (NEW, ["started", "deployed"])


def test_alarm_between_the_deployments_start_and_its_execution_causes_a_rollback(
    tmp_path,
):
    with terminal("double,outside,deaf", tmp_path) as cli:
        cli.world.hub.after(60, lambda: cli.world.aws.alarms.add(ALARM))
        cli.somebody_deploys()
        cli.until_ended()
        assert (cli.revisions(), list_subjects(cli)[-1]) == (OLD, "rolled back (AlarmRang)")


def test_lost_quorum_is_reported_within_a_minute_without_advising_recover(cluster):
    hang_services(cluster, "node-1", "node-2")
    cluster.world.event("ECS Task State Change")
    cluster.wait(60)
    assert "node-1 and node-2 are unhealthy or unreachable" in cluster.message(
        "has lost its quorum"
    )
    cluster.wait(700)
    assert list_subjects(cluster).count("the Raft cluster has lost its quorum") == 1
    output = " ".join(
        (cluster.run(0, "status"), *(text for *_, text in cluster.world.aws.messages))
    )
    assert "quorumshift recover" not in output
    assert "unknown (no healthy tasks)" in output


def test_wait_times_out_without_stopping_the_deployment(tmp_path, monkeypatch):
    with terminal("static,outside", tmp_path) as cli:

        def deploy(*_, **__):
            cli.world.update_all(cli.world.register("first"))
            return type("Ran", (), {"returncode": 0})

        monkeypatch.setattr("quorumshift_guard.cli.wait.subprocess.run", deploy)
        assert "timed out (--timeout)" in cli.run(1, "wait --timeout 2m deploy")
        cli.until_ended()
        assert cli.revisions() == NEW
