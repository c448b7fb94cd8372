"""Notifies the operator through an SNS topic."""

from collections.abc import Mapping
from typing import Any

from quorumshift.adapters.aws.client import paginate
from quorumshift.domain.messages.commands import address_command
from quorumshift.domain.messages.failure import LOGS
from quorumshift.domain.messages.notice import (
    Notification,
    add_environment_to_subject,
    format_subject,
)
from quorumshift.domain.messages.severity import message_attributes

_MAX_MESSAGE_CHARACTERS = 60_000
"""SNS accepts 256 KiB, but nobody reads that much."""


class SnsNotifier:
    """Implements ``ports.Notifier`` and ``ports.Topic``."""

    def __init__(
        self, sns: Any, topic: str, service: str = "", environment: str = "", machine: str = ""
    ) -> None:
        """``service`` is the name that :meth:`notify` puts in the message attributes.
        ``environment`` is added to every message's subject, body and attributes. ``machine`` is
        the ARN of the ``deploy`` state machine, which identifies the service in a command."""
        self._machine = machine
        self._environment = environment
        self._service = service
        self._sns = sns
        self._topic = topic

    def notify(self, notification: Notification) -> None:
        """Send a blue/green notification, with the attributes that subscribers filter on."""
        attributes = message_attributes(self._service, notification.event)
        message = notification.message
        if self._machine:  # whoever is on call may have no configuration file
            message = message.replace(LOGS.line, address_command(LOGS.line, self._machine))
        self.publish(notification.subject, message, attributes)

    def publish(
        self, subject: str, message: str, attributes: Mapping[str, str] | None = None
    ) -> None:
        """Send one message. Characters that UTF-8 cannot hold become question marks."""
        subject, message = format_subject(subject), message[:_MAX_MESSAGE_CHARACTERS]
        if environment := self._environment:
            subject = add_environment_to_subject(subject, environment)
            message = f"{message.rstrip()}\n\nEnvironment: {environment}\n"
            attributes = {**(attributes or {}), "environment": environment}
        typed = {
            name: {"DataType": "String", "StringValue": value}
            for name, value in (attributes or {}).items()
        }
        self._sns.publish(
            TopicArn=self._topic,
            Subject=subject,
            Message=message.encode(errors="replace").decode(),
            **({"MessageAttributes": typed} if typed else {}),
        )


def count_subscriptions(sns: Any, arn: str) -> tuple[int, int, int]:
    """Count a topic's confirmed, pending and unsubscribed recipients. Only a confirmed one has an
    ARN, and SNS lists an address that has unsubscribed as ``Deleted``."""
    subscriptions = paginate(
        sns.list_subscriptions_by_topic, "Subscriptions", "NextToken", TopicArn=arn
    )
    states = [
        str(subscription["SubscriptionArn"]).partition(":")[0] for subscription in subscriptions
    ]
    confirmed, unsubscribed = states.count("arn"), states.count("Deleted")
    return confirmed, len(states) - confirmed - unsubscribed, unsubscribed
