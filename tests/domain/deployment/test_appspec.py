"""Tests the generated AppSpec, which must be complete because CodeDeploy drops omitted settings."""

from quorumshift.domain.deployment.appspec import HANDOVER_STAGE, Blueprint, build_app_spec
from quorumshift.domain.ecs.services import ON_DEMAND, SPOT, Capacity, NetworkPlacement
from quorumshift.names import HOOKS as ASKED

ARN = "arn:aws:ecs:eu-west-1:123456789012:task-definition/sample:12"
HOOKS = {"BeforeInstall": "sample-before-install", "AfterInstall": "sample-after-install"}


def test_appspec_includes_the_services_platform_network_capacity_and_hooks() -> None:
    blueprint = Blueprint(
        container="app",
        port=8080,
        platform_version="1.4.0",
        network=NetworkPlacement(("subnet-1", "subnet-2"), ("sg-1",), public_ip=True),
        capacity=(Capacity("FARGATE_SPOT", weight=100, base=1),),
    )
    assert build_app_spec(ARN, blueprint, HOOKS) == {
        "version": 0.0,
        "Resources": [
            {
                "TargetService": {
                    "Type": "AWS::ECS::Service",
                    "Properties": {
                        "TaskDefinition": ARN,
                        "LoadBalancerInfo": {"ContainerName": "app", "ContainerPort": 8080},
                        "PlatformVersion": "1.4.0",
                        "NetworkConfiguration": {
                            "AwsvpcConfiguration": {
                                "Subnets": ["subnet-1", "subnet-2"],
                                "SecurityGroups": ["sg-1"],
                                "AssignPublicIp": "ENABLED",
                            }
                        },
                        "CapacityProviderStrategy": [
                            {"CapacityProvider": "FARGATE_SPOT", "Base": 1, "Weight": 100}
                        ],
                    },
                }
            }
        ],
        "Hooks": [
            {"BeforeInstall": "sample-before-install"},
            {"AfterInstall": "sample-after-install"},
        ],
    }


def test_public_ip_is_disabled_by_default() -> None:
    spec = build_app_spec(
        ARN, Blueprint("app", 80, None, NetworkPlacement(("subnet-1",), ()), ()), HOOKS
    )
    network = spec["Resources"][0]["TargetService"]["Properties"]["NetworkConfiguration"]
    assert network["AwsvpcConfiguration"]["AssignPublicIp"] == "DISABLED"


def test_appspec_omits_unset_platform_network_and_capacity_settings() -> None:
    spec = build_app_spec(ARN, Blueprint("app", 80, None, None, ()), HOOKS)
    properties = spec["Resources"][0]["TargetService"]["Properties"]
    assert set(properties) == {"TaskDefinition", "LoadBalancerInfo"}


def test_handover_runs_in_the_last_hook() -> None:
    assert ASKED[-1] == HANDOVER_STAGE


def test_capacity_provider_base_and_weight_default_to_zero() -> None:
    """As in the Amazon ECS API Reference, CapacityProviderStrategyItem."""
    blueprint = Blueprint("app", 80, None, None, (Capacity(ON_DEMAND, base=3), Capacity(SPOT, 1)))
    properties = build_app_spec(ARN, blueprint, HOOKS)["Resources"][0]["TargetService"][
        "Properties"
    ]
    assert properties["CapacityProviderStrategy"] == [
        {"CapacityProvider": "FARGATE", "Base": 3, "Weight": 0},
        {"CapacityProvider": "FARGATE_SPOT", "Base": 0, "Weight": 1},
    ]
