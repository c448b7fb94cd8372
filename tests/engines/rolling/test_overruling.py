"""The operator has the last word: ``unlock``, ``pause`` and ``resume``, and the advice that names
them. The commands and the functions are real, and AWS and the nodes are simulated."""

import re

import pytest

from quorumshift.guard.model.unlocking import ENDED, TAG
from tests.crash.aws import ALARM
from tests.engines.rolling.override_scenarios import NEW, OLD, hang, locked, subjects
from tests.engines.rolling.terminal import terminal

pytestmark = pytest.mark.extended


@pytest.fixture
def cluster(tmp_path):
    """The judge takes a voter without a lock for a defect, which here the operator wants."""
    with terminal("static,outside", tmp_path) as at:
        at.world.hub.looks = lambda: None
        yield at
        at.world.watcher.wrong.clear()


def advised(text):
    return re.search(r"`quorumshift (unlock [^`]+)`", text)[1]


def test_a_fix_gets_in_by_the_command_that_the_message_and_status_name(cluster):
    """No node says that the others are down, so the guard releases none by itself."""
    hang(cluster, "node-1", "node-2", "node-3")
    cluster.somebody_deploys()
    cluster.wait(120)
    command = advised(cluster.message("waits for nodes that are unreachable or not ready"))
    assert command == advised(cluster.json(0, "status")["next"]) == "unlock node-1 node-2 node-3"
    command = command.removesuffix(" node-3")
    cluster.wait(1000)  # longer than a node may take
    assert (cluster.revisions(), cluster.world.first.status) == (OLD, "RUNNING")

    said = cluster.run(0, f"{command} --yes --initiator kim --reason hung")
    assert "ECS will immediately stop 2 of the 3 nodes" in said
    assert "data is on persistent volumes" in said
    cluster.wait(120)
    assert cluster.world.cluster.has_quorum()
    assert "kim unlocked node-1 and node-2 until" in cluster.message("nodes are unlocked")
    assert cluster.run(0, "status").startswith("unlocked kim unlocked node-1 and node-2")
    assert (locked(cluster), cluster.json(0, "status")["next"].split("`")[1]) == (
        ["node-3"],
        "quorumshift resume",
    )

    cluster.run(0, "resume")
    cluster.until_ended()
    assert (cluster.revisions(), len(locked(cluster)), subjects(cluster)[-1]) == (
        NEW,
        3,
        "deployed",
    )
    assert subjects(cluster).count("the guard is back") == 1


def test_all_nodes_may_restart_together(cluster):
    said = cluster.run(0, "unlock --all --for 20m --yes")
    assert "No deployment is pending" in said
    assert "persistent volumes" in said
    cluster.wait(30)
    assert locked(cluster) == []
    cluster.somebody_deploys()
    cluster.until_ended()
    assert (cluster.revisions(), subjects(cluster)[-1], locked(cluster)) == (NEW, "deployed", [])
    cluster.wait(1200)
    assert (len(locked(cluster)), subjects(cluster)[-1]) == (3, "the guard is back")


def test_nothing_is_rolled_back_until_it_has_ended(cluster):
    cluster.somebody_deploys()
    cluster.until(lambda: "12" in cluster.revisions())
    cluster.run(0, "unlock node-3 --for 10m --yes")
    cluster.world.aws.alarms.add(ALARM)
    cluster.wait(590)
    assert not any("back" in one for one in subjects(cluster))
    cluster.until_ended()
    assert "rolled back (AlarmRang)" in subjects(cluster)


def test_it_outlasts_a_tool_that_removes_the_tags(cluster):
    cluster.run(0, "unlock node-2 --yes")
    cluster.world.aws.service_tags["node-2"].clear()
    cluster.wait(700)
    assert locked(cluster) == ["node-1", "node-3"]
    cluster.run(0, "unlock node-3 --yes")
    assert list(cluster.json(0, "status")["unlock"]["tasks"]) == ["node-2", "node-3"]


def test_it_needs_neither_the_table_nor_a_function_nor_a_node(cluster):
    cluster.world.calls.outage("dynamodb", 7200)
    cluster.world.calls.outage("lambda", 120)
    hang(cluster, "node-1", "node-2", "node-3")
    said = cluster.run(0, "unlock --all --yes")
    assert "recorded only in the service tags" in said
    assert "within ten minutes" in said
    for task in cluster.world.service.tasks:
        cluster.world.cluster.at(task.address).up = True
    cluster.wait(1300)
    assert locked(cluster) == []


