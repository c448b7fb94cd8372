"""State ``AnswerSucceeded`` of the handover: passes the last hook, so that blue may stop."""

from dataclasses import replace
from typing import Any

from quorumshift.domain.deployment.progress import UNSENT
from quorumshift.domain.execution_state import HandoverState
from quorumshift.domain.handover.steps import RETURNED, HandoverInput
from quorumshift.domain.snapshots.restore_test import UNCHECKED
from quorumshift.usecases.deployment.hooks import HookInvocation, record_result
from tasks.wiring import answers_ping, evidence, hook_answers, retry_budget, wiring


@answers_ping
def handler(event: dict[str, Any], context: object) -> dict[str, Any]:
    """Pass the last lifecycle hook if blue may stop, and return whether it passed for ``$.answer``.

    The hook passes only if a fresh observation shows that stopping every blue task keeps the
    quorum. Otherwise it gets no result yet, and the handover continues. A pass cannot be withdrawn,
    so nothing slow may come between the observation and the result.
    """
    handover_input = HandoverInput.read(event)
    handover = wiring().handover
    check = handover.final_check(handover_input.deployment)
    result, plan = check.result, HandoverState.read(event).plan
    if unchecked := " ".join(filter(None, (plan.uncompared, plan.rollback_test))):
        evidence_with_note = {**result.evidence, UNCHECKED: unchecked}
        result = replace(result, reason=f"{result.reason} {unchecked}", evidence=evidence_with_note)
    invocation = HookInvocation(handover_input.deployment, handover_input.hook)
    if result.passed and handover_input.hook == RETURNED:  # ECS gets it when this execution ends
        unsent = replace(result, evidence={**result.evidence, UNSENT: True})
        record_result(invocation.deployment, unsent, evidence, retry_budget(context=None))
        result = handover.recheck_if_stale(check, handover_input.deployment).result
    elif result.passed:
        if handover_input.hook:
            hook_answers().answer(handover_input.deployment, handover_input.hook, True)
        record_result(invocation.deployment, result, evidence, retry_budget(context=None))
    return {"answered": result.passed, "reason": result.reason}
