"""The messages about a deployment that waits. An execution sends each of them once."""

from __future__ import annotations

from dataclasses import replace

from quorumshift.domain.cluster.health import alarms
from quorumshift.domain.deployment.approval import ApprovalPoint
from quorumshift.domain.deployment.progress import HookResult
from quorumshift.domain.handover.steps import StepKind
from quorumshift.domain.messages.headlines import Event, Headline
from quorumshift.domain.rules import Rule
from quorumshift.domain.text import nodes_are
from quorumshift.guard.decisions import reminders
from quorumshift.guard.decisions.advice import WITHOUT_SNAPSHOT, next_step
from quorumshift.guard.decisions.availability import (
    find_static_outage,
    is_start_overdue,
    may_end_soon,
)
from quorumshift.guard.decisions.outage import OUTAGE_SECONDS
from quorumshift.guard.decisions.rules import place_of
from quorumshift.guard.decisions.verdict import FROZEN, awaits_spare, is_late, is_loading
from quorumshift.guard.model.actions import AddEvidence
from quorumshift.guard.model.duty_result import DutyResult, LoopControl
from quorumshift.guard.model.loop_context import LoopContext
from quorumshift.guard.model.notifications import Waits
from quorumshift.guard.model.observation import GuardSettings
from quorumshift.guard.model.poll_state import PollState

_LAST_RESORT = (
    "`quorumshift unlock --all` would let the deployment through, but the new nodes start empty, "
    "so the data would be lost."
)

_WAITS = (("Terraform", 20), ("CloudFormation", 180))
"""Who may wait for a steady state, and for how many minutes by default (the AWS provider's
``aws_ecs_service``, "Timeouts"; ECS Developer Guide, "Task scale-in protection")."""

_NEARLY = 0.75
"""After this share of a tool's timeout it is announced, however fast the nodes have been."""


def _notify_once(
    known: LoopContext, key: str, headline: Headline, text: str, pause: ApprovalPoint | None = None
) -> DutyResult:
    return reminders.send_once(known, key, Waits(known.poll.deployment.id, headline, text, pause))


def ask_for_approval(known: LoopContext) -> DutyResult | None:
    """Store the question of an approval that is due, and send it."""
    if not (pause := known.decision.ask) or known.next_round_seconds is not None:
        return None
    text = f"Waiting for your approval {place_of(pause)}."
    question = HookResult(f"Pause {pause.name}", True, text, {pause.asks: ""})
    poll = replace(known.poll, checks=(*known.poll.checks, question))
    plan = _notify_once(
        replace(known, poll=poll),
        pause.name,
        Headline(Event.APPROVAL, "waits for your approval"),
        text,
        pause,
    )
    return replace(plan, actions=[AddEvidence(poll.deployment.id, question), *plan.actions])


def warn_of_gate(known: LoopContext) -> DutyResult | None:
    """Report that a freeze or a failed snapshot holds the deployment."""
    record = known.decision.state.record
    if not record or known.next_round_seconds is not None:
        return None
    if known.poll.rule is Rule.FREEZE:
        return _notify_once(
            known,
            FROZEN,
            Headline(Event.DELAYED, "paused"),
            f"{known.observation.frozen}. The deployment will continue when the freeze ends.",
        )
    snapshot = known.invocation.snapshot
    is_first_try = (
        snapshot and not snapshot.error and known.invocation.first.rule is not Rule.SNAPSHOT
    )
    if known.poll.rule is Rule.SNAPSHOT and not is_first_try:
        text = f"{record.lacks_snapshot.rstrip('. ')}. Next: {WITHOUT_SNAPSHOT}."
        return _notify_once(known, "snapshot", Headline(Event.WAITS, "waits for a snapshot"), text)
    return None


def warn_of_tool_timeout(known: LoopContext) -> DutyResult | None:
    """Notify before the tool that may have started the deployment stops waiting for it."""
    poll = known.poll
    record = known.decision.state.record
    if (
        not (record and record.started_externally and poll.memory.left)
        or record.rolls_back
        or known.next_round_seconds is not None
    ):
        return None
    taken = poll.at - min(
        (target.at for target in record.own_targets.values()), default=record.began
    )
    expected = max(_expected_seconds(poll, taken, known.limits), taken / _NEARLY)
    for tool, minutes in _WAITS:
        if expected >= minutes * 60 > taken and tool not in poll.memory.notified:
            text = (
                f"If you deployed with {tool}, it may time out in {minutes - taken / 60:.0f} "
                f"minutes, and {nodes_are(poll.memory.left)} still waiting to be replaced. The "
                "guard will keep protecting the cluster, even during a rollback."
            )
            return replace(
                _notify_once(known, tool, Headline(Event.DELAYED, "takes long"), text),
                then=LoopControl.SAME_DUTY,
            )
    return None


