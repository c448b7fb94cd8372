"""Creates the record for a new execution, or refuses its request.

A *change* is what the team wants to deploy, and can span several records. An ``as_served`` request
redeploys image digests that ran before. ``withdrawn`` lists the services in which a held deployment
was cancelled because its locks were expiring.

A record's *targets* are the ECS deployments that it follows. A ``follow`` request tracks what the
team's own tool has deployed. The *watch* monitors the nodes after a deployment has finished.
"""

from dataclasses import replace

from quorumshift.domain.deployment.metadata import build_metadata
from quorumshift.domain.deployment.origin import format_origin
from quorumshift.domain.request.request import PREVIOUS, REPLACE
from quorumshift.domain.rules import Rule
from quorumshift.domain.text import and_list
from quorumshift_guard.decisions.change import history, rejections
from quorumshift_guard.decisions.change.continuation import continue_change, find_record_to_continue
from quorumshift_guard.decisions.change.follow import (
    mark_as_rollback,
    mark_superseded,
    record_target_versions,
)
from quorumshift_guard.decisions.change.irreversible import why_rollback_impossible
from quorumshift_guard.model.events import Outcome, Requested, TransitionContext
from quorumshift_guard.model.record import DeploymentRecord, derive_record_id
from quorumshift_guard.model.services import (
    EcsDeploymentRef,
    Services,
    deployment_ids,
    find_unfinished_deployments,
    list_primary_ids,
    select_services,
)
from quorumshift_guard.model.state import GuardState

_BUSY_ADVICE = "Wait for it to finish or stop it, then deploy again"


def on_requested(state: GuardState, event: Requested, context: TransitionContext) -> Outcome:
    """Create the execution's record, continuing the previous record's change if there is one.

    For an external deployment, also work out whether it's a rollback, or a repeat of a version that
    has failed. A retried request finds its own record and changes nothing.
    """
    services = context.services
    if state.record and state.record.id == derive_record_id(event.execution):
        return Outcome(state)
    if refusal := _why_refused(state.record, event, context):
        return Outcome(state, refusal=refusal)

    previous = find_record_to_continue(state, event, context)
    stored_state = state
    unfinished = previous
    if previous and previous.is_finished:
        state = history.reopen_change(state, previous)
        unfinished = None
    record = _build_record(state, event, context)
    if record.started_externally:
        record = replace(
            record, targets=_find_targets_to_follow(stored_state, unfinished, services)
        )
    if previous:
        record = continue_change(
            previous, record, stored_state, services, automatic=event.automatic
        )
    ignored_alarms = _list_alarms_to_ignore(state, unfinished, event, services)
    record = replace(
        record, ignored_alarms_and_tasks=(*ignored_alarms, *record.ignored_alarms_and_tasks)
    )
    if not record.started_externally:
        return Outcome(replace(state, record=record_target_versions(record, context), pins={}))

    # A withdrawn service shows the good version, which must not be mistaken for a rollback.
    if not record.withdrawn:
        record = _mark_if_rollback_or_superseded(state, record, unfinished, event, services)
    if not event.automatic:  # the operator wants this version, however often it has failed
        state = replace(state, rejected=None)
    record = record_target_versions(record, context)
    record = rejections.mark_repeat(state, record, unfinished, services)
    return Outcome(replace(state, record=record))


def _why_refused(
    previous: DeploymentRecord | None, event: Requested, context: TransitionContext
) -> str:
    """Return why the request is refused, or an empty string.

    Any deployment may take over from a held one. A restart may not, because it would follow the
    other services' deployments without checking any alarms.
    """
    request = event.request
    deploying = find_unfinished_deployments(context.services)
    held = previous if previous and previous.is_still_held(context.services) else None
    takes_over = request.follow or (not request.restart and (held or request.when_busy == REPLACE))
    if previous and previous.is_open:
        return describe_open_deployment(previous)
    if deploying and not takes_over:
        return f"ECS is already deploying {and_list(sorted(deploying))}. {_BUSY_ADVICE}"
    # Refuse a rollback once an irreversible upgrade has opened a node's data.
    if held and held.converted and (request.as_served or request.task_definition == PREVIOUS):
        return f"{why_rollback_impossible(held, context)}. Next: {held.explain_hold_options()}"
    return ""


def describe_open_deployment(record: DeploymentRecord) -> str:
    """Explain that this deployment blocks a new one, and who started it."""
    origin = format_origin(record.initiator, is_external=record.started_externally)
    return f"deployment {record.id} is in progress{origin}. {_BUSY_ADVICE}"


def _build_record(
    state: GuardState, event: Requested, context: TransitionContext
) -> DeploymentRecord:
    """Build a record from the request alone, without carrying over an earlier execution's progress.

    The metadata has room for one revision, so it describes the first service. Its ``irreversible``
    means that this deployment is known to make an irreversible change, while the record's only
    stores what was requested. ``after`` links the record to the previous one.
    """
    request = event.request
    first_service = context.services[0]
    good = {service.name: state.good[service.name] for service in context.services}
    is_rollback = request.is_explicit_rollback or request.as_served
    return DeploymentRecord(
        id=derive_record_id(event.execution),
        metadata=build_metadata(
            event.execution,
            first_service.primary.revision if request.follow or request.restart else event.revision,
            good[first_service.name].revision,
            irreversible=event.irreversible,
            approve=request.approval,
            previous_digest=good[first_service.name].digest_of_tag,
        ),
        began=context.now,
        before={name: version.revision for name, version in good.items()},
        started_externally=bool(request.follow),
        initiator=request.initiator,
        ignores_alarms_and_freeze=request.ignore_alarms,
        ignores_freeze=bool(request.override_freeze) or request.is_explicit_rollback,
        skips=(Rule.BAKING,) if request.skip_bake else (),
        lacks_snapshot=event.lacks_snapshot,
        unguardable_reason=event.unguardable_reason,
        unproven_since=_find_unproven_since(state, context),
        restarted_service=request.restart or "",
        due=event.due,
        versions=good,
        irreversible=request.irreversible and not is_rollback,
        after=state.record.id if state.record else "",
    )


