"""TODO"""

from __future__ import annotations

import re

from tests.docs.blocks import blocks

BLOCKS = {
    (one.page, one.heading, re.findall(r"\$ quorumshift (\w+)", one.text)[0]): one
    for one in blocks()
    if one.language == "console"
}
INSTALLS = [BLOCKS.pop(place) for place in list(BLOCKS) if place[2] == "install"]
LIST = BLOCKS.pop(
    ("docs/reference/operations.md", "Manage guards without a configuration file", "list")
)
"""They need a stage: tests/rehearsal/test_rolling_commands.py."""
