"""Updates a running execution's record from what ECS shows.

``record.inherited`` has the IDs of the targets from an earlier execution of the same change.
``event.shown`` has the targets that ECS has already listed as primary.

A *target* is an ECS deployment that the record follows, and a *leftover* is a target that an
earlier execution left behind. A *serial* tool updates one service at a time. To *unpin* a service
is to redeploy the team's image tags after a rollback has replaced them with digests.
"""

from dataclasses import replace

from quorumshift.domain.deployment.progress import EndedBy
from quorumshift.domain.ecs.services import ECS_LAG_SECONDS
from quorumshift_guard.decisions.change.irreversible import converts_data_on_start, is_irreversible
from quorumshift_guard.model.events import Observed, TransitionContext
from quorumshift_guard.model.record import DeploymentRecord, RecordStatus
from quorumshift_guard.model.services import (
    EcsDeploymentRef,
    Services,
    ServiceState,
    deployment_ids,
    list_primary_ids,
    primary_by_service,
    select_services,
)
from quorumshift_guard.model.state import GuardState
from quorumshift_guard.model.versions import versions_differ


def follow_ecs(
    state: GuardState, record: DeploymentRecord, event: Observed, context: TransitionContext
) -> DeploymentRecord:
    """Add the services that a tool has updated since the last poll, and detect a rollback or a
    competing deployment."""
    services = context.services
    if record.status is RecordStatus.ROLLING_BACK:
        return _follow_rollback(state, record, services)
    if record.status is not RecordStatus.RUNNING:
        return record
    if event.old_version_is_down:
        record = replace(record, old_version_was_down=True)
    changed = select_services(services, state.find_deployments_to_follow(services))
    updated = [
        service for service in changed if service.primary.id not in record.failed_deployment_ids
    ]
    for service in updated:
        if not _may_follow(record, service):
            return mark_superseded(record, service.primary.name)
    targets = {**primary_by_service(updated), **record.targets, **event.shown}
    record = replace(
        record,
        targets=targets,
        unguardable_reason=record.unguardable_reason or event.unguardable_reason,
    )

    for service in select_services(services, targets):
        target = targets[service.name]
        if service.primary.id == target.id:
            continue
        if _has_replaced_leftover(record, service, target):
            adopted = {**record.targets, service.name: service.primary}
            record = replace(record, targets=adopted)
            if target.id in record.inherited:  # a second update of one service is a new version
                record = replace(record, baked=(), skips=())
            continue
        # DescribeServices is eventually consistent, so the target may just not be visible yet.
        is_overdue = context.now - max(record.began, target.at) >= ECS_LAG_SECONDS
        if service.name in event.shown or service.was_read_after(target) or is_overdue:
            return _handle_replaced_target(record, service, target, services)
    record = record_target_versions(record, context)
    return mark_as_rollback(record) if _has_become_revert(state, record, services) else record


def _may_follow(record: DeploymentRecord, service: ServiceState) -> bool:
    """Whether this execution can adopt the service's primary deployment, or must make way for
    another.

    Restarts and rollbacks check no alarms, so they can't adopt a new version. Nor can a restart
    during an outage, because its failing tasks would count against the fix.
    """
    if record.restarted_service:
        return service.name == record.restarted_service
    if record.started_externally and not record.targets:
        return False  # it was started for deployments that no longer exist
    requires_good_version = record.rolls_back or (
        record.started_externally and record.restarts_in_outage
    )
    return not (
        requires_good_version and record.get_good_version(service.name).differs(service.version)
    )


def _has_replaced_leftover(
    record: DeploymentRecord, service: ServiceState, target: EcsDeploymentRef
) -> bool:
    """Whether this execution should follow the ECS deployment that replaced ``target``, instead of
    being superseded by it.

    A tool that updates the services in turn also replaces targets that came from an earlier
    execution. Such a target is *inherited* if it had finished, and a *leftover* if it hadn't.
    """
    if target.id in record.inherited:
        # That service had finished. Sending it back to the good version undoes the whole change.
        return record.only_restarts or not record.is_on_good_version(service)
    leftovers = record.leftovers
    # If the execution began with only leftovers, its result would name the wrong revision.
    has_own_target = any(
        other.id not in leftovers and other.at <= record.began for other in record.targets.values()
    )
    return (
        target.id in leftovers
        and has_own_target
        and not _was_rolled_back_by_ecs(record, service, target)
    )


def _was_rolled_back_by_ecs(
    record: DeploymentRecord, service: ServiceState, target: EcsDeploymentRef
) -> bool:
    """Whether ECS has rolled the target back, either by making an older deployment primary again or
    by redeploying the good version after the target failed."""
    is_good = not record.get_good_version(service.name).differs(service.version)
    return service.primary.at < target.at or (is_good and bool(service.why_failed(target.id)))


