"""Implements ``unlock``, ``pause``, and the ``resume`` that ends them.

An ``Unlock`` maps service names to task IDs, where an empty tuple covers the whole service. It's
recorded both in service tags and in DynamoDB. ``by`` is always the operator's name.
"""

import contextlib
import json
from collections.abc import Callable, Sequence
from dataclasses import dataclass, replace
from typing import TYPE_CHECKING, Any

from botocore.exceptions import BotoCoreError, ClientError

from quorumshift.adapters.aws.table import NoTable
from quorumshift.domain.arns import arn_suffix
from quorumshift.domain.cluster.observation import quorum
from quorumshift.domain.errors import InvalidRequest, QuorumshiftError, Transient
from quorumshift.domain.rules import Rule
from quorumshift.domain.unlock import TAG, WHO_TAG, Unlock
from quorumshift_guard.model import unlocking
from quorumshift_guard.model.actions import ReleaseLocks, Tag
from quorumshift_guard.model.events import Paused, Skipping, Unlocked
from quorumshift_guard.model.record import DeploymentRecord, RecordStatus
from quorumshift_guard.model.services import ListedTask, Services, ServiceState
from quorumshift_guard.model.state import GuardState
from quorumshift_guard.model.unlocking import ID_LENGTH

if TYPE_CHECKING:
    from quorumshift_guard.deployments import RollingDeployments

_MIN_ID_PREFIX_LENGTH = 6
_REMOVAL_SECONDS = 3 * 3600
_AWS_ERRORS = (BotoCoreError, ClientError, Transient)


@dataclass(frozen=True, slots=True)
class OperatorOverrides:
    """Applies an operator's overrides. ``reconciler`` names the Lambda function that picks them
    up."""

    deployments: RollingDeployments
    lambdas: Any
    reconciler: str
    warn: Callable[[str], None]

    # Unlock

    def plan_unlock(
        self, names: Sequence[str], seconds: int, by: str, reason: str
    ) -> tuple[Unlock, str]:
        """Build an unlock for the named nodes, or for all if none is named, and describe its risks.

        Any active unlock is merged in. No node is contacted. Raises ``InvalidRequest``.
        """
        fleet = self.deployments.fleet
        services = fleet.with_listed_tasks(fleet.read_services())
        now = float(int(self.deployments.clock.now()))  # the tags store whole seconds
        unlock = Unlock(
            since=now,
            until=now + seconds,
            tasks={} if names else {service.name: () for service in services},
            by=by,
            reason=reason,
        )
        for name in names:
            unlock = replace(unlock, tasks=_resolve_node_name(name, services)).merge_with(unlock)
        try:
            earlier = self.deployments.read_active_unlock()
        except _AWS_ERRORS:  # unlocking must need only ECS
            earlier = GuardState().with_unlock_tags(services, now).get_active_unlock(now)
        if earlier:
            unlock = unlock.merge_with(earlier)
        return unlock, _describe_unlock_risks(
            unlock, services, static=not self.deployments.settings.manages_members
        )

    def unlock(self, unlock: Unlock) -> list[str]:
        """Record the unlock, release its locks, and return the tasks' ARNs. Raises
        ``ChangeRefused``."""
        fleet = self.deployments.fleet
        services = _list_unlocked_services(unlock, fleet.read_services_with_tasks())
        for service in services:  # first, or the guard would lock them again
            self.deployments.executor.execute(Tag(service, unlock.build_tags(service.name)))
        tasks = [task.arn for _, task in _list_unlocked_tasks(unlock, services)]
        executor = self.deployments.on_behalf_of(unlock.by).executor
        with executor.log.batch():
            executor.execute(ReleaseLocks(tuple(tasks), node=unlock.nodes, why=unlock.reason))
            self._store_and_invoke_guard(unlock)
        return tasks

    def relock(self, unlock: Unlock) -> None:
        """End an unlock early, so that the guard locks the voters again. Raises
        ``ChangeRefused``."""
        fleet = self.deployments.fleet
        for service in _list_unlocked_services(unlock, fleet.read_services()):
            self.deployments.executor.execute(Tag(service, {TAG: unlocking.ENDED}))
        self._store_and_invoke_guard(replace(unlock, until=self.deployments.clock.now()))

    def unlock_for_removal(self, by: str) -> str:
        """Unlock every node while the guard is being removed, and return a message for the
        operator.

        The stack releases any remaining locks after its Lambda functions are deleted.
        """
        try:
            unlock, _ = self.plan_unlock((), _REMOVAL_SECONDS, by, "the guard is being removed")
            return (
                f"Released {len(self.unlock(unlock))} locks. Deployments are no longer protected."
            )
        except (*_AWS_ERRORS, QuorumshiftError) as error:
            return (
                f"Could not release the locks yet ({error}). They will be released after the "
                "Lambda functions are deleted."
            )

    def remove_unlock_tags(self) -> None:
        """Remove the unlock tags after the guard's removal, so that a new guard doesn't obey them.
        Failures are ignored, because the unlock expires anyway."""
        fleet = self.deployments.fleet
        keys = (TAG, WHO_TAG)
        with contextlib.suppress(*_AWS_ERRORS):
            for service in fleet.read_active_services()[0]:
                if unlocking.tags_of(service).keys() & keys:
                    self.deployments.executor.execute(Tag(service, without=keys))

    def _store_and_invoke_guard(self, unlock: Unlock) -> None:
        """Store an unlock, and invoke the reconciler. The tags alone are enough, so nothing here
        fails the command."""
        try:
            self.deployments.apply(Unlocked(unlock))
        except NoTable:
            self.warn(
                "CAUTION: the guard's DynamoDB table does not exist. If the guard is older than "
                "0.4.0, it will lock the nodes again, so run `quorumshift install` first."
            )
            return
        except _AWS_ERRORS as error:
            self.warn(
                f"Could not update the DynamoDB table ({error}). The change is recorded only in "
                "the service tags, and will be undone if a tool removes them."
            )
        try:
            event = json.dumps({"source": "quorumshift"}).encode()
            self.lambdas.invoke(FunctionName=self.reconciler, InvocationType="Event", Payload=event)
        except _AWS_ERRORS as error:
            self.warn(
                f"Could not invoke the guard ({error}). It will pick up the change within ten "
                "minutes."
            )

    # Pause, and skip

    def find_unfinished_deployment(self) -> DeploymentRecord | None:
        """Return the deployment that runs, is being rolled back, or is held."""
        record = self.deployments.read_newest_record()
        services = self.deployments.fleet.read_services()
        return record if record and (record.is_open or record.is_still_held(services)) else None

    def pause(self, record: DeploymentRecord, by: str) -> bool:
        """Pause the deployment before its next node, or resume it if ``by`` is empty. Return
        whether the deployment is still running."""
        updated = self._apply(Paused(record.id, by))
        return updated.id == record.id and updated.status is RecordStatus.RUNNING

    def skip(self, record: DeploymentRecord, rule: Rule) -> None:
        """Let this deployment skip a rule that would make it wait."""
        self._apply(Skipping(record.id, rule))

    def _apply(self, event: Paused | Skipping) -> DeploymentRecord:
        """Apply the operator's event, and return the record after it."""
        if (record := self.deployments.apply(event).state.record) is None:
            raise Transient(f"cannot read the record for deployment {event.deployment}")
        return record


