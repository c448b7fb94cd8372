"""Redraws pictures in place on a terminal, and draws the traffic bar."""

from __future__ import annotations

import contextlib
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from typing import TextIO

from rich.console import Console, ConsoleOptions, RenderableType, RenderResult
from rich.live import Live
from rich.segment import Segment
from rich.text import Text

from quorumshift.domain.text import escape_control_characters

BAR = 40
"""The length of the traffic bar, in characters."""


@dataclass(frozen=True, slots=True)
class Shown:
    """A picture whose text cannot send commands to the terminal. Rich passes on control characters
    in a text, so they are removed here. Rich's own control codes and styles stay."""

    picture: RenderableType

    def __rich_console__(self, console: Console, options: ConsoleOptions) -> RenderResult:
        for one in console.render(self.picture, options):
            yield one if one.control else Segment(escape_control_characters(one.text), one.style)


def can_draw(stream: TextIO) -> bool:
    """Whether ``stream`` is a terminal that can redraw lines and shows more than ASCII."""
    console = Console(file=stream)
    return console.is_terminal and not console.is_dumb_terminal and not console.options.ascii_only


@contextlib.contextmanager
def canvas(
    stream: TextIO, picture: Callable[[], RenderableType], *, screen: bool = False
) -> Iterator[Callable[[], None]]:
    """Draw ``picture`` four times a second, and whenever the returned function is called. The last
    one stays on the terminal.

    ``screen``: draw on the terminal's alternate screen, which survives a resize of the window.
    """
    console = Console(file=stream, markup=False, highlight=False, emoji=False)
    live = Live(
        get_renderable=lambda: Shown(picture()),
        console=console,
        screen=screen,
        refresh_per_second=4,
        redirect_stdout=False,
        redirect_stderr=False,
    )
    live.start()
    try:
        yield live.refresh
    finally:
        live.stop()
        if screen:
            console.print(Shown(picture()), crop=False)


def traffic_bar(green: float) -> Text:
    """Draw the traffic split so that it is readable without colours. ``green``: percent."""
    filled = round(BAR * green / 100)
    return Text.assemble(
        ("█" * (BAR - filled), "blue"),
        ("▒" * filled, "green"),
        f"  blue {100 - green:g}%, green {green:g}%",
    )
