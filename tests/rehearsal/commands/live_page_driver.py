"""Drives the ``--web`` live page in Chromium during a rehearsed deployment."""

import contextlib
import re
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import TYPE_CHECKING

from awsstage.testing.service import until
from tests.browser import chromium
from tests.report.web.page_reader import RECORD_CONNECTION_MESSAGES, get_visible_text, wait_for_text

if TYPE_CHECKING:
    from playwright.sync_api import Page, Route


@contextlib.contextmanager
def open_live_page(log_file: Path) -> Iterator[Page]:
    """Open the URL that a command prints to ``log_file``.

    The first event stream is aborted, to check that the page warns about it and reconnects.
    """
    with chromium() as browser:
        page = browser.new_page()
        page.set_default_timeout(0)
        held: list[Route] = []
        page.route("**/events*", lambda route: held.append(route), times=1)
        page.goto(until(lambda: re.search(r"page.*(http://\S+)\n", log_file.read_text()), 300)[1])
        page.evaluate(RECORD_CONNECTION_MESSAGES)
        # Playwright runs a route's handler only during a call.
        until(lambda: page.evaluate("true") and held)[0].abort()
        yield page
        lost, back, *_ = page.evaluate("told")
        assert "This page is no longer updating" in lost
        assert back == ""


def watch_rehearsal_in_browser(log_file: Path) -> None:
    with open_live_page(log_file) as page:
        wait_for_text(page, "says", "Deployed: sample")
        assert "✔ promote g3" in get_visible_text(page, "path")
        assert " 0 failed" in get_visible_text(page, "requests")
        assert "ValidateRequest" in (page.locator("#log").text_content() or "")


def approve_and_stop_in_browser(config_file: Path, log_file: Path) -> None:
    command = [sys.executable, "-m", "quorumshift.cli.main", "deploy", "--config", str(config_file)]
    command += ["--yes", "--web", "--approval", "--deployment-config", "canary:10%/120m"]
    with log_file.open("w") as file, subprocess.Popen(command, stdout=file, stderr=file) as process:
        try:
            with open_live_page(log_file) as page:
                wait_for_text(page, "checks", "Approval is required")
                click_and_confirm(page, "Approve")
                wait_for_text(page, "says", "Shifting traffic to green")
                click_and_confirm(page, "Stop and roll back")
                wait_for_text(page, "says", "Rolled back: an operator stopped the deployment")
                assert "Rolled back to revision sample" in get_visible_text(page, "facts")
                assert "stopped by " in get_visible_text(page, "cause")
                assert "approved by" in get_visible_text(page, "checks")
            assert process.wait() == 3
        finally:
            process.kill()


def click_and_confirm(page: Page, button: str) -> None:
    page.locator("#actions").get_by_role("button", name=button).click()
    page.keyboard.press("Tab")
    page.keyboard.press("Enter")
