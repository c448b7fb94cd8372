"""Tests that the periodic reconciler repairs the listeners or rules that our stacks own."""

import os
from dataclasses import replace

import pytest

import tasks.wiring
from quorumshift.adapters.aws.load_balancer import ListenerRule, group_name
from tests.cli.simulated.on_call import deploy, faults, pager_alerts, shell
from tests.cli.simulated.shell import BLUE_GREEN
from tests.crash.aws import TEST_LISTENER
from tests.crash.by_ecs import RULE
from tests.crash.scripted import ACCESS_DENIED
from tests.sample import SETTINGS

__all__ = ["faults", "shell"]
pytestmark = [pytest.mark.extended, pytest.mark.parametrize("layout", BLUE_GREEN)]
ON_BLUE, ON_GREEN = {"blue": 100, "green": 0}, {"blue": 0, "green": 100}


@pytest.fixture
def service(shell, layout):
    """Return the simulated service, after a deployment has moved its tasks to green."""
    world = shell.world
    rules = (RULE.format("production"), RULE.format("test"))
    routes = rules if layout == "ecs" else (SETTINGS.listener, TEST_LISTENER)
    os.environ.update(replace(world.settings, own_routes=routes).environment())
    tasks.wiring.wiring.cache_clear()

    def modify(arn, actions):
        weights = {
            group_name(group): weight for group, weight in ListenerRule(actions).weights.items()
        }
        setattr(world.service, "production" if arn == routes[0] else "test", weights)
        return {}

    world.aws.operations["elbv2"].update(
        modify_listener=lambda ListenerArn, DefaultActions: modify(ListenerArn, DefaultActions),
        modify_rule=lambda RuleArn, Actions: modify(RuleArn, Actions),
    )
    deploy(shell, "v2")
    world.deeds.is_misled = lambda _: True  # waives the invariant that traffic reaches a task
    return world.service


def end_stack_update(shell, seconds=2):
    shell.world.functions.send("Keep", {"source": "aws.cloudformation"})
    shell.wait(seconds)


@pytest.mark.parametrize("weights", [ON_BLUE, {"blue": 50, "green": 50}], ids=str)
def test_reset_listeners_are_repaired_at_once_and_reported(shell, service, weights):
    service.lead(weights, weights)

    end_stack_update(shell)

    assert service.production == service.test == ON_GREEN
    _, subject, text = shell.world.aws.messages[-1]
    assert "repaired a listener" in subject
    assert "forwards to green" in text
    shell.wait(60)
    assert pager_alerts(shell) == []


def test_a_failed_repair_pages_with_the_command(shell, service):
    def deny(**_):
        raise ACCESS_DENIED

    shell.world.aws.operations["elbv2"].update(modify_listener=deny, modify_rule=deny)
    service.lead(ON_BLUE, ON_BLUE)

    end_stack_update(shell, seconds=60)

    assert "aws elbv2 modify-" in dict(pager_alerts(shell))["misrouted"]


def test_nothing_is_repaired_during_a_deployment(shell, service):
    shell.run(0, "deploy --image v3 --no-wait")
    shell.until(shell.world.engine.running)
    service.lead(ON_BLUE)

    end_stack_update(shell)

    assert service.production == ON_BLUE


def test_a_maintenance_page_is_left_alone(shell, service):
    service.lead({"green": 0})  # no target group gets any traffic

    end_stack_update(shell)

    assert service.production == {"green": 0}


def test_traffic_is_not_taken_from_someone_elses_healthy_targets(shell, service):
    elbv2 = shell.world.aws.operations["elbv2"]
    describe = elbv2["describe_target_health"]
    target = {"Target": {"Id": "10.9.0.1"}, "TargetHealth": {"State": "healthy"}}
    elbv2["describe_target_health"] = lambda TargetGroupArn: (
        {"TargetHealthDescriptions": [target]}
        if "/other/" in TargetGroupArn
        else describe(TargetGroupArn)
    )
    split = {"blue": 50, "green": 0, "other": 50}
    service.lead(split)

    end_stack_update(shell)

    assert service.production == split
