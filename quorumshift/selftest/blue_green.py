"""Runs a blue/green engine's probes as the steps of a self-test."""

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
        engine = registry.engine(self.sandbox.names.engine)
        probe_groups = engine.safety_probes
        first_probe = probe_groups[0][0]  # an engine's probes all need the same kind of service
        service = self.sandbox.build_blue_green(choose_sandbox_class(first_probe), network, image)
        probes = AccountProbes(service, self.clock, self._record_progress, timestamps=False)
        answers: dict[str, str] = {}
        for name in dict.fromkeys(chain(*probe_groups)):
            before = self.observer.observe()
            answers[name] = self._run_probe(probes, name)
            after = self.observer.observe()  # raises if the time limit has scaled the service in
            step = safeguards.grade_probe(name, answers, probe_groups)
            if step.grade is not Grade.OK:
                # The result is inconclusive if something other than a deployment stopped a task.
                step = assertions.discount_if_disturbed(step, before, after)
            yield step
        # This comes last, because it may leave the service without a task.
        answer = self._run_probe(probes, engine.outage_probe)
        self.observer.observe()  # raises if the time limit has scaled the service in
        yield safeguards.grade_outage_probe(engine.outage_probe, answer)

    def _run_probe(self, probes: AccountProbes, name: str) -> str:
        self._record_progress(f"running the {name} probe; pauses of up to ten minutes are normal")
        return probes.run_probe(name).answer

    def _record_progress(self, text: str) -> None:
        """Save a line of a probe's progress for the report, and show it to the user."""
        self.diagnostics.record("Probe timeline", text)
        self.report_progress(text)
