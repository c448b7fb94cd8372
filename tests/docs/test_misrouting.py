"""Tests that traffic sent to the wrong tasks is reported, and that the printed command fixes it.

The service starts with the image ``V1`` in the blue target group, and one deployment moves it to
the green group. ``service.production`` and ``service.test`` hold the two listeners' weights.
``shell.run(0, "status")`` runs a quorumshift command and expects exit code 0.

``pager_alerts`` returns the event name and text of each notification that would page someone, and
``recommended_command`` returns the command that ``status`` suggests. ``RECONCILE_SECONDS`` is long
enough for one run of the periodic reconciler.
"""

import os
import re

import pytest

import tasks.wiring
from tests.cli.simulated.on_call import (
    RECONCILE_SECONDS,
    V2,
    V3,
    assert_settles_on,
    deploy,
    faults,
    hang,
    locked_tasks,
    pager_alerts,
    recommended_command,
    shell,
    stop_without_rollback,
    voter_images,
    voter_tasks,
)
from tests.cli.simulated.shell import BLUE_GREEN
from tests.crash.aws import TEST_LISTENER
from tests.crash.scripted import ACCESS_DENIED
from tests.crash.shared_listener import SharedListener
from tests.sample import DIGEST as V1

__all__ = ["faults", "shell"]
pytestmark = pytest.mark.extended
both_engines = pytest.mark.parametrize("layout", BLUE_GREEN)
MOMENTS = {
    "traffic-shift": lambda shell: shell.world.service.production.get("green") == 50,
    "first-green-vote": lambda shell: V3 in voter_images(shell),
    "green-majority": lambda shell: voter_images(shell).count(V3) > voter_images(shell).count(V1),
    "only-green-votes": lambda shell: V1 not in voter_images(shell),
}


def reset_listener(shell, weights):
    # Waive the invariant that traffic must reach a task.
    shell.world.deeds.is_misled = lambda _: True  # the other invariants still apply
    shell.world.service.lead(weights)  # sets the production listener's weights


def assert_the_voters_serve(shell, image):
    assert voter_images(shell) == [image] * 3
    assert shell.world.service.serving() == voter_tasks(shell)
    assert locked_tasks(shell) == voter_tasks(shell)


@both_engines
@pytest.mark.parametrize(
    "weights", [{"blue": 100, "green": 0}, {"blue": 1}, {"blue": 50, "green": 50}], ids=str
)
def test_a_reset_listener_pages_once_with_the_command_that_fixes_it(shell, weights):
    deploy(shell, "v2")
    reset_listener(shell, weights)
    shell.wait(2 * RECONCILE_SECONDS)
    ((event, text),) = pager_alerts(shell)
    command = recommended_command(shell)
    assert event == "misrouted"
    assert f"`{command}`" in text
    assert shell.json(0, "status")["nextCommand"] == command
    assert command in shell.run(0, "deploy --image v3 --dry-run")
    shell.paste(command)
    assert shell.world.service.production == {"blue": 0, "green": 100}
    assert_the_voters_serve(shell, V2)
    assert recommended_command(shell) is None


@pytest.mark.parametrize("layout", ["codedeploy"])
@pytest.mark.parametrize("moment", MOMENTS)
def test_a_console_stop_announces_no_rollback_and_pages_with_the_fix(shell, moment):
    shell.run(0, "deploy --image v3 --no-wait")
    shell.until(lambda: MOMENTS[moment](shell))
    stop_without_rollback(shell)
    shell.wait(450)
    everything = " ".join(text for _, _, text in shell.world.aws.messages) + shell.run(1, "watch")
    assert "ended without a rollback" in everything
    assert not re.search("is being rolled back|[Rr]olling back", everything)
    shell.paste(re.search("`(aws .*?)`", dict(pager_alerts(shell))["unfinished"])[1])
    assert shell.world.service.test == {"blue": 100, "green": 0}
    shell.wait(RECONCILE_SECONDS)
    assert_the_voters_serve(shell, V1)


@pytest.mark.parametrize("layout", ["codedeploy"])
def test_listener_fix_is_safe_while_the_quorum_needs_green(shell):
    shell.run(0, "deploy --image v3 --no-wait")
    shell.until(lambda: MOMENTS["green-majority"](shell))
    stop_without_rollback(shell)
    shell.paste(recommended_command(shell))
    assert MOMENTS["green-majority"](shell)
    shell.wait(RECONCILE_SECONDS)
    assert_the_voters_serve(shell, V1)


@both_engines
@pytest.mark.parametrize("is_stopped", [False, True])
def test_a_normal_shift_or_rollback_pages_nobody(shell, is_stopped):
    """``Keep`` is the periodic reconciler, which is invoked throughout the deployment here."""
    world = shell.world
    shell.run(0, "deploy --image v3 --no-wait")
    shell.until(lambda: MOMENTS["traffic-shift"](shell))
    if is_stopped:
        world.engine.stop(world.engine.running())
    while world.engine.running():
        world.functions.send("Keep", {})
        assert "aws elbv2" not in shell.run(0, "status")  # the command that fixes a listener
        shell.wait(5)
    assert_settles_on(shell, V1 if is_stopped else V3)
    assert pager_alerts(shell) == []


