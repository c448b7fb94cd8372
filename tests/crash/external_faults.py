"""Injects the faults that operators and the infrastructure cause, as listed in ``faults.DEEDS``."""

import types
from contextlib import suppress
from datetime import UTC, datetime
from email.utils import format_datetime
from typing import TYPE_CHECKING, Any

from quorumshift import registry
from quorumshift.adapters.aws.stepfunctions.handovers import StepFunctionsHandovers
from quorumshift.domain.errors import InvalidRequest
from quorumshift.engines.base import Context
from quorumshift.usecases.deployment.approvals import Approver
from tests.crash.aws import ALARM
from tests.crash.faults import APPROVE, EVENTS, Fault
from tests.crash.functions import Clock
from tests.crash.service import HEALTHY_SECONDS, LOST, STARTS_SECONDS, Task
from tests.sample import SETTINGS

if TYPE_CHECKING:
    from tests.crash.world import World

APPROVES_SECONDS = 5.0
"""The interval at which the operator checks for a pending approval."""
RESTARTS_SECONDS = STARTS_SECONDS + HEALTHY_SECONDS


class Deeds:
    """Applies external faults to a simulation.

    ``frozen``: the tasks of the unresponsive voters, by Raft ID.
    ``full_since``: when a voter last ran out of disk space, in epoch seconds.
    ``events_arrive``: whether events wake the execution.
    """

    def __init__(self, world: World) -> None:
        self.frozen: dict[str, Task] = {}
        self.full_since = 0.0
        self.events_arrive = False
        self._misled: list[tuple[float, float]] = []
        self._world = world
        self._hub, self._aws, self._watcher = world.hub, world.aws, world.watcher
        self._service, self._cluster = world.service, world.cluster

    def is_misled(self, at: float) -> bool:
        """Return whether an operator is to blame if traffic reaches no task at this time, because
        they misrouted the listener or set the desired count below two."""
        return any(begin <= at <= end for begin, end in self._misled)

    def do(self, fault: Fault) -> None:
        """Apply the fault now."""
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
            if task.tags:  # a failed lock left its tag, so this protection looks like ours
                task.protected_until = None

    def _ring(self, fault: Fault) -> None:
        """Fire the alarm for the fault's duration."""
        self._aws.listens = fault.kind == "alarm"
        self._aws.alarms.add(ALARM)
        self._service.touch()
        self._hub.after(fault.seconds, self._aws.alarms.clear)

    def _stop(self, what: str) -> None:
        if what == "deployment":
            deployment = self._world.engine.running()
            if deployment is not None:
                self._world.engine.stop(deployment)
            return
        for execution in list(self._world.machines.all.values()):
            if execution.machine == what:
                self._world.machines.stop(execution)

    def _deployment(self) -> str:
        """Return the active deployment's ID, or an empty string."""
        deployment = self._world.engine.running()
        return deployment.id if deployment else ""

    def _approve(self) -> None:
        """Approve each pause of the active deployment, as ``quorumshift approve`` does."""
        deployment = self._deployment()
        if not deployment:
            return
        aws = {
            name: types.SimpleNamespace(**operations)
            for name, operations in self._aws.operations.items()
        }
        clock = Clock(self._world.functions)
        engine = registry.engine(self._world.settings.engine)
        context = Context(self._world.settings, lambda name, *_: aws[name], clock, None)
        approver = Approver(
            evidence=engine.storage(context).evidence,
            answers=engine.hook_answers(aws.__getitem__),
            handovers=StepFunctionsHandovers(aws["stepfunctions"], SETTINGS.handover),
            clock=clock,
            after_approval=engine.messages(SETTINGS).after_approval,
        )
        if approver.find_pending_pause(deployment):
            with suppress(InvalidRequest):  # too late
                approver.decide(deployment, approved=True, who="ada")
        self._hub.after(APPROVES_SECONDS, self._approve)

    def _lose(self, fault: Fault) -> None:
        """Stop one task, unless the cluster can't tolerate another failure."""
        tasks = self._service.tasks
        if tasks and self._watcher.tolerates({(task := tasks[fault.which % len(tasks)]).address}):
            self._service.end(task, LOST, again=fault.kind == "reused")

    def _want_too_few(self, fault: Fault) -> None:
        """Lower the desired count for a while, so that ECS stops the unlocked tasks.

        If that would cost the quorum, the fault is skipped while another voter is down, and before
        the first lock is set.
        """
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
        """Route production traffic to no task for a while. Then restore the weights, unless
        something else has changed them."""
        service = self._service
        if not any(service.production.values()):
            return  # two at once would leave the first one's weights behind
        before, zero_weights = service.production, dict.fromkeys(service.production, 0)
        self._misled.append((self._hub.now, self._hub.now + fault.seconds))
        service.lead(zero_weights)

        def restore_weights() -> None:
            if service.production is zero_weights:
                service.lead(before)

        self._hub.after(fault.seconds, restore_weights)

    def _freeze(self, fault: Fault) -> None:
        """Make one voter unresponsive for a while, unless that would cost the quorum."""
        voters = [voter for voter in self._cluster.voters() if voter.up]
        node = voters[fault.which % len(voters)] if voters else None
        if node is None or not self._watcher.tolerates({node.address}):
            return
        (task,) = (task for task in self._service.tasks if task.address == node.address)
        node.up = False
        self.frozen[node.raft_id] = task
        self._service.touch()

        def unfreeze() -> None:
            del self.frozen[node.raft_id]
            if task in self._service.tasks:
                node.up, node.since = True, self._cluster.now
                self._service.touch()

        self._hub.after(fault.seconds, unfreeze)

    def _fill(self, fault: Fault) -> None:
        """Fill one voter's disk for the fault's duration."""
        voters = [voter for voter in self._cluster.voters() if voter.up]
        if voters:
            node = voters[fault.which % len(voters)]
            node.full = True
            self.full_since = self._hub.now
            self._hub.after(fault.seconds, lambda: setattr(node, "full", False))


def retirement(resources: list[str], date: float, **detail: Any) -> dict[str, Any]:
    """Build an AWS Health retirement event, with the relevant fields of the guide's sample."""
    start = format_datetime(datetime.fromtimestamp(date, UTC), usegmt=True)
    usual = {"eventTypeCode": "AWS_ECS_TASK_PATCHING_RETIREMENT", "eventRegion": "us-east-1"}
    return {
        "source": "aws.health",
        "detail-type": "AWS Health Event",
        "resources": resources,
        "detail": {**usual, "startTime": start, **detail},
    }
