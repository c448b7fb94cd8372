"""The notifications of a rolling deployment.

``state`` is an execution's data, and is empty for a message that belongs to no execution. Its
``observation`` is the last poll, and its ``verification`` is the health check before deploying. A
deployment that ``reverts`` is itself the rollback of an unfinished one.
"""

from collections.abc import Collection, Iterable, Mapping
from dataclasses import replace
from datetime import UTC, datetime
from typing import Any

from quorumshift.config.settings import Settings
from quorumshift.domain.deployment.approval import TRAFFIC, ApprovalPoint
from quorumshift.domain.execution_state import CaughtError, DeploymentRef, DeployState
from quorumshift.domain.messages import notice
from quorumshift.domain.messages.failure import STATUS, Command, Failure
from quorumshift.domain.messages.guard import GuardSender, with_lost_quorum
from quorumshift.domain.messages.headlines import Event, Headline
from quorumshift.domain.messages.notice import (
    WATCH,
    Notification,
    compose_notification,
    list_approval_commands,
    revision_names,
    suggest_execution_command,
)
from quorumshift.domain.messages.outcome import (
    REPLACED_HEADLINE,
    ROLLED_BACK_HEADLINE,
    Messages,
    Outcome,
    caught,
)
from quorumshift.domain.observe_only_text import HOW_TO_GUARD
from quorumshift.domain.serialization import get_mapping, to_json
from quorumshift.domain.text import and_list
from quorumshift.domain.unlock import Unlock
from quorumshift_guard.decisions.endings import FailureOutcome, last_poll
from quorumshift_guard.decisions.gaps import is_hold
from quorumshift_guard.decisions.labels import build_labels, names_of
from quorumshift_guard.decisions.verdict import NOTHING_TO_UNDO
from quorumshift_guard.model.notifications import (
    DeploymentSeen,
    FailedLate,
    HealthChanged,
    NodesDown,
    NodesDue,
    NotGuarded,
    Notify,
    QuorumLost,
    ResolveAlert,
    SnapshotMissing,
    UnlockChanged,
    Waits,
)
from quorumshift_guard.model.observation import Observation
from quorumshift_guard.model.payload_compaction import unpack_last_cache
from quorumshift_guard.model.poll_state import NodeByNodeObservation
from quorumshift_guard.model.record import DeploymentRecord
from quorumshift_guard.model.services import (
    Services,
    describe_copied_revisions,
    describe_running_versions,
)
from quorumshift_guard.views.version_names import version_names

_STOPPING = Headline(Event.ROLLING_BACK, "stopping")
_SUPERSEDED = Headline(Event.SUPERSEDED, "superseded")
_OBSERVED = {
    True: Headline(Event.OBSERVED_OUTAGE, "observed a deployment that lost the quorum"),
    None: Headline(Event.OBSERVED_OUTAGE, "observed a deployment that may have lost the quorum"),
    False: Headline(Event.OBSERVED, "observed a deployment"),
}
"""The headline for each value of ``DeploymentSeen.lost_quorum``."""
_RESOLVED = {
    Event.FAILED_LATE: "every voter is healthy again",
    Event.NODES_DUE: "no more nodes need to be replaced",
    Event.NO_SNAPSHOT: "the scheduled snapshot is no longer overdue",
}
"""Wording for the body of a resolved notification, where it differs from the fixed subject."""
_NAMES_FAILED_NODES = (Event.ROLLING_BACK, Event.ROLLED_BACK, Event.HELD)


def build_sender(settings: Settings, observation: Observation | None = None) -> GuardSender:
    """Build a notification's sender, with the cluster's health and node names if it was
    observed."""
    region = "".join(settings.deploy.split(":")[3:4])  # from the state machine's ARN
    # The dashboard is named after the guard.
    sender = GuardSender(settings.dashboard or settings.service, settings.cluster, region)
    sender = replace(sender, only_observes=bool(settings.observe_only))
    if observation is None:
        return sender
    sender = sender.with_health(to_json(observation.analysis.verdict.evidence), observation.health)
    return replace(sender, names=names_of(build_labels(observation, before={})))


