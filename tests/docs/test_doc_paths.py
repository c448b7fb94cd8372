"""Messages, generated files and comments refer to manual pages by their current paths."""

import re

import pytest

from quorumshift.cli.commands.manual import list_pages, resolve_link, split_sections
from tests.docs.blocks import ROOT
from tests.source_files import search_source_files

PATH = re.compile(r"(?<![\w/.-])(docs/[\w/-]+\.md)(?:#([\w-]+))?")
OLD_NAMES_ALLOWED = re.compile(r"tests/releases/\d|tests/cli/test_manual\.py|CHANGELOG\.md")


def link_target_exists(path, anchor):
    file = ROOT / path
    return file.exists() and (
        not anchor or anchor in split_sections(file.read_text(encoding="utf-8"))
    )


def test_no_file_refers_to_a_page_that_has_moved():
    lines = [line for line in search_source_files("docs/") if not OLD_NAMES_ALLOWED.match(line[0])]
    found = [(file, link) for file, line in lines for link in PATH.findall(line)]
    assert len(found) > 50, "the search found too few paths"
    assert [(file, link) for file, link in found if not link_target_exists(*link)] == []


@pytest.mark.parametrize(
    "link",
    [
        "blue-green/runbook#a-node-is-hung",
        "blue-green/runbook#a-rollback-is-stuck",
        "blue-green/runbook#a-stopped-deployment-kept-the-new-version",
        "blue-green/runbook#deploy-a-hotfix-to-a-degraded-cluster",
        "recovery#everything-is-lost",
        "operations#without-the-cli",
        "recovery#the-database-is-nearly-full",
    ],
)
def test_the_manual_keeps_the_sections_that_deployed_stacks_link_to(link):
    """A stack of 0.11.0 prints these links until it's upgraded, even beside a newer CLI.
    test_output.py checks the guard's runbook."""
    page, anchor = resolve_link(link)
    assert anchor in split_sections(list_pages()[page].read_text(encoding="utf-8"))
