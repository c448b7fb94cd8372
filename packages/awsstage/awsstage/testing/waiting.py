"""Test helpers that wait for the simulation's events, and capture EventBridge events."""

import json
import time
import uuid
from collections.abc import Callable
from typing import Any

from awsstage.core.world import Event, World

ECHO = "import json\ndef echo(event, context): print('seen ' + json.dumps(event))\n"
"""The source of a Lambda function that prints its event."""


def wait_for_event(world: World, kind: str, predicate: Callable[[Event], bool]) -> Event:
    """Return the first event of this kind that satisfies ``predicate``, waiting up to ten
    seconds."""
    deadline = time.monotonic() + 10
    while True:
        for event in world.events.all(kind):
            if predicate(event):
                return event
        assert time.monotonic() < deadline, f"no such {kind}"
        time.sleep(0.02)


def capture_events(world: World, pattern: dict[str, Any]) -> Callable[[], list[dict[str, Any]]]:
    """Create an EventBridge rule with this pattern, and return a function that lists all the events
    that the rule has matched so far."""
    sqs = world.client("sqs")
    events = world.client("events")
    name = f"heard-{uuid.uuid4().hex[:8]}"
    queue = sqs.create_queue(QueueName=name)["QueueUrl"]
    events.put_rule(Name=name, EventPattern=json.dumps(pattern))
    arn = f"arn:aws:sqs:us-east-1:123456789012:{name}"
    events.put_targets(Rule=name, Targets=[{"Id": "queue", "Arn": arn}])
    received: list[dict[str, Any]] = []

    def all_so_far() -> list[dict[str, Any]]:
        while messages := sqs.receive_message(QueueUrl=queue, MaxNumberOfMessages=10).get(
            "Messages"
        ):
            received.extend(json.loads(message["Body"]) for message in messages)
        return received

    return all_so_far
