"""A Lambda function with scripted responses, for testing the lifecycle hooks of ECS deployments."""

import contextlib
import json
import threading
from collections.abc import Callable, Iterator
from typing import Any

import pytest

from awsstage.lambdas.engine import LambdaEngine
from awsstage.lambdas.environment import Outcome
from awsstage.server import EmbeddedAws
from awsstage.testing.plugin import Functions
from awsstage.testing.resources import function_arn
from awsstage.testing.service_deployments import TrafficShiftingService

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
    """Creates one Lambda function that serves all of a test's hooks."""

    def __init__(
        self, service: TrafficShiftingService, functions: Functions, lambdas: LambdaEngine
    ) -> None:
        self._lambdas = lambdas
        self._service = service
        self._name = functions(SOURCE, "answer", BACK="SUCCEEDED")["answer"]

    def __call__(self, stage: str, *answers: str, **overrides: Any) -> dict[str, Any]:
        """Return the configuration of a hook for a lifecycle stage.

        The hook returns the statuses in ``answers`` in order, and then repeats the last. ``raise``
        makes it crash. During a rollback, every hook returns the status from :meth:`answer_back`
        instead.
        """
        return {
            "hookTargetArn": function_arn(self._name),
            "roleArn": self._service.role,
            "lifecycleStages": [stage],
            "hookDetails": {"answers": [*answers]},
            **overrides,
        }

    @contextlib.contextmanager
    def held(self) -> Iterator[None]:
        """Block all hook invocations inside this context, so that no deployment passes its first
        hook."""
        released = threading.Event()

        def wait_for_release(_: Any, proceed: Callable[[], Outcome]) -> Outcome:
            released.wait()
            return proceed()

        self._lambdas.around(self._name, wait_for_release)
        try:
            yield
        finally:
            released.set()

    def answer_back(self, status: str) -> None:
        """Set the status that hooks return during a rollback. The default is SUCCEEDED."""
        self._service.stage.world.client("lambda").update_function_configuration(
            FunctionName=self._name, Environment={"Variables": {"BACK": status}}
        )

    def asked(self) -> list[dict[str, Any]]:
        """Return every event that the function has received, in order, from its log."""
        logs = self._service.stage.world.client("logs")
        group = f"/aws/lambda/{self._name}"
        if not logs.describe_log_groups(logGroupNamePrefix=group)["logGroups"]:
            return []
        response = logs.filter_log_events(logGroupName=group, limit=10000)
        lines = [event["message"] for event in response["events"]]
        return [
            json.loads(line.removeprefix("asked ")) for line in lines if line.startswith("asked ")
        ]

    def weights(self, stage: str) -> list[tuple[list[int], list[int]]]:
        """Return the test and production weights in each invocation of a stage's hook. Each list
        starts with the target revision's weight."""
        invocations = []
        for event in self.asked():
            if event["lifecycleStage"] == stage:
                details = event["executionDetails"]
                weight_maps = (details["testTrafficWeights"], details["productionTrafficWeights"])
                target = details["targetServiceRevisionArn"]
                test, production = (
                    [by_revision[arn] for arn in sorted(by_revision, key=lambda arn: arn != target)]
                    for by_revision in weight_maps
                )
                invocations.append((test, production))
        return invocations


@pytest.fixture
def hook(service: TrafficShiftingService, functions: Functions, aws: EmbeddedAws) -> Hooks:
    return Hooks(service, functions, aws.lambdas)
