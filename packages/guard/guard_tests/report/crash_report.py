"""Provides the HTML report of a guarded deployment in which a new voter crashes."""

import json
from pathlib import Path
from typing import Any

from guard_tests.simulations.playground import playground
from tests.report.web.hostile_report import ParsedPage


def build_crash_report_data(folder: Path, options: str = "") -> dict[str, Any]:
    """Run ``report`` after a new voter has crashed, and return the data embedded in the page."""
    with playground("static", folder, "bad:voter@0+120") as cli:
        cli.somebody_deploys()
        cli.until_ended()
        cli.run(0, f"report -o {folder}/crash.html {options}")
    parts = ParsedPage((folder / "crash.html").read_text(encoding="utf-8"))
    return json.loads(dict(parts.texts)["script application/json"])
