"""Tests reading a Step Functions execution history that grows between pages."""

import uuid
from types import SimpleNamespace
from typing import Any

from awsstage.core.world import World
from awsstage.testing.machines import Machines, list_event_types, start, wait_for_execution
from awsstage.testing.service import until
from quorumshift.adapters.aws.stepfunctions.executions import StepFunctionsExecutions
from quorumshift.report.read.timeline import Timeline


def test_no_event_is_read_twice_if_the_history_grows_between_pages(
    world: World, machine: Machines
) -> None:
    """The first page begins with the wait's timeout, and three events are added before the second.
    Read again after the poll has begun, that timeout would count as the poll's failure."""
    steps, sqs = world.client("stepfunctions"), world.client("sqs")
    queue = sqs.create_queue(QueueName=uuid.uuid4().hex)["QueueUrl"]
    waits = {
        "Type": "Task",
        "Resource": "arn:aws:states:::sqs:sendMessage.waitForTaskToken",
        "Parameters": {"QueueUrl": queue, "MessageBody.$": "$$.Task.Token"},
    }
    then = {"Next": "PollDeployment"}
    late = {"TimeoutSeconds": 6, "Catch": [{"ErrorEquals": ["States.Timeout"], **then}]}
    states = {
        "WaitForDeployment": waits | late | then,
        "PollDeployment": {"Type": "Pass", "Next": "Pass0"},
        **{f"Pass{n}": {"Type": "Pass", "Next": f"Pass{n + 1}"} for n in range(6)},
        "Pass6": waits | {"TimeoutSeconds": 86_400, "End": True},
    }
    execution = start(world, arn := machine(states))
    _, token = (
        sqs.receive_message(QueueUrl=queue, WaitTimeSeconds=20)["Messages"][0]["Body"]
        for _ in range(2)
    )
    until(lambda: list_event_types(world, execution).count("TaskSubmitted") == 2)

    def page(**asked: Any) -> Any:
        found = steps.get_execution_history(**asked)
        if "nextToken" not in asked:
            steps.send_task_success(taskToken=token, output="{}")
            wait_for_execution(world, execution)
        return found

    reader = StepFunctionsExecutions(SimpleNamespace(get_execution_history=page), arn)
    events, timeline = reader.history(execution, after=1), Timeline()
    news = [one for event in events for one in timeline.add_event(event)]
    assert [one.text for one in news if one.kind == "error"] == []
    numbers = [event.number for event in events]
    assert numbers == sorted(set(numbers))
