"""Tests ``quorumshift manual``. tests/wheels also runs it from an installed package."""

import re

import pytest

from quorumshift.cli.commands.manual import list_pages, split_sections
from quorumshift.cli.main import main
from tests.source_files import PRODUCT_FOLDERS, ROOT

pytestmark = pytest.mark.extended

SOURCE_FOLDERS = (*PRODUCT_FOLDERS, "packages/rehearsal")
NOT_PAGES = {"raft-over-http.yaml"}


def test_manual_without_an_argument_lists_the_pages(capsys):
    assert main(["manual"]) == 0
    listing = capsys.readouterr().out
    assert "\n\nguard:\n  try-it                      Try it\n" in listing
    assert "\n  blue-green/runbook          Blue/green runbook\n" in listing


def test_every_markdown_file_in_docs_is_listed_under_a_unique_name():
    assert sorted(list_pages().values()) == sorted((ROOT / "docs").rglob("*.md"))


def test_the_index_links_to_every_page():
    index = list_pages()["index"]
    links = re.findall(r"\]\(([^)#]+)", index.read_text(encoding="utf-8"))
    assert {*list_pages().values()} - {index.parent / link for link in links} == {index}


@pytest.mark.parametrize(
    ("name", "file"),
    [
        ("guard/runbook", "guard/runbook.md"),
        ("../blue-green/runbook.md", "blue-green/runbook.md"),
        ("guard/getting-started", "guard/getting-started.md"),
        ("blue-green/getting-started", "blue-green/getting-started.md"),
        ("operations", "guides/operations.md"),
        ("deploy", "guard/deploy.md"),
    ],
)
def test_a_name_that_could_mean_either_mode_prints_the_right_page(name, file, capsys):
    assert main(["manual", name]) == 0
    assert capsys.readouterr().out == (ROOT / "docs" / file).read_text(encoding="utf-8")


def test_every_page_resolves_by_its_full_path(capsys):
    for file in list_pages().values():
        assert main(["manual", file.relative_to(ROOT).as_posix()]) == 0
        assert capsys.readouterr().out.startswith(file.read_text("utf-8").partition("\n")[0])


def test_every_page_and_section_that_the_product_names_exists(capsys):
    """Strings are joined first, because a name may be split across two lines of source."""
    named = re.compile(
        r"(?:quorumshift manual |docs/|\b(?=(?:guard|blue-green)/\w+#))([\w/#.-]*\w)"
    )
    files = [file for folder in SOURCE_FOLDERS for file in (ROOT / folder).rglob("*.py")]
    texts = (re.sub(r'"\n\s+f?"', "", file.read_text()) for file in files)
    names = {name for text in texts for name in named.findall(text)} - NOT_PAGES
    assert "guard/runbook#a-node-is-down" in names
    assert [name for name in sorted(names) if main(["manual", name])] == []


@pytest.mark.parametrize(
    ("name", "text"),
    [
        ("docs/etcd.md", "# etcd"),
        ("docs/servers/etcd.md", "# etcd"),
        ("../servers/etcd.md#clients", "## Clients"),
    ],
)
def test_page_names_used_in_messages_and_links_print_the_expected_content(name, text, capsys):
    assert main(["manual", name]) == 0
    assert text in capsys.readouterr().out


@pytest.mark.parametrize("page", ["guard/runbook", "docs/guard/runbook.md", " Guard/Runbook"])
def test_a_page_name_with_an_anchor_prints_only_that_section(page, capsys):
    assert main(["manual", f"{page}#a-node-is-down"]) == 0
    printed = capsys.readouterr().out
    assert printed.startswith("## A node is down\n")
    assert "## The quorum is lost" not in printed  # another section of the runbook


@pytest.mark.parametrize(
    ("page", "offered"),
    [("runbok", "runbook"), ("../README", "runbook"), ("rules#x", "why-a-node-waits")],
)
def test_an_unknown_page_or_anchor_is_rejected_with_the_valid_choices(page, offered, capsys):
    assert main(["manual", page]) == 2
    assert offered in capsys.readouterr().err.partition("choose from")[2]


def test_sections_include_their_subsections_and_code_comments_are_not_headings():
    page = "# A\n## It's b\n```sh\n# comment\n```\n### C\n## D\n"
    assert split_sections(page) == {
        "a": page,
        "its-b": "## It's b\n```sh\n# comment\n```\n### C\n",
        "c": "### C\n",
        "d": "## D\n",
    }
