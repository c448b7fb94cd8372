"""A change that spans several executions, with a tool that updates one service at a time."""

from types import SimpleNamespace

import pytest

from quorumshift.cli.commands import wait
from tests.adapters.aws.api import refusal
from tests.crash.rolling.invariants import OLD
from tests.crash.rolling.world import FIRST
from tests.engines.rolling.notifications import subjects, until_message
from tests.engines.rolling.terminal import terminal

pytestmark = pytest.mark.extended


def install_serial_tool(at, monkeypatch, revision):
    """``wait apply`` runs a tool that fails if its own deployment is replaced, like ecspresso."""
    ecs = at.world.service

    def run(*_, **__):
        for name in ecs.counts:
            ecs.update(name, revision or ecs.primaries[name].revision)
            own = ecs.primaries[name]
            while ecs.completed[name] is not own:
                if ecs.primaries[name] is not own:
                    return SimpleNamespace(returncode=1)
                at.world.hub.sleep(10)
        return SimpleNamespace(returncode=0)

    monkeypatch.setattr(wait, "subprocess", SimpleNamespace(run=run))
    monkeypatch.setattr("quorumshift.cli.commands.watch.PAUSE_SECONDS", 20)


def test_a_pause_carries_over_to_the_next_service(tmp_path):
    with terminal("static,outside,unbaked", tmp_path, "chain@0+30") as at:
        at.world.deploy_as_team()
        at.until(lambda: at.revisions().count("11") == 1)
        at.run(0, "pause")
        at.wait(200)
        assert at.revisions().count("11") == 1
        assert "is still paused" in at.message("started")
        at.run(0, "resume")
        at.until_ended()
        assert at.revisions() == ["12"] * 3


def test_a_pause_does_not_block_a_different_version(tmp_path):
    with terminal("static,outside,unbaked", tmp_path) as at:
        at.somebody_deploys()
        at.wait(5)
        at.run(0, "pause")
        at.wait(60)
        at.world.update_all(at.world.register("fix"))
        at.wait(250)
        assert at.revisions() == ["13"] * 3
        assert sum(subject.startswith("superseded") for subject in subjects(at)) == 1


@pytest.mark.parametrize(("version", "result"), [("revert", "restored"), ("fix", "deployed")])
def test_a_serial_tool_ends_a_hold_in_one_execution(version, result, tmp_path, monkeypatch):
    with terminal("static,outside,hold", tmp_path, "bad:alarm@0") as at:
        at.somebody_deploys()
        at.until_ended()
        revision = OLD if version == "revert" else at.world.register("fix")
        install_serial_tool(at, monkeypatch, revision)
        assert result.capitalize() in at.run(0, "wait apply")
        assert subjects(at).count("started") == 2
        assert result in subjects(at)
        assert {task.set.revision for task in at.world.service.tasks} == {revision}


def test_the_guards_own_rollback_needs_no_approval(tmp_path):
    def reject(**_):
        raise refusal("ClientException")

    with terminal("static,outside,asks", tmp_path, "expire@0") as at:
        at.world.aws.operations["ecs"]["stop_service_deployment"] = reject
        at.world.deploy_as_team()
        at.wait(3700)  # the first locks have expired by then
        assert subjects(at).count("waits for your approval") == 1
        assert "restored" in subjects(at)


@pytest.mark.parametrize(("ecs", "is_reported"), [("", True), (",anew", False)])
def test_a_withdrawal_is_only_reported_if_ecs_keeps_the_old_tasks(ecs, is_reported, tmp_path):
    with terminal(f"static,outside,asks{ecs}", tmp_path, "expire@0") as at:
        at.world.deploy_as_team()
        until_message(at, "held")
        assert ("was withdrawn from" in at.message("held")) is is_reported
        at.wait(1700)
        assert at.world.cluster.has_quorum()
        assert subjects(at).count("waits for your approval") == 1


@pytest.mark.parametrize("names_revision", [True, False])
def test_a_fix_under_the_same_tag_follows_a_pinned_rollback(names_revision, tmp_path, monkeypatch):
    with terminal("static,outside,forced,unbaked", tmp_path, "bad:voter@0+8 pace@0+20") as at:
        world = at.world
        world.register(FIRST)
        world.service.update("node-1", OLD)
        until_message(at, "rolled back")
        assert "pins each image" in at.message("rolled back")
        at.wait(60)
        world.register("fix")
        install_serial_tool(at, monkeypatch, OLD if names_revision else "")
        if not names_revision:  # the guard has to replace the tool's deployment of the pinned copy
            assert "run it again" in at.run(1, "wait apply")
            assert "has not updated node-2 and node-3" in at.message("deployed in part")
        at.run(0, "wait apply")
        running = {world.service.digest(task.set) for task in world.service.tasks}
        assert running == {world.aws.source.tags["stable"]}


def test_rollback_lists_the_services_that_it_leaves_alone(tmp_path):
    with terminal("static,outside,unbaked", tmp_path, "chain@0+5#1") as at:
        at.world.deploy_as_team()
        until_message(at, "deployed in part")
        assert "node-2 and node-3 will not be restarted" in at.run(0, "rollback --yes")
        assert "skipped node-2 and node-3, which the last deployment did not change" in at.message(
            "deployed"
        )
