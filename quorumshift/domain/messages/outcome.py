"""How an execution ended, in words: what happened, what was seen, what to do next.

Everything is made from the execution's data.
"""

from __future__ import annotations

import json
import shlex
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, replace
from typing import Any

from quorumshift.domain.cluster.policy import Policy
from quorumshift.domain.data import from_json
from quorumshift.domain.deployment.approval import is_irreversible
from quorumshift.domain.deployment.budgets import error_if_given_up
from quorumshift.domain.deployment.poll import (
    REPLACED,
    DeploymentAssessment,
    DeploymentDecision,
    DeploymentObservation,
    assess_deployment,
)
from quorumshift.domain.deployment.progress import HookResult
from quorumshift.domain.messages.findings import failures, stopped_before, table
from quorumshift.domain.messages.notice import (
    Command,
    Notification,
    command,
    compose,
    revision,
    watch,
)
from quorumshift.domain.request.request import CURRENT, REPLACE, SKIP

_LONGEST_CAUSE = 4000
_UNANSWERED = "Deploy again when AWS answers (see https://health.aws.amazon.com)."
_ADVICE = {
    "BuildFailed": "Read that log, fix the build, and deploy again.",
    "ClientError": "`quorumshift doctor` says what is not allowed or missing.",
    "Transient": _UNANSWERED,
    "Lambda.": _UNANSWERED,
    "Runtime.": "Read the log of the function in CloudWatch Logs.",
    "Sandbox.": "Read the log of the function in CloudWatch Logs.",
    "States.": "Read the log of the function in CloudWatch Logs.",
}
"""What to do about errors that give no advice themselves: by the beginning of their names."""
_TOO_LATE = (
    "It began while this execution was waiting or preparing, so it stays. To replace it as well, "
    "deploy again."
)
_WITHOUT_SNAPSHOT = (
    "To go back without a snapshot, repeat `quorumshift rollback` with --no-snapshot, or add "
    "skipSnapshot to the request."
)
_STORY = "what happened, event by event"


@dataclass(frozen=True, slots=True)
class Outcome:
    """How an execution ended.

    ``error``: the name of the error that ends the execution; empty if it succeeded.
    ``cause``: the cause that ends the execution; empty if it succeeded.
    ``subject``: of the message to people.
    ``message``: its text.
    """

    error: str
    cause: str
    subject: str
    message: str


@dataclass(frozen=True, slots=True)
class Failure:
    """An error that a Catch found: its name, and its message without Lambda's JSON around it."""

    error: str
    message: str


def read_failure(caught: Mapping[str, Any]) -> Failure:
    """Read the error that Step Functions gives to a Catch, ``{"Error", "Cause"}``.

    For an error of Lambda, the cause is JSON with an ``errorMessage``. A timeout has no cause.
    """
    error = str(caught.get("Error") or "Unknown")
    cause = str(caught.get("Cause") or "")
    try:
        wrapped = json.loads(cause)
    except ValueError:
        wrapped = None
    if isinstance(wrapped, dict) and wrapped.get("errorMessage"):
        cause = str(wrapped["errorMessage"])
    if error in ("States.Timeout", "States.HeartbeatTimeout") and not cause:
        cause = "a function did not answer in time"
    return Failure(error, cause or "no reason is known")


def may_still_come(state: Mapping[str, Any]) -> bool:
    """Whether the execution failed while it was creating its deployment, and neither the function
    nor AWS answered. Then nobody knows whether there is a deployment."""
    creating = "verification" in state and "deployment" not in state and not _is_saving(state)
    error = read_failure(state.get("failure") or {}).error
    unanswered = ("Transient", "Lambda.", "Runtime.", "Sandbox.", "States.")
    return creating and error.startswith(unanswered)


def _is_saving(state: Mapping[str, Any]) -> bool:
    """Whether the execution has come as far as ``SaveSnapshot``, and no further."""
    return "verification" in state and "snapshot" in state and "saved" not in state


def _may_go_back(request: Mapping[str, Any]) -> bool:
    """Whether it may be a person's rollback. That of the schedule is none."""
    return request.get("taskDefinition", CURRENT) != CURRENT and request.get("whenBusy") != SKIP


