"""Runs a blue/green engine's safety probes as the steps of a self-test."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from dataclasses import dataclass
from itertools import chain

from quorumshift import registry
from quorumshift.ports.system import Clock
from quorumshift.probe.account import AccountProbes
from quorumshift.probe.sandbox.codedeploy import choose_sandbox_class
from quorumshift.selftest import assertions, safeguards
from quorumshift.selftest.diagnostics import Diagnostics
from quorumshift.selftest.network import Network
from quorumshift.selftest.observer import Observer
from quorumshift.selftest.result import Grade, StepResult
from quorumshift.selftest.sandbox import Sandbox


@dataclass(frozen=True, slots=True)
class BlueGreenSteps:
    """Runs the probes on one shared service. The caller stops after a step that fails."""

    sandbox: Sandbox
    observer: Observer
    diagnostics: Diagnostics
    clock: Clock
    report_progress: Callable[[str], None]

    def run_steps(self, network: Network, image: str) -> Iterator[StepResult]:
        """Create the service, run each probe once, and yield its result.

        The engine lists its probes in groups, and is safe if at least one in each group passes.
        """
        probe_groups = registry.engine(self.sandbox.names.engine).safety_probes
        first_probe = probe_groups[0][0]  # an engine's probes all need the same kind of service
        service = self.sandbox.build_blue_green(choose_sandbox_class(first_probe), network, image)
        probes = AccountProbes(service, self.clock, self._record_progress, timestamps=False)
        answers: dict[str, str] = {}
        for name in dict.fromkeys(chain(*probe_groups)):
            self._record_progress(
                f"running the {name} probe; pauses of up to ten minutes are normal"
            )
            before = self.observer.observe()
            answers[name] = probes.run_probe(name).answer
            after = self.observer.observe()  # raises if the time limit has scaled the service in
            step = safeguards.grade_probe(name, answers, probe_groups)
            if step.grade is not Grade.OK:
                # The result is inconclusive if something other than a deployment stopped a task.
                step = assertions.discount_if_disturbed(step, before, after)
            yield step

    def _record_progress(self, text: str) -> None:
        """Save a line of a probe's progress for the report, and show it to the user."""
        self.diagnostics.record("Probe timeline", text)
        self.report_progress(text)
