"""TODO"""

from __future__ import annotations

import json
from html.parser import HTMLParser
from pathlib import Path
from typing import Any

from tests.docs.playground import playground

HOSTILE = "</script><script>alert(1)</script><img src=x onerror=alert(1)>\u2028\x1b[2J"


class Parts(HTMLParser):
    """``texts``: what stands in each script and style; ``links``: what the page refers to."""

    def __init__(self, page: str) -> None:
        super().__init__()
        self.texts: list[tuple[str, str]] = []
        self.links: list[str] = []
        self.policy = ""
        self._inside = ""
        self.feed(page)

    def handle_starttag(self, tag: str, attrs: list[tuple[str, str | None]]) -> None:
        known = dict(attrs)
        self._inside = tag if tag in ("script", "style") else ""
        self._inside += f" {known['type']}" if "type" in known and tag == "script" else ""
        self.links += [str(known[name]) for name in ("src", "href") if name in known]
        self.policy = self.policy or str(known.get("content") or "") * ("http-equiv" in known)

    def handle_endtag(self, tag: str) -> None:
        self._inside = ""

    def handle_data(self, data: str) -> None:
        if self._inside:
            self.texts.append((self._inside, data))


def report_of_a_crash(folder: Path, options: str = "") -> dict[str, Any]:
    """The data of the page that ``report`` writes after a new voter has crashed."""
    with playground("static", folder, "bad:voter@0+120") as at:
        at.somebody_deploys()
        at.until_ended()
        at.run(0, f"report -o {folder}/crash.html {options}")
    parts = Parts((folder / "crash.html").read_text(encoding="utf-8"))
    return json.loads(dict(parts.texts)["script application/json"])
