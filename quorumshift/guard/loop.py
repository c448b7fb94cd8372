"""The one cycle of the guard: observe, decide, save, execute.

A poll, an event, the schedule, the repair loop and the watch differ only in their routine, which
is a list of pure duties (``decisions.routines``). The loop itself decides nothing.

A duty asks for what it needs, and only then is that read: reading everything first would make each
run depend on every AWS service. A poll does the steps itself, because most of its time is spent
waiting for ECS. Several reconcilers may run at once, so they only lock tasks and remove dead
voters. All other steps need an execution, whose name admits only one.
"""

from __future__ import annotations

import contextlib
from collections.abc import Sequence
from dataclasses import replace

from botocore.exceptions import ClientError

from quorumshift.domain.errors import Transient
from quorumshift.domain.handover.steps import StepKind
from quorumshift.guard.decisions import pacing, results, routines
from quorumshift.guard.decisions.routines import Routine
from quorumshift.guard.deployments import RollingDeployments
from quorumshift.guard.model.actions import Action
from quorumshift.guard.model.duty_result import Duty, DutyResult, LoopControl, Save
from quorumshift.guard.model.events import Event
from quorumshift.guard.model.loop_context import InputNotLoaded, LoopContext
from quorumshift.guard.observer import Observer


class Loop:
    """Runs the routine of one invocation."""

    def __init__(
        self, observer: Observer, deployments: RollingDeployments, known: LoopContext
    ) -> None:
        self._observer = observer
        self._deployments = deployments
        self._executor = deployments.executor
        self._clock = deployments.clock
        self._known = known

    def run(self, routine: Routine) -> LoopContext:
        """Do rounds for as long as the routine asks for them. Returns what is known in the end."""
        while True:
            poll = self._known.poll
            try:
                then = self._round(routine.duties)
            except (Transient, ClientError) as error:
                known = routine.after_error(
                    replace(self._known, poll=poll, now=self._clock.now()), error
                )
                self._known = known or self._known
                if routine.takes_steps and (known or isinstance(error, Transient)):
                    self._run_without_table(tuple(StepKind))
                if known is None:
                    raise
                then = self._cycle(routine.duties[-1])
            if then is not LoopControl.NEXT_ROUND:
                return self._known
            self._known = self._known.next_round()

    def _round(self, duties: Sequence[Duty]) -> LoopControl:
        """Do the duties in their order, until one ends the round."""
        for duty in duties:
            then = self._cycle(duty)
            while then is LoopControl.SAME_DUTY:
                then = self._cycle(duty)
            if then is LoopControl.LAST_DUTY:
                return self._cycle(duties[-1])
            if then is not LoopControl.NEXT_DUTY:
                return then
        return LoopControl.RETURN

    def _cycle(self, duty: Duty) -> LoopControl:
        """Observe what a duty needs, let it decide, save its change, and execute its actions."""
        plan = self._observe_and_decide(duty)
        if plan is None:
            return LoopControl.NEXT_DUTY
        self._known = plan.known
        if plan.change:
            self._save(plan.change)
        self._execute(plan.actions)
        if plan.steps_without_table:
            self._run_without_table(plan.steps_without_table)
        if plan.sleep:
            self._sleep(plan.sleep)
        return plan.then

    def _sleep(self, seconds: float) -> None:
        """Wait, and use a pause that is long enough to write the action log."""
        until = self._clock.now() + seconds
        if seconds >= pacing.QUIET:
            self._executor.log.flush()
        self._clock.sleep(max(0.0, until - self._clock.now()))

    def _observe_and_decide(self, duty: Duty) -> DutyResult | None:
        """Ask the duty, and read what it lacks, until it answers."""
        while True:
            if (now := self._clock.now()) != self._known.now:
                self._known = replace(self._known, now=now)
            try:
                return duty(self._known)
            except InputNotLoaded as unread:
                name = unread.name
            self._known = self._observer.read(name, self._known)

    def _save(self, change: Save | Event) -> None:
        """Store a state, or apply an event to the one that is stored."""
        if isinstance(change, Save):
            self._known = replace(self._known, applied=self._executor.save(change))
        else:
            applied = self._deployments.apply(change, self._known.poll.cache)
            self._known = results.after_event(self._known, applied)

    def _execute(self, actions: Sequence[Action]) -> None:
        """Do the actions, up to the first that fails."""
        observation = self._known.inputs.get(LoopContext.observation.name)
        for action in actions:
            result = self._executor.execute(action, observation)
            self._known = results.after_action(self._known, action, result)
            if result.error:
                return

    def _run_without_table(self, allowed: tuple[StepKind, ...]) -> None:
        """Take the shared steps of these kinds with ECS and the nodes alone, if those answer."""
        known = self._known
        self._known = routines.without_table(known, allowed)
        try:
            with contextlib.suppress(Transient):
                self._round(routines.WITHOUT_TABLE.duties)
        finally:
            self._known = known.with_notes(
                replace(known.notes, has_renewed=self._known.notes.has_renewed)
            )
