"""TODO"""

from __future__ import annotations

import unicodedata

BIDIRECTIONAL = ("LRE", "RLE", "LRO", "RLO", "PDF", "LRI", "RLI", "FSI", "PDI")


def unsafe(text: str) -> list[str]:
    """What a terminal obeys, an eye is misled by, or no encoding takes; by Unicode's own tables."""
    return [
        one
        for one in text
        if unicodedata.category(one) in ("Cc", "Cs", "Zl", "Zp")
        or unicodedata.bidirectional(one) in BIDIRECTIONAL
        or one in "\u200e\u200f\u061c"
    ]
