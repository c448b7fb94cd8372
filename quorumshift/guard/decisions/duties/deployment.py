"""The duties of an execution that follows a deployment or its rollback."""

from __future__ import annotations

from dataclasses import replace

from quorumshift.domain.deployment.poll import assess_deployment
from quorumshift.domain.deployment.progress import HookResult
from quorumshift.domain.errors import Transient
from quorumshift.domain.handover.steps import StepKind
from quorumshift.domain.rules import Rule
from quorumshift.guard.decisions import pacing, snapshots
from quorumshift.guard.decisions.decision import decide
from quorumshift.guard.decisions.duties.steps import table_answers
from quorumshift.guard.decisions.labels import in_names
from quorumshift.guard.decisions.rules import row_of
from quorumshift.guard.model.actions import AddEvidence, CheckNode, Deploy, RegisterUnpinned
from quorumshift.guard.model.duty_result import DutyResult, LoopControl, Save
from quorumshift.guard.model.events import (
    SnapshotOutdated,
    SnapshotTried,
    Stopped,
    Straggling,
    Updated,
)
from quorumshift.guard.model.loop_context import LoopContext
from quorumshift.guard.model.moves import Decision
from quorumshift.guard.model.poll_state import WAIT, PollState
from quorumshift.guard.model.record import RecordStatus

_MOST_EARLY = 60
"""How many polls of an execution may end before their time."""


def store_snapshot(known: LoopContext) -> DutyResult | None:
    """Store what ``SaveSnapshotAgain`` has found. Its own function may not write the table."""
    cache = known.poll.cache
    snapshot = known.invocation.snapshot
    if not (cache and snapshot) or snapshots.is_outdated(snapshot, known.poll):
        return None
    if cache.record.lacks_snapshot in ("", snapshot.error):
        return None
    return DutyResult(known, change=SnapshotTried(cache.record.id, snapshot.error))


def outdate_snapshot(known: LoopContext) -> DutyResult | None:
    """Ask for a new snapshot if the first node waits for people or a freeze, which may take
    hours."""
    poll = known.poll
    snapshot = known.invocation.snapshot
    if not (snapshot and snapshot.at) or snapshot.error or snapshots.is_outdated(snapshot, poll):
        return None
    if not row_of(poll.rule).until_deadline or snapshots.has_begun(poll):
        return None
    poll = replace(poll, memory=replace(poll.memory, outdated_snapshot=snapshot.at))
    return DutyResult(replace(known, poll=poll), change=SnapshotOutdated(poll.deployment.id))


def obey_older_stop(known: LoopContext) -> DutyResult | None:
    """Roll the deployment back if a command of an older release has stopped it. To ECS that stop is
    a deployment which supersedes ours. It is looked for in the first round alone."""
    cache = known.poll.cache
    if not cache or known.poll.at != known.invocation.first.at:
        return None
    if (
        cache.record.leftover_deployment_ids
        and cache.record.status is RecordStatus.RUNNING
        and known.older_stop
    ):
        return DutyResult(known, change=Stopped(cache.record.id))
    return None


def decide_and_save(known: LoopContext) -> DutyResult:
    """Make this round's decision about the nodes, and save its state. If it would do more than wait
    on tasks from the cache, read them first. Before a node is given up, a table that has failed is
    asked once more: the operator may have paused the deployment."""
    polled = known.polled
    observation = polled.observation
    last = replace(known.poll, cache=polled.cache)
    decision = decide(observation, last, known.limits)
    poll = in_names(decision.poll, observation)
    can_catch_up = polled.cache.unsaved and polled.stored is not None
    needs_tasks = not polled.is_thorough and (can_catch_up or not decision.only_waits(observation))
    needs_table = (
        polled.stored is None and not known.must_ask_table and _begins_node(decision, known)
    )
    if needs_tasks or needs_table:
        last = replace(last, checks=poll.checks, cluster=poll.cluster)
        known = replace(known, poll=last, must_be_thorough=True, must_ask_table=needs_table)
        return DutyResult(known.without(LoopContext.polled), then=LoopControl.SAME_DUTY)
    known = replace(known, poll=last, decision=replace(decision, poll=poll))
    return DutyResult(known, change=Save(decision.state, over=polled.stored))


def _begins_node(decision: Decision, known: LoopContext) -> bool:
    """Whether the step begins the replacement of a node, which a pause would hold. The later steps
    of a swap must not wait, because its new voter has no lock yet."""
    step = decision.move.step
    if not step or decision.move.shared or known.polled.cache.record.rolls_back:
        return False
    if step.kind is StepKind.RELEASE:
        return any(due.address == step.address for due in decision.move.due)
    return step.kind is (StepKind.REMOVE if known.limits.votes_by_itself else StepKind.ADMIT)


