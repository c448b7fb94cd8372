"""The lifecycle hooks. Every invocation ends with a result, in the engine's protocol."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace
from typing import Any

from quorumshift.domain.deployment.progress import WAS_STOPPED, HookResult, Progress
from quorumshift.engines.blue_green import Hook, blue_green
from quorumshift.usecases.hooks import HookInvocation, ask, log
from quorumshift.usecases.retries import describe_asked
from quorumshift.wiring import Wiring
from tasks.wiring import Handler, answers_ping, engine, evidence, hook_answers, patience, wiring


def hook(stage: str, check: Callable[[Wiring, HookInvocation], HookResult | None]) -> Handler:
    """Build the handler of one hook.

    ``check`` returns ``None`` if something else sends the result later. It is skipped in a
    rollback, which nothing may stop.
    """

    def checked(invocation: HookInvocation) -> HookResult | None:
        w = wiring()
        deployment = describe_asked(w.deployments, invocation.deployment)
        if deployment.undoes or deployment.founds:
            what = (
                f"is the rollback of {deployment.undoes}"
                if deployment.undoes
                else "creates the service"
            )
            return HookResult(stage, True, f"checks were skipped because this deployment {what}")
        if deployment.progress is not Progress.RUNNING:  # the engine invoked the hook late
            return HookResult(
                stage, False, f"{WAS_STOPPED}, so the checks were skipped", consequence=True
            )
        if deployment.allows_degraded:
            invocation = replace(invocation, allows_degraded=True)
        return check(w, invocation)

    def log_failure(deployment: str, reason: str) -> None:
        log(deployment, HookResult(stage, False, reason), evidence, patience(None))

    @answers_ping
    def handler(event: dict[str, Any], context: object) -> dict[str, Any]:
        def run(invocation: HookInvocation) -> dict[str, Any]:
            answers, retries = hook_answers(), patience(context)
            return ask(stage, invocation, answers, evidence, lambda _: checked(invocation), retries)

        invoked = Hook(stage, run, log_failure, lambda: wiring().handover_ports)
        return blue_green(engine()).handle_hook(invoked, event)

    return handler
