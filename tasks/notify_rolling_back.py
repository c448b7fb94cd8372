"""State ``NotifyRollingBack``: notifies the operator that the rollback begins, and why."""

from typing import Any

from quorumshift.domain.execution_state import DeployState
from tasks.wiring import answers_ping, wiring


@answers_ping
def handler(event: dict[str, Any], context: object) -> dict[str, Any]:
    """Notify the operator that a rollback is starting, and return the notification's subject."""
    app = wiring()
    notification = app.messages.rolling_back(DeployState.read(event), app.policy)
    app.notifier.notify(notification)
    return {"subject": notification.subject}
