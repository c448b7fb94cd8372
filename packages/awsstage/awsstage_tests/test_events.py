"""Tests that simulated EventBridge and SNS deliver to functions, topics, queues and state
machines.

The ``ECHO`` function logs ``seen`` followed by its event.
"""

import json
import uuid
from typing import Any

import pytest
from botocore.exceptions import ClientError

from awsstage.core.unsupported import NotStaged
from awsstage.core.world import World
from awsstage.eventbridge.events import build_target_input, emit
from awsstage.server import EmbeddedAws
from awsstage.testing.plugin import Functions
from awsstage.testing.resources import function_arn
from awsstage.testing.waiting import ECHO, wait_for_event


def create_rule(world: World, pattern: dict[str, Any], *targets: dict[str, Any]) -> str:
    """Create a rule with these targets on the default bus, and return its name."""
    name = f"rule-{uuid.uuid4().hex[:8]}"
    events = world.client("events")
    events.put_rule(Name=name, EventPattern=json.dumps(pattern))
    events.put_targets(
        Rule=name,
        Targets=[{"Id": str(number), **target} for number, target in enumerate(targets)],
    )
    return name


def create_topic(world: World) -> str:
    response = world.client("sns").create_topic(Name=f"topic-{uuid.uuid4().hex[:8]}")
    return str(response["TopicArn"])


def list_published_messages(world: World, arn: str) -> list[str]:
    name = arn.rpartition(":")[2]
    return [
        event.data["message"]
        for event in world.events.all("notification")
        if event.data["topic"] == name
    ]


def test_an_aws_services_event_reaches_function_topic_and_queue(
    world: World, functions: Functions
) -> None:
    source = f"aws.test-{uuid.uuid4().hex[:8]}"
    name, arn = functions(ECHO, "echo")["echo"], create_topic(world)
    queue = world.client("sqs").create_queue(QueueName=f"queue-{uuid.uuid4().hex[:8]}")["QueueUrl"]
    create_rule(
        world,
        {"source": [source], "detail": {"state": ["START"]}},
        {"Arn": function_arn(name)},
        {"Arn": arn},
        {"Arn": f"arn:aws:sqs:us-east-1:123456789012:{queue.rpartition('/')[2]}"},
    )
    emit(world, source, "A Change", {"state": "START", "deploymentId": "d-1"}, ["arn:one"])
    emit(world, source, "A Change", {"state": "PENDING", "deploymentId": "d-1"})
    wait_for_event(world, "lambda", lambda event: event.data.get("function") == name)
    (published,) = list_published_messages(world, arn)
    event = json.loads(published)
    assert event["detail"] == {"state": "START", "deploymentId": "d-1"}
    assert event["detail-type"] == "A Change"
    assert event["resources"] == ["arn:one"]
    assert event["time"].endswith("Z")
    lines = world.client("logs").filter_log_events(logGroupName=f"/aws/lambda/{name}")["events"]
    seen = [line["message"] for line in lines if line["message"].startswith("seen ")]
    assert [json.loads(line.removeprefix("seen ")) for line in seen] == [event]
    received = world.client("sqs").receive_message(QueueUrl=queue)["Messages"]
    assert json.loads(received[0]["Body"]) == event


def test_put_events_delivers_only_while_the_rule_is_enabled(world: World) -> None:
    events, arn, source = world.client("events"), create_topic(world), f"own-{uuid.uuid4().hex[:8]}"
    name = create_rule(world, {"source": [source]}, {"Arn": arn})
    entry = {"Source": source, "DetailType": "x", "Detail": '{"n": 1}'}
    assert events.put_events(Entries=[entry])["FailedEntryCount"] == 0
    events.disable_rule(Name=name)
    events.put_events(Entries=[entry])
    assert [json.loads(message)["detail"] for message in list_published_messages(world, arn)] == [
        {"n": 1}
    ]


def test_an_aborted_execution_triggers_a_rule_that_starts_another_state_machine(
    world: World, role: str
) -> None:
    """The rule mirrors that of quorumshift's watchdog, which reacts to executions that end
    abnormally."""
    client, arn = world.client("stepfunctions"), create_topic(world)
    machines = {}
    for name in ("watched", "watching"):
        state = {"Type": "Wait", "Seconds": 6000} if name == "watched" else {"Type": "Pass"}
        definition = {"StartAt": "Only", "States": {"Only": {**state, "End": True}}}
        machines[name] = client.create_state_machine(
            name=f"{name}-{uuid.uuid4().hex[:8]}", definition=json.dumps(definition), roleArn=role
        )["stateMachineArn"]
    create_rule(
        world,
        {
            "source": ["aws.states"],
            "detail-type": ["Step Functions Execution Status Change"],
            "detail": {
                "stateMachineArn": [machines["watched"]],
                "status": ["ABORTED", "TIMED_OUT", "FAILED"],
            },
        },
        {"Arn": machines["watching"], "InputPath": "$.detail"},
        {
            "Arn": arn,
            "InputTransformer": {
                "InputPathsMap": {"status": "$.detail.status", "cause": "$.detail.cause"},
                "InputTemplate": '"execution <status>: <cause>"',
            },
        },
    )
    execution = client.start_execution(stateMachineArn=machines["watched"])["executionArn"]
    client.stop_execution(executionArn=execution, cause='the "wrong" image')
    assert list_published_messages(world, arn) == ['execution ABORTED: the "wrong" image']
    (started,) = client.list_executions(stateMachineArn=machines["watching"])["executions"]
    given = client.describe_execution(executionArn=started["executionArn"])["input"]
    assert json.loads(given)["executionArn"] == execution
    assert json.loads(given)["status"] == "ABORTED"


