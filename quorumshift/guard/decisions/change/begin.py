"""Creates the record for a new execution, or refuses its request."""

from __future__ import annotations

from dataclasses import replace

from quorumshift.domain.deployment.metadata import build_metadata
from quorumshift.domain.request.request import PREVIOUS, REPLACE
from quorumshift.domain.rules import Rule
from quorumshift.domain.text import and_list
from quorumshift.guard.decisions.change import history, rejections
from quorumshift.guard.decisions.change.continuation import continue_change, record_to_continue
from quorumshift.guard.decisions.change.follow import as_rollback, superseded, with_tried_versions
from quorumshift.guard.decisions.change.irreversible import why_no_way_back
from quorumshift.guard.model.events import Outcome, Requested, TransitionContext
from quorumshift.guard.model.record import DeploymentRecord, id_for
from quorumshift.guard.model.services import (
    EcsDeploymentRef,
    Services,
    deployment_ids,
    find_unfinished_deployments,
    primaries,
    select,
)
from quorumshift.guard.model.state import GuardState


def on_requested(state: GuardState, event: Requested, situation: TransitionContext) -> Outcome:
    """Create the execution's record. A retried request finds its own record and changes nothing."""
    services = situation.services
    if state.record and state.record.id == id_for(event.execution):
        return Outcome(state)
    if refusal := _why_refused(state.record, event, situation):
        return Outcome(state, refusal=refusal)

    last = record_to_continue(state, event, situation)
    stored = state
    unfinished = last
    if last and last.is_finished:
        state = history.reopen(state, last)
        unfinished = None
    record = _new_record(state, event, situation)
    if record.started_externally:
        record = replace(record, targets=_targets_to_follow(stored, unfinished, services))
    if last:
        record = continue_change(last, record, stored, services, automatic=event.automatic)
    ignored = _alarms_to_ignore(state, unfinished, event, services)
    record = replace(record, ignored_alarms_and_tasks=(*ignored, *record.ignored_alarms_and_tasks))
    if not record.started_externally:
        return Outcome(replace(state, record=with_tried_versions(record, situation), pins={}))

    if not record.withdrawn:
        record = _with_direction(state, record, unfinished, event, services)
    if not event.automatic:  # the operator wants this version, however often it has failed
        state = replace(state, rejected=None)
    record = with_tried_versions(record, situation)
    record = rejections.mark_repeat(state, record, unfinished, services)
    return Outcome(replace(state, record=record))


def _why_refused(
    last: DeploymentRecord | None, event: Requested, situation: TransitionContext
) -> str:
    """Return why the request is refused, or an empty string.

    Any deployment may take over from a held one. A restart may not, because it would follow the
    other services' deployments without checking any alarms.
    """
    request = event.request
    deploying = find_unfinished_deployments(situation.services)
    held = last if last and last.holds(situation.services) else None
    takes_over = request.follow or (not request.restart and (held or request.when_busy == REPLACE))
    advice = "Wait for it to finish or stop it, then deploy again"
    if last and last.is_open:
        return f"deployment {last.id} is in progress. {advice}"
    if deploying and not takes_over:
        return f"ECS is already deploying {and_list(sorted(deploying))}. {advice}"
    if held and held.converted and (request.as_served or request.task_definition == PREVIOUS):
        return f"{why_no_way_back(held, situation)}. Next: {held.explain_hold_options()}"
    return ""


def _new_record(
    state: GuardState, event: Requested, situation: TransitionContext
) -> DeploymentRecord:
    """Return the record for a request that continues nothing."""
    request = event.request
    first = situation.services[0]
    good = {service.name: state.good[service.name] for service in situation.services}
    goes_back = request.goes_back or request.as_served
    return DeploymentRecord(
        id=id_for(event.execution),
        metadata=build_metadata(
            event.execution,
            first.primary.revision if request.follow or request.restart else event.revision,
            good[first.name].revision,
            irreversible=event.irreversible,
            approve=request.approval,
            previous_digest=good[first.name].digest_of_tag,
        ),
        began=situation.now,
        before={name: version.revision for name, version in good.items()},
        started_externally=bool(request.follow),
        ignores_alarms_and_freeze=request.ignore_alarms,
        ignores_freeze=bool(request.override_freeze) or request.goes_back,
        skips=(Rule.BAKING,) if request.skip_bake else (),
        lacks_snapshot=event.lacks_snapshot,
        unguardable_reason=event.unfit,
        unproven_since=_unproven_since(state, situation),
        restarts=request.restart or "",
        due=event.due,
        versions=good,
        irreversible=request.irreversible and not goes_back,
        after=state.record.id if state.record else "",
    )


