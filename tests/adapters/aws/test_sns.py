"""Tests publishing notifications to SNS."""

import pytest

from quorumshift.adapters.aws.client import Client
from quorumshift.adapters.aws.sns import SnsNotifier
from quorumshift.domain.messages.notice import Notification
from quorumshift.domain.messages.slack import build_slack_payload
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


def send(subject: str, environment: str, body: str = "Details\n"):
    """Send a blue/green notification, and return the request that SNS receives."""
    api = Api("sns", publish={"MessageId": "1"})
    notifier = SnsNotifier(Client(lambda: api), "arn:topic", "orders", environment)
    notifier.notify(Notification(subject, f"{subject}\n\n{body}", "outage"))
    return api.asked("publish")[0]


@pytest.mark.parametrize(
    ("subject", "environment", "suffix"),
    [
        pytest.param("orders: failed (Transient)", "prod", " [prod]", id="short"),
        pytest.param("x" * 92, "prod", " [prod]", id="just fits"),
        pytest.param("x" * 93, "prod", "", id="one character too long"),
        pytest.param("x" * 200, "prod", "", id="already truncated"),
        pytest.param("orders: deployed", "e" * 256, "", id="longest environment name"),
    ],
)
def test_the_environment_is_added_without_changing_what_filters_match(subject, environment, suffix):
    without, request = send(subject, ""), send(subject, environment)
    assert request["Subject"] == without["Subject"] + suffix
    assert request["Message"] == f"{without['Message']}\nEnvironment: {environment}\n"
    attribute = {"environment": {"DataType": "String", "StringValue": environment}}
    assert request["MessageAttributes"] == without["MessageAttributes"] | attribute


def test_a_truncated_message_still_names_the_environment():
    assert send("orders: failed", "prod", "y" * 99_999)["Message"].endswith("Environment: prod\n")


def test_slack_shows_the_environment_in_the_title_without_repeating_the_subject():
    request = send("orders: deployed", "prod")
    blocks = build_slack_payload(request["Subject"], request["Message"])["blocks"]
    texts = [block["text"]["text"] for block in blocks]
    assert texts == ["*orders: deployed [prod]*", "Details", "Environment: prod"]
