"""The stored record of a rolling deployment, and what it says about ECS's services.

A deployment of ours covers the deployments of all services, and belongs to one execution. The
services decide what is under way, and the record only who may act on it. ``change`` updates it.
"""

from __future__ import annotations

import math
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace
from enum import StrEnum

from quorumshift.domain.deployment.metadata import DeploymentMetadata, build_metadata
from quorumshift.domain.deployment.progress import Deployment, DeploymentStatus, EndedBy
from quorumshift.domain.messages.failure import LOOK_OUTSIDE, ways_out
from quorumshift.domain.rules import ReplacementReason, Rule
from quorumshift.domain.serialization import KeepsUnknownKeys, stored_as
from quorumshift.guard.model.services import (
    EcsDeploymentRef,
    Services,
    ServiceState,
    ServiceTasks,
    deployment_ids,
    find_unfinished_deployments,
    primaries,
    select,
)
from quorumshift.guard.model.versions import Version, Versions, differ

BACK = "-rollback"
"""What the id of a rollback adds to that of its deployment."""
LAG_SECONDS = 60.0
"""How long ECS may show the state from before a change."""


class RecordStatus(StrEnum):
    """How a deployment stands. ``HELD``: its outdated tasks stay locked until somebody acts."""

    RUNNING = "running"
    SUCCEEDED = "succeeded"
    ROLLING_BACK = "rollingBack"
    ROLLED_BACK = "rolledBack"
    HELD = "held"
    SUPERSEDED = "superseded"


