"""State ``Plan`` of the handover: chooses the next step, and notifies the operator if the reverse
handover is blocked or an unknown member is removed."""

from dataclasses import replace
from typing import TYPE_CHECKING, Any

from quorumshift.domain.execution_state import HandoverState
from quorumshift.domain.handover.steps import HandoverInput
from quorumshift.domain.serialization import to_json
from quorumshift.logs import logger
from quorumshift.usecases.cluster.plan import find_unknown_member_removal, plan_next_step
from quorumshift.wiring.deployment import DeploymentWiring
from tasks.wiring import answers_ping, wiring

if TYPE_CHECKING:
    from quorumshift.domain.messages.notice import Notification


@answers_ping
def handler(event: dict[str, Any], context: object) -> dict[str, Any]:
    """Plan the next handover step from the latest observation, and return it for ``$.plan``."""
    app = wiring()
    handover_input = HandoverInput.read(event)
    state = HandoverState.read(event)
    find_unshifted_traffic = app.job(DeploymentWiring).find_unshifted_traffic
    planned = plan_next_step(handover_input, state, app.dialect, app.policy, find_unshifted_traffic)
    service = app.settings.service
    if address := find_unknown_member_removal(state, planned):
        from quorumshift.domain.messages.repairs import build_unknown_member_removal_notice

        _notify(build_unknown_member_removal_notice(service, address))
    if planned.notify:
        from quorumshift.domain.messages.notice import build_stuck_rollback_notice

        notice = build_stuck_rollback_notice(
            service, handover_input.deployment, planned.reason, has_advice=bool(planned.bad_copy)
        )
        if not _notify(notice):
            planned = replace(planned, notified=False)  # so that the next iteration tries again
    return dict(to_json(planned))


def _notify(notification: Notification) -> bool:
    """Send the notification, and return whether that worked."""
    try:
        wiring().notifier.notify(notification)
    except Exception as error:  # noqa: BLE001 # the handover must continue
        logger.warning("Could not notify the operator: %s", error)
        return False
    return True
