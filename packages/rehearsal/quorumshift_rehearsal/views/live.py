"""Shows a rehearsal's progress: as a dashboard on a terminal, and otherwise as log lines."""

import contextlib
import threading
from collections.abc import Iterator
from typing import TYPE_CHECKING, TextIO

from quorumshift.cli.output import supports_live_display
from quorumshift.domain.text import escape_control_characters
from quorumshift.report.wrapping import format_log_line
from quorumshift_rehearsal.views.lines import (
    format_event_line,
    format_load_stats,
    format_player_stats,
)
from quorumshift_rehearsal.views.view import View

if TYPE_CHECKING:
    from awsstage.core.world import Event
    from quorumshift_rehearsal.run import Rehearsal


@contextlib.contextmanager
def live_view(rehearsal: Rehearsal, stream: TextIO, web: bool = False) -> Iterator[View]:
    """Show the rehearsal's progress on ``stream`` until the context exits. With ``web``, also serve
    a live page, which stays up until then even if the view is closed earlier."""
    with contextlib.ExitStack() as stack:
        if web:
            from quorumshift_rehearsal.views.web import WebView

            stack.enter_context(contextlib.closing(WebView(rehearsal, stream)))
        view: View
        if supports_live_display(stream):
            from quorumshift_rehearsal.views.terminal import Terminal

            view = Terminal(rehearsal, stream)
        else:
            view = LogView(rehearsal, stream)
        stack.callback(view.close)
        yield view


class LogView(View):
    """Prints a plain line for each event, and the load's and players' statistics every five
    seconds."""

    EVERY_SECONDS = 5.0

    def __init__(self, rehearsal: Rehearsal, stream: TextIO) -> None:
        self._rehearsal = rehearsal
        self._stream = stream
        self._lock = threading.Lock()
        self._closed = threading.Event()
        rehearsal.world.events.listen(self._show)
        threading.Thread(target=self._figures, name="figures", daemon=True).start()

    def _show(self, event: Event) -> None:
        text = format_event_line(event)
        if text is not None and not self._closed.is_set():
            self._write(event.at, text)

    def _figures(self) -> None:
        """Print the load's and players' statistics periodically, until the view is closed."""
        while not self._closed.wait(self.EVERY_SECONDS):
            load, players = self._rehearsal.load, self._rehearsal.players
            if load and (requests := load.latest()):
                self._write_stats("load", format_load_stats(requests))
            if players and (connections := players.latest()):
                self._write_stats("players", format_player_stats(connections))

    def _write_stats(self, label: str, stats: str) -> None:
        self._write(self._rehearsal.world.events.now(), f"{label:<11} {stats}")

    def _write(self, at: float, text: str) -> None:
        """Print a line with its time, in seconds since the rehearsal started."""
        with self._lock, contextlib.suppress(BrokenPipeError):
            print(
                format_log_line(f"{at:6.1f} s  ", text, self._stream), file=self._stream, flush=True
            )

    def close(self) -> None:
        self._closed.set()


class KeepRunningView(View):
    """Prints events while ``--keep`` leaves the rehearsal running. Notifications are printed in
    full, because they aren't sent anywhere."""

    def __init__(self, rehearsal: Rehearsal, stream: TextIO) -> None:
        self._stream = stream
        self._closed = threading.Event()
        rehearsal.world.events.listen(self._show)

    def _show(self, event: Event) -> None:
        text = format_event_line(event)
        if text is None or self._closed.is_set():
            return
        body = str(event.data.get("message", "")) if event.kind == "notification" else ""
        head = format_log_line(f"{event.at:6.1f} s  ", text, self._stream)
        lines = [head, *(format_log_line(" " * 10, row, self._stream) for row in body.splitlines())]
        with contextlib.suppress(BrokenPipeError):
            print(
                escape_control_characters("\n".join(lines) + "\n"),
                end="",
                file=self._stream,
                flush=True,
            )

    def close(self) -> None:
        self._closed.set()
