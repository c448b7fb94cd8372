"""Checks ``cron(…)`` expressions of EventBridge Scheduler.

They have six fields: minutes, hours, days of the month, months, days of the week (1 is Sunday) and
years. The rules are from the EventBridge Scheduler User Guide ("Schedule types", "Cron-based
schedules"). Anything that it does not document is refused.
"""

import calendar
import re
from collections.abc import Mapping
from dataclasses import dataclass

_CRON_EXPRESSION = re.compile(r"cron\(([^()]*)\)")
_MONTH_NUMBERS = {name.upper(): number for number, name in enumerate(calendar.month_abbr) if name}
_WEEKDAY_NUMBERS = {
    name: number for number, name in enumerate(("SUN", "MON", "TUE", "WED", "THU", "FRI", "SAT"), 1)
}


@dataclass(frozen=True, slots=True)
class _Field:
    """One of the six fields: its label in errors, its range, and the names of its numbers."""

    label: str
    low: int
    high: int
    names: Mapping[str, int]


_MINUTES = _Field("minutes (field 1)", 0, 59, {})
_HOURS = _Field("hours (field 2)", 0, 23, {})
_DAY_OF_MONTH = _Field("days of the month (field 3)", 1, 31, {})
_MONTH = _Field("months (field 4)", 1, 12, _MONTH_NUMBERS)
_DAY_OF_WEEK = _Field("days of the week (field 5)", 1, 7, _WEEKDAY_NUMBERS)
_YEARS = _Field("years (field 6)", 1970, 2199, {})


def check_cron(expression: str) -> None:
    """Raise ``ValueError`` with the rule if EventBridge Scheduler would refuse the expression."""
    if expression.startswith("rate("):
        raise ValueError(
            "must be a six-field cron(…) expression. rate(…) is not supported, because it would "
            "start a deployment as soon as the schedule is created"
        )
    match = _CRON_EXPRESSION.fullmatch(expression.strip())
    fields = match[1].upper().split() if match else []
    if len(fields) != 6:
        raise ValueError(
            f"must be a six-field expression such as cron(0 4 ? * MON-FRI *), not {expression!r}. "
            "The fields are minutes, hours, day of month, month, day of week and year"
        )
    minutes, hours, days, months, weekdays, years = fields
    if (days == "?") == (weekdays == "?"):
        raise ValueError(
            "must have ? in exactly one of day of month (field 3) and day of week (field 5), as "
            f"EventBridge Scheduler requires. Found {days!r} and {weekdays!r}"
        )
    for text, field in ((minutes, _MINUTES), (hours, _HOURS), (months, _MONTH), (years, _YEARS)):
        _check_numbers(text, field)
    if days == "?":
        _check_day_of_week(weekdays)
    else:
        _check_day_of_month(days)


def _check_day_of_month(text: str) -> None:
    if text.endswith("W"):  # 15W: the weekday nearest to the 15th
        _parse_number(text[:-1], text, _DAY_OF_MONTH)
    elif text != "L":  # L: the last day of the month
        _check_numbers(text, _DAY_OF_MONTH)


def _check_day_of_week(text: str) -> None:
    weekday, hash_sign, occurrence = text.partition("#")
    if hash_sign:  # 3#2: the second Tuesday
        if occurrence not in ("1", "2", "3", "4", "5"):
            raise ValueError(
                f"has an invalid day of the week, {text!r}. The number after # must be 1 to 5"
            )
        _parse_number(weekday, text, _DAY_OF_WEEK)
    elif text.endswith("L"):  # 6L: the last Friday
        if text != "L":
            _parse_number(text[:-1], text, _DAY_OF_WEEK)
    else:
        _check_numbers(text, _DAY_OF_WEEK)


def _check_numbers(text: str, field: _Field) -> None:
    """Check a comma-separated list of ``*``, ``5`` or ``1-5``, each with an optional step
    (``/2``)."""
    for part in text.split(","):
        span, slash, step = part.partition("/")
        first, dash, last = span.partition("-")
        # Without a step, * is valid only as the whole field.
        is_valid_wildcard = span == "*" and (slash or part == text)
        if not is_valid_wildcard:
            low = _parse_number(first, text, field)
            if dash and low > _parse_number(last, text, field):
                raise ValueError(
                    f"has a descending range, {text!r}, in {field.label}. Split it into two "
                    "ascending ranges separated by a comma"
                )
        if slash:
            _check_step(step, text, field)


def _parse_number(word: str, text: str, field: _Field) -> int:
    """Parse a number or a name such as ``MON``, and raise ``ValueError`` unless it's in the field's
    range. ``text`` is the whole field, for the error message."""
    number = field.names.get(word, int(word) if re.fullmatch("[0-9]{1,4}", word) else -1)
    if not field.low <= number <= field.high:
        name_range = (
            f" or {next(iter(field.names))} to {list(field.names)[-1]}" if field.names else ""
        )
        raise ValueError(
            f"has an invalid value, {text!r}, in {field.label}. Use {field.low} to "
            f"{field.high}{name_range}"
        )
    return number


def _check_step(word: str, text: str, field: _Field) -> None:
    if not re.fullmatch("[0-9]{1,4}", word) or not 1 <= int(word) <= field.high - field.low:
        raise ValueError(
            f"has an invalid step, {text!r}, in {field.label}. The number after / must be 1 to "
            f"{field.high - field.low}"
        )
