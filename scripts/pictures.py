"""Draws the README's pictures of the page, from two rehearsals. Needs Chromium.

.venv/bin/python -m scripts.pictures
"""

from __future__ import annotations

import json
import re
import subprocess
import sys
from pathlib import Path
from typing import Any

from tests.browser import chromium

DOCS = Path(__file__).parent.parent / "docs"
STEPS_DONE = 5
"""Of the handover in the first picture: votes are on both sides then."""


def main() -> None:
    deployed, rolled_back = rehearsed(), rehearsed("--fault", "unhealthy-green")
    with chromium() as browser:
        for name, address, width, dark in (
            ("report.png", f"{deployed.as_uri()}#at={halfway(deployed)}", 1100, False),
            ("rolled-back.png", rolled_back.as_uri(), 390, True),
        ):
            page = browser.new_page(
                viewport={"width": width, "height": 655}, color_scheme="dark" if dark else "light"
            )
            page.goto(address)
            page.screenshot(path=DOCS / name)
            page.context.close()


def rehearsed(*options: str) -> Path:
    """The page of a rehearsal."""
    command = [str(Path(sys.executable).parent / "quorumshift"), "rehearse", "--service", "etcd"]
    command += ["--rate", "50", "--output", "json", *options]
    run = subprocess.run(command, stdout=subprocess.PIPE, check=False)  # a rollback ends with 3
    return Path(json.loads(run.stdout)["report"])


def halfway(report: Path) -> float:
    """Seconds from the start to the last look before the next step."""
    (data,) = re.findall(r'id="data">(.*)</', report.read_text(encoding="utf-8"))
    story: dict[str, Any] = json.loads(data)
    frames = story["frames"]
    done = [frame.get("votes", {}).get("done", 0) for frame in frames]
    return float(frames[done.index(STEPS_DONE + 1) - 1]["at"] - story["began"])


if __name__ == "__main__":
    main()
