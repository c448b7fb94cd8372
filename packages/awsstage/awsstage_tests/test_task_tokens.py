"""Tests Step Functions task tokens, and the SQS queues that deliver them."""

import json
import uuid
from typing import Any

import pytest
from botocore.exceptions import ClientError

from awsstage.core.world import World
from awsstage.testing.machines import Machines, start, wait_for_execution


def build_wait_for_token_state(queue: str, seconds: int, **fields: Any) -> dict[str, Any]:
    return {
        "Type": "Task",
        "Resource": "arn:aws:states:::sqs:sendMessage.waitForTaskToken",
        "Parameters": {"QueueUrl": queue, "MessageBody.$": "$$.Task.Token"},
        "TimeoutSeconds": seconds,
        **fields,
    }


def test_a_token_works_only_while_its_state_waits(world: World, machine: Machines) -> None:
    sqs, steps = world.client("sqs"), world.client("stepfunctions")
    queue = sqs.create_queue(QueueName=uuid.uuid4().hex)["QueueUrl"]
    late = [{"ErrorEquals": ["States.Timeout"], "Next": "Long"}]
    states = {
        "Short": build_wait_for_token_state(queue, 30, Catch=late, Next="Long"),
        "Long": build_wait_for_token_state(queue, 86_400, End=True),
    }
    execution = start(world, machine(states))
    old, new = (
        sqs.receive_message(QueueUrl=queue, WaitTimeSeconds=20)["Messages"][0]["Body"]
        for _ in states
    )
    with pytest.raises(ClientError, match="TaskTimedOut"):
        steps.send_task_success(taskToken=old, output="{}")
    steps.send_task_success(taskToken=new, output='{"by": "me"}')
    assert json.loads(wait_for_execution(world, execution)["output"]) == {"by": "me"}


def test_an_sqs_message_expires_in_simulated_time(world: World) -> None:
    sqs, kept = world.client("sqs"), {"MessageRetentionPeriod": "60"}
    queue = sqs.create_queue(QueueName=uuid.uuid4().hex, Attributes=kept)["QueueUrl"]
    sqs.send_message(QueueUrl=queue, MessageBody="old")
    world.sleep(61)
    assert not sqs.receive_message(QueueUrl=queue).get("Messages")