def _handle_replaced_target(
    record: DeploymentRecord, service: ServiceState, target: EcsDeploymentRef, services: Services
) -> DeploymentRecord:
    """Update the record after another ECS deployment has replaced ``target``. If the service was
    rolled back or reverted, roll back the whole deployment. Otherwise the record is superseded."""
    good = record.get_good_version(service.name)
    target_version = record.target_versions.get(service.name)
    was_new = (
        not good.is_same(target_version) if target_version else target.revision != good.revision
    )
    is_reverted = was_new and record.is_on_good_version(service) and not record.only_restarts
    if not (is_reverted or _was_rolled_back_by_ecs(record, service, target)):
        return mark_superseded(record, service.primary.name)
    cause = service.why_failed(target.id) or "requested by ECS or a user"
    why = f"service {service.name} was rolled back: {cause}"
    return begin_rollback(replace(record, ended_by=EndedBy.ENGINE, message=why), services)


def _has_become_revert(state: GuardState, record: DeploymentRecord, services: Services) -> bool:
    """Whether a serial tool has finished undoing an unfinished deployment. While some services
    still had that version, the execution had to be treated as a normal deployment."""
    if not (record.started_externally and record.has_leftovers_of_other_version(services)):
        return False
    all_targets_are_primary = record.find_primary_targets(services) == record.targets
    is_unpinning = any(map(state.needs_unpinning, services))
    return all_targets_are_primary and record.all_on_good_version(services) and not is_unpinning


def _follow_rollback(
    state: GuardState, record: DeploymentRecord, services: Services
) -> DeploymentRecord:
    """Record the deployments that roll back to the good version, unless a new deployment supersedes
    the rollback."""
    for service in services:
        if state.needs_unpinning(service) or _supersedes_rollback(record, service):
            return mark_superseded(record, service.primary.name)
    rollbacks = primary_by_service(filter(record.is_on_good_version, services))
    return replace(record, rollback_deployments={**record.rollback_deployments, **rollbacks})


def _supersedes_rollback(record: DeploymentRecord, service: ServiceState) -> bool:
    """Whether someone has deployed a third version during the rollback. The bad version doesn't
    count, because a serial tool may still be working through its services."""
    name = service.name
    primary = service.primary
    target = record.targets.get(name, primary)
    rollback = record.rollback_deployments.get(name)
    if primary.id in record.failed_deployment_ids:
        return False
    if primary.at <= target.at:  # a service without a target may be getting the fix
        return record.restarts_in_outage and record.get_good_version(name).differs(service.version)
    if record.has_nothing_to_undo and rollback and not service.why_failed(rollback.id):
        return primary.at > rollback.at  # after a failed restart, another restart is the fix
    bad_version = record.target_versions.get(name)
    is_bad = bad_version is not None and bad_version.is_same(service.version)
    # The recorded rollback may be a team's deployment whose tag later resolved to another image.
    is_rollback = primary == rollback and (primary.revision == record.before.get(name) or is_bad)
    if is_rollback or record.is_on_good_version(service):
        return False
    # Either a third revision, or a deployment after the rollback that isn't the bad version.
    if primary.revision != target.revision and record.get_good_version(name).differs(
        service.version
    ):
        return True
    return rollback is not None and primary.at > rollback.at and not is_bad


def record_target_versions(
    record: DeploymentRecord, context: TransitionContext
) -> DeploymentRecord:
    """Record what the targets run: their digests, their edits, and whether they're irreversible. A
    deployment's recorded version is only overwritten by one whose digests are all known."""
    for service in select_services(context.services, record.forward_targets):
        name = service.name
        version = service.version
        recorded = record.target_versions.get(name)
        if record.targets[name].id != version.deployment:
            continue
        if version.is_complete or not (recorded and recorded.deployment == version.deployment):
            record = replace(record, target_versions={**record.target_versions, name: version})
        if edits := service.find_edited_settings(record.get_good_version(name)) - {*record.edits}:
            record = replace(record, edits=(*record.edits, *sorted(edits)))
        if is_irreversible(record, service, context):
            record = replace(record, metadata=replace(record.metadata, irreversible=True))
        if converts_data_on_start(record, service, context) and service.started_tasks:
            # Remember the first service whose data the old version can no longer read.
            record = replace(record, converted=record.converted or name)
    return record


def mark_superseded(record: DeploymentRecord, by: str) -> DeploymentRecord:
    """End a record because another deployment has taken its place."""
    return replace(record, status=RecordStatus.SUPERSEDED, message=by)


def mark_as_rollback(record: DeploymentRecord) -> DeploymentRecord:
    """Mark a running record whose own targets revert to the good version, and remove its approvals
    and other waits. This is stored as ``ignores_alarms_and_freeze`` on an externally started
    record."""
    if record.rolls_back:
        return record
    metadata = replace(record.metadata, irreversible=False, approve=())
    return replace(
        record,
        metadata=metadata,
        ignores_alarms_and_freeze=True,
        irreversible=False,
        lacks_snapshot="",
        paused="",
    )


def begin_rollback(record: DeploymentRecord, services: Services) -> DeploymentRecord:
    """Begin a record's rollback, and mark its targets as failed. If it deployed a new version, the
    targets that the team has already reverted are exempt."""
    failed_ids = dict.fromkeys(
        (*record.failed_deployment_ids, *deployment_ids(record.targets.values()))
    )
    if versions_differ(record.target_versions, record.versions):
        for reverted in list_primary_ids(filter(record.is_on_good_version, services)):
            failed_ids.pop(reverted, None)
    return replace(
        record, status=RecordStatus.ROLLING_BACK, failed_deployment_ids=tuple(failed_ids)
    )
