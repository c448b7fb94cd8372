"""Tests what the commands say and do while a guarded cluster has an unhealthy node."""

import pytest

from guard_tests.simulations.scenarios import DEPLOY, hang_task, list_old_followers, list_voters
from guard_tests.simulations.terminal import terminal


@pytest.mark.extended
@pytest.mark.parametrize("shape", ["static", pytest.param("double", marks=pytest.mark.slow)])
def test_a_guard_deploys_a_hotfix_past_a_hung_voter_with_allow_degraded(shape, tmp_path):
    with terminal(f"{shape},unbaked", tmp_path) as cli:
        hang_task(cli, list_old_followers(cli)[0])
        assert "add --allow-degraded" in cli.run(4, DEPLOY)
        cli.run(0, f"{DEPLOY} --allow-degraded")
        assert (cli.revisions(), len(list_voters(cli))) == (["12"] * 3, 3)
        assert not cli.world.watcher.is_lost


@pytest.mark.slow
@pytest.mark.parametrize("shape", ["static", "double"])
def test_a_bad_hotfix_with_allow_degraded_leaves_the_healthy_voters_alone(shape, tmp_path):
    with terminal(shape, tmp_path, "bad:voter@0+60") as cli:
        hang_task(cli, list_old_followers(cli)[0])
        cli.run(3, f"{DEPLOY} --allow-degraded")
        assert cli.revisions() == ["11"] * 3
        assert not cli.world.watcher.is_lost


@pytest.mark.extended
def test_a_guard_refuses_allow_degraded_without_a_quorum(tmp_path):
    with terminal("double", tmp_path) as cli:
        for task in list_old_followers(cli):
            hang_task(cli, task)
        assert "--allow-degraded" not in cli.run(4, f"{DEPLOY} --allow-degraded")
        execution = cli.world.machines.start("deploy", "console", '{"allowDegraded": true}')
        cli.until(lambda: execution.ended)
        assert execution.ended.error == "ClusterUnsettled"
        cli.world.watcher.wrong.clear()  # the outage came first
