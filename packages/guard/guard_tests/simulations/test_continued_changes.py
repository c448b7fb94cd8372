"""Tests changes that span several executions, as with a *serial tool*, which updates one service at
a time.

Setups (see ``packages/guard/guard_tests/crash/world.py``): ``static`` (one service per node at
0/100, static membership), ``outside`` (another tool deploys), ``unbaked`` (no bake), ``asks``
(approval is required), ``hold`` (a failed deployment is held), ``forced`` (a moved tag is
redeployed without a new revision) and ``anew`` (ECS's own rollback replaces every task). Faults
include ``bad:alarm`` (the new version fires an alarm), ``bad:voter@0+N`` (new voters crash after N
seconds) and
``pace@0+N`` (replacing a task takes N seconds). The fault ``chain@0+30`` makes the tool serial,
with 30 seconds between services. With ``expire@0``, locks last an hour and ECS doesn't renew them.
Revision 11 is the old one, and new ones start at 12. The first argument of ``run`` and ``json`` is
the expected exit code (1: failed or held).

In ``world``, ``hub`` is the clock, and ``service`` is ECS. ``message(TEXT)`` is the last
notification with TEXT in its subject. ``register(FIRST)`` registers the new version.
"""

from types import SimpleNamespace

import pytest

from guard_tests.crash.invariants import OLD
from guard_tests.crash.world import FIRST
from guard_tests.simulations.notifications import list_subjects, wait_for_notification
from guard_tests.simulations.terminal import terminal
from quorumshift_guard.cli import wait
from tests.adapters.aws.api import make_client_error

pytestmark = pytest.mark.extended


def install_serial_tool(cli, monkeypatch, revision):
    """``wait apply`` runs a tool that fails if its own deployment is replaced, like ecspresso."""
    ecs = cli.world.service

    def run(*_, **__):
        for name in ecs.counts:
            ecs.update(name, revision or ecs.primaries[name].revision)
            own = ecs.primaries[name]
            while ecs.completed[name] is not own:
                if ecs.primaries[name] is not own:
                    return SimpleNamespace(returncode=1)
                cli.world.hub.sleep(10)
        return SimpleNamespace(returncode=0)

    monkeypatch.setattr(wait, "subprocess", SimpleNamespace(run=run))
    monkeypatch.setattr("quorumshift.cli.commands.watch.PAUSE_SECONDS", 20)


def test_a_pause_carries_over_to_the_next_service(tmp_path):
    with terminal("static,outside,unbaked", tmp_path, "chain@0+30") as cli:
        cli.world.deploy_as_team()
        cli.until(lambda: cli.revisions().count("11") == 1)
        cli.run(0, "pause")
        cli.wait(200)
        assert cli.revisions().count("11") == 1
        assert "is still paused" in cli.message("started")
        cli.run(0, "resume")
        cli.until_ended()
        assert cli.revisions() == ["12"] * 3


def test_a_pause_does_not_block_a_different_version(tmp_path):
    with terminal("static,outside,unbaked", tmp_path) as cli:
        cli.somebody_deploys()
        cli.wait(5)
        cli.run(0, "pause")
        cli.wait(60)
        cli.world.update_all(cli.world.register("fix"))
        cli.wait(250)
        assert cli.revisions() == ["13"] * 3
        assert sum(subject.startswith("superseded") for subject in list_subjects(cli)) == 1


@pytest.mark.parametrize(("version", "result"), [("revert", "restored"), ("fix", "deployed")])
def test_a_serial_tool_ends_a_hold_in_one_execution(version, result, tmp_path, monkeypatch):
    with terminal("static,outside,hold", tmp_path, "bad:alarm@0") as cli:
        cli.somebody_deploys()
        cli.until_ended()
        revision = OLD if version == "revert" else cli.world.register("fix")
        install_serial_tool(cli, monkeypatch, revision)
        assert result.capitalize() in cli.run(0, "wait apply")
        assert list_subjects(cli).count("started") == 2  # the held deployment, and the tool's
        assert result in list_subjects(cli)
        assert {task.set.revision for task in cli.world.service.tasks} == {revision}


def test_the_guards_own_rollback_needs_no_approval(tmp_path):
    def reject(**_):
        raise make_client_error("ClientException")

    with terminal("static,outside,asks", tmp_path, "expire@0") as cli:
        # ECS refuses to withdraw the deployment, so the guard has to deploy the old version.
        cli.world.aws.operations["ecs"]["stop_service_deployment"] = reject
        cli.world.deploy_as_team()
        cli.wait(3700)  # the first locks have expired by then
        assert list_subjects(cli).count("waits for your approval") == 1
        assert "restored" in list_subjects(cli)


@pytest.mark.parametrize(
    ("ecs", "is_reported"),
    [
        pytest.param("", True, id="ECS keeps the old tasks"),
        pytest.param(",anew", False, id="ECS's rollback replaces every task"),
    ],
)
def test_a_withdrawal_is_only_reported_if_ecs_keeps_the_old_tasks(ecs, is_reported, tmp_path):
    """The guard withdraws the unapproved deployment from ECS before the locks expire. With
    ``anew``, ECS's own rollback replaces every task."""
    with terminal(f"static,outside,asks{ecs}", tmp_path, "expire@0") as cli:
        cli.world.deploy_as_team()
        wait_for_notification(cli, "held")
        assert ("was withdrawn from" in cli.message("held")) is is_reported
        cli.wait(1700)
        assert cli.world.cluster.has_quorum()
        assert list_subjects(cli).count("waits for your approval") == 1


@pytest.mark.parametrize("names_revision", [True, False])
def test_fix_under_the_same_tag_is_deployed_after_a_rollback_pinned_the_digest(
    names_revision, tmp_path, monkeypatch
):
    with terminal("static,outside,forced,unbaked", tmp_path, "bad:voter@0+8 pace@0+20") as cli:
        world = cli.world
        world.register(FIRST)
        world.service.update("node-1", OLD)
        wait_for_notification(cli, "rolled back")
        assert "pins each image" in cli.message("rolled back")
        cli.wait(60)
        world.register("fix")
        install_serial_tool(cli, monkeypatch, OLD if names_revision else "")
        if not names_revision:  # the guard has to replace the tool's deployment of the pinned copy
            assert "run it again" in cli.run(1, "wait apply")
            assert "has not updated node-2 and node-3" in cli.message("deployed in part")
        cli.run(0, "wait apply")
        running = {world.service.digest(task.set) for task in world.service.tasks}
        assert running == {world.aws.source.tags["stable"]}


def test_rollback_lists_the_services_that_it_leaves_alone(tmp_path):
    # With `#1`, the tool stops after the first service.
    with terminal("static,outside,unbaked", tmp_path, "chain@0+5#1") as cli:
        cli.world.deploy_as_team()
        wait_for_notification(cli, "deployed in part")
        assert "node-2 and node-3 will not be restarted" in cli.run(0, "rollback --yes")
        assert "skipped node-2 and node-3, which the last deployment did not change" in cli.message(
            "deployed"
        )
