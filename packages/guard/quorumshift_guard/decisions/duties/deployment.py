"""The duties of an execution that follows a deployment or its rollback.

Each Lambda invocation runs the duties in *rounds*, one per observation. Once a round has acted,
``context.next_round_seconds`` is set. "The table" is the guard's DynamoDB table.
"""

from dataclasses import replace

from quorumshift.domain.deployment.poll import assess_deployment
from quorumshift.domain.deployment.progress import HookResult
from quorumshift.domain.errors import Transient
from quorumshift.domain.handover.steps import StepKind
from quorumshift.domain.rules import Rule
from quorumshift_guard.decisions import pacing, snapshots
from quorumshift_guard.decisions.decision import decide
from quorumshift_guard.decisions.duties.steps import is_table_available
from quorumshift_guard.decisions.labels import use_node_names
from quorumshift_guard.decisions.rules import row_of
from quorumshift_guard.model.actions import AddEvidence, CheckNode, Deploy, RegisterUnpinned
from quorumshift_guard.model.cache import AppliedChange, Cache
from quorumshift_guard.model.duty_result import DutyResult, LoopControl, Save
from quorumshift_guard.model.events import (
    SnapshotOutdated,
    SnapshotTried,
    Straggling,
    Updated,
)
from quorumshift_guard.model.loop_context import LoopContext
from quorumshift_guard.model.moves import Decision
from quorumshift_guard.model.poll_state import WAIT, PollState

_MAX_EARLY_RETURNS = 60
"""How many of an execution's invocations may return early to show progress."""


def store_snapshot_result(context: LoopContext) -> DutyResult | None:
    """Store the result of retrying a required snapshot, if it's new. The ``SaveSnapshotAgain``
    state's own Lambda function isn't allowed to write to the table."""
    cache = context.poll.cache
    snapshot = context.invocation.snapshot
    if not (cache and snapshot) or snapshots.is_outdated(snapshot, context.poll):
        return None
    # No snapshot is needed any more, or this error is already stored.
    if cache.record.lacks_snapshot in ("", snapshot.error):
        return None
    return DutyResult(context, change=SnapshotTried(cache.record.id, snapshot.error))


def outdate_snapshot(context: LoopContext) -> DutyResult | None:
    """Mark the snapshot as outdated if the first replacement is waiting for a person or a freeze.
    That can take hours, so a new snapshot is needed afterwards."""
    poll = context.poll
    snapshot = context.invocation.snapshot
    if not (snapshot and snapshot.at) or snapshot.error or snapshots.is_outdated(snapshot, poll):
        return None
    if not row_of(poll.rule).until_deadline or snapshots.has_begun(poll):
        return None
    poll = replace(poll, history=replace(poll.history, outdated_snapshot=snapshot.at))
    return DutyResult(replace(context, poll=poll), change=SnapshotOutdated(poll.deployment.id))


def decide_and_save(context: LoopContext) -> DutyResult:
    """Make this round's decision about the nodes, and save the resulting state.

    Cached tasks only justify waiting, so any other decision is made again with a fresh task list.
    Before a node's replacement begins, an unavailable table is also tried once more, because the
    operator may have paused the deployment.
    """
    polled = context.polled
    observation = polled.observation
    previous_poll = replace(context.poll, cache=polled.cache)
    decision = decide(observation, previous_poll, context.settings)
    poll = use_node_names(decision.poll, observation)
    can_save_pending_changes = polled.cache.unsaved and polled.stored is not None
    needs_tasks = not polled.is_thorough and (
        can_save_pending_changes or not decision.only_waits(observation)
    )
    needs_table = (
        polled.stored is None
        and not context.must_read_table
        and _begins_replacement(decision, context)
    )
    if needs_tasks or needs_table:
        previous_poll = replace(previous_poll, checks=poll.checks, cluster=poll.cluster)
        context = replace(
            context, poll=previous_poll, must_list_tasks=True, must_read_table=needs_table
        )
        return DutyResult(context.without_inputs(LoopContext.polled), then=LoopControl.SAME_DUTY)
    context = replace(context, poll=previous_poll, decision=replace(decision, poll=poll))
    return DutyResult(context, change=Save(decision.state, over=polled.stored))


def _begins_replacement(decision: Decision, context: LoopContext) -> bool:
    """Whether the step begins a node's replacement, which a pause would block. The later steps of a
    replacement must not wait, because the new voter has no lock yet."""
    step = decision.move.step
    if not step or decision.move.shared or context.polled.cache.record.rolls_back:
        return False
    if step.kind is StepKind.RELEASE:
        return any(due.address == step.address for due in decision.move.due)
    # A gate can't delay an automatic promotion, so there it blocks the removal instead.
    return step.kind is (
        StepKind.REMOVE if context.settings.promotes_automatically else StepKind.ADMIT
    )


def adopt_decision(context: LoopContext) -> DutyResult:
    """Make the decision that ``decide_and_save`` has saved available to the remaining duties.

    Those duties are skipped if the decision ends the polling, or if another actor saved first. In
    that case the decision is outdated, and the next round soon makes a new one.
    """
    if context.applied is None:  # another actor saved first
        poll = replace(context.poll, assessment=WAIT)
        return DutyResult(
            replace(context, poll=poll, next_round_seconds=pacing.SOON), then=LoopControl.LAST_DUTY
        )
    observation = context.polled.observation
    cache = _update_cache_after_save(context, context.applied)
    context = replace(context, poll=replace(context.decision.poll, cache=cache))
    context = context.with_input(LoopContext.observation, observation)
    context = context.with_input(LoopContext.identity, cache.identity)
    keeps_polling = context.poll.assessment == WAIT
    next_step = LoopControl.NEXT_DUTY if keeps_polling else LoopControl.LAST_DUTY
    return DutyResult(context, then=next_step)


