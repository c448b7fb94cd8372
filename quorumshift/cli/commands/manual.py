"""``quorumshift manual``: prints a page of the manual that belongs to this release."""

from __future__ import annotations

import argparse
import re
from typing import Any

from quorumshift import bundle
from quorumshift.cli.errors import ExitCode, say
from quorumshift.cli.output import put_out


def add_to(command: Any) -> None:
    """Define the command's description and options."""
    command.description = (
        "Print a page of the manual, or one section of it, as Markdown. Without a page, list "
        "them. Messages and drafts name pages as in docs/runbook.md. It does not call AWS."
    )
    command.epilog = "exit codes: 0 printed; 2 bad usage."
    command.add_argument(
        "page", nargs="?", metavar="PAGE", help="such as runbook, or runbook#a-node-is-down"
    )
    command.set_defaults(run=_run)


def _run(options: argparse.Namespace) -> int:
    files = sorted((bundle.root() / "docs").glob("*.md"))
    pages = {one.stem: one.read_text(encoding="utf-8") for one in files}
    if not options.page:
        put_out("\n".join(f"{name:<17}{text.splitlines()[0][2:]}" for name, text in pages.items()))
        return ExitCode.OK
    given, _, anchor = options.page.strip().lower().partition("#")
    if (text := pages.get(given.removeprefix("docs/").removesuffix(".md"))) is None:
        return say(
            "manual", f"there is no page {given!r}; choose from {', '.join(pages)}", ExitCode.USAGE
        )
    if anchor and anchor not in (found := sections(text)):
        return say(
            "manual",
            f"there is no section {anchor!r}; choose from {', '.join(found)}",
            ExitCode.USAGE,
        )
    put_out((sections(text)[anchor] if anchor else text).rstrip())
    return ExitCode.OK


def sections(page: str) -> dict[str, str]:
    """Return each heading's anchor → its text, up to the next heading of its level or above."""
    fenced = [block.span() for block in re.finditer(r"^```.*?^```", page, re.M | re.S)]
    found = re.finditer(r"^(#+) (.*)$", page, re.M)
    heads = [one for one in found if not any(a < one.start() < b for a, b in fenced)]

    def text(head: re.Match[str]) -> str:
        later = (one for one in heads if one.start() > head.start() and one[1] <= head[1])
        return page[head.start() : next((one.start() for one in later), len(page))]

    return {re.sub(r"[^\w -]", "", one[2]).lower().replace(" ", "-"): text(one) for one in heads}
