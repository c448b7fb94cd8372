"""Parses EventBridge Scheduler's ``cron(…)`` expressions, and matches them against dates.

The six fields are minutes, hours, day of month, month, day of week (1 is Sunday) and year. The
grammar and limits come from the EventBridge Scheduler User Guide ("Schedule types", "Cron-based
schedules"). Syntax that the guide doesn't document is rejected.
"""

import calendar
import re
from collections.abc import Mapping
from dataclasses import dataclass
from datetime import date, time

_CRON_PATTERN = re.compile(r"cron\(([^()]*)\)")
_MONTH_NUMBERS = {name.upper(): number for number, name in enumerate(calendar.month_abbr) if name}
_WEEKDAY_NUMBERS = {
    name: number for number, name in enumerate(("SUN", "MON", "TUE", "WED", "THU", "FRI", "SAT"), 1)
}


@dataclass(frozen=True, slots=True)
class _Field:
    """A cron field's label in error messages, its range, and any names for its values."""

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


_NONE: frozenset[int] = frozenset()


@dataclass(frozen=True, slots=True)
class Days:
    """The days that an expression selects. Only one field is set.

    ``of_month``, ``of_week``: plain lists of days.
    ``last``: ``L``, the last day of the month.
    ``near``: the 15 in ``15W``, which selects the nearest weekday in the same month.
    ``nth``: a day of the week and its occurrence in the month, where 0 means the last. ``3#2`` (the
    second Tuesday) is ``(3, 2)``, and ``6L`` (the last Friday) is ``(6, 0)``.
    """

    of_month: frozenset[int] = _NONE
    of_week: frozenset[int] = _NONE
    last: bool = False
    near: int = 0
    nth: tuple[int, int] | None = None

    def include(self, day: date) -> bool:
        """Return whether ``day`` is selected."""
        days_in_month = calendar.monthrange(day.year, day.month)[1]
        weekday = day.isoweekday() % 7 + 1
        if self.last:
            return day.day == days_in_month
        if self.near:
            return day.day == _nearest_weekday(day, self.near, days_in_month)
        if self.nth is not None:
            target_weekday, occurrence = self.nth
            if occurrence:
                is_in_target_week = (day.day - 1) // 7 + 1 == occurrence
            else:
                is_in_target_week = day.day > days_in_month - 7
            return weekday == target_weekday and is_in_target_week
        return day.day in self.of_month or weekday in self.of_week


@dataclass(frozen=True, slots=True)
class Cron:
    """The numbers that each field allows."""

    minutes: frozenset[int]
    hours: frozenset[int]
    months: frozenset[int]
    years: frozenset[int]
    days: Days

    def falls_on(self, day: date) -> bool:
        """Return whether the schedule fires on ``day``."""
        return day.year in self.years and day.month in self.months and self.days.include(day)

    def times(self) -> tuple[time, ...]:
        """Return the times of day at which the schedule fires, in order."""
        return tuple(
            time(hour, minute) for hour in sorted(self.hours) for minute in sorted(self.minutes)
        )


def parse_cron(expression: str) -> Cron:
    """Parse an expression. Raises ``ValueError`` if EventBridge Scheduler would reject it."""
    match = _CRON_PATTERN.fullmatch(expression.strip())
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
    return Cron(
        minutes=_parse_values(minutes, _MINUTES),
        hours=_parse_values(hours, _HOURS),
        months=_parse_values(months, _MONTH),
        years=_parse_values(years, _YEARS),
        days=_parse_day_of_week(weekdays) if days == "?" else _parse_day_of_month(days),
    )


def _parse_day_of_month(text: str) -> Days:
    if text == "L":
        return Days(last=True)
    if text.endswith("W"):
        return Days(near=_parse_value(text[:-1], text, _DAY_OF_MONTH))
    return Days(of_month=_parse_values(text, _DAY_OF_MONTH))


def _parse_day_of_week(text: str) -> Days:
    weekday, has_hash, occurrence = text.partition("#")
    if has_hash:
        if occurrence not in ("1", "2", "3", "4", "5"):
            raise ValueError(
                f"has an invalid day of the week, {text!r}. The number after # must be 1 to 5"
            )
        return Days(nth=(_parse_value(weekday, text, _DAY_OF_WEEK), int(occurrence)))
    if text == "L":
        return Days(of_week=frozenset({_DAY_OF_WEEK.high}))
    if text.endswith("L"):
        return Days(nth=(_parse_value(text[:-1], text, _DAY_OF_WEEK), 0))
    return Days(of_week=_parse_values(text, _DAY_OF_WEEK))


def _parse_values(text: str, field: _Field) -> frozenset[int]:
    """Parse a comma-separated list of ``*``, ``5`` or ``1-5``, each with an optional step such as
    ``/2``. A plain ``*`` must be the whole field."""
    values: set[int] = set()
    for part in text.split(","):
        span, has_step, step = part.partition("/")
        first, is_range, last = span.partition("-")
        if span == "*" and (has_step or part == text):
            low, high = field.low, field.high
        else:
            low = _parse_value(first, text, field)
            if is_range:
                high = _parse_value(last, text, field)
            elif has_step:
                high = field.high
            else:
                high = low
        if low > high:
            raise ValueError(
                f"has a descending range, {text!r}, in {field.label}. Split it into two "
                "ascending ranges separated by a comma"
            )
        values.update(range(low, high + 1, _parse_step(step, text, field) if has_step else 1))
    return frozenset(values)


def _parse_value(word: str, text: str, field: _Field) -> int:
    """Parse a number or a name such as ``MON``. ``text`` is the whole field, for the error
    message."""
    number = field.names.get(word, int(word) if re.fullmatch("[0-9]{1,4}", word) else -1)
    if not field.low <= number <= field.high:
        names_hint = (
            f" or {next(iter(field.names))} to {list(field.names)[-1]}" if field.names else ""
        )
        raise ValueError(
            f"has an invalid value, {text!r}, in {field.label}. Use {field.low} to "
            f"{field.high}{names_hint}"
        )
    return number


def _parse_step(word: str, text: str, field: _Field) -> int:
    if not re.fullmatch("[0-9]{1,4}", word) or not 1 <= int(word) <= field.high - field.low:
        raise ValueError(
            f"has an invalid step, {text!r}, in {field.label}. The number after / must be 1 to "
            f"{field.high - field.low}"
        )
    return int(word)


def _nearest_weekday(month: date, target: int, days_in_month: int) -> int:
    """Return the day of ``month`` that is a Monday to Friday and nearest to day ``target``, or 0 if
    the month is too short to have that day."""
    if target > days_in_month:
        return 0
    weekday = month.replace(day=target).isoweekday()
    if weekday == 6:  # Saturday
        return target - 1 if target > 1 else target + 2
    if weekday == 7:  # Sunday
        return target + 1 if target < days_in_month else target - 2
    return target
