"""Lists the minor versions of Python 3 that quorumshift supports."""

from __future__ import annotations

MINORS = range(11, 16)
