"""Renders the live terminal screen of ``quorumshift watch`` as plain text."""

import io

from rich.console import Console

from quorumshift.report.model.scene import Scene
from quorumshift.report.render.watch import Picture
from tests.report.recorded import Replay


def build_latest_scene(replay: Replay) -> Scene:
    return replay.timeline.read_scene(replay.execution, replay.timeline.entries[-1].at)


def render_screen(
    scene: Scene, after: float = 1.0, width: int = 80, height: int = 40, note: str = ""
) -> str:
    """Render the screen as it looks ``after`` seconds after the last poll."""
    stream = io.StringIO()
    console = Console(
        file=stream, width=width, height=height, force_terminal=True, color_system=None
    )
    console.print(Picture(scene, scene.at + after, note))
    return stream.getvalue()