class GuardMessages(Messages):
    service: GuardSender
    poll_class = NodeByNodeObservation
    how_to_check = "Check the nodes with `quorumshift status`."
    after_rejection = "no more nodes will get the new version"

    @staticmethod
    def after_approval(pause: ApprovalPoint) -> str:
        """Return what follows an approval, as a clause. The guard shifts no traffic, so its
        ``TRAFFIC`` approval comes before the first node instead."""
        return "the first node is replaced" if pause is TRAFFIC else "the other nodes are replaced"

    def started(self, state: DeployState) -> Notification:
        """Report that a deployment has started. A rollback offers only the command to watch it."""
        commands = self._while_it_runs(state)
        offered = commands[:1] if state.deployment.reverts else commands
        return self._compose(
            Headline(Event.STARTED, "started"), state, _describe_start(state), offered
        )

    def compose_waiting(
        self, deployment: str, headline: Headline, text: str, pause: ApprovalPoint | None
    ) -> Notification:
        """Report why a deployment waits. ``pause``: the approval that it waits for."""
        commands: Iterable[Command] = (WATCH, STATUS)
        if pause:
            commands = list_approval_commands(
                deployment, pause, self.after_approval(pause), "stop the deployment"
            )
        state = DeployState(deployment=DeploymentRef(deployment))
        return self._compose(headline, state, f"Deployment {deployment}: {text}", commands)

    def unlocked(self, unlock: Unlock) -> Notification:
        """Report that the operator has run ``quorumshift unlock``."""
        text = (
            f"{unlock.text} While unlocked, these nodes can be stopped by ECS at any time, and "
            "the guard will not replace other nodes or roll back."
        )
        commands = (Command("quorumshift resume", "lock the nodes again now"), STATUS)
        headline = Headline(Event.UNLOCKED, "nodes are unlocked")
        return self._compose(headline, DeployState(), text, commands)

    def snapshot_missing(self, cause: str) -> Notification:
        """Report that the scheduled snapshot has failed."""
        return notice.build_snapshot_failure_notice(self.service, cause)

    def relocked(self, unlock: Unlock) -> Notification:
        """Report that an unlock has ended."""
        text = (
            "The unlock has ended, and the guard is locking all reachable voters again. "
            f"Previously, {unlock.text}"
        )
        headline = Headline(Event.UNLOCKED, "the guard is back", resolved=True)
        return self._compose(headline, DeployState(), text, (STATUS,))

    def compose_outage(self, text: str, *, leaderless: bool) -> Notification:
        """Report an outage of static nodes. ``leaderless``: the quorum is known to be lost."""
        if not leaderless:
            headline = Headline(Event.OUTAGE, "nodes are unreachable or not ready")
            return self._compose(headline, DeployState(), text, (STATUS,))
        messages = replace(self, service=with_lost_quorum(self.service))
        headline = Headline(Event.OUTAGE, "the Raft cluster has lost its quorum")
        return messages._compose(headline, DeployState(), text, (STATUS,))

    def compose_resolved(self, action: ResolveAlert) -> Notification:
        """Report that an alert is resolved."""
        title = action.kind.all_clear
        if self.service.only_observes:  # the usual title may promise protection
            title = action.kind.all_clear_if_observing or title
        since = datetime.fromtimestamp(action.since, UTC)
        text = (
            f"The alert from {since:%Y-%m-%d %H:%M} UTC is resolved: "
            f"{_RESOLVED.get(action.kind.event, title)}."
        )
        text += f" Next: {action.advice}." if action.advice else ""
        headline = Headline(action.kind.event, title, resolved=True)
        return self._compose(headline, DeployState(), text, (STATUS,))

    def still_held(self, text: str) -> Notification:
        """Remind the operator that a deployment is still held."""
        headline = Headline(Event.HELD, "still held")
        return self._compose(headline, DeployState(), text, (STATUS,))

    def held(self, state: DeployState, service_status: str, hold_options: str) -> Outcome:
        """Report a held deployment, with the services' status and the options for ending the
        hold."""
        failure = caught(state.error or CaughtError())
        advice = f"{failure.advice} {hold_options[0].upper()}{hold_options[1:]}".lstrip()
        failure = Failure(
            failure.code, self._with_earlier_cause(failure, state), service_status, advice
        )
        commands = (
            STATUS,
            suggest_execution_command(state, "report", "what happened to each node"),
        )
        return self._outcome(Headline(Event.HELD, "held"), state, failure, commands)

    @staticmethod
    def has_something_to_undo(state: DeployState) -> bool:
        """Return whether the deployment changes the revision, and isn't a restart or a rollback."""
        request = state.known_request
        changes = state.revision.old != state.revision.new and not (request and request.restart)
        return changes and not state.reverts

    def _what_follows(self, state: DeployState, *, replaced: bool) -> tuple[Headline, str]:
        """Return the headline and the text for a deployment that is being stopped. ``replaced``
        means that a later deployment has superseded it."""
        if replaced:
            return _SUPERSEDED, "Nothing will be rolled back, and the voters remain locked"
        if state.stop and state.stop.nothing_to_undo:
            return _STOPPING, (
                f"Deployment {state.deployment.id} is stopping, and the old tasks will keep "
                f"running: {NOTHING_TO_UNDO}"
            )
        return Headline(Event.ROLLING_BACK, "rolling back"), (
            f"Deployment {state.deployment.id} is rolling back to the previous revision, one node "
            "at a time"
        )

    def _what_is_left(
        self, state: DeployState, another: str, *, replaced: bool
    ) -> tuple[Headline, str]:
        """Return the final headline and text for a stopped deployment.

        ``another`` identifies a later deployment, if any. ``replaced`` means that this deployment
        was superseded instead of rolled back.
        """
        summary = self._result(state, revision_names(state)[0])
        if not another:
            return REPLACED_HEADLINE if replaced else ROLLED_BACK_HEADLINE, summary
        return _SUPERSEDED, summary if replaced else self._superseded(state, another)

    def _result(self, state: DeployState, expected: str) -> str:
        """Describe what's running now, and which services the user's deployment tool hasn't
        updated. Only the blue/green base class uses the ``expected`` revision."""
        summary = (
            f"{state.outcome.serving or 'Could not list the running tasks'}. The voters remain "
            "locked."
        )
        if names := state.outcome.left_out:
            summary += (
                f" Your deployment tool has not updated {and_list(names)} yet, and the guard will "
                "not do it for you. If that is not intended, deploy again."
            )
        if problem := state.outcome.problem:
            summary += f" {problem.text}"
        return summary

    def _superseded(self, state: DeployState, another: str) -> str:
        return f"A later deployment has taken over. {self._result(state, '')}"

    def _with_earlier_cause(self, failure: Failure, state: DeployState) -> str:
        """Return the failure's cause, adding the last poll's cause unless it's already included."""
        if state.observation.assessment.cause in failure.cause:
            return failure.cause
        return super()._with_earlier_cause(failure, state)

    def _compose(
        self,
        headline: Headline,
        state: DeployState,
        text: str,
        commands: Iterable[Command],
        error: str = "",
    ) -> Notification:
        """Build a notification with the cluster's latest health and the nodes' names.

        With an ``error`` code, the text opens with the failure, and the headline may name the
        failed nodes.
        """
        lead = ""
        if error and headline != _STOPPING:
            lead = notice.format_rollback_lead(headline, state, version_names(state), error)
        if error and not lead:
            text = f"{headline.title.capitalize()} ({error}): {text}"
        sender = self.service.with_health(*_get_latest_health(state.data))
        sender = replace(sender, names=sender.names or _get_node_names(state.data))
        failed = _list_failed_nodes(state.data)
        if error and failed and headline.event in _NAMES_FAILED_NODES:
            headline = replace(headline, title=f"{headline.title}: {and_list(failed)} failed")
        if state.observation.checks is not None:  # the deployment has been polled
            state = replace(state, verification=None)  # nodes have stopped since it was made
        return compose_notification(
            sender, headline, state, text, commands, error, without=("traffic",), lead=lead
        )