def test_an_event_for_a_missing_target_logs_an_error_and_goes_to_the_dead_letter_queue(
    world: World,
) -> None:
    source = f"aws.test-{uuid.uuid4().hex[:8]}"
    queue = world.client("sqs").create_queue(QueueName=f"dead-{uuid.uuid4().hex[:8]}")["QueueUrl"]
    dead = f"arn:aws:sqs:us-east-1:123456789012:{queue.rpartition('/')[2]}"
    name = create_rule(
        world,
        {"source": [source]},
        {"Arn": function_arn("no-such-function"), "DeadLetterConfig": {"Arn": dead}},
    )
    emit(world, source, "x", {"n": 1})
    logged = wait_for_event(world, "error", lambda event: event.data.get("rule") == name)
    assert "no-such-function" in logged.text
    (kept,) = world.client("sqs").receive_message(QueueUrl=queue)["Messages"]
    assert json.loads(kept["Body"])["detail"] == {"n": 1}


EVENT = {"source": "aws.x", "detail": {"name": 'say "hi"', "count": 3, "list": [{"id": "a"}]}}


@pytest.mark.parametrize(
    ("target", "expected"),
    [
        ({}, EVENT),
        ({"Input": '{"fixed": true}'}, {"fixed": True}),
        ({"InputPath": "$.detail.list[0].id"}, "a"),
        ({"InputPath": "$['detail'].absent"}, None),
        (
            {
                "InputTransformer": {
                    "InputPathsMap": {"name": "$.detail.name", "count": "$.detail.count"},
                    "InputTemplate": '{"who": <name>, "n": <count>, "text": "<name> <count>"}',
                }
            },
            {"who": 'say "hi"', "n": 3, "text": 'say "hi" 3'},
        ),
        (
            {"InputTransformer": {"InputTemplate": '{"all": <aws.events.event.json>}'}},
            {"all": EVENT},
        ),
    ],
)
def test_target_input_follows_input_input_path_and_input_transformer(
    target: dict[str, Any], expected: Any
) -> None:
    assert json.loads(build_target_input(target, EVENT)) == expected


@pytest.mark.parametrize(
    "target",
    [
        {"InputPath": "$.detail.list[?(@.id)]"},
        {"InputTransformer": {"InputTemplate": '"<unknown>"'}},
    ],
)
def test_a_json_path_filter_or_unknown_placeholder_in_target_input_is_refused(
    target: dict[str, Any],
) -> None:
    with pytest.raises(NotStaged):
        build_target_input(target, EVENT)


def test_an_sns_message_appears_in_the_simulator_event_log(world: World) -> None:
    arn = create_topic(world)
    world.client("sns").publish(TopicArn=arn, Subject="Deployed sample v2", Message="All\nwell")
    name = arn.rpartition(":")[2]
    logged = wait_for_event(world, "notification", lambda event: event.data["topic"] == name)
    assert logged.text == "Deployed sample v2"
    assert logged.data["message"] == "All\nwell"


@pytest.mark.parametrize("subject", ["x" * 100, "two\nlines"])
def test_an_overlong_or_multiline_sns_subject_is_refused(world: World, subject: str) -> None:
    with pytest.raises(ClientError, match="Invalid parameter: Subject"):
        world.client("sns").publish(TopicArn=create_topic(world), Subject=subject, Message="m")


def test_a_function_subscribed_to_a_topic_receives_its_messages(
    world: World, functions: Functions
) -> None:
    name, arn = functions(ECHO, "echo")["echo"], create_topic(world)
    sns = world.client("sns")
    sns.subscribe(TopicArn=arn, Protocol="lambda", Endpoint=function_arn(name))
    sns.publish(TopicArn=arn, Subject="s", Message="m")
    wait_for_event(world, "lambda", lambda event: event.data.get("function") == name)
    lines = world.client("logs").filter_log_events(logGroupName=f"/aws/lambda/{name}")["events"]
    (seen,) = [line["message"] for line in lines if line["message"].startswith("seen ")]
    record = json.loads(seen.removeprefix("seen "))["Records"][0]
    assert (record["Sns"]["Message"], record["Sns"]["Subject"]) == ("m", "s")


def test_dropped_events_are_not_delivered_after_delivery_is_restored(
    world: World, aws: EmbeddedAws
) -> None:
    source, arn = f"aws.test-{uuid.uuid4().hex[:8]}", create_topic(world)
    create_rule(world, {"source": [source]}, {"Arn": arn, "InputPath": "$.detail"})
    entry = {"Source": source, "DetailType": "x", "Detail": '{"of": "mine"}'}
    aws.events.drop()
    try:
        emit(world, source, "A Change", {"of": "AWS"})
        world.client("events").put_events(Entries=[entry])
    finally:
        aws.events.restore()
    emit(world, source, "A Change", {"of": "AWS", "later": True})
    assert [json.loads(message) for message in list_published_messages(world, arn)] == [
        {"of": "AWS", "later": True}
    ]
