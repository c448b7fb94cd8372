"""Builds the notifications about automatic repairs that the operator may want to check."""

from __future__ import annotations

from quorumshift.domain.execution_state import DeployState
from quorumshift.domain.messages.failure import STATUS
from quorumshift.domain.messages.guard import Sender
from quorumshift.domain.messages.headlines import Event, Headline
from quorumshift.domain.messages.notice import Notification, compose_notification


def build_rerouted_notice(service: Sender, group: str) -> Notification:
    """Report that a listener forwarded to an empty target group, and has been repaired."""
    text = (
        "A listener was forwarding to an empty target group, so its requests failed. It now "
        f"forwards to {group}, which has the running tasks. The usual cause is a stack update that "
        "changed the stack's tags, so set tags only in environment.tags."
    )
    headline = Headline(Event.CLEANED_UP, "repaired a listener")
    return compose_notification(service, headline, DeployState(), text, (STATUS,))
