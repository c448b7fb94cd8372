"""Tests the EventBridge schedules for canary deployments and for pinging the Lambda functions.

``template`` is the CloudFormation template for ``sample``, an etcd service that CodeDeploy deploys.
``by_ecs`` is the template for the sample service with the ``ecs`` engine. ``snaketron`` is the
template for SnakeTron, the example of a production service. Only SnakeTron enables the canary
schedule.
"""

import json
from datetime import UTC, datetime, timedelta
from typing import Any

import pytest

from awsstage.eventbridge.schedules import parse_schedule_expression
from quorumshift.domain.request.request import parse_request
from quorumshift.names import PING
from tests.infra.deployment.resources import get_state_machine
from tests.infra.template import Template


def _get_canary_schedule(template: Template) -> dict[str, Any]:
    schedules = template.of("AWS::Scheduler::Schedule").values()
    (canary,) = [schedule for schedule in schedules if "canary" in str(schedule["Name"])]
    return dict(canary)


def test_a_schedule_starts_a_canary_of_the_current_revision(snaketron: Template) -> None:
    """SnakeTron configures the 30-minute window. ``skip`` means that nothing is deployed if another
    deployment is running."""
    schedule = _get_canary_schedule(snaketron)
    assert schedule["State"] == "ENABLED"
    assert schedule["FlexibleTimeWindow"] == {"Mode": "FLEXIBLE", "MaximumWindowInMinutes": 30}
    assert parse_schedule_expression(
        schedule["ScheduleExpression"], schedule["ScheduleExpressionTimezone"]
    )
    target = schedule["Target"]
    assert snaketron.text(target["Arn"]).endswith(":stateMachine:snaketron-prod-deploy")
    request = parse_request(json.loads(target["Input"]), "another")
    assert request.task_definition == "current"
    assert request.deployment_config == "CodeDeployDefault.ECSCanary10Percent5Minutes"
    assert (request.initiator, request.when_busy) == ("schedule", "skip")
    assert not request.runs_pre_deploy
    assert snaketron.target(target["DeadLetterConfig"]["Arn"]) in snaketron.of("AWS::SQS::Queue")


def test_canary_schedule_may_only_start_a_deployment_and_send_dead_letters(
    snaketron: Template,
) -> None:
    target = _get_canary_schedule(snaketron)["Target"]
    assert snaketron.granted(snaketron.target(target["RoleArn"])) == {
        "states:StartExecution": [
            "arn:aws:states:us-east-1:123456789012:stateMachine:snaketron-prod-deploy"
        ],
        "sqs:SendMessage": ["arn:aws:sqs:us-east-1:123456789012:snaketron-prod-undelivered"],
    }


def test_canary_schedule_is_disabled_by_default(template: Template) -> None:
    schedule = _get_canary_schedule(template)
    assert (schedule["State"], schedule["FlexibleTimeWindow"]) == ("DISABLED", {"Mode": "OFF"})


# No function is idle for so long that Lambda deactivates it.


@pytest.mark.parametrize("which", ["snaketron", "by_ecs"])
def test_every_function_is_invoked_at_least_three_times_in_14_days(which, request):
    """A state machine pings each function except the periodic reconciler, which has its own
    schedule."""
    template = request.getfixturevalue(which)
    schedules = template.of("AWS::Scheduler::Schedule").values()
    assert len(schedules) == 3  # the canary, the periodic reconciler and the pings
    (schedule,) = (one for one in schedules if one["Name"].endswith("-pings"))
    assert schedule["State"] == "ENABLED"
    times = parse_schedule_expression(schedule["ScheduleExpression"])
    began = datetime(2027, 1, 1, tzinfo=UTC)
    assert times.after(times.after(times.after(began))) < began + timedelta(days=14)

    target = schedule["Target"]
    arn = template.text(target["Arn"])
    assert template.granted(template.target(target["RoleArn"])) == {"states:StartExecution": [arn]}
    pings = get_state_machine(template, arn.rpartition(":")[2])
    allowed = template.granted(template.target(pings["RoleArn"]))["lambda:InvokeFunction"]
    definition = json.loads(pings["DefinitionString"])
    unpinged = dict(template.deploying_functions())
    state = definition["States"][definition["StartAt"]]
    while state["Type"] == "Task":
        function = template.target(pings["DefinitionSubstitutions"][state["Resource"].strip("${}")])
        assert state["Parameters"] == PING
        assert f"<{function}.Arn>" in allowed
        del unpinged[function]
        state = definition["States"][state["Next"]]
    (reconciler,) = unpinged
    assert any(one["Target"]["Arn"] == {"Fn::GetAtt": [reconciler, "Arn"]} for one in schedules)
