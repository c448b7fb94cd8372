"""Compares a self-test's output with the manual's."""

import re

from tests.docs.blocks import is_excerpt, iter_code_blocks, parse_console_block


def matches_manual_output(line, printed):
    """Return whether the manual shows this output for the command, ignoring measured numbers."""
    consoles = (block for block in iter_code_blocks() if block.language == "console")
    (excerpt,) = (
        text
        for block in consoles
        for command, text in parse_console_block(block)
        if command == line
    )
    measured = re.compile(r"\d+(?= s\b| nodes were)")
    return is_excerpt(measured.sub("N", excerpt), measured.sub("N", printed))
