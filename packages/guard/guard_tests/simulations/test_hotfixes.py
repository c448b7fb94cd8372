"""Tests that the guard lets a fix in during an incident, and doesn't assume that the old version
works.

Among the faults, ``bad:`` breaks the new version, ``decayed`` breaks newly started tasks of the old
version, and ``hang@0#2`` hangs two voters. ``chain`` updates one service at a time (a *serial*
deployment). ``values@0#2`` deploys only an environment variable: ``2g`` to two services, and
``8g``, which ``bad:`` applies to, to the rest.

Setups (see ``packages/guard/guard_tests/crash/world.py``): ``static`` (one service per node at
0/100, static membership), ``declared`` (a declared server), ``wide`` (no node is ready while any is
missing),
``outside`` (another tool deploys), ``unbaked`` (no bake) and ``hold`` (a failed deployment is
held). Faults include ``bad:crashes`` (new tasks crash), ``bad:joins`` (new nodes never join),
``bad:voter@0+N`` (new voters crash after N seconds), ``bad:hangs@0+N`` (new voters hang after N
seconds), ``pace@0+N`` (replacing a task takes N seconds), ``retire@0+N`` (AWS will retire every
task in N seconds) and ``Fault("alarm", 0, N)`` (an alarm fires for N seconds). Revision 11 is the
old one, and new ones start at 12. The first argument of ``run`` and ``json`` is the expected exit
code.

With ``decayed@0+240#N``, those tasks crash (``#0``, the default), never join (``#1``), or hang 240
seconds after becoming voters (``#3``). ``shift@0#1`` makes ``hang`` start at node-2. ``world.edit``
registers a revision with that value of the variable, and ``service.flaws`` marks the broken tasks.
A bake takes 300 seconds. In ``world``, ``first`` is the first ``deploy`` execution, ``deeds``
injects faults, ``hub`` is the clock, ``service`` is ECS, and ``watcher.wrong`` has the violated
invariants, which fail the test unless cleared. ``message(TEXT)`` is the last notification with TEXT
in its subject. ``register(FIRST)`` registers the new version. The periodic reconciler runs every
600 seconds.
"""

import json
from types import SimpleNamespace

import pytest

from guard_tests.crash.invariants import OLD
from guard_tests.crash.runs import day
from guard_tests.crash.scheduler import FIRST_GROUP, OTHER_GROUP
from guard_tests.crash.world import FIRST
from guard_tests.simulations.action_job import ActionJob, build_action_environment
from guard_tests.simulations.notifications import list_subjects, wait_for_notification
from guard_tests.simulations.terminal import terminal
from quorumshift.cli.action.request import BadInput, asked
from quorumshift_guard.cli import wait
from tests.adapters.aws.api import make_client_error
from tests.crash.faults import Fault

pytestmark = pytest.mark.extended


def install_tool(cli, monkeypatch, deploy):
    """Make ``wait apply`` call ``deploy``. Returns the first execution's status at each call."""
    statuses = []

    def run(*_, **__):
        statuses.append(cli.world.first.status)
        deploy()
        return SimpleNamespace(returncode=0)

    monkeypatch.setattr(wait, "subprocess", SimpleNamespace(run=run))
    monkeypatch.setattr("quorumshift.cli.commands.watch.PAUSE_SECONDS", 20)
    return statuses


# The bake


@pytest.mark.parametrize(
    "typo",
    [
        pytest.param("bad:crashes@0+240", id="the last node's value crashes"),
        pytest.param("bad:joins@0+240", id="the last node's value never joins"),
    ],
)
def test_a_late_rollback_keeps_healthy_nodes_until_the_old_version_has_baked(typo, tmp_path):
    faults = f"decayed@0+240#3 values@0#2 {typo} chain@0+20"
    with terminal("static,outside", tmp_path, faults) as cli:
        cli.world.deploy_as_team()
        wait_for_notification(cli, "rolling back")
        cli.wait(400)
        assert len(cli.world.watcher.voting()) == 2
        assert cli.revisions().count("11") == 1  # only the broken node has been rolled back


def test_a_rollback_bakes_if_the_cluster_was_down_on_the_old_version(tmp_path):
    with terminal("static,outside", tmp_path, "decayed@0+240#3 hang@0#2") as cli:
        cli.somebody_deploys()
        cli.until(lambda: len(cli.world.watcher.voting()) == 3)
        cli.world.watcher.wrong.clear()  # the outage came first
        cli.world.deeds.do(Fault("alarm", 0, 60))
        cli.wait(500)
        assert any(subject.startswith("rolling back") for subject in list_subjects(cli))
        assert cli.revisions().count("12") == 1
        assert cli.world.cluster.has_quorum()


