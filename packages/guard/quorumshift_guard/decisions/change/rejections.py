"""Remembers the last version that a tool deployed and that failed.

A rollback leaves a service stable, so a script may take the bad version on to the next one. A tool
that enforces its own state simply deploys it again. Each attempt takes a node down. So the version
must first pass in a service where it failed, and a third attempt is held before its first node.
"""

from dataclasses import replace

from quorumshift.domain.deployment.progress import EndedBy
from quorumshift_guard.decisions.change.comparison import Change
from quorumshift_guard.model.record import DeploymentRecord, RecordStatus
from quorumshift_guard.model.services import Services, deployment_ids, select_services
from quorumshift_guard.model.state import GuardState, RejectedVersion
from quorumshift_guard.model.versions import versions_differ

MAX_ATTEMPTS = 2


def update_rejected_version(
    rejected: RejectedVersion | None, record: DeploymentRecord, services: Services
) -> RejectedVersion | None:
    """Return the rejected version to store after this record's latest event.

    An external deployment's new version is rejected if it fails or is stopped, but only an
    automatic rollback uses up an attempt. A successful deployment clears the rejection if it
    covered a service where the version had failed.
    """
    # Ignore a record that only rolls back or restarts, or that has already been counted.
    if (
        not record.forward_targets
        or record.restarted_service
        or (rejected and rejected.last == record.id)
    ):
        return rejected
    if rejected and record.status is RecordStatus.SUCCEEDED:
        fixed_services = record.targets.keys() & {*(rejected.failed_in or record.targets)}
        return None if fixed_services else rejected
    if (
        not (record.started_externally and record.ended_by)
        or record.status is RecordStatus.SUPERSEDED
    ):
        return rejected
    change = Change.from_record(record, services)
    if not versions_differ(change.after, change.before):
        return rejected
    tries = rejected.tries if rejected and change.repeats(rejected) else 0
    if record.rolls_back and record.ended_by is not EndedBy.REQUEST:
        tries += 1
    failed_in = (
        _list_services_with_tasks(record, services) or record.failed_in or tuple(record.targets)
    )
    values = (
        Change.from_record(record, select_services(services, failed_in)).values or change.values
    )
    return RejectedVersion(
        versions=change.after,
        last=record.id,
        tries=tries,
        failed_in=failed_in,
        edits=record.edits,
        edit_hashes=tuple(sorted(values)),
    )


def mark_repeat(
    state: GuardState,
    record: DeploymentRecord,
    unfinished: DeploymentRecord | None,
    services: Services,
) -> DeploymentRecord:
    """If a new record deploys the rejected version again, note where that version failed, and
    whether it has used up its attempts. Deployments that a hold left behind aren't a new attempt.
    """
    rejected = state.rejected
    if rejected is None or record.rolls_back:
        return record
    leftovers = {}
    if unfinished and (unfinished.status is RecordStatus.HELD or unfinished.rolls_back):
        leftovers = dict(record.targets.items() & unfinished.targets.items())
    change = Change.from_services(
        state, select_services(services, record.targets.keys() - leftovers.keys())
    )
    if not change.repeats(rejected):
        return record
    return replace(
        record,
        repeats=rejected.tries if rejected.tries >= MAX_ATTEMPTS else 0,
        failed_in=rejected.failed_in if change.has_failed_values(rejected) else (),
        inherited=(*record.inherited, *sorted(deployment_ids(leftovers.values()))),
    )


def _list_services_with_tasks(record: DeploymentRecord, services: Services) -> tuple[str, ...]:
    """Return the services in which ECS has started a task for this record."""
    target_ids = deployment_ids(record.targets.values())
    return tuple(service.name for service in services if service.tasks_of(*target_ids))
