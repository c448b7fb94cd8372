"""Reads the durations that options take, as people type them."""

from __future__ import annotations

import argparse
import math
import re
from fractions import Fraction

_MINUTE, _HOUR, _DAY = 60, 3600, 86400
_UNITS = {
    **dict.fromkeys(("s", "sec", "secs", "second", "seconds"), 1),
    **dict.fromkeys(("m", "min", "mins", "minute", "minutes"), _MINUTE),
    **dict.fromkeys(("h", "hr", "hrs", "hour", "hours"), _HOUR),
    **dict.fromkeys(("d", "day", "days"), _DAY),
}
_NEXT_SMALLER = {_DAY: _HOUR, _HOUR: _MINUTE, _MINUTE: 1}
_PART = re.compile(r"(\d{1,9}(?:\.\d{1,9})?)\s*(?:([a-z]+)\s*|$)")


def seconds_of(text: str) -> int:
    """Read a duration of more than nothing, for argparse. A number without a unit has the next
    smaller one, so ``1h30`` is 90 minutes. Alone it counts seconds."""
    refusal = argparse.ArgumentTypeError(
        f"{text!r} is not a valid duration; use a value such as 90s, 20m or 1h30m"
    )
    rest = text.strip().lower()
    total = Fraction()
    previous = None
    while part := _PART.match(rest):
        implied = _NEXT_SMALLER.get(previous) if previous else 1
        unit = _UNITS.get(part[2]) if part[2] else implied
        if unit is None or (previous and unit >= previous):
            raise refusal
        total += Fraction(part[1]) * unit
        previous = unit
        rest = rest[part.end() :]
    if rest or not total:
        raise refusal
    return math.ceil(total)


def exact_seconds_of(text: str) -> float:
    """Like :func:`seconds_of`, but a plain number may be 0, and is not rounded."""
    try:
        seconds = float(text)
    except ValueError:
        return seconds_of(text)
    if not seconds >= 0:  # nor is NaN
        raise argparse.ArgumentTypeError(f"{text!r} is not a valid duration; use 0 or more seconds")
    return seconds
