"""Carries a change over from one execution's record to the next.

That happens in two situations. Either the previous execution *succeeded* and the tool has moved on
to its next service, or it was left *unfinished* because it was held or superseded.

A *serial* tool updates one service at a time. When it moves on, the next service is treated as
follows (30 minutes is the length of the *watch* that follows each deployment):

- With the same images and edit, within 30 minutes, it skips the bake unless a node has failed
  since, and is rolled back with the earlier services.
- With a different value for the same setting, within 30 minutes, it bakes again, but is still
  rolled back with the earlier services.
- After more than 30 minutes, it bakes again, and only ``quorumshift rollback`` undoes it together
  with the earlier services.

A forced deployment (``--force-new-deployment``) restarts a service without changing it, so the
guard relies on timing to tell whether two restarts are related. The next service skips the bake
only if its restart begins within 90 seconds after the previous service's restart finished.
"""

from collections.abc import Collection
from dataclasses import replace

from quorumshift.domain.rules import ReplacementReason, Rule
from quorumshift_guard.decisions.change.comparison import Change
from quorumshift_guard.model.events import Requested, TransitionContext
from quorumshift_guard.model.record import DeploymentRecord, RecordStatus
from quorumshift_guard.model.services import (
    Services,
    deployment_ids,
    list_primary_ids,
    select_services,
)
from quorumshift_guard.model.state import GuardState
from quorumshift_guard.model.versions import versions_differ

_NEXT_RESTART_SECONDS = 90.0
"""A serial tool notices within a minute that a service is stable, and moves on."""


def find_record_to_continue(
    state: GuardState, event: Requested, context: TransitionContext
) -> DeploymentRecord | None:
    """Return the previous record if the requested execution continues its change.

    An unfinished record is continued as long as ECS has a deployment to follow. A finished one is
    only continued when the same change moves on to other services.
    """
    previous = state.record
    services = context.services
    changed = state.find_deployments_to_follow(services)
    if previous is None or not previous.is_finished:
        return previous if changed else None
    # Only another tool splits an update over several executions.
    if previous.started_externally and event.request.follow:
        return find_earlier_part(state, services, changed, context.now)
    if previous.due and event.due:  # the guard also restarts one service at a time for maintenance
        return find_earlier_part(state, services, [str(event.request.restart)], context.now)
    return None


def find_earlier_part(
    state: GuardState, services: Services, names: Collection[str], now: float
) -> DeploymentRecord | None:
    """Return the previous record if the services in ``names`` are the next to receive its change.

    That record must have succeeded without touching these services, and its watch must still be
    active or have found a failure.
    """
    previous = state.record
    watch = state.watch
    if not (
        previous
        and watch
        and watch.deployment == previous.id
        and previous.status is RecordStatus.SUCCEEDED
    ):
        return None
    is_recent = watch.failure or watch.is_active(now)
    are_other_services = names and previous.targets.keys().isdisjoint(names)
    if previous.rolls_back or not (is_recent and are_other_services):
        return None
    change = Change.from_services(state, select_services(services, names))
    return previous if change.extends(Change.from_record(previous, services)) else None


