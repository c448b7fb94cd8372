"""Runs quorumshift's ``handover`` state machine for the benchmark, and parses its history."""

import itertools
import json
from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from typing import Any

from awsstage.core.world import ACCOUNT, REGION
from benchmarks.handover.stage import Stage
from quorumshift.domain.cluster.observation import Colour
from quorumshift.domain.handover.steps import RETURNED, HandoverInput
from quorumshift.states import ACT

EXECUTION_TIMEOUT_SECONDS = 180.0
_RAFT_STEPS = ("admit", "promote", "transfer", "remove")


@dataclass(frozen=True, slots=True)
class Visit:
    """One pass through a state. For the ``Act`` state, ``step`` and ``address`` are the attempted
    change and its node, and ``refused`` is the reason if the change was rejected."""

    state: str
    seconds: float
    step: str = ""
    address: str = ""
    refused: str = ""


@dataclass(frozen=True, slots=True)
class FinishedExecution:
    """A handover's execution. Times are epoch seconds, and ``problem`` is empty after a success."""

    began: float
    ended: float
    problem: str
    visits: tuple[Visit, ...]

    @property
    def seconds(self) -> float:
        """The execution's duration."""
        return self.ended - self.began

    @property
    def changes(self) -> tuple[tuple[str, str], ...]:
        """The successful Raft changes in order, as (step, address)."""
        applied = [v for v in self.visits if v.step in _RAFT_STEPS and not v.refused]
        return tuple((visit.step, visit.address) for visit in applied)


_execution_numbers = itertools.count(1)


def build_handover_input(deployment: str, goal: Colour) -> HandoverInput:
    """Build the input that an ECS hook would send, where the execution's result answers the hook.

    If the input named no hook, the voters wouldn't change until the deployment had stopped.
    """
    return HandoverInput(deployment, RETURNED, goal)


def run_handover(stage: Stage, goal: Colour) -> FinishedExecution:
    """Run a handover to the ``goal`` colour, and wait for it. Raises ``Stuck`` on a timeout."""
    client = stage.world.client("stepfunctions")
    machine = f"arn:aws:states:{REGION}:{ACCOUNT}:stateMachine:{stage.names.handover}"
    name = f"benchmark-{next(_execution_numbers)}-{goal.value}"
    payload = build_handover_input(stage.deployment, goal).text()
    arn = client.start_execution(stateMachineArn=machine, name=name, input=payload)["executionArn"]
    response: dict[str, Any] = {}

    def has_ended() -> bool:
        response.update(client.describe_execution(executionArn=arn))
        return bool(response["status"] != "RUNNING")

    stage.wait_until(has_ended, f"the execution {name} to end", EXECUTION_TIMEOUT_SECONDS)
    succeeded = response["status"] == "SUCCEEDED"
    pages = client.get_paginator("get_execution_history").paginate(executionArn=arn)
    return FinishedExecution(
        began=response["startDate"].timestamp(),
        ended=response["stopDate"].timestamp(),
        problem="" if succeeded else f"{response['status']}: {response.get('cause') or 'no cause'}",
        visits=parse_visits(event for page in pages for event in page["events"]),
    )


def parse_visits(history: Iterable[Mapping[str, Any]]) -> tuple[Visit, ...]:
    """List the states that an execution passed through. Assumes that none run in parallel."""
    state_visits: list[Visit] = []
    entered_at = None
    for event in history:
        if "stateEnteredEventDetails" in event:
            entered_at = event["timestamp"]
        elif (details := event.get("stateExitedEventDetails")) and entered_at is not None:
            seconds = (event["timestamp"] - entered_at).total_seconds()
            state_visits.append(
                _build_visit(details["name"], seconds, json.loads(details["output"]))
            )
    return tuple(state_visits)


def _build_visit(state: str, seconds: float, output: Mapping[str, Any]) -> Visit:
    if state == ACT and (step := output["plan"]["plan"]["step"]):
        refused = str(output["act"]["refused"])
        return Visit(state, seconds, step["kind"], step["address"], refused)
    return Visit(state, seconds)