@both_engines
def test_unreadable_listener_does_not_block_status_dry_runs_or_lock_renewal(shell):
    def deny(**_):
        raise ACCESS_DENIED

    shell.world.aws.operations["elbv2"].update(describe_listeners=deny, describe_rules=deny)
    assert "traffic was not checked" in shell.run(0, "status")
    assert "traffic was not checked" in shell.run(0, "deploy --image v2 --dry-run")
    shell.wait(3 * 3600)
    assert_the_voters_serve(shell, V1)


@pytest.fixture
def listener(shell, monkeypatch):
    """Return a shared listener with three rules, after one deployment.

    ``stuck`` overrides the weights of production rules, by priority, and ``stuck_test_rule`` those
    of the test listener's rule.
    """
    shared = SharedListener(shell.world, rules=3)
    groups = shell.world.settings.rule_groups
    monkeypatch.setattr("quorumshift.engines.codedeploy.config._list_rule_groups", lambda _: groups)
    os.environ.update(shell.world.settings.environment())  # the shell restores the environment
    tasks.wiring.wiring.cache_clear()
    deploy(shell, "v2")
    return shared


@pytest.mark.parametrize("layout", ["codedeploy"])
@pytest.mark.parametrize("reset", [[2], [1, 3], [1, 2, 3]], ids=str)
def test_the_command_fixes_exactly_the_listener_rules_that_were_reset(shell, listener, reset):
    assert recommended_command(shell) is None
    listener.stuck = {priority: {"blue": 1} for priority in reset}
    shell.wait(2 * RECONCILE_SECONDS)
    command = recommended_command(shell)
    assert f"`{command}`" in dict(pager_alerts(shell))["misrouted"]
    shell.paste(command)
    assert listener.stuck == {priority: {"blue": 0, "green": 100} for priority in reset}
    assert recommended_command(shell) is None


@pytest.mark.parametrize("layout", ["codedeploy"])
def test_deleted_listener_rules_page_and_status_recommends_doctor(shell, listener):
    """The recommended command must not take over the shared listener's default action."""
    listener.priorities.clear()
    shell.wait(2 * RECONCILE_SECONDS)
    assert "No rule on the production listener" in dict(pager_alerts(shell))["misrouted"]
    assert recommended_command(shell) == "quorumshift doctor"


@pytest.mark.parametrize("layout", ["codedeploy"])
def test_one_command_fixes_both_listeners(shell):
    deploy(shell, "v2")
    service = shell.world.service
    reset_listener(shell, {"blue": 1})
    service.test = {"blue": 1}
    shell.wait(RECONCILE_SECONDS)
    command = recommended_command(shell)
    assert f"`{command}`" in dict(pager_alerts(shell))["misrouted"]
    shell.paste(command)
    assert service.production == service.test == {"blue": 0, "green": 100}


@pytest.mark.parametrize("layout", ["codedeploy"])
def test_reset_test_listener_rule_gets_a_fix_command_but_pages_nobody(shell, listener):
    listener.stuck_test_rule = {"blue": 1}
    shell.wait(2 * RECONCILE_SECONDS)
    assert pager_alerts(shell) == []
    command = recommended_command(shell)
    assert command in shell.run(0, "deploy --image v3 --dry-run")
    shell.paste(command)
    assert (listener.stuck, listener.stuck_test_rule) == ({}, {"blue": 0, "green": 100})
    assert recommended_command(shell) is None


@pytest.mark.parametrize("layout", ["codedeploy"])
def test_a_hung_voter_is_more_urgent_than_the_test_listener(shell):
    shell.world.service.test = {"green": 1}
    hang(shell, voter_tasks(shell)[1])
    assert recommended_command(shell).startswith("quorumshift replace")


@pytest.mark.parametrize("layout", ["codedeploy"])
def test_an_unreadable_test_listener_does_not_hide_a_production_outage(shell):
    elbv2 = shell.world.aws.operations["elbv2"]
    describe = elbv2["describe_listeners"]

    def deny_test_listener(**request):
        if request.get("ListenerArns") == [TEST_LISTENER]:
            raise ACCESS_DENIED
        return describe(**request)

    elbv2["describe_listeners"] = deny_test_listener
    assert "traffic was not checked" in shell.run(0, "status")
    reset_listener(shell, {"green": 1})
    shell.paste(recommended_command(shell))
    assert_the_voters_serve(shell, V1)


@pytest.mark.parametrize("layout", ["codedeploy"])
def test_a_deployment_that_fails_because_of_a_listener_points_to_the_repair(shell):
    shell.run(0, "deploy --image v3 --no-wait")
    shell.until(shell.world.engine.running)
    deployment = shell.world.engine.running()
    deployment.process.kill()
    deployment.status, deployment.code = "Failed", "INVALID_ECS_SERVICE"
    deployment.message = f"Primary taskset target group must be behind listener {TEST_LISTENER}"
    shell.until_ended()
    # Check the body of the last notification.
    assert "the command that fixes the listener" in shell.world.aws.messages[-1][2]
