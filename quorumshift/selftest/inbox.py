"""Receives the guard's notifications through an SQS queue that subscribes to its SNS topic."""

import contextlib
import json
import re
from collections.abc import Callable, Iterator
from typing import Any

from quorumshift.adapters.aws.stepfunctions.history import to_epoch_seconds
from quorumshift.domain.errors import Transient

_TITLE = re.compile(r"^\S+: ([a-z ]*[a-z])")
"""Extracts the title ``rolled back`` from a subject such as ``db: rolled back: db-2 failed
(TasksDoNotStart)``."""


class Inbox:
    """Collects notifications from the queue. ``titles`` holds the titles received so far."""

    def __init__(self, sqs: Any, url: str, report_progress: Callable[[str], None]) -> None:
        self._sqs = sqs
        self._url = url
        self._report_progress = report_progress
        self.titles: set[str] = set()
        self._messages: list[tuple[float, str]] = []

    def has_received(self, title: str) -> bool:
        """Fetch new messages, and return whether one with this title has arrived."""
        with contextlib.suppress(Transient):  # the caller polls
            self._receive_batch()
        return title in self.titles

    def drain(self) -> Iterator[tuple[float, str]]:
        """Yield the time and text of every notification, including those still in the queue."""
        yield from self._messages
        while new_count := self._receive_batch():
            yield from self._messages[-new_count:]

    def _receive_batch(self) -> int:
        """Move one batch of notifications from the queue into this inbox, and return its size."""
        response = self._sqs.receive_message(
            QueueUrl=self._url, MaxNumberOfMessages=10, WaitTimeSeconds=1
        )
        messages = response.get("Messages", ())
        for message in messages:
            body = json.loads(message["Body"])
            subject = body.get("Subject") or ""
            self._report_progress(f"notification: {subject}")
            self.titles.update(_TITLE.findall(subject))
            self._messages.append(
                (to_epoch_seconds(body["Timestamp"]), f"{subject} | {body['Message']}")
            )
            self._sqs.delete_message(QueueUrl=self._url, ReceiptHandle=message["ReceiptHandle"])
        return len(messages)