@dataclass(frozen=True, slots=True)
class DeploymentRecord(KeepsUnknownKeys):
    """One deployment of all services. Mappings are by service."""

    id: str
    metadata: DeploymentMetadata = field(metadata=stored_as("mark"))
    began: float
    before: Mapping[str, str]
    """ARN of the revision to roll back to. Releases up to 0.3.0 have no ``versions``."""
    targets: Mapping[str, EcsDeploymentRef] = field(default_factory=dict)
    """ECS's deployments that belong to it."""
    started_externally: bool = field(default=False, metadata=stored_as("foreign"))
    """Somebody else started it."""
    ignores_alarms_and_freeze: bool = field(default=False, metadata=stored_as("ungated"))
    """No alarm or freeze holds it up: its request says so, or it :attr:`restores`."""
    ignores_freeze: bool = False
    ignored_alarms_and_tasks: tuple[str, ...] = field(default=(), metadata=stored_as("excused"))
    """The alarms that an unfinished deployment before it had left firing, and its failed tasks."""
    failed_deployment_ids: tuple[str, ...] = field(default=(), metadata=stored_as("bad"))
    """Ids of ECS's deployments that must not get another node."""
    status: RecordStatus = RecordStatus.RUNNING
    ended_by: EndedBy = EndedBy.NOTHING
    message: str = ""
    held_at: tuple[str, ...] = ()
    """Ids of the primary deployments when it was held. The hold ends with another one."""
    frozen: bool = False
    """It is held only until the freeze ends."""
    overdue: bool = False
    """It is held only because its time has run out, or its execution has ended."""
    resumed: bool = False
    """The operator has ended a hold with it, whatever is wrong now."""
    unguardable_reason: str = field(default="", metadata=stored_as("unfit"))
    """Why ECS cannot make it one node at a time."""
    leftover_deployment_ids: tuple[str, ...] = field(default=(), metadata=stored_as("unproven"))
    """Ids of ECS's deployments that unfinished records before it have left."""
    restarts: str = ""
    """The one service that it deploys again, if that is all it does."""
    due: Mapping[str, ReplacementReason] = field(default_factory=dict)
    """Task → why AWS is going to stop it, if the guard has started it for that."""
    versions: Versions = field(default_factory=dict)
    """The good version, to which a rollback returns."""
    target_versions: Versions = field(default_factory=dict, metadata=stored_as("tried"))
    """What its targets run, as far as that has shown."""
    rollback_deployments: Mapping[str, EcsDeploymentRef] = field(
        default_factory=dict, metadata=stored_as("back")
    )
    """ECS's deployments that belong to its rollback."""
    irreversible: bool = False
    """The request or the configuration says so of any change. ``mark`` says it of this one."""
    converted: str = ""
    """The service whose volume a one-way version has opened first."""
    image_gone: bool = False
    """It is held because the registry has lost an image of the good version."""
    after: str = ""
    """The id of the record before it."""
    paused: str = ""
    """Who has paused it, and why."""
    skips: tuple[Rule, ...] = ()
    """The rules that the operator lets it pass."""
    repeats: int = 0
    """How often its version was rolled back before, if that keeps it from every node."""
    failed_in: tuple[str, ...] = ()
    """The services in which its version has failed before. It must pass there first."""
    unproven_since: float | None = None
    """When the last change began, if the tasks that have started since are in doubt."""
    edits: tuple[str, ...] = ()
    """The names of the settings that it changes."""
    inherited: tuple[str, ...] = ()
    """Ids of those targets that come from an earlier part of its change; see ``change``."""
    baked: tuple[str, ...] = ()
    """What the bakes of the finished parts of its change have proven; see ``baking``."""
    withdrawn: Versions = field(default_factory=dict)
    """What was taken back from untouched services, and is deployed again when it goes on."""
    snapshot_is_old: bool = False
    """It lacks a snapshot only because it has waited since the last one."""
    lacks_snapshot: str = ""
    """Why the snapshot that it waits for was not saved."""
    old_version_was_down: bool = False
    """The cluster was down on the old version, so a rollback to that version must bake."""
    not_restored: Mapping[str, tuple[str, ...]] = field(default_factory=dict)
    """The service settings that ECS refused to roll back."""

    @property
    def is_open(self) -> bool:
        """Whether an execution should be following it."""
        return self.status in (RecordStatus.RUNNING, RecordStatus.ROLLING_BACK)

    @property
    def is_finished(self) -> bool:
        """Whether it left all services on one side."""
        return self.status in (RecordStatus.SUCCEEDED, RecordStatus.ROLLED_BACK)

    @property
    def paused_by(self) -> str:
        """Who has paused it, and why, if that holds it now."""
        return self.paused if self.status is RecordStatus.RUNNING else ""

    @property
    def restores(self) -> bool:
        """Whether its own targets undo an earlier execution, which is reported as "Restored".
        Older releases read this combination of fields. Decisions use :attr:`rolls_back`."""
        return self.started_externally and self.ignores_alarms_and_freeze

    @property
    def rolls_back(self) -> bool:
        """Whether it leads back to the good version, whoever started that."""
        return self.restores or self.status in (RecordStatus.ROLLING_BACK, RecordStatus.ROLLED_BACK)

    @property
    def forward_targets(self) -> Mapping[str, EcsDeploymentRef]:
        """The targets that a rollback would undo."""
        return {} if self.restores else self.targets

    @property
    def rollback_targets(self) -> Mapping[str, EcsDeploymentRef]:
        """The deployments that lead back to the good version."""
        return (
            {**self.rollback_deployments, **self.targets}
            if self.restores
            else self.rollback_deployments
        )

    def shown_targets(self, services: Services) -> dict[str, EcsDeploymentRef]:
        """Return the targets that ECS shows as their service's primary deployment."""
        return {
            service.name: self.targets[service.name]
            for service in select(services, self.targets)
            if service.primary.id == self.targets[service.name].id
        }

    def judged_targets(self, services: Services) -> dict[str, EcsDeploymentRef]:
        """Return the targets whose failures count against the version that is being deployed. A
        failing rollback that this execution has taken over says nothing about that version."""
        targets = dict(self.forward_targets) if self.status is RecordStatus.RUNNING else {}
        for service in select(services, dict(targets.items() & self.rollback_deployments.items())):
            if self.is_back(service):
                del targets[service.name]
        return targets

    @property
    def good_deployments(self) -> set[str]:
        """Ids of the deployments that ran the good version before this change."""
        return {version.deployment for version in self.versions.values()}

    @property
    def leftovers(self) -> set[str]:
        """Ids of the deployments that unfinished executions before it have left behind."""
        return {*self.leftover_deployment_ids, *deployment_ids(self.rollback_deployments.values())}

    @property
    def may_be_fix(self) -> bool:
        """Whether it is deploying a version that has not failed before."""
        return self.status is RecordStatus.RUNNING and not (self.failed_in or self.rolls_back)

    @property
    def suspects(self) -> set[str]:
        """Ids of the deployments whose tasks go first once they are outdated."""
        own = {*deployment_ids(self.forward_targets.values())} - self.good_deployments
        return {*self.leftover_deployment_ids, *own}

    @property
    def own_targets(self) -> dict[str, EcsDeploymentRef]:
        """Those that it has not inherited."""
        return {
            name: target for name, target in self.targets.items() if target.id not in self.inherited
        }

    @property
    def since(self) -> float:
        """From when tasks have started for it."""
        good = self.good_deployments
        made = (target.at for target in self.targets.values() if target.id not in good)
        before = self.unproven_since if self.restores else None  # ECS has not waited for it
        return min((before or self.began, *made))

    @property
    def only_waits(self) -> bool:
        """Whether it is held although nothing speaks against its version."""
        return self.status is RecordStatus.HELD and (self.frozen or self.overdue)

    @property
    def only_restarts(self) -> bool:
        """Whether its tasks have shown that they run the good version, as before."""
        same = (self.good(name).is_same(version) for name, version in self.target_versions.items())
        is_shown = bool(self.restarts) or any(same)
        return is_shown and not differ(self.target_versions, self.versions)

    @property
    def restarts_in_outage(self) -> bool:
        """Whether it only redeploys the version on which the cluster went down."""
        is_restart = bool(self.target_versions) and not differ(self.target_versions, self.versions)
        return self.old_version_was_down and is_restart

    @property
    def has_nothing_to_undo(self) -> bool:
        """Whether it has failed for a cause that no version holds, such as a secret."""
        has_failed = self.ended_by in (EndedBy.CHECK, EndedBy.ENGINE)
        return has_failed and self.only_restarts and not self.unguardable_reason

    def holds(self, services: Services) -> bool:
        """Whether it is held, and nobody has deployed a service since."""
        if self.status is not RecordStatus.HELD or len(self.held_at) != len(services):
            return False
        kept = {*self.held_at, *(self.good(name).deployment for name in self.withdrawn)}
        return kept >= {*primaries(services)}

    def holds_mixed(self, services: Services) -> bool:
        """Whether it :meth:`holds`, and is unfinished. ECS may call every service finished."""
        mixed = (
            find_unfinished_deployments(services)
            or len({self.is_back(service) for service in services}) > 1
        )
        return self.holds(services) and bool(mixed or self.withdrawn)

    def explain_hold_options(self, *, twins: bool = False) -> str:
        """Return how its hold ends. ``twins``: nodes run twice."""
        one_way = bool(self.converted)
        if self.has_nothing_to_undo and not twins:
            return f"{LOOK_OUTSIDE}. Then deploy a fix with your usual tool"
        if self.overdue and not (twins or one_way or self.restores):
            return "run `quorumshift resume` to continue, or `quorumshift stop` to roll back"
        if self.restores and not (twins or self.frozen or one_way or self.image_gone):
            return (
                "deploy a good version with your usual tool, or run `quorumshift resume` to "
                "continue"
            )
        return ways_out(self.frozen, twins=twins, one_way=one_way, gone=self.image_gone)

    def suggest_hold_command(self, *, twins: bool = False) -> str:
        """Return the command of :meth:`explain_hold_options` that gives no node to a bad version; empty: the
        hold ends by itself, or needs a fix."""
        if self.overdue and not twins:
            return "quorumshift resume"
        needs_none = (self.frozen or self.has_nothing_to_undo) and not twins
        if self.converted or self.image_gone or needs_none:
            return ""
        return "quorumshift resume" if self.restores and not twins else "quorumshift stop"

    # Versions

    def good(self, service: str) -> Version:
        """Return the version to which a service goes back."""
        return self.versions.get(service) or Version(self.before.get(service, ""))

    def edit_hashes(self, services: Services) -> dict[str, str]:
        """Return the hash of the edit that each service has received in this change."""
        return {
            service.name: service.edit_hash(
                self.good(service.name), self.target_versions[service.name]
            )
            for service in select(services, self.target_versions.keys() & self.targets.keys())
        }

    def is_back(self, service: ServiceState) -> bool:
        """Whether a service heads for the good version. Before a task has pulled a tag, that is
        believed only if the tag has no reason to have moved, or the deployment is ours."""
        good = self.good(service.name)
        ours = self.rollback_deployments.get(service.name)
        running = (task.version for task in service.current if task.wanted)
        if any(map(good.differs, (service.version, *running))):
            return False
        if good.is_same(service.version) or (ours and ours.id == service.primary.id):
            return True
        return not self._tag_may_have_moved(good)

    def _tag_may_have_moved(self, good: Version) -> bool:
        """Whether the new version uses a tag of the good one, and has not shown the same digest.
        A pinned image shows nothing about its tag."""
        for image in good.images:
            images = (
                image for version in self.target_versions.values() for image in version.images
            )
            pulled = {
                "" if tried_image.pinned else tried_image.digest
                for tried_image in images
                if tried_image.name == image.name
            }
            if pulled and pulled - {""} != {image.digest}:
                return True
        return False

    def was_sent_back(self, service: ServiceState) -> bool:
        """Whether its rollback has the good images, so that a second call would be the same. If a
        tag has moved meanwhile, the next one pins it."""
        has_images = self.good(service.name).has_images_of(service.version)
        return has_images and self.rollback_deployments.get(service.name) == service.primary

    def has_way_back(self, services: Services) -> bool:
        """Whether a rollback helps. A rollback has nothing better behind it."""
        return not (self.restores and self.is_back_everywhere(services))

    def not_back(self, services: Services) -> list[ServiceState]:
        """Return the services that aren't heading for the good version."""
        return [service for service in services if not self.is_back(service)]

    def is_back_everywhere(self, services: Services) -> bool:
        """Whether all of these services are heading for the good version."""
        return not self.not_back(services)

    def follows_other_version(self, services: Services) -> bool:
        """Whether an unfinished execution before it has started a task of another version."""
        return any(
            self.good(service.name).differs(task.version)
            for service in services
            for task in service.tasks_of(*self.leftover_deployment_ids)
        )

    def is_final(self, services: Services) -> bool:
        """Whether it is irreversible, and no task of the good version is left."""
        tasks = [(service.name, task) for service in services for task in service.wanted]
        old = any(not self.good(name).differs(task.version) for name, task in tasks)
        return self.metadata.irreversible and not (
            old if tasks else find_unfinished_deployments(services)
        )

    def mark_tasks(
        self, service_tasks: Sequence[ServiceTasks], services: Services
    ) -> tuple[ServiceTasks, ...]:
        """Add to the tasks of each service what this record knows of their versions. Once a
        version is known as bad, only the good one gets votes, or a fix. A fix does not wait for
        the services that it has yet to reach: its tool may be waiting for this one."""
        is_bad_left = {*self.failed_deployment_ids} & {*primaries(services)}
        only_back = self.status is RecordStatus.ROLLING_BACK or (
            is_bad_left and not self.may_be_fix
        )
        return tuple(
            replace(
                tasks,
                may_retire=service.primary.id not in self.failed_deployment_ids
                and (not only_back or self.is_back(service)),
                unproven=tasks.outdated & self.suspect_tasks(service),
                due=self.due,
                has_failures=any(map(service.failures, deployment_ids(service.replaced))),
            )
            for tasks, service in zip(service_tasks, services, strict=True)
        )

    def suspect_tasks(self, service: ServiceState) -> set[str]:
        """Return the tasks that started for a change which has not ended well."""
        good = self.good(service.name)
        suspects = self.suspects
        since = math.inf if self.unproven_since is None else self.unproven_since
        return {
            task.arn
            for task in service.tasks
            if task.version.deployment in suspects
            or good.differs(task.version)
            or task.created >= since
        }

    def deployment(self) -> Deployment:
        """Return it in the form that all engines share."""
        stopped = self.ended_by is EndedBy.REQUEST or self.status is RecordStatus.SUPERSEDED
        ended = DeploymentStatus.STOPPED if stopped else DeploymentStatus.FAILED
        progress = {
            RecordStatus.RUNNING: DeploymentStatus.RUNNING,
            RecordStatus.SUCCEEDED: DeploymentStatus.SUCCEEDED,
        }
        undone = self.status in (RecordStatus.ROLLING_BACK, RecordStatus.ROLLED_BACK)
        return Deployment(
            id=self.id,
            progress=progress.get(self.status, ended),
            ended_by=self.ended_by,
            message=self.message,
            undone_by=self.id + BACK if undone else None,
            revision=self.metadata.revision,
            ignores_alarms=self.ignores_alarms_and_freeze,
            irreversible=self.metadata.irreversible,
            approve=self.metadata.approve,
            replaced_by=self.message if self.status is RecordStatus.SUPERSEDED else None,
        )


def id_for(execution: str) -> str:
    """Return the id of the deployment of an execution (its ARN)."""
    return f"r-{build_metadata(execution, 'none:0').execution}"
