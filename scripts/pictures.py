"""Draws the pictures of a deployment's page. Needs Chromium.

.venv/bin/python -m scripts.pictures [REPORT]

REPORT is the page of a blue/green rehearsal. Without it, one is rehearsed.
"""

from __future__ import annotations

import json
import re
import subprocess
import sys
import tempfile
from pathlib import Path
from typing import Any

from quorumshift.report.web.page import as_html
from tests.browser import chromium
from tests.pages.playground import GUARD, playground

DOCS = Path(__file__).parent.parent / "docs"
STEPS_DONE = 5
"""Of the handover in the first picture: votes are on both sides then."""
LOG = "flag provided but not defined: -snapshot-cnt"
"""What the playground's bad version prints."""


def main() -> None:
    deployed = data_of(Path(sys.argv[1]) if sys.argv[1:] else rehearsed())
    with tempfile.TemporaryDirectory() as folder:
        pictures = (
            ("report", deployed, f"#at={halfway(deployed)}", 1100, False),
            ("rolled-back", rolled_back(Path(folder)), "", 390, True),
        )
        with chromium() as browser:
            for name, story, moment, width, dark in pictures:
                file = Path(folder, f"{name}.html")
                file.write_text(as_html(story), encoding="utf-8")
                page = browser.new_page(
                    viewport={"width": width, "height": 700},
                    color_scheme="dark" if dark else "light",
                )
                page.goto(file.as_uri() + moment)
                page.screenshot(path=DOCS / f"{name}.png")
                page.context.close()


def rehearsed() -> Path:
    """The page of a rehearsal."""
    command = [str(Path(sys.executable).parent / "quorumshift"), "rehearse", "--service", "etcd"]
    return Path(json.loads(subprocess.check_output([*command, "--output", "json"]))["report"])


def rolled_back(folder: Path) -> dict[str, Any]:
    """Simulate the tutorial's bad version, and return its report. Simulated tasks have no logs, and
    the state machine has a fixed name, so those two are the playground's."""
    with playground("static", folder, "bad:crashes@0") as at:
        at.somebody_deploys()
        at.until_ended()
        at.run(0, f"report -o {folder}/rollback.html")
    story = data_of(folder / "rollback.html")
    return {**story, "name": GUARD, "tasks": [{**task, "log": LOG} for task in story["tasks"]]}


def data_of(report: Path) -> dict[str, Any]:
    """Read what a page shows."""
    (data,) = re.findall(r'id="data">(.*)</', report.read_text(encoding="utf-8"))
    return dict(json.loads(data))


def halfway(story: dict[str, Any]) -> float:
    """Seconds from the start to the last observation before the next step."""
    frames = story["frames"]
    done = [frame.get("votes", {}).get("done", 0) for frame in frames]
    return float(frames[done.index(STEPS_DONE + 1) - 1]["at"] - story["began"])


if __name__ == "__main__":
    main()
