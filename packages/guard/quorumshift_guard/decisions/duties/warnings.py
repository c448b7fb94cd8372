"""The messages about a deployment that is waiting. An execution sends each of them once.

Most are skipped if the current round has already acted, which sets ``context.next_round_seconds``.
"""

from dataclasses import replace

from quorumshift.domain.cluster.health import describe_server_alarms
from quorumshift.domain.deployment.approval import ApprovalPoint
from quorumshift.domain.deployment.progress import HookResult
from quorumshift.domain.handover.steps import StepKind
from quorumshift.domain.messages.headlines import Event, Headline
from quorumshift.domain.rules import Rule
from quorumshift.domain.text import nodes_are
from quorumshift_guard.decisions import single_messages
from quorumshift_guard.decisions.advice import WITHOUT_SNAPSHOT, next_step
from quorumshift_guard.decisions.availability import (
    find_static_outage,
    is_start_overdue,
    may_outage_end_soon,
)
from quorumshift_guard.decisions.outage import OUTAGE_SECONDS
from quorumshift_guard.decisions.rules import describe_approval_point
from quorumshift_guard.decisions.verdict import FROZEN, awaits_spare, is_late, is_loading
from quorumshift_guard.model.actions import AddEvidence
from quorumshift_guard.model.duty_result import DutyResult, LoopControl
from quorumshift_guard.model.loop_context import LoopContext
from quorumshift_guard.model.notifications import Waits
from quorumshift_guard.model.observation import GuardSettings
from quorumshift_guard.model.poll_state import PollState

_LAST_RESORT = (
    "`quorumshift unlock --all` would let the deployment through, but the new nodes start empty, "
    "so the data would be lost."
)

_TOOL_TIMEOUT_MINUTES = (("Terraform", 20), ("CloudFormation", 180))
"""How long each tool waits for a steady state by default (the AWS provider's ``aws_ecs_service``,
"Timeouts"; ECS Developer Guide, "Task scale-in protection")."""

_WARN_AT_TIMEOUT_FRACTION = 0.75
"""Warn after this share of a tool's timeout, however fast the nodes have been so far."""


def _notify_once(
    context: LoopContext,
    key: str,
    headline: Headline,
    text: str,
    approval: ApprovalPoint | None = None,
) -> DutyResult:
    """Send a message that the deployment is waiting, unless this execution has already used
    ``key``."""
    return single_messages.send_once(
        context, key, Waits(context.poll.deployment.id, headline, text, approval)
    )


def ask_for_approval(context: LoopContext) -> DutyResult | None:
    """If an approval is due, store the request with the deployment's checks and notify the
    operator."""
    if (
        not (approval := context.decision.approval_to_request)
        or context.next_round_seconds is not None
    ):
        return None
    text = f"Waiting for your approval {describe_approval_point(approval)}."
    request = HookResult(f"Pause {approval.name}", True, text, {approval.request_key: ""})
    poll = replace(context.poll, checks=(*context.poll.checks, request))
    result = _notify_once(
        replace(context, poll=poll),
        approval.name,
        Headline(Event.APPROVAL, "waits for your approval"),
        text,
        approval,
    )
    return replace(result, actions=[AddEvidence(poll.deployment.id, request), *result.actions])


def warn_of_gate(context: LoopContext) -> DutyResult | None:
    """Report that a freeze or a failed snapshot is blocking the deployment. A snapshot that only
    needs refreshing isn't reported until that has been tried."""
    record = context.decision.state.record
    if not record or context.next_round_seconds is not None:
        return None
    if context.poll.rule is Rule.FREEZE:
        return _notify_once(
            context,
            FROZEN,
            Headline(Event.DELAYED, "paused"),
            f"{context.observation.freeze_reason}. "
            "The deployment will continue when the freeze ends.",
        )
    snapshot = context.invocation.snapshot
    is_first_try = (
        snapshot
        and not snapshot.error
        and context.invocation.initial_poll.rule is not Rule.SNAPSHOT
    )
    if context.poll.rule is Rule.SNAPSHOT and not is_first_try:
        text = f"{record.lacks_snapshot.rstrip('. ')}. Next: {WITHOUT_SNAPSHOT}."
        return _notify_once(
            context, "snapshot", Headline(Event.WAITS, "waits for a snapshot"), text
        )
    return None


def warn_of_tool_timeout(context: LoopContext) -> DutyResult | None:
    """Warn if an external deployment is likely to outlast Terraform's or CloudFormation's timeout.
    The guard doesn't know which tool started it, so each tool gets its own warning."""
    poll = context.poll
    record = context.decision.state.record
    if (
        not (record and record.started_externally and poll.history.outdated_count)
        or record.rolls_back
        or context.next_round_seconds is not None
    ):
        return None
    elapsed = poll.at - min(
        (target.at for target in record.own_targets.values()), default=record.began
    )
    expected = max(
        _estimate_total_seconds(poll, elapsed, context.settings),
        elapsed / _WARN_AT_TIMEOUT_FRACTION,
    )
    for tool, minutes in _TOOL_TIMEOUT_MINUTES:
        if expected >= minutes * 60 > elapsed and tool not in poll.history.notified:
            text = (
                f"If you deployed with {tool}, it may time out in {minutes - elapsed / 60:.0f} "
                f"minutes, and {nodes_are(poll.history.outdated_count)} still "
                "waiting to be replaced. The "
                "guard will keep protecting the cluster, even during a rollback."
            )
            return replace(
                _notify_once(context, tool, Headline(Event.DELAYED, "takes long"), text),
                then=LoopControl.SAME_DUTY,
            )
    return None


