"""Returns a result for every hook invocation, whatever happens, and logs its evidence."""

import math
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field, replace
from typing import Any

from quorumshift.domain.deployment.progress import (
    REQUEST_DETAILS_KEY,
    HookResult,
    build_step_evidence,
)
from quorumshift.domain.errors import Transient
from quorumshift.domain.serialization import to_json
from quorumshift.logs import logger
from quorumshift.ports.deployments import Evidence, HookAnswers
from quorumshift.usecases.retries import RetryBudget

_LOG_RETRY_SECONDS = 30.0


@dataclass(frozen=True, slots=True)
class HookInvocation:
    """One invocation of a hook.

    ``deployment``: the deployment's id.
    ``execution``: the id of CodeDeploy's invocation; empty with ECS.
    ``green_percent``: green's share of the traffic, if ECS invokes the hook between two steps.
    ``request_details``: the request's options as ECS passes them, which it may not show again.
    ``allows_degraded``: the deployment was requested with ``allowDegraded``.
    ``starts_empty``: no task had any Raft data when the deployment started.
    ``deadline``: when a slow check must end so that its result can still be sent, in epoch seconds.
    """

    deployment: str
    execution: str
    green_percent: float = 0.0
    request_details: Mapping[str, Any] = field(default_factory=dict)
    allows_degraded: bool = False
    starts_empty: bool = False
    deadline: float = math.inf

    @classmethod
    def from_event(cls, event: Any) -> HookInvocation:
        """Parse CodeDeploy's hook event. Raises ``ValueError`` for any other event."""
        try:
            return cls(str(event["DeploymentId"]), str(event["LifecycleEventHookExecutionId"]))
        except KeyError, TypeError:
            raise ValueError(
                "invalid CodeDeploy hook event: DeploymentId or LifecycleEventHookExecutionId is "
                "missing"
            ) from None


def run_hook(
    name: str,
    invocation: HookInvocation,
    answers: HookAnswers,
    evidence: Callable[[], Evidence],
    check: Callable[[str], HookResult | None],
    retries: RetryBudget,
) -> dict[str, Any]:
    """Run ``check``, log the evidence, and send the result to the engine.

    Without a result the deployment would wait for an hour, so an error fails the hook. However, if
    AWS doesn't respond, that says nothing about green. In that case the check is retried within the
    retry budget, and then this raises ``Transient``. Lambda invokes the hook again, and finally the
    watchdog fails it.

    ``check`` returns ``None`` if something else sends the result later. The evidence is logged
    first, so that the reason is readable as soon as the engine acts.
    """
    try:
        result = retries.call(lambda: check(invocation.deployment))
    except Transient:
        raise
    except Exception as error:  # noqa: BLE001 # every failure has to become an answer
        result = HookResult(name, passed=False, reason=f"{type(error).__name__}: {error}")
    if result is None:
        return {"deployment": invocation.deployment, "answered": False}
    options = (
        {REQUEST_DETAILS_KEY: dict(invocation.request_details)}
        if invocation.request_details
        else {}
    )
    result = replace(
        result,
        evidence={**result.evidence, **options, **build_step_evidence(invocation.green_percent)},
    )
    send_result(invocation, result, answers, evidence, retries)
    return {"deployment": invocation.deployment, "answered": True, **to_json(result)}


def send_result(
    invocation: HookInvocation,
    result: HookResult,
    answers: HookAnswers,
    evidence: Callable[[], Evidence],
    retries: RetryBudget,
) -> None:
    """Write a hook's result to the evidence log, then send it to CodeDeploy if that is waiting.

    Raises ``Transient`` if the result can't be sent, or if a passing hook can't log the request's
    options. Without those options, later hooks wouldn't wait for an approval.
    """
    logged = record_result(invocation.deployment, result, evidence, retries)
    if not logged and result.passed and invocation.request_details:
        raise Transient(
            f"could not write the options for {invocation.deployment} to the evidence log; try "
            "again"
        )
    if invocation.execution:
        retries.call(
            lambda: answers.answer(invocation.deployment, invocation.execution, result.passed)
        )


def record_result(
    deployment: str, result: HookResult, evidence: Callable[[], Evidence], retries: RetryBudget
) -> bool:
    """Write a hook's result to the evidence log, and return whether that succeeded.

    This never raises and retries only briefly, because sending the result matters more.
    """
    fields = {"deployment": deployment, **to_json(result)}
    logger.info("Hook %s", "passed" if result.passed else "failed", extra={"fields": fields})
    try:
        deadline = min(retries.until, retries.clock.now() + _LOG_RETRY_SECONDS)
        short_retries = replace(retries, until=deadline)
        short_retries.call(lambda: evidence().write(deployment, result))
    except Exception as error:  # noqa: BLE001 # the answer must still be given
        logger.warning("Could not write to the evidence log: %s: %s", type(error).__name__, error)
        return False
    return True
