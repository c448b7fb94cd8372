"""Tests that the adapters follow AWS pagination tokens to the last page, even past empty pages."""

from collections.abc import Callable, Iterable, Iterator
from datetime import UTC, datetime
from typing import Any

import botocore.session
import pytest
from botocore import xform_name

from quorumshift.adapters.aws.alarms import fetch_alarms
from quorumshift.adapters.aws.client import Client, paginate
from quorumshift.adapters.aws.codebuild import CodeBuilds
from quorumshift.adapters.aws.ecs.scaling import ServiceScaling
from quorumshift.adapters.aws.listeners import ListenerRoute
from quorumshift.adapters.aws.logs import EvidenceLog, TaskLogs
from quorumshift.adapters.aws.stepfunctions.executions import StepFunctionsExecutions
from quorumshift.adapters.aws.stepfunctions.handovers import StepFunctionsHandovers
from quorumshift.adapters.clock import SystemClock
from quorumshift.domain.deployment.progress import HookResult
from quorumshift.domain.errors import Transient
from quorumshift.engines.codedeploy.deployments import CodeDeployDeployments
from tests.adapters.aws.api import Api
from tests.adapters.aws.operations import SERVICES, find_called_methods

BY_NAME = "asks for what it names, which is less than a page"
ONE_PAGE = {
    "describe_alarms": "alarms.py follows the token: two lists share it",
    "describe_images": "a list of images excludes pages (ECR, DescribeImages)",
    "describe_load_balancers": BY_NAME,
    "describe_repositories": BY_NAME,
    "describe_subnets": BY_NAME,
    "describe_target_groups": BY_NAME,
    "describe_vpcs": BY_NAME,
    "list_tags_for_resource": "Application Auto Scaling tells all tags at once; others page them",
}
"""Paginated operations that are called without ``paginate``, each with the reason why that is
safe."""


def select_paginated(operations: Iterable[str]) -> set[str]:
    """Return the operations whose response has a pagination token in any service."""
    session = botocore.session.get_session()
    paginated: set[str] = set()
    for service in SERVICES:
        model = session.get_service_model(service)
        api_names = {xform_name(name): name for name in model.operation_names}
        for operation in api_names.keys() & set(operations):
            shape = model.operation_model(api_names[operation]).output_shape
            members = {member.lower() for member in shape.members} if shape else set()
            if members & {"nexttoken", "nextmarker", "marker", "nextforwardtoken"}:
                paginated.add(operation)
    return paginated


def test_paginated_operations_are_called_directly_only_if_listed_as_exceptions() -> None:
    where = find_called_methods()
    once = {name: where[name] for name in select_paginated(where)}
    assert once.keys() - ONE_PAGE.keys() == {"get_log_events"}, once  # tested below
    assert ONE_PAGE.keys() <= once.keys()


def test_endless_pagination_raises_transient() -> None:
    def operation(**_: Any) -> dict[str, Any]:
        return {"items": [], "nextToken": "the same"}

    with pytest.raises(Transient, match=r"returned more than \d+ pages"):
        list(paginate(operation, "items"))


def make_paged_operation(
    key: str, items: list[Any], token: str = "nextToken", sent: str = ""
) -> Any:
    """Return a fake operation with three pages: an empty one, ``items``, and another empty one.

    ``token`` is the token's key in the response, and ``sent`` is its key in the request, if
    different.
    """

    def answer(**parameters: Any) -> dict[str, Any]:
        pages: dict[str, dict[str, Any]] = {
            "": {key: [], token: "2"},
            "2": {key: items, token: "3"},
            "3": {key: []},
        }
        return pages[parameters.get(sent or token, "")]

    return answer


AT = datetime(2026, 12, 1, tzinfo=UTC)
ARN = "arn:aws:states:us-east-1:123456789012:stateMachine:sample-handover"
RUN = {
    "executionArn": f"{ARN}:one".replace(":stateMachine:", ":execution:"),
    "stateMachineArn": ARN,
    "name": "one",
    "status": "RUNNING",
    "startDate": AT,
}
ENTERED = {
    "timestamp": AT,
    "type": "PassStateEntered",
    "id": 1,
    "stateEnteredEventDetails": {"name": "Plan"},
}


def alarms() -> Any:
    api = Api(
        "cloudwatch",
        describe_alarms=make_paged_operation("CompositeAlarms", [{"AlarmName": "a"}], "NextToken"),
    )
    return next(fetch_alarms(api, ["a"]))["AlarmName"]


def many_alarms() -> Any:
    api = Api(
        "cloudwatch",
        describe_alarms=lambda AlarmNames, **_: {
            "MetricAlarms": [{"AlarmName": name} for name in AlarmNames]
        },
    )
    found = list(fetch_alarms(api, [f"a{number}" for number in range(150)]))
    assert [len(asked["AlarmNames"]) for asked in api.asked("describe_alarms")] == [100, 50]
    return found[149]["AlarmName"]


