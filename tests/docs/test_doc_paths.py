"""Messages, generated files and comments refer to manual pages by their current paths."""

import re
import subprocess

from quorumshift.cli.commands.manual import split_sections
from tests.docs.blocks import ROOT

PATH = re.compile(r"(?<![\w/.-])(docs/[\w/-]+\.md)(?:#([\w-]+))?")
OLD_NAMES_ALLOWED = (":!tests/releases/[0-9]*", ":!tests/cli/test_manual.py", ":!CHANGELOG.md")


def link_target_exists(path, anchor):
    file = ROOT / path
    return file.exists() and (
        not anchor or anchor in split_sections(file.read_text(encoding="utf-8"))
    )


def test_no_file_refers_to_a_page_that_has_moved():
    search = ["git", "grep", "-I", "docs/", "--", *OLD_NAMES_ALLOWED]
    lines = subprocess.check_output(search, cwd=ROOT, encoding="utf-8").splitlines()
    found = [(line.partition(":")[0], link) for line in lines for link in PATH.findall(line)]
    assert len(found) > 50, "the search found too few paths"
    assert [(file, link) for file, link in found if not link_target_exists(*link)] == []
