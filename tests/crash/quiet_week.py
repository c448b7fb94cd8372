"""What quorumshift costs when nothing happens: a deployment, and then a week in virtual time."""

from __future__ import annotations

from dataclasses import dataclass

from quorumshift.domain.recovery.periodic import RECONCILER_INTERVAL_SECONDS
from tests.crash.world import FIRST, LONGEST_SECONDS, World

WEEK_SECONDS = 7 * 86_400.0
MOST = 2000
"""The goal, for the function calls and for the state transitions of a quiet week."""
STEADY_SECONDS = 3600.0
"""How often ECS tells that a service is steady, which calls ``Reconcile``. ECS only says that it
does so "periodically" (Amazon ECS service action events); we assume once an hour."""


@dataclass(frozen=True, slots=True)
class Week:
    """``calls``: of each function. ``transitions``: of the state machines. ``wrong``: what must
    never be, a sentence each."""

    calls: dict[str, int]
    transitions: int
    wrong: tuple[str, ...]


class _QuietWorld(World):
    def week(self) -> Week:
        with self._wired():
            self.begin(FIRST, {})
            self.hub.after(RECONCILER_INTERVAL_SECONDS, self._keep)
            self.hub.run(self.watcher.at_rest, LONGEST_SECONDS)
            known, entered = len(self.functions.invocations), self._entered()
            self.hub.after(STEADY_SECONDS, self._is_steady)
            self.hub.run(lambda: False, WEEK_SECONDS)
            if left := self.watcher.astray():
                self.watcher.say("astray", left)
            self.hub.close()
        made = [one.state for one in self.functions.invocations[known:]]
        calls = {state: made.count(state) for state in sorted(set(made))}
        return Week(calls, self._entered() - entered, tuple(self.watcher.wrong.values()))

    def _entered(self) -> int:
        return sum(len(one.states) for one in self.machines.all.values())

    def _is_steady(self) -> None:
        self.functions.send("Reconcile", {"source": "aws.ecs"})
        self.hub.after(STEADY_SECONDS, self._is_steady)


def quiet_week(voters: int = 3) -> Week:
    """Deploy once, and count what a week costs after that."""
    return _QuietWorld(size=voters).week()
