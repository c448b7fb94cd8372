"""Draws the pictures of a deployment's page. Needs Chromium.

.venv/bin/python -m scripts.pictures ROLLBACK [REPORT]

ROLLBACK is the `rollback.html` of docs/try-it.md. REPORT is the page of a blue/green rehearsal.
Without it, one is rehearsed.

Deploy the bad image with `--initiator on-call --execution-name release-3`, because the default
execution name contains your user and host names.
"""

from __future__ import annotations

import json
import re
import subprocess
import sys
import tempfile
from pathlib import Path
from typing import Any

from quorumshift.report.web.page import render_html
from tests.browser import chromium

DOCS = Path(__file__).parent.parent / "docs"
STEPS_DONE = 5
"""Of the handover in the first picture: votes are on both sides then."""


def main() -> None:
    if not sys.argv[1:]:
        sys.exit(__doc__)
    rolled_back = data_of(Path(sys.argv[1]))
    deployed = data_of(Path(sys.argv[2]) if sys.argv[2:] else rehearsed())
    with tempfile.TemporaryDirectory() as folder:
        pictures = (
            ("report", deployed, f"#at={halfway(deployed)}", 1100, False),
            ("rolled-back", rolled_back, "", 390, True),
        )
        with chromium() as browser:
            for name, story, moment, width, dark in pictures:
                file = Path(folder, f"{name}.html")
                file.write_text(render_html(story), encoding="utf-8")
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
