"""What ECS is told about a service that our stacks did not create for it."""

from __future__ import annotations

from typing import Any

import pytest
from botocore.validate import validate_parameters

from quorumshift.domain.deployment.existing_service import ExistingService, hook_roles
from quorumshift.domain.errors import DeploymentRefused
from quorumshift.names import HOOKS
from tests.adapters.aws.api import model

LISTENER = "arn:aws-cn:elasticloadbalancing:cn-north-1:123456789012:listener/app/lb/1/2"
MOVED = ExistingService(
    traffic_role="arn:traffic",
    hook_role="arn:hooks",
    groups=("arn:one", "arn:two"),
    production=LISTENER,
    test="arn:test",
    alarms=("slow",),
)


RULE = LISTENER.replace(":listener/", ":listener-rule/") + "/3"
ITS_OWN = {"hookTargetArn": "arn:function:smoke:live", "roleArn": "arn:its", "hookDetails": {}}
PAUSE = {"targetType": "PAUSE"}


def rule(listener: str) -> list[str]:
    return [f"{listener}/rule"]


def adopted(**more: str) -> dict[str, Any]:
    advanced = {"alternateTargetGroupArn": "arn:two", "productionListenerRule": RULE, **more}
    return {"loadBalancers": [{"targetGroupArn": "arn:one", "advancedConfiguration": advanced}]}


def test_ecs_begins_with_the_group_that_serves_and_is_told_so_once() -> None:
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
    told = MOVED.routes(service, rule)
    assert told == {**routed, "deploymentController": {"type": "ECS"}}
    assert MOVED.routes(told, rule) == MOVED.routes(routed, rule) == {}


def test_alarms_tasks_that_stop_and_silent_hooks_roll_a_deployment_back() -> None:
    told = MOVED.guarded({}, "sample-")
    validate_parameters(told, model("ecs").shape_for("DeploymentConfiguration"))
    assert told["alarms"] == {"alarmNames": ["slow"], "enable": True, "rollback": True}
    assert told["deploymentCircuitBreaker"] == {"enable": True, "rollback": True}
    assert len(told["lifecycleHooks"]) == len(HOOKS)
    assert told["lifecycleHooks"][0] == {
        "hookTargetArn": "arn:aws-cn:lambda:cn-north-1:123456789012:function:sample-before-install",
        "roleArn": "arn:hooks",
        "lifecycleStages": ["PRE_SCALE_UP"],
        "timeoutConfiguration": {"timeoutInMinutes": 60, "action": "ROLLBACK"},
    }


def test_an_adopted_service_keeps_its_rule_and_gets_one_for_tests() -> None:
    told = MOVED.routes(adopted(roleArn="arn:its"), rule)
    assert told == adopted(roleArn="arn:traffic", testListenerRule="arn:test/rule")


@pytest.mark.parametrize(
    ("service", "rules", "why"),
    [
        ({}, 1, "has 0 load balancers"),
        ({"loadBalancers": [{}, {}]}, 1, "has 2 load balancers"),
        ({"loadBalancers": [{"targetGroupArn": "arn:one"}]}, 1, "has no alternate .* rolling"),
        (adopted(alternateTargetGroupArn="arn:three"), 1, "uses target group arn:three"),
        (
            adopted(testListenerRule=RULE),
            1,
            "uses listener rule .*/3, which does not belong to arn:test",
        ),
        (adopted(), 0, "receives traffic from 0 rules on arn:test"),
        (adopted(), 2, "receives traffic from 2 rules on arn:test"),
    ],
)
def test_users_must_come_the_way_that_is_watched(service: Any, rules: int, why: str) -> None:
    with pytest.raises(DeploymentRefused, match=f"^the service {why}.* Nothing was deployed$"):
        MOVED.routes(service, lambda listener: rule(listener) * rules)


def test_what_the_service_has_of_its_own_stays_and_ours_is_there_once() -> None:
    breaker = {"enable": False, "resetOnHealthyTask": False}
    has = {"lifecycleHooks": [ITS_OWN, PAUSE], "deploymentCircuitBreaker": breaker, "more": 1}
    told = MOVED.guarded(has, "sample-")
    assert (told["lifecycleHooks"][len(HOOKS) :], told["more"]) == ([ITS_OWN, PAUSE], 1)
    assert told["deploymentCircuitBreaker"] == {**breaker, "enable": True, "rollback": True}
    assert MOVED.guarded(told, "sample-") == told
    assert (hook_roles(has), hook_roles({})) == ({("smoke:live", "arn:its")}, set())


def test_the_first_deployment_takes_no_alarm_away() -> None:
    alarms = {"alarmNames": ["errors", "slow", "full"], "enable": True}
    with pytest.raises(DeploymentRefused, match="no longer be monitored by errors, full\\. List"):
        MOVED.guarded({"alarms": alarms, "lifecycleHooks": [ITS_OWN]}, "sample-")
    told = MOVED.guarded({"alarms": {**alarms, "enable": False}}, "sample-")
    assert MOVED.guarded({**told, "alarms": alarms}, "sample-") == told