def adopt_decision(known: LoopContext) -> DutyResult:
    """Go on with the decision, unless it ends the polls or another actor has saved first."""
    if not (saved := known.applied):
        poll = replace(known.poll, assessment=WAIT)
        return DutyResult(
            replace(known, poll=poll, next_round_seconds=pacing.SOON), then=LoopControl.LAST_DUTY
        )
    polled = known.polled
    cache = polled.cache
    if polled.stored or known.decision.state != polled.state:
        cache = saved.kept_in(cache)
    if polled.stored and saved.unsaved:
        cache = pacing.without_table(cache, known.now)
    known = replace(known, poll=replace(known.decision.poll, cache=cache))
    known = known.with_input(LoopContext.observation, polled.observation)
    known = known.with_input(LoopContext.identity, cache.identity)
    return DutyResult(
        known,
        then=LoopControl.NEXT_DUTY if known.poll.assessment == WAIT else LoopControl.LAST_DUTY,
    )


def roll_back_stragglers(known: LoopContext) -> DutyResult | None:
    """Send back the services that have got the bad version since the rollback began."""
    if not known.decision.starts_rollback:
        return None
    return DutyResult(known, change=Straggling(known.poll.deployment.id))


def unpin_services(known: LoopContext) -> DutyResult | None:
    """Deploy the team's tags to each service that asks for them, and record each deployment."""
    if deployed := known.notes.deployed:
        known = known.with_notes(replace(known.notes, deployed={}))
        return DutyResult(
            known, change=Updated(known.poll.deployment.id, deployed), then=LoopControl.SAME_DUTY
        )
    if not known.decision.unpins:
        return None
    name, *others = known.decision.unpins
    service = next(service for service in known.observation.services if service.name == name)
    deploy = Deploy(
        RegisterUnpinned(service.primary.revision), node=name, why=known.decision.move.reason
    )
    known = replace(known, decision=replace(known.decision, unpins=tuple(others)))
    return DutyResult(known, [deploy], then=LoopControl.SAME_DUTY)


def check_new_node(known: LoopContext) -> DutyResult | None:
    """Note that a new node has joined, and run the team's checks on it unless they are skipped."""
    node = known.decision.check
    record = known.decision.state.record
    if not (node and record) or known.next_round_seconds is not None:
        return None
    poll = known.poll
    label = poll.labels[node.address]
    joined = "is ready" if known.observation.facts.observation.declared else "is now a voter"
    task = label.node if label.node == label.task else f"{label.node}/{label.task}"
    passed = HookResult(task, True, f"{label.node} {joined}.")
    memory = replace(poll.memory, checked=(*poll.memory.checked, str(node.task)))
    notes = replace(known.notes, unstored_check=passed)
    known = replace(known, poll=replace(poll, memory=memory), notes=notes, next_round_seconds=0)
    if Rule.CHECKS in record.skips or not known.limits.has_checks:
        return DutyResult(known)
    return DutyResult(
        known,
        [
            CheckNode(
                node.address,
                record.deployment(),
                passed,
                node=label.node,
                why=f"The node {joined}.",
            )
        ],
    )


def store_check(known: LoopContext) -> DutyResult | None:
    """Add the result of that check to the poll, and to the table as far as it answers."""
    if not (result := known.notes.unstored_check):
        return None
    poll = replace(known.poll, checks=(*known.poll.checks, result))
    known = replace(known, poll=poll, notes=replace(known.notes, unstored_check=None))
    return DutyResult(
        known,
        [AddEvidence(poll.deployment.id, result, may_fail=True)] if table_answers(known) else [],
    )


def poll_again_or_return(known: LoopContext) -> DutyResult:
    """Return when the deployment has ended, the time is up, a snapshot is due, or the views have
    news to show."""
    poll = known.poll
    invocation = known.invocation
    if poll.assessment != WAIT or known.now >= invocation.began + invocation.seconds:
        return DutyResult(known, then=LoopControl.RETURN)
    if snapshots.is_due(poll, invocation.snapshot) and poll.rule is not invocation.first.rule:
        return DutyResult(known, then=LoopControl.RETURN)
    pause = pacing.next_pause(known)
    # If the execution were stopped now, no next poll would remove the released member.
    has_released = bool(poll.steps) and poll.steps[-1].kind is StepKind.RELEASE
    may_return = pause and not (has_released and known.limits.managed) and poll.early < _MOST_EARLY
    if may_return and _progress(poll) != _progress(invocation.first):
        return DutyResult(
            replace(known, poll=replace(poll, early=poll.early + 1)), then=LoopControl.RETURN
        )
    return DutyResult(known, sleep=pause, then=LoopControl.NEXT_ROUND)


def _progress(poll: PollState) -> tuple[object, ...]:
    """Return the parts of a poll whose change is news."""
    return poll.memory.left, poll.checks, poll.phase, poll.outage, poll.unblock


def after_error(known: LoopContext, error: Exception) -> LoopContext | None:
    """Return the knowledge after a round that has failed, whose time counts against no node. One
    refusal of AWS may pass, as after a change in IAM. A second one in a row does not."""
    poll = known.poll
    if poll.aws_error and not isinstance(error, Transient):
        return None
    waited = int(known.now - poll.memory.began)
    poll = poll.with_more_time(known.now - poll.at)
    poll = replace(poll, at=known.now, waited=waited, aws_error=str(error))
    poll = replace(poll, assessment=assess_deployment(poll, known.policy))
    notes = replace(known.notes, unstored_check=None)
    return replace(known, poll=poll, notes=notes, next_round_seconds=pacing.IDLE)