def deployed(service: str, state: Mapping[str, Any], another: str = "") -> Outcome:
    """The execution has succeeded. ``another``: the id of a deployment that has started since, or
    empty."""
    text = f"{_serving(state, 'to')} The votes are with its tasks."
    if another:
        text = f"{revision(state, 'to')} was deployed. {_followed(another)}"
    if "stop" in state:
        text += f" It should have been stopped ({_why_given_up(state)}), but had succeeded by then."
    back = Command("quorumshift rollback", f"go back to {revision(state, 'from')}")
    if is_irreversible(state):
        text += f" It cannot be undone: {revision(state, 'from')} may not be able to read the data."
        back = STATUS
    meaning = DeploymentAssessment(DeploymentDecision.SUCCEEDED, "", text)
    return _outcome(service, "deployed", state, meaning, "", (watch(state, _STORY), back))


def rolling_back(service: str, state: Mapping[str, Any], policy: Policy) -> Notification:
    """The rollback begins, unless another deployment took the place of this one, or the engine
    refuses to stop it. Another message says how it ends."""
    meaning = why_undone(state, (), policy)
    deployment = (state.get("deployment") or {}).get("id")
    commands = (watch(state, "follow it"), STATUS)
    if meaning.error == REPLACED:
        standing = "Nothing is rolled back: that deployment goes on, and the votes follow its tasks"
        text = _cause(replace(meaning, advice=""), standing)
        return compose(service, "replaced", state, text, commands, meaning.error)
    if table(state, "stop").get("unstoppable"):
        standing = (
            f"The old tasks are ending already, so deployment {deployment} goes on to its end. To "
            "go back after that, run `quorumshift rollback`"
        )
        text = _cause(replace(meaning, advice=""), standing)
        return compose(service, "cannot be stopped", state, text, commands, meaning.error)
    if table(state, "stop").get("wasRunning"):
        standing = f"Deployment {deployment} is being stopped and rolled back"
    else:
        standing = f"Deployment {deployment} has ended by itself and is being rolled back"
    standing += f": {revision(state, 'from')} gets the traffic back, and the votes that have moved"
    text = _cause(replace(meaning, advice=""), standing)
    return compose(service, "rolling back", state, text, commands, meaning.error)


def rolled_back(
    service: str,
    state: Mapping[str, Any],
    checks: Iterable[HookResult],
    policy: Policy,
    another: str = "",
) -> Outcome:
    """The deployment was rolled back.

    ``checks``: the results of the hooks, which may be more than the last poll (in
    ``state["observation"]``) saw. ``another``: the id of a deployment that has started since, or
    empty.
    """
    meaning = why_undone(state, checks, policy)
    end = f"{_serving(state, 'from')} Its tasks hold all votes."
    replaced = meaning.error == REPLACED
    if another:
        end = _followed(another) if replaced else f"It was rolled back. {_followed(another)}"
    commands = (watch(state, _STORY), VERIFY)
    return _outcome(
        service, "replaced" if replaced else "rolled back", state, meaning, end, commands
    )


def failed(service: str, state: Mapping[str, Any], standing: str, touched: bool) -> Outcome:
    """The execution could not go on. ``standing``: how things are now. ``touched``: whether a
    deployment had been started."""
    failure = read_failure(_caught(state) or {})
    last = (state.get("observation") or {}).get("meaning") or {}
    happened = failure.message
    if last.get("cause"):
        happened = f"{happened.rstrip('. ')}. Before that: {last['cause']}"
    late = failure.error == "DeploymentActive" and table(state, "room").get("decision") == "free"
    advice = _TOO_LATE if late else _advice(failure.error)
    if _is_saving(state) and _may_go_back(table(state, "request")):
        advice = f"{advice} {_WITHOUT_SNAPSHOT}".lstrip()
    meaning = DeploymentAssessment(DeploymentDecision.FAILED, failure.error, happened, advice)
    stop = Command(command(state, "stop"), "stop its deployment if it still runs")
    commands = (STATUS, stop, PLAN) if touched else (watch(state, _STORY), VERIFY)
    standing += "" if touched else _made_room(state)
    return _outcome(service, "failed", state, meaning, standing, commands)


