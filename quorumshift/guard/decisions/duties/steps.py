"""The duties that every routine shares: steps, locks, and the cluster's identity."""

from __future__ import annotations

import math
from dataclasses import replace

from quorumshift.domain.cluster.naming import named
from quorumshift.domain.handover.locks import locked_votes, our_locks
from quorumshift.domain.handover.steps import Step, StepKind
from quorumshift.domain.recovery.periodic import RENEW_BELOW
from quorumshift.domain.rules import Rule
from quorumshift.guard.decisions import pacing
from quorumshift.guard.decisions.decision import decide
from quorumshift.guard.decisions.identity import identity_of
from quorumshift.guard.decisions.labels import labels_of, names_of
from quorumshift.guard.model.actions import Append, CompareCopies, RenewLocks, TakeStep
from quorumshift.guard.model.journals import Identity, Journal
from quorumshift.guard.model.knowledge import Knowledge
from quorumshift.guard.model.memory import Poll
from quorumshift.guard.model.plan import Plan, Then

_LOCK_IS_OLD = "The lock is due for renewal."


def step_action(step: Step, known: Knowledge) -> TakeStep:
    """Return the action for a step. Only a lock does no harm on an old observation."""
    observation = known.observation
    names = names_of(known.poll.labels or labels_of(observation, {}))
    return TakeStep(
        step,
        observation.facts.observation,
        expires=math.inf if step.kind is StepKind.LOCK else observation.at + pacing.FRESH,
        node=names.get(step.address, step.address),
        why=named(step.reason, names),
        may_fail=True,
    )


def take_step(known: Knowledge) -> Plan | None:
    """Take the step of this round's decision. If the cluster would no longer be recognised
    afterwards, store its members first."""
    if not (step := known.decision.move.step):
        return None
    if not _gives_up_last_known_member(step, known):
        return Plan(known, [step_action(step, known)])
    facts = known.observation.facts
    members = tuple(sorted(str(node.raft_id) for node in facts.observation.voters))
    identity = identity_of(facts) or replace(known.identity or Identity(), members=members)
    return Plan(known, [Append(Journal.IDENTITY, identity), step_action(step, known)])


def _gives_up_last_known_member(step: Step, known: Knowledge) -> bool:
    """Whether the step gives up the last stored member of a cluster that has no id."""
    gives_up = step.kind in (StepKind.REMOVE, StepKind.RELEASE) and known.limits.managed
    if not (gives_up and known.identity) or known.identity.cluster:
        return False
    cluster = known.observation.facts.observation
    left = [node.address for node in cluster.voters if node.raft_id in known.identity.members]
    return left == [step.address]


def take_shared_steps(known: Knowledge) -> Plan:
    """Take the steps that are safe beside any other actor: each once, on a new observation."""
    observation = known.observation
    decision = decide(observation, Poll.without_execution(observation.at), known.limits)
    known = replace(known, decision=decision, poll=decision.poll, pause=None)
    notes = known.notes
    step = decision.move.step if decision.move.shared else None
    if not step or step.kind not in notes.allowed_steps or step in notes.tried_steps:
        return Plan(known)
    tried = known.with_notes(replace(notes, tried_steps=(*notes.tried_steps, step)))
    return Plan(
        tried.without(Knowledge.observation), [step_action(step, known)], then=Then.SAME_DUTY
    )


def renew_all_locks(known: Knowledge) -> Plan:
    """Renew the locks of one service after the other. That needs no node, no
    table, and no other service."""
    old = known.old_locks
    if not old.tasks:
        return Plan(
            known.with_notes(replace(known.notes, failed=(*known.notes.failed, *old.errors)))
        )
    (service, tasks), *others = old.tasks.items()
    known = known.with_reading(Knowledge.old_locks, replace(old, tasks=dict(others)))
    return Plan(
        known,
        [RenewLocks(tasks, node=service, why=_LOCK_IS_OLD, may_fail=True)],
        then=Then.SAME_DUTY,
    )


def renew_locks(known: Knowledge) -> Plan | None:
    """Renew the observed locks that have run for a while, once in an invocation, and not between
    two steps. A refusal holds nothing up: the decision sees that the locks run out."""
    has_stepped = known.pause is not None and known.poll.rule is not Rule.STEP_REFUSED
    if has_stepped or known.notes.has_renewed:
        return None
    cluster = known.observation.facts.observation
    limit = cluster.at + known.policy.lock_minutes * 60 * RENEW_BELOW
    locked = (*our_locks(cluster), *locked_votes(cluster))
    if not (tasks := {str(node.task) for node in locked if (node.locked_until or 0) <= limit}):
        return None
    known = known.with_notes(replace(known.notes, has_renewed=True))
    return Plan(known, [RenewLocks(tuple(sorted(tasks)), why=_LOCK_IS_OLD, may_fail=True)])


def compare_copies(known: Knowledge) -> Plan | None:
    """Compare the members' copies, if the decision waits for that."""
    if not known.decision.move.compare:
        return None
    return Plan(known, [CompareCopies(known.observation.facts.observation)])


def store_members(known: Knowledge) -> Plan | None:
    """Store which cluster is guarded if its members have changed, but not between two steps."""
    if known.pause is not None or not table_answers(known):
        return None
    identity = identity_of(known.observation.facts)
    if not identity or identity.members == (known.identity or Identity()).members:
        return None
    return Plan(known, [Append(Journal.IDENTITY, identity, may_fail=True)])


def table_answers(known: Knowledge) -> bool:
    """Whether the table is worth a write that no step needs."""
    return not known.poll.cache or known.now >= known.poll.cache.read_at
