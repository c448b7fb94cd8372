"""TODO"""

from __future__ import annotations

MINORS = range(11, 16)
