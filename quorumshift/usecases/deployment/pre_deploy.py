"""Runs the pre-deploy steps that invoke a function. ``command_steps.py`` runs the others."""

import itertools
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any

from quorumshift.config.checks import PRE_DEPLOY, OwnCheck
from quorumshift.domain.arns import arn_suffix
from quorumshift.domain.deployment.ownership import LAMBDA_LIMIT_SECONDS, require_no_deployment
from quorumshift.domain.deployment.poll import ALARM_OVERRIDE
from quorumshift.domain.errors import (
    DeploymentRefused,
    PreDeployFailed,
    without_retry_hint,
)
from quorumshift.domain.execution_state import DeployState
from quorumshift.ports.deployments import AlarmReader, DeploymentReader
from quorumshift.ports.system import Clock
from quorumshift.ports.traffic import CheckFunctions
from quorumshift.usecases.deployment.ownership import Ownership
from quorumshift.usecases.deployment.preflight import Preflight

_RETRY_SECONDS = 2.0


@dataclass(frozen=True, slots=True)
class PreDeploySteps:
    """The ``[[checks]]`` of one service that have ``when = "pre-deploy"``."""

    steps: tuple[OwnCheck, ...]
    service: str
    functions: CheckFunctions
    deployments: DeploymentReader
    alarms: AlarmReader
    preflight: Preflight
    ownership: Ownership
    clock: Clock

    def run(self, state: DeployState) -> dict[str, str]:
        """Run the remaining steps up to the next command step. Return the message of every step
        that has passed so far, by name.

        Raises ``PreDeployFailed`` for the first step that fails. ``Transient`` is only raised
        before the first step, so the state machine can retry it without repeating a step.
        """
        self._require_command_support(state)
        if state.pre_deploy_results is None:
            self._require_deployable(state)
        passed = state.passed_steps
        remaining = (step for step in self.steps if step.name not in passed)
        steps = list(itertools.takewhile(lambda step: step.function, remaining))
        if not steps:
            return passed
        event = {
            "service": self.service,
            "stage": PRE_DEPLOY,
            "execution": state.execution.name,
            "taskDefinition": arn_suffix(state.revision.new),
            "previousTaskDefinition": arn_suffix(state.revision.old),
            "image": state.revision.image,
        }
        # A function that we stop waiting for may keep running until Lambda's own limit.
        max_seconds = sum(step.seconds for step in steps) + LAMBDA_LIMIT_SECONDS
        self.ownership.begin_steps(state, until=self.clock.now() + max_seconds)
        messages = {step.name: self._run_step(step, event, state) for step in steps}
        self.ownership.end_steps(state)
        return passed | messages

    def _require_command_support(self, state: DeployState) -> None:
        """Raise ``DeploymentRefused`` if this execution would skip a command step that a stack
        update has added.

        ``command_step`` is missing if the request was validated before the update.
        """
        has_commands = any(step.command for step in self.steps)
        if has_commands and not state.command_step:
            raise DeploymentRefused(
                "a stack update added a pre-deploy command after this execution started. Deploy "
                "again to run it"
            )

    def _require_deployable(self, state: DeployState) -> None:
        """Raise if another deployment, a handover or a firing alarm would block this deployment.

        This avoids running a migration for a deployment that would be rejected or rolled back at
        once.
        """
        require_no_deployment(self.deployments.active())
        self.preflight.wait_for_handovers(
            state.execution.id, state.execution.start_time, supersedes=state.supersedes_handover
        )
        for alarm in self.alarms.describe():
            if alarm.firing and alarm.name not in state.ignored_alarms:
                raise DeploymentRefused(
                    f"alarm {alarm.name} is firing and would roll the deployment back, so no "
                    f"pre-deploy step was run. To deploy a fix, use {ALARM_OVERRIDE}"
                )

    def _run_step(self, step: OwnCheck, event: Mapping[str, Any], state: DeployState) -> str:
        """Invoke the step's Lambda function and return its message, or raise ``PreDeployFailed``.

        The call is retried only if the function never started, so that a migration doesn't run
        twice.
        """
        invoked_at = self.clock.now()
        deadline = invoked_at + step.seconds
        answer = self.functions.ask(step.function, event, step.seconds)
        while answer.never_started:
            seconds_left = deadline - self.clock.now() - _RETRY_SECONDS
            if seconds_left <= 0:
                break
            self.clock.sleep(_RETRY_SECONDS)
            invoked_at = self.clock.now()
            answer = self.functions.ask(step.function, event, seconds_left)
        if answer.ok:
            return answer.reason
        problem = f"failed: {answer.reason or 'it returned no reason'}"
        if answer.may_be_running:
            if self.clock.now() >= deadline:
                problem = f"timed out after {step.seconds} s"
            problem = f"{without_retry_hint(problem)}, and {step.function} may still be running"
            self.ownership.end_steps(state, until=invoked_at + LAMBDA_LIMIT_SECONDS)
        else:
            self.ownership.end_steps(state)
        raise PreDeployFailed(f'pre-deploy step "{step.name}" {problem}')
