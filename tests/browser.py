"""Launches the locally installed Chromium for tests of the HTML report."""

import contextlib
import os
import shutil
from collections.abc import Iterator
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from playwright.sync_api import Browser

CHROMIUM = shutil.which("chromium") or shutil.which("google-chrome") or ""
CHROMIUM_MISSING = "no Chromium on the PATH (on Debian: apt-get install chromium)"
_FLAGS = (
    "--disable-gpu",
    "--disable-quic",
    "--no-first-run",
    "--disable-background-networking",
    "--disable-component-update",
    "--disable-sync",
)


@contextlib.contextmanager
def chromium() -> Iterator[Browser]:
    """Launch a headless browser with a fresh profile. While the browser is open, ``asyncio.run``
    doesn't work in this thread, because Playwright runs an event loop there."""
    from playwright.sync_api import sync_playwright

    with sync_playwright() as playwright:
        browser = playwright.chromium.launch(
            executable_path=CHROMIUM,
            args=_FLAGS,
            chromium_sandbox=os.geteuid() != 0,  # as root, Chromium can't start with a sandbox
            timeout=0,
        )
        with contextlib.closing(browser):
            yield browser
