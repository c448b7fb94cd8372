"""Expires SQS messages after their queue's retention period, in simulated time.

moto 5.2 never deletes an expired message, and a receiver that encounters one misses newer messages.
"""

import time
from typing import Any

from awsstage.core.patching import check_signature
from awsstage.core.world import World


class QueuesEngine:
    """Replaces moto's handling of the retention period."""

    def __init__(self, world: World) -> None:
        self.world = world

    def install(self) -> None:
        """Patch moto's queues to hide expired messages."""
        from moto.sqs.models import Queue, SQSBackend

        original: Any = Queue.messages

        def messages(queue: Any) -> list[Any]:
            cutoff = time.time() - self.world.real(queue.message_retention_period)
            return [
                message
                for message in original.__get__(queue)
                if message.sent_timestamp / 1000 > cutoff
            ]

        check_signature(
            SQSBackend, "is_message_valid_based_on_retention_period", "self queue_name message"
        )
        setattr(Queue, "messages", property(messages))  # noqa: B010 # it has no setter

    def start(self) -> None:
        """Do nothing, because this engine has no background work."""

    def stop(self) -> None:
        """Do nothing, because this engine has no background work."""
