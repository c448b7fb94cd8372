"""What a page points at is there: pages, headings, files of the repository. So are the pages
that the source points at."""

from __future__ import annotations

import re
import subprocess
from pathlib import Path

import pytest

from quorumshift.cli.commands.manual import list_pages, resolve_link
from tests.docs.blocks import PAGES, ROOT

_FOLDERS = "benchmarks|docs|examples|infra|packages|quorumshift|tasks|tests|workflows"


def text_of(page: Path) -> str:
    """Without the blocks."""
    return re.sub(r"^\s*```.*?^\s*```", "", page.read_text(encoding="utf-8"), flags=re.S | re.M)


def anchors(page: Path) -> set[str]:
    """Of its headings, as GitHub makes them."""
    headings = re.findall(r"^#+ (.*)$", text_of(page), re.M)
    return {re.sub(r"[^\w\- ]", "", one).strip().lower().replace(" ", "-") for one in headings}


@pytest.mark.parametrize("page", PAGES, ids=lambda page: str(page.relative_to(ROOT)))
def test_every_link_leads_somewhere(page: Path) -> None:
    for link in re.findall(r'(?:\]\(|<img src=")([^)\s"]+)', text_of(page)):
        if not link.startswith("http"):
            target, _, anchor = link.partition("#")
            file = (page.parent / target) if target else page
            assert file.exists(), link
            assert not anchor or anchor in anchors(file), link


@pytest.mark.parametrize("page", PAGES, ids=lambda page: str(page.relative_to(ROOT)))
def test_every_file_that_is_named_is_there(page: Path) -> None:
    named = re.findall(rf"`((?:{_FOLDERS})/[\w./-]*)`", text_of(page))
    assert [one for one in named if not (ROOT / one).exists()] == []


def git(*arguments: str) -> list[str]:
    """The lines that it prints."""
    return subprocess.check_output(["git", *arguments], cwd=ROOT, text=True).splitlines()


def is_there(path: str) -> bool:
    """Messages name a page without its folder, as `quorumshift manual` takes it."""
    return (ROOT / path).exists() or (
        path.count("/") == 1 and resolve_link(path)[0] in list_pages()
    )


def test_every_page_that_the_source_names_is_there() -> None:
    pattern = r"(^|[^[:alnum:]/._-])(docs|findings)/[[:alnum:]/._-]*[[:alnum:]]"
    named = [one.split(":", 1) for one in git("grep", "--untracked", "-IoE", pattern, ":!*.md")]
    assert len(named) > 50, "the search has gone wrong"
    assert [one for one in named if not is_there(re.sub(r"^\W", "", one[1]))] == []


def test_all_markdown_is_checked() -> None:
    files = git("ls-files", "--cached", "--others", "--exclude-standard", "*.md")
    assert {ROOT / name for name in files} == set(PAGES)
