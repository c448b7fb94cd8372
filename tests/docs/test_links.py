"""Tests that the links and paths in the documentation, and the pages cited in the source, exist."""

import re
from pathlib import Path

import pytest

from quorumshift.cli.commands.manual import list_pages, resolve_link
from tests.docs.blocks import PAGES, ROOT
from tests.source_files import list_source_files, search_source_files

_FOLDERS = "benchmarks|docs|examples|infra|packages|quorumshift|tasks|tests|workflows"


def read_prose(page: Path) -> str:
    """Return a page's text without its code blocks."""
    return re.sub(r"^\s*```.*?^\s*```", "", page.read_text(encoding="utf-8"), flags=re.S | re.M)


def list_anchors(page: Path) -> set[str]:
    """Return the anchors that GitHub generates for a page's headings."""
    headings = re.findall(r"^#+ (.*)$", read_prose(page), re.M)
    return {
        re.sub(r"[^\w\- ]", "", heading).strip().lower().replace(" ", "-") for heading in headings
    }


@pytest.mark.parametrize("page", PAGES, ids=lambda page: str(page.relative_to(ROOT)))
def test_relative_links_point_to_existing_files_and_headings(page: Path) -> None:
    for link in re.findall(r'(?:\]\(|<img src=")([^)\s"]+)', read_prose(page)):
        if not link.startswith("http"):
            target, _, anchor = link.partition("#")
            file = (page.parent / target) if target else page
            assert file.exists(), link
            assert not anchor or anchor in list_anchors(file), link


@pytest.mark.parametrize("page", PAGES, ids=lambda page: str(page.relative_to(ROOT)))
def test_repository_paths_in_the_documentation_exist(page: Path) -> None:
    named = re.findall(rf"`((?:{_FOLDERS})/[\w./-]*)`", read_prose(page))
    assert [one for one in named if not (ROOT / one).exists()] == []


def page_exists(path: str) -> bool:
    """Also accept a page without its folder, the form that messages and ``manual`` use."""
    return (ROOT / path).exists() or (
        path.count("/") == 1 and resolve_link(path)[0] in list_pages()
    )


def test_manual_pages_cited_in_the_source_exist() -> None:
    named = [
        (file, page)
        for file, line in search_source_files("docs/", "findings/")
        if not file.endswith(".md") and file != "tests/cli/test_manual.py"  # it tests old paths
        for page in re.findall(r"(?<![\w/.-])(?:docs|findings)/[\w/.-]*[^\W_]", line)
    ]
    assert len(named) > 50, "the search has gone wrong"
    assert [(file, page) for file, page in named if not page_exists(page)] == []


def test_all_markdown_is_checked() -> None:
    assert {ROOT / name for name in list_source_files() if name.endswith(".md")} == set(PAGES)
