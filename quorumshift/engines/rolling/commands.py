"""Answers what the commands ask about the services, and stops a rolling deployment."""

from __future__ import annotations

from dataclasses import dataclass
from itertools import islice
from typing import TYPE_CHECKING

from quorumshift.adapters.aws.streams import READABLE_SECONDS
from quorumshift.domain.cluster.observation import Colour
from quorumshift.domain.deployment.percentages import complaints
from quorumshift.domain.messages.execution import Execution
from quorumshift.domain.messages.failure import ways_out
from quorumshift.domain.request.request import PREVIOUS, Request
from quorumshift.domain.rolling.identity import Identity
from quorumshift.domain.rolling.record import Record, Status, id_for
from quorumshift.domain.rolling.services import ServiceTasks, unsettled, why_twins
from quorumshift.domain.text import and_list
from quorumshift.engines.rolling.fitness import judge, without_guard
from quorumshift.engines.rolling.records import RollingDeployments
from quorumshift.engines.rolling.starting import FOLLOW, LOOKS_BACK, revisions_beside, why_unfit
from quorumshift.ports.deployments import Hold
from quorumshift.usecases.stopping import (
    CREATION_SECONDS,
    PAUSE,
    DeploymentStopper,
    StopEffect,
    StopResult,
    too_late,
)

if TYPE_CHECKING:
    from quorumshift.adapters.aws.ecs.task_definitions import EcsTaskDefinitions
    from quorumshift.adapters.aws.stepfunctions.executions import StepFunctionsExecutions


class FleetReader:
    """Implements ``ports.NodeByNode``."""

    def __init__(
        self,
        deployments: RollingDeployments,
        executions: StepFunctionsExecutions,
        definitions: EcsTaskDefinitions,
    ) -> None:
        self._deployments, self._executions, self._definitions = (
            deployments,
            executions,
            definitions,
        )
        self._fleet, self._clock = deployments.fleet, deployments.clock
        self._caught_up = False

    def _catch_up(self) -> None:
        """Wait for the last record of an execution that has just ended: a script runs its next
        command sooner than the log shows that."""
        last = None if self._caught_up else next(self._executions.newest(1), None)
        self._caught_up = True
        if last and last.stopped and (age := self._clock.now() - last.stopped) < READABLE_SECONDS:
            self._clock.sleep(READABLE_SECONDS - max(0.0, age))

    def hold(self) -> Hold | None:
        self._catch_up()
        services, record = self._fleet.services(), self._deployments.newest()
        if not (record and record.holds_mixed(services)):
            return None
        cause, before = record.message.rstrip(". "), record.before[services[0].name]
        twins = why_twins(self.services()) if self._deployments.has_twins(services) else ""
        ways, final = ways_out(record.frozen, twins=bool(twins)), record.mark.irreversible
        return Hold(record.id, cause, ways, before, final, record.frozen, twins)

    def accept_cluster(self) -> None:
        self._deployments.identity.write(Identity())

    def execution_of(self, hold: Hold) -> Execution | None:
        executions = self._executions.newest(LOOKS_BACK)
        return next((one for one in executions if id_for(one.id) == hold.deployment), None)

    def previous(self) -> str:
        if hold := self.hold():
            return hold.before
        services = self._fleet.services()
        now, first = {one.name: one.primary.revision for one in services}, services[0].name
        records = islice(self._deployments.newest_first(), LOOKS_BACK)
        changes = (one for one in records if one.status is Status.SUCCEEDED and one.before != now)
        last = next(changes, None)
        if last and last.before.keys() == now.keys() and last.before[first] == now[first]:
            return now[first]
        return self._definitions.resolve(PREVIOUS)

    def is_deploying(self) -> bool:
        return bool(unsettled(self._fleet.services()))

    def given_up_since(self, at: float) -> str:
        return next(filter(None, (one.given_up_since(at) for one in self._fleet.services())), "")

    def services(self) -> tuple[ServiceTasks, ...]:
        services, record = self._fleet.services(), self._deployments.newest()
        _, each = self._fleet.tasks(services, deploying=False)
        return record.marking(each, services) if record and record.is_open else each

    def running(self) -> str:
        return self._fleet.running_text()

    def risks(self) -> list[str]:
        settings, services = self._deployments.settings, self._fleet.services()
        return complaints(
            {one.name: found for one in services for found in judge(settings, one.described, None)}
        )

    def unguarded(self) -> str:
        services = (one.described for one in self._fleet.services())
        return without_guard(self._deployments.settings, services)

    def refusals(self, revision: str, image: str) -> list[str]:
        services = self._fleet.services()
        revisions = {one.name: one.primary.revision for one in services}
        revisions[services[0].name] = revision
        return why_unfit(self._deployments, services, revisions, image)

    def others(self, request: Request, revision: str, *, same: bool) -> str:
        services = self._fleet.services()
        if not (names := [one.name for one in services[1:]]):
            return ""
        if beside := revisions_beside(self._deployments, services, request, revision):
            each = (f"{name} gets {beside[name].rpartition('/')[2]}" for name in names)
            return f"{and_list(list(each))}, as before"
        what = "their own revisions again" if same else "this image, and no other change"
        return f"{and_list(names)} get {what}"


@dataclass(frozen=True, slots=True)
class RollingStopper(DeploymentStopper):
    """Also stops a held deployment, and never the execution that guards somebody else's."""

    deployments: RollingDeployments

    def stop(self, execution: Execution) -> StopResult:
        if execution.request.get(FOLLOW):
            execution = self._once_recorded(execution)
        record = self.deployments.newest()
        if record is None or record.id != id_for(execution.id):
            return DeploymentStopper.stop(self, execution)
        is_held = record.holds(services := self.deployments.fleet.services())
        if record.status is not Status.RUNNING and not is_held:
            return DeploymentStopper.stop(self, execution)
        if record.restores and not self.deployments.has_twins(services):
            then = "`quorumshift resume` goes on with it" if is_held else "let it end"
            text = f"deployment {record.id} is itself a rollback, so it was not stopped; {then}"
            return StopResult(StopEffect.NOTHING, text, record.id)
        if record.mark.irreversible and self._has_no_old_voter(record):
            return too_late(record.id)
        self._record(record.id)
        self.deployments.stop(record.id)
        who = "the execution" if execution.running and not is_held else "a new execution"
        text = f"deployment {record.id} is being rolled back, one node at a time; {who} follows it"
        return StopResult(StopEffect.STOPPED_DEPLOYMENT, text, record.id)

    def _once_recorded(self, execution: Execution) -> Execution:
        """ECS is deploying already, so to stop only the execution would stop nothing."""
        deadline, notified = self.clock.now() + CREATION_SECONDS, False
        while execution.running and self.clock.now() < deadline:
            if self.deployments.find(id_for(execution.id)):
                break
            if not notified:
                self.tell("the execution has just begun; its deployment is stopped in a moment")
            notified = True
            self.clock.sleep(PAUSE)
            execution = self.executions.describe(execution.id)
        return execution

    def _has_no_old_voter(self, record: Record) -> bool:
        """Until ECS shows the deployment, every task looks current."""
        shown = {one.name: one.primary.id for one in self.deployments.fleet.services()}
        if not record.targets or any(shown[name] != to.id for name, to in record.targets.items()):
            return False
        seen = self.look(record.id)
        old = any(node.colour is Colour.BLUE for node in seen.voters)
        return bool(seen.voters) and not seen.membership_unknown and not old
