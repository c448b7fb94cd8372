"""State ``AnswerSucceeded`` of the handover: tells CodeDeploy that blue may end, after a last
look."""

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

    The answer is yes only if a fresh look shows that ending every blue task now keeps the quorum.
    Otherwise CodeDeploy gets no answer yet, and the handover goes on. This yes cannot be taken
    back, so nothing that may be slow stands between the look and the answer.
    """
    asked, handover = HandoverInput.read(event), wiring().handover
    last = handover.final_check(asked.deployment)
    found, question = last.found, HookInvocation(asked.deployment, asked.hook)
    if found.passed and asked.hook == RETURNED:  # ECS hears it when this execution has ended
        unsent = replace(found, evidence={**found.evidence, UNSENT: True})
        log(question.deployment, unsent, evidence, patience(None))
        found = handover.refreshed(last, asked.deployment).found
    elif found.passed:
        if asked.hook:
            hook_answers().answer(asked.deployment, asked.hook, True)
        log(question.deployment, found, evidence, patience(None))
    return {"answered": found.passed, "reason": found.reason}
