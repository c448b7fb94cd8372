"""Unit tests for CodeDeploy traffic steps, AppSpec parsing and ECS container health checks.

A traffic step is a pair of green's percentage and the minutes to wait afterwards.
"""

from pathlib import Path
from typing import Any

import pytest
from moto.codedeploy.exceptions import CodeDeployException

from awsstage.codedeploy import appspec as codedeploy_appspec
from awsstage.codedeploy import configs as codedeploy_configs
from awsstage.codedeploy.configs import BUILT_IN, PREFIX, Configs
from awsstage.core.block import Block
from awsstage.core.world import World
from awsstage.ecs.tasks import health
from awsstage.ecs.tasks.health import CannotCheck, parse_health_check


@pytest.fixture
def quick(tmp_path: Path) -> World:
    """A simulation at 60 times real speed, in which nothing runs."""
    with (tmp_path / "lock").open("w") as lock:
        return World(Block("127.71.0", lock), speed=60, directory=tmp_path)


def test_a_linear_config_shifts_its_first_step_immediately_and_ends_at_100_percent() -> None:
    steps = codedeploy_configs.list_traffic_steps(
        BUILT_IN[f"{PREFIX}ECSLinear10PercentEvery3Minutes"]
    )
    assert steps == [(n, 3.0) for n in range(10, 100, 10)] + [(100, 0.0)]


def test_a_canary_config_has_two_traffic_steps_and_the_default_has_one() -> None:
    configs = Configs()
    assert configs.steps(f"{PREFIX}ECSCanary10Percent15Minutes") == [(10, 15.0), (100, 0.0)]
    assert configs.steps(codedeploy_configs.DEFAULT) == [(100, 0.0)]


@pytest.mark.parametrize(
    "routing",
    [
        # The percentage must be 1 to 99, and an interval is required.
        {"type": "TimeBasedLinear", "timeBasedLinear": {"linearPercentage": 100}},
        {"type": "TimeBasedCanary", "timeBasedCanary": {"canaryPercentage": 10}},
        {"type": "Sometimes"},
    ],
)
def test_an_invalid_traffic_routing_config_is_refused(routing: dict[str, Any]) -> None:
    with pytest.raises(CodeDeployException, match="percentage"):
        Configs().create("mine", "ECS", routing)


def test_a_yaml_appspec_is_parsed_with_its_network_capacity_providers_and_hooks() -> None:
    content = """
version: 0.0
Resources:
  - TargetService:
      Type: AWS::ECS::Service
      Properties:
        TaskDefinition: sample:7
        LoadBalancerInfo: {ContainerName: app, ContainerPort: 8080}
        PlatformVersion: LATEST
        NetworkConfiguration:
          AwsvpcConfiguration: {Subnets: [s-1], SecurityGroups: [g-1], AssignPublicIp: DISABLED}
        CapacityProviderStrategy:
          - {CapacityProvider: FARGATE_SPOT, Weight: 100, Base: 0}
Hooks:
  - BeforeInstall: sample-before-install
"""
    revision = {"revisionType": "AppSpecContent", "appSpecContent": {"content": content}}
    spec = codedeploy_appspec.read_revision(revision)
    assert spec.task_definition == "sample:7"
    assert spec.network == {
        "awsvpcConfiguration": {
            "subnets": ["s-1"],
            "securityGroups": ["g-1"],
            "assignPublicIp": "DISABLED",
        }
    }
    assert spec.strategy == [{"capacityProvider": "FARGATE_SPOT", "weight": 100, "base": 0}]
    assert spec.hooks == {"BeforeInstall": "sample-before-install"}


def test_a_curl_health_check_targets_the_task_and_scales_its_times_with_minimums(
    quick: World,
) -> None:
    command = ["CMD-SHELL", "curl -f http://localhost:3001/api/health || exit 1"]
    check = parse_health_check(
        quick, {"command": command, "interval": 30, "startPeriod": 60}, "127.71.0.10"
    )
    assert check.url == "http://127.71.0.10:3001/api/health"
    assert (check.interval, check.retries) == (0.5, 3)  # 30 s / 60, and the default retries
    assert (
        check.start_period == health.MIN_START_PERIOD_SECONDS
    )  # a node finds its cluster in real time
    assert check.timeout == 5  # and answers in real time
    queried = "curl -f 'http://localhost:8200/v1/health?standby=true&code=200' || exit 1"
    check = parse_health_check(quick, {"command": ["CMD-SHELL", queried]}, "127.71.0.10")
    assert check.url == "http://127.71.0.10:8200/v1/health?standby=true&code=200"
    with pytest.raises(CannotCheck, match="curl"):
        parse_health_check(quick, {"command": ["CMD-SHELL", "curl -f $HEALTH"]}, "127.71.0.10")


@pytest.mark.parametrize(
    ("answers", "told"),
    [
        ([None] * 9 + [True], [True]),
        ([None] * 9 + [False, False, False], [False]),
        ([None] * 9 + [False, None, False], [False]),
        ([True, None, None, False], [True, False]),
    ],
)
def test_a_process_that_is_still_starting_is_not_unhealthy(
    monkeypatch: pytest.MonkeyPatch, answers: list[bool | None], told: list[bool]
) -> None:
    """``answers`` are successive probe results, where ``None`` is a refused connection. ``told``
    lists the health changes that must be reported (``True`` is healthy)."""
    left = iter(answers)

    def ask(url: str, timeout: float) -> bool:
        answer = next(left)
        if answer is None:
            raise ConnectionRefusedError
        return answer

    monkeypatch.setattr(health, "probe_url", ask)
    reports: list[bool] = []
    check = health.HealthCheck("http://127.0.0.1", 0, 5, retries=3, start_period=0)
    health.watch(check, lambda seconds: reports == told, reports.append)
    assert reports == told
    assert list(left) == []