def _made_room(state: Mapping[str, Any]) -> str:
    """What was done before this execution could deploy anything."""
    if other := stopped_before(state):
        return f"; but deployment {other} was stopped to make room, and is rolled back"
    if "room" not in state and (state.get("request") or {}).get("whenBusy") == REPLACE:
        return "; but a deployment that was under way may have been stopped to make room"
    return ""


def why_undone(
    state: Mapping[str, Any], checks: Iterable[HookResult], policy: Policy
) -> DeploymentAssessment:
    """Why the deployment was rolled back, with everything that is known by now."""
    if (caught := _caught(state)) is not None:
        failure = read_failure(caught)
        return DeploymentAssessment(
            DeploymentDecision.DANGER, failure.error, failure.message, _advice(failure.error)
        )
    if "observation" not in state:
        return DeploymentAssessment(
            DeploymentDecision.DANGER, "Unknown", "nobody has looked at the deployment"
        )
    last = from_json(DeploymentObservation, state["observation"])
    again = assess_deployment(replace(last, checks=tuple(checks) or last.checks), policy)
    if again.decision is DeploymentDecision.FAILED or last.meaning is None:
        return again
    return last.meaning


def _advice(error: str) -> str:
    """What to do about an error whose message does not say it."""
    return next((text for name, text in _ADVICE.items() if error.startswith(name)), "")


def _caught(state: Mapping[str, Any]) -> Mapping[str, Any] | None:
    """The error that ended the rollout: of a state, or of the last of too many failed polls."""
    return state.get("failure") or error_if_given_up(state)


def _why_given_up(state: Mapping[str, Any]) -> str:
    if caught := _caught(state):
        return read_failure(caught).message.rstrip(". ")
    said = ((state.get("observation") or {}).get("meaning") or {}).get("cause")
    return str(said or "no reason is known").rstrip(". ")


def _followed(another: str) -> str:
    return (
        f"Deployment {another} has started since. Traffic, votes, locks and scaling belong to it "
        "now, so they were not checked."
    )


def _serving(state: Mapping[str, Any], which: str) -> str:
    """Which revision serves, as it was measured. Without a measurement, nothing is claimed."""
    measured = str((state.get("outcome") or {}).get("serving") or "")
    unknown = f"The traffic should go to {revision(state, which)}, which was not measured"
    return f"{(measured or unknown).rstrip('. ')}."


def _outcome(
    service: str,
    ended: str,
    state: Mapping[str, Any],
    meaning: DeploymentAssessment,
    standing: str,
    commands: Iterable[Command],
) -> Outcome:
    cause = _cause(meaning, standing)
    if meaning.error:
        name = str(table(state, "execution").get("name"))
        first = after_failure(meaning.error, name, tasks_stopped=bool(failures(state)))
        commands = dict.fromkeys((first, *commands))
    notice = compose(service, ended, state, cause, commands, meaning.error)
    return Outcome(
        error=meaning.error,
        cause=cause if meaning.error else "",
        subject=notice.subject,
        message=notice.message,
    )


def _cause(meaning: DeploymentAssessment, standing: str) -> str:
    parts = (meaning.cause, standing, f"Next: {meaning.advice}" if meaning.advice else "")
    return f"{'. '.join(part.rstrip('. ') for part in parts if part)}."[:_LONGEST_CAUSE]


# The command to type first after an execution has failed. Every output names the same one.


STATUS = Command("quorumshift status", "what serves, what runs, how the cluster stands")
VERIFY = Command("quorumshift verify", "is the cluster ready for another deployment?")
PLAN = Command("quorumshift plan", "where the votes are, and what each node's death would do")
_DOCTOR = Command("quorumshift doctor", "what is wrong in the account, and how to fix it")
_AFTER = {
    "ClientError": _DOCTOR,
    "ClusterInDanger": VERIFY,
    "ClusterUnsafe": VERIFY,
    "ClusterUnsettled": VERIFY,
    "DeploymentRefused": _DOCTOR,
    "MissingResource": _DOCTOR,
    "RollbackFailed": PLAN,
    "TrafficAstray": _DOCTOR,
}


def after_failure(error: str, execution: str, *, tasks_stopped: bool) -> Command:
    """``error``, ``execution``: their names. ``tasks_stopped``: green lost some."""
    report = Command(f"quorumshift report {shlex.quote(execution)}", "what the stopped tasks wrote")
    return _AFTER.get(error, report if tasks_stopped else STATUS)
