"""Tests how the guard treats an upgrade of etcd that only the members' versions show.

The starter's images have such tags as ``v2``. ``double`` is one service at 100/200, and ``static``
is one service per node. Revision 11 is the old one, and 12 the new one.
"""

import contextlib
from dataclasses import replace

import pytest

from guard_tests.crash.world import RollingWorld
from guard_tests.simulations.command_scenarios import DEPLOY
from guard_tests.simulations.terminal import terminal

pytestmark = [pytest.mark.extended, pytest.mark.parametrize("shape", ["double", "static"])]

ROLLED_BACK = 3
OLD, NEW = ["11"] * 3, ["12"] * 3
OLD_RELEASE, NEXT_PATCH, NEXT_MINOR, TWO_MINORS_AHEAD = (3, 5, 9), (3, 5, 37), (3, 6, 0), (3, 7, 5)


@pytest.fixture
def upgrade_to(shape, tmp_path, monkeypatch):
    """Return a function that opens a terminal, given the release that the new tasks run."""
    query_nodes = RollingWorld._query_nodes

    def open_terminal(new_release):
        def query_with_releases(world, addresses):
            view = query_nodes(world, addresses)
            old_ids = {
                node.raft_id
                for task in world.service.tasks
                if task.set.revision.endswith(":11") and (node := world.cluster.at(task.address))
            }
            reports = {
                address: replace(
                    report, release=OLD_RELEASE if report.raft_id in old_ids else new_release
                )
                for address, report in view.reports.items()
            }
            return replace(view, reports=reports)

        monkeypatch.setattr(RollingWorld, "_query_nodes", query_with_releases)
        return stack.enter_context(terminal(shape, tmp_path))

    with contextlib.ExitStack() as stack:
        yield open_terminal


def stop_after_the_last_old_task(cli, exit_code=0):
    cli.until(lambda: "11" not in cli.revisions())
    return cli.run(exit_code, "stop")


def test_a_minor_upgrade_cannot_be_stopped_once_the_old_members_have_left(upgrade_to):
    cli = upgrade_to(NEXT_MINOR)
    cli.run(0, f"{DEPLOY} --no-wait")
    assert "can no longer be rolled back" in stop_after_the_last_old_task(cli)
    assert cli.revisions() == NEW
    assert "irreversible" in cli.run(4, "rollback --yes")


def test_another_tools_minor_upgrade_cannot_be_stopped_either(upgrade_to):
    cli = upgrade_to(NEXT_MINOR)
    cli.somebody_deploys()
    assert "can no longer be rolled back" in stop_after_the_last_old_task(cli)
    assert cli.revisions() == NEW


def test_a_minor_upgrade_is_rolled_back_while_an_old_member_is_left(upgrade_to):
    cli = upgrade_to(NEXT_MINOR)
    cli.run(0, f"{DEPLOY} --no-wait")
    cli.until(lambda: cli.revisions().count("11") == 2 and "12" in cli.revisions())
    cli.wait(120)  # during the bake
    cli.run(ROLLED_BACK, "stop")
    assert cli.revisions() == OLD


def test_a_patch_upgrade_can_be_stopped_until_it_ends(upgrade_to):
    cli = upgrade_to(NEXT_PATCH)
    cli.run(0, f"{DEPLOY} --no-wait")
    stop_after_the_last_old_task(cli, ROLLED_BACK)
    assert cli.revisions() == OLD


def test_an_upgrade_that_skips_a_minor_version_is_rolled_back_at_its_first_node(upgrade_to, shape):
    cli = upgrade_to(TWO_MINORS_AHEAD)
    first_tasks = list(cli.world.service.staying)
    output = cli.run(ROLLED_BACK, DEPLOY)
    assert "from 3.5.9 to 3.7.5 would skip a minor version" in output
    assert "Deploy the latest 3.6 release first" in output
    assert cli.revisions() == OLD
    replaced = [task for task in first_tasks if task not in cli.world.service.staying]
    assert len(replaced) <= 1