def _unproven_since(state: GuardState, situation: TransitionContext) -> float | None:
    """Return when the last change began, if the tasks that it started are still in doubt.

    That's the case if one has failed, or if a rollback started them less than a bake ago. They are
    replaced first, so that two doubtful nodes never run at once.
    """
    last = state.record
    watch = state.watch
    if watch is None:
        return None
    if watch.failure:
        return watch.since
    is_recent = situation.now - watch.began < situation.bake_seconds
    if last and last.rolls_back and watch.deployment == last.id and is_recent:
        return last.since
    return None


def _targets_to_follow(
    state: GuardState, unfinished: DeploymentRecord | None, services: Services
) -> dict[str, EcsDeploymentRef]:
    """Return the ECS deployments that need an execution.

    This includes the successors of a superseded execution's targets. If a node was already down,
    ECS may have completed one without waiting for a lock, but its task must still bake.
    """
    targets = state.changed(services)
    if unfinished and not unfinished.failed_deployment_ids:
        for service in select(services, unfinished.targets):
            if service.primary.at > unfinished.targets[service.name].at:
                targets[service.name] = service.primary
    return targets


def _with_direction(
    state: GuardState,
    record: DeploymentRecord,
    last: DeploymentRecord | None,
    event: Requested,
    services: Services,
) -> DeploymentRecord:
    """Mark the record as a rollback, or as superseded, if that's what ECS shows. ECS may have
    replaced the deployment that triggered this execution, or even finished rolling it back."""
    if any(map(state.asks_for_tag, services)):
        return record  # the guard is about to redeploy the team's tag, which may be a fix
    is_gone = all(service.primary.revision != event.revision for service in services)
    if _is_rollback(record, last, services, is_gone=is_gone):
        return as_rollback(replace(record, unproven_since=last.since) if last else record)
    return superseded(record, "a later deployment") if is_gone else record


def _is_rollback(
    record: DeploymentRecord, last: DeploymentRecord | None, services: Services, *, is_gone: bool
) -> bool:
    """Whether the targets undo an unfinished deployment. Deploying the good version is otherwise
    just a restart, which needs the usual approvals."""
    targeted = select(services, record.targets)
    is_after_failure = False
    if last and targeted:
        if (
            record.targets.items() <= record.rollback_deployments.items()
            and record.is_back_everywhere(targeted)
        ):
            return True  # the previous execution recorded these deployments as its rollback
        if last.only_waits and record.targets.items() <= last.targets.items():
            return False  # it resumes after a freeze or a deadline
        known = {
            *deployment_ids(last.targets.values()),
            *deployment_ids(last.rollback_deployments.values()),
        }
        if last.has_nothing_to_undo and not known | last.good_deployments >= {*primaries(targeted)}:
            return False  # after a failed restart, another restart is the fix
        is_after_failure = bool(last.failed_deployment_ids)
    undone = {
        service.name: task.version
        for service in targeted
        for task in service.tasks_of(*deployment_ids(service.replaced))
        if record.good(service.name).differs(task.version)
        or service.why_failed(task.version.deployment)
    }
    record = replace(
        record, target_versions={**record.target_versions, **undone}
    )  # these show whether a tag has moved
    return (is_after_failure or bool(undone) or is_gone) and record.is_back_everywhere(targeted)


def _alarms_to_ignore(
    state: GuardState, unfinished: DeploymentRecord | None, event: Requested, services: Services
) -> tuple[str, ...]:
    """Return the firing alarms that this deployment can't have caused, or is asked to ignore."""
    is_overridden = event.request.ignore_firing_alarms
    if (
        is_overridden
        or state.has_failed_late
        or (unfinished and _may_have_caused_alarms(unfinished))
    ):
        return event.firing
    if unfinished or not event.request.follow:
        return ()
    # Like ECS, ignore the alarms that fired before the deployment began. That can be minutes
    # before this execution did.
    started = (
        target.at
        for service in services
        for target in service.active_deployments
        if target.id != state.good[service.name].deployment
    )
    first = min(started, default=0.0)
    return tuple(name for name, since in event.firing_since.items() if since < first)


def _may_have_caused_alarms(last: DeploymentRecord) -> bool:
    """Whether an unfinished deployment has failed, or began under an alarm itself. If it was merely
    superseded, a firing alarm may be its successor's fault."""
    return not last.frozen and bool(
        last.ended_by or last.failed_deployment_ids or last.ignored_alarms_and_tasks
    )
