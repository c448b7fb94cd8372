"""Tests ``quorumshift manual``. tests/wheels also runs it from an installed package."""

import re

import pytest

from quorumshift.cli.commands.manual import MOVED, list_pages, split_sections
from quorumshift.cli.main import main
from tests.docs.blocks import ROOT

pytestmark = pytest.mark.extended

RELEASED_PAGES = {
    f"{file.parent.name}/{line.split()[0]}": line.split()
    for file in sorted(ROOT.glob("tests/releases/*/manual.txt"))
    for line in file.read_text().splitlines()
}
"""``release/page`` → the name of a page in that release's manual, followed by its anchors."""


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
        # Earlier releases print the following names.
        ("runbook", "guard/runbook.md"),
        ("docs/runbook.md", "guard/runbook.md"),
        ("blue-green/operations", "blue-green/runbook.md"),
        ("operations", "guides/operations.md"),
        ("docs/reference/operations.md", "guides/operations.md"),
        ("getting-started", "blue-green/getting-started.md"),
        ("docs/install.md", "guard/getting-started.md"),
        ("deploy", "guard/deploy.md"),
        ("guard-example", "guard/example.md"),
        ("docs/reference/guard.md", "guard/rules.md"),
    ],
)
def test_a_name_that_could_mean_either_mode_prints_the_right_page(name, file, capsys):
    assert main(["manual", name]) == 0
    assert capsys.readouterr().out == (ROOT / "docs" / file).read_text(encoding="utf-8")


def test_every_page_resolves_by_its_full_path_and_every_redirect_has_a_target(capsys):
    for file in list_pages().values():
        assert main(["manual", file.relative_to(ROOT).as_posix()]) == 0
        assert capsys.readouterr().out.startswith(file.read_text("utf-8").partition("\n")[0])
    # ``MOVED`` holds the redirects. A nonzero exit code means that the target is missing.
    assert [name for name in MOVED if main(["manual", name])] == []


@pytest.mark.parametrize("names", RELEASED_PAGES.values(), ids=RELEASED_PAGES)
def test_page_names_and_anchors_from_earlier_releases_still_resolve(names, capsys):
    page, *anchors = names
    for name in (page, f"docs/{page}.md", *(f"docs/{page}.md#{anchor}" for anchor in anchors)):
        assert main(["manual", name]) == 0, name
        assert capsys.readouterr().out.startswith("#")


def test_no_redirect_shadows_an_existing_page_or_section():
    for name, file in list_pages().items():
        anchors = split_sections(file.read_text(encoding="utf-8"))
        assert not MOVED.keys() & {name, *(f"{name}#{anchor}" for anchor in anchors)}


@pytest.mark.parametrize(
    ("name", "text"),
    [
        ("docs/etcd.md", "# etcd"),
        ("docs/servers/etcd.md", "# etcd"),
        ("../servers/etcd.md#clients", "## Clients"),
        ("docs/guarantees.md", "## Which clusters fit"),
        ("docs/adopting.md", "## A second service"),
        ("tutorial", "rehearse --playground"),
        ("docs/rolling.md", "init --from-service"),
        ("rolling#other-peoples-deployments", "quorumshift wait --"),
        ("guard#the-bake", "## The bake"),
        ("guard#changes-that-go-one-way", "| Irreversible upgrades |"),
        ("reference/policies.md", "quorumshift policy on-call"),
        ("policies#size", "--part 1"),
        ("before-you-install#if-the-test-is-killed", "selftest --clean"),
        ("runbook#restore-the-cluster", "quorumshift recover"),
        ("upgrading#from-030", "CHANGELOG.md#upgrading-from-030"),
        ("performance#stock-servers", "benchmarks/README.md"),
        ("docs/recovery.md", "## By hand"),
    ],
)
def test_page_names_used_in_messages_and_links_print_the_expected_content(name, text, capsys):
    assert main(["manual", name]) == 0
    assert text in capsys.readouterr().out


@pytest.mark.parametrize("page", ["runbook", "docs/runbook.md", " Runbook"])
def test_a_page_name_with_an_anchor_prints_only_that_section(page, capsys):
    assert main(["manual", f"{page}#a-node-is-down"]) == 0
    printed = capsys.readouterr().out
    assert printed.startswith("## A node is down\n")
    assert "## The quorum is lost" not in printed  # another section of the runbook


@pytest.mark.parametrize(
    ("page", "offered"), [("runbok", "runbook"), ("../README", "runbook"), ("guard#x", "holds")]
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
