"""Lists all that the loop does: the duties of each kind of invocation, in their order.

One pass through a routine is a *round*. Its last duty may ask for another.
"""

from collections.abc import Callable
from dataclasses import dataclass

from quorumshift.domain.handover.steps import StepKind
from quorumshift_guard.decisions.duties import (
    all_clear,
    backups,
    deployment,
    observing,
    reconciler,
    repair,
    reports,
    steps,
    unfollowed,
    warnings,
)
from quorumshift_guard.model.duty_result import Duty
from quorumshift_guard.model.loop_context import LoopContext, Notes
from quorumshift_guard.model.state import GuardState


@dataclass(frozen=True, slots=True)
class Routine:
    """The duties of one kind of invocation, and how it handles an AWS error.

    ``after_error``: returns the context with which the last duty continues, or ``None`` to raise
    the error.
    ``takes_steps``: whether ``WITHOUT_TABLE`` runs after such an error.
    """

    duties: tuple[Duty, ...]
    after_error: Callable[[LoopContext, Exception], LoopContext | None] = lambda context, error: (
        None
    )
    takes_steps: bool = True


_STEP_DUTIES = (steps.take_step, steps.renew_locks, steps.compare_copies, steps.store_members)
_STATE_DUTIES = (
    reports.report_unlock,
    reconciler.update_state,
    reports.report_late_failure,
    reconciler.save_state,
)

POLL = Routine(
    (
        deployment.store_snapshot_result,
        deployment.decide_and_save,
        deployment.adopt_decision,
        deployment.outdate_snapshot,
        deployment.roll_back_stragglers,
        deployment.unpin_services,
        *_STEP_DUTIES,
        deployment.check_new_node,
        deployment.store_check,
        warnings.ask_for_approval,
        warnings.warn_of_gate,
        warnings.warn_of_tool_timeout,
        warnings.warn_of_outage,
        warnings.warn_of_blocked_fix,
        reports.report_no_ready_node,
        warnings.warn_of_delay,
        deployment.poll_again_or_return,
    ),
    deployment.recover_from_error,
)
"""An execution follows its deployment or rollback."""

REPAIR = Routine(
    (
        repair.start_successor,
        *_STATE_DUTIES,
        all_clear.report_end_of_outage,
        repair.decide_or_end,
        *_STEP_DUTIES,
        repair.report_lasting_outage,
        reports.report_no_ready_node,
        repair.repair_again_or_return,
    ),
    repair.recover_from_error,
)

WATCH = Routine((repair.end_watch, *_STATE_DUTIES, repair.watch_again))

EVENT = Routine(
    (
        reconciler.remove_dead_voters,
        reconciler.defer_to_execution,
        reconciler.share_observation,
        reconciler.bootstrap,
        steps.take_shared_steps,
        steps.renew_locks,
        reconciler.forget_emptied_cluster,
        steps.store_members,
        *_STATE_DUTIES,
        reconciler.report_lost_members,
        reconciler.undo_drain,
        unfollowed.wait_to_confirm_failure,
        unfollowed.end_hold,
        unfollowed.report_end_of_hold,
        unfollowed.end_orphan,
        unfollowed.report_orphan,
        unfollowed.start_following,
        reconciler.start_repair_or_watch,
        reconciler.replace_due_nodes,
    )
)

SCHEDULE = Routine(
    (
        steps.renew_all_locks,
        *EVENT.duties,
        reports.confirm_problems,
        reports.report_gaps,
        all_clear.resolve_alerts,
        reports.report_health,
        reports.measure_tolerance,
        reconciler.store_log_position,
        reconciler.finish_replacement,
        backups.report_missing_snapshot,
    )
)

OBSERVE = Routine(
    (
        observing.forget_identity,
        reconciler.share_observation,
        observing.start_observing,
        observing.report_due_nodes,
    ),
    takes_steps=False,
)
"""Replaces ``EVENT`` in observe-only mode."""

OBSERVE_ON_SCHEDULE = Routine(
    (
        *OBSERVE.duties,
        observing.resolve_remaining_alerts,
        reports.measure_tolerance,
        backups.report_missing_snapshot,
    ),
    takes_steps=False,
)

OBSERVE_CLOSELY = Routine(
    (
        observing.record_observation,
        observing.report_condition,
        observing.report_deployment,
        observing.observe_again_or_return,
    ),
    takes_steps=False,
)
"""Replaces ``REPAIR`` and ``WATCH`` in observe-only mode."""

WITHOUT_TABLE = Routine((steps.take_shared_steps, steps.renew_locks))
"""Needs only ECS and the nodes, not DynamoDB. It also runs after a round in which an AWS service
didn't respond."""


def build_context_without_table(context: LoopContext, allowed: tuple[StepKind, ...]) -> LoopContext:
    """Build the context for ``WITHOUT_TABLE``, with an empty state and any cached identity, so that
    neither is read from DynamoDB. ``allowed`` lists the kinds of step that it may take."""
    notes = Notes(allowed_steps=allowed, has_renewed=context.notes.has_renewed)
    identity = (
        context.poll.cache.identity
        if context.poll.cache
        else context.inputs.get(LoopContext.identity.name)
    )
    context = context.next_round().with_notes(notes)
    return context.with_input(LoopContext.state, GuardState()).with_input(
        LoopContext.identity, identity
    )
