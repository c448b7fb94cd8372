"""Redraws pictures in place on a terminal, and draws the traffic bar."""

import contextlib
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from typing import TextIO

from rich.console import Console, ConsoleOptions, RenderableType, RenderResult
from rich.live import Live
from rich.segment import Segment
from rich.text import Text

from quorumshift.domain.text import escape_control_characters

TRAFFIC_BAR_WIDTH = 40
"""The length of the traffic bar, in characters."""


@dataclass(frozen=True, slots=True)
class EscapedRenderable:
    """Wraps a Rich renderable so that its text can't send commands to the terminal.

    Rich passes control characters in text through, so they're escaped here. Rich's own control
    codes and styles are kept.
    """

    picture: RenderableType

    def __rich_console__(self, console: Console, options: ConsoleOptions) -> RenderResult:
        for segment in console.render(self.picture, options):
            yield (
                segment
                if segment.control
                else Segment(escape_control_characters(segment.text), segment.style)
            )


def can_draw(stream: TextIO) -> bool:
    """Whether ``stream`` is a terminal that can redraw lines and shows more than ASCII."""
    console = Console(file=stream)
    return console.is_terminal and not console.is_dumb_terminal and not console.options.ascii_only


@contextlib.contextmanager
def live_display(
    stream: TextIO, picture: Callable[[], RenderableType], *, screen: bool = False
) -> Iterator[Callable[[], None]]:
    """Redraw ``picture()`` in place four times a second, and whenever the yielded function is
    called. The final picture stays on the terminal.

    With ``screen``, draw on the terminal's alternate screen, which survives a window resize.
    """
    console = Console(file=stream, markup=False, highlight=False, emoji=False)
    live = Live(
        get_renderable=lambda: EscapedRenderable(picture()),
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
            console.print(EscapedRenderable(picture()), crop=False)


def draw_traffic_bar(green_percent: float) -> Text:
    """Draw the traffic split as a bar that's readable even without colours."""
    green_width = round(TRAFFIC_BAR_WIDTH * green_percent / 100)
    return Text.assemble(
        ("█" * (TRAFFIC_BAR_WIDTH - green_width), "blue"),
        ("▒" * green_width, "green"),
        f"  blue {100 - green_percent:g}%, green {green_percent:g}%",
    )
