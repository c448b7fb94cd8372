"""Tests the guard with executions that end in another order than they started.

Step Functions lists finished executions by when they stopped. ``terminal.py`` explains the setups.
"""

import json

import pytest

from guard_tests.simulations.action_job import ActionJob
from guard_tests.simulations.scenarios import (
    HOUR,
    cluster,
    get_node,
    list_voters,
)
from tests.crash.machines import DEPLOY
from tests.crash.service import LOST

__all__ = ["cluster"]

pytestmark = pytest.mark.extended


@pytest.mark.parametrize("shape", ["double", pytest.param("each", marks=pytest.mark.slow)])
def test_lost_voters_are_still_replaced_after_a_repair_during_the_watch(cluster, shape):
    cli = cluster(f"{shape},unbaked")
    cli.somebody_deploys()
    cli.until_ended()
    cli.wait(60)
    for _ in range(3):
        leader = cli.world.cluster.leader
        follower = next(task for task in list_voters(cli) if get_node(cli, task).raft_id != leader)
        cli.world.service.end(follower, LOST)
        cli.wait(HOUR)
        assert len(list_voters(cli)) == 3


def deploy_and_refuse_another(cli):
    """Start a deployment, and a later execution that ends first."""
    cli.somebody_deploys()
    cli.wait(5)
    refused = cli.world.machines.start(DEPLOY, "typo", json.dumps({"imgae": "v2"}))
    cli.until(lambda: refused.ended)


def test_history_lists_executions_by_their_start(cluster):
    cli = cluster("static,unbaked")
    deploy_and_refuse_another(cli)
    cli.until_ended()
    text = cli.run(0, "history")
    assert text.index("typo") < text.index(cli.world.first.name)


def test_a_hotfix_that_skips_the_queue_gets_its_own_result(cluster, monkeypatch):
    cli = cluster("static,outside")
    job = ActionJob(cli, monkeypatch)
    deploy_and_refuse_another(cli)
    cli.until(lambda: cli.world.first.state == "Baking")
    assert job.step(wait="before", skip_queue="true") == (0, None)
    cli.world.update_all(cli.world.register("fix"))
    assert job.step(wait="after", outcome="success") == (0, "deployed")
    assert cli.revisions() == ["13"] * 3
