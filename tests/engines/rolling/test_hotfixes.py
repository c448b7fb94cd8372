"""The guard lets a fix in during an incident, and doesn't assume that the old version works."""

import json
from types import SimpleNamespace

import pytest

from quorumshift.cli.action.request import BadInput, asked
from quorumshift.cli.commands import wait
from tests.adapters.aws.api import refusal
from tests.crash.faults import Fault
from tests.crash.rolling.invariants import OLD
from tests.crash.rolling.runs import day
from tests.crash.rolling.scheduler import FIRST_GROUP, OTHER_GROUP
from tests.crash.rolling.world import FIRST
from tests.engines.rolling.action_job import Job, inputs
from tests.engines.rolling.notifications import subjects, until_message
from tests.engines.rolling.terminal import terminal

pytestmark = pytest.mark.extended


def install_tool(at, monkeypatch, deploy):
    """Make ``wait apply`` call ``deploy``. Returns the first execution's status at each call."""
    statuses = []

    def run(*_, **__):
        statuses.append(at.world.first.status)
        deploy()
        return SimpleNamespace(returncode=0)

    monkeypatch.setattr(wait, "subprocess", SimpleNamespace(run=run))
    monkeypatch.setattr("quorumshift.cli.commands.watch.PAUSE_SECONDS", 20)
    return statuses


# The bake


@pytest.mark.parametrize("typo", ["bad:crashes@0+240", "bad:joins@0+240"])
def test_a_late_rollback_keeps_healthy_nodes_until_the_old_version_has_baked(typo, tmp_path):
    faults = f"decayed@0+240#3 values@0#2 {typo} chain@0+20"
    with terminal("static,outside", tmp_path, faults) as at:
        at.world.deploy_as_team()
        until_message(at, "rolling back")
        at.wait(400)
        assert len(at.world.watcher.voting()) == 2
        assert at.revisions().count("11") == 1


def test_a_rollback_bakes_if_the_cluster_was_down_on_the_old_version(tmp_path):
    with terminal("static,outside", tmp_path, "decayed@0+240#3 hang@0#2") as at:
        at.somebody_deploys()
        at.until(lambda: len(at.world.watcher.voting()) == 3)
        at.world.watcher.wrong.clear()  # the outage came first
        at.world.deeds.do(Fault("alarm", 0, 60))
        at.wait(500)
        assert any(subject.startswith("rolling back") for subject in subjects(at))
        assert at.revisions().count("12") == 1
        assert at.world.cluster.has_quorum()


@pytest.mark.parametrize("tool", ["values@0#1 chain@0+400", "values@0#1 chain@0+20", "values@0#2"])
def test_a_different_value_gets_its_own_bake(tool, tmp_path):
    with terminal("static,outside", tmp_path, f"{tool} bad:hangs@0+200") as at:
        at.world.deploy_as_team()
        at.until(lambda: any(at.world.service.flaws.values()))
        at.wait(150)
        assert sum(map(bool, at.world.service.flaws.values())) == 1
        assert at.json(0, "status")["execution"]["nodeByNode"]["phase"] == "baking"
        assert "8g" not in json.dumps(at.world.aws.tables.items)


def test_the_same_value_shares_one_bake(tmp_path):
    with terminal("static,outside", tmp_path, "values@0#3 chain@0+20") as at:
        at.world.deploy_as_team()
        at.wait(550)
        assert subjects(at)[-1] == "deployed"


@pytest.mark.parametrize(("value", "result"), [("2g", "deployed in part"), ("8g", "held")])
def test_a_failed_value_only_blocks_that_value(value, result, tmp_path):
    with terminal("static,outside,unbaked", tmp_path, "values@0 bad:crashes@0") as at:
        at.world.service.update("node-1", at.world.edit("8g"))
        until_message(at, "rolled back")
        at.world.service.update("node-2", at.world.edit(value))
        at.wait(200)
        assert subjects(at)[-1].startswith(result)


# Outages


@pytest.mark.parametrize(
    ("engine", "down", "first_command"),
    [
        ("static,outside", 2, []),
        ("static,outside", 1, ["a fix"]),
        ("static,declared,outside", 2, ["unlock node-1"]),
    ],
)
def test_a_serial_fix_gets_past_the_healthy_node(engine, down, first_command):
    world, ran = day(engine, f"shift@0#1 decayed@0#1 hang@0#{down} chain@0+20")
    assert (ran.wrong, world.operator.typed[:1]) == ((), first_command)
    assert world.has_good_version()


def test_status_asks_for_a_fix_when_the_rollback_fails_too():
    world, ran = day("static,outside,hold", "decayed@0 values@0#2 bad:crashes@0 pace@0+120")
    assert (ran.wrong, ran.forced, world.operator.typed) == ((), "", ["stop", "a fix"])


def test_the_command_in_status_ends_a_bake_while_every_disk_is_full(tmp_path):
    with terminal("static,outside", tmp_path) as at:
        for voter in at.world.cluster.voters():
            voter.full = True
        at.somebody_deploys()
        until_message(at, "waits")
        at.wait(10)
        command = at.json(0, "status")["nextCommand"]
        assert command == "quorumshift resume --skip baking"
        assert f"`{command}`" in at.message("waits")
        at.run(0, "resume --skip baking --yes")
        at.wait(120)
        assert at.revisions() == ["12"] * 3
        del at.world.watcher.wrong["unbaked"]  # the operator asked for that


@pytest.mark.parametrize(("faults", "alerts"), [("", 0), ("bad:joins@0", 1)])
def test_a_declared_cluster_without_a_ready_node_is_reported_promptly(faults, alerts, tmp_path):
    with terminal("static,declared,outside,wide", tmp_path, f"pace@0+120 {faults}") as at:
        at.somebody_deploys()
        at.wait(300)
        assert subjects(at).count("nodes are unreachable or not ready") == alerts
        assert at.json(0, "status")["next"].count("`unlock node-1`") == alerts


