"""Watches a new service's first tasks while CloudFormation waits for them, and prints why they
fail."""

import shlex

from quorumshift.adapters.aws.account import cli_options
from quorumshift.adapters.aws.formation import read_task_log
from quorumshift.adapters.terminal import is_operators_terminal
from quorumshift.cli.options import command_line
from quorumshift.cli.output import tell
from quorumshift.cli.service import Service
from quorumshift.domain.arns import arn_suffix
from quorumshift.domain.errors import ObservationFailed, Transient
from quorumshift.domain.text import escape_control_characters
from quorumshift.install.first_tasks import FailedTask, FirstTasks, read_first_tasks
from quorumshift.install.stacks import Existing, StackFailed, Stacks
from quorumshift.names import Names

_HINTS = {
    "Essential container": "Correct your files, or set service.image_tag to a corrected image.",
    "container health checks": "Check service.health_command. Without it, the image needs curl.",
    "ELB health checks": "Check service.health_path, and the port on which the image listens.",
    "CannotPull": "Check service.image_tag, service.architecture and the subnets' route to ECR.",
}
"""Advice for a task whose stop reason contains these words."""
_LOG_LINES = 15
_MAX_REPORTED_PROBLEMS = 5
"""Some reasons contain an address or a request ID, so they never repeat exactly."""


class TaskWatcher:
    """Polls the tasks of the ECS service that ``stack`` creates, and prints each problem once.

    ``latest`` is the result of the last poll, or ``None`` if the tasks couldn't be read.
    """

    def __init__(self, service: Service, names: Names, stack: Existing) -> None:
        self._service = service
        self._names = names
        self._stack = stack
        self._reported: set[str] = set()
        self.latest: FirstTasks | None = None

    def poll(self) -> FirstTasks | None:
        """Read the tasks and print any new problem. Return ``None`` if they can't be read."""
        try:
            tasks = read_first_tasks(self._service.client, self._names, self._stack.created)
        except (ObservationFailed, Transient) as error:
            if self._is_new("unreadable"):
                tell(f"  Cannot check the service's tasks: {error}")
            self.latest = None
            return None
        for message in tasks.scheduler_problems:
            if self._is_new(message):
                tell(f"  ECS cannot start a task: {escape_control_characters(message)}")
        for task in tasks.failed:
            if self._is_new(task.reason):
                tell(self._describe_failure(task))
        for reason in tasks.deployment_failures:
            if reason not in self._reported:  # even after many other problems
                self._reported.add(reason)
                tell(f"  The first deployment failed: {escape_control_characters(reason)}")
        self.latest = tasks
        return tasks

    def keep_failing(self) -> bool:
        """Poll, and return whether there's no point in waiting for the tasks any longer."""
        tasks = self.poll()
        return tasks is not None and tasks.keep_failing

    def give_up_if_failing(self, stacks: Stacks) -> None:
        """Poll, and raise ``StackFailed`` if CloudFormation is waiting for tasks that keep failing.

        The stack is left as it is, so the operator can inspect it, and it can still complete if the
        cause lies elsewhere, such as in a database.
        """
        if not self.keep_failing():
            return
        stack = stacks.describe(self._stack.name)
        if stack and stack.is_being_created:
            raise StackFailed(
                f"the tasks of service {self._names.service} keep stopping, for the reasons above. "
                f"CloudFormation is still waiting for them, and rolls back stack {stack.name} when "
                f"it times out. {self._explain_retry()}"
            )

    def explain_failure(self) -> str:
        """Return what to do about a stack that is complete, although its tasks keep failing. Return
        an empty string if they don't."""
        if not (self.latest and self.latest.keep_failing):
            return ""
        start_over = explain_how_to_start_over(self._service)
        return f"The first tasks keep stopping, for the reasons above. {start_over}"

    def _explain_retry(self) -> str:
        install = command_line("install", self._service.options, with_file=True)
        uninstall = _build_uninstall_command(self._service)
        return (
            f"Correct the image or the setting, and then run `{install}` again, which replaces "
            f"that stack. To remove everything instead, run `{uninstall}`"
        )

    def _is_new(self, problem: str) -> bool:
        if problem in self._reported or len(self._reported) >= _MAX_REPORTED_PROBLEMS:
            return False
        self._reported.add(problem)
        return True

    def _describe_failure(self, task: FailedTask) -> str:
        lines = [f"  Task {arn_suffix(task.arn)} stopped: {task.reason}."]
        if task.has_started and not is_operators_terminal():
            # `logs` needs the deployment stack, which doesn't exist yet.
            command = ["aws", "logs", "filter-log-events", "--log-group-name"]
            command += [f"/ecs/{self._names.root}", "--query", "events[].[message]"]
            command += ["--output", "text"]
            command += cli_options(self._service.account.region, self._service.options.profile)
            lines.append(f"  To read its output, run `{shlex.join(command)}`.")
        elif task.has_started:
            lines.append(f"  Its output, in the log group /ecs/{self._names.root}, ends with:")
            log = read_task_log(self._service.client, self._names.cluster, task.arn)
            lines += [f"    {line}" for line in log.splitlines()[-_LOG_LINES:]]
        lines += [f"  {hint}" for words, hint in _HINTS.items() if words in task.reason]
        return "\n".join(map(escape_control_characters, lines))


def explain_how_to_start_over(service: Service) -> str:
    """Return the advice for a service whose stacks are complete, but which has never worked."""
    return (
        "To start over with a corrected image or setting, run "
        f"`{_build_uninstall_command(service)} --no-snapshot`, and then install again."
    )


def _build_uninstall_command(service: Service) -> str:
    uninstall = command_line("uninstall", service.options, with_file=True)
    return f"{uninstall} --delete-service {service.names.root}"