def compose_for_action(
    action: Notify, settings: Settings, observation: Observation | None
) -> Notification:
    """Return the subject and the text of a message that a decision has asked for."""
    sender = build_sender(settings, observation)
    messages = GuardMessages(sender)
    match action:
        case Waits(deployment, headline, text, pause):
            return messages.compose_waiting(deployment, headline, text, pause)
        case UnlockChanged(unlock, is_on):
            return messages.unlocked(unlock) if is_on else messages.relocked(unlock)
        case NodesDown(text, leaderless):
            return messages.compose_outage(text, leaderless=leaderless)
        case QuorumLost(lost):
            return notice.build_quorum_lost_notice(build_sender(settings), lost)
        case ResolveAlert():
            return messages.compose_resolved(action)
        case NotGuarded((gap,)) if is_hold(gap):  # only a reminder; the voters are still locked
            return messages.still_held(f"{gap.cause}. Next: {gap.fix}.")
        case NotGuarded(gaps):
            return notice.build_not_guarded_notice(sender, (gap.sentence for gap in gaps))
        case HealthChanged(text, advice, is_well):
            return notice.build_health_notice(sender, text, advice, well=is_well)
        case FailedLate(watch, text, advice) if watch.rollback_is_futile:
            return notice.build_restart_failure_notice(sender, watch.deployment, text, advice)
        case FailedLate(watch, text):
            return notice.build_late_failure_notice(
                sender, watch.deployment, text, final=watch.irreversible
            )
        case DeploymentSeen(text, lost_quorum, advice):
            text = f"{text} Next: {advice or f'to guard the cluster, {HOW_TO_GUARD}'}."
            return compose_notification(
                sender, _OBSERVED[lost_quorum], DeployState(), text, (STATUS,)
            )
        case SnapshotMissing(cause):
            return messages.snapshot_missing(cause)
        case NodesDue(text):
            return notice.build_nodes_due_notice(sender, text)
    raise TypeError(f"unknown notification type: {type(action).__name__}")


