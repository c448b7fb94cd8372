"""Reads the HTML report's elements by ID, through Playwright."""

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from playwright.sync_api import Page


def get_visible_text(page: Page, element_id: str) -> str:
    """Return an element's text, or an empty string if the element is hidden."""
    return (
        page.locator(f"#{element_id}").inner_text()
        if page.locator(f"#{element_id}").is_visible()
        else ""
    )


def wait_for_text(page: Page, element_id: str, expected: str) -> None:
    page.locator(f"#{element_id}", has_text=expected).wait_for()


RECORD_CONNECTION_MESSAGES = """() => {
    const link = document.getElementById("link");
    window.told = [];
    new MutationObserver(() => told.push(link.textContent)).observe(link, { childList: true });
}"""
"""A script that appends each later connection status message to ``window.told``."""
