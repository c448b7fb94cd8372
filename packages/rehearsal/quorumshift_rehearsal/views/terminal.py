"""The live dashboard on a terminal, which is redrawn four times a second."""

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
from quorumshift_rehearsal.views.lines import format_event_line, format_player_stats
from quorumshift_rehearsal.views.view import View

if TYPE_CHECKING:
    from awsstage.core.world import Event
    from quorumshift_rehearsal.run import Rehearsal

EVENTS_SHOWN = 12
"""The number of recent events below the dashboard."""


class Terminal(View):
    """Shows the traffic, nodes, load and recent events. An event only updates the stored state, so
    drawing never delays the thread that published it."""

    def __init__(self, rehearsal: Rehearsal, stream: TextIO) -> None:
        self._rehearsal = rehearsal
        self._events: collections.deque[str] = collections.deque(maxlen=EVENTS_SHOWN)
        self._state = ""
        self._stage = ""
        self._green_percent = 0
        rehearsal.world.events.listen(self._on_event)
        self._drawing = contextlib.ExitStack()
        self._drawing.enter_context(live_display(stream, self._render))

    def close(self) -> None:
        """Draw the dashboard a last time, and leave it on the screen."""
        self._drawing.close()

    def _on_event(self, event: Event) -> None:
        """Update the current state, progress message, green's share of the traffic and recent
        events."""
        if event.kind == "state" and event.data.get("verb") == "entered":
            self._state = str(event.data.get("state", ""))
        if event.kind == "stage":
            self._stage = event.text
        if event.kind == "traffic" and {"green", "deployment"} <= event.data.keys():
            self._green_percent = int(event.data["green"])
        text = format_event_line(event)
        if text is not None:
            self._events.append(truncate_words(f"{event.at:6.1f} s  {text}", get_page_width()))

    def _render(self) -> RenderableType:
        is_blue_green = self._rehearsal.configuration.is_blue_green
        parts: list[RenderableType] = [
            *([self._render_traffic()] if is_blue_green else []),
            self._render_nodes(),
            self._render_load(),
            *self._render_players(),
        ]
        title = f"quorumshift rehearsal · {self._rehearsal.world.events.now():.0f} s"
        subtitle = self._state or self._stage
        recent_events = Text("\n".join(self._events), overflow="ellipsis", no_wrap=True)
        return Group(
            Panel(Group(*parts), title=Text(title), subtitle=Text(subtitle), title_align="left"),
            recent_events,
        )

    def _render_traffic(self) -> Text:
        return Text.assemble(("traffic   ", "bold"), draw_traffic_bar(self._green_percent))

    def _render_nodes(self) -> RenderableType:
        table = Table.grid(padding=(0, 2))
        observer = self._rehearsal.observer
        snapshot = observer.latest() if observer else None
        members = snapshot.members if snapshot else ()
        for member in members:
            unresponsive = not member.answering and member.standing is not RaftRole.NON_MEMBER
            role = "leader" if member.is_leader else member.standing.value
            if member.standing is RaftRole.LEARNER:
                style = "yellow"
            elif member.is_leader:
                style = "bold"
            else:
                style = "" if member.answering else "dim"
            table.add_row(
                Text(member.address, style=style),
                Text(role, style=style),
                Text("not responding" if unresponsive else "", style="red"),
            )
        return table

    def _render_load(self) -> Text:
        load = self._rehearsal.load
        if load is None or (snapshot := load.latest()) is None:
            return Text("")
        return Text.assemble(
            ("load      ", "bold"),
            f"{snapshot.total:,} requests, ",
            (f"{snapshot.failed:,} failed", "red bold" if snapshot.failed else "green"),
            f", median {snapshot.p50_ms:.1f} ms, p99 {snapshot.p99_ms:.1f} ms",
        )

    def _render_players(self) -> list[RenderableType]:
        players = self._rehearsal.players
        if players is None or (snapshot := players.latest()) is None:
            return []
        return [Text.assemble(("players   ", "bold"), format_player_stats(snapshot))]
