"""State ``Plan`` of the handover: chooses the next step, and pages the operator if the reverse
handover is blocked."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

from quorumshift.domain.execution_state import HandoverState
from quorumshift.domain.handover.steps import HandoverInput
from quorumshift.domain.serialization import to_json
from quorumshift.logs import logger
from quorumshift.usecases.plan import plan_next_step
from tasks.wiring import answers_ping, wiring


@answers_ping
def handler(event: dict[str, Any], context: object) -> dict[str, Any]:
    """Plan the next handover step from the latest observation, and return it for ``$.plan``."""
    app = wiring()
    handover_input = HandoverInput.read(event)
    state = HandoverState.read(event)
    planned = plan_next_step(
        handover_input, state, app.dialect, app.policy, app.find_unshifted_traffic
    )
    if planned.notify and not _page_operator(handover_input.deployment, planned.reason):
        planned = replace(planned, notified=False)  # so that the next iteration tries again
    return dict(to_json(planned))


def _page_operator(deployment: str, reason: str) -> bool:
    """Tell the operator why the rollback is stuck, and return whether the alert was sent."""
    from quorumshift.domain.messages.notice import build_stuck_rollback_notice

    app = wiring()
    notification = build_stuck_rollback_notice(app.settings.service, deployment, reason)
    try:
        app.notifier.notify(notification)
    except Exception as error:  # noqa: BLE001 # the handover must continue
        logger.warning("Could not report the stuck rollback: %s", error)
        return False
    return True
