"""Sends a message at most once per execution."""

from dataclasses import replace

from quorumshift_guard.model.duty_result import DutyResult
from quorumshift_guard.model.loop_context import LoopContext
from quorumshift_guard.model.notifications import Notify


def send_once(context: LoopContext, key: str, message: Notify) -> DutyResult:
    """Return a result that sends the message, unless the execution has already sent one with this
    key."""
    poll = context.poll
    if key in poll.history.notified:
        return DutyResult(context)
    history = replace(poll.history, notified=(*poll.history.notified, key))
    return DutyResult(replace(context, poll=replace(poll, history=history)), [message])
