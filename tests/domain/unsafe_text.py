"""Finds characters that are unsafe to print, using Unicode's own tables."""

import unicodedata

BIDIRECTIONAL = ("LRE", "RLE", "LRO", "RLO", "PDF", "LRI", "RLI", "FSI", "PDI")


def find_unsafe_characters(text: str) -> list[str]:
    """List the characters that control a terminal, can mislead a reader, or can't be encoded."""
    return [
        character
        for character in text
        if unicodedata.category(character) in ("Cc", "Cs", "Zl", "Zp")
        or unicodedata.bidirectional(character) in BIDIRECTIONAL
        or character in "\u200e\u200f\u061c"
    ]
