"""State ``AnswerSucceeded`` of the handover: tells CodeDeploy that blue may end, after a last
look."""

from __future__ import annotations

from typing import Any

from quorumshift.domain.handover.execution_input import HandoverInput
from quorumshift.usecases.checks.questions import Question, log
from quorumshift.usecases.votes_first import RETURNED
from tasks.wiring import evidence, hook_answers, patience, wiring


def handler(event: dict[str, Any], context: object) -> dict[str, Any]:
    """→ ``$.answer``: ``{"answered", "reason"}``.

    The answer is yes only if a fresh look shows that ending every blue task now keeps the quorum.
    Otherwise CodeDeploy gets no answer yet, and the handover goes on. This yes cannot be taken
    back, so nothing that may be slow stands between the look and the answer.
    """
    asked, handover = HandoverInput.read(event), wiring().handover
    last = handover.last_look(asked.deployment)
    if last.found.passed:
        if asked.hook:
            hook_answers().answer(asked.deployment, asked.hook, True)
        log(Question(asked.deployment, asked.hook), last.found, evidence, patience(None))
        if asked.hook == RETURNED:  # ECS hears the yes only when this execution has ended
            last = handover.refreshed(last, asked.deployment)
    return {"answered": last.found.passed, "reason": last.found.reason}