@pytest.mark.parametrize(
    "tool",
    [
        pytest.param("values@0#1 chain@0+400", id="slow serial deployment"),
        pytest.param("values@0#1 chain@0+20", id="fast serial deployment"),
        pytest.param("values@0#2", id="all services at once and only the last differs"),
    ],
)
def test_different_environment_value_on_a_later_node_gets_its_own_bake(tool, tmp_path):
    with terminal("static,outside", tmp_path, f"{tool} bad:hangs@0+200") as cli:
        cli.world.deploy_as_team()
        cli.until(lambda: any(cli.world.service.flaws.values()))
        cli.wait(150)
        assert sum(map(bool, cli.world.service.flaws.values())) == 1
        assert cli.json(0, "status")["execution"]["nodeByNode"]["phase"] == "baking"
        # The guard doesn't store environment values in DynamoDB.
        assert "8g" not in json.dumps(cli.world.aws.tables.items)


def test_same_environment_value_on_every_node_is_baked_only_once(tmp_path):
    with terminal("static,outside", tmp_path, "values@0#3 chain@0+20") as cli:
        cli.world.deploy_as_team()
        cli.wait(550)  # too short for two bakes
        assert list_subjects(cli)[-1] == "deployed"


@pytest.mark.parametrize(("value", "result"), [("2g", "deployed in part"), ("8g", "held")])
def test_rolled_back_environment_value_does_not_block_a_different_value(value, result, tmp_path):
    with terminal("static,outside,unbaked", tmp_path, "values@0 bad:crashes@0") as cli:
        cli.world.service.update("node-1", cli.world.edit("8g"))
        wait_for_notification(cli, "rolled back")
        cli.world.service.update("node-2", cli.world.edit(value))
        cli.wait(200)
        assert list_subjects(cli)[-1].startswith(result)


# Outages


@pytest.mark.parametrize(
    ("engine", "down", "first_command"),
    [
        pytest.param("static,outside", 2, [], id="two nodes hang"),
        pytest.param("static,outside", 1, ["a fix"], id="one node hangs"),
        pytest.param(
            "static,declared,outside",
            2,
            ["unlock node-1"],
            id="two nodes of a declared server hang",
        ),
    ],
)
def test_serial_fix_completes_in_an_outage_even_if_it_starts_at_a_healthy_node(
    engine, down, first_command
):
    """node-1 is healthy. A simulated operator follows the guard's advice, starting with
    ``first_command``."""
    world, ran = day(engine, f"shift@0#1 decayed@0#1 hang@0#{down} chain@0+20")
    # `wrong` lists the violated invariants, and `typed` the operator's actions.
    assert (ran.wrong, world.operator.typed[:1]) == ((), first_command)
    assert world.has_good_version()


def test_status_asks_for_a_fix_when_the_rollback_fails_too():
    world, ran = day("static,outside,hold", "decayed@0 values@0#2 bad:crashes@0 pace@0+120")
    # No invariant is violated and the quorum survives. The operator runs `stop`, then deploys a
    # fix.
    assert (ran.wrong, ran.forced, world.operator.typed) == ((), "", ["stop", "a fix"])


def test_the_command_in_status_ends_a_bake_while_every_disk_is_full(tmp_path):
    with terminal("static,outside", tmp_path) as cli:
        for voter in cli.world.cluster.voters():
            voter.full = True
        cli.somebody_deploys()
        wait_for_notification(cli, "waits")
        cli.wait(10)
        command = cli.json(0, "status")["nextCommand"]
        assert command == "quorumshift resume --skip baking"
        assert f"`{command}`" in cli.message("waits")
        cli.run(0, "resume --skip baking --yes")
        cli.wait(120)
        assert cli.revisions() == ["12"] * 3
        del cli.world.watcher.wrong["unbaked"]  # the operator asked for that


@pytest.mark.parametrize(
    ("faults", "alerts"),
    [
        pytest.param("", 0, id="good version"),
        pytest.param("bad:joins@0", 1, id="the new version never joins"),
    ],
)
def test_a_declared_cluster_without_a_ready_node_is_reported_promptly(faults, alerts, tmp_path):
    with terminal("static,declared,outside,wide", tmp_path, f"pace@0+120 {faults}") as cli:
        cli.somebody_deploys()
        cli.wait(300)
        assert list_subjects(cli).count("nodes are unreachable or not ready") == alerts
        assert cli.json(0, "status")["next"].count("`unlock node-1`") == alerts


def test_a_declared_cluster_without_a_ready_node_is_reported_between_deployments(tmp_path):
    with terminal("static,declared,outside,wide", tmp_path, "hang@0#1") as cli:
        cli.world.event("ECS Task State Change")
        cli.wait(240)
        assert "`quorumshift replace node-1`" in cli.message("nodes are unreachable")


# The queue of `wait`


@pytest.mark.parametrize(("option", "status"), [("", "SUCCEEDED"), ("--skip-queue", "RUNNING")])
def test_wait_queues_behind_a_running_deployment_unless_skip_queue_is_passed(
    option, status, tmp_path, monkeypatch
):
    with terminal("static,outside,unbaked", tmp_path) as cli:
        cli.somebody_deploys()
        world = cli.world
        cli.until(lambda: not world.faults_left())  # the first tool has updated every service
        ran = install_tool(cli, monkeypatch, lambda: world.update_all(world.register("fix")))
        assert ("--skip-queue" in cli.run(0, f"wait {option} apply")) == (not option)
        assert (ran, cli.revisions()) == ([status], ["13"] * 3)


