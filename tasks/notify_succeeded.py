"""State ``NotifySucceeded``: notifies the operator that the revision is deployed."""

from typing import Any

from quorumshift.domain.messages.outcome import stored_notification
from tasks.wiring import answers_ping, wiring


@answers_ping
def handler(event: dict[str, Any], context: object) -> dict[str, Any]:
    """Send the success notification stored in ``$.outcome``, and return its subject."""
    outcome = event["outcome"]
    wiring().notifier.notify(stored_notification(outcome))
    return {"subject": outcome["subject"]}