def _list_running_tasks(service: ServiceState) -> list[ListedTask]:
    """List the tasks that ECS isn't stopping and hasn't stopped."""
    return [task for task in service.tasks if task.wanted]


def _list_unlocked_services(unlock: Unlock, services: Services) -> list[ServiceState]:
    return [service for service in services if service.name in unlock.tasks]


def _list_unlocked_tasks(
    unlock: Unlock, services: Services
) -> list[tuple[ServiceState, ListedTask]]:
    return [
        (service, task)
        for service in services
        for task in _list_running_tasks(service)
        if unlock.covers(service.name, task.arn)
    ]


def _shorten_task_id(task: ListedTask, service: ServiceState) -> str:
    """Return the start of a task's id, or all of it if that is ambiguous."""
    prefix = arn_suffix(task.arn)[:ID_LENGTH]
    matches = sum(arn_suffix(task.arn).startswith(prefix) for task in service.tasks)
    return prefix if matches == 1 else arn_suffix(task.arn)


def _resolve_node_name(name: str, services: Services) -> dict[str, tuple[str, ...]]:
    """Convert a service name, task ID or address to an entry of ``Unlock.tasks``.

    If the node has its own service, the entry covers that whole service. Raises ``InvalidRequest``.
    """
    per_node = len(services) > 1
    id_prefix = arn_suffix(name)
    node_services = [service.name for service in services] if per_node else []
    if name in node_services:
        return {name: ()}
    for service in services:
        for task in _list_running_tasks(service):
            has_id = len(id_prefix) >= _MIN_ID_PREFIX_LENGTH and arn_suffix(task.arn).startswith(
                id_prefix
            )
            if has_id or name == task.address:
                covers_service = per_node and len(_list_running_tasks(service)) == 1
                return {service.name: () if covers_service else (_shorten_task_id(task, service),)}
    choices = node_services or [
        _shorten_task_id(task, services[0]) for task in _list_running_tasks(services[0])
    ]
    raise InvalidRequest(f"unknown node {name!r}. Use --all, or choose from: {', '.join(choices)}")


def _describe_unlock_risks(unlock: Unlock, services: Services, *, static: bool) -> str:
    """Say what an unlock means for the tasks, the quorum and the data. ``static`` is whether the
    cluster has static membership, in which a replacement can reuse the old node's volume."""
    covered = _list_unlocked_tasks(unlock, services)
    size = sum(int(service.described["desiredCount"]) for service in services)
    outdated = sum(task not in service.primary_tasks for service, task in covered)
    if outdated:
        timing = (
            f"A deployment is pending, so ECS will immediately stop {outdated} of the {size} nodes."
        )
    else:
        timing = (
            "No deployment is pending for these nodes, so nothing stops now. The next deployment "
            "will stop them immediately."
        )
    if size - len(covered) >= quorum(size):
        quorum_risk = "The cluster keeps its quorum only if the remaining nodes are healthy."
    else:
        quorum_risk = (
            "Too few nodes remain for a quorum, so the cluster will reject writes until the "
            "stopped nodes rejoin."
        )
    if static and all(task.version.keeps_data for _, task in covered):
        data_risk = "The data is on persistent volumes. Anything stored outside them is lost."
    elif size - len(covered) >= quorum(size):
        data_risk = (
            "Replacement tasks start empty and copy the data from the remaining nodes. Any data "
            "that has no replica there is lost."
        )
    else:
        data_risk = (
            "DATA MAY BE PERMANENTLY LOST: replacement tasks start empty and need a quorum to join."
        )
    return f"{timing} {quorum_risk} {data_risk}"
