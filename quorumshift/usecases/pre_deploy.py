"""Runs pre-deploy steps: one-off functions, such as migrations, that precede any new task."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any

from quorumshift.config.checks import PRE_DEPLOY, OwnCheck
from quorumshift.domain.deployment.poll import ALARM_OVERRIDE
from quorumshift.domain.errors import DeploymentActive, DeploymentRefused, PreDeployFailed
from quorumshift.domain.execution_state import DeployState
from quorumshift.ports.deployments import AlarmReader, DeploymentReader
from quorumshift.ports.system import Clock
from quorumshift.ports.traffic import CheckFunctions

_RETRY_SECONDS = 2.0


@dataclass(frozen=True, slots=True)
class PreDeploySteps:
    """The ``[[checks]]`` of one service that have ``when = "pre-deploy"``."""

    steps: tuple[OwnCheck, ...]
    service: str
    functions: CheckFunctions
    deployments: DeploymentReader
    alarms: AlarmReader
    clock: Clock

    def run(self, state: DeployState) -> dict[str, str]:
        """Run the steps in order, and return the message of each by name.

        Raises ``PreDeployFailed`` for the first step that fails. ``Transient`` is only raised
        before the first step, so the state machine can retry it without repeating a step.
        """
        self._require_deployable(state)
        event = {
            "service": self.service,
            "stage": PRE_DEPLOY,
            "execution": state.execution.name,
            "taskDefinition": state.revision.new.rpartition("/")[2],
            "previousTaskDefinition": state.revision.old.rpartition("/")[2],
            "image": state.revision.image,
        }
        return {step.name: self._run_step(step, event) for step in self.steps}

    def _require_deployable(self, state: DeployState) -> None:
        """Don't run a migration for a deployment that would be rejected or rolled back at once."""
        if other := self.deployments.active():
            raise DeploymentActive(
                f"deployment {other} is in progress; wait for it to finish or stop it, then deploy "
                "again"
            )
        for alarm in self.alarms.describe():
            if alarm.firing and alarm.name not in state.ignored_alarms:
                raise DeploymentRefused(
                    f"alarm {alarm.name} is firing and would roll the deployment back, so no "
                    f"pre-deploy step was run. To deploy a fix, use {ALARM_OVERRIDE}"
                )

    def _run_step(self, step: OwnCheck, event: Mapping[str, Any]) -> str:
        deadline = self.clock.now() + step.seconds
        answer = self.functions.ask(step.function, event, step.seconds)
        while answer.never_started and (left := deadline - self.clock.now() - _RETRY_SECONDS) > 0:
            self.clock.sleep(_RETRY_SECONDS)
            answer = self.functions.ask(step.function, event, left)
        if answer.ok:
            return answer.reason
        if answer.ok is None and not answer.never_started and self.clock.now() >= deadline:
            problem = f"timed out after {step.seconds} s, and {step.function} may still be running"
        else:
            problem = f"failed: {answer.reason or 'it returned no reason'}"
        raise PreDeployFailed(f'pre-deploy step "{step.name}" {problem}')