def _expected_seconds(poll: PollState, taken: float, limits: GuardSettings) -> float:
    """Estimate the whole deployment from the nodes so far, which have ``taken`` so long."""
    memory = poll.memory
    if not memory.checked:
        return taken
    baked = min(limits.bake_seconds, poll.at - memory.bake.since) if memory.bake else 0
    return taken + (taken - baked) * memory.left / len(memory.checked)


def warn_of_outage(known: LoopContext) -> DutyResult | None:
    """Say what to do if the locks keep the deployment from nodes that are down."""
    poll = known.poll
    observation = known.observation
    if poll.memory.down_since is None or observation.unlock or known.next_round_seconds is not None:
        return None
    releases = (step.at for step in poll.steps if step.kind is StepKind.RELEASE)
    if observation.at - max((poll.memory.down_since, *releases)) < OUTAGE_SECONDS:
        return None
    outage = find_static_outage(observation, known.limits)
    awaits_new_tasks = not poll.memory.left and (not outage or may_end_soon(observation))
    if awaits_new_tasks or not (advice := next_step(observation, known.limits)):
        return None
    key = f"down {outage.waiting if outage else ()}"
    if is_start_overdue(observation):  # then the advice is another
        key += " overdue"
    if key != known.notes.outage:  # one observation may have missed the replies
        return DutyResult(known.with_notes(replace(known.notes, outage=key)))
    down = (
        outage.text(observation.services)
        if outage
        else "Too few voters are responding to form a quorum."
    )
    text = f"{down} The guard cannot safely unlock any node. Next: {advice}."
    if known.limits.managed:
        text += f" {_LAST_RESORT}"
    headline = Headline(Event.OUTAGE, "waits for nodes that are unreachable or not ready")
    return _notify_once(known, key, headline, text)


def warn_of_blocked_fix(known: LoopContext) -> DutyResult | None:
    """Report a rule that delays the deployment while the cluster rejects writes."""
    poll = known.poll
    if not (poll.unblock and (causes := alarms(known.observation.facts.observation))):
        return None
    text = f"{causes[0]} {poll.waits_for.rstrip('. ')}. Next: {poll.unblock}."
    return _notify_once(known, poll.unblock, Headline(Event.WAITS, "waits"), text)


def warn_of_delay(known: LoopContext) -> DutyResult | None:
    """Report a node that takes longer than it may, while nothing speaks against the version."""
    poll = known.poll
    memory = poll.memory
    has_moved_on = known.next_round_seconds == 0
    if has_moved_on or not is_late(memory, poll.at, known.limits):
        return None
    minutes = known.limits.node_seconds // 60
    is_slow = poll.at - (memory.awaited_since or poll.at) >= known.limits.node_seconds
    if memory.loading and is_loading(memory, poll.at) and is_slow:
        text = (
            f"{memory.loading.address} is still loading its data after {minutes} minutes. The "
            "deployment will keep waiting, because a restart would start the load over. If this "
            "is normal for your cluster, increase deployment.node_minutes."
        )
        return _notify_once(
            known, "loading", Headline(Event.WAITS, "waits for a node that loads"), text
        )
    if memory.awaited_since or memory.down_since or poll.rule is Rule.SNAPSHOT:
        return None  # a verdict follows, or another message has said it
    title = "can spare no node" if awaits_spare(poll, known.observation) else "waits"
    rule = f" by the {poll.rule} rule" if poll.rule else ""
    advice = (
        next_step(known.observation, known.limits)
        or "fix the problem that is blocking the deployment"
    )
    text = (
        f"{poll.waits_for.rstrip('. ')}. The deployment has been blocked{rule} for {minutes} "
        "minutes. It will continue automatically once unblocked, or be held if it times out. "
        f"Next: {advice}."
    )
    return _notify_once(known, f"{title} {memory.left}", Headline(Event.WAITS, title), text)
