"""What people and the weather do: every fault that is neither of one call nor an outage."""

from __future__ import annotations

import types
from contextlib import suppress
from typing import TYPE_CHECKING

from quorumshift import registry
from quorumshift.adapters.aws.stepfunctions.handovers import StepFunctionsHandovers
from quorumshift.domain.errors import InvalidRequest
from quorumshift.engines.base import Context
from quorumshift.usecases.approvals import Approver
from tests.crash.aws import ALARM
from tests.crash.faults import APPROVE, EVENTS, Fault
from tests.crash.functions import Clock
from tests.crash.service import HEALTHY_SECONDS, LOST, STARTS_SECONDS, Task
from tests.sample import SETTINGS

if TYPE_CHECKING:
    from tests.crash.world import World

APPROVES_SECONDS = 5.0
"""Between two tries of the person who approves."""
RESTARTS_SECONDS = STARTS_SECONDS + HEALTHY_SECONDS


class Deeds:
    """``frozen``: the tasks of the voters that are, by Raft ID. ``full_since``: when a voter last
    ran out of space, in epoch seconds. ``events_arrive``: whether they wake the execution."""

    def __init__(self, world: World) -> None:
        self.frozen: dict[str, Task] = {}
        self.full_since = 0.0
        self.events_arrive = False
        self._misled: list[tuple[float, float]] = []
        self._world = world
        self._hub, self._aws, self._watcher = world.hub, world.aws, world.watcher
        self._service, self._cluster = world.service, world.cluster

    def is_misled(self, at: float) -> bool:
        """Whether a person leads users to nobody at this time, or wants one task at most."""
        return any(begin <= at <= end for begin, end in self._misled)

    def do(self, fault: Fault) -> None:
        """Now."""
        match fault.kind:
            case "stop:deploy" | "stop:handover" | "stop:deployment":
                self._stop(fault.kind.removeprefix("stop:"))
            case "second":
                self._world.begin(fault.kind, {})
            case "skip" | "replace":
                self._world.begin(fault.kind, {"whenBusy": fault.kind})
            case "scaleIn" if "DynamicScalingInSuspended" not in self._aws.suspended:
                self._service.scale(max(min(3, self._world.size), self._service.desired - 1))
            case "scaleOut" if "DynamicScalingOutSuspended" not in self._aws.suspended:
                self._service.scale(self._service.desired + 1)
            case "task" | "reused":
                self._lose(fault)
            case "few":
                self._want_too_few(fault)
            case "nospace":
                self._fill(fault)
            case "protect":
                self._protect(fault)
            case "misled":
                self._mislead(fault)
            case "freeze":
                self._freeze(fault)
            case "alarm" | "silenced":
                self._ring(fault)
            case kind if kind == APPROVE:
                self._approve()
            case kind if kind == EVENTS:
                self.events_arrive = True

    def _protect(self, fault: Fault) -> None:
        task = self._service.tasks[fault.which % len(self._service.tasks)]
        if not task.locked(self._hub.now):
            task.protected_until, task.saw = self._hub.now + fault.seconds, False
            self._service.lock(task, task.protected_until)
            if task.tags:  # of a lock that failed: it looks like our own
                task.protected_until = None

    def _ring(self, fault: Fault) -> None:
        self._aws.listens = fault.kind == "alarm"
        self._aws.alarms.add(ALARM)
        self._service.touch()
        self._hub.after(fault.seconds, self._aws.alarms.clear)

    def _stop(self, what: str) -> None:
        if what == "deployment":
            one = self._world.engine.running()
            if one is not None:
                self._world.engine.stop(one)
            return
        for execution in list(self._world.machines.all.values()):
            if execution.machine == what:
                self._world.machines.stop(execution)

    def _deployment(self) -> str:
        """The id of the one that runs; empty: none."""
        one = self._world.engine.running()
        return one.id if one else ""

    def _approve(self) -> None:
        """With ``quorumshift approve``, whenever the deployment waits for it."""
        deployment = self._deployment()
        if not deployment:
            return
        aws = {name: types.SimpleNamespace(**its) for name, its in self._aws.operations.items()}
        clock = Clock(self._world.functions)
        engine = registry.engine(self._world.settings.engine)
        context = Context(self._world.settings, lambda name, *_: aws[name], clock, None)
        approving = Approver(
            evidence=engine.storage(context).evidence,
            answers=engine.hook_answers(aws.__getitem__),
            handovers=StepFunctionsHandovers(aws["stepfunctions"], SETTINGS.handover),
            clock=clock,
            after_approval=engine.messages(SETTINGS).after_approval,
        )
        if approving.find_pending_pause(deployment):
            with suppress(InvalidRequest):  # too late
                approving.decide(deployment, approved=True, who="ada")
        self._hub.after(APPROVES_SECONDS, self._approve)

    def _lose(self, fault: Fault) -> None:
        """One task, unless that is one failure more than the cluster tolerates."""
        tasks = self._service.tasks
        if tasks and self._watcher.tolerates({(task := tasks[fault.which % len(tasks)]).address}):
            self._service.end(task, LOST, again=fault.kind == "reused")

    def _want_too_few(self, fault: Fault) -> None:
        """ECS then ends what is not locked. That is a failure of the unlocked voters, so it is left
        out if another failure has spent the tolerance, and before the first lock."""
        service, now = self._service, self._hub.now
        excused = self._watcher.has_failures() or not service.guarded
        if excused and not self._watcher.tolerates(self._watcher.without_our_lock()):
            return
        before, few = max(service.desired, self._world.size), fault.which % 3
        if few < 2:  # nobody serves if the only task is lost
            self._misled.append((now, now + fault.seconds + RESTARTS_SECONDS))
        service.scale(few)
        self._hub.after(fault.seconds, lambda: service.scale(max(before, service.desired)))

    def _mislead(self, fault: Fault) -> None:
        """Unless somebody has led them elsewhere since, they are led back."""
        service = self._service
        if not any(service.production.values()):
            return  # two at once would leave the first one's weights behind
        before, nobody = service.production, dict.fromkeys(service.production, 0)
        self._misled.append((self._hub.now, self._hub.now + fault.seconds))
        service.lead(nobody)

        def back() -> None:
            if service.production is nobody:
                service.lead(before)

        self._hub.after(fault.seconds, back)

    def _freeze(self, fault: Fault) -> None:
        """One voter, if the cluster stands without it; it comes back."""
        voters = [one for one in self._cluster.voters() if one.up]
        one = voters[fault.which % len(voters)] if voters else None
        if one is None or not self._watcher.tolerates({one.address}):
            return
        (task,) = (task for task in self._service.tasks if task.address == one.address)
        one.up = False
        self.frozen[one.raft_id] = task
        self._service.touch()

        def back() -> None:
            del self.frozen[one.raft_id]
            if task in self._service.tasks:
                one.up, one.since = True, self._cluster.now
                self._service.touch()

        self._hub.after(fault.seconds, back)

    def _fill(self, fault: Fault) -> None:
        """One voter has no space left, until somebody has made some."""
        voters = [one for one in self._cluster.voters() if one.up]
        if voters:
            one = voters[fault.which % len(voters)]
            one.full = True
            self.full_since = self._hub.now
            self._hub.after(fault.seconds, lambda: setattr(one, "full", False))
