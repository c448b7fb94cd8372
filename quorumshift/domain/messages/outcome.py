"""Builds the outcome of an execution from its data: the failure, if any, and the notification."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass, replace

from quorumshift.domain.cluster.policy import Policy
from quorumshift.domain.deployment.poll import (
    AWS_UNAVAILABLE,
    REPLACED,
    DeploymentDecision,
    DeploymentObservation,
    NodeByNodeObservation,
    assess_deployment,
)
from quorumshift.domain.errors import without_retry_hint
from quorumshift.domain.execution_state import CaughtError, DeployState
from quorumshift.domain.messages.failure import (
    PLAN,
    STATUS,
    VERIFY,
    Command,
    Failure,
    first_command,
)
from quorumshift.domain.messages.notice import (
    CHECK_BY_HAND,
    Notification,
    compose,
    for_execution,
    revision_names,
)
from quorumshift.domain.request.request import CURRENT, REPLACE, SKIP

_NO_RESPONSE = ("Transient", "Lambda.", "Runtime.", "Sandbox.", "States.")
_READ_LOG = "Read the function's log in CloudWatch Logs."
_ADVICE = {
    "BuildFailed": "Fix the build, and deploy again.",
    "ClientError": "Run `quorumshift doctor` to find what is denied or missing.",
    "Transient": AWS_UNAVAILABLE,
    "Lambda.": AWS_UNAVAILABLE,
    "Runtime.": _READ_LOG,
    "Sandbox.": _READ_LOG,
    "States.": _READ_LOG,
}
"""Prefix of an error name → advice, for errors whose message has none."""
_REPAIRS = {
    "CannotRollBack": "Remove the protection of the old tasks (aws ecs update-task-protection); "
    "`quorumshift status` lists those that are left.",
    "RollbackFailed": "Do not stop a task that votes. Run `quorumshift plan` to see where the "
    "votes are, and what blocks them.",
    "TrafficAstray": "Run `quorumshift doctor`, which checks the production listener and the "
    "health of its targets.",
}
"""Error name → advice, for errors after which the operator must repair the service."""
_STARTED_LATER = (
    "That deployment started after this execution did, so it was not preempted. To preempt it too, "
    "deploy again."
)
_WITHOUT_SNAPSHOT = (
    "To roll back without a snapshot, repeat the rollback with --no-snapshot (skipSnapshot in a "
    "request)."
)
_TIMELINE = "the timeline of this execution"


@dataclass(frozen=True, slots=True)
class Outcome:
    """How an execution ended, as it is stored in ``$.outcome``.

    ``error``, ``cause``: ``failure``, rendered for the ``Fail`` state; empty after a success.
    ``subject``, ``message``: the notification.
    """

    error: str
    cause: str
    subject: str
    message: str
    failure: Failure | None = None

    def undelivered(self, error: Exception) -> Outcome:
        """Add that the notification could not be sent."""
        return replace(self, cause=f"{self.cause} The notification was not sent: {error}")


def may_still_be_created(state: DeployState) -> bool:
    """Whether the execution failed without a response while it was creating its deployment. The
    deployment may then still appear."""
    creating = state.verification and not state.deployment.id and not state.saving_snapshot
    return bool(creating and state.failure and state.failure.name.startswith(_NO_RESPONSE))


def deployed(service: str, state: DeployState, another: str = "") -> Outcome:
    """Report a success. ``another``: the id of a deployment that has started since, or empty."""
    old, new = revision_names(state)
    text = _result(state, new)
    if another:
        text = f"{new} was deployed. {_superseded(state, another)}"
    if state.stop is not None:
        why = state.error.message if state.error else state.observation.meaning.cause
        why = why.rstrip(". ") or "the cause is unknown"
        text += f" It should have been stopped ({why}), but had already succeeded."
    undo = Command("quorumshift rollback", f"roll back to {old}")
    if state.irreversible:
        text += f" It cannot be rolled back: {old} may be unable to read the data."
        undo = STATUS
    if state.node_by_node and (state.deployment.restores or old == new):
        undo = STATUS
    commands = (for_execution(state, "watch", _TIMELINE), undo)
    title = "restored" if state.deployment.restores else "deployed"
    notification = compose(service, title, state, text, commands)
    return Outcome("", "", notification.subject, notification.message)


def rolling_back(service: str, state: DeployState, policy: Policy) -> Notification:
    """Report that the rollback begins, or why there is none. The advice comes with the outcome."""
    failure, deployment = _why_stopped(state, policy), state.deployment.id
    if state.node_by_node and failure.code == REPLACED:
        title, now = "superseded", "Nothing is rolled back, and the votes stay locked"
    elif state.node_by_node:
        title = "rolling back"
        now = (
            f"Deployment {deployment} is being rolled back: the revision from before returns, one "
            "node at a time"
        )
    elif failure.code == REPLACED:
        title = "replaced"
        now = "Nothing is rolled back: that deployment continues, and the votes follow its tasks"
    elif state.stop and state.stop.unstoppable:
        title = "cannot be stopped"
        now = (
            f"The old tasks are already stopping, so deployment {deployment} continues. To undo it "
            "afterwards, run `quorumshift rollback`"
        )
    else:
        title = "rolling back"
        stopped = state.stop and state.stop.was_running
        how = "is being stopped and" if stopped else "has ended, and is being"
        now = (
            f"Deployment {deployment} {how} rolled back: "
            f"{revision_names(state)[0]} gets back the traffic, and any votes that have moved"
        )
    text = replace(failure, state=now, advice="").text()
    commands = (for_execution(state, "watch", "follow it"), STATUS)
    return compose(service, title, state, text, commands, failure.code)


def rolled_back(service: str, state: DeployState, policy: Policy, another: str = "") -> Outcome:
    """Report a finished rollback. ``another``: the id of a deployment that has started since."""
    failure = _why_stopped(state, policy)
    replaced = failure.code == REPLACED
    now = _result(state, revision_names(state)[0])
    if another and not (replaced and state.node_by_node):
        now = _superseded(state, another)
        now = now if replaced or state.node_by_node else f"It was rolled back. {now}"
    title = "replaced" if replaced else "rolled back"
    if another and state.node_by_node:
        title = "superseded"
    commands = (for_execution(state, "watch", _TIMELINE), VERIFY)
    return _outcome(service, title, state, replace(failure, state=now), commands)


def failed(service: str, state: DeployState, now: str, touched: bool) -> Outcome:
    """Report an execution that could not continue. ``now``: the state of the service. ``touched``:
    whether a deployment had been started."""
    failure = _caught(state.error or CaughtError())
    cause, advice = _with_earlier_cause(failure, state), failure.advice
    if failure.code == "DeploymentActive" and state.room and state.room.decision == "free":
        advice = _STARTED_LATER
    if state.saving_snapshot and _may_be_rollback(state):
        advice = f"{advice} {_WITHOUT_SNAPSHOT}".lstrip()
    if touched:
        check = (
            "Check the nodes with `quorumshift status`." if state.node_by_node else CHECK_BY_HAND
        )
        advice = _REPAIRS.get(failure.code) or f"{check} {advice}".rstrip()
        commands = (STATUS, for_execution(state, "stop", "stop its deployment if it runs"), PLAN)
    else:
        now += _preemption(state)
        commands = (for_execution(state, "watch", _TIMELINE), VERIFY)
    return _outcome(service, "failed", state, Failure(failure.code, cause, now, advice), commands)


def held(service: str, state: DeployState, now: str, ways: str) -> Outcome:
    """Report a rolling deployment that is left unfinished. ``now``: the state of the services.
    ``ways``: how the hold ends."""
    failure = _caught(state.error or CaughtError())
    advice = f"{failure.advice} {ways[0].upper()}{ways[1:]}".lstrip()
    failure = Failure(failure.code, _with_earlier_cause(failure, state), now, advice)
    commands = (STATUS, for_execution(state, "report", "what happened to each node"))
    return _outcome(service, "held", state, failure, commands)


def _with_earlier_cause(failure: Failure, state: DeployState) -> str:
    earlier = state.observation.meaning.cause
    if not earlier or (state.node_by_node and earlier in failure.cause):
        return failure.cause
    return f"{failure.cause.rstrip('. ')}. Before that, {earlier}"


def _outcome(
    service: str, title: str, state: DeployState, failure: Failure, others: Iterable[Command]
) -> Outcome:
    failure = replace(failure, command=first_command(failure.code, state.execution.name, state))
    commands = dict.fromkeys((failure.command, *others))
    notification = compose(service, title, state, failure.text(), commands, failure.code)
    return Outcome(
        failure.code, failure.text(), notification.subject, notification.message, failure
    )


def _caught(error: CaughtError) -> Failure:
    prefixed = (text for prefix, text in _ADVICE.items() if error.name.startswith(prefix))
    advice = _REPAIRS.get(error.name) or next(prefixed, "")
    return Failure(error.name, without_retry_hint(error.message), advice=advice)


def _why_stopped(state: DeployState, policy: Policy) -> Failure:
    """Why the deployment is rolled back. Hook results that arrived after the last poll count."""
    if state.error is not None:
        return _caught(state.error)
    kind = NodeByNodeObservation if state.node_by_node else DeploymentObservation
    last = state.optional(kind, "observation")
    if last is None:
        return Failure("Unknown", "the deployment was never polled")
    found = assess_deployment(replace(last, checks=state.checks or last.checks), policy)
    if found.decision is not DeploymentDecision.FAILED:
        found = last.meaning or found
    return Failure(found.error, found.cause, advice=found.advice)


def _may_be_rollback(state: DeployState) -> bool:
    """Whether an operator may have requested a rollback. A scheduled deployment is none."""
    request = state.known_request
    if request is None:
        return False
    return (request.task_definition or CURRENT) != CURRENT and request.when_busy != SKIP


def _preemption(state: DeployState) -> str:
    """The exception to "Nothing was touched": the deployment that this execution stopped."""
    if state.preempted:
        return f", except that deployment {state.preempted} was preempted and is rolled back"
    request = state.known_request
    if state.room is None and request and request.when_busy == REPLACE:
        return ", except that a running deployment may have been preempted"
    return ""


def _result(state: DeployState, expected: str) -> str:
    """Which revision serves and votes in the end."""
    if state.node_by_node:
        return f"{state.outcome.serving or 'The tasks were not listed'}. The votes stay locked."
    return f"{_serving(state, expected)} Its tasks hold all votes."


def _superseded(state: DeployState, another: str) -> str:
    if state.node_by_node:
        return f"A later deployment has the nodes now. {_result(state, '')}"
    return (
        f"Traffic, votes, locks and scaling now belong to deployment {another}, so they were not "
        "checked."
    )


def _serving(state: DeployState, expected: str) -> str:
    """Which revision serves. Without a measurement, nothing is claimed."""
    unknown = f"The traffic should go to {expected}, which was not measured"
    return f"{(state.outcome.serving or unknown).rstrip('. ')}."
