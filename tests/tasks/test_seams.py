"""Each reader understands what the writer before it has written. Both are the real ones."""

from __future__ import annotations

import json
from dataclasses import replace
from typing import Any

import pytest

from quorumshift.domain.cluster.observation import Colour
from quorumshift.domain.handover.execution_input import HandoverInput
from quorumshift.domain.rollout.rollout import Progress
from quorumshift.states import HANDOVER, tasks
from tasks import (
    act,
    answer_succeeded,
    conclude,
    create_deployment,
    notify_rolled_back,
    notify_rolling_back,
    notify_started,
    notify_succeeded,
    observe,
    plan,
    poll_deployment,
    poll_rollback,
    reconcile,
    register_task_definition,
    stop_deployment,
    validate_request,
    verify_outcome,
    verify_raft,
    verify_rollback,
    watchdog,
)
from tasks.hooks import after_allow_traffic
from tests.sample import DEFINITION, EXECUTION, SETTINGS
from tests.tasks.aws import MemoryAws
from tests.tasks.test_hooks import EVENT
from tests.tasks.test_reconcile import replace_task
from tests.tasks.test_watchdog import changed, create
from tests.usecases.service import DEPLOYMENT

GREEN, BACK = f"{DEPLOYMENT}-green", f"{DEPLOYMENT}-blue-1"
LATER = {"ofANewerWriter": [1, {"deep": None}]}


def execution(aws: MemoryAws, name: str, newer: bool = False, most: int = 300) -> dict[str, Any]:
    """The loop of ``handover`` from the input that an execution was started with. ``newer``: each
    state is of a newer version than the next, and tells more at every depth."""
    state: dict[str, Any] = json.loads(aws.inputs[name])

    def enter(key: str, handler: Any) -> None:
        told = json.loads(json.dumps(handler(state, None)))
        state[key] = more(told) if newer else told

    for _ in range(most):
        enter("observation", observe.handler)
        enter("plan", plan.handler)
        if state["plan"]["decision"] in ("done", "blocked"):
            return state
        if state["plan"]["decision"] == "step":
            enter("act", act.handler)
        aws.service.clock.sleep(state["plan"]["settleSeconds"])
    raise AssertionError(f"no end: {state['plan']}")


def more(told: Any) -> Any:
    if isinstance(told, dict):
        return {**{key: more(value) for key, value in told.items()}, **LATER}
    return [more(value) for value in told] if isinstance(told, list) else told


@pytest.mark.parametrize("newer", [False, True])
def test_the_handover_answers_the_call_of_the_hook(aws: MemoryAws, newer: bool) -> None:
    after_allow_traffic.handler(EVENT, None)
    state = execution(aws, GREEN, newer)
    assert state["plan"]["goal"] == "green"
    assert answer_succeeded.handler(state, None)["answered"]
    assert aws.answers == [("hook-1", "Succeeded")]


@pytest.mark.parametrize("newer", [False, True])
def test_a_rollout_that_was_stopped_meanwhile_is_answered_no(aws: MemoryAws, newer: bool) -> None:
    after_allow_traffic.handler(EVENT, None)
    aws.service.stop(DEPLOYMENT)
    state = execution(aws, GREEN, newer)
    assert conclude.handler(state, None)["answered"]
    assert aws.answers == [("hook-1", "Failed")]
    assert aws.service.locked == aws.service.voters()


def test_the_watchdog_answers_the_question_of_a_handover_that_died(aws: MemoryAws) -> None:
    after_allow_traffic.handler(EVENT, None)
    aws.executions[GREEN] = "FAILED"
    died = {"executionArn": f"arn:{GREEN}", "input": aws.inputs[GREEN]}
    watchdog.handler(changed(SETTINGS.handover, "FAILED", **died), None)
    assert aws.answers == [("hook-1", "Failed")]


def test_votes_that_the_watchdog_calls_home_come_home_and_nobody_is_answered(
    aws: MemoryAws,
) -> None:
    create(aws)
    watchdog.handler(changed(SETTINGS.deploy, "ABORTED"), None)
    state = execution(aws, BACK)
    assert conclude.handler(state, None)["handedBack"]
    assert aws.service.voters() == {"b1", "b2", "b3"}
    assert aws.answers == []


