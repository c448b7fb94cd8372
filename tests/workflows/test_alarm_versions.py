"""Tests that a rollback says which version an alarm measured, in either target group.

The simulated service has the target groups ``blue`` and ``green``, with one alarm each.
"""

from unittest import mock

import pytest

from tests.adapters.aws.api import make_client_error
from tests.crash.scripted import run_deployment

pytestmark = pytest.mark.extended
ENGINES = pytest.mark.parametrize("engine", ["codedeploy", "ecs"])
ALARMS = {"blue-hosts": "blue", "green-hosts": "green"}


def deploy_with_alarm(engine, alarm, *, old_group="blue", fires_at="AfterInstall"):
    def prepare_and_fire(world, function, _):
        if function == "ValidateRequest":
            world.aws.alarm_groups = ALARMS
            if engine == "ecs":
                world.engine.configuration["alarms"]["alarmNames"] += ALARMS
            weights = {"blue": 0, "green": 0, old_group: 100}
            world.service.primary.group = old_group
            world.service.production, world.service.test = weights, dict(weights)
        if function == fires_at:
            world.aws.alarms.add(alarm)

    world = run_deployment(before=prepare_and_fire, engine=engine)
    assert world.end == ("RolledBack", "AlarmRang")
    return world


@ENGINES
@pytest.mark.parametrize(
    ("old_group", "alarm", "version"),
    [
        ("blue", "green-hosts", "new"),
        ("green", "blue-hosts", "new"),
        ("green", "green-hosts", "old"),
    ],
)
def test_the_cause_and_the_notification_name_the_version(engine, old_group, alarm, version):
    world = deploy_with_alarm(engine, alarm, old_group=old_group)
    for text in (world.cause, world.messages[-1]):
        assert f"{alarm} on the {version} version" in " ".join(text.split())


@ENGINES
def test_the_new_version_is_not_blamed_for_an_alarm_from_before_its_tasks_started(engine):
    world = deploy_with_alarm(engine, "green-hosts", fires_at="ValidateRequest")
    assert "on the new version" not in world.cause
    assert "--ignore-firing-alarms" in world.cause


@pytest.mark.parametrize("code", ["AccessDeniedException", "ThrottlingException"])
def test_the_rollback_is_reported_even_if_the_target_groups_cannot_be_read(code):
    with mock.patch(
        "tests.crash.by_ecs.OwnDeployments._describe_revisions", side_effect=make_client_error(code)
    ):
        world = deploy_with_alarm("ecs", "green-hosts")
    assert "green-hosts (Threshold Crossed)" in world.cause
