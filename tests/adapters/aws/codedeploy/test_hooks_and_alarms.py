"""Answers to CodeDeploy, and the alarms of its deployment group."""

from __future__ import annotations

from typing import Any

import botocore.exceptions
import botocore.session
import pytest

from quorumshift.adapters.aws.client import Client
from quorumshift.domain.deployment.progress import Alarm
from quorumshift.engines.codedeploy.deployments import CodeDeployAnswers
from quorumshift.engines.codedeploy.groups import GroupAlarms
from tests.adapters.aws.api import Api, refusal


@pytest.mark.parametrize(
    "error",
    [
        None,
        refusal("LifecycleEventAlreadyCompletedException"),
        refusal("InvalidLifecycleEventHookExecutionIdException"),
    ],
)
def test_an_answer_that_is_late_is_no_error(error: Exception | None) -> None:
    answer = error or {"lifecycleEventHookExecutionId": "h"}
    api = Api("codedeploy", put_lifecycle_event_hook_execution_status=answer)
    CodeDeployAnswers(Client(lambda: api)).answer("d-1", "h", False)
    (asked,) = api.asked("put_lifecycle_event_hook_execution_status")
    assert asked["status"] == "Failed"


def test_an_answer_that_cannot_be_given_is_an_error() -> None:
    error = refusal("DeploymentDoesNotExistException")
    api = Api("codedeploy", put_lifecycle_event_hook_execution_status=error)
    with pytest.raises(botocore.exceptions.ClientError):
        CodeDeployAnswers(Client(lambda: api)).answer("d-1", "h", True)


def test_the_alarms_are_those_that_the_group_watches(client: Any) -> None:
    cloudwatch = client("cloudwatch")
    for name in ("slow", "other"):
        cloudwatch.put_metric_alarm(
            AlarmName=name,
            MetricName="m",
            Namespace="n",
            Period=60,
            EvaluationPeriods=1,
            Threshold=1.0,
            Statistic="Average",
            ComparisonOperator="GreaterThanThreshold",
        )
    cloudwatch.set_alarm_state(AlarmName="slow", StateValue="ALARM", StateReason="over 1.0")
    info: dict[str, Any]
    info = {"alarmConfiguration": {"enabled": True, "alarms": [{"name": "slow"}]}}
    group = Api("codedeploy", get_deployment_group={"deploymentGroupInfo": info})
    alarms = GroupAlarms(Client(lambda: group), cloudwatch, "sample", "sample")
    assert alarms.describe() == (Alarm("slow", True, "over 1.0"),)
    info["alarmConfiguration"]["enabled"] = False
    assert alarms.describe() == (Alarm("slow", False, "over 1.0", off=True),)
