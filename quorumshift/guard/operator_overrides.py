"""Does ``unlock``, ``pause``, and the ``resume`` that ends them."""

from __future__ import annotations

import contextlib
import json
from collections.abc import Callable, Sequence
from dataclasses import dataclass, replace
from typing import TYPE_CHECKING, Any

from botocore.exceptions import BotoCoreError, ClientError

from quorumshift.domain.arns import arn_suffix
from quorumshift.domain.cluster.observation import quorum
from quorumshift.domain.errors import InvalidRequest, QuorumshiftError, Transient
from quorumshift.domain.rules import Rule
from quorumshift.guard.model import unlocking
from quorumshift.guard.model.actions import ReleaseLocks, Tag
from quorumshift.guard.model.events import Paused, Skipping, Unlocked
from quorumshift.guard.model.record import DeploymentRecord, RecordStatus
from quorumshift.guard.model.services import RanTask, Services, ServiceState
from quorumshift.guard.model.unlocking import ID_LENGTH, Unlock

if TYPE_CHECKING:
    from quorumshift.guard.deployments import RollingDeployments

_SHORTEST_ID = 6
_REMOVAL_SECONDS = 3 * 3600
_AWS_FAILS = (BotoCoreError, ClientError, Transient)
_TOO_OLD = (
    "the installed guard is too old for this command. Run `quorumshift install` to upgrade it"
)


@dataclass(frozen=True, slots=True)
class Overruler:
    """``lambdas``, ``reconciler``: the client and the name of the function that takes up a change.
    ``tell``: shows a warning."""

    deployments: RollingDeployments
    lambdas: Any
    reconciler: str
    tell: Callable[[str], None]

    # Unlock

    def planned(self, names: Sequence[str], seconds: int, by: str, why: str) -> tuple[Unlock, str]:
        """Return the unlock of these nodes, by default of all, and what it may lose. It asks only
        ECS. Raises ``InvalidRequest``."""
        fleet = self.deployments.fleet
        services = fleet.with_listed_tasks(fleet.services())
        now = float(int(self.deployments.clock.now()))
        unlock = Unlock(
            now, now + seconds, {} if names else {service.name: () for service in services}, by, why
        )
        for name in names:
            unlock = replace(unlock, tasks=_tasks_named(name, services)).after(unlock)
        if earlier := self.deployments.unlock_now():
            unlock = unlock.after(earlier)
        return unlock, _risk_text(
            unlock, services, static=not self.deployments.settings.manages_members
        )

    def unlock(self, unlock: Unlock) -> list[str]:
        """Release the locks, and return those tasks. Raises ``ChangeRefused``."""
        fleet = self.deployments.fleet
        services = _covered_services(unlock, fleet.survey())
        for service in services:  # first, or the guard would lock them again
            self.deployments.executor.execute(Tag(service, unlock.tags(service.name)))
        tasks = [task.arn for _, task in _covered_tasks(unlock, services)]
        executor = self.deployments.asked_by(unlock.by).executor
        with executor.log.batch():
            executor.execute(ReleaseLocks(tuple(tasks), node=unlock.nodes, why=unlock.reason))
            self._store_and_invoke_guard(unlock)
        return tasks

    def relock(self, unlock: Unlock) -> None:
        """End it early. Raises ``ChangeRefused``."""
        fleet = self.deployments.fleet
        for service in _covered_services(unlock, fleet.services()):
            self.deployments.executor.execute(Tag(service, {unlocking.TAG: unlocking.ENDED}))
        self._store_and_invoke_guard(replace(unlock, until=self.deployments.clock.now()))

    def unlock_for_removal(self, by: str) -> str:
        """Release every lock, so that the functions take none again while they last. Returns what
        to say. The stack releases whatever is left when they are gone."""
        try:
            unlock, _ = self.planned((), _REMOVAL_SECONDS, by, "the guard is being removed")
            return (
                f"Released {len(self.unlock(unlock))} locks. Deployments are no longer protected."
            )
        except (*_AWS_FAILS, QuorumshiftError) as error:
            return (
                f"Could not release the locks yet ({error}). They will be released after the "
                "Lambda functions are deleted."
            )

    def forget(self) -> None:
        """Remove the tags of an unlock from services without a guard, so that the next one does not
        heed them. If that fails, they expire."""
        fleet = self.deployments.fleet
        keys = (unlocking.TAG, unlocking.WHO_TAG)
        with contextlib.suppress(*_AWS_FAILS):
            for service in fleet.present()[0]:
                if unlocking.tags_of(service).keys() & keys:
                    self.deployments.executor.execute(Tag(service, without=keys))

    def _store_and_invoke_guard(self, unlock: Unlock) -> None:
        """Store an unlock, and invoke the reconciler. The tags alone are enough, so nothing here
        fails the command."""
        if not self.deployments.store.has_table:
            self.tell(
                "CAUTION: the guard's DynamoDB table does not exist. The guard may be an older "
                "version, which will lock the nodes again. Run `quorumshift install` first."
            )
            return
        try:
            self.deployments.apply(Unlocked(unlock))
        except _AWS_FAILS as error:
            self.tell(
                f"Could not update the DynamoDB table ({error}). The change is recorded only in "
                "the service tags, and will be undone if a tool removes them."
            )
        try:
            event = json.dumps({"source": "quorumshift"}).encode()
            self.lambdas.invoke(FunctionName=self.reconciler, InvocationType="Event", Payload=event)
        except _AWS_FAILS as error:
            self.tell(
                f"Could not invoke the guard ({error}). It will pick up the change within ten "
                "minutes."
            )

    # Pause, and skip

    def unfinished(self) -> DeploymentRecord | None:
        """Return the deployment that runs, is being rolled back, or is held."""
        record = self.deployments.newest()
        services = self.deployments.fleet.services()
        return record if record and (record.is_open or record.holds(services)) else None

    def pause(self, record: DeploymentRecord, by: str) -> bool:
        """Hold its next node, or with nobody's name go on. Returns whether it was still running."""
        updated = self._apply(Paused(record.id, by))
        return updated.id == record.id and updated.status is RecordStatus.RUNNING

    def skip(self, record: DeploymentRecord, rule: Rule) -> None:
        """Let this deployment pass a rule."""
        self._apply(Skipping(record.id, rule))

    def _apply(self, event: Paused | Skipping) -> DeploymentRecord:
        """Apply the operator's event, and return the record after it."""
        if not self.deployments.store.has_table:
            raise InvalidRequest(_TOO_OLD)
        if (record := self.deployments.apply(event).state.record) is None:
            raise Transient(f"cannot read the record for deployment {event.deployment}")
        return record