def test_a_declared_cluster_without_a_ready_node_is_reported_between_deployments(tmp_path):
    with terminal("static,declared,outside,wide", tmp_path, "hang@0#1") as at:
        at.world.event("ECS Task State Change")
        at.wait(240)
        assert "`quorumshift replace node-1`" in at.message("nodes are unreachable")


# The queue of `wait`


@pytest.mark.parametrize(("option", "status"), [("", "SUCCEEDED"), ("--skip-queue", "RUNNING")])
def test_wait_queues_unless_it_is_told_not_to(option, status, tmp_path, monkeypatch):
    with terminal("static,outside,unbaked", tmp_path) as at:
        at.somebody_deploys()
        world = at.world
        at.until(lambda: not world.faults_left())  # the first tool has updated every service
        ran = install_tool(at, monkeypatch, lambda: world.update_all(world.register("fix")))
        assert ("--skip-queue" in at.run(0, f"wait {option} apply")) == (not option)
        assert (ran, at.revisions()) == ([status], ["13"] * 3)


def test_wait_leaves_the_queue_in_an_outage(tmp_path, monkeypatch):
    with terminal("static,outside,unbaked", tmp_path, "decayed@0#1 hang@0#2") as at:
        world = at.world
        world.update_all(OLD)
        at.wait(10)
        ran = install_tool(at, monkeypatch, lambda: world.update_all(world.register("fix")))
        assert "will start without waiting" in at.run(0, "wait apply")
        assert (ran, at.revisions()) == (["RUNNING"], ["12"] * 3)
        world.watcher.wrong.clear()  # the outage came first


@pytest.mark.parametrize(("faults", "code"), [("", 0), ("bad:crashes@0", 3)])
def test_wait_reports_the_execution_that_adopted_its_deployment(
    faults, code, tmp_path, monkeypatch
):
    with terminal("static,outside,unbaked", tmp_path, faults) as at:
        service, revision = at.world.service, at.world.register(FIRST)
        service.update("node-1", revision)
        at.wait(10)
        install_tool(at, monkeypatch, lambda: service.update("node-2", revision))
        assert at.json(code, "wait --skip-queue apply")["execution"] == at.world.first.name


@pytest.mark.parametrize(("faults", "skip"), [("decayed@0#1 hang@0#2", ""), ("", "true")])
def test_the_action_skips_the_queue_too(faults, skip, tmp_path, monkeypatch):
    with terminal("static,outside,unbaked", tmp_path, faults) as at:
        at.world.update_all(OLD)
        at.wait(10)
        job = Job(at, monkeypatch)
        assert job.step(wait="before", skip_queue=skip) == (0, None)
        assert at.world.first.status == "RUNNING"
        at.world.update_all(at.world.register("fix"))
        assert job.step(wait="after", outcome="success") == (0, "deployed")
        at.world.watcher.wrong.pop("quorum", None)  # the outage came first


def test_skip_queue_is_rejected_on_the_wrong_step():
    with pytest.raises(BadInput, match="wait: before"):
        asked(inputs(wait="after", outcome="success", skip_queue="true"))


# Settings that can't be restored


def enlarge_volumes_and_deny_their_role(world):
    describe, update = world.aws._deployment, world.aws.operations["ecs"]["update_service"]

    def with_volume(deployment):
        volume = {"sizeInGiB": 50 if deployment.made < world.began else 80, "roleArn": "volumes"}
        volumes = [{"name": "data", "managedEBSVolume": volume}]
        return describe(deployment) | {"volumeConfigurations": volumes}

    def without_pass_role(**parameters):
        if "volumeConfigurations" in parameters:
            raise refusal("AccessDeniedException")
        return update(**parameters)

    world.aws._deployment = with_volume
    world.aws.operations["ecs"]["update_service"] = without_pass_role


@pytest.mark.parametrize(
    ("shape", "faults", "command", "subject"),
    [
        ("static,outside", "bad:voter@0+60", "", "rolled back"),
        ("static,outside,hold", "bad:voter@0+60", "stop --no-wait", "restored"),
        ("static,outside,unbaked", "", "rollback --yes --no-wait", "deployed"),
    ],
)
def test_a_rollback_restores_all_but_the_rejected_setting(
    shape, faults, command, subject, tmp_path
):
    with terminal(shape, tmp_path, faults) as at:
        world = at.world
        enlarge_volumes_and_deny_their_role(world)
        at.wait(610)  # the scheduled run stores the current settings
        world.update_all(world.register(FIRST), security_group=OTHER_GROUP)
        at.wait(10)
        at.until_ended()
        if command:
            at.run(0, command)
            at.wait(10)
            at.until_ended()
        assert at.revisions() == ["11"] * 3
        assert {world.service.security_groups[task.set] for task in world.service.tasks} == {
            FIRST_GROUP
        }
        assert "left as is: volumeConfigurations in node-" in at.message(subject)


# Retirements


@pytest.mark.parametrize(("hours_of_notice", "least_gap"), [(168, 4), (14, 1.9), (3, 0)])
def test_restarts_for_a_retirement_are_spaced_out(hours_of_notice, least_gap, tmp_path):
    with terminal("static,unbaked", tmp_path, f"retire@0+{hours_of_notice * 3600}") as at:
        at.world.hub.run(lambda: len(at.world.service.stopped) == 3, 12 * 3600)
        first, second, third = (
            (when - at.world.began) / 3600 for when, _, _ in at.world.service.stopped
        )
        assert min(second - first, third - second) >= least_gap
        assert third < hours_of_notice / 2
