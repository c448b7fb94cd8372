"""Tests the settings that the ``ecs`` engine sends to ECS for a service that it didn't create.

``routes`` returns the load balancer settings to update, and ``guarded`` adds quorumshift's hooks,
alarms and circuit breaker to a deployment configuration.
"""

from typing import Any

import pytest
from botocore.validate import validate_parameters

from quorumshift.domain.deployment.existing_service import ExistingService, hook_roles
from quorumshift.domain.errors import DeploymentRefused
from quorumshift.names import HOOKS
from tests.adapters.aws.api import load_service_model

LISTENER = "arn:aws-cn:elasticloadbalancing:cn-north-1:123456789012:listener/app/lb/1/2"
EXISTING_SERVICE = ExistingService(
    traffic_role="arn:traffic",
    hook_role="arn:hooks",
    groups=("arn:one", "arn:two"),
    production=LISTENER,
    test="arn:test",
    alarms=("slow",),
)


RULE = LISTENER.replace(":listener/", ":listener-rule/") + "/3"
USERS_HOOK = {"hookTargetArn": "arn:function:smoke:live", "roleArn": "arn:its", "hookDetails": {}}
PAUSE_HOOK = {"targetType": "PAUSE"}


def list_rules(listener: str) -> list[str]:
    return [f"{listener}/rule"]


def build_adopted_service(**overrides: str) -> dict[str, Any]:
    """Describe an ECS blue/green service, with ``overrides`` in its ``advancedConfiguration``."""
    advanced = {"alternateTargetGroupArn": "arn:two", "productionListenerRule": RULE, **overrides}
    return {"loadBalancers": [{"targetGroupArn": "arn:one", "advancedConfiguration": advanced}]}


def test_moving_from_codedeploy_starts_with_the_serving_target_group_and_is_idempotent() -> None:
    first = {"loadBalancers": [{"targetGroupArn": "arn:one", "containerPort": 80}]}
    serves = {"targetGroupArn": "arn:two", "containerPort": 80}
    sets = [{"status": "DRAINING", **first}, {"status": "PRIMARY", "loadBalancers": [serves]}]
    service = {**first, "taskSets": sets, "deploymentController": {"type": "CODE_DEPLOY"}}
    advanced = {
        "alternateTargetGroupArn": "arn:one",
        "productionListenerRule": f"{LISTENER}/rule",
        "testListenerRule": "arn:test/rule",
        "roleArn": "arn:traffic",
    }
    routed = {"loadBalancers": [{**serves, "advancedConfiguration": advanced}]}
    told = EXISTING_SERVICE.routes(service, list_rules)
    assert told == {**routed, "deploymentController": {"type": "ECS"}}
    assert (
        EXISTING_SERVICE.routes(told, list_rules)
        == EXISTING_SERVICE.routes(routed, list_rules)
        == {}
    )


def test_rollback_is_enabled_for_alarms_the_circuit_breaker_and_hook_timeouts() -> None:
    told = EXISTING_SERVICE.guarded({}, "sample-")
    validate_parameters(told, load_service_model("ecs").shape_for("DeploymentConfiguration"))
    assert told["alarms"] == {"alarmNames": ["slow"], "enable": True, "rollback": True}
    assert told["deploymentCircuitBreaker"] == {"enable": True, "rollback": True}
    assert len(told["lifecycleHooks"]) == len(HOOKS)
    assert told["lifecycleHooks"][0] == {
        "hookTargetArn": "arn:aws-cn:lambda:cn-north-1:123456789012:function:sample-before-install",
        "roleArn": "arn:hooks",
        "lifecycleStages": ["PRE_SCALE_UP"],
        "timeoutConfiguration": {"timeoutInMinutes": 60, "action": "ROLLBACK"},
    }


def test_an_adopted_service_keeps_its_production_rule_and_gets_a_test_rule() -> None:
    told = EXISTING_SERVICE.routes(build_adopted_service(roleArn="arn:its"), list_rules)
    assert told == build_adopted_service(roleArn="arn:traffic", testListenerRule="arn:test/rule")


@pytest.mark.parametrize(
    ("service", "rules", "why"),
    [
        ({}, 1, "has 0 load balancers"),
        ({"loadBalancers": [{}, {}]}, 1, "has 2 load balancers"),
        ({"loadBalancers": [{"targetGroupArn": "arn:one"}]}, 1, "has no alternate .* rolling"),
        (
            build_adopted_service(alternateTargetGroupArn="arn:three"),
            1,
            "uses target group arn:three",
        ),
        (
            build_adopted_service(testListenerRule=RULE),
            1,
            "uses listener rule .*/3, which does not belong to arn:test",
        ),
        (build_adopted_service(), 0, "receives traffic from 0 rules on arn:test"),
        (build_adopted_service(), 2, "receives traffic from 2 rules on arn:test"),
    ],
)
def test_deployment_is_refused_if_the_services_routing_differs_from_the_configuration(
    service: Any, rules: int, why: str
) -> None:
    """``rules`` is the number of rules on each listener that forward to the service."""
    with pytest.raises(DeploymentRefused, match=f"^the service {why}.* Nothing was deployed$"):
        EXISTING_SERVICE.routes(service, lambda listener: list_rules(listener) * rules)


def test_existing_hooks_and_settings_are_kept_and_our_hooks_are_added_once() -> None:
    breaker = {"enable": False, "resetOnHealthyTask": False}
    has = {
        "lifecycleHooks": [USERS_HOOK, PAUSE_HOOK],
        "deploymentCircuitBreaker": breaker,
        "more": 1,
    }
    told = EXISTING_SERVICE.guarded(has, "sample-")
    assert (told["lifecycleHooks"][len(HOOKS) :], told["more"]) == ([USERS_HOOK, PAUSE_HOOK], 1)
    assert told["deploymentCircuitBreaker"] == {**breaker, "enable": True, "rollback": True}
    assert EXISTING_SERVICE.guarded(told, "sample-") == told
    assert (hook_roles(has), hook_roles({})) == ({("smoke:live", "arn:its")}, set())


def test_only_the_first_deployment_is_refused_if_it_would_drop_enabled_alarms() -> None:
    alarms = {"alarmNames": ["errors", "slow", "full"], "enable": True}
    with pytest.raises(DeploymentRefused, match="no longer be monitored by errors, full\\. List"):
        EXISTING_SERVICE.guarded({"alarms": alarms, "lifecycleHooks": [USERS_HOOK]}, "sample-")
    told = EXISTING_SERVICE.guarded({"alarms": {**alarms, "enable": False}}, "sample-")
    # Our hooks are now installed, so this isn't the first deployment.
    assert EXISTING_SERVICE.guarded({**told, "alarms": alarms}, "sample-") == told
