"""A function that is the lifecycle hook of ECS's own deployments, and says what it is told to."""

from __future__ import annotations

import contextlib
import json
import threading
from collections.abc import Callable, Iterator
from typing import Any

import pytest

from awsstage.lambdas.engine import LambdaEngine
from awsstage.lambdas.environment import Outcome
from awsstage.server import EmbeddedAws
from awsstage.testing.made import function_arn
from awsstage.testing.plugin import Functions
from awsstage.testing.service_deployments import Shifting

SOURCE = """
import json, os

def answer(event, context):
    print("asked " + json.dumps(event))
    weights = {**event["executionDetails"]["testTrafficWeights"]}
    weights |= event["executionDetails"]["productionTrafficWeights"]
    shifts = event["lifecycleStage"] in ("TEST_TRAFFIC_SHIFT", "PRODUCTION_TRAFFIC_SHIFT")
    if shifts and weights[event["executionDetails"]["targetServiceRevisionArn"]] == 0:
        return {"hookStatus": os.environ["BACK"], "callBackDelay": 60}
    now, *later = event["hookDetails"]["answers"]
    if now == "raise":
        raise ValueError("no")
    return {"hookStatus": now, "callBackDelay": 60, "hookDetails": {"answers": later or [now]}}
"""


class Hooks:
    """One function for all hooks of a test. Each hook brings its answers, the last for ever; in a
    rollback all say the same."""

    def __init__(self, service: Shifting, functions: Functions, lambdas: LambdaEngine) -> None:
        self._lambdas = lambdas
        self._service = service
        self._name = functions(SOURCE, "answer", BACK="SUCCEEDED")["answer"]

    def __call__(self, stage: str, *answers: str, **more: Any) -> dict[str, Any]:
        return {
            "hookTargetArn": function_arn(self._name),
            "roleArn": self._service.role,
            "lifecycleStages": [stage],
            "hookDetails": {"answers": [*answers]},
            **more,
        }

    @contextlib.contextmanager
    def held(self) -> Iterator[None]:
        """Meanwhile no hook answers, so that no deployment gets past its first one."""
        over = threading.Event()

        def later(_: Any, proceed: Callable[[], Outcome]) -> Outcome:
            over.wait()
            return proceed()

        self._lambdas.around(self._name, later)
        try:
            yield
        finally:
            over.set()

    def answer_back(self, status: str) -> None:
        """From now on, in a rollback."""
        self._service.stage.world.client("lambda").update_function_configuration(
            FunctionName=self._name, Environment={"Variables": {"BACK": status}}
        )

    def asked(self) -> list[dict[str, Any]]:
        """Every event that the function was given, in order."""
        logs = self._service.stage.world.client("logs")
        group = f"/aws/lambda/{self._name}"
        if not logs.describe_log_groups(logGroupNamePrefix=group)["logGroups"]:
            return []
        found = logs.filter_log_events(logGroupName=group, limit=10000)
        lines = [event["message"] for event in found["events"]]
        return [json.loads(line[6:]) for line in lines if line.startswith("asked ")]

    def weights(self, stage: str) -> list[tuple[list[int], list[int]]]:
        """Test and production weights that the hook of a stage received, the target's first."""
        told = []
        for event in self.asked():
            if event["lifecycleStage"] == stage:
                details = event["executionDetails"]
                maps = (details["testTrafficWeights"], details["productionTrafficWeights"])
                target = details["targetServiceRevisionArn"]
                test, production = (
                    [each[arn] for arn in sorted(each, key=lambda arn: arn != target)]
                    for each in maps
                )
                told.append((test, production))
        return told


@pytest.fixture
def hook(service: Shifting, functions: Functions, aws: EmbeddedAws) -> Hooks:
    return Hooks(service, functions, aws.lambdas)
