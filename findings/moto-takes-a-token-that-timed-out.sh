#!/usr/bin/env bash
# moto 5.2.5, its Step Functions interpreter.
# The API reference of SendTaskSuccess names the error TaskTimedOut for a token whose state has ended.
# moto answers 200 as long as the execution runs, and nothing happens: a caller that tries tokens until
# one works stops at a dead one.
# Seen: 200 for the token of the state that timed out, and the execution still waits.
set -euo pipefail
folder=$(mktemp -d); trap 'rm -rf "$folder"' EXIT
python3 -m venv "$folder/venv"
"$folder/venv/bin/pip" install --quiet "moto[stepfunctions]==5.2.5" "boto3==1.44.5"
seen=$("$folder/venv/bin/python" - <<'PYTHON'
import json
import os

os.environ |= {"AWS_ACCESS_KEY_ID": "x", "AWS_SECRET_ACCESS_KEY": "x", "AWS_DEFAULT_REGION": "us-east-1"}
import boto3
from moto import mock_aws

with mock_aws(config={"stepfunctions": {"execute_state_machine": True}}):
    steps, sqs = boto3.client("stepfunctions"), boto3.client("sqs")
    queue = sqs.create_queue(QueueName="tokens")["QueueUrl"]
    waits = {
        "Type": "Task",
        "Resource": "arn:aws:states:::sqs:sendMessage.waitForTaskToken",
        "Parameters": {"QueueUrl": queue, "MessageBody.$": "$$.Task.Token"},
    }
    late = [{"ErrorEquals": ["States.Timeout"], "Next": "Long"}]
    states = {
        "Short": {**waits, "TimeoutSeconds": 5, "Catch": late, "End": True},
        "Long": {**waits, "TimeoutSeconds": 30, "End": True},
    }
    definition = json.dumps({"StartAt": "Short", "States": states})
    role = "arn:aws:iam::123456789012:role/r"
    arn = steps.create_state_machine(name="w", definition=definition, roleArn=role)["stateMachineArn"]
    run = steps.start_execution(stateMachineArn=arn, input="{}")["executionArn"]
    old, new = (sqs.receive_message(QueueUrl=queue, WaitTimeSeconds=20)["Messages"][0]["Body"] for _ in states)
    status = steps.send_task_success(taskToken=old, output="{}")["ResponseMetadata"]["HTTPStatusCode"]
    kinds = [event["type"] for event in steps.get_execution_history(executionArn=run)["events"]]
    print(status, "timed out:", kinds.count("TaskTimedOut"), "still", steps.describe_execution(executionArn=run)["status"])
    steps.send_task_success(taskToken=new, output="{}")
PYTHON
)
echo "$seen"
test "$seen" = "200 timed out: 1 still RUNNING"
