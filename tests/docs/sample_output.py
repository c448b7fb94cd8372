"""Indexes the manual's ``console`` blocks by page, heading and first quorumshift command."""

import re

from tests.docs.blocks import iter_code_blocks

BLOCKS = {
    (block.page, block.heading, re.findall(r"\$ quorumshift (\w+)", block.text)[0]): block
    for block in iter_code_blocks()
    if block.language == "console"
}
INSTALLS = [BLOCKS.pop(key) for key in list(BLOCKS) if key[2] == "install"]
LIST = BLOCKS.pop(("docs/guides/operations.md", "Work without a configuration file", "list"))
"""``install`` and ``list`` need the embedded AWS, so
tests/rehearsal/commands/test_rolling_commands.py checks their output."""
