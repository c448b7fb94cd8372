"""The duties that every routine shares: steps, locks, and the cluster's identity."""

from __future__ import annotations

import math
from dataclasses import replace

from quorumshift.domain.cluster.naming import replace_addresses_with_names
from quorumshift.domain.handover.locks import locked_votes, our_locks
from quorumshift.domain.handover.steps import Step, StepKind
from quorumshift.domain.recovery.periodic import RENEW_BELOW
from quorumshift.domain.rules import Rule
from quorumshift.guard.decisions import pacing
from quorumshift.guard.decisions.decision import decide
from quorumshift.guard.decisions.identity import identity_of
from quorumshift.guard.decisions.labels import labels_of, names_of
from quorumshift.guard.model.actions import Append, CompareCopies, RenewLocks, TakeStep
from quorumshift.guard.model.duty_result import DutyResult, LoopControl
from quorumshift.guard.model.journals import Identity, Journal
from quorumshift.guard.model.loop_context import LoopContext
from quorumshift.guard.model.poll_state import PollState

_LOCK_IS_OLD = "The lock is due for renewal."


def step_action(step: Step, known: LoopContext) -> TakeStep:
    """Return the action for a step. Only a lock does no harm on an old observation."""
    observation = known.observation
    names = names_of(known.poll.labels or labels_of(observation, {}))
    return TakeStep(
        step,
        observation.facts.observation,
        expires=math.inf if step.kind is StepKind.LOCK else observation.at + pacing.FRESH,
        node=names.get(step.address, step.address),
        why=replace_addresses_with_names(step.reason, names),
        may_fail=True,
    )


def take_step(known: LoopContext) -> DutyResult | None:
    """Take the step of this round's decision. If the cluster would no longer be recognised
    afterwards, store its members first."""
    if not (step := known.decision.move.step):
        return None
    if not _gives_up_last_known_member(step, known):
        return DutyResult(known, [step_action(step, known)])
    facts = known.observation.facts
    members = tuple(sorted(str(node.raft_id) for node in facts.observation.voters))
    identity = identity_of(facts) or replace(known.identity or Identity(), members=members)
    return DutyResult(known, [Append(Journal.IDENTITY, identity), step_action(step, known)])


def _gives_up_last_known_member(step: Step, known: LoopContext) -> bool:
    """Whether the step gives up the last stored member of a cluster that has no id."""
    gives_up = step.kind in (StepKind.REMOVE, StepKind.RELEASE) and known.limits.managed
    if not (gives_up and known.identity) or known.identity.cluster:
        return False
    cluster = known.observation.facts.observation
    left = [node.address for node in cluster.voters if node.raft_id in known.identity.members]
    return left == [step.address]


def take_shared_steps(known: LoopContext) -> DutyResult:
    """Take the steps that are safe beside any other actor: each once, on a new observation."""
    observation = known.observation
    decision = decide(observation, PollState.without_execution(observation.at), known.limits)
    known = replace(known, decision=decision, poll=decision.poll, next_round_seconds=None)
    notes = known.notes
    step = decision.move.step if decision.move.shared else None
    if not step or step.kind not in notes.allowed_steps or step in notes.tried_steps:
        return DutyResult(known)
    tried = known.with_notes(replace(notes, tried_steps=(*notes.tried_steps, step)))
    return DutyResult(
        tried.without(LoopContext.observation),
        [step_action(step, known)],
        then=LoopControl.SAME_DUTY,
    )


def renew_all_locks(known: LoopContext) -> DutyResult:
    """Renew the locks of one service after the other. That needs no node, no
    table, and no other service."""
    old = known.old_locks
    if not old.tasks:
        return DutyResult(
            known.with_notes(replace(known.notes, failed=(*known.notes.failed, *old.errors)))
        )
    (service, tasks), *others = old.tasks.items()
    known = known.with_input(LoopContext.old_locks, replace(old, tasks=dict(others)))
    return DutyResult(
        known,
        [RenewLocks(tasks, node=service, why=_LOCK_IS_OLD, may_fail=True)],
        then=LoopControl.SAME_DUTY,
    )


def renew_locks(known: LoopContext) -> DutyResult | None:
    """Renew the observed locks that have run for a while, once in an invocation, and not between
    two steps. A refusal holds nothing up: the decision sees that the locks run out."""
    has_stepped = known.next_round_seconds is not None and known.poll.rule is not Rule.STEP_REFUSED
    if has_stepped or known.notes.has_renewed:
        return None
    cluster = known.observation.facts.observation
    limit = cluster.at + known.policy.lock_minutes * 60 * RENEW_BELOW
    locked = (*our_locks(cluster), *locked_votes(cluster))
    if not (tasks := {str(node.task) for node in locked if (node.locked_until or 0) <= limit}):
        return None
    known = known.with_notes(replace(known.notes, has_renewed=True))
    return DutyResult(known, [RenewLocks(tuple(sorted(tasks)), why=_LOCK_IS_OLD, may_fail=True)])


def compare_copies(known: LoopContext) -> DutyResult | None:
    """Compare the members' copies, if the decision waits for that."""
    if not known.decision.move.compare:
        return None
    return DutyResult(known, [CompareCopies(known.observation.facts.observation)])


def store_members(known: LoopContext) -> DutyResult | None:
    """Store which cluster is guarded if its members have changed, but not between two steps."""
    if known.next_round_seconds is not None or not table_answers(known):
        return None
    identity = identity_of(known.observation.facts)
    if not identity or identity.members == (known.identity or Identity()).members:
        return None
    return DutyResult(known, [Append(Journal.IDENTITY, identity, may_fail=True)])


def table_answers(known: LoopContext) -> bool:
    """Whether the table is worth a write that no step needs."""
    return not known.poll.cache or known.now >= known.poll.cache.read_at
