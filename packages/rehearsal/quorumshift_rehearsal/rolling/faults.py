"""Injects faults into a rolling deployment, at *moments* that are defined by lock changes.

The available faults depend on the cluster's *shape*: a single service, or one service per node.
"""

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
from quorumshift_rehearsal.rolling.hung_majority import freeze_majority, simulate_operator
from quorumshift_rehearsal.rolling.late_failure import CRASH, HANG, LateFailure
from quorumshift_rehearsal.rolling.shapes import get_alarm_name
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
    """Raise ``CannotStart`` if the cluster's shape doesn't support the fault or its timing."""
    name, separator, _ = fault.name.partition("@")
    single_service_faults = IN_BOTH_SHAPES if declared else IN_ONE_SERVICE
    supported = IN_SERVICE_PER_NODE if per_node else single_service_faults
    if name not in supported:
        shape = "one service per node" if per_node else "a single service"
        raise CannotStart(
            f"--fault {name} does not apply to a rolling deployment with {shape}; choose one of "
            + ", ".join(supported)
        )
    if separator and fault.moment and not _is_rolling_moment(fault.moment):
        raise CannotStart(
            f"--fault {fault.name}: in a rolling deployment, the timing must be @before, @during, "
            "or a step such as @release-1, @lock-1 or @release-2"
        )


def _is_rolling_moment(moment: Moment) -> bool:
    return moment in (_BEFORE, _DURING) or moment.kind in (StepKind.LOCK, StepKind.RELEASE)


class RollingInjector(FaultInjector):
    """Injects one fault into a rolling deployment. The guard's function waits for the injection.

    ``before`` is the first poll, ``release-N`` is when the Nth task is unlocked, and ``lock-N`` is
    when the Nth new task is locked. ``during`` means ``lock-1``.

    A restarted node is locked before it votes again. Killing another node in between would take two
    nodes down, which a three-node cluster can't survive. A kill at ``during`` therefore waits until
    the restarted node is a voter.
    """

    @contextlib.contextmanager
    def during(self, fault: Fault | None) -> Iterator[None]:
        """Inject the fault into the deployment that runs in the ``with`` block.

        Two kinds of fault have no moment: a hung majority starts immediately, and a late crash or
        hang affects every new task. The base class handles the rest.
        """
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
        """Freeze most nodes. If there's a guard, simulate an operator who follows its advice."""
        is_guarded = any(task.protected for task in self._ecs.tasks())
        self._claim_injection()
        freeze_majority(self._world, self._ecs, self._observer, self._victims)
        with contextlib.ExitStack() as stack:
            if is_guarded:
                stack.enter_context(
                    simulate_operator(self._world, self._long_faults.command, self._run_in_thread)
                )
            self._action_started.set()
            yield
        self._wait_for_action(fault)

    def _inject_at_step(self, fault: Fault, moment: Moment) -> None:
        """Arrange to inject the fault at a lock or release. If the fault's default moment is a step
        that only blue/green deployments have, use ``during`` instead."""
        moment = moment if _is_rolling_moment(moment) else _DURING
        self._world.events.listen(self._build_event_listener(replace(fault, moment=moment), moment))

    def _build_event_listener(self, fault: Fault, moment: Moment) -> Callable[[Event], None]:
        """Return an event listener that counts locks and releases, and injects the fault at
        ``moment``."""
        target = _FIRST_LOCK if moment == _DURING else moment
        # Count each (task, protected) pair once, so that renewing a lock isn't a moment.
        lock_changes = {(task.arn, True) for task in self._ecs.tasks()}
        count: Counter[StepKind] = Counter()
        per_node = bool(self._configuration.cluster.services)

        def listen(event: Event) -> None:
            data = event.data
            if (data.get("state"), data.get("verb")) == (POLL_DEPLOYMENT, "entered"):
                reached = _BEFORE
            elif "protected" in data and (data["task"], data["protected"]) not in lock_changes:
                lock_changes.add((data["task"], data["protected"]))
                kind = StepKind.LOCK if data["protected"] else StepKind.RELEASE
                count[kind] += 1
                reached = Moment(Phase.STEP, count[kind], kind)
            else:
                return
            self._reached_moments.append(str(reached))
            if reached == target and self._claim_injection():
                needs_vote = per_node and moment == _DURING and fault.action in _KILLS
                if needs_vote and not self._is_voter(data["task"]):
                    self._run_in_thread(lambda: inject_once_voter(data["task"]))
                else:
                    self._run_recording_error(lambda: self._do(fault.action, moment, None))
                self._action_started.set()

        def inject_once_voter(task: str) -> None:
            wait_for(
                self._world,
                lambda: self._is_voter(task),
                "the new node to become a voter",
                _VOTE_SECONDS,
            )
            self._do(fault.action, moment, None)

        return listen

    def _is_voter(self, task_arn: str) -> bool:
        voters = self._victims.voters()
        return any(
            record.arn == task_arn and record.address in voters for record in self._ecs.tasks()
        )

    def _do(self, action: Action, moment: Moment, step: Step | None) -> None:
        """Perform a fault's action. Alarms, preemption and stops differ from blue/green."""
        if action is Action.FIRE_ALARM:
            alarm = get_alarm_name(self._configuration)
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