def continue_change(
    previous: DeploymentRecord,
    new: DeploymentRecord,
    state: GuardState,
    services: Services,
    *,
    automatic: bool,
) -> DeploymentRecord:
    """Return the record of an execution that continues ``previous``.

    Every field carries over unless it's listed here. ``new`` is the record that the request alone
    would produce. ``automatic`` is false if an operator made the request.
    """
    record = replace(
        previous,
        # These describe the new execution and its request.
        id=new.id,
        after=new.after,
        began=new.began,
        metadata=new.metadata,
        before=new.before,
        versions=new.versions,
        started_externally=new.started_externally,
        initiator=new.initiator,
        restarted_service=new.restarted_service,
        due=new.due,
        ignores_alarms_and_freeze=new.ignores_alarms_and_freeze,
        ignores_freeze=new.ignores_freeze,
        irreversible=new.irreversible,
        unguardable_reason=new.unguardable_reason,
        lacks_snapshot=new.lacks_snapshot,
        snapshot_is_old=False,
        skips=tuple(rule for rule in previous.skips if rule is not Rule.SNAPSHOT),
        # These describe how the previous execution ended.
        status=RecordStatus.RUNNING,
        ended_by=new.ended_by,
        message="",
        primaries_when_held=(),
        frozen=False,
        overdue=False,
        image_gone=False,
        # ``rejections`` works these out for each execution.
        repeats=0,
        failed_in=(),
        # A more recent failure takes precedence.
        unproven_since=new.unproven_since or previous.unproven_since,
    )
    change = Change.from_services(state, select_services(services, new.targets))

    if previous.is_finished:
        has_same_values = change.has_values_of(Change.from_record(previous, services))
        if not (has_same_values and _bake_still_counts(previous, new, state)):
            record = replace(record, baked=(), skips=())
        if has_same_values and state.has_failed_late and not previous.only_restarts:
            # These values failed during the watch, so they must first pass in those services.
            record = replace(record, failed_in=tuple(previous.targets))
        failed_tasks = _list_failed_tasks(select_services(services, previous.targets))
        ignored = {*previous.ignored_alarms_and_tasks, *failed_tasks}
        return replace(
            record,
            # The finished services remain targets, so that a rollback covers them.
            targets={**previous.targets, **new.targets},
            inherited=deployment_ids(previous.targets.values()),
            ignored_alarms_and_tasks=tuple(sorted(ignored)),
            skips=new.skips or record.skips,
        )

    is_resume = new.started_externally and not automatic
    if not automatic or versions_differ(change.after, previous.target_versions):
        record = replace(record, paused="")  # the operator has acted, or this may be the fix
    if not is_resume:
        record = replace(record, skips=new.skips)  # they were only granted to that deployment
    # ``withdrawn`` has the versions that a hold cancelled, for ``resume`` to redeploy.
    if not (new.started_externally and previous.is_still_held(services)):
        record = replace(record, withdrawn={})  # a newer deployment takes their place
    if not previous.all_on_good_version(services):
        record = replace(record, not_reverted={})  # this isn't the same rollback any more
    # A failed deployment stays blocked unless the operator resumes it. Where ECS has already
    # completed it, it remains a target, and only its future failures count against a fix.
    settled = [service for service in services if not service.outdated_deployments]
    failed_ids = (
        {*previous.failed_deployment_ids} - {*list_primary_ids(settled)} if automatic else set()
    )
    if previous.restarts_in_outage and versions_differ(change.after, change.before):
        # Failing restarts aren't part of the fix.
        failed_ids |= {*deployment_ids(previous.targets.values())}
    to_reassess = [
        service
        for service in settled
        if previous.failed_deployment_ids and service.primary.id in previous.suspect_deployment_ids
    ]
    if previous.is_past_rollback(services):
        # Its tasks were left to fail, and the fix may not have reached their service yet.
        unreached = deployment_ids(previous.targets.values())
        to_reassess += [service for service in services if service.primary.id in unreached]
    active_ids = {target.id for service in services for target in service.active_deployments}
    return replace(
        record,
        targets={
            name: target
            for name, target in new.targets.items()
            if name not in record.withdrawn and target.id not in failed_ids
        },
        failed_deployment_ids=tuple(sorted(failed_ids)),
        rollback_deployments=previous.rollback_targets,
        leftover_deployment_ids=tuple(
            sorted(active_ids.intersection(previous.suspect_deployment_ids))
        ),
        ignored_alarms_and_tasks=_list_failed_tasks(services if is_resume else to_reassess),
        resumed=not automatic,
        # Nothing that an unfinished execution deployed counts as proven.
        inherited=(),
        baked=(),
        edits=(),
    )


def _list_failed_tasks(services: Services) -> tuple[str, ...]:
    """Return the tasks that have already failed, which don't count against the new execution."""
    return tuple(task.arn for service in services for task in service.primary_tasks if task.failure)


def _bake_still_counts(
    previous: DeploymentRecord, new: DeploymentRecord, state: GuardState
) -> bool:
    """Whether the previous execution's bake counts for the next service. It doesn't if a node has
    failed since.

    ECS doesn't show why a service is restarted, so two restarts only share a bake if one directly
    follows the other. When AWS retires tasks, there's time to bake each service.
    """
    if (
        state.watch is None
        or state.has_failed_late
        or ReplacementReason.RETIRING in new.due.values()
    ):
        return False
    return (
        not previous.only_restarts
        or new.began - state.watch.deployment_ended_at <= _NEXT_RESTART_SECONDS
    )
