"""The watchdog: acts after an execution, or a hook, was ended from outside.

No Catch runs then. So the watchdog resumes the execution, cleans up after it, or answers
CodeDeploy.
"""

from __future__ import annotations

import json
import math
from datetime import UTC, datetime
from typing import Any

from quorumshift.config.settings import Settings
from quorumshift.domain.data import to_json
from quorumshift.domain.deployment.appspec import HANDOVER_STAGE
from quorumshift.domain.deployment.progress import HookResult, Progress
from quorumshift.domain.errors import InvalidRequest, Transient
from quorumshift.domain.handover.execution_input import HandoverInput
from quorumshift.domain.messages.notice import cleaned_up, resumed
from quorumshift.domain.messages.outcome import failed, read_failure
from quorumshift.domain.recovery.rollback import EndedHandover, Recovery
from quorumshift.domain.request.request import parse_request
from quorumshift.names import HOOKS, kebab
from quorumshift.usecases.hooks import HookInvocation, answer
from quorumshift.usecases.reconciling import HandoverResumer
from quorumshift.usecases.retries import find_deployment
from quorumshift.usecases.votes_first import awaits_answer
from tasks.wiring import answers_ping, engine, evidence, hook_answers, patience, wiring

_A_TRY = 12
"""For how many minutes each try of a hook waits for AWS."""
_DIED = {"ABORTED": "was stopped from outside", "TIMED_OUT": "timed out"}
_FAILED = "FAILED"


@answers_ping
def handler(event: dict[str, Any], context: object) -> dict[str, Any]:
    """Takes either of two events.

    - EventBridge's ``Step Functions Execution Status Change`` of one of our state machines;
    - Lambda's record of a hook that died without an answer (its on-failure destination).

    If AWS does not answer, this waits for as long as the function may run. Everything here may be
    repeated.
    """
    return patience(context).call(lambda: _look_after(event))


def _look_after(event: dict[str, Any]) -> dict[str, Any]:
    if "requestContext" in event:
        return _dead_hook(event)
    detail = event["detail"]
    if detail["stateMachineArn"] == wiring().settings.handover:
        return _dead_handover(detail)
    return _dead_deploy(detail)


def _dead_hook(event: dict[str, Any]) -> dict[str, Any]:
    question = HookInvocation.read(event.get("requestPayload"))
    function = event["requestContext"]["functionArn"].removesuffix(":$LATEST").rpartition(":")[2]
    stage = next((name for name in HOOKS if function.endswith("-" + kebab(name))), function)
    died = event.get("responsePayload") or {}
    error = died.get("errorType") or event["requestContext"].get("condition") or "Unknown"
    said = str(died.get("errorMessage") or "")
    reason = f"{function} ended without an answer: {error}: {said}"
    unmade = error == Transient.__name__
    if unmade:
        tries = event["requestContext"].get("approximateInvokeCount") or "all"
        reason = f"AWS did not answer in {tries} tries of {_A_TRY} minutes each: {said}"
    check = HookResult(stage, False, reason.rstrip(": "), unmade=unmade)
    answer(question, check, hook_answers(), evidence, patience(None))
    return {"answered": question.deployment, "reason": check.reason}


def _dead_handover(detail: dict[str, Any]) -> dict[str, Any]:
    w = wiring()
    asked = HandoverInput.read(json.loads(detail.get("input") or "{}"))
    question = HookInvocation(asked.deployment, asked.hook if awaits_answer(asked) else "")
    death = EndedHandover(
        execution=detail["executionArn"],
        status=detail["status"],
        stopped=detail["status"] == "ABORTED",
        resumed=detail.get("redriveCount") or 0,
        age=w.clock.now() - detail["startDate"] / 1000,
    )
    found = HandoverResumer(w.deployments, w.handovers).after(death, question)
    if found is Recovery.RESUME:
        notice = resumed(w.settings.service, question.deployment, death.execution)
        w.notifier.publish(notice.subject, notice.message)
    if found is not Recovery.ANSWER:
        return {"answered": None, "fate": found.value}
    reason = _why_it_ended(detail)
    check = HookResult(HANDOVER_STAGE, False, reason)
    answer(question, check, hook_answers(), evidence, patience(None))
    return {"answered": question.deployment, "fate": found.value, "reason": reason}


def _why_it_ended(detail: dict[str, Any]) -> str:
    """People read this if the handover could not log its own reason."""
    if detail["status"] != _FAILED:
        return f"the handover was ended from outside ({detail['status']})"
    found = read_failure({"Error": detail.get("error"), "Cause": detail.get("cause")})
    return f"the handover failed: {found.error}: {found.message}"


def _dead_deploy(detail: dict[str, Any]) -> dict[str, Any]:
    w = wiring()
    execution = detail["executionArn"]
    since = datetime.fromtimestamp(detail["startDate"] / 1000, UTC).isoformat()
    if detail["status"] == _FAILED:
        deployment = w.deployments.of_execution(execution, since)
        if not w.finalizer.left_behind(deployment):
            return {"touched": False, "cause": "it has ended by itself and cleaned up"}
    else:
        ended = (detail.get("stopDate") or math.inf) / 1000
        deployment = find_deployment(w.deployments, w.clock, execution, since, ended)
    progress = w.deployments.describe(deployment).progress if deployment else None
    left = w.finalizer.after_failure(execution, since, deployment or "")
    runs_on = left.runs_on and progress is Progress.RUNNING
    if deployment and not runs_on and w.finalizer.needs_votes_back(deployment, progress):
        w.handovers.hand_back(deployment)  # which also removes the locks
    standing = f"{left.standing}. {w.traffic_meter.said()}" if left.touched else left.standing
    if detail["status"] == _FAILED:  # people were told why by its last state
        notice = cleaned_up(w.settings.service, execution, standing)
        w.notifier.publish(notice.subject, notice.message)
        return {"touched": left.touched, "cause": standing}
    cause = f"the execution {_DIED[detail['status']]} and could not clean up"
    state = {
        **_asked(detail.get("input"), w.settings),
        "execution": {"id": execution},
        "deployment": {"id": deployment},
        "failure": {"Error": detail["status"], "Cause": cause},
    }
    outcome = failed(w.settings.service, state, standing, left.touched)
    w.notifier.publish(outcome.subject, outcome.message)
    return {"touched": left.touched, "cause": outcome.cause}


def _asked(given: str | None, settings: Settings) -> dict[str, Any]:
    """What the execution was asked for, if that is known: EventBridge leaves out an input that is
    too long (AWS Step Functions Developer Guide, "EventBridge for Step Functions execution status
    changes")."""
    try:
        asked, usual = json.loads(given or ""), settings.deployment_config
        request = parse_request(asked, usual, check_strategy=engine().check_strategy)
        return {"request": to_json(request)}
    except (ValueError, InvalidRequest):
        return {}
