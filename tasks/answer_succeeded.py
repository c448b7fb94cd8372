"""State ``AnswerSucceeded`` of the handover: passes the last hook, so that blue may stop."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

from quorumshift.domain.deployment.progress import UNSENT
from quorumshift.domain.handover.steps import RETURNED, HandoverInput
from quorumshift.usecases.hooks import HookInvocation, log
from tasks.wiring import answers_ping, evidence, hook_answers, patience, wiring


@answers_ping
def handler(event: dict[str, Any], context: object) -> dict[str, Any]:
    """→ ``$.answer``: ``{"answered", "reason"}``.

    The hook passes only if a fresh observation shows that stopping every blue task keeps the
    quorum. Otherwise it gets no result yet, and the handover continues. A pass cannot be withdrawn,
    so nothing slow may come between the observation and the result.
    """
    asked, handover = HandoverInput.read(event), wiring().handover
    last = handover.final_check(asked.deployment)
    found, invocation = last.found, HookInvocation(asked.deployment, asked.hook)
    if found.passed and asked.hook == RETURNED:  # ECS gets it when this execution ends
        unsent = replace(found, evidence={**found.evidence, UNSENT: True})
        log(invocation.deployment, unsent, evidence, patience(None))
        found = handover.refreshed(last, asked.deployment).found
    elif found.passed:
        if asked.hook:
            hook_answers().answer(asked.deployment, asked.hook, True)
        log(invocation.deployment, found, evidence, patience(None))
    return {"answered": found.passed, "reason": found.reason}
