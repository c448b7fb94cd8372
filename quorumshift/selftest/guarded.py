"""The self-test steps that install a real guard on three services, and deploy with and without
it.

A ``Version`` is a version of the test program. ``BAD`` exits on startup, and the others all work.
"""

import re
import tempfile
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from pathlib import Path

from quorumshift.config import load
from quorumshift.domain.errors import ObservationFailed
from quorumshift.selftest import assertions
from quorumshift.selftest.diagnostics import Diagnostics
from quorumshift.selftest.nodes import Nodes
from quorumshift.selftest.observation import Observation, Version
from quorumshift.selftest.observer import REST_SECONDS, Observer
from quorumshift.selftest.result import StepResult
from quorumshift.selftest.sandbox import Sandbox

BAKE_SECONDS = 30
DEPLOYMENT_SECONDS = 1800.0
"""Enough for three nodes, even if only the periodic reconciler notices the deployment."""
NOTIFICATION_SECONDS = 300.0
LOCKS_SECONDS = 60.0
"""How long ECS may take to report that locks were added or removed."""
_EXTRA_SETTINGS = {
    "[raft.declared]": "empty_disk = true",
    # Nothing but our deployments may restart a node, wherever ECS has placed it.
    "[deployment]": f"node_bake_seconds = {BAKE_SECONDS}\nreplace_due_nodes = false",
}

RunCommand = Callable[[list[str], Callable[[str], None]], None]
"""Runs a quorumshift command in the same account. If the command fails, this passes its output to
the callback and raises ``ObservationFailed``."""


def complete_draft_config(draft: str, ready_container: str) -> str:
    """Complete the ``quorumshift.toml`` that ``init`` drafted, as a user would.

    This accepts ``init``'s guesses, names the container whose health check shows that a node is
    ready, and adds the test's own settings.
    """
    text = re.sub(r"(?m)^(# TO DO|guessed = true).*\n", "", draft)
    text = re.sub(r" # TO DO.*", "", text)
    text = re.sub(r"(?m)^ready_container = .*", f'ready_container = "{ready_container}"', text)
    for table, keys in _EXTRA_SETTINGS.items():
        text = text.replace(f"\n{table}\n", f"\n{table}\n{keys}\n", 1)
    return text


@dataclass(frozen=True, slots=True)
class GuardSteps:
    """Tests the guard, starting from steady services. The caller stops after a step that fails."""

    sandbox: Sandbox
    nodes: Nodes
    observer: Observer
    diagnostics: Diagnostics
    run_command: RunCommand
    report_progress: Callable[[str], None]

    def run_steps(self, ready_container: str) -> Iterator[StepResult]:
        """Install the guard, deploy a good and a bad version, uninstall the guard, and deploy once
        more as a control. Yield each step's result."""
        names = self.sandbox.names
        before_install = self.observer.wait_until_steady()
        self._install_guard(ready_container)
        inbox = self.diagnostics.inbox = self.sandbox.subscribe()
        after_install = self._wait_for_lock_count(len(names.services))
        yield assertions.grade_install(
            before_install, after_install, self._count_locks(after_install)
        )

        after_deploy = self._deploy_and_wait(Version.GOOD, after_install, DEPLOYMENT_SECONDS)
        yield assertions.grade_good_version(after_install, after_deploy)
        self.observer.poll_until(
            lambda _: inbox.has_received(assertions.DEPLOYED), NOTIFICATION_SECONDS
        )

        after_rollback = self._deploy_and_wait(Version.BAD, after_deploy, DEPLOYMENT_SECONDS)
        yield assertions.grade_bad_version(after_deploy, after_rollback)
        self.observer.poll_until(
            lambda _: inbox.has_received(assertions.ROLLED_BACK), NOTIFICATION_SECONDS
        )
        yield assertions.grade_notifications(inbox.titles)

        self.diagnostics.collect()  # uninstalling deletes the guard's logs
        self.report_progress("uninstalling the guard")
        self._run_cli(["uninstall", "--yes", "--guard", names.root])
        after_uninstall = self._wait_for_lock_count(0)
        yield assertions.grade_uninstall(
            after_rollback, after_uninstall, self._count_locks(after_uninstall)
        )

        after_unguarded = self._deploy_and_wait(Version.UNGUARDED, after_uninstall, REST_SECONDS)
        yield assertions.grade_unguarded(after_uninstall, after_unguarded)

    def _install_guard(self, ready_container: str) -> None:
        """Generate a configuration with ``init``, and run ``install``.

        Raises ``ObservationFailed`` if cleanup couldn't delete the configured guard, because it has
        an unexpected name or its environment protects resources from deletion.
        """
        names = self.sandbox.names
        with tempfile.TemporaryDirectory(prefix="quorumshift-selftest-") as folder:
            file = Path(folder, "quorumshift.toml")
            services = f"{names.root}/{','.join(names.services)}"
            self.report_progress("generating the guard's configuration")
            self._run_cli(["init", "--from-service", services, "--config", str(file)])
            draft = file.read_text(encoding="utf-8")
            file.write_text(complete_draft_config(draft, ready_container), encoding="utf-8")
            configuration = load(file)
            if configuration.names.stack != names.guard.stack or configuration.environment.is_kept:
                raise ObservationFailed(
                    f"`init` configured the guard {configuration.names.root} for the environment "
                    f"{configuration.environment.name}, which the test would be unable to clean up"
                )
            self.report_progress(
                "installing the guard with CloudFormation, which takes several minutes"
            )
            self.sandbox.track_guard()
            self.diagnostics.has_guard = True
            self._run_cli(["install", "--yes", "--config", str(file)])

    def _run_cli(self, command: list[str]) -> None:
        """Run a quorumshift command, and save its output for the report if it fails."""

        def save(output: str) -> None:
            for line in filter(str.strip, output.splitlines()):
                self.diagnostics.record(f"Output of {command[0]}", line)

        self.run_command(command, save)

    def _deploy_and_wait(
        self, version: Version, before: Observation, timeout_seconds: float
    ) -> Observation:
        """Deploy ``version`` to all services at once, and return the last observation.

        Waits until the deployment has completed or been rolled back, two nodes have been down at
        once since ``before``, or the timeout expires.
        """
        self.report_progress(f"deploying the {version} version to all services at once")
        self.nodes.deploy(self.sandbox.names.services, version)

        def is_over(observation: Observation) -> bool:
            is_steady = any(
                observation.is_steady_on(working_version)
                for working_version in {*Version} - {Version.BAD}
            )
            # The services are also steady before the deployment begins, so require that a task has
            # run the new version.
            has_ended = is_steady and bool(observation.find_services_that_ran(version))
            return has_ended or assertions.count_max_nodes_down(before, observation) > 1

        return self.observer.poll_until(is_over, timeout_seconds)

    def _wait_for_lock_count(self, expected_count: int) -> Observation:
        """Poll until that many tasks are locked or time runs out, and return the last
        observation."""
        return self.observer.poll_until(
            lambda observation: self._count_locks(observation) == expected_count, LOCKS_SECONDS
        )

    def _count_locks(self, observation: Observation) -> int:
        return self.nodes.count_locks([task.arn for task in observation.tasks if task.is_running])
