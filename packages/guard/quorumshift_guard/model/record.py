"""The stored record of a rolling deployment, and how it relates to the ECS services.

A record belongs to one execution, and covers one ECS deployment per service: its *targets*. ECS is
the authority on what's in progress, and the record only on who may act. A service is *heading for*
the version of its primary deployment. A *change* is what the team wants to deploy, and can span
several records. ``decisions.change`` updates the record.

A deployment is *withdrawn* from a service if ECS cancels it there and keeps the old tasks. A
*wanted* task hasn't been told to stop. While a digest is unknown, two versions' ``is_same`` and
``differs`` can both be false.
"""

import math
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace
from enum import StrEnum

from quorumshift.domain.deployment.metadata import DeploymentMetadata, build_metadata
from quorumshift.domain.deployment.progress import Deployment, DeploymentStatus, EndedBy
from quorumshift.domain.messages.failure import LOOK_OUTSIDE, explain_how_to_end_hold
from quorumshift.domain.rules import ReplacementReason, Rule
from quorumshift.domain.serialization import KeepsUnknownKeys, stored_as
from quorumshift_guard.model.services import (
    EcsDeploymentRef,
    Services,
    ServiceState,
    ServiceTasks,
    deployment_ids,
    find_unfinished_deployments,
    list_primary_ids,
    select_services,
)
from quorumshift_guard.model.versions import Version, Versions, versions_differ

ROLLBACK_ID_SUFFIX = "-rollback"
"""Appended to a deployment's ID to form the ID of its rollback."""


class RecordStatus(StrEnum):
    """A deployment's status. While it's ``HELD``, outdated tasks stay locked until someone acts."""

    RUNNING = "running"
    SUCCEEDED = "succeeded"
    ROLLING_BACK = "rollingBack"
    ROLLED_BACK = "rolledBack"
    HELD = "held"
    SUPERSEDED = "superseded"