def _running_tasks(service: ServiceState) -> list[RanTask]:
    return [task for task in service.tasks if task.wanted]


def _covered_services(unlock: Unlock, services: Services) -> list[ServiceState]:
    return [service for service in services if service.name in unlock.tasks]


def _covered_tasks(unlock: Unlock, services: Services) -> list[tuple[ServiceState, RanTask]]:
    return [
        (service, task)
        for service in services
        for task in _running_tasks(service)
        if unlock.covers(service.name, task.arn)
    ]


def _short_id(task: RanTask, service: ServiceState) -> str:
    """Return the start of a task's id, or all of it if that is ambiguous."""
    start = arn_suffix(task.arn)[:ID_LENGTH]
    alike = sum(arn_suffix(task.arn).startswith(start) for task in service.tasks)
    return start if alike == 1 else arn_suffix(task.arn)


def _tasks_named(name: str, services: Services) -> dict[str, tuple[str, ...]]:
    """Return the entry of ``Unlock.tasks`` for a node's name. Raises ``InvalidRequest``. A node
    that has a service of its own is that service, whichever task it runs."""
    per_node = len(services) > 1
    start = arn_suffix(name)
    node_services = [service.name for service in services] if per_node else []
    if name in node_services:
        return {name: ()}
    for service in services:
        for task in _running_tasks(service):
            has_id = len(start) >= _SHORTEST_ID and arn_suffix(task.arn).startswith(start)
            if has_id or name == task.address:
                whole = per_node and len(_running_tasks(service)) == 1
                return {service.name: () if whole else (_short_id(task, service),)}
    known = node_services or [_short_id(task, services[0]) for task in _running_tasks(services[0])]
    raise InvalidRequest(f"unknown node {name!r}. Use --all, or choose from: {', '.join(known)}")


def _risk_text(unlock: Unlock, services: Services, *, static: bool) -> str:
    """Say what an unlock means for the tasks, the quorum and the data."""
    covered = _covered_tasks(unlock, services)
    size = sum(int(service.described["desiredCount"]) for service in services)
    outdated = sum(task not in service.current for service, task in covered)
    if outdated:
        when = (
            f"A deployment is pending, so ECS will immediately stop {outdated} of the {size} nodes."
        )
    else:
        when = (
            "No deployment is pending for these nodes, so nothing stops now. The next deployment "
            "will stop them immediately."
        )
    if size - len(covered) >= quorum(size):
        votes = "The cluster keeps its quorum only if the remaining nodes are healthy."
    else:
        votes = (
            "Too few nodes remain for a quorum, so the cluster will reject writes until the "
            "stopped nodes rejoin."
        )
    if static and all(task.version.keeps_data for _, task in covered):
        data = "The data is on persistent volumes. Anything stored outside them is lost."
    elif size - len(covered) >= quorum(size):
        data = (
            "Replacement tasks start empty and copy the data from the remaining nodes. Any data "
            "that has no replica there is lost."
        )
    else:
        data = (
            "DATA MAY BE PERMANENTLY LOST: replacement tasks start empty and need a quorum to join."
        )
    return f"{when} {votes} {data}"