def _find_unproven_since(state: GuardState, context: TransitionContext) -> float | None:
    """Return when the last change began, if the tasks that it started are still in doubt.

    That's the case if one has failed, or if a rollback started them less than a bake ago. They are
    replaced first, so that two doubtful nodes never run at once.
    """
    previous = state.record
    watch = state.watch
    if watch is None:
        return None
    if watch.failure:
        return watch.tasks_created_since
    is_recent = context.now - watch.deployment_ended_at < context.bake_seconds
    if previous and previous.rolls_back and watch.deployment == previous.id and is_recent:
        return previous.new_tasks_since
    return None


def _find_targets_to_follow(
    state: GuardState, unfinished: DeploymentRecord | None, services: Services
) -> dict[str, EcsDeploymentRef]:
    """Return the ECS deployments that need an execution.

    This includes the successors of a superseded execution's targets. If a node was already down,
    ECS may have completed one without waiting for a lock, but its task must still bake.
    """
    targets = state.find_deployments_to_follow(services)
    if unfinished and not unfinished.failed_deployment_ids:
        for service in select_services(services, unfinished.targets):
            if service.primary.at > unfinished.targets[service.name].at:
                targets[service.name] = service.primary
    return targets


def _mark_if_rollback_or_superseded(
    state: GuardState,
    record: DeploymentRecord,
    previous: DeploymentRecord | None,
    event: Requested,
    services: Services,
) -> DeploymentRecord:
    """Mark the record as a rollback, or as superseded, if that's what ECS shows. ECS may have
    replaced the deployment that triggered this execution, or even finished rolling it back."""
    if any(map(state.needs_unpinning, services)):
        return record  # the guard is about to redeploy the team's tag, which may be a fix
    is_revision_gone = all(service.primary.revision != event.revision for service in services)
    if _is_rollback(record, previous, services, is_revision_gone=is_revision_gone):
        return mark_as_rollback(
            replace(record, unproven_since=previous.new_tasks_since) if previous else record
        )
    return mark_superseded(record, "a later deployment") if is_revision_gone else record


def _is_rollback(
    record: DeploymentRecord,
    previous: DeploymentRecord | None,
    services: Services,
    *,
    is_revision_gone: bool,
) -> bool:
    """Whether the targets undo an unfinished deployment. Deploying the good version is otherwise
    just a restart, which needs the usual approvals.

    ``is_revision_gone`` means that no service is deploying the revision that triggered this
    execution any more.
    """
    targeted = select_services(services, record.targets)
    is_after_failure = False
    if previous and targeted:
        if (
            record.targets.items() <= record.rollback_deployments.items()
            and record.all_on_good_version(targeted)
        ):
            return True  # the previous execution recorded these deployments as its rollback
        if previous.is_held_without_failure and record.targets.items() <= previous.targets.items():
            return False  # it resumes after a freeze or a deadline
        previous_ids = {
            *deployment_ids(previous.targets.values()),
            *deployment_ids(previous.rollback_deployments.values()),
        }
        known_ids = previous_ids | previous.good_deployments
        if previous.has_nothing_to_undo and not known_ids.issuperset(list_primary_ids(targeted)):
            return False  # after a failed restart, another restart is the fix
        is_after_failure = bool(previous.failed_deployment_ids)
    undone_versions = {
        service.name: task.version
        for service in targeted
        for task in service.tasks_of(*deployment_ids(service.outdated_deployments))
        if record.get_good_version(service.name).differs(task.version)
        or service.why_failed(task.version.deployment)
    }
    # The record needs the replaced versions to tell whether an image tag has moved.
    record = replace(record, target_versions={**record.target_versions, **undone_versions})
    return (
        is_after_failure or bool(undone_versions) or is_revision_gone
    ) and record.all_on_good_version(targeted)


def _list_alarms_to_ignore(
    state: GuardState, unfinished: DeploymentRecord | None, event: Requested, services: Services
) -> tuple[str, ...]:
    """Return the firing alarms that this deployment can't have caused, or is asked to ignore."""
    is_overridden = event.request.ignore_firing_alarms
    if (
        is_overridden
        or state.has_failed_late
        or (unfinished and _may_have_caused_alarms(unfinished))
    ):
        return event.firing_alarms
    if unfinished or not event.request.follow:
        return ()
    # Like ECS, ignore the alarms that fired before the deployment began. That can be minutes
    # before this execution did.
    start_times = (
        target.at
        for service in services
        for target in service.active_deployments
        if target.id != state.good[service.name].deployment
    )
    earliest_start = min(start_times, default=0.0)
    return tuple(name for name, since in event.firing_since.items() if since < earliest_start)


def _may_have_caused_alarms(previous: DeploymentRecord) -> bool:
    """Whether an unfinished deployment has failed, or began under an alarm itself. If it was merely
    superseded, a firing alarm may be its successor's fault. A hold for a freeze (``frozen``) never
    counts."""
    return not previous.frozen and bool(
        previous.ended_by or previous.failed_deployment_ids or previous.ignored_alarms_and_tasks
    )