def test_between_deployments_the_votes_follow_and_nobody_is_answered(aws: MemoryAws) -> None:
    for address in [each for each in aws.service.tasks if each.startswith("g")]:
        del aws.service.tasks[address]
    replace_task(aws, "b2", "b4")
    name = reconcile.handler({"id": "e-1"}, None)["started"]
    state = execution(aws, name)
    assert "deploymentId" not in state
    assert conclude.handler(state, None)["handedBack"]
    assert aws.service.voters() == {"b1", "b3", "b4"}
    assert aws.answers == []


@pytest.mark.parametrize(
    "asked",
    [
        HandoverInput("d-1", "h-1", Colour.GREEN),
        HandoverInput("d-1", "", Colour.BLUE),
        HandoverInput(goal=Colour.BLUE),
        HandoverInput("d-1"),
        HandoverInput(),
    ],
)
def test_the_input_of_a_handover_survives_json(asked: HandoverInput) -> None:
    assert HandoverInput.read({**json.loads(asked.text()), **LATER}) == asked


@pytest.mark.parametrize("goal", ["red", 1, ["green"], None])
def test_an_unknown_goal_is_refused_and_codedeploy_still_gets_an_answer(
    aws: MemoryAws, goal: Any
) -> None:
    asked = {**json.loads(HandoverInput(DEPLOYMENT, "hook-1").text()), "goal": goal}
    state = {**asked, "observation": observe.handler(asked, None)}
    with pytest.raises(ValueError, match="has no goal; give green or blue"):
        plan.handler(state, None)
    failure = {"Error": "ValueError", "Cause": json.dumps({"errorMessage": "no goal"})}
    assert conclude.handler({**state, "failure": failure}, None)["answered"]
    assert aws.answers == [("hook-1", "Failed")]


class Deploying:
    """The state of ``deploy``, which grows by what each handler tells. ``newer``: see above."""

    def __init__(self, newer: bool) -> None:
        self.newer = newer
        given = {"input": {"image": "v2", "initiator": "me"}, "execution": EXECUTION}
        self.state: dict[str, Any] = self._told(validate_request.handler(given, None))

    def enter(self, key: str, handler: Any) -> dict[str, Any]:
        self.state[key] = self._told(handler(self.state, None))
        return dict(self.state[key])

    def _told(self, value: Any) -> Any:
        told = json.loads(json.dumps(value))
        return more(told) if self.newer else told


@pytest.mark.parametrize("newer", [False, True])
@pytest.mark.parametrize("stopped", [False, True])
def test_each_state_of_deploy_reads_what_those_before_it_wrote(
    aws: MemoryAws, newer: bool, stopped: bool
) -> None:
    aws.apis["ecs"].answers["register_task_definition"] = {
        "taskDefinition": {"taskDefinitionArn": f"{DEFINITION}12"}
    }
    deploy = Deploying(newer)
    deploy.enter("revision", register_task_definition.handler)
    deploy.enter("verification", verify_raft.handler)
    deploy.enter("deployment", create_deployment.handler)
    deploy.enter("told", notify_started.handler)
    for _ in range(2):
        found = deploy.enter("observation", poll_deployment.handler)
        assert found["meaning"]["decision"] == "wait"
    if not stopped:
        aws.service.rollout = replace(aws.service.rollout, progress=Progress.SUCCEEDED)
        assert deploy.enter("observation", poll_deployment.handler)["meaning"]["decision"] == (
            "succeeded"
        )
        deploy.enter("outcome", verify_outcome.handler)
        deploy.enter("told", notify_succeeded.handler)
        assert aws.messages[-1][0] == "sample: deployed"
        return
    assert deploy.enter("stopped", stop_deployment.handler)["wasRunning"]
    deploy.enter("observation", poll_deployment.handler)
    deploy.enter("told", notify_rolling_back.handler)
    for address in ("g1", "g2", "g3"):
        aws.service.kill(address)
    for _ in range(2):
        found = deploy.enter("rollback", poll_rollback.handler)
    assert found["decision"] == "done"
    assert deploy.enter("outcome", verify_rollback.handler)["error"] == "StoppedByRequest"
    deploy.enter("told", notify_rolled_back.handler)
    assert aws.messages[-1][0].startswith("sample: rolled back")


def test_every_state_of_the_handover_is_tested_here() -> None:
    assert {"Observe", "Plan", "Act", "AnswerSucceeded", "Conclude"} == set(tasks(HANDOVER))
