"""The lifecycle hooks. Every invocation ends with a result, in the engine's protocol."""

from collections.abc import Callable
from dataclasses import replace
from typing import Any

from quorumshift.domain.deployment.progress import WAS_STOPPED, DeploymentStatus, HookResult
from quorumshift.engines.blue_green import Hook, require_blue_green
from quorumshift.usecases.deployment.empty_start_checks import EmptyStartChecks
from quorumshift.usecases.deployment.hook_checks import HookChecks
from quorumshift.usecases.deployment.hooks import HookInvocation, record_result, run_hook
from quorumshift.usecases.retries import RESERVE_SECONDS, describe_hook_deployment
from quorumshift.wiring.hooks import HookWiring
from tasks.wiring import (
    Handler,
    answers_ping,
    engine,
    evidence,
    hook_answers,
    retry_budget,
    wiring,
)

_ANSWER_SECONDS = 45.0
"""What a hook keeps of its time for logging and sending its result."""


def choose_checks(hooks: HookWiring, invocation: HookInvocation) -> HookChecks | EmptyStartChecks:
    """Return the checks that fit the deployment: the ordinary, degraded or empty start's."""
    if invocation.starts_empty:
        return EmptyStartChecks(hooks.checks, hooks.deployment.data_search)
    return hooks.checks.allow_degraded(invocation.allows_degraded)


def build_hook_handler(
    stage: str, check: Callable[[HookWiring, HookInvocation], HookResult | None]
) -> Handler:
    """Build the Lambda handler that runs ``check`` at one lifecycle stage.

    ``check`` returns ``None`` if something else sends the result later. It is skipped in a
    rollback, which nothing may stop.
    """

    def run_check(invocation: HookInvocation) -> HookResult | None:
        """Run the check, unless the deployment is a rollback, creates the service or has already
        ended."""
        hooks = wiring().job(HookWiring)
        deployment = describe_hook_deployment(hooks.shared.deployments, invocation.deployment)
        if deployment.undoes or deployment.creates_service:
            purpose = (
                f"is the rollback of {deployment.undoes}"
                if deployment.undoes
                else "creates the service"
            )
            return HookResult(
                stage, passed=True, reason=f"checks were skipped because this deployment {purpose}"
            )
        if deployment.progress is not DeploymentStatus.RUNNING:  # the engine invoked the hook late
            return HookResult(
                stage,
                passed=False,
                reason=f"{WAS_STOPPED}, so the checks were skipped",
                consequence=True,
            )
        if deployment.allows_degraded:
            invocation = replace(
                invocation, allows_degraded=True, starts_empty=deployment.starts_empty
            )
        return check(hooks, invocation)

    def log_failure(deployment: str, reason: str) -> None:
        """Write the reason for this hook's failure to the evidence log."""
        record_result(
            deployment,
            HookResult(stage, passed=False, reason=reason),
            evidence,
            retry_budget(context=None),
        )

    @answers_ping
    def handler(event: dict[str, Any], context: object) -> dict[str, Any]:
        """Pass the event to the engine, which runs the hook and builds the response."""

        def run_and_report(invocation: HookInvocation) -> dict[str, Any]:
            """Run the check with retries, then record and report its result."""
            answers = hook_answers()
            retries = retry_budget(context)
            invocation = replace(
                invocation, deadline=retries.until + RESERVE_SECONDS - _ANSWER_SECONDS
            )
            return run_hook(
                stage, invocation, answers, evidence, lambda _: run_check(invocation), retries
            )

        invoked = Hook(
            stage, run_and_report, log_failure, lambda: wiring().job(HookWiring).handover_ports
        )
        return require_blue_green(engine()).handle_hook(invoked, event)

    return handler
