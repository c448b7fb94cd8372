"""The function ``Watchdog``: cleans up after an execution or a hook that was ended from outside."""

from __future__ import annotations

import math
from typing import Any

from quorumshift.domain.deployment.progress import HookResult
from quorumshift.domain.execution_state import CaughtError
from quorumshift.usecases.hooks import HookInvocation, answer
from quorumshift.usecases.watchdog import EndedExecution, Watchdog, crashed_hook
from tasks.wiring import answers_ping, evidence, hook_answers, patience, wiring


@answers_ping
def handler(event: dict[str, Any], context: object) -> dict[str, Any]:
    """Take EventBridge's ``Step Functions Execution Status Change`` of one of our state machines,
    or Lambda's record of a hook that crashed (its on-failure destination).

    If AWS does not respond, this retries for as long as the function may run.
    """
    if "requestContext" in event:
        return patience(context).call(lambda: _after_hook(event))
    return patience(context).call(lambda: _after_execution(event["detail"]))


def _after_hook(record: dict[str, Any]) -> dict[str, Any]:
    invocation = HookInvocation.read(record.get("requestPayload"))
    request, response = record["requestContext"], record.get("responsePayload") or {}
    result = crashed_hook(
        function=request["functionArn"].removesuffix(":$LATEST").rpartition(":")[2],
        error=response.get("errorType") or request.get("condition") or "Unknown",
        message=str(response.get("errorMessage") or ""),
        attempts=request.get("approximateInvokeCount"),
    )
    _respond(invocation, result)
    return {"answered": invocation.deployment, "reason": result.reason}


def _after_execution(detail: dict[str, Any]) -> dict[str, Any]:
    ended = EndedExecution(
        arn=detail["executionArn"],
        status=detail["status"],
        started=detail["startDate"] / 1000,
        stopped=(detail.get("stopDate") or math.inf) / 1000,
        redrives=detail.get("redriveCount") or 0,
        input=detail.get("input") or "",
        error=CaughtError(detail.get("error") or "Unknown", detail.get("cause") or ""),
    )
    w = wiring()
    watchdog = Watchdog(
        w.settings, w.deployments, w.handovers, w.notifier, w.clock, w.engine.check_strategy
    )
    if detail["stateMachineArn"] == w.settings.handover:
        return watchdog.after_handover(ended, _respond)
    return watchdog.after_deploy(ended, w.finalizer, w.traffic_meter)


def _respond(invocation: HookInvocation, result: HookResult) -> None:
    answer(invocation, result, hook_answers(), evidence, patience(None))
