"""TODO"""

from __future__ import annotations

import io

from rich.console import Console

from quorumshift.report.watch_screen import Picture, Scene, build_scene
from tests.report.recorded import Told


def seen(told: Told) -> Scene:
    return build_scene(told.execution, told.timeline, told.timeline.entries[-1].at)


def drawn(seen: Scene, after: float = 1.0, width: int = 80, height: int = 40) -> str:
    stream = io.StringIO()
    console = Console(
        file=stream, width=width, height=height, force_terminal=True, color_system=None
    )
    console.print(Picture(seen, seen.polled_at + after))
    return stream.getvalue()
