"""The guard's control loop: observe, decide, save, execute.

Polls, events, the schedule, repairs and watches differ only in their *routine*
(``decisions.routines``). A routine is a list of *duties*: pure functions that return a state change
and actions. A *round* is one pass over the duties. The loop itself decides nothing.

An input is read only when a duty needs it, or every run would depend on every AWS service. A poll
takes steps itself, because it spends most of its time waiting for ECS. Several reconcilers may run
at once, so they only lock tasks and remove dead voters. All other steps need an execution, whose
unique name excludes concurrent ones.
"""

import contextlib
from collections.abc import Sequence
from dataclasses import replace

from botocore.exceptions import ClientError

from quorumshift.domain.errors import Transient
from quorumshift.domain.handover.steps import StepKind
from quorumshift_guard.decisions import pacing, results, routines
from quorumshift_guard.decisions.routines import Routine
from quorumshift_guard.deployments import RollingDeployments
from quorumshift_guard.model.actions import Action
from quorumshift_guard.model.duty_result import Duty, DutyResult, LoopControl, Save
from quorumshift_guard.model.events import Event
from quorumshift_guard.model.loop_context import InputNotLoaded, LoopContext
from quorumshift_guard.observer import Observer


class Loop:
    """Runs the routine of one invocation."""

    def __init__(
        self, observer: Observer, deployments: RollingDeployments, context: LoopContext
    ) -> None:
        self._observer = observer
        self._deployments = deployments
        self._executor = deployments.executor
        self._clock = deployments.clock
        self._context = context

    def run(self, routine: Routine) -> LoopContext:
        """Run rounds until the routine ends, and return the final context.

        After an AWS error, a routine that takes steps may first try them without DynamoDB. If
        ``after_error`` recovers, the round ends with its last duty. Otherwise, the error is raised.
        """
        while True:
            poll = self._context.poll
            try:
                control = self._run_round(routine.duties)
            except (Transient, ClientError) as error:
                recovered = routine.after_error(
                    replace(self._context, poll=poll, now=self._clock.now()), error
                )
                self._context = recovered or self._context
                if routine.takes_steps and (recovered or isinstance(error, Transient)):
                    self._run_without_table(allowed=tuple(StepKind))
                if recovered is None:
                    raise
                control = self._run_duty(routine.duties[-1])
            if control is not LoopControl.NEXT_ROUND:
                return self._context
            self._context = self._context.next_round()

    def _run_round(self, duties: Sequence[Duty]) -> LoopControl:
        """Do the duties in their order, until one ends the round."""
        for duty in duties:
            control = self._run_duty(duty)
            while control is LoopControl.SAME_DUTY:
                control = self._run_duty(duty)
            if control is LoopControl.LAST_DUTY:
                return self._run_duty(duties[-1])
            if control is not LoopControl.NEXT_DUTY:
                return control
        return LoopControl.RETURN

    def _run_duty(self, duty: Duty) -> LoopControl:
        """Observe what a duty needs, let it decide, save its change, and execute its actions."""
        result = self._observe_and_decide(duty)
        if result is None:
            return LoopControl.NEXT_DUTY
        self._context = result.context
        if result.change:
            self._save(result.change)
        self._execute(result.actions)
        if result.steps_without_table:
            self._run_without_table(result.steps_without_table)
        if result.sleep:
            self._sleep(result.sleep)
        return result.then

    def _sleep(self, seconds: float) -> None:
        """Sleep for ``seconds``, flushing the action log in that time if the pause is long
        enough."""
        until = self._clock.now() + seconds
        if seconds >= pacing.QUIET:
            self._executor.log.flush()
        self._clock.sleep(max(0.0, until - self._clock.now()))

    def _observe_and_decide(self, duty: Duty) -> DutyResult | None:
        """Call the duty with the current time. Whenever it needs an input, load that and call it
        again."""
        while True:
            if (now := self._clock.now()) != self._context.now:
                self._context = replace(self._context, now=now)
            try:
                return duty(self._context)
            except InputNotLoaded as missing_input:
                name = missing_input.name
            self._context = self._observer.load_input(name, self._context)

    def _save(self, change: Save | Event) -> None:
        """Store a state, or apply an event to the one that is stored."""
        if isinstance(change, Save):
            self._context = replace(self._context, applied=self._executor.save(change))
        else:
            applied = self._deployments.apply(change, self._context.poll.cache)
            self._context = results.record_event_result(self._context, applied)

    def _execute(self, actions: Sequence[Action]) -> None:
        """Execute the actions and add their results to the context, stopping at the first
        failure."""
        # Notifications use the observation if it's already loaded. Don't trigger a read for them.
        observation = self._context.inputs.get(LoopContext.observation.name)
        for action in actions:
            result = self._executor.execute(action, observation)
            self._context = results.record_action_result(self._context, action, result)
            if result.error:
                return

    def _run_without_table(self, allowed: tuple[StepKind, ...]) -> None:
        """Take the ``allowed`` steps using only ECS and the nodes, ignoring transient errors.

        Afterwards, put back the original context, keeping only whether the locks were renewed.
        """
        original = self._context
        self._context = routines.build_context_without_table(original, allowed)
        try:
            with contextlib.suppress(Transient):
                self._run_round(routines.WITHOUT_TABLE.duties)
        finally:
            self._context = original.with_notes(
                replace(original.notes, has_renewed=self._context.notes.has_renewed)
            )
