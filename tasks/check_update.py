"""Handles the CloudFormation custom resources that refuse a harmful stack update."""

from typing import Any

from quorumshift.adapters.aws import custom_resource
from quorumshift.domain.text import one_line
from quorumshift.logs import logger
from tasks.wiring import answers_ping, client, retry_budget

_MAX_REASON_LENGTH = 900
"""CloudFormation limits the size of a response. The function's log has the whole text."""
_MANUAL = "See `quorumshift manual changes`."


@answers_ping
def handler(event: dict[str, Any], context: object) -> dict[str, Any]:
    """Fail the request if the update would harm the running service, or if that can't be ruled out.

    CloudFormation gets a response even after an error, because it would otherwise keep waiting.
    """
    try:
        from quorumshift.updates.requests import check_request

        budget = retry_budget(context)
        refusals = budget.call(lambda: check_request(event, client, budget.clock))
    except Exception as error:  # noqa: BLE001 # it becomes the reason in the stack's events
        refusals = [f"Cannot check that this edit is safe for the running tasks: {error}."]
    reason = one_line(" ".join(refusals))
    if reason:
        logger.error("Refused the stack update: %s", reason)
        if len(reason) > _MAX_REASON_LENGTH:
            reason = f"{reason[:_MAX_REASON_LENGTH]}..."
        reason = f"{reason} {_MANUAL}"
    custom_resource.send_response(event, reason)
    return {"refusals": refusals}
