"""TODO"""

from __future__ import annotations

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from playwright.sync_api import Page


def text(page: Page, name: str) -> str:
    """What an element shows; empty if it is hidden."""
    return page.locator(f"#{name}").inner_text() if page.locator(f"#{name}").is_visible() else ""


def shows(page: Page, name: str, said: str) -> None:
    """Wait until it does."""
    page.locator(f"#{name}", has_text=said).wait_for()


WRITE_DOWN = """() => {
    const link = document.getElementById("link");
    window.told = [];
    new MutationObserver(() => told.push(link.textContent)).observe(link, { childList: true });
}"""
"""What the page says about its connection, from now on."""
