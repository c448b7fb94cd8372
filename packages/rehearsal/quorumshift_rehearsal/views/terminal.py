"""The live view on a terminal: one picture, drawn four times a second."""

from __future__ import annotations

import collections
import contextlib
from typing import TYPE_CHECKING, TextIO

from rich.console import Group, RenderableType
from rich.panel import Panel
from rich.table import Table
from rich.text import Text

from quorumshift.domain.cluster.observation import RaftRole
from quorumshift.report.terminal import draw_traffic_bar, live_display
from quorumshift.report.wrapping import get_page_width, truncate_words
from quorumshift_rehearsal.views.lines import line, player_figures
from quorumshift_rehearsal.views.view import View

if TYPE_CHECKING:
    from awsstage.core.world import Event
    from quorumshift_rehearsal.run import Rehearsal

EVENTS_SHOWN = 12
"""How many of the last lines are shown."""


class Terminal(View):
    """Keeps what the events reported and draws it; never in the way of the reporter."""

    def __init__(self, rehearsal: Rehearsal, stream: TextIO) -> None:
        self._rehearsal = rehearsal
        self._events: collections.deque[str] = collections.deque(maxlen=EVENTS_SHOWN)
        self._state = ""
        self._stage = ""
        self._green = 0
        rehearsal.world.events.listen(self._take)
        self._drawing = contextlib.ExitStack()
        self._drawing.enter_context(live_display(stream, self._picture))

    def close(self) -> None:
        """Draw a last time and leave the picture standing."""
        self._drawing.close()

    def _take(self, event: Event) -> None:
        if event.kind == "state" and event.data.get("verb") == "entered":
            self._state = str(event.data.get("state", ""))
        if event.kind == "stage":
            self._stage = event.text
        if event.kind == "traffic" and {"green", "deployment"} <= event.data.keys():
            self._green = int(event.data["green"])
        text = line(event)
        if text is not None:
            self._events.append(truncate_words(f"{event.at:6.1f} s  {text}", get_page_width()))

    def _picture(self) -> RenderableType:
        layout = self._rehearsal.configuration.layout
        parts: list[RenderableType] = [
            *([self._traffic()] if layout.has_load_balancer else []),
            self._nodes(),
            self._figures(),
            *self._players(),
        ]
        title = f"quorumshift rehearsal · {self._rehearsal.world.events.now():.0f} s"
        subtitle = self._state or self._stage
        news = Text("\n".join(self._events), overflow="ellipsis", no_wrap=True)
        return Group(
            Panel(Group(*parts), title=Text(title), subtitle=Text(subtitle), title_align="left"),
            news,
        )

    def _traffic(self) -> Text:
        return Text.assemble(("traffic   ", "bold"), draw_traffic_bar(self._green))

    def _nodes(self) -> RenderableType:
        table = Table.grid(padding=(0, 2))
        observer = self._rehearsal.observer
        seen = observer.latest() if observer else None
        members = seen.members if seen else ()
        for member in members:
            missing = not member.answering and member.standing is not RaftRole.NON_MEMBER
            standing = "leader" if member.is_leader else member.standing.value
            style = "bold" if member.is_leader else "dim" if not member.answering else ""
            if member.standing is RaftRole.LEARNER:
                style = "yellow"
            table.add_row(
                Text(member.address, style=style),
                Text(standing, style=style),
                Text("not responding" if missing else "", style="red"),
            )
        return table

    def _figures(self) -> Text:
        load = self._rehearsal.load
        if load is None or (seen := load.latest()) is None:
            return Text("")
        return Text.assemble(
            ("load      ", "bold"),
            f"{seen.total:,} requests, ",
            (f"{seen.failed:,} failed", "red bold" if seen.failed else "green"),
            f", median {seen.p50_ms:.1f} ms, p99 {seen.p99_ms:.1f} ms",
        )

    def _players(self) -> list[RenderableType]:
        players = self._rehearsal.players
        if players is None or (seen := players.latest()) is None:
            return []
        return [Text.assemble(("players   ", "bold"), player_figures(seen))]