def describe_end_state(end_state: FailureOutcome, record: DeploymentRecord | None) -> str:
    """Say how a failed execution has left the services."""
    if end_state is FailureOutcome.UNTOUCHED:
        return "Nothing was changed"
    if end_state is FailureOutcome.HELD:
        return (
            "The deployment is held, so no more nodes will be replaced and the voters remain locked"
        )
    if end_state is FailureOutcome.LOCKED or record is None:
        return "The voters remain locked"
    if end_state is FailureOutcome.ROLLING_BACK:
        return f"Deployment {record.id} is rolling back, tracked by another execution"
    return f"Deployment {record.id} has ended ({record.to_deployment().progress.value})"


def describe_nodes(state: DeployState, services: Services) -> str:
    """Describe the nodes' health at the last poll, and the running versions.

    After a stop, the health is omitted, because a rollback's error has a more recent account.
    """
    poll = last_poll(state)
    health = "" if "stop" in state.data else str(poll.get("health") or "")
    return f"{health} {describe_what_runs(state, services, poll.get('healthy'))}"


def describe_what_runs(
    state: DeployState, services: Services, healthy: Collection[str] | None
) -> str:
    """Describe the versions that are serving when an execution ends, and anything that a rollback
    left out.

    The text also lists the revisions that quorumshift registered as copies, for example to pin an
    image's digest, because the user's own tool doesn't know them.
    """
    copies = {*state.revision.copies}
    unreverted_note = ""
    if cache := unpack_last_cache(state.data):
        record = cache.record
        # ``before`` is the revision to roll back to. If it isn't the good one, it's our copy.
        rolled_back_to_copy = (
            name
            for name in record.rollback_deployments
            if record.before.get(name) != record.get_good_version(name).revision
        )
        copies |= {record.before[name] for name in rolled_back_to_copy}
        unreverted_note = _describe_unreverted_settings(record)
    sentences = (
        describe_running_versions(services, healthy),
        describe_copied_revisions(services, copies),
        unreverted_note,
        _describe_skipped_services(state, services),
    )
    return ". ".join(filter(None, sentences))


