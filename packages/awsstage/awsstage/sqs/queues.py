"""SQS: a message is kept for its queue's retention period, in AWS's time.

moto 5.2 never deletes an old message, and a receiver that meets one misses the younger ones.
"""

from __future__ import annotations

import time
from typing import Any

from awsstage.core.patching import expect
from awsstage.core.world import World


class QueuesEngine:
    """Puts this retention in the place of moto's."""

    def __init__(self, world: World) -> None:
        self.world = world

    def install(self) -> None:
        """Patch which messages a queue offers."""
        from moto.sqs.models import Queue, SQSBackend

        offered: Any = Queue.messages

        def messages(queue: Any) -> list[Any]:
            oldest = time.time() - self.world.real(queue.message_retention_period)
            return [one for one in offered.__get__(queue) if one.sent_timestamp / 1000 > oldest]

        expect(SQSBackend, "is_message_valid_based_on_retention_period", "self queue_name message")
        setattr(Queue, "messages", property(messages))  # noqa: B010 # it has no setter

    def start(self) -> None:
        """Nothing of its own runs."""

    def stop(self) -> None:
        """Nothing of its own runs."""
