"""Tests stopping a deployment in CodeDeploy's console after green became the primary task set.

Blue runs the image ``V1``, and green runs ``V3``. ``shell.run(4, "rollback")`` runs a quorumshift
command against the simulation and expects exit code 4 (refused).

``pager_alerts`` returns the event name and text of each notification that would page someone.
``RECONCILE_SECONDS`` is long enough for one run of the periodic reconciler.
"""

import re

import pytest

from tests.cli.simulated.on_call import (
    RECONCILE_SECONDS,
    V3,
    assert_settles_on,
    faults,
    locked_tasks,
    pager_alerts,
    shell,
    stop_without_rollback,
    voter_images,
    voter_tasks,
)
from tests.crash.service import LOST
from tests.sample import DIGEST as V1

__all__ = ["faults", "shell"]
pytestmark = [pytest.mark.extended, pytest.mark.parametrize("layout", ["codedeploy"])]


def deploy_until_green_is_primary(shell, options="", *, after_handover=True):
    """Return the old task set. AWS doesn't document when green becomes primary."""
    world = shell.world
    old = world.service.primary
    shell.run(0, f"deploy --image v3 --yes --no-wait {options}")
    shell.until(lambda: V3 in voter_images(shell))
    deployment = world.engine.running()
    world.service.primary = deployment.green
    if after_handover:
        shell.until(lambda: deployment.stages["AfterAllowTraffic"] == "Succeeded")
    return old


def list_reverse_handovers(shell):
    return [name for name in shell.world.machines.all if "-blue-" in name]


@pytest.mark.parametrize("after_handover", [False, True])
def test_votes_stay_on_green_until_the_rollback_command_in_the_alert_is_run(shell, after_handover):
    old = deploy_until_green_is_primary(shell, after_handover=after_handover)
    stop_without_rollback(shell)
    shell.wait(100)
    assert V3 in voter_images(shell)
    shell.wait(RECONCILE_SECONDS)
    assert voter_images(shell) == [V3] * 3
    assert locked_tasks(shell) == voter_tasks(shell)
    assert list_reverse_handovers(shell) == []
    ((_, text),) = pager_alerts(shell)
    shell.world.service.drain(old)  # stops the blue tasks
    shell.paste(re.search("Next:.*`(quorumshift rollback)`", text)[1])
    assert_settles_on(shell, V1)


def test_losing_a_voter_later_does_not_move_the_votes_back(shell):
    deploy_until_green_is_primary(shell)
    stop_without_rollback(shell)
    shell.wait(RECONCILE_SECONDS)
    shell.world.service.changed = lambda *_: None  # only the periodic reconciler notices
    shell.world.service.end(voter_tasks(shell)[0], LOST)
    shell.wait(RECONCILE_SECONDS)
    assert voter_images(shell) == [V3] * 3
    assert list_reverse_handovers(shell) == []


def test_votes_return_to_blue_when_codedeploy_starts_its_rollback_late(shell):
    deploy_until_green_is_primary(shell)
    engine = shell.world.engine
    start_rollback = engine._undo
    # Delay CodeDeploy's rollback by 8 seconds.
    engine._undo = lambda stopped: shell.world.hub.after(8, lambda: start_rollback(stopped))
    engine.stop(engine.running())
    assert_settles_on(shell, V1)
    assert pager_alerts(shell) == []


def test_an_irreversible_deployment_cannot_be_rolled_back_after_the_stop(shell):
    deploy_until_green_is_primary(shell, "--irreversible")
    stop_without_rollback(shell)
    shell.until_ended()
    ((_, text),) = pager_alerts(shell)
    assert "quorumshift rollback" not in text
    assert "marked irreversible" in shell.run(4, "rollback --yes")
