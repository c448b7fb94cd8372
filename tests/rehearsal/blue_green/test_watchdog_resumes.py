"""Tests that the packaged watchdog Lambda function redrives an aborted handover, but only once.

An EventBridge rule invokes the watchdog. The state machine definition is the real one, with stubs
for its Lambda functions.
"""

import io
import json
import uuid
import zipfile
from dataclasses import replace
from pathlib import Path

import pytest

from awsstage.core.world import World
from awsstage.testing.machines import list_event_types, wait_for_execution
from awsstage.testing.plugin import Functions
from awsstage.testing.resources import function_arn
from awsstage.testing.service import until
from quorumshift.bundle import list_lambda_sources
from quorumshift.states import HANDOVER
from quorumshift_rehearsal.synthesis import ROOT
from tests.handlers import list_function_names
from tests.sample import SETTINGS

pytestmark = pytest.mark.slow

GOLDEN = ROOT / "workflows" / "golden" / "handover.asl.json"
STAND_INS = """
import os, time

def observe(event, context):
    while os.path.exists(os.environ["HOLD"]):
        time.sleep(0.01)
    return {}

def plan(event, context):
    return {"decision": "done", "goal": "blue", "settleSeconds": 1}

def conclude(event, context):
    return {"answered": False, "error": "E", "cause": "C", "handedBack": True}
"""


@pytest.fixture
def hold(tmp_path: Path) -> Path:
    """While this file exists, ``Observe`` does not end."""
    file = tmp_path / "hold"
    file.touch()
    return file


@pytest.fixture
def handover(world: World, role: str, functions: Functions, hold: Path) -> str:
    """The ARN of a handover state machine that the watchdog monitors."""
    name = f"handover-{uuid.uuid4().hex[:8]}"
    stubs = functions(STAND_INS, "observe", "plan", "conclude", HOLD=str(hold))
    definition = GOLDEN.read_text(encoding="utf-8")
    for state in list_function_names(HANDOVER):
        stand_in = {"Observe": "observe", "Plan": "plan"}.get(state, "conclude")
        definition = definition.replace(f"${{{state}}}", function_arn(stubs[stand_in]))
    arn = world.client("stepfunctions").create_state_machine(
        name=name, definition=definition, roleArn=role
    )["stateMachineArn"]
    topic = world.client("sns").create_topic(Name=name)["TopicArn"]
    watchdog = f"watchdog-{uuid.uuid4().hex[:8]}"
    world.client("lambda").create_function(
        FunctionName=watchdog,
        Role=role,
        Runtime="python3.14",
        Handler="tasks.watchdog.handler",
        Code={"ZipFile": build_lambda_zip()},
        Timeout=20,
        Environment={"Variables": replace(SETTINGS, handover=arn, topic=topic).environment()},
    )
    pattern = {
        "source": ["aws.states"],
        "detail-type": ["Step Functions Execution Status Change"],
        "detail": {"stateMachineArn": [arn], "status": ["ABORTED", "TIMED_OUT", "FAILED"]},
    }
    events = world.client("events")
    events.put_rule(Name=name, EventPattern=json.dumps(pattern))
    events.put_targets(Rule=name, Targets=[{"Id": "1", "Arn": function_arn(watchdog)}])
    return str(arn)


def build_lambda_zip() -> bytes:
    file = io.BytesIO()
    with zipfile.ZipFile(file, "w") as archive:
        for name, path in list_lambda_sources(ROOT, with_guard=False).items():
            archive.write(path, name)
    return file.getvalue()


def start_reverse_handover(world: World, handover: str) -> str:
    """Return the execution's ARN."""
    request = {"deploymentId": "d-9", "lifecycleEventHookExecutionId": "", "goal": "blue"}
    return str(
        world.client("stepfunctions").start_execution(
            stateMachineArn=handover, name="d-9-blue-1", input=json.dumps(request)
        )["executionArn"]
    )


def stop_and_wait_for_redrive(world: World, execution: str) -> None:
    client = world.client("stepfunctions")
    client.stop_execution(executionArn=execution)
    until(lambda: client.describe_execution(executionArn=execution)["redriveCount"] == 1)


def test_watchdog_redrives_a_stopped_handover_and_sends_a_notification(
    world: World, handover: str, hold: Path
) -> None:
    execution = start_reverse_handover(world, handover)
    until(lambda: "LambdaFunctionStarted" in list_event_types(world, execution))
    stop_and_wait_for_redrive(world, execution)
    hold.unlink()
    result = wait_for_execution(world, execution)
    assert (result["status"], result["redriveCount"]) == ("SUCCEEDED", 1)
    event_types = list_event_types(world, execution)
    resumed = ["ExecutionAborted", "ExecutionRedriven", "TaskStateEntered"]
    index = event_types.index("ExecutionAborted")
    assert event_types[index : index + 3] == resumed
    topic = handover.rpartition(":")[2]
    (notification,) = until(
        lambda: [e for e in world.events.all("notification") if e.data["topic"] == topic]
    )
    assert "quorumshift has resumed it" in notification.data["message"]


def test_a_handover_that_is_stopped_twice_stays_stopped(
    world: World, handover: str, hold: Path
) -> None:
    execution = start_reverse_handover(world, handover)
    stop_and_wait_for_redrive(world, execution)
    client = world.client("stepfunctions")
    client.stop_execution(executionArn=execution)
    (target,) = world.client("events").list_targets_by_rule(Rule=handover.rpartition(":")[2])[
        "Targets"
    ]
    watchdog = target["Arn"].rpartition(":")[2]
    until(lambda: [e.data["function"] for e in world.events.all("lambda")].count(watchdog) == 2)
    assert client.describe_execution(executionArn=execution)["status"] == "ABORTED"
    hold.unlink()
