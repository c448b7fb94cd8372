"""Starts and polls the pre-deploy steps that run a command as a one-off ECS task."""

from dataclasses import dataclass, replace

from quorumshift.config.checks import OwnCheck
from quorumshift.domain.deployment.step_task import (
    ECS_DELAY_SECONDS,
    StepTask,
    describe_failure,
    format_stop_command,
)
from quorumshift.domain.errors import PreDeployFailed, Transient
from quorumshift.domain.execution_state import CommandStatus, CommandStep, DeployState
from quorumshift.logs import logger
from quorumshift.ports.step_tasks import StepTasks
from quorumshift.ports.system import Clock
from quorumshift.usecases.deployment.ownership import Ownership


@dataclass(frozen=True, slots=True)
class CommandSteps:
    """Runs the commands among a service's pre-deploy ``steps``. Every call is safe to repeat."""

    steps: tuple[OwnCheck, ...]
    tasks: StepTasks
    ownership: Ownership
    clock: Clock

    def start_or_poll(self, state: DeployState) -> CommandStep:
        """Poll the running task or, if there is none, start the next step's.

        Raises ``PreDeployFailed``, ``StoppedForAnother`` and ``Transient``.
        """
        if state.command_step and state.command_step.status is CommandStatus.RUNNING:
            return self._poll_task(state.command_step, state)
        remaining = [step for step in self.steps if step.name not in state.passed_steps]
        if not remaining:
            return CommandStep(CommandStatus.ALL_PASSED)
        if not remaining[0].command:  # a stack update has just added a function step
            return CommandStep(CommandStatus.PENDING)
        return self._start_task(remaining[0], state)

    def _start_task(self, step: OwnCheck, state: DeployState) -> CommandStep:
        """Start the step's ECS task on the new revision, and return the step as running."""
        # Make other executions wait until ECS lists the task. After that, they find it there.
        self.ownership.begin_steps(state, until=self.clock.now() + ECS_DELAY_SECONDS)
        idempotency_key = f"{state.execution.id}/{step.name}"
        try:
            arn = self.tasks.start(state.revision.new, step.command, idempotency_key)
        except PreDeployFailed as error:
            self.ownership.end_steps(state)
            raise _build_step_error(step.name, f"could not start: {error}") from error
        return CommandStep(CommandStatus.RUNNING, step.name, arn, self.clock.now(), step.seconds)

    def _poll_task(self, step: CommandStep, state: DeployState) -> CommandStep:
        """Check the step's ECS task, stop it if it has timed out, and return the step's status.

        Raises ``PreDeployFailed`` if the task has failed, has disappeared or doesn't stop.
        """
        elapsed = self.clock.now() - step.started
        timeout_text = f"timed out after {step.seconds} s"
        try:
            task = self.tasks.describe(step.task)
            # ECS may take ECS_DELAY_SECONDS to show a new task, or to stop one.
            if task is None and elapsed >= ECS_DELAY_SECONDS:
                raise _build_step_error(
                    step.name, f"has no result, because ECS can't find {step.task}"
                )
            if task and task.has_stopped:
                return self._finish_step(step, task, state)
            if task and not task.is_stopping and elapsed >= step.seconds:
                self.tasks.stop(task.arn, f"it {timeout_text}")
        except Transient as error:  # the task keeps running during an outage of the ECS API
            logger.warning("Could not poll task %s: %s", step.task, error)
        if elapsed >= step.seconds + ECS_DELAY_SECONDS:
            advice = f"To stop it, run `{format_stop_command(step.task)}`"
            raise _build_step_error(
                step.name, f"{timeout_text}, and its task may still be running. {advice}"
            )
        return step

    def _finish_step(self, step: CommandStep, task: StepTask, state: DeployState) -> CommandStep:
        """Mark the step as passed if its stopped task succeeded, or raise ``PreDeployFailed``."""
        self.ownership.end_steps(state)
        problem = describe_failure(task)
        if not problem:
            return replace(step, status=CommandStatus.PASSED)
        raise _build_step_error(step.name, problem)


def _build_step_error(step: str, problem: str) -> PreDeployFailed:
    """Build the error that reports a problem with the named pre-deploy step."""
    return PreDeployFailed(f'pre-deploy step "{step}" {problem}')
