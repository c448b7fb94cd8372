"""What the tasks find that move votes, and those that clean up: each function sets up the service
and returns the task's event."""

from __future__ import annotations

import json
from typing import Any

from quorumshift.domain.cluster.observation import Colour, Task
from tasks import act, observe, plan
from tests.sample import EXECUTION, SETTINGS
from tests.tasks.aws import MemoryAws
from tests.tasks.deploy_scenarios import created
from tests.usecases.service import DEPLOYMENT

ASKED = {"deploymentId": DEPLOYMENT, "lifecycleEventHookExecutionId": "hook-1", "goal": "green"}
HOOK = {"DeploymentId": DEPLOYMENT, "LifecycleEventHookExecutionId": "hook-1"}


def handover_until(aws: MemoryAws, wanted: str, **asked: Any) -> dict[str, Any]:
    """The state of a handover whose plan has come to ``wanted``."""
    state: dict[str, Any] = {**ASKED, **asked}
    for _ in range(300):
        state["observation"] = observe.handler(state, None)
        state["plan"] = plan.handler(state, None)
        state = json.loads(json.dumps(state))
        if state["plan"]["decision"] == wanted:
            return state
        if state["plan"]["decision"] == "step":
            state["act"] = act.handler(state, None)
        aws.service.clock.sleep(state["plan"]["settleSeconds"])
    raise AssertionError(f"never {wanted}: {state['plan']}")


def votes_are_back(aws: MemoryAws) -> dict[str, Any]:
    handover_until(aws, "done")
    aws.service.stop(DEPLOYMENT)
    return handover_until(aws, "done", lifecycleEventHookExecutionId="", goal="blue")


def _between(aws: MemoryAws) -> None:
    for address in ("g1", "g2", "g3"):
        del aws.service.tasks[address]


def way_back_waits(aws: MemoryAws) -> dict[str, Any]:
    """One blue voter is gone, and a green one votes instead."""
    state: dict[str, Any] = dict(ASKED)
    for _ in range(300):
        state["observation"] = observe.handler(state, None)
        planned = json.loads(json.dumps(plan.handler(state, None)))
        if planned["tell"]:
            return state
        state["plan"] = planned
        if planned["decision"] == "step":
            state["act"] = act.handler(state, None)
        voters = aws.service.voters()
        if "g1" in voters and "b2" in aws.service.tasks and "b2" not in voters:
            aws.service.kill("b2")
            aws.service.stop(DEPLOYMENT)
        aws.service.clock.sleep(planned["settleSeconds"])
    raise AssertionError(f"people are not to be told: {state['plan']}")


def votes_follow_tasks(aws: MemoryAws) -> dict[str, Any]:
    _between(aws)
    aws.service.lock(["arn:b1"], 120)
    done = {"decision": "done", "reason": "Every serving task votes, and nobody else does."}
    return {"goal": "blue", "plan": done, "observation": {"stopped": False}}


def votes_do_not_follow(aws: MemoryAws) -> dict[str, Any]:
    _between(aws)
    return {"goal": "blue", "plan": {"decision": "blocked", "reason": "no quorum"}}


def task_replaced(aws: MemoryAws) -> dict[str, Any]:
    _between(aws)
    aws.service.kill("b2")
    aws.service.tasks["b4"] = Task("arn:b4", "b4", Colour.BLUE, ready=True)
    return {"id": "e-1"}


def task_missing(aws: MemoryAws) -> dict[str, Any]:
    _between(aws)
    aws.service.kill("b3")
    aws.service.size = 2
    return {"id": "e-1"}


def _over(machine: str, status: str, execution: str, given: dict[str, Any]) -> dict[str, Any]:
    detail = {
        "executionArn": execution,
        "stateMachineArn": machine,
        "status": status,
        "startDate": 1795341600000,
        "input": json.dumps(given),
    }
    return {"detail-type": "Step Functions Execution Status Change", "detail": detail}


def dead_deployment(aws: MemoryAws, status: str) -> dict[str, Any]:
    created(aws)
    return _over(SETTINGS.deploy, status, EXECUTION["id"], {})


def dead_handover(aws: MemoryAws, status: str) -> dict[str, Any]:
    aws.executions[f"{DEPLOYMENT}-green"] = status
    arn = SETTINGS.handover.replace(":stateMachine:", ":execution:")
    event = _over(SETTINGS.handover, status, f"{arn}:{DEPLOYMENT}-green", ASKED)
    event["detail"]["startDate"] = aws.service.clock.now() * 1000
    return event


def one_lost(aws: MemoryAws) -> dict[str, Any]:
    aws.service.kill("g3")
    return HOOK


def dead_hook(aws: MemoryAws) -> dict[str, Any]:
    function = "arn:aws:lambda:us-east-1:123456789012:function:sample-after-install:$LATEST"
    return {
        "requestContext": {"functionArn": function, "condition": "RetriesExhausted"},
        "requestPayload": HOOK,
        "responsePayload": {"errorType": "MemoryError", "errorMessage": "too much"},
    }
