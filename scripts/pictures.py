"""Takes the manual's screenshots of the deployment page. Requires Chromium.

.venv/bin/python -m scripts.pictures ROLLBACK [REPORT]

ROLLBACK is the `rollback.html` that you create in docs/guard/try-it.md. REPORT is the HTML report
of a blue/green rehearsal. If you omit it, this script runs a rehearsal.

In the tutorial, deploy the bad image with `--initiator on-call --execution-name release-3`,
because the default execution name contains your user and host names.
"""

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
"""How many handover steps are complete in report.png. Both blue and green have voters by then."""


def main() -> None:
    if not sys.argv[1:]:
        sys.exit(__doc__)
    rolled_back = read_page_data(Path(sys.argv[1]))
    deployed = read_page_data(Path(sys.argv[2]) if sys.argv[2:] else run_rehearsal())
    with tempfile.TemporaryDirectory() as folder:
        screenshots = (
            ("report", deployed, f"#at={find_mid_handover_offset(deployed)}", 1100, False),
            ("rolled-back", rolled_back, "", 390, True),
        )
        with chromium() as browser:
            for name, page_data, fragment, width, dark in screenshots:
                file = Path(folder, f"{name}.html")
                file.write_text(render_html(page_data), encoding="utf-8")
                page = browser.new_page(
                    viewport={"width": width, "height": 700},
                    color_scheme="dark" if dark else "light",
                )
                page.goto(file.as_uri() + fragment)
                page.screenshot(path=DOCS / f"{name}.png")
                page.context.close()


def run_rehearsal() -> Path:
    """Run a blue/green rehearsal, and return the path of its HTML report."""
    command = [str(Path(sys.executable).parent / "quorumshift"), "rehearse", "--service", "etcd"]
    return Path(json.loads(subprocess.check_output([*command, "--output", "json"]))["report"])


def read_page_data(report: Path) -> dict[str, Any]:
    """Extract the JSON data that is embedded in an HTML report."""
    (data,) = re.findall(r'id="data">(.*)</', report.read_text(encoding="utf-8"))
    return dict(json.loads(data))


def find_mid_handover_offset(page_data: dict[str, Any]) -> float:
    """Return the seconds from the start to the last frame with ``STEPS_DONE`` completed steps."""
    frames = page_data["frames"]
    done = [frame.get("votes", {}).get("done", 0) for frame in frames]
    return float(frames[done.index(STEPS_DONE + 1) - 1]["at"] - page_data["began"])


if __name__ == "__main__":
    main()
