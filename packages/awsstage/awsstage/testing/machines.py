"""Test helpers that start Step Functions executions in the simulator, and wait for them."""

import json
import time
from collections.abc import Callable
from typing import Any

from awsstage.core.world import World
from awsstage.testing.resources import function_arn

Machines = Callable[..., str]
"""The type of the ``machine`` fixture."""


def start(world: World, machine: str, data: Any = None, **parameters: Any) -> str:
    """Start an execution with the input ``data``, and return its ARN."""
    response = world.client("stepfunctions").start_execution(
        stateMachineArn=machine, input=json.dumps(data or {}), **parameters
    )
    return str(response["executionArn"])


def wait_for_execution(world: World, execution: str) -> dict[str, Any]:
    """Wait for an execution to end, and return its description."""
    client = world.client("stepfunctions")
    deadline = time.monotonic() + 20
    while (description := client.describe_execution(executionArn=execution))["status"] == "RUNNING":
        assert time.monotonic() < deadline
        time.sleep(0.01)
    return dict(description)


def run(world: World, machine: str, data: Any = None) -> dict[str, Any]:
    """Run an execution to its end, and return its description."""
    return wait_for_execution(world, start(world, machine, data))


def list_event_types(world: World, execution: str) -> list[str]:
    history = world.client("stepfunctions").get_execution_history(executionArn=execution)
    return [event["type"] for event in history["events"]]


def task(name: str, **fields: Any) -> dict[str, Any]:
    """Return a Task state that invokes the Lambda function ``name``."""
    return {"Type": "Task", "Resource": function_arn(name), **fields}
