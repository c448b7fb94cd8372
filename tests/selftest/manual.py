"""Compares a self-test's output with the manual's."""

import re

from tests.docs.blocks import blocks, is_excerpt, shown


def is_shown(line, printed):
    """Return whether the manual shows this output for the command, ignoring measured numbers."""
    consoles = (block for block in blocks() if block.language == "console")
    (excerpt,) = (text for block in consoles for command, text in shown(block) if command == line)
    measured = re.compile(r"\d+(?= s\b| nodes were)")
    return is_excerpt(measured.sub("N", excerpt), measured.sub("N", printed))
