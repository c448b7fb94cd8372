"""Everything that the page of a deployment shows, as JSON values."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import Any

from quorumshift.domain.cluster.policy import Policy
from quorumshift.domain.messages.chronicle import Chronicle, Event, News
from quorumshift.domain.messages.console import execution_page
from quorumshift.domain.messages.ending import Ending
from quorumshift.domain.messages.execution import Execution
from quorumshift.domain.messages.findings import failures, short
from quorumshift.report.chronicle import (
    facts,
    record,
    titled,
    word,
    worth_a_line,
)
from quorumshift.report.web.film import Film

_NOT_SEEN = (Ending.FAILED, Ending.STOPPED, Ending.TIMED_OUT)
_LAST_SEEN = (
    "The execution did not see how its deployment ended. This page shows what it saw last; "
    "`quorumshift status` says who serves now."
)


class Story(Chronicle):
    """The chronicle of a deployment, and what it looked like at each moment."""

    def __init__(self, policy: Policy) -> None:
        super().__init__()
        self._film = Film(policy)
        self._unseen: list[tuple[Event, Callable[[Event], None]]] = []
        """What the film has yet to take, and how."""
        self._frames = self._told_news = 0

    def take(self, event: Event) -> list[News]:
        """Add one event of ``deploy``, and return its news."""
        self._unseen.append((event, self._film.take))
        return super().take(event)

    def take_all(self, events: Iterable[Event], of_handovers: Iterable[Event]) -> None:
        """Add whole histories."""
        for event in events:
            self.take(event)
        self.take_handovers(of_handovers)

    def take_handovers(self, events: Iterable[Event]) -> None:
        """Add events of ``handover``."""
        self._unseen += [(event, self._film.take_handover) for event in events]

    def whole(self, execution: Execution, now: float) -> dict[str, Any]:
        """Everything so far, as JSON values. ``now``: epoch seconds."""
        self._frames = self._told_news = 0
        return self.more(execution, now)

    def more(self, execution: Execution, now: float) -> dict[str, Any]:
        """The same, but of ``frames`` and ``news`` only those that were not returned before."""
        found = record(execution, self.place, now)
        self._develop()
        frames, news = self._film.frames, self.news
        told = {
            "title": titled(found),
            "note": _LAST_SEEN if found["ending"] in _NOT_SEEN else "",
            "ending": found["ending"],
            "cause": found["cause"],
            "execution": execution.name,
            "console": execution_page(execution.id),
            "began": execution.started,
            "ended": execution.stopped,
            "now": round(now if execution.stopped is None else execution.stopped, 2),
            "facts": facts(found),
            "checks": found["checks"],
            "tasks": [
                {"task": short(one["task"]), "reason": one["reason"]}
                for one in failures(self.document)
            ],
            "next": found["next"],
            "frames": frames[self._frames :],
            "news": list(map(_shown, worth_a_line(news[self._told_news :]))),
        }
        self._frames, self._told_news = len(frames), len(news)
        return told

    def _develop(self) -> None:
        """Show the film what is new, in the order in which it happened: who begins to watch late
        reads both histories whole, one after the other."""
        for event, take in sorted(self._unseen, key=lambda one: one[0].at):
            take(event)
        self._unseen.clear()


def _shown(news: News) -> dict[str, Any]:
    bad = news.kind in ("error", "task") or " NO. " in news.text
    told = {"at": round(news.at, 2), "kind": word(news), "text": news.text}
    return {**told, "bad": True} if bad else told
