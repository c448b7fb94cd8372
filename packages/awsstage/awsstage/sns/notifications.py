"""Logs every message that is published to SNS. Nothing leaves the machine.

It also rejects the subjects that SNS would reject. moto accepts any 100 characters.
"""

from typing import Any

from awsstage.core.patching import patch_moto
from awsstage.core.unsupported import Refused
from awsstage.core.world import World


class _InvalidParameter(Refused):
    code = "InvalidParameter"


class NotificationsEngine:
    """Adds each message to the world's event log, as event kind ``notification``."""

    def __init__(self, world: World) -> None:
        self.world = world

    def install(self) -> None:
        """Patch moto's topics to validate and log each message."""
        from moto.sns.models import Topic

        world = self.world

        def report_and_publish(
            self: Any, message: str, subject: str | None = None, *args: Any, **kwargs: Any
        ) -> Any:
            if subject is not None and (len(subject) > 99 or not subject.isprintable()):
                raise _InvalidParameter(f"Invalid parameter: Subject: {subject!r}")
            summary = subject or message.partition("\n")[0]
            world.events.say(
                "notification", summary, message=message, subject=subject, topic=self.name
            )
            return original(self, message, subject, *args, **kwargs)

        parameters = "self message subject message_attributes group_id deduplication_id"
        original = patch_moto(
            Topic, "publish", report_and_publish, f"{parameters} message_structure"
        )

    def start(self) -> None:
        """Do nothing, because this engine has no background work."""

    def stop(self) -> None:
        """Do nothing, because this engine has no background work."""
