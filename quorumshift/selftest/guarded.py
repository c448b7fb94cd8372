"""Installs a real guard on three services, deploys under it, and then deploys without it."""

from __future__ import annotations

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
MESSAGE_SECONDS = 300.0
LOCKS_SECONDS = 60.0
"""How long ECS may take to show a change of the locks."""
_ADDED = {
    "[raft.declared]": "empty_disk = true",
    # Nothing but our deployments may restart a node, wherever ECS has placed it.
    "[deployment]": f"node_bake_seconds = {BAKE_SECONDS}\nreplace_due_nodes = false",
}

RunCommand = Callable[[list[str], Callable[[str], None]], None]
"""Runs a command of quorumshift in the same account. If it fails, passes its output to the callback
and raises ``ObservationFailed``."""


def settled(draft: str, ready_container: str) -> str:
    """Edit the file that ``init`` has drafted, as its user would."""
    text = re.sub(r"(?m)^(# TO DO|guessed = true).*\n", "", draft)
    text = re.sub(r" # TO DO.*", "", text)
    text = re.sub(r"(?m)^ready_container = .*", f'ready_container = "{ready_container}"', text)
    for table, keys in _ADDED.items():
        text = text.replace(f"\n{table}\n", f"\n{table}\n{keys}\n", 1)
    return text


@dataclass(frozen=True, slots=True)
class GuardSteps:
    """It begins with all services at rest. The caller ends after a step that fails."""

    sandbox: Sandbox
    nodes: Nodes
    observer: Observer
    diagnostics: Diagnostics
    run_command: RunCommand
    tell: Callable[[str], None]

    def play(self, ready_container: str) -> Iterator[StepResult]:
        """Run all steps, and yield the result of each."""
        names = self.sandbox.names
        first = self.observer.until_rest()
        self._install(ready_container)
        inbox = self.diagnostics.inbox = self.sandbox.subscribe()
        installed = self._until_locks(len(names.services))
        yield assertions.installation(first, installed, self._locks(installed))

        deployed = self._deploy(Version.GOOD, installed, DEPLOYMENT_SECONDS)
        yield assertions.good_version(installed, deployed)
        self.observer.until(lambda _: inbox.has(assertions.DEPLOYED), MESSAGE_SECONDS)

        rolled_back = self._deploy(Version.BAD, deployed, DEPLOYMENT_SECONDS)
        yield assertions.bad_version(deployed, rolled_back)
        self.observer.until(lambda _: inbox.has(assertions.ROLLED_BACK), MESSAGE_SECONDS)
        yield assertions.messages(inbox.titles)

        self.diagnostics.collect()  # uninstalling deletes the guard's logs
        self.tell("uninstalling the guard")
        self._run(["uninstall", "--yes", "--guard", names.root])
        uninstalled = self._until_locks(0)
        yield assertions.uninstallation(rolled_back, uninstalled, self._locks(uninstalled))

        last = self._deploy(Version.UNGUARDED, uninstalled, REST_SECONDS)
        yield assertions.unguarded(uninstalled, last)

    def _install(self, ready_container: str) -> None:
        names = self.sandbox.names
        with tempfile.TemporaryDirectory(prefix="quorumshift-selftest-") as folder:
            file = Path(folder, "quorumshift.toml")
            services = f"{names.root}/{','.join(names.services)}"
            self.tell("generating the guard's configuration")
            self._run(["init", "--from-service", services, "--config", str(file)])
            draft = file.read_text(encoding="utf-8")
            file.write_text(settled(draft, ready_container), encoding="utf-8")
            drafted = load(file)
            if drafted.names.stack != names.guard.stack or drafted.environment.is_kept:
                raise ObservationFailed(
                    f"`init` configured the guard {drafted.names.root} for the environment "
                    f"{drafted.environment.name}, which the test would be unable to clean up"
                )
            self.tell("installing the guard with CloudFormation, which takes several minutes")
            self.sandbox.expect_guard()
            self.diagnostics.has_guard = True
            self._run(["install", "--yes", "--config", str(file)])

    def _run(self, command: list[str]) -> None:
        def save(output: str) -> None:
            for line in filter(str.strip, output.splitlines()):
                self.diagnostics.note(f"Output of {command[0]}", line)

        self.run_command(command, save)

    def _deploy(self, version: Version, before: Observation, seconds: float) -> Observation:
        """Update all services at once. Wait until they rest again, or two nodes were down."""
        self.tell(f"deploying the {version} version to all services at once")
        self.nodes.deploy(self.sandbox.names.services, version)

        def is_over(observation: Observation) -> bool:
            rests = any(observation.rests_on(sound) for sound in {*Version} - {Version.BAD})
            has_ended = rests and bool(observation.reached_by(version))
            return has_ended or assertions.most_down(before, observation) > 1

        return self.observer.until(is_over, seconds)

    def _until_locks(self, wanted: int) -> Observation:
        return self.observer.until(lambda now: self._locks(now) == wanted, LOCKS_SECONDS)

    def _locks(self, observation: Observation) -> int:
        return self.nodes.count_locks([task.arn for task in observation.tasks if task.runs])
