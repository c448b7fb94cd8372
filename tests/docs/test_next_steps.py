"""Tests that blue/green recommends the right command, and pages only when someone must act.

``shell.run(4, "verify")`` runs a quorumshift command against a simulated three-node cluster, and
expects exit code 4 (refused). ``V1`` is the image that the cluster starts with.

``pager_alerts`` returns the event name and text of each notification that would page someone, and
``recommended_command`` returns the command that ``status`` suggests.
"""

import pytest

from tests.cli.simulated.on_call import (
    RECONCILE_SECONDS,
    all_tasks,
    assert_settles_on,
    deploy,
    faults,
    hang,
    pager_alerts,
    recommended_command,
    shell,
    suspend_invariants,
)
from tests.cli.simulated.shell import BLUE_GREEN
from tests.crash.service import LOST
from tests.sample import DIGEST as V1

__all__ = ["faults", "shell"]
pytestmark = [pytest.mark.extended, pytest.mark.parametrize("layout", BLUE_GREEN)]


def assert_refusals_recommend(shell, command):
    assert f"`{command}`" in shell.run(4, "verify")
    assert f"`{command}`" in shell.run(4, "deploy --image v2")
    shell.world.begin("from-the-console", {"image": "v2"})  # starts an execution directly
    shell.until_ended()
    assert f"`{command}`" in shell.message("failed")


@pytest.mark.parametrize("index", [0, 2], ids=["leader", "follower"])
def test_a_hung_voter_is_replaced_by_the_recommended_command(shell, index):
    hung = all_tasks(shell)[index]
    hang(shell, hung)
    shell.wait(2 * RECONCILE_SECONDS)
    command = recommended_command(shell)
    assert command == f"quorumshift replace {hung.address}"
    assert_refusals_recommend(shell, command)
    assert dict(pager_alerts(shell)).keys() == {"unhealthy"}
    shell.paste(command)
    assert_settles_on(shell, V1)
    assert hung not in all_tasks(shell)


def test_status_recommends_a_hotfix_when_a_lost_node_cannot_restart(shell):
    service = shell.world.service
    # Every new task fails instead of starting.
    service._runs = lambda task: service.end(task, "CannotPullContainerError")
    service.end(all_tasks(shell)[1], LOST)
    shell.wait(120)
    assert "deploy a fix with --allow-degraded" in shell.json(0, "status")["next"]


def test_a_lost_quorum_pages_and_refusals_recommend_recover(shell):
    suspend_invariants(shell)
    for task in all_tasks(shell)[1:]:
        shell.world.service.end(task, LOST)
    shell.wait(300)
    assert_refusals_recommend(shell, "quorumshift recover")
    assert dict(pager_alerts(shell)).keys() == {"outage"}


def test_a_success_does_not_suggest_a_rollback(shell):
    deploy(shell, "v2")
    shell.wait(60)
    assert shell.json(0, "history")[0]["next"] == "quorumshift status"
    assert "quorumshift rollback" not in shell.message("deployed")


@pytest.mark.parametrize("freeze", ["", "deployments are frozen"])
def test_a_rollback_mentions_a_freeze_only_if_there_is_one(shell, freeze, monkeypatch):
    deploy(shell, "v2")
    monkeypatch.setattr(
        "quorumshift.usecases.deployment.validate_request.why_frozen", lambda *_: freeze
    )
    output = shell.run(0, "rollback")
    assert output.count("freeze overridden: a rollback") == (1 if freeze else 0)
