"""Acts faults out in a rolling deployment. Its moments are the changes of the vote locks."""

from __future__ import annotations

import contextlib
from collections import Counter
from collections.abc import Callable, Iterator
from dataclasses import replace

from awsstage.core.preflight import CannotStart
from awsstage.core.world import Event
from quorumshift.domain.handover.steps import Step, StepKind
from quorumshift.states import POLL_DEPLOYMENT
from quorumshift_rehearsal.faults.injector import FaultInjector, NeverCame
from quorumshift_rehearsal.faults.moments import Moment, Phase
from quorumshift_rehearsal.faults.table import Action, Fault
from quorumshift_rehearsal.rolling.hung_majority import freeze_majority, operator
from quorumshift_rehearsal.rolling.late_failure import CRASH, HANG, LateFailure
from quorumshift_rehearsal.rolling.shapes import alarm_of
from quorumshift_rehearsal.waiting import wait_for

IN_BOTH_SHAPES = (
    *("bad-image", "alarm", "stop", "second", "preempt", "no-events", "lost-task", "api-outage"),
    *("move-leader", "kill-blue-leader", "kill-blue-follower", "kill-green", "late-crash", "hang"),
    "moved-tag",
)
IN_ONE_SERVICE = (*IN_BOTH_SHAPES, "scale-in", "scale-out", "damaged-copy")
IN_SERVICE_PER_NODE = (*IN_BOTH_SHAPES, "twins", "hung-majority")
_SIGNALS = {Action.CRASH_LATE: CRASH, Action.MOVE_TAG: CRASH, Action.HANG: HANG}
_KILLS = (Action.KILL_BLUE_LEADER, Action.KILL_BLUE_FOLLOWER)
_VOTE_SECONDS = 180.0
_BEFORE, _DURING = Moment(Phase.BEFORE), Moment(Phase.DURING)
_FIRST_LOCK = Moment(Phase.STEP, 1, StepKind.LOCK)


def check_fault(fault: Fault, *, per_node: bool, declared: bool = False) -> None:
    """Raise ``CannotStart`` for a fault or a moment that this shape does not have."""
    name, at, _ = fault.name.partition("@")
    known = IN_SERVICE_PER_NODE if per_node else IN_BOTH_SHAPES if declared else IN_ONE_SERVICE
    if name not in known:
        shape = "one service per node" if per_node else "a single service"
        raise CannotStart(
            f"--fault {name} does not apply to a rolling deployment with {shape}; choose one of "
            + ", ".join(known)
        )
    if at and fault.moment and not _can_come(fault.moment):
        raise CannotStart(
            f"--fault {fault.name}: in a rolling deployment, the timing must be @before, @during, "
            "or a step such as @release-1, @lock-1 or @release-2"
        )


def _can_come(moment: Moment) -> bool:
    return moment in (_BEFORE, _DURING) or moment.kind in (StepKind.LOCK, StepKind.RELEASE)


class RollingInjector(FaultInjector):
    """``before``: the first poll. ``release-N``: the Nth task has lost its lock. ``lock-N``: the
    Nth new task has got one. ``during`` is ``lock-1``. The function waits until the fault has
    struck.

    A restarted node is locked before its vote counts again. To kill another in between takes two
    nodes down, which three cannot survive. So a kill ``during`` comes with that vote."""

    @contextlib.contextmanager
    def during(self, fault: Fault | None) -> Iterator[None]:
        """See ``FaultInjector``. A late failure has no moment: it strikes each new task."""
        if fault and fault.action is Action.HANG_MAJORITY:
            with self._hung_majority(fault):
                yield
            return
        if fault is None or fault.action not in _SIGNALS:
            with super().during(fault):
                yield
            return
        failure = LateFailure(self._world, self._ecs, self._observer, _SIGNALS[fault.action])
        with failure.in_effect():
            yield
        if not failure.count:
            raise NeverCame(
                f"the {fault.name} fault was not injected, because no new task was a voter for a "
                "full minute"
            )

    @contextlib.contextmanager
    def _hung_majority(self, fault: Fault) -> Iterator[None]:
        is_guarded = any(task.protected for task in self._ecs.tasks())
        self._claim()
        freeze_majority(self._world, self._ecs, self._observer, self._victims)
        with contextlib.ExitStack() as stack:
            if is_guarded:
                stack.enter_context(operator(self._world, self._long_faults.command, self._start))
            self._done.set()
            yield
        self._finish(fault)

    def _strike_at_step(self, fault: Fault, moment: Moment) -> None:
        moment = moment if _can_come(moment) else _DURING  # the default of blue/green
        self._world.events.listen(self._strike_at_event(replace(fault, moment=moment), moment))

    def _strike_at_event(self, fault: Fault, moment: Moment) -> Callable[[Event], None]:
        wanted = _FIRST_LOCK if moment == _DURING else moment
        seen = {(task.arn, True) for task in self._ecs.tasks()}
        count: Counter[StepKind] = Counter()
        restarts = bool(self._configuration.cluster.services)

        def listen(event: Event) -> None:
            said = event.data
            if (said.get("state"), said.get("verb")) == (POLL_DEPLOYMENT, "entered"):
                now = _BEFORE
            elif "protected" in said and (said["task"], said["protected"]) not in seen:
                seen.add((said["task"], said["protected"]))
                kind = StepKind.LOCK if said["protected"] else StepKind.RELEASE
                count[kind] += 1
                now = Moment(Phase.STEP, count[kind], kind)
            else:
                return
            self._came.append(str(now))
            if now == wanted and self._claim():
                needs_vote = restarts and moment == _DURING and fault.action in _KILLS
                if needs_vote and not self._votes(said["task"]):
                    self._start(lambda: strike_at_vote(said["task"]))
                else:
                    self._try(lambda: self._do(fault.action, moment, None))
                self._done.set()

        def strike_at_vote(task: str) -> None:
            wait_for(
                self._world,
                lambda: self._votes(task),
                "the new node to become a voter",
                _VOTE_SECONDS,
            )
            self._do(fault.action, moment, None)

        return listen

    def _votes(self, task: str) -> bool:
        voters = self._victims.voters()
        return any(one.arn == task and one.address in voters for one in self._ecs.tasks())

    def _do(self, action: Action, moment: Moment, step: Step | None) -> None:
        if action is Action.FIRE_ALARM:
            alarm = alarm_of(self._configuration)
            self._world.events.say("fault", f"the alarm {alarm} fires", alarm=alarm)
            self._world.client("cloudwatch").set_alarm_state(
                AlarmName=alarm, StateValue="ALARM", StateReason="Fault injected by the rehearsal."
            )
        elif action is Action.PREEMPT:
            self._world.events.say("fault", "another tool deploys every service")
            for service in self._configuration.ecs_services:
                self._world.client("ecs").update_service(
                    cluster=self._names.cluster, service=service, forceNewDeployment=True
                )
        elif action is Action.STOP:
            self._long_faults.stop()
        else:
            super()._do(action, moment, step)