def test_wait_leaves_the_queue_in_an_outage(tmp_path, monkeypatch):
    with terminal("static,outside,unbaked", tmp_path, "decayed@0#1 hang@0#2") as cli:
        world = cli.world
        world.update_all(OLD)
        cli.wait(10)
        ran = install_tool(cli, monkeypatch, lambda: world.update_all(world.register("fix")))
        assert "will start without waiting" in cli.run(0, "wait apply")
        assert (ran, cli.revisions()) == (["RUNNING"], ["12"] * 3)
        world.watcher.wrong.clear()  # the outage came first


@pytest.mark.parametrize(
    ("faults", "code"),
    [
        pytest.param("", 0, id="good version"),
        pytest.param("bad:crashes@0", 3, id="the new version crashes"),
    ],
)
def test_wait_reports_the_execution_that_adopted_its_deployment(
    faults, code, tmp_path, monkeypatch
):
    with terminal("static,outside,unbaked", tmp_path, faults) as cli:
        service, revision = cli.world.service, cli.world.register(FIRST)
        service.update("node-1", revision)
        cli.wait(10)
        install_tool(cli, monkeypatch, lambda: service.update("node-2", revision))
        assert cli.json(code, "wait --skip-queue apply")["execution"] == cli.world.first.name


@pytest.mark.parametrize(
    ("faults", "skip"),
    [
        pytest.param("decayed@0#1 hang@0#2", "", id="two voters hang"),
        pytest.param("", "true", id="on request"),
    ],
)
def test_github_action_skips_the_queue_in_an_outage_or_on_request(
    faults, skip, tmp_path, monkeypatch
):
    with terminal("static,outside,unbaked", tmp_path, faults) as cli:
        cli.world.update_all(OLD)
        cli.wait(10)
        job = ActionJob(cli, monkeypatch)
        # `step` returns the exit code and the action's `ending` output.
        assert job.step(wait="before", skip_queue=skip) == (0, None)
        assert cli.world.first.status == "RUNNING"
        cli.world.update_all(cli.world.register("fix"))
        assert job.step(wait="after", outcome="success") == (0, "deployed")
        cli.world.watcher.wrong.pop("quorum", None)  # the outage came first


def test_skip_queue_is_rejected_on_the_wrong_step():
    with pytest.raises(BadInput, match="wait: before"):
        asked(build_action_environment(wait="after", outcome="success", skip_queue="true"))


# Settings that can't be restored


def enlarge_volumes_and_deny_their_role(world):
    describe, update = world.aws._deployment, world.aws.operations["ecs"]["update_service"]

    def with_volume(deployment):
        volume = {"sizeInGiB": 50 if deployment.made < world.began else 80, "roleArn": "volumes"}
        volumes = [{"name": "data", "managedEBSVolume": volume}]
        return describe(deployment) | {"volumeConfigurations": volumes}

    def without_pass_role(**parameters):
        if "volumeConfigurations" in parameters:
            raise make_client_error("AccessDeniedException")
        return update(**parameters)

    world.aws._deployment = with_volume
    world.aws.operations["ecs"]["update_service"] = without_pass_role


@pytest.mark.parametrize(
    ("shape", "faults", "command", "subject"),
    [
        pytest.param(
            "static,outside", "bad:voter@0+60", "", "rolled back", id="automatic rollback"
        ),
        pytest.param(
            "static,outside,hold",
            "bad:voter@0+60",
            "stop --no-wait",
            "restored",
            id="stop after a hold",
        ),
        pytest.param(
            "static,outside,unbaked",
            "",
            "rollback --yes --no-wait",
            "deployed",
            id="rollback command after a success",
        ),
    ],
)
def test_a_rollback_restores_all_but_the_rejected_setting(
    shape, faults, command, subject, tmp_path
):
    with terminal(shape, tmp_path, faults) as cli:
        world = cli.world
        enlarge_volumes_and_deny_their_role(world)
        cli.wait(610)  # the scheduled run stores the current settings
        world.update_all(world.register(FIRST), security_group=OTHER_GROUP)
        cli.wait(10)
        cli.until_ended()
        if command:
            cli.run(0, command)
            cli.wait(10)
            cli.until_ended()
        assert cli.revisions() == ["11"] * 3
        assert {world.service.security_groups[task.set] for task in world.service.tasks} == {
            FIRST_GROUP
        }
        assert "left as is: volumeConfigurations in node-" in cli.message(subject)


# Retirements


# The gap is up to four hours, and shrinks so that the restarts end within half of the notice.
@pytest.mark.parametrize(("hours_of_notice", "least_gap"), [(168, 4), (14, 1.9), (3, 0)])
def test_restarts_for_a_retirement_are_spaced_out(hours_of_notice, least_gap, tmp_path):
    with terminal("static,unbaked", tmp_path, f"retire@0+{hours_of_notice * 3600}") as cli:
        cli.world.hub.run(lambda: len(cli.world.service.stopped) == 3, 12 * 3600)
        first, second, third = (
            (when - cli.world.began) / 3600 for when, _, _ in cli.world.service.stopped
        )
        assert min(second - first, third - second) >= least_gap
        assert third < hours_of_notice / 2
