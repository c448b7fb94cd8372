"""Parses durations in command-line options, such as ``90s`` or ``1h30m``."""

import argparse
import math
import re
from fractions import Fraction

_MINUTE, _HOUR, _DAY = 60, 3600, 86400
_SECONDS_PER_UNIT = {
    **dict.fromkeys(("s", "sec", "secs", "second", "seconds"), 1),
    **dict.fromkeys(("m", "min", "mins", "minute", "minutes"), _MINUTE),
    **dict.fromkeys(("h", "hr", "hrs", "hour", "hours"), _HOUR),
    **dict.fromkeys(("d", "day", "days"), _DAY),
    **dict.fromkeys(("w", "week", "weeks"), 7 * _DAY),
}
_NEXT_SMALLER = {7 * _DAY: _DAY, _DAY: _HOUR, _HOUR: _MINUTE, _MINUTE: 1}
_NUMBER_AND_UNIT = re.compile(r"(\d{1,9}(?:\.\d{1,9})?)\s*(?:([a-z]+)\s*|$)")


def parse_duration_seconds(text: str) -> int:
    """Parse a positive duration for argparse, and round it up to whole seconds.

    Units must get smaller from left to right. A final number without a unit takes the next smaller
    unit, so ``1h30`` is 90 minutes. A number on its own means seconds.
    """
    error = argparse.ArgumentTypeError(
        f"{text!r} is not a valid duration; use a value such as 90s, 20m or 1h30m"
    )
    rest = text.strip().lower()
    total = Fraction()
    previous_unit = None
    while part := _NUMBER_AND_UNIT.match(rest):
        number, unit_name = part.groups()
        implied_unit = _NEXT_SMALLER.get(previous_unit) if previous_unit else 1
        unit = _SECONDS_PER_UNIT.get(unit_name) if unit_name else implied_unit
        if unit is None or (previous_unit and unit >= previous_unit):
            raise error
        total += Fraction(number) * unit
        previous_unit = unit
        rest = rest[part.end() :]
    if rest or not total:
        raise error
    return math.ceil(total)


def parse_exact_seconds(text: str) -> float:
    """Parse a duration for argparse. A plain number of seconds may be 0, and isn't rounded."""
    try:
        seconds = float(text)
    except ValueError:
        return parse_duration_seconds(text)
    if not seconds >= 0:  # unlike `< 0`, this also rejects NaN
        raise argparse.ArgumentTypeError(f"{text!r} is not a valid duration; use 0 or more seconds")
    return seconds
