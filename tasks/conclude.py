"""State ``Conclude`` of the handover: ends a handover that did not move the votes to green, and
fails the hook that waits for it."""

from __future__ import annotations

from typing import Any

from quorumshift.domain.cluster.observation import Colour
from quorumshift.domain.cluster.state import ClusterState
from quorumshift.domain.deployment.appspec import HANDOVER_STAGE
from quorumshift.domain.deployment.progress import WAS_STOPPED, HookResult
from quorumshift.domain.execution_state import HandoverState
from quorumshift.domain.handover.steps import HandoverInput, awaits_answer
from quorumshift.logs import logger
from quorumshift.usecases.hooks import HookInvocation, send_result
from tasks.wiring import answers_ping, evidence, hook_answers, retry_budget, wiring


@answers_ping
def handler(event: dict[str, Any], context: object) -> dict[str, Any]:
    """→ ``$.answer``: ``{"answered", "error", "cause", "handedBack"}``.

    ``handedBack``: the votes are with blue, as was asked for. If they are, and CodeDeploy does not
    wait for a result (it invoked no hook, or the deployment was stopped), the locks are removed
    here, because the execution that would do it later may have ended. A handover that belongs to no
    deployment notifies the operator if it has failed. One that brings the votes to blue before ECS
    continues with a deployment has nothing to refuse.
    """
    state = HandoverState.read(event)
    plan, failure = state.plan, state.failure
    done = plan.decision == "done" and not failure
    if failure:
        error, reason = failure.name, failure.message
    else:
        error = "HandedBack" if done else "HandoverBlocked"
        reasons = [plan.turned, "" if done else plan.reason]
        reason = (
            "; ".join(filter(None, reasons)) or plan.reason or "a reverse handover was requested"
        )
    asked = HandoverInput.read(event)
    invocation = HookInvocation(asked.deployment, asked.hook)
    if awaits_answer(asked):
        where = "the blue tasks are the voters" if done else "the votes were not moved back to blue"
        seen = {"goal": plan.goal, "plan": plan.reason or None}
        because = plan.turned.startswith(WAS_STOPPED)
        check = HookResult(HANDOVER_STAGE, False, f"{reason} ({where})", seen, consequence=because)
        send_result(invocation, check, hook_answers(), evidence, retry_budget(None))
    if not invocation.deployment:
        _finish_reconciliation(state, done, reason)
    elif done and (state.observation.stopped or not invocation.execution):
        left = wiring().finalizer.give_back_locks(invocation.deployment)
        logger.info(left or "Released the locks")
    return {
        "answered": bool(invocation.execution),
        "error": error,
        "cause": reason,
        "handedBack": done and asked.goal is Colour.BLUE,
    }


def _finish_reconciliation(state: HandoverState, done: bool, reason: str) -> None:
    """End a handover outside a deployment: release unneeded locks if it's done, or send an
    alert."""
    if done:
        wiring().finalizer.give_back_locks(None)
        return
    observation = state.optional(ClusterState, "observation")
    wiring().alerter.report_unreconciled(observation.cluster if observation else None, reason)