def _update_cache_after_save(context: LoopContext, applied: AppliedChange) -> Cache:
    """Return the cache with the decision's record. If the write failed, the cache also keeps the
    next rounds away from the table for a while."""
    polled = context.polled
    cache = polled.cache
    was_table_read = polled.stored is not None
    if was_table_read or context.decision.state != polled.state:
        cache = applied.update_cache(cache)
    if was_table_read and applied.unsaved:
        cache = pacing.postpone_table_reads(cache, context.now)
    return cache


def roll_back_stragglers(context: LoopContext) -> DutyResult | None:
    """Roll back the services that have received the bad version since the rollback began."""
    if not context.decision.starts_rollback:
        return None
    return DutyResult(context, change=Straggling(context.poll.deployment.id))


def unpin_services(context: LoopContext) -> DutyResult | None:
    """Redeploy the team's image tags to services that a rollback had pinned to digests.

    The duty repeats until none is left. It alternates between deploying one service and recording
    that deployment, which the executor puts in ``notes.deployed``.
    """
    if deployed := context.notes.deployed:
        context = context.with_notes(replace(context.notes, deployed={}))
        return DutyResult(
            context,
            change=Updated(context.poll.deployment.id, deployed),
            then=LoopControl.SAME_DUTY,
        )
    if not context.decision.services_to_unpin:
        return None
    name, *others = context.decision.services_to_unpin
    service = next(service for service in context.observation.services if service.name == name)
    deploy = Deploy(
        RegisterUnpinned(service.primary.revision), node=name, why=context.decision.move.reason
    )
    context = replace(context, decision=replace(context.decision, services_to_unpin=tuple(others)))
    return DutyResult(context, [deploy], then=LoopControl.SAME_DUTY)


def check_new_node(context: LoopContext) -> DutyResult | None:
    """Note that a new node has joined, and run the team's checks on it unless they are skipped."""
    node = context.decision.node_to_check
    record = context.decision.state.record
    if not (node and record) or context.next_round_seconds is not None:
        return None
    poll = context.poll
    label = poll.labels[node.address]
    joined = "is ready" if context.observation.analysis.observation.declared else "is now a voter"
    check_name = label.node if label.node == label.task else f"{label.node}/{label.task}"
    passed = HookResult(check_name, True, f"{label.node} {joined}.")
    history = replace(poll.history, checked=(*poll.history.checked, str(node.task)))
    notes = replace(context.notes, unstored_check=passed)
    context = replace(
        context, poll=replace(poll, history=history), notes=notes, next_round_seconds=0
    )
    if Rule.CHECKS in record.skips or not context.settings.has_checks:
        return DutyResult(context)
    why = f"The node {joined}."
    check = CheckNode(node.address, record.to_deployment(), passed, node=label.node, why=why)
    return DutyResult(context, [check])


def store_check(context: LoopContext) -> DutyResult | None:
    """Add a new node's check result to the poll state, and to the table if that's available."""
    if not (result := context.notes.unstored_check):
        return None
    poll = replace(context.poll, checks=(*context.poll.checks, result))
    context = replace(context, poll=poll, notes=replace(context.notes, unstored_check=None))
    return DutyResult(
        context,
        [AddEvidence(poll.deployment.id, result, may_fail=True)]
        if is_table_available(context)
        else [],
    )


def poll_again_or_return(context: LoopContext) -> DutyResult:
    """Sleep and start another round, or return to Step Functions. Return if the deployment has
    ended, the invocation's time is up, a snapshot is due, or there's progress for the CLI to show.
    """
    poll = context.poll
    invocation = context.invocation
    if poll.assessment != WAIT or context.now >= invocation.began + invocation.seconds:
        return DutyResult(context, then=LoopControl.RETURN)
    # A separate state saves the snapshot. Only return early for it when the wait has just begun.
    if (
        snapshots.is_due(poll, invocation.snapshot)
        and poll.rule is not invocation.initial_poll.rule
    ):
        return DutyResult(context, then=LoopControl.RETURN)
    pause = pacing.next_pause(context)
    # If the execution were stopped now, no next poll would remove the released member.
    has_released = bool(poll.steps) and poll.steps[-1].kind is StepKind.RELEASE
    may_return = (
        pause
        and not (has_released and context.settings.managed)
        and poll.early < _MAX_EARLY_RETURNS
    )
    if may_return and _get_visible_progress(poll) != _get_visible_progress(invocation.initial_poll):
        return DutyResult(
            replace(context, poll=replace(poll, early=poll.early + 1)), then=LoopControl.RETURN
        )
    return DutyResult(context, sleep=pause, then=LoopControl.NEXT_ROUND)


def _get_visible_progress(poll: PollState) -> tuple[object, ...]:
    """Return the fields of a poll whose changes users should see promptly."""
    return poll.history.outdated_count, poll.checks, poll.phase, poll.outage, poll.unblock


def recover_from_error(context: LoopContext, error: Exception) -> LoopContext | None:
    """Return the context to continue with after a failed round, or ``None`` to raise the error.

    The lost time doesn't count against any node. A non-transient AWS error is tolerated, as can
    happen just after an IAM change, unless the previous round failed too.
    """
    poll = context.poll
    if poll.aws_error and not isinstance(error, Transient):
        return None
    waited = int(context.now - poll.history.began)
    poll = poll.with_more_time(context.now - poll.at)
    poll = replace(poll, at=context.now, waited=waited, aws_error=str(error))
    poll = replace(poll, assessment=assess_deployment(poll, context.policy))
    notes = replace(context.notes, unstored_check=None)
    return replace(context, poll=poll, notes=notes, next_round_seconds=pacing.IDLE)
