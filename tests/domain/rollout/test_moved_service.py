"""What ECS is told about a service that was created for CodeDeploy."""

from __future__ import annotations

from botocore.validate import validate_parameters

from quorumshift.domain.rollout.moved_service import MovedService
from quorumshift.names import HOOKS
from tests.adapters.aws.api import model

LISTENER = "arn:aws-cn:elasticloadbalancing:cn-north-1:123456789012:listener/app/lb/1/2"
MOVED = MovedService(
    traffic_role="arn:traffic",
    hook_role="arn:hooks",
    groups=("arn:one", "arn:two"),
    production=LISTENER,
    test="arn:test",
    alarms=("slow",),
)


def rule(listener: str) -> str:
    return f"{listener}/rule"


def test_ecs_begins_with_the_group_that_serves_and_is_told_so_once() -> None:
    first = {"loadBalancers": [{"targetGroupArn": "arn:one", "containerPort": 80}]}
    serves = {"targetGroupArn": "arn:two", "containerPort": 80}
    sets = [{"status": "DRAINING", **first}, {"status": "PRIMARY", "loadBalancers": [serves]}]
    service = {**first, "taskSets": sets, "deploymentController": {"type": "CODE_DEPLOY"}}
    advanced = {
        "alternateTargetGroupArn": "arn:one",
        "productionListenerRule": rule(LISTENER),
        "testListenerRule": "arn:test/rule",
        "roleArn": "arn:traffic",
    }
    routed = {"loadBalancers": [{**serves, "advancedConfiguration": advanced}]}
    told = MOVED.routes(service, rule)
    assert told == {**routed, "deploymentController": {"type": "ECS"}}
    assert MOVED.routes(told, rule) == MOVED.routes(routed, rule) == {}


def test_alarms_tasks_that_stop_and_silent_hooks_roll_a_deployment_back() -> None:
    told = MOVED.guarded("sample-")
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
