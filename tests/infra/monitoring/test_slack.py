"""Tests the subscription and permissions of the Lambda function that posts to Slack.

The ``snaketron`` template sets ``notifications.slack_secret``, and ``template`` doesn't. A
template's ``target`` method resolves a reference to a logical ID, and ``granted`` maps a role's
allowed actions to their resources (see ``tests/infra/template.py``).
"""

import json
from typing import Any

from quorumshift.names import SLACK, Names
from tests.infra.template import Template
from tests.synthesized import SLACK_SECRET

NAMES = Names("snaketron-prod")
(SECRET,) = SLACK_SECRET.values()


def get_slack_function(template: Template) -> tuple[str, dict[str, Any]]:
    """Return the function's logical ID and properties."""
    (function,) = [
        entry
        for entry in template.of("AWS::Lambda::Function").items()
        if entry[1]["FunctionName"] == NAMES.function(SLACK)
    ]
    return function


def get_dead_letter_queue(template: Template) -> str:
    (queue_id,) = (
        name for name in template.of("AWS::SQS::Queue") if name.startswith("DeadLetters")
    )
    return queue_id


def test_slack_function_subscribes_to_the_topic_with_a_dead_letter_queue(
    snaketron: Template,
) -> None:
    function, _ = get_slack_function(snaketron)
    (topic,) = snaketron.of("AWS::SNS::Topic")
    (heard,) = snaketron.of("AWS::SNS::Subscription").values()
    assert (heard["Protocol"], snaketron.target(heard["Endpoint"])) == ("lambda", function)
    assert snaketron.target(heard["TopicArn"]) == topic
    kept = heard["RedrivePolicy"]["deadLetterTargetArn"]
    assert snaketron.target(kept) == get_dead_letter_queue(snaketron)
    (own,) = [
        each
        for each in snaketron.of("AWS::Lambda::EventInvokeConfig").values()
        if snaketron.target(each["FunctionName"]) == function
    ]
    failed = own["DestinationConfig"]["OnFailure"]["Destination"]
    assert snaketron.target(failed) == get_dead_letter_queue(snaketron)
    assert "MaximumRetryAttempts" not in own, "Lambda's two further tries are wanted here"
    callers = [
        (each["Principal"], snaketron.target(each["SourceArn"]))
        for each in snaketron.of("AWS::Lambda::Permission").values()
        if snaketron.target(each["FunctionName"]) == function
    ]
    assert callers == [("sns.amazonaws.com", topic)]
    senders = [
        statement
        for policy in snaketron.of("AWS::SQS::QueuePolicy").values()
        for statement in policy["PolicyDocument"]["Statement"]
        if statement["Principal"] == {"Service": "sns.amazonaws.com"}
    ]
    assert [each["Action"] for each in senders] == ["sqs:SendMessage"]
    (condition,) = (each["Condition"]["ArnEquals"]["aws:SourceArn"] for each in senders)
    assert snaketron.target(condition) == topic


def test_slack_function_may_only_read_its_secret_log_trace_and_send_dead_letters(
    snaketron: Template,
) -> None:
    _, function = get_slack_function(snaketron)
    granted = snaketron.granted(snaketron.target(function["Role"]))
    assert granted.pop("secretsmanager:GetSecretValue") == [
        f"arn:aws:secretsmanager:us-east-1:123456789012:secret:{SECRET}-??????"
    ]
    assert granted.pop("sqs:SendMessage") == [
        f"arn:aws:sqs:us-east-1:123456789012:{NAMES.undelivered}"
    ]
    assert set(granted) == {
        *("logs:CreateLogStream", "logs:PutLogEvents", "kms:Decrypt"),
        *("xray:PutTelemetryRecords", "xray:PutTraceSegments"),
    }
    assert "VpcConfig" not in function, "from inside the VPC the internet costs a NAT gateway"
    variables = function["Environment"]["Variables"]
    assert variables["QUORUMSHIFT_SLACK_SECRET"] == SECRET


def test_only_the_slack_function_may_read_the_webhook_secret(snaketron: Template) -> None:
    readers = {
        name
        for name, statement in snaketron.statements()
        if SECRET in json.dumps(statement["Resource"])
    }
    assert readers == {snaketron.target(get_slack_function(snaketron)[1]["Role"])}


def test_no_slack_function_is_created_without_a_webhook_secret(template: Template) -> None:
    names = {each["FunctionName"] for each in template.of("AWS::Lambda::Function").values()}
    assert Names("sample").function(SLACK) not in names
    assert not template.of("AWS::SNS::Subscription")
