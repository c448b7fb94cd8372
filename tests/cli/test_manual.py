"""``quorumshift manual``. tests/wheels runs it from an installed package."""

import pytest

from quorumshift.cli.commands.manual import sections
from quorumshift.cli.main import main


def test_without_a_page_it_lists_them(capsys):
    assert main(["manual"]) == 0
    assert "runbook          Runbook\n" in capsys.readouterr().out


@pytest.mark.parametrize("page", ["runbook", "docs/runbook.md", " Runbook"])
def test_it_prints_one_section(page, capsys):
    assert main(["manual", f"{page}#a-node-is-down"]) == 0
    printed = capsys.readouterr().out
    assert printed.startswith("## A node is down\n")
    assert "## The quorum is lost" not in printed


@pytest.mark.parametrize(
    ("page", "offered"), [("runbok", "runbook"), ("../README", "runbook"), ("guard#x", "holds")]
)
def test_a_wrong_name_gets_the_right_ones(page, offered, capsys):
    assert main(["manual", page]) == 2
    assert offered in capsys.readouterr().err.partition("choose from")[2]


def test_a_section_has_its_subsections_and_a_comment_is_no_heading():
    page = "# A\n## It's b\n```sh\n# comment\n```\n### C\n## D\n"
    assert sections(page) == {
        "a": page,
        "its-b": "## It's b\n```sh\n# comment\n```\n### C\n",
        "c": "### C\n",
        "d": "## D\n",
    }
