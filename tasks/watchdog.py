"""The function ``Watchdog``: cleans up after an execution or a hook that was ended from outside."""

import math
from typing import Any

from quorumshift.domain.deployment.progress import HookResult
from quorumshift.domain.execution_state import CaughtError
from quorumshift.usecases.deployment.hooks import HookInvocation, send_result
from quorumshift.usecases.repairs.watchdog import EndedExecution, Watchdog, build_crash_result
from quorumshift.wiring.deployment import DeploymentWiring
from tasks.wiring import answers_ping, evidence, hook_answers, retry_budget, wiring


@answers_ping
def handler(event: dict[str, Any], context: object) -> dict[str, Any]:
    """Clean up after a hook that crashed or an execution that ended early.

    The event is Lambda's on-failure record for the hook, or EventBridge's ``Step Functions
    Execution Status Change``. If AWS doesn't respond, this retries for as long as the function may
    run.
    """
    if "requestContext" in event:
        return retry_budget(context).call(lambda: _fail_crashed_hook(event))
    return retry_budget(context).call(lambda: _clean_up_execution(event["detail"]))


def _fail_crashed_hook(record: dict[str, Any]) -> dict[str, Any]:
    """Report a hook as failed, using Lambda's record of its crash, so that CodeDeploy stops
    waiting."""
    invocation = HookInvocation.from_event(record.get("requestPayload"))
    request = record["requestContext"]
    response = record.get("responsePayload") or {}
    result = build_crash_result(
        function=request["functionArn"].removesuffix(":$LATEST").rpartition(":")[2],
        error=response.get("errorType") or request.get("condition") or "Unknown",
        message=str(response.get("errorMessage") or ""),
        attempts=request.get("approximateInvokeCount"),
    )
    _send_hook_result(invocation, result)
    return {"answered": invocation.deployment, "reason": result.reason}


def _clean_up_execution(detail: dict[str, Any]) -> dict[str, Any]:
    """Parse the event for an ended handover or deploy execution, and run the matching cleanup."""
    ended = EndedExecution(
        arn=detail["executionArn"],
        status=detail["status"],
        started=detail["startDate"] / 1000,
        stopped=(detail.get("stopDate") or math.inf) / 1000,
        redrives=detail.get("redriveCount") or 0,
        input=detail.get("input") or "",
        error=CaughtError(detail.get("error") or "Unknown", detail.get("cause") or ""),
    )
    app = wiring()
    deploying = app.job(DeploymentWiring)
    watchdog = Watchdog(
        app.settings,
        app.deployments,
        app.handovers,
        app.notifier,
        app.clock,
        app.engine.check_strategy,
    )
    if detail["stateMachineArn"] == app.settings.handover:
        return watchdog.after_handover(ended, _send_hook_result)
    return watchdog.after_deploy(ended, deploying.finalizer, deploying.traffic_meter)


def _send_hook_result(invocation: HookInvocation, result: HookResult) -> None:
    """Record a hook's result and send it to the engine, without retries."""
    send_result(invocation, result, hook_answers(), evidence, retry_budget(context=None))