def test_a_tag_is_enough_as_the_manual_says(cluster):
    tags = cluster.world.aws.service_tags["node-2"]
    tags[TAG] = f"until:{cluster.world.hub.now + 3600:.0f} tasks:all"
    cluster.wait(700)
    assert locked(cluster) == ["node-1", "node-3"]
    assert "Someone unlocked node-2" in cluster.message("nodes are unlocked")
    tags[TAG] = ENDED
    cluster.wait(700)
    assert len(locked(cluster)) == 3
    assert subjects(cluster) == ["nodes are unlocked", "the guard is back"]


def test_with_one_service_a_node_is_a_task_and_its_data_may_be_lost(tmp_path):
    with terminal("double", tmp_path) as at:
        at.world.hub.looks = lambda: None
        first, *_ = at.world.service.tasks
        assert "start empty and copy the data" in at.run(0, f"unlock {first.address} --yes")
        at.wait(700)
        assert [bool(task.locked_until) for task in at.world.service.tasks] == [False, True, True]
        assert "DATA MAY BE PERMANENTLY LOST" in at.run(0, "unlock --all --yes")
        at.world.watcher.wrong.clear()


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
def test_bad_usage_releases_nothing(cluster, line, said):
    assert said in cluster.run(2, line)
    assert len(locked(cluster)) == 3


def test_a_pause_holds_the_next_node_for_longer_than_a_node_may_take(tmp_path):
    with terminal("static,outside,unbaked", tmp_path) as at:
        assert "no deployment is rolling out" in at.run(4, "pause")
        at.somebody_deploys()
        at.until(lambda: "12" in at.revisions())
        at.json(0, "pause --initiator kim --reason lunch")
        at.wait(1000)
        assert sorted(at.revisions()) == ["11", "11", "12"]
        assert "paused: Paused by kim (lunch)" in at.run(0, "status")
        at.json(0, "resume")
        at.until_ended()
        assert at.revisions() == NEW


def test_at_its_deadline_a_paused_deployment_is_held(tmp_path):
    with terminal("static,outside,unbaked", tmp_path) as at:
        at.somebody_deploys()
        at.until(lambda: "12" in at.revisions())
        at.run(0, "pause")
        at.until_ended()
        assert sorted(at.revisions()) == ["11", "11", "12"]
        at.run(0, "resume --yes")
        assert at.revisions() == NEW


def test_one_rule_may_be_skipped_for_one_deployment(tmp_path):
    with terminal("static,outside", tmp_path) as at:
        assert "no deployment is in progress" in at.run(4, "resume --skip baking --yes")
        at.somebody_deploys()
        at.until(lambda: "12" in at.revisions())
        at.wait(60)
        began = at.world.hub.now
        assert "could reach every node first" in at.run(0, "resume --skip baking --yes")
        at.until_ended()
        assert at.revisions() == NEW
        assert at.world.hub.now - began < 200
        assert at.world.watcher.wrong.pop("unbaked")


@pytest.mark.parametrize("shape", ["static", "double"])
def test_an_alarm_from_before_the_deployment_does_not_keep_the_fix_out(tmp_path, shape):
    with terminal(f"{shape},outside,unbaked", tmp_path) as at:
        at.world.aws.alarms.add(ALARM)
        at.wait(60)
        at.somebody_deploys()
        at.until_ended()
        assert (at.revisions(), subjects(at)) == (NEW, ["started", "deployed"])


def test_an_alarm_that_fires_after_the_deployment_starts_but_before_its_execution_rolls_back(
    tmp_path,
):
    with terminal("double,outside,deaf", tmp_path) as at:
        at.world.hub.after(60, lambda: at.world.aws.alarms.add(ALARM))
        at.somebody_deploys()
        at.until_ended()
        assert (at.revisions(), subjects(at)[-1]) == (OLD, "rolled back (AlarmRang)")


def test_a_lost_quorum_is_reported_within_a_minute_without_advice_that_would_refuse(cluster):
    hang(cluster, "node-1", "node-2")
    cluster.world.event("ECS Task State Change")
    cluster.wait(60)
    assert "node-1 and node-2 are unhealthy or unreachable" in cluster.message(
        "has lost its quorum"
    )
    cluster.wait(700)
    assert subjects(cluster).count("the Raft cluster has lost its quorum") == 1
    said = " ".join((cluster.run(0, "status"), *(text for *_, text in cluster.world.aws.messages)))
    assert "quorumshift recover" not in said
    assert "unknown (no healthy tasks)" in said


def test_wait_gives_up_after_its_timeout_and_the_deployment_goes_on(tmp_path, monkeypatch):
    with terminal("static,outside", tmp_path) as at:

        def deploy(*_, **__):
            at.world.update_all(at.world.register("first"))
            return type("Ran", (), {"returncode": 0})

        monkeypatch.setattr("quorumshift.cli.commands.wait.subprocess.run", deploy)
        assert "timed out (--timeout)" in at.run(1, "wait --timeout 2m deploy")
        at.until_ended()
        assert at.revisions() == NEW
