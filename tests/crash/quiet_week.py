"""Counts the Lambda invocations and state transitions in an idle week after a deployment."""

from dataclasses import dataclass

from quorumshift.domain.reconciler.periodic import RECONCILER_INTERVAL_SECONDS
from tests.crash.world import FIRST, LONGEST_SECONDS, World

WEEK_SECONDS = 7 * 86_400.0
MOST = 2000
"""The budget for an idle week's Lambda invocations, and for its state transitions."""
STEADY_SECONDS = 3600.0
"""The interval between ECS's steady-state events, which invoke ``Reconcile``. AWS only says that
they are sent "periodically" (Amazon ECS service action events), so we assume once an hour."""


@dataclass(frozen=True, slots=True)
class Week:
    """A week's invocations by function (``calls``), state ``transitions``, and invariant violations
    (``wrong``)."""

    calls: dict[str, int]
    transitions: int
    wrong: tuple[str, ...]


class _QuietWorld(World):
    def week(self) -> Week:
        with self._wired():
            self.begin(FIRST, {})
            self.hub.after(RECONCILER_INTERVAL_SECONDS, self._keep)
            self.hub.run(self.watcher.at_rest, LONGEST_SECONDS)
            invocations_before, transitions_before = (
                len(self.functions.invocations),
                self._entered(),
            )
            self.hub.after(STEADY_SECONDS, self._is_steady)
            self.hub.run(lambda: False, WEEK_SECONDS)
            if leftover := self.watcher.astray():
                self.watcher.say("astray", leftover)
            self.hub.close()
        invoked = [
            invocation.state for invocation in self.functions.invocations[invocations_before:]
        ]
        calls = {state: invoked.count(state) for state in sorted(set(invoked))}
        return Week(calls, self._entered() - transitions_before, tuple(self.watcher.wrong.values()))

    def _entered(self) -> int:
        return sum(len(execution.states) for execution in self.machines.all.values())

    def _is_steady(self) -> None:
        self.functions.send("Reconcile", {"source": "aws.ecs"})
        self.hub.after(STEADY_SECONDS, self._is_steady)


def quiet_week(voters: int = 3) -> Week:
    """Deploy once, and count what a week costs after that."""
    return _QuietWorld(size=voters).week()
