"""State ``Conclude`` of the handover: ends it, unless green has the votes. Whoever asked for green
hears no."""

from __future__ import annotations

from typing import Any

from quorumshift.domain.cluster.observation import Colour
from quorumshift.domain.cluster.state import ClusterState
from quorumshift.domain.data import from_json
from quorumshift.domain.deployment.appspec import HANDOVER_STAGE
from quorumshift.domain.deployment.progress import WAS_STOPPED, HookResult
from quorumshift.domain.handover.execution_input import HandoverInput
from quorumshift.domain.messages.outcome import read_failure
from quorumshift.domain.text import one_line
from quorumshift.usecases.hooks import HookInvocation, answer
from quorumshift.usecases.votes_first import awaits_answer
from tasks.wiring import answers_ping, evidence, hook_answers, patience, wiring


@answers_ping
def handler(event: dict[str, Any], context: object) -> dict[str, Any]:
    """→ ``$.answer``: ``{"answered", "error", "cause", "handedBack"}``.

    ``handedBack``: the votes are with blue, as was asked for. If they are, and CodeDeploy does not
    wait for an answer (it did not ask, or the rollout was stopped), the locks are removed here,
    because the execution that would do it later may have ended. A handover that belongs to no
    deployment tells people if it has failed. One that brings the votes to blue before ECS goes on
    with a deployment has nothing to refuse.
    """
    planned, failure = event.get("plan") or {}, event.get("failure")
    done = planned.get("decision") == "done" and not failure
    if failure:
        found = read_failure(failure)
        error, reason = found.error, found.message
    else:
        error = "HandedBack" if done else "HandoverBlocked"
        reasons = [planned.get("turned"), None if done else planned.get("reason")]
        reason = "; ".join(filter(None, reasons)) or planned.get("reason") or "it was asked for"
    asked = HandoverInput.read(event)
    question = HookInvocation(asked.deployment, asked.hook)
    stopped = (event.get("observation") or {}).get("stopped", False)
    if awaits_answer(asked):
        where = "the votes are with blue" if done else "the votes were not handed back"
        seen = {"goal": planned.get("goal"), "plan": planned.get("reason")}
        because = str(planned.get("turned")).startswith(WAS_STOPPED)
        check = HookResult(HANDOVER_STAGE, False, f"{reason} ({where})", seen, consequence=because)
        answer(question, check, hook_answers(), evidence, patience(None))
    if not question.deployment:
        _between(event, done, reason)
    elif done and (stopped or not question.execution):
        left = wiring().finalizer.give_back_locks(question.deployment)
        print(one_line(left or "the locks were removed"))
    return {
        "answered": bool(question.execution),
        "error": error,
        "cause": reason,
        "handedBack": done and asked.goal is Colour.BLUE,
    }


def _between(event: dict[str, Any], done: bool, reason: str) -> None:
    if done:
        wiring().finalizer.give_back_locks(None)
        return
    look = event.get("observation")
    wiring().alerter.report_unreconciled(
        from_json(ClusterState, look).cluster if look else None, reason
    )
