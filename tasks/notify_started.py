"""State ``NotifyStarted``: notifies the operator that a deployment has started."""

from __future__ import annotations

from typing import Any

from quorumshift.domain.execution_state import DeployState
from quorumshift.domain.messages.notice import started
from tasks.wiring import answers_ping, wiring


@answers_ping
def handler(event: dict[str, Any], context: object) -> dict[str, Any]:
    """→ ``$.notification``: ``{"subject"}``."""
    w = wiring()
    notification = started(w.settings.service, DeployState.read(event))
    w.notifier.publish(notification.subject, notification.message)
    return {"subject": notification.subject}
