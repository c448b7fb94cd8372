"""How the playground prints the messages that are published to an SNS topic."""

import json

import pytest

from awsstage.core.world import Event
from quorumshift_rehearsal.playground import event_text

REASON = "Threshold Crossed: 1 datapoint was less than 1."


def render_notification(message):
    event = Event(0.0, "notification", "the subject", {"message": message})
    return event_text(event).splitlines()


@pytest.mark.parametrize(
    ("state", "description", "body"),
    [
        ("ALARM", "A voter is down.", ["A voter is down.", REASON]),
        ("ALARM", None, [REASON]),
        ("OK", "A voter is down.", [REASON]),
    ],
)
def test_an_alarm_is_summarized_without_json(state, description, body):
    alarm = {"AlarmDescription": description, "NewStateValue": state, "NewStateReason": REASON}
    assert render_notification(json.dumps(alarm)) == [
        "message  the subject",
        *(f"         | {line}" for line in body),
    ]


@pytest.mark.parametrize("message", ["Deployed v2.", "{oops", '{"test": 1}', "[]", "3"])
def test_other_messages_are_printed_unchanged(message):
    assert render_notification(message) == ["message  the subject", f"         | {message}"]
