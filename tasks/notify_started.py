"""State ``NotifyStarted``: notifies the operator that a deployment has started."""

from typing import Any

from quorumshift.domain.execution_state import DeployState
from tasks.wiring import answers_ping, wiring


@answers_ping
def handler(event: dict[str, Any], context: object) -> dict[str, Any]:
    """Notify the operator that the deployment has started, and return the notification's
    subject."""
    app = wiring()
    notification = app.messages.started(DeployState.read(event))
    app.notifier.notify(notification)
    return {"subject": notification.subject}
