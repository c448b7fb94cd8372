"""Runs a lifecycle hook for ECS, which takes the result from what the function returns."""

from typing import Any

from quorumshift.domain.deployment.metadata import DeploymentMetadata, parse_metadata
from quorumshift.domain.deployment.strategy import RECONCILE
from quorumshift.domain.errors import Transient
from quorumshift.engines.blue_green import Hook
from quorumshift.engines.ecs.hook_call import (
    DESCRIPTION_KEY,
    STARTED_AT_KEY,
    HookCall,
    HookReply,
    HookStatus,
)
from quorumshift.engines.ecs.listing import MAX_METADATA_AGE_SECONDS
from quorumshift.logs import logger
from quorumshift.names import HOOKS
from quorumshift.usecases.deployment.hooks import HookInvocation

_RETRY_SECONDS = 30
"""When ECS invokes a hook again that has no result yet, in AWS's time."""


def handle_hook_event(hook: Hook, event: Any) -> dict[str, Any]:
    """Run the hook for a Lambda event, and return the response that ECS expects.

    An exception would end the deployment at once, or its rollback. So the hook is retried after a
    transient error, and after any error while tasks wait for their votes to leave.
    """
    call = HookCall.read(event)
    if call is None:  # an event from CodeDeploy, while the service is being migrated to ECS
        return hook.run(HookInvocation.from_event(event))
    try:
        reply = _run_hook(hook, call)
    except Exception as error:  # noqa: BLE001 # ECS takes an exception for a failed hook
        reason = f"{type(error).__name__}: {error}"
        logger.error("The %s hook failed: %s", call.stage, reason)
        # ECS stops tasks after a rollback (``None`` means that it may be one) or its reconcile
        # stage.
        guards_votes = call.is_rollback is not False or call.stage == RECONCILE
        if guards_votes or isinstance(error, Transient):
            reply = call.retry_after(_RETRY_SECONDS)
        else:
            hook.log_failure(call.deployment, reason)
            reply = HookReply(HookStatus.FAILED)
    return reply.build_response(call.request_details)


def _read_degraded_metadata(hook: Hook, call: HookCall) -> DeploymentMetadata | None:
    """Return the metadata in the hook's event, if the deployment was requested with
    ``allowDegraded``.

    At the first hook, ECS may not show our metadata anywhere else yet. The metadata must be
    recent, because the service keeps it for later deployments that other tools start.
    """
    metadata = parse_metadata(str(call.request_details.get(DESCRIPTION_KEY, "")))
    if metadata is None or not metadata.allows_degraded:
        return None
    age = hook.handover_ports().clock.now() - float(call.request_details.get(STARTED_AT_KEY) or 0)
    return metadata if age <= MAX_METADATA_AGE_SECONDS else None


def _run_hook(hook: Hook, call: HookCall) -> HookReply:
    """Run the hook's checks or, for the last hook, the handover. Return the reply for ECS."""
    if hook.name == HOOKS[-1]:  # passes when the votes have moved, also back in a rollback
        from quorumshift.engines.ecs.handover_gate import HandoverGate

        return HandoverGate(*hook.handover_ports()).answer(call)
    degraded = _read_degraded_metadata(hook, call)
    invocation = HookInvocation(
        call.deployment,
        execution="",  # only CodeDeploy gives an invocation an ID
        green_percent=call.green_percent,
        request_details=call.request_details,
        allows_degraded=degraded is not None,
        starts_empty=degraded is not None and degraded.starts_empty,
    )
    result = hook.run(invocation)
    if not result["answered"]:  # the checks have no result yet
        return call.retry_after(_RETRY_SECONDS)
    return HookReply(HookStatus.SUCCEEDED if result["passed"] else HookStatus.FAILED)
