"""How soon the page of a deployment shows what happens, and how fast it draws a long one.

Chromium says when it has drawn something. Whatever has a time of its own counts: each observation
of the deployment and each line of the log.
"""

from __future__ import annotations

import json
import os
import re
import statistics
import subprocess
import sys
import tempfile
from pathlib import Path
from typing import TYPE_CHECKING, Any

from benchmarks.page import Section, section, spread
from benchmarks.rehearsals import RATE
from quorumshift.report.web.page import as_html
from tests.browser import CHROMIUM, MISSING, chromium
from tests.report.web.histories import long_story

if TYPE_CHECKING:
    from playwright.sync_api import Browser

EVENTS = 10_000
TIMES = 7
MOST_SECONDS = 1.0
MOST_LATE_MS = 250.0
_WATCH = """() => {
    const hear = take;
    window.late = [];
    take = (more) => {
        hear(more);
        const new_ = [...(more.frames ?? []), ...(more.news ?? [])];
        requestAnimationFrame(() => setTimeout(() => {
            late.push(...new_.map((one) => Date.now() - one.at * 1000));
        }));
    };
}"""
"""Notes how late each event was drawn, in ms: the task after a frame begins when it is painted."""
_DRAWN = """() => new Promise((done) => {
    requestAnimationFrame(() => setTimeout(() => done(performance.now() / 1000)));
})"""


def measure(command: str) -> Section:
    """A long story as a file, then a whole rehearsal. Raises ``RuntimeError`` without Chromium."""
    if not CHROMIUM:
        raise RuntimeError(MISSING)
    busy = [f"{os.getloadavg()[0]:.1f}"]
    with chromium() as browser:
        drawn, worked = _long_page(browser)
        late, result = _rehearsal(browser)
    busy.append(f"{os.getloadavg()[0]:.1f}")
    most_late = statistics.quantiles(late, n=20)[-1]
    rows = [
        (f"{EVENTS:,} events, from opening the file to the picture, s", spread(drawn, 2)),
        ("of that, the page's own thread on a processor, s", spread(worked, 2)),
        ("a whole rehearsal with the page open", result["outcome"]),
        ("its report, kB", f"{Path(result['report']).stat().st_size / 1000:,.0f}"),
        ("its events, as the page was told", f"{len(late):,}"),
        ("from the event to the picture, ms", spread(late, 0)),
        ("the same, 95th percentile, ms", f"{most_late:,.0f}"),
        ("load average of the machine, before and after", " / ".join(busy)),
    ]
    missed = {
        f"{EVENTS:,} events took {statistics.median(drawn):.2f} s, at most {MOST_SECONDS:g}": (
            statistics.median(drawn) > MOST_SECONDS
        ),
        f"events were {most_late:.0f} ms late, at most {MOST_LATE_MS:g}": most_late > MOST_LATE_MS,
    }
    return Section(section(command, rows), tuple(text for text, holds in missed.items() if holds))


def _long_page(browser: Browser) -> tuple[list[float], list[float]]:
    """Seconds until it is drawn, and of processor time; each time in a new page."""
    drawn, worked = [], []
    with tempfile.TemporaryDirectory() as folder:
        file = Path(folder) / "long.html"
        file.write_text(as_html(long_story(EVENTS)), encoding="utf-8")
        for _ in range(TIMES):
            page = browser.new_page()
            metrics = page.context.new_cdp_session(page)
            metrics.send("Performance.enable", {"timeDomain": "threadTicks"})
            page.goto(file.as_uri())
            drawn.append(page.evaluate(_DRAWN))
            told = metrics.send("Performance.getMetrics")["metrics"]
            worked += [one["value"] for one in told if one["name"] == "TaskDuration"]
            page.context.close()
    return drawn, worked


def _rehearsal(browser: Browser) -> tuple[list[float], dict[str, Any]]:
    """How late each event was, in ms, and the result."""
    command = [str(Path(sys.executable).parent / "quorumshift"), "rehearse"]
    page = browser.new_page()
    with subprocess.Popen(
        [*command, "--service", "etcd", "--rate", str(RATE), "--web", "--output", "json"],
        stdout=subprocess.PIPE,
        stderr=subprocess.PIPE,
        text=True,
    ) as process:
        assert process.stderr is not None
        assert process.stdout is not None
        url = next(found[0] for line in process.stderr if (found := re.search(r"http://\S+", line)))
        page.goto(url)
        page.evaluate(_WATCH)
        for _ in process.stderr:
            pass  # until it has ended; the browser goes on by itself
        result = json.load(process.stdout)
    late = page.evaluate("late")
    page.context.close()
    return [float(one) for one in late], result
