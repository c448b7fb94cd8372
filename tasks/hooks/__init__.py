"""The hooks that are called during a deployment. Every path ends with an answer.

CodeDeploy calls a function and waits until somebody answers. ECS takes the answer from what the
function returns.
"""

from __future__ import annotations

import sys
from collections.abc import Callable
from typing import Any

from quorumshift.domain.deployment.hook_call import HookCall, HookReply, HookStatus
from quorumshift.domain.deployment.progress import WAS_STOPPED, HookResult, Progress
from quorumshift.domain.deployment.strategy import RECONCILE
from quorumshift.domain.errors import Transient
from quorumshift.domain.text import one_line
from quorumshift.usecases.hooks import HookInvocation, ask, log
from quorumshift.usecases.retries import describe_asked
from quorumshift.wiring import Wiring
from tasks.wiring import Handler, answers_ping, evidence, hook_answers, patience, wiring

_AGAIN_SECONDS = 30
"""When ECS asks again after a call that has no answer yet, in AWS's time."""


def hook(
    stage: str,
    check: Callable[[Wiring, HookInvocation], HookResult | None],
    on_ecs: Callable[[Wiring, HookCall], HookReply] | None = None,
) -> Handler:
    """The handler of one hook.

    ``check`` returns ``None`` if something else answers later. If CodeDeploy calls the hook during
    a rollback, the answer is yes: nothing may stop the way back. ``on_ecs``: answers ECS instead of
    ``check``.
    """

    @answers_ping
    def handler(event: dict[str, Any], context: object) -> dict[str, Any]:
        if (call := HookCall.read(event)) is not None:
            return _returned(
                stage, call, lambda: on_ecs(wiring(), call) if on_ecs else _ask(call, context)
            )
        return _answer(HookInvocation.read(event), context)

    def _ask(call: HookCall, context: object) -> HookReply:
        found = _answer(HookInvocation(call.deployment, "", call.green, call.asked), context)
        if not found["answered"]:
            return call.again(_AGAIN_SECONDS)
        return HookReply(HookStatus.SUCCEEDED if found["passed"] else HookStatus.FAILED)

    def _answer(question: HookInvocation, context: object) -> dict[str, Any]:
        def look(deployment: str) -> HookResult | None:
            w = wiring()
            rollout = describe_asked(w.deployments, deployment)
            if rollout.undoes or rollout.founds:
                what = f"rolls {rollout.undoes} back" if rollout.undoes else "founds the service"
                return HookResult(stage, True, f"this deployment {what}, so nothing was checked")
            if rollout.progress is not Progress.RUNNING:  # the engine called the hook late
                return HookResult(
                    stage, False, f"{WAS_STOPPED}, so nothing was checked", consequence=True
                )
            return check(w, question)

        return ask(stage, question, hook_answers(), evidence, look, patience(context))

    return handler


def _returned(name: str, call: HookCall, decide: Callable[[], HookReply]) -> dict[str, Any]:
    """The return value for ECS. An exception would end the deployment at once, or its rollback. So
    whatever goes wrong while tasks wait for their votes to leave, and whatever may pass, is asked
    again. A no gets its reason into the evidence, under the hook's ``name``."""
    try:
        reply = decide()
    except Exception as error:  # noqa: BLE001 # ECS takes an exception for a no
        reason = f"{type(error).__name__}: {error}"
        print(one_line(f"{call.stage}: {reason}"), file=sys.stderr)
        waits = call.back is not False or call.stage == RECONCILE  # tasks, for their votes to leave
        if waits or isinstance(error, Transient):
            reply = call.again(_AGAIN_SECONDS)
        else:
            found = HookResult(name, False, reason)
            log(call.deployment, found, evidence, patience(None))
            reply = HookReply(HookStatus.FAILED)
    return reply.document(call.asked)
