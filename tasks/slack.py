"""The function ``Slack``: posts each message of the topic to a Slack channel."""

from typing import Any

from tasks.wiring import answers_ping, wiring


@answers_ping
def handler(event: dict[str, Any], context: object) -> dict[str, Any]:
    """Post each message in the SNS event to Slack, and return how many were posted.

    If this raises, Lambda retries twice and then sends the event to the dead-letter queue.
    """
    for record in event["Records"]:
        message = record["Sns"]
        wiring().slack.publish(message.get("Subject") or "", message["Message"])
    return {"posted": len(event["Records"])}
