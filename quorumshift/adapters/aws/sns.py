"""Notifies the operator through an SNS topic."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from quorumshift.domain.messages.notice import Notification, format_subject
from quorumshift.domain.messages.severity import message_attributes

_MAX_MESSAGE_CHARACTERS = 60_000
"""SNS accepts 256 KiB, but nobody reads that much."""


class SnsNotifier:
    """Implements ``ports.Notifier`` and ``ports.Topic``."""

    def __init__(self, sns: Any, topic: str, service: str = "") -> None:
        """``service``: the name that :meth:`notify` puts in the message attributes."""
        self._service = service
        self._sns = sns
        self._topic = topic

    def notify(self, notification: Notification) -> None:
        """Send a blue/green notification, with the attributes that subscribers filter on."""
        attributes = message_attributes(self._service, notification.event)
        self.publish(notification.subject, notification.message, attributes)

    def publish(
        self, subject: str, message: str, attributes: Mapping[str, str] | None = None
    ) -> None:
        """Send one message. Characters that UTF-8 cannot hold become question marks."""
        typed = {
            name: {"DataType": "String", "StringValue": value}
            for name, value in (attributes or {}).items()
        }
        self._sns.publish(
            TopicArn=self._topic,
            Subject=format_subject(subject),
            Message=message[:_MAX_MESSAGE_CHARACTERS].encode(errors="replace").decode(),
            **({"MessageAttributes": typed} if typed else {}),
        )