def builds() -> Any:
    environment = {
        "type": "LINUX_CONTAINER",
        "image": "i",
        "computeType": "BUILD_GENERAL1_SMALL",
        "environmentVariables": [{"name": "EXECUTION_MARK", "value": "m"}],
    }
    build = {"id": "b", "buildStatus": "IN_PROGRESS", "environment": environment}
    api = Api(
        "codebuild",
        list_builds_for_project=lambda nextToken="", **_: (
            {"ids": ["b"]} if nextToken else {"nextToken": "2"}
        ),
        batch_get_builds={"builds": [build]},
        stop_build={},
    )
    return CodeBuilds(api, "p", "r").stop("m")


def deployments() -> Any:
    api = Api(
        "codedeploy",
        list_deployments=make_paged_operation("deployments", ["d-1"]),
        batch_get_deployments={"deploymentsInfo": [{"deploymentId": "d-1"}]},
    )
    return CodeDeployDeployments(api, "a", "g", "t", lambda: "").active()


def executions() -> Any:
    api = Api(
        "stepfunctions",
        list_executions=make_paged_operation("executions", [RUN]),
        describe_execution=RUN,
    )
    return next(StepFunctionsExecutions(api, ARN).newest(1)).name


def history() -> Any:
    api = Api("stepfunctions", get_execution_history=make_paged_operation("events", [ENTERED]))
    return StepFunctionsExecutions(api, ARN).history("arn:x")[0].state


def handovers() -> Any:
    return StepFunctionsHandovers(
        Api("stepfunctions", list_executions=make_paged_operation("executions", [RUN])), ARN
    ).running()[0]


def listeners() -> Any:
    target = {"Target": {"Id": "10.0.0.4"}, "TargetHealth": {"State": "healthy"}}
    listener = {
        "Port": 9090,
        "LoadBalancerArn": "arn:lb",
        "ListenerArn": "arn:t",
        "DefaultActions": [{"Type": "forward", "TargetGroupArn": "arn:g"}],
    }
    listed = make_paged_operation("Listeners", [listener], "NextMarker", "Marker")

    def describe(ListenerArns: Any = None, **asked: Any) -> dict[str, Any]:
        return {"Listeners": [listener]} if ListenerArns else dict(listed(**asked))

    api = Api(
        "elbv2",
        describe_listeners=describe,
        describe_target_health={"TargetHealthDescriptions": [target]},
    )
    return next(iter(ListenerRoute(api, "arn:p", "http://lb:9090").healthy_targets()))


def scaling() -> Any:
    target = {
        "ServiceNamespace": "ecs",
        "ResourceId": "service/c/s",
        "ScalableDimension": "ecs:service:DesiredCount",
        "MinCapacity": 1,
        "MaxCapacity": 2,
        "RoleARN": "arn:r",
        "CreationTime": AT,
    }
    api = Api(
        "application-autoscaling",
        describe_scalable_targets=make_paged_operation("ScalableTargets", [target], "NextToken"),
        register_scalable_target={"ScalableTargetARN": "arn:t"},
        list_tags_for_resource={"Tags": {}},
        tag_resource={},
    )
    return ServiceScaling(api, "c", "s").suspend("d-1")


@pytest.mark.parametrize(
    ("read", "found"),
    [
        (alarms, "a"),
        (many_alarms, "a149"),
        (builds, "b"),
        (deployments, "d-1"),
        (executions, "one"),
        (history, "Plan"),
        (handovers, "one"),
        (listeners, "10.0.0.4"),
        (scaling, True),
    ],
)
def test_adapters_find_an_item_that_is_on_a_later_page(read: Callable[[], Any], found: Any) -> None:
    """Each ``read`` function above calls one adapter, and should return ``found``."""
    assert read() == found


FAILED_HOOK = HookResult("AfterInstall", False, "10.0.0.4 took a vote")


def make_evidence_log(pages: Iterator[dict[str, Any]]) -> EvidenceLog:
    api = Api("logs", get_log_events=lambda **_: next(pages))
    return EvidenceLog(Client(lambda: api), "/g", SystemClock())


def test_failed_hook_result_after_an_empty_page_is_read() -> None:
    line = '{"name": "AfterInstall", "passed": false, "reason": "10.0.0.4 took a vote"}'
    pages: list[dict[str, Any]] = [
        {"events": [], "nextForwardToken": "f/1"},
        {"events": [{"timestamp": 1, "message": line}], "nextForwardToken": "f/2"},
        {"events": [], "nextForwardToken": "f/2"},
    ]
    assert make_evidence_log(iter(pages)).read("d-1") == (FAILED_HOOK,)


def test_task_output_after_an_empty_page_is_read() -> None:
    """Task logs are read backwards from the end."""
    told = iter([{"events": [], "nextBackwardToken": "b/1"}, {"events": [{"message": "no port"}]}])
    api = Api("logs", get_log_events=lambda **_: next(told))
    options = {"awslogs-group": "/g", "awslogs-stream-prefix": "a"}
    container = {"name": "app", "logConfiguration": {"logDriver": "awslogs", "options": options}}
    logs = TaskLogs(Client(lambda: api), {"containerDefinitions": [container]}, "app")
    assert logs.read_tail("1") == "no port"


def test_endless_evidence_log_raises_transient() -> None:
    endless = ({"events": [], "nextForwardToken": f"f/{number}"} for number in range(10**6))
    with pytest.raises(Transient, match=r"returned more than \d+ pages"):
        make_evidence_log(endless).read("d-1")
