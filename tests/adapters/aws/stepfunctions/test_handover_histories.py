"""What the handovers of a deployment did, with AWS out of order in between."""

from __future__ import annotations

from datetime import UTC, datetime
from typing import Any

import pytest

from quorumshift.adapters.aws.stepfunctions.executions import HandoverHistories
from quorumshift.domain.errors import Transient
from tests.adapters.aws.api import Api, refusal

MACHINE = "arn:aws:states:us-east-1:123456789012:stateMachine:app-handover"
NOW = datetime.now(UTC)


def history(**asked: Any) -> Any:
    """There are the first two: to green, and back."""
    if not str(asked["executionArn"]).endswith(("-green", "-blue-1")):
        return refusal("ExecutionDoesNotExist")
    return {"events": [{"id": 1, "type": "ExecutionStarted", "timestamp": NOW}]}


def test_an_event_that_was_read_before_an_error_is_told_after_it() -> None:
    def failing(**asked: Any) -> Any:
        missing = asked["executionArn"].endswith("blue-1")
        return Transient("no reply") if missing else history(**asked)

    api = Api("stepfunctions", get_execution_history=failing)
    histories = HandoverHistories(api, MACHINE)
    with pytest.raises(Transient):
        histories.news("d-1")
    api.answers["get_execution_history"] = history
    assert len(histories.news("d-1")) == 2
    assert histories.news("d-1") == []


def test_each_look_asks_for_no_more_than_there_may_be() -> None:
    """A page looks several times a second, and AWS counts the calls."""
    api = Api("stepfunctions", get_execution_history=history)
    HandoverHistories(api, MACHINE).news("d-1")
    asked = [
        str(call["executionArn"]).rpartition(":")[2] for call in api.asked("get_execution_history")
    ]
    assert asked == ["d-1-green", "d-1-blue-1", "d-1-blue-2"]
