"""Tests ``ignoreFiringAlarms``, which deploys a fix while an alarm is already firing.

``world.end`` is the execution's final state and error. ``ValidateRequest`` is the first state, so
an alarm that fires there counts as already firing.
"""

import pytest

from quorumshift.domain.deployment.approval import APPROVALS
from quorumshift.domain.deployment.metadata import (
    MAX_CODEDEPLOY_DESCRIPTION_LENGTH,
    append_metadata,
    build_metadata,
    parse_metadata,
)
from quorumshift.domain.request.request import parse_request
from tests.crash.aws import ALARM
from tests.crash.scripted import BLUE, GREEN, IMAGE, run_deployment

ENGINES = pytest.mark.parametrize("engine", ["codedeploy", "ecs"])
IGNORING_REQUEST = {"image": IMAGE, "ignoreFiringAlarms": True}


def fire_alarm_at(state):
    def fire_alarm(world, function, _):
        if function == state:
            world.aws.alarms.add(ALARM)

    return fire_alarm


@ENGINES
@pytest.mark.extended
def test_an_already_firing_alarm_rolls_back_and_suggests_ignore_firing_alarms(engine):
    world = run_deployment(before=fire_alarm_at("ValidateRequest"), engine=engine)
    assert world.end == ("RolledBack", "AlarmRang")
    assert "ignoreFiringAlarms" in world.cause


@ENGINES
@pytest.mark.extended
def test_ignore_firing_alarms_deploys_and_reports_the_ignored_alarm(engine):
    world = run_deployment(
        before=fire_alarm_at("ValidateRequest"), request=IGNORING_REQUEST, engine=engine
    )
    assert world.end == ("Deployed", "")
    assert world.voters == {*GREEN}
    assert f"ignored: {ALARM}" in world.messages[-1]
    rollout = world.deploy_execution.data["observation"]["rollout"]
    assert not rollout["ignoresAlarms"], "custom checks must still run"


@ENGINES
@pytest.mark.extended
@pytest.mark.parametrize("state", ["CreateDeployment", "AfterInstall"])
def test_ignore_firing_alarms_does_not_ignore_an_alarm_that_fires_later(engine, state):
    world = run_deployment(before=fire_alarm_at(state), request=IGNORING_REQUEST, engine=engine)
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
def test_for_a_new_version_both_ignore_keys_only_ignore_alarms_that_already_fire(key, target):
    """Only a rollback (``is_explicit_rollback``) may ignore every alarm."""
    request = parse_request({**target, key: True}, "config", irreversible=True)
    assert request.ignore_firing_alarms is True
    assert request.irreversible is True
    assert request.ignore_alarms is False
    assert request.is_explicit_rollback is False


@pytest.mark.parametrize("allows_degraded", [False, True])
@pytest.mark.parametrize("is_rollback", [False, True])
@pytest.mark.parametrize("accepts_data_loss", [False, True])
def test_urgency_and_the_data_loss_override_fit_beside_every_other_option(
    allows_degraded, is_rollback, accepts_data_loss
):
    metadata = build_metadata(
        "execution",
        "app:9999",
        "app:9998",
        irreversible=True,
        approve=APPROVALS,
        allows_degraded=allows_degraded,
        is_urgent=True,
        is_rollback=is_rollback,
        accepts_data_loss=accepts_data_loss,
        previous_digest=f"sha256:{'a' * 64}",
        ignored_alarms=[str(number) * 255 for number in range(10)],
    )
    text = append_metadata("x" * 200, metadata)
    assert len(text) <= MAX_CODEDEPLOY_DESCRIPTION_LENGTH
    assert parse_metadata(text) == metadata


@pytest.mark.parametrize("starts_empty", [False, True])
def test_the_longest_metadata_fits_into_a_codedeploy_description(starts_empty):
    """quorumshift appends its metadata to the user's description of the deployment."""
    metadata = build_metadata(
        "execution",
        "app:1000000",
        "app:999999",
        irreversible=True,
        approve=APPROVALS,
        allows_degraded=True,
        starts_empty=starts_empty,
        previous_digest=f"sha256:{'a' * 64}",
        ignored_alarms=[str(number) * 255 for number in range(10)],
    )
    text = append_metadata("x" * 200, metadata)
    assert len(text) <= MAX_CODEDEPLOY_DESCRIPTION_LENGTH
    assert parse_metadata(text) == metadata
