"""The interface for running pre-deploy commands as one-off ECS tasks."""

from collections.abc import Sequence
from typing import Protocol

from quorumshift.domain.deployment.step_task import StepTask


class StepTasks(Protocol):
    """The tasks of one service's pre-deploy steps. Any method can raise ``Transient``."""

    def start(self, revision: str, command: Sequence[str], key: str) -> str:
        """Run a command with the settings of a revision (ARN), and return the task's ARN. Calls
        with the same ``key`` start only one task. Raises ``PreDeployFailed`` with the reason."""
        ...

    def describe(self, arn: str) -> StepTask | None:
        """Return the task, unless ECS doesn't show it yet or has forgotten it."""
        ...

    def list_unfinished(self) -> list[str]:
        """Return the ARNs of the tasks that haven't stopped, whoever started them."""
        ...

    def stop(self, arn: str, reason: str) -> None:
        """Ask ECS to stop the task."""
        ...
