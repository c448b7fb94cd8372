"""``ignoreFiringAlarms``: deploying a fix while the serving version has an alarm firing."""

from __future__ import annotations

import pytest

from quorumshift.domain.deployment.approval import APPROVALS
from quorumshift.domain.deployment.marks import LONGEST_DESCRIPTION, describe, mark_for, read_mark
from quorumshift.domain.request.request import parse_request
from tests.crash.aws import ALARM
from tests.crash.scripted import BLUE, GREEN, IMAGE, deployed

ENGINES = pytest.mark.parametrize("engine", ["codedeploy", "ecs"])
FIX = {"image": IMAGE, "ignoreFiringAlarms": True}


def fires_from(state):
    return lambda world, function, _: function == state and world.aws.alarms.add(ALARM)


@ENGINES
@pytest.mark.extended
def test_by_default_the_fix_is_rolled_back_and_the_cause_names_the_override(engine):
    world = deployed(before=fires_from("ValidateRequest"), engine=engine)
    assert world.end == ("RolledBack", "AlarmRang")
    assert "ignoreFiringAlarms" in world.cause


@ENGINES
@pytest.mark.extended
def test_the_override_deploys_the_fix_and_lists_the_alarm(engine):
    world = deployed(before=fires_from("ValidateRequest"), request=FIX, engine=engine)
    assert world.end == ("Deployed", "")
    assert world.voters == {*GREEN}
    assert f"ignored: {ALARM}" in world.messages[-1]
    assert not world.first.data["observation"]["rollout"][
        "ignoresAlarms"
    ]  # custom checks still run


@ENGINES
@pytest.mark.extended
@pytest.mark.parametrize("state", ["CreateDeployment", "AfterInstall"])
def test_an_alarm_that_fires_later_is_not_ignored(engine, state):
    world = deployed(before=fires_from(state), request=FIX, engine=engine)
    assert world.end == ("RolledBack", "AlarmRang")
    assert world.voters == {*BLUE}


@pytest.mark.parametrize("key", ["ignoreAlarms", "ignoreFiringAlarms"])
@pytest.mark.parametrize(
    "target",
    [
        {},
        {"image": "v2"},
        {"image": "v2", "taskDefinition": "a:1"},
        {"source": {"repository": "a/b", "commit": "0a1b2c3"}},
    ],
)
def test_a_new_version_keeps_every_other_safeguard(key, target):
    request = parse_request({**target, key: True}, "config", irreversible=True)
    assert request.ignore_firing_alarms is True
    assert request.irreversible is True
    assert request.ignore_alarms is False
    assert request.goes_back is False


def test_the_longest_mark_fits_into_a_codedeploy_description():
    mark = mark_for(
        "execution",
        "app:1000000",
        "app:999999",
        irreversible=True,
        approve=APPROVALS,
        allows_degraded=True,
        was=f"sha256:{'a' * 64}",
        ignored_alarms=[str(number) * 255 for number in range(10)],
    )
    text = describe("x" * 200, mark)
    assert len(text) <= LONGEST_DESCRIPTION
    assert read_mark(text) == mark
