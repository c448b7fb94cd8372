"""Tests that the simulated CodeDeploy and ECS pass the same contract as the fakes in
``tests/crash``.

Each ``promise`` is a function in ``tests/crash/engine_contract.py`` that asserts one AWS behaviour.
"""

from collections.abc import Callable
from typing import Any

import pytest

from awsstage.testing.deployments import DeploymentGroup, HookCalls, group, questions
from awsstage.testing.service import until
from tests.crash.engine_contract import PROMISES, Bench, Ids

pytestmark = pytest.mark.slow

__all__ = ["group", "questions"]
SECONDS = 20
HOOKS = ("BeforeInstall", "AfterAllowTraffic")


class SimulatorBench:
    """Implements the contract's :class:`Bench` interface on the simulated AWS."""

    def __init__(self, deployment_group: DeploymentGroup, hook_calls: HookCalls) -> None:
        self._group, self._questions = deployment_group, hook_calls
        deployment_group.create()
        deployment_group.hooks = {stage: stage for stage in HOOKS}

    @property
    def held(self) -> set[str]:
        return {stage for stage in HOOKS if self._questions.answers.get(stage, "yes") is None}

    @held.setter
    def held(self, stages: set[str]) -> None:
        self._questions.asked.clear()
        self._questions.answers = dict.fromkeys(stages)

    def deploy(self) -> str:
        return self._group.deploy()

    def stop(self, deployment: str) -> None:
        self._group.api.stop_deployment(deploymentId=deployment, autoRollbackEnabled=True)

    def info(self, deployment: str) -> dict[str, Any]:
        return self._group.info(deployment)

    def question(self, stage: str) -> Ids:
        return dict(until(lambda: [ids for name, ids in self._questions.asked if name == stage])[0])

    def answer(self, ids: Ids, status: str) -> None:
        self._questions.answer(ids, status)

    def tasks(self, status: str) -> list[str]:
        named = {
            task_set["id"]
            for task_set in self._group.stage.task_sets()
            if task_set["status"] == status
        }
        return [t["taskArn"] for t in self._group.stage.tasks() if t["startedBy"] in named]

    def protect(self, tasks: list[str], on: bool) -> list[dict[str, Any]]:
        return list(self._group.stage.protect(tasks, on)["failures"])

    def until(self, holds: Callable[[], Any]) -> None:
        until(holds, SECONDS)


@pytest.mark.parametrize("promise", PROMISES, ids=lambda promise: promise.__name__)
def test_simulated_codedeploy_and_ecs_satisfy_the_engine_contract(
    promise: Callable[[Bench], None], group: DeploymentGroup, questions: HookCalls
) -> None:
    promise(SimulatorBench(group, questions))
