"""The duties that the guard's routines share: steps, locks, and the cluster's identity.

A *step* is one change to a node, such as locking or removing it. The stored *identity* (cluster ID
and members) lets the guard notice if a different cluster responds. ``context.next_round_seconds``
is set once the current round of duties has acted.
"""

import math
from dataclasses import replace

from quorumshift.domain.cluster.naming import replace_addresses_with_names
from quorumshift.domain.handover.locks import list_locked_voters, list_nodes_with_our_lock
from quorumshift.domain.handover.steps import Step, StepKind
from quorumshift.domain.identity import Identity
from quorumshift.domain.reconciler.periodic import RENEW_BELOW
from quorumshift.domain.rules import Rule
from quorumshift_guard.decisions import pacing
from quorumshift_guard.decisions.decision import decide
from quorumshift_guard.decisions.identity import identity_of
from quorumshift_guard.decisions.labels import build_labels, names_of
from quorumshift_guard.model.actions import Append, CompareCopies, RenewLocks, TakeStep
from quorumshift_guard.model.duty_result import DutyResult, LoopControl
from quorumshift_guard.model.journals import Journal
from quorumshift_guard.model.loop_context import LoopContext
from quorumshift_guard.model.poll_state import PollState

_RENEWAL_REASON = "The lock is due for renewal."


def build_step_action(step: Step, context: LoopContext) -> TakeStep:
    """Build the action for a step. It expires when the observation goes stale, except for a lock,
    which is always harmless."""
    observation = context.observation
    names = names_of(context.poll.labels or build_labels(observation, {}))
    return TakeStep(
        step,
        observation.analysis.observation,
        expires=math.inf
        if step.kind is StepKind.LOCK
        else observation.at + pacing.MAX_OBSERVATION_AGE_SECONDS,
        node=names.get(step.address, step.address),
        why=replace_addresses_with_names(step.reason, names),
        may_fail=True,
    )


def take_step(context: LoopContext) -> DutyResult | None:
    """Take the step that this round's decision chose. If the stored identity would no longer match
    the cluster afterwards, store the current members first."""
    if not (step := context.decision.move.step):
        return None
    if not _removes_last_known_member(step, context):
        return DutyResult(context, [build_step_action(step, context)])
    analysis = context.observation.analysis
    members = tuple(sorted(str(node.raft_id) for node in analysis.observation.voters))
    identity = identity_of(analysis) or replace(context.identity or Identity(), members=members)
    return DutyResult(
        context, [Append(Journal.IDENTITY, identity), build_step_action(step, context)]
    )


def _removes_last_known_member(step: Step, context: LoopContext) -> bool:
    """Whether the step removes or releases the last voter that's in the stored identity. That only
    matters for a cluster without an ID, which is recognised by its members."""
    removes_member = step.kind in (StepKind.REMOVE, StepKind.RELEASE) and context.settings.managed
    if not (removes_member and context.identity) or context.identity.cluster:
        return False
    cluster = context.observation.analysis.observation
    remaining_addresses = [
        node.address for node in cluster.voters if node.raft_id in context.identity.members
    ]
    return remaining_addresses == [step.address]


def take_shared_steps(context: LoopContext) -> DutyResult:
    """Take the steps that are safe alongside any other actor (*shared* steps). The duty repeats
    with a fresh observation after each step, and tries no step twice."""
    observation = context.observation
    decision = decide(observation, PollState.without_execution(observation.at), context.settings)
    context = replace(context, decision=decision, poll=decision.poll, next_round_seconds=None)
    notes = context.notes
    step = decision.move.step if decision.move.shared else None
    if not step or step.kind not in notes.allowed_steps or step in notes.tried_steps:
        return DutyResult(context)
    next_context = context.with_notes(replace(notes, tried_steps=(*notes.tried_steps, step)))
    return DutyResult(
        next_context.without_inputs(LoopContext.observation),
        [build_step_action(step, context)],
        then=LoopControl.SAME_DUTY,
    )


def renew_all_locks(context: LoopContext) -> DutyResult:
    """Renew the locks that are due, repeating for one service at a time, and then note any read
    errors. A renewal doesn't depend on the nodes, on DynamoDB or on the other services."""
    old_locks = context.old_locks
    if not old_locks.tasks:
        return DutyResult(
            context.with_notes(
                replace(context.notes, failed=(*context.notes.failed, *old_locks.errors))
            )
        )
    (service, tasks), *others = old_locks.tasks.items()
    context = context.with_input(LoopContext.old_locks, replace(old_locks, tasks=dict(others)))
    return DutyResult(
        context,
        [RenewLocks(tasks, node=service, why=_RENEWAL_REASON, may_fail=True)],
        then=LoopControl.SAME_DUTY,
    )


def renew_locks(context: LoopContext) -> DutyResult | None:
    """Renew the observed locks that have at most the ``RENEW_BELOW`` share of their time left.

    This happens once per invocation, and not between two steps. A refusal blocks nothing here,
    because a later decision notices that the locks are expiring.
    """
    has_stepped = (
        context.next_round_seconds is not None and context.poll.rule is not Rule.STEP_REFUSED
    )
    if has_stepped or context.notes.has_renewed:
        return None
    cluster = context.observation.analysis.observation
    expiry_cutoff = cluster.at + context.policy.lock_minutes * 60 * RENEW_BELOW
    locked = (*list_nodes_with_our_lock(cluster), *list_locked_voters(cluster))
    tasks = {str(node.task) for node in locked if (node.locked_until or 0) <= expiry_cutoff}
    if not tasks:
        return None
    context = context.with_notes(replace(context.notes, has_renewed=True))
    return DutyResult(
        context, [RenewLocks(tuple(sorted(tasks)), why=_RENEWAL_REASON, may_fail=True)]
    )


def compare_copies(context: LoopContext) -> DutyResult | None:
    """Compare the members' copies of the data, if the decision is waiting for that."""
    if not context.decision.move.compare:
        return None
    return DutyResult(context, [CompareCopies(context.observation.analysis.observation)])


def store_members(context: LoopContext) -> DutyResult | None:
    """Store the cluster's identity if its members have changed, unless this round has taken a step
    or DynamoDB is unavailable."""
    if context.next_round_seconds is not None or not is_table_available(context):
        return None
    identity = identity_of(context.observation.analysis)
    if not identity or identity.members == (context.identity or Identity()).members:
        return None
    return DutyResult(context, [Append(Journal.IDENTITY, identity, may_fail=True)])


def is_table_available(context: LoopContext) -> bool:
    """Whether to attempt an optional DynamoDB write. After a failure, an execution leaves the table
    alone until ``cache.read_at``."""
    return not context.poll.cache or context.now >= context.poll.cache.read_at
