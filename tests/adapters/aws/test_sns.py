"""Tests publishing notifications to SNS."""

from __future__ import annotations

from quorumshift.adapters.aws.client import Client
from quorumshift.adapters.aws.sns import SnsNotifier
from tests.adapters.aws.api import Api


def test_subject_and_message_are_sanitized_and_truncated_for_sns() -> None:
    """The adapter limits a subject to 99 characters on one line, and a message to 60,000. UTF-8
    can't encode the lone surrogate, so it becomes a question mark."""
    api = Api("sns", publish={"MessageId": "1"})
    SnsNotifier(Client(lambda: api), "arn:topic").publish(
        "é\n" + "x" * 200, "\ud800" + "y" * 99_999
    )
    (asked,) = api.asked("publish")
    assert asked["Subject"] == "é " + "x" * 96 + "…"
    assert asked["Message"] == "?" + "y" * 59_999
