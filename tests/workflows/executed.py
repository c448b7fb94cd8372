"""Runs a whole execution: the rendered machine with the real handlers, over AWS in memory."""

from __future__ import annotations

import importlib
from collections.abc import Callable
from dataclasses import replace
from typing import Any

from quorumshift.domain.rollout.rollout import EndedBy, Progress
from quorumshift.names import module
from tests.adapters.aws.api import refusal
from tests.sample import EXECUTION
from tests.tasks.aws import MemoryAws
from tests.tasks.conftest import aws as aws
from tests.usecases.service import DEPLOYMENT
from tests.workflows.interpreter import Ended, run
from workflows.rendered import machine

CONTEXT = {
    "Execution": {
        "Id": EXECUTION["id"],
        "Name": EXECUTION["name"],
        "StartTime": EXECUTION["startTime"],
    }
}
NO_ANSWER = refusal("InternalError", status=500)
"""What AWS answers during an outage."""
HANDOVER = {"deploymentId": DEPLOYMENT, "lifecycleEventHookExecutionId": "hook-1", "goal": "green"}
"""The input of a handover that the hook has started."""
Meddle = Callable[[str, int], None]
"""Gets a state and how often it has run. It may change the world, or raise in place of the
function."""


def execute(name: str, given: Any, meddle: Meddle = lambda state, times: None) -> Ended:
    """Run ``name`` with the input ``given``. ``meddle`` is called before each task."""
    times: dict[str, int] = {}

    def call(state: str, payload: dict[str, Any]) -> Any:
        times[state] = times.get(state, 0) + 1
        meddle(state, times[state])
        return importlib.import_module(module(state)).handler(payload, None)

    return run(machine(name), given, call, CONTEXT)


def end_rollout(aws: MemoryAws, progress: Progress, by: EndedBy = EndedBy.NOTHING) -> None:
    aws.service.rollout = replace(aws.service.rollout, progress=progress, ended_by=by)


def stop_green(aws: MemoryAws) -> None:
    for address in ("g1", "g2", "g3"):
        if address in aws.service.tasks:
            aws.service.kill(address)


class Dead(Exception):
    """The process of a function has ended. ``asl``: the error that Step Functions makes of it."""

    asl = "Runtime.ExitError"


def settle(aws: MemoryAws) -> Meddle:
    """Let time pass before each look, so that the cluster settles."""

    def meddle(state: str, times: int) -> None:
        if state == "Observe":
            aws.service.clock.sleep(1)

    return meddle
