"""State ``Plan`` of the handover: chooses the next step, and notifies the operator if the reverse
handover is blocked."""

from __future__ import annotations

import contextlib
from typing import Any

from quorumshift.domain.errors import QuorumshiftError
from quorumshift.domain.execution_state import HandoverState
from quorumshift.domain.handover.steps import HandoverInput
from quorumshift.domain.serialization import to_json
from quorumshift.usecases.planning import plan_next_step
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
    if planned.notify:
        _notify_still_waiting(handover_input.deployment, planned.reason)
    return dict(to_json(planned))


def _notify_still_waiting(deployment: str, reason: str) -> None:
    """Tell the operator why the handover is waiting. Ignore a failure, since its end is reported
    anyway."""
    from quorumshift.domain.messages.notice import build_stuck_rollback_notice

    app = wiring()
    notification = build_stuck_rollback_notice(app.settings.service, deployment, reason)
    with contextlib.suppress(QuorumshiftError):
        app.notifier.notify(notification)
