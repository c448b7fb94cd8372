"""``--web``: shows a deployment on a page in the browser."""

from __future__ import annotations

import time
from typing import TYPE_CHECKING

from quorumshift.cli.live_page import LivePage
from quorumshift.cli.service import Service, somebody, tell
from quorumshift.domain.errors import InvalidRequest, QuorumshiftError
from quorumshift.domain.messages.findings import table, waits_for_approval
from quorumshift.domain.rollout.approval import HANDOVER, TRAFFIC, Pause

if TYPE_CHECKING:
    from quorumshift.domain.messages.execution import Execution

_STOP = {
    "name": "stop",
    "label": "Stop",
    "does": "Stop this deployment and roll it back: the traffic goes back to blue, and so do the "
    "votes.",
}
_APPROVE = {"label": "Approve", "style": "go"}
_REJECT = {"label": "Reject", "style": "back"}
_ANSWERS = {
    "approve": (
        TRAFFIC,
        True,
        "Let users have the new version. The Raft cluster is checked first.",
    ),
    "reject": (TRAFFIC, False, "Roll this deployment back. Users never get the new version."),
    "approve-handover": (HANDOVER, True, "Move the votes to green. After that the old tasks end."),
    "reject-handover": (HANDOVER, False, "Roll this deployment back. The users go back to blue."),
}
"""Button → its pause, whether it approves, and what it does. Each pause has its own, so a question
that somebody left open on the page cannot answer the next pause."""


class WebView:
    """``story``: what the page shows; it takes the events. ``url``: the page's address."""

    def __init__(self, service: Service, execution: Execution) -> None:
        from quorumshift.report.web.story import Story

        self.story = Story(service.configuration.raft.policy)
        self._service = service
        self._execution = execution
        self._page = LivePage(self._act)
        self.url = self._page.url

    def show(self, execution: Execution) -> None:
        """Show what the story has taken since the last time."""
        from quorumshift.report.web.reading import add_handovers

        self._execution, story = execution, self.story
        add_handovers(story, self._service.handovers)
        actions: list[dict[str, str]] = []
        if execution.running:
            waits = waits_for_approval(story.document)
            actions = [
                {"name": name, "does": does, **(_APPROVE if approves else _REJECT)}
                for name, (pause, approves, does) in _ANSWERS.items()
                if pause is waits
            ]
            actions += [] if "stop" in story.document else [_STOP]
        self._page.tell({**story.more(execution, time.time()), "actions": actions})

    def complain(self, text: str) -> None:
        """Show that AWS does not answer, until it does."""
        self._page.tell({"note": text})

    def close(self) -> None:
        """End, once the page has everything."""
        self._page.close()

    def _act(self, action: str) -> str:
        """Do what a button says. Raises ``QuorumshiftError`` with the reason if it cannot."""
        from quorumshift.adapters.aws.account import readable_errors

        with readable_errors(self._service.names):
            if action == "stop":
                return self._service.stopping(tell).stop(self._execution).text
            if action in _ANSWERS:
                pause, approves, _ = _ANSWERS[action]
                return self._answer(pause, approved=approves)
        raise InvalidRequest(f"this page cannot {action}")

    def _answer(self, pause: Pause, *, approved: bool) -> str:
        running = self._service.deployments.active()
        if running is None or running != table(self.story.document, "deployment").get("id"):
            raise QuorumshiftError("the deployment on this page is not under way any more")
        _, said = self._service.approving.decide(running, pause, approved=approved, who=somebody())
        return f"Deployment {running} was {said.reason}"