def _estimate_total_seconds(poll: PollState, elapsed: float, settings: GuardSettings) -> float:
    """Estimate the deployment's total duration from the average time per node replaced so far
    (``history.checked``). The bake isn't repeated for each node, so it's left out of the average.
    """
    history = poll.history
    if not history.checked:
        return elapsed
    bake_seconds = min(settings.bake_seconds, poll.at - history.bake.since) if history.bake else 0
    return elapsed + (elapsed - bake_seconds) * history.outdated_count / len(history.checked)


def warn_of_outage(context: LoopContext) -> DutyResult | None:
    """Tell the operator what to do if so many nodes are down that the guard can't unlock any. The
    outage must have lasted ``OUTAGE_SECONDS`` since it began or a node was last released."""
    poll = context.poll
    observation = context.observation
    if (
        poll.history.down_since is None
        or observation.unlock
        or context.next_round_seconds is not None
    ):
        return None
    release_times = (step.at for step in poll.steps if step.kind is StepKind.RELEASE)
    if observation.at - max((poll.history.down_since, *release_times)) < OUTAGE_SECONDS:
        return None
    outage = find_static_outage(observation, context.settings)
    # With no old task left, there's nothing to unlock, so give the new tasks time to start.
    awaits_new_tasks = not poll.history.outdated_count and (
        not outage or may_outage_end_soon(observation)
    )
    if awaits_new_tasks or not (advice := next_step(observation, context.settings)):
        return None
    key = f"down {outage.waiting if outage else ()}"
    if is_start_overdue(observation):  # the advice changes, so send a new message
        key += " overdue"
    if key != context.notes.outage:  # replies can get lost, so wait until it's seen twice
        return DutyResult(context.with_notes(replace(context.notes, outage=key)))
    summary = (
        outage.text(observation.services)
        if outage
        else "Too few voters are responding to form a quorum."
    )
    text = f"{summary} The guard cannot safely unlock any node. Next: {advice}."
    if context.settings.managed:
        text += f" {_LAST_RESORT}"
    headline = Headline(Event.OUTAGE, "waits for nodes that are unreachable or not ready")
    return _notify_once(context, key, headline, text)


def warn_of_blocked_fix(context: LoopContext) -> DutyResult | None:
    """Report a rule that delays the deployment while the cluster rejects writes. ``poll.unblock``
    is the advice on ending that wait, and also serves as the message's key."""
    poll = context.poll
    if not (
        poll.unblock
        and (causes := describe_server_alarms(context.observation.analysis.observation))
    ):
        return None
    text = f"{causes[0]} {poll.waits_for.rstrip('. ')}. Next: {poll.unblock}."
    return _notify_once(context, poll.unblock, Headline(Event.WAITS, "waits"), text)


def warn_of_delay(context: LoopContext) -> DutyResult | None:
    """Report a deployment that has made no progress for ``deployment.node_minutes`` although its
    version hasn't failed: a node is still loading its data, or a rule is blocking the next step."""
    poll = context.poll
    history = poll.history
    has_moved_on = context.next_round_seconds == 0
    if has_moved_on or not is_late(history, poll.at, context.settings):
        return None
    minutes = context.settings.node_seconds // 60
    # ``awaited_since`` is set while the deployment waits for a node of its new version.
    is_slow = poll.at - (history.awaited_since or poll.at) >= context.settings.node_seconds
    if history.loading and is_loading(history, poll.at) and is_slow:
        text = (
            f"{history.loading.address} is still loading its data after {minutes} minutes. The "
            "deployment will keep waiting, because a restart would start the load over. If this "
            "is normal for your cluster, increase deployment.node_minutes."
        )
        return _notify_once(
            context, "loading", Headline(Event.WAITS, "waits for a node that loads"), text
        )
    if history.awaited_since or history.down_since or poll.rule is Rule.SNAPSHOT:
        return None  # the version is about to be assessed, or another message covers this
    title = "can spare no node" if awaits_spare(poll, context.observation) else "waits"
    rule = f" by the {poll.rule} rule" if poll.rule else ""
    advice = (
        next_step(context.observation, context.settings)
        or "fix the problem that is blocking the deployment"
    )
    text = (
        f"{poll.waits_for.rstrip('. ')}. The deployment has been blocked{rule} for {minutes} "
        "minutes. It will continue automatically once unblocked, or be held if it times out. "
        f"Next: {advice}."
    )
    return _notify_once(
        context, f"{title} {history.outdated_count}", Headline(Event.WAITS, title), text
    )