def _describe_skipped_services(state: DeployState, services: Services) -> str:
    """List the services that a requested rollback doesn't deploy."""
    deployed = state.revision.setups  # only set in a rollback, for each service that it changes
    names = [service.name for service in services if deployed and service.name not in deployed]
    if not names:
        return ""
    return f"This rollback skipped {and_list(names)}, which the last deployment did not change"


def _describe_unreverted_settings(record: DeploymentRecord) -> str:
    """List the service settings that a rollback had to leave as they were."""
    settings = [f"{and_list(names)} in {service}" for service, names in record.not_reverted.items()]
    if not settings:
        return ""
    return (
        f"ECS refused to roll back these settings, so they were left as is: {'; '.join(settings)}. "
        "Revert them with your own tool if you need to"
    )


def _get_latest_health(data: Mapping[str, Any]) -> tuple[Mapping[str, Any], str]:
    """Return the evidence from an execution's latest cluster check, and the health summary if that
    check was a poll."""
    if final := get_mapping(get_mapping(get_mapping(data, "outcome"), "cluster"), "evidence"):
        return final, ""
    poll = get_mapping(get_mapping(data, "rollback"), "poll") or get_mapping(data, "observation")
    verdict = get_mapping(poll, "verdict") or get_mapping(data, "verification")
    return get_mapping(verdict, "evidence"), str(poll.get("health") or "")


def _get_node_names(data: Mapping[str, Any]) -> dict[str, str]:
    """Map addresses to node names from the last poll. Empty after a rollback, which changes
    addresses."""
    labels = (
        {}
        if get_mapping(data, "rollback")
        else get_mapping(get_mapping(data, "observation"), "labels")
    )
    return {address: str(get_mapping(labels, address).get("name") or address) for address in labels}


def _list_failed_nodes(data: Mapping[str, Any]) -> list[str]:
    """Return the nodes whose new tasks are why the deployment has ended."""
    return [str(node) for node in get_mapping(data, "observation").get("blamed") or ()]


def _describe_start(state: DeployState) -> str:
    """Say what a deployment is going to do, and what happens if it fails."""
    deployment = state.deployment
    request = state.known_request
    activity = "is tracking an ECS rollout" if request and request.follow else "has started"
    if deployment.reverts:
        activity = "is rolling back an unfinished deployment"
    where = f" in {and_list(deployment.services)}" if deployment.services else ""
    bake_note = ""
    if deployment.bake_seconds:
        bake_note = (
            f" The first new node must stay healthy for {deployment.bake_seconds} s before the "
            "next is replaced."
        )
    on_failure = "held with all voters locked" if deployment.held_if_bad else "rolled back"
    if request and request.restart:
        on_failure = "stopped and the old tasks will keep running"
    text = (
        f"Deployment {deployment.id} {activity}{where}. The guard will replace one node at a time, "
        f"when it is safe to do so.{bake_note} If a replacement fails, the deployment will be "
        f"{on_failure}."
    )
    if deployment.paused_by:
        text += (
            f" This deployment is still paused by {deployment.paused_by}, so no node will be "
            "replaced until you run `quorumshift resume`."
        )
    irreversible_note = " You cannot roll back after the last old voter has left the cluster."
    if deployment.converts:  # the new version changes a node's volume as soon as it starts
        return (
            f"{text} This change is irreversible, so once a new node has started, a failed "
            "deployment will be held instead."
        )
    return text + irreversible_note if state.irreversible else text
