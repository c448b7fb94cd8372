"""Tests the ``ecs`` engine's traffic shift strategies, and how its stages map to CodeDeploy's.

``linear:10%/1m`` shifts another 10% of the traffic every minute. ``canary:10%/1m`` shifts 10%, and
the rest a minute later.
"""

import pytest

from awsstage.ecs import deployment_configuration as configuration
from awsstage.ecs.deployment_configuration import HOOK_STAGES
from quorumshift.domain.deployment.progress import StageStatus
from quorumshift.domain.deployment.strategy import (
    BLUE_GREEN,
    CANARY,
    LINEAR,
    VOTE_RETURN_STAGES,
    Strategy,
    describe_bake_risk,
    get_shift_minutes,
    infer_stage_statuses,
    parse_strategy,
    stage_of_hook,
)
from quorumshift.names import HOOKS

ALL_AT_ONCE = Strategy(BLUE_GREEN, 100, 0)


@pytest.mark.parametrize(
    ("text", "found"),
    [
        ("blue-green", ALL_AT_ONCE),
        ("linear:10%/1m", Strategy(LINEAR, 10, 1)),
        ("linear:100%/0m", Strategy(LINEAR, 100, 0)),
        ("canary:1%/1440m", Strategy(CANARY, 1, 1440)),
        ("CodeDeployDefault.ECSAllAtOnce", ALL_AT_ONCE),
        ("CodeDeployDefault.ECSLinear10PercentEvery3Minutes", Strategy(LINEAR, 10, 3)),
        ("CodeDeployDefault.ECSCanary10Percent15Minutes", Strategy(CANARY, 10, 15)),
    ],
)
def test_strategy_is_parsed_from_its_short_form_or_a_codedeploy_name(
    text: str, found: Strategy
) -> None:
    assert parse_strategy(text) == found


@pytest.mark.parametrize(
    ("text", "says"),
    [
        ("", "use a value such as blue-green, linear"),
        ("linear", "use a value such as blue-green, linear"),
        ("linear:10%", "use a value such as blue-green, linear"),
        ("Our.OwnConfiguration", "use a value such as blue-green, linear"),
        (
            "linear:2%/1m",
            "3% to 100% of traffic, not 2%; the closest supported value is linear:3%/1m$",
        ),
        (
            "canary:101%/1m",
            "1% to 100% of traffic, not 101%; the closest supported value is canary:100%/1m$",
        ),
        (
            "canary:10%/1441m",
            "at most 1,440 minutes, not 1,441; the closest supported value is canary:10%/1440m$",
        ),
        (
            "Shop.Canary20Percent10Minutes",
            "based on the name, the closest supported value is canary:20%/10m$",
        ),
        ("shop-linear-1-percent-every-minute", "the closest supported value is linear:3%/1m$"),
        (
            "CodeDeployDefault.LambdaLinear10PercentEvery2Minutes",
            "the closest supported value is linear:10%/2m$",
        ),
        ("CodeDeployDefault.AllAtOnce", "the closest supported value is blue-green$"),
        ("Shop.Canary20Percent2Hours", "interval with `aws deploy get-deployment-config`"),
    ],
)
def test_an_unsupported_strategy_is_rejected_with_a_suggestion(text: str, says: str) -> None:
    with pytest.raises(ValueError, match=says):
        parse_strategy(text)


@pytest.mark.parametrize("text", ["blue-green", "linear:30%/2m", "canary:15%/7m"])
def test_strategy_steps_match_those_of_the_simulated_ecs(text: str) -> None:
    strategy = parse_strategy(text)
    moved, minute = [], 0.0
    for green, pause in configuration.parse_configuration(strategy.build_configuration()).steps:
        moved.append((green, minute))
        minute += pause
    assert [(float(step.green), float(step.minute)) for step in strategy.steps] == moved


def test_ecs_bake_time_defaults_to_zero() -> None:
    assert parse_strategy("blue-green").build_configuration() == {
        "strategy": "BLUE_GREEN",
        "bakeTimeInMinutes": 0,
    }


def test_shift_duration_is_computed_or_zero_for_a_custom_codedeploy_configuration() -> None:
    # The shift pauses for two minutes each at 30%, 60% and 90%.
    assert (get_shift_minutes("linear:30%/2m"), get_shift_minutes("Our.OwnConfiguration")) == (6, 0)


def test_bake_warning_includes_the_duration() -> None:
    assert describe_bake_risk(7).startswith(
        "The blue tasks keep running for 7 min after the handover"
    )


# ECS's lifecycle stages are reported under CodeDeploy's names.


CODEDEPLOY_STAGES = (
    *("BeforeInstall", "Install", "AfterInstall", "AllowTestTraffic", "AfterAllowTestTraffic"),
    *("BeforeAllowTraffic", "AllowTraffic", "AfterAllowTraffic"),
)


def test_every_hook_maps_to_a_distinct_ecs_stage_that_supports_hooks() -> None:
    asked = [stage_of_hook(hook) for hook in HOOKS]
    assert len({*asked, *VOTE_RETURN_STAGES}) == len(HOOKS) + len(VOTE_RETURN_STAGES)
    assert {*asked, *VOTE_RETURN_STAGES} <= {*HOOK_STAGES}


@pytest.mark.parametrize(
    ("stage", "done", "running"),
    [
        ("", 0, None),
        ("RECONCILE_SERVICE", 0, None),
        ("PRE_SCALE_UP", 0, "BeforeInstall"),
        ("SCALE_UP", 1, "Install"),
        ("POST_TEST_TRAFFIC_SHIFT", 4, "AfterAllowTestTraffic"),
        ("PRODUCTION_TRAFFIC_SHIFT", 6, "AllowTraffic"),
        ("POST_PRODUCTION_TRAFFIC_SHIFT", 7, "AfterAllowTraffic"),
        ("BAKE_TIME", 8, None),
        ("CLEAN_UP", 8, None),
    ],
)
def test_ecs_stage_determines_which_codedeploy_stages_are_done_or_running(
    stage: str, done: int, running: str | None
) -> None:
    found = infer_stage_statuses(stage)
    assert tuple(each.name for each in found) == CODEDEPLOY_STAGES
    assert [each.status for each in found].count(StageStatus.DONE) == done
    assert (
        next((each.name for each in found if each.status is StageStatus.RUNNING), None) == running
    )


def test_an_unknown_ecs_stage_is_reported_as_running_under_its_own_name() -> None:
    (found,) = infer_stage_statuses("PRE_BAKE")
    assert (found.name, found.status) == ("PRE_BAKE", StageStatus.RUNNING)