@dataclass(frozen=True, slots=True)
class DeploymentRecord(KeepsUnknownKeys):
    """One deployment of all services. Mappings are keyed by service name unless noted."""

    id: str
    metadata: DeploymentMetadata = field(metadata=stored_as("mark"))
    began: float
    before: Mapping[str, str]
    """ARN of the revision to roll back to. Releases up to 0.3.0 have no ``versions``."""
    targets: Mapping[str, EcsDeploymentRef] = field(default_factory=dict)
    """The ECS deployments that this record follows."""
    started_externally: bool = field(default=False, metadata=stored_as("foreign"))
    """Whether the team's own tool started the deployment, rather than quorumshift."""
    ignores_alarms_and_freeze: bool = field(default=False, metadata=stored_as("ungated"))
    """Set by the request, or to mark a record that :attr:`reverts` to the good version."""
    ignores_freeze: bool = False
    ignored_alarms_and_tasks: tuple[str, ...] = field(default=(), metadata=stored_as("excused"))
    """The alarms that were already firing, and the tasks that had already failed."""
    failed_deployment_ids: tuple[str, ...] = field(default=(), metadata=stored_as("bad"))
    """Ids of ECS's deployments that must not get another node."""
    status: RecordStatus = RecordStatus.RUNNING
    ended_by: EndedBy = EndedBy.NOTHING
    message: str = ""
    """Why the deployment ended or is held. In a superseded record, it names the successor."""
    primaries_when_held: tuple[str, ...] = field(default=(), metadata=stored_as("heldAt"))
    """The primary deployments' IDs when the hold began. A new deployment ends the hold."""
    frozen: bool = False
    """Whether the hold only lasts until the freeze ends."""
    overdue: bool = False
    """Whether the deployment is only held because it timed out or its execution ended."""
    resumed: bool = False
    """Whether the operator started this execution to end a hold, despite any current problems."""
    unguardable_reason: str = field(default="", metadata=stored_as("unfit"))
    """Why ECS can't deploy this one node at a time."""
    leftover_deployment_ids: tuple[str, ...] = field(default=(), metadata=stored_as("unproven"))
    """Ids of ECS's deployments that unfinished records before it have left."""
    restarted_service: str = field(default="", metadata=stored_as("restarts"))
    """The service to redeploy, if the request is only a restart."""
    due: Mapping[str, ReplacementReason] = field(default_factory=dict)
    """Task → why AWS is going to stop it, if the guard started this deployment to replace it."""
    versions: Versions = field(default_factory=dict)
    """The good version, to which a rollback returns."""
    target_versions: Versions = field(default_factory=dict, metadata=stored_as("tried"))
    """The versions that the targets run, as far as they're known yet."""
    rollback_deployments: Mapping[str, EcsDeploymentRef] = field(
        default_factory=dict, metadata=stored_as("back")
    )
    irreversible: bool = False
    """Whether the request or the configuration declares any new version irreversible.
    ``metadata.irreversible`` says whether this deployment actually is."""
    converted: str = ""
    """The first service whose data an irreversible upgrade has opened."""
    image_gone: bool = False
    """Whether the hold is because the registry no longer has an image of the good version."""
    after: str = ""
    """The previous record's ID."""
    paused: str = ""
    """Who paused the deployment, and why."""
    skips: tuple[Rule, ...] = ()
    """The rules that the operator has chosen to skip."""
    repeats: int = 0
    """How often this version was rolled back before, if that's enough to block it. Otherwise 0."""
    failed_in: tuple[str, ...] = ()
    """The services in which its version has failed before. It must pass there first."""
    unproven_since: float | None = None
    """When the last change began, if the tasks that have started since are in doubt."""
    edits: tuple[str, ...] = ()
    """The names of the settings that the deployment changes."""
    inherited: tuple[str, ...] = ()
    """The IDs of the targets that came from an earlier execution of the same change."""
    baked: tuple[str, ...] = ()
    """Identifies what has passed a bake in the change's finished executions; see ``baking``."""
    withdrawn: Versions = field(default_factory=dict)
    """The versions that were cancelled in untouched services, to redeploy on resuming."""
    snapshot_is_old: bool = False
    """Whether a snapshot is only needed because the previous one went stale during a wait."""
    lacks_snapshot: str = ""
    """Why the required snapshot is missing, or an empty string."""
    old_version_was_down: bool = False
    """The cluster was down on the old version, so a rollback to that version must bake."""
    not_reverted: Mapping[str, tuple[str, ...]] = field(
        default_factory=dict, metadata=stored_as("notRestored")
    )
    """The service settings that ECS refused to roll back."""
    initiator: str = ""
    """Who started the execution, if its request says."""

    @property
    def is_open(self) -> bool:
        """Whether the deployment or its rollback is in progress, and so needs an execution."""
        return self.status in (RecordStatus.RUNNING, RecordStatus.ROLLING_BACK)

    @property
    def is_finished(self) -> bool:
        """Whether the deployment or its rollback completed. A held or superseded one didn't."""
        return self.status in (RecordStatus.SUCCEEDED, RecordStatus.ROLLED_BACK)

    @property
    def paused_by(self) -> str:
        """Who paused the deployment and why, or an empty string if no pause is in effect."""
        return self.paused if self.status is RecordStatus.RUNNING else ""

    @property
    def reverts(self) -> bool:
        """Whether this record's own targets undo an earlier execution, which users see as
        "Restored". That's stored as this combination of fields. Decisions use
        :attr:`rolls_back`."""
        return self.started_externally and self.ignores_alarms_and_freeze

    @property
    def rolls_back(self) -> bool:
        """Whether the record returns to the good version, whoever started the rollback."""
        return self.reverts or self.status in (RecordStatus.ROLLING_BACK, RecordStatus.ROLLED_BACK)

    @property
    def forward_targets(self) -> Mapping[str, EcsDeploymentRef]:
        """The targets that a rollback would undo."""
        return {} if self.reverts else self.targets

    @property
    def rollback_targets(self) -> Mapping[str, EcsDeploymentRef]:
        """The deployments that lead back to the good version."""
        if self.reverts:
            return {**self.rollback_deployments, **self.targets}
        return self.rollback_deployments

    def find_primary_targets(self, services: Services) -> dict[str, EcsDeploymentRef]:
        """Return the targets that ECS shows as their service's primary deployment."""
        return {
            service.name: self.targets[service.name]
            for service in select_services(services, self.targets)
            if service.primary.id == self.targets[service.name].id
        }

    def find_targets_to_assess(self, services: Services) -> dict[str, EcsDeploymentRef]:
        """Return the targets whose failures count against the version that is being deployed. A
        failing rollback that this execution has taken over says nothing about that version."""
        targets = dict(self.forward_targets) if self.status is RecordStatus.RUNNING else {}
        adopted_rollbacks = dict(targets.items() & self.rollback_deployments.items())
        for service in select_services(services, adopted_rollbacks):
            if self.is_on_good_version(service):
                del targets[service.name]
        return targets

    @property
    def good_deployments(self) -> set[str]:
        """Ids of the deployments that ran the good version before this change."""
        return {version.deployment for version in self.versions.values()}

    @property
    def leftovers(self) -> set[str]:
        """The IDs of the ECS deployments that earlier unfinished executions or rollbacks left."""
        return {*self.leftover_deployment_ids, *deployment_ids(self.rollback_deployments.values())}

    @property
    def may_be_fix(self) -> bool:
        """Whether a version is being deployed that hasn't failed before, and so may be a fix."""
        return self.status is RecordStatus.RUNNING and not (self.failed_in or self.rolls_back)

    @property
    def suspect_deployment_ids(self) -> set[str]:
        """The ECS deployments that haven't proved good: the new targets, and any leftovers of
        earlier executions. Once their tasks are outdated, those are replaced first."""
        new_target_ids = {*deployment_ids(self.forward_targets.values())} - self.good_deployments
        return {*self.leftover_deployment_ids, *new_target_ids}

    @property
    def own_targets(self) -> dict[str, EcsDeploymentRef]:
        """The targets that weren't inherited from an earlier execution."""
        return {
            name: target for name, target in self.targets.items() if target.id not in self.inherited
        }

    @property
    def new_tasks_since(self) -> float:
        """The earliest time at which ECS may have started a task for this deployment.

        ECS doesn't wait for the execution, so this can precede ``began``. A record that reverts
        to the good version counts from the start of the change that it undoes.
        """
        good_ids = self.good_deployments
        creation_times = (
            target.at for target in self.targets.values() if target.id not in good_ids
        )
        undone_change_began = self.unproven_since if self.reverts else None
        return min((undone_change_began or self.began, *creation_times))

    @property
    def is_held_without_failure(self) -> bool:
        """Whether the deployment is only held by a freeze, a timeout or a lost execution."""
        return self.status is RecordStatus.HELD and (self.frozen or self.overdue)

    @property
    def only_restarts(self) -> bool:
        """Whether the deployment is known to just restart the good version. That takes a restart
        request or a target that matches the good version, and no target may differ from it."""
        matches = (
            self.get_good_version(name).is_same(version)
            for name, version in self.target_versions.items()
        )
        is_confirmed = bool(self.restarted_service) or any(matches)
        return is_confirmed and not versions_differ(self.target_versions, self.versions)

    @property
    def restarts_in_outage(self) -> bool:
        """Whether the deployment only redeploys the version on which the cluster went down."""
        is_restart = bool(self.target_versions) and not versions_differ(
            self.target_versions, self.versions
        )
        return self.old_version_was_down and is_restart

    @property
    def has_nothing_to_undo(self) -> bool:
        """Whether a plain restart has failed. The cause is then outside the version, such as a
        changed secret, so a rollback can't fix it."""
        # A failed check or ECS ended the deployment, as opposed to an alarm or an operator.
        has_failed = self.ended_by in (EndedBy.CHECK, EndedBy.ENGINE)
        return has_failed and self.only_restarts and not self.unguardable_reason

    def is_still_held(self, services: Services) -> bool:
        """Whether the deployment is held, and nobody has deployed a service since.

        Every deployment gives a service a new primary ID. The only new IDs that don't end the hold
        are those of the good deployments to which the withdrawn services have returned.
        """
        if self.status is not RecordStatus.HELD:
            return False
        if len(self.primaries_when_held) != len(services):  # a service was added or removed
            return False
        good_ids = (self.get_good_version(name).deployment for name in self.withdrawn)
        expected_ids = {*self.primaries_when_held, *good_ids}
        return all(primary_id in expected_ids for primary_id in list_primary_ids(services))

    def is_held_partway(self, services: Services) -> bool:
        """Whether the deployment is still held, and hasn't reached every node. Even if ECS has
        finished each service, only some of them may be on the good version."""
        mixed = (
            find_unfinished_deployments(services)
            or len({self.is_on_good_version(service) for service in services}) > 1
        )
        return self.is_still_held(services) and bool(mixed or self.withdrawn)

    def explain_hold_options(self, *, twins: bool = False) -> str:
        """Tell the operator how to end the hold. ``twins`` is whether any node has a twin."""
        one_way = bool(self.converted)  # the old version can't read the data any more
        if self.has_nothing_to_undo and not twins:
            return f"{LOOK_OUTSIDE}. Then deploy a fix with your usual tool"
        if self.overdue and not (twins or one_way or self.reverts):
            return "run `quorumshift resume` to continue, or `quorumshift stop` to roll back"
        if self.reverts and not (twins or self.frozen or one_way or self.image_gone):
            return (
                "deploy a good version with your usual tool, or run `quorumshift resume` to "
                "continue"
            )
        return explain_how_to_end_hold(
            self.frozen, twins=twins, one_way=one_way, gone=self.image_gone
        )

    def suggest_hold_command(self, *, twins: bool = False) -> str:
        """Return the command that ends the hold without moving a node to a bad version. Return an
        empty string if the hold ends automatically, or can only be ended by deploying a fix."""
        if self.overdue and not twins:
            return "quorumshift resume"
        needs_no_command = (self.frozen or self.has_nothing_to_undo) and not twins
        if self.converted or self.image_gone or needs_no_command:
            return ""
        # Resuming a rollback leads to the good version, but continuing with twins could lose data.
        return "quorumshift resume" if self.reverts and not twins else "quorumshift stop"

    # Versions

    def get_good_version(self, service: str) -> Version:
        """Return the version to which a service rolls back. Old records only have its revision."""
        return self.versions.get(service) or Version(self.before.get(service, ""))

    def hash_edits(self, services: Services) -> dict[str, str]:
        """Return the hash of the edit that each service has received in this change. An *edit* is
        the settings, other than images, in which the new version differs from the good one."""
        return {
            service.name: service.edit_hash(
                self.get_good_version(service.name), self.target_versions[service.name]
            )
            for service in select_services(
                services, self.target_versions.keys() & self.targets.keys()
            )
        }

    def is_on_good_version(self, service: ServiceState) -> bool:
        """Whether a service is heading for the good version, even if other tasks still run.

        Until a task has pulled the image, its digest is unknown. The version is then assumed to be
        good only if the deployment is the recorded rollback, or nothing suggests that a tag has
        moved.
        """
        good = self.get_good_version(service.name)
        rollback = self.rollback_deployments.get(service.name)
        running_versions = (task.version for task in service.primary_tasks if task.wanted)
        if any(map(good.differs, (service.version, *running_versions))):
            return False
        if good.is_same(service.version) or (rollback and rollback.id == service.primary.id):
            return True
        return not self._tag_may_have_moved(good)

    def _tag_may_have_moved(self, good: Version) -> bool:
        """Whether an image tag of the good version may now point to another image.

        That's so if the new version uses the same tag, and its digest is different or unknown (an
        empty string). An image that's pinned by digest reveals nothing about its tag.
        """
        for image in good.images:
            new_images = (
                image for version in self.target_versions.values() for image in version.images
            )
            new_digests = {
                "" if new_image.pinned else new_image.digest
                for new_image in new_images
                if new_image.name == image.name
            }
            if new_digests and new_digests - {""} != {image.digest}:
                return True
        return False

    def is_rollback_deployed(self, service: ServiceState) -> bool:
        """Whether the service's primary deployment is the recorded rollback and has the good
        images, so that rolling back again would change nothing. If a tag has moved meanwhile, this
        is false, and the next rollback pins the image by digest."""
        has_images = self.get_good_version(service.name).has_images_of(service.version)
        return has_images and self.rollback_deployments.get(service.name) == service.primary

    def has_rollback_target(self, services: Services) -> bool:
        """Whether there's a version to roll back to. There's none if this deployment is itself
        reverting to the good version in every service."""
        return not (self.reverts and self.all_on_good_version(services))

    def list_services_to_roll_back(self, services: Services) -> list[ServiceState]:
        """Return the services that aren't heading for the good version."""
        return [service for service in services if not self.is_on_good_version(service)]

    def all_on_good_version(self, services: Services) -> bool:
        """Whether all of these services are heading for the good version."""
        return not self.list_services_to_roll_back(services)

    def has_leftovers_of_other_version(self, services: Services) -> bool:
        """Whether an earlier, unfinished execution started a task that isn't the good version."""
        return any(
            self.get_good_version(service.name).differs(task.version)
            for service in services
            for task in service.tasks_of(*self.leftover_deployment_ids)
        )

    def is_past_rollback(self, services: Services) -> bool:
        """Whether the deployment is irreversible, and no task of the good version is left. If no
        running tasks are known, it's enough that ECS has finished deploying."""
        tasks = [(service.name, task) for service in services for task in service.wanted_tasks]
        has_old_task = any(
            not self.get_good_version(name).differs(task.version) for name, task in tasks
        )
        if not self.metadata.irreversible:
            return False
        return not has_old_task if tasks else not find_unfinished_deployments(services)

    def annotate_tasks(
        self, service_tasks: Sequence[ServiceTasks], services: Services
    ) -> tuple[ServiceTasks, ...]:
        """Return each service's tasks, annotated with what this record knows about their versions.

        Once a version has failed, only the good version or a fix may replace voters
        (``may_retire``). A fix doesn't wait for the services that it hasn't reached, because the
        team's tool may be waiting for the current service first.
        """
        failed_primaries = {*self.failed_deployment_ids} & {*list_primary_ids(services)}
        requires_good_version = self.status is RecordStatus.ROLLING_BACK or (
            failed_primaries and not self.may_be_fix
        )
        return tuple(
            replace(
                tasks,
                may_retire=service.primary.id not in self.failed_deployment_ids
                and (not requires_good_version or self.is_on_good_version(service)),
                unproven=tasks.outdated & self.find_suspect_tasks(service),
                due=self.due,
                has_failures=any(
                    map(service.list_task_failures, deployment_ids(service.outdated_deployments))
                ),
            )
            for tasks, service in zip(service_tasks, services, strict=True)
        )

    def find_suspect_tasks(self, service: ServiceState) -> set[str]:
        """Return the ARNs of the tasks that haven't proved good: they belong to a suspect
        deployment, differ from the good version, or were created since ``unproven_since``."""
        good = self.get_good_version(service.name)
        suspects = self.suspect_deployment_ids
        since = math.inf if self.unproven_since is None else self.unproven_since
        return {
            task.arn
            for task in service.tasks
            if task.version.deployment in suspects
            or good.differs(task.version)
            or task.created >= since
        }

    def to_deployment(self) -> Deployment:
        """Convert the record to the ``Deployment`` type that all engines share."""
        stopped = self.ended_by is EndedBy.REQUEST or self.status is RecordStatus.SUPERSEDED
        unsuccessful_status = DeploymentStatus.STOPPED if stopped else DeploymentStatus.FAILED
        progress = {
            RecordStatus.RUNNING: DeploymentStatus.RUNNING,
            RecordStatus.SUCCEEDED: DeploymentStatus.SUCCEEDED,
        }
        has_rollback = self.status in (RecordStatus.ROLLING_BACK, RecordStatus.ROLLED_BACK)
        return Deployment(
            id=self.id,
            progress=progress.get(self.status, unsuccessful_status),
            ended_by=self.ended_by,
            message=self.message,
            undone_by=self.id + ROLLBACK_ID_SUFFIX if has_rollback else None,
            revision=self.metadata.revision,
            ignores_alarms=self.ignores_alarms_and_freeze,
            irreversible=self.metadata.irreversible,
            approve=self.metadata.approve,
            replaced_by=self.message if self.status is RecordStatus.SUPERSEDED else None,
        )


def derive_record_id(execution: str) -> str:
    """Derive a record's ID from its execution's ARN. Only the hash of the execution is taken from
    the metadata, so the revision is a placeholder."""
    return f"r-{build_metadata(execution, 'none:0').execution}"
