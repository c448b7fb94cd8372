"""Deployment freezes: weekly (``Fri 16:00 - Mon 06:00``), or once (from ``2026-12-23`` to
``2027-01-02 08:00``).

Times are local to one time zone. A day without a time means the whole day.
"""

import re
from collections.abc import Iterable
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta

DAYS = ("Mon", "Tue", "Wed", "Thu", "Fri", "Sat", "Sun")
_DAY = "|".join(DAYS)
_TIME = r"(?:[01]\d|2[0-3]):[0-5]\d"
_WEEKLY = re.compile(rf"({_DAY}) ({_TIME}) - ({_DAY}) ({_TIME})")
_ONCE = re.compile(rf"(\d{{4}}-\d\d-\d\d)(?: ({_TIME}))? - (\d{{4}}-\d\d-\d\d)(?: ({_TIME}))?")
_FULL_DAY_NAMES = ("monday", "tuesday", "wednesday", "thursday", "friday", "saturday", "sunday")
_LENIENT_DAY = r"([a-z]{3,9})\.?|(\d{4}-\d\d-\d\d)"
_LENIENT_TIME = r"(\d\d?):(\d\d)(?::00)?"
_LENIENT_PERIOD = re.compile(
    rf"(?:{_LENIENT_DAY})(?:,?[ t]?{_LENIENT_TIME})?"
    rf"(?:(?: ?[-\u2010-\u2015\u2212] ?| to )(?=.)(?:{_LENIENT_DAY})?(?:,?[ t]?{_LENIENT_TIME})?)?"
)
_WEEK = timedelta(days=7)
_REFERENCE_MONDAY = datetime(2024, 1, 1)
"""The start of the arbitrary week in which weekly freezes are represented."""


@dataclass(frozen=True, slots=True)
class Freeze:
    """One freeze. ``begins``, ``ends``: local times. ``weekly``: it recurs each week."""

    begins: datetime
    ends: datetime
    weekly: bool

    def find_end(self, now: datetime) -> datetime | None:
        """Return when the freeze ends, if it is in effect ``now``. Both are local times."""
        ends = self.ends
        if self.weekly:  # move to the latest occurrence that has begun
            ends += ((now - self.begins) // _WEEK) * _WEEK
        begins = ends - (self.ends - self.begins)
        return ends if begins <= now < ends else None


def normalize_freeze(text: str) -> str:
    """Rewrite a loosely written freeze in the strict form that ``parse_freeze`` and earlier
    releases read. For example, ``saturday to sunday`` becomes ``Sat 00:00 - Mon 00:00``.

    An end time that's missing or 24:00 includes the whole last day. Unrecognized or ambiguous text
    is returned unchanged.
    """
    match = _LENIENT_PERIOD.fullmatch(" ".join(text.lower().split()))
    if not match:
        return text
    day, date, hour, minute, last_day, last_date, last_hour, last_minute = match.groups()
    begins = f"{int(hour):02}:{minute}" if hour else ""
    ends = f"{int(last_hour):02}:{last_minute}" if last_hour else ""
    if not (last_day or last_date):  # within one day
        if bool(begins) != bool(ends) or begins > ends:
            return text
        last_day, last_date = day, date
    ends = "" if ends == "24:00" else ends
    if date and last_date:
        return f"{f'{date} {begins}'.strip()} - {last_date} {ends}".strip()
    # Each word must abbreviate a weekday. A date mixed with a weekday gives only one match.
    days = [
        index
        for word in (day, last_day)
        for index, name in enumerate(_FULL_DAY_NAMES)
        if word and name.startswith(word)
    ]
    if len(days) != 2:
        return text
    start_day, end_day = days
    if not ends:
        end_day = (end_day + 1) % 7
    return f"{DAYS[start_day]} {begins or '00:00'} - {DAYS[end_day]} {ends or '00:00'}"


def parse_freeze(text: str) -> Freeze:
    """Parse one freeze. Raises ``ValueError`` with the expected form."""
    if weekly := _WEEKLY.fullmatch(text.strip()):
        start_day, start_time, end_day, end_time = weekly.groups()
        begins = _parse_weekly_time(start_day, start_time)
        ends = _parse_weekly_time(end_day, end_time)
        if begins == ends:
            raise ValueError(f"{text!r} starts and ends at the same time")
        return Freeze(begins, ends if ends > begins else ends + _WEEK, weekly=True)
    if once := _ONCE.fullmatch(text.strip()):
        start_day, start_time, end_day, end_time = once.groups()
        begins = _parse_date_time(start_day, start_time)
        ends = _parse_date_time(end_day, end_time)
        if not end_time:  # the whole last day is included
            ends += timedelta(days=1)
        if ends <= begins:
            raise ValueError(f"{text!r} ends before it begins")
        return Freeze(begins, ends, weekly=False)
    raise ValueError(
        f"{text!r} is not a valid period. Examples: Fri 16:00 - Mon 06:00, 2026-12-23 - "
        "2027-01-02, or 2026-12-23 12:00 - 2027-01-02 08:00"
    )


def find_freeze_end(freezes: Iterable[Freeze], now: datetime) -> datetime | None:
    """Return the local time at which deployments are allowed again, or ``None`` if they're allowed
    now. Adjacent and overlapping freezes count as one."""
    periods = tuple(freezes)
    end = now
    for _ in range((len(periods) + 1) ** 2):  # bounded, because weekly freezes may never end
        later = max((period.find_end(end) or end for period in periods), default=end)
        if later == end:
            break
        end = later
    return None if end == now else end


def why_frozen(freezes: str, zone: str, now: float) -> str:
    """Describe the freeze in effect ``now`` (epoch seconds), or return an empty string. ``freezes``
    is a list separated by semicolons. An unavailable time zone counts as a freeze."""
    if not freezes:
        return ""
    from zoneinfo import ZoneInfo, ZoneInfoNotFoundError  # most services have no use for it

    try:
        time_zone = UTC if zone == "UTC" else ZoneInfo(zone)
        local_now = datetime.fromtimestamp(now, time_zone).replace(tzinfo=None)
    except ZoneInfoNotFoundError:  # the system has no time zones
        return f"time zone {zone} is not available on this system; specify deployment.freeze in UTC"
    end = find_freeze_end(map(parse_freeze, freezes.split("; ")), local_now)
    return f"deployments are frozen until {end:%a %Y-%m-%d %H:%M} ({zone})" if end else ""


def _parse_weekly_time(day: str, time: str) -> datetime:
    """Return this weekday and ``HH:MM`` time as a moment in the reference week."""
    hours, minutes = map(int, time.split(":"))
    return _REFERENCE_MONDAY + timedelta(days=DAYS.index(day), hours=hours, minutes=minutes)


def _parse_date_time(day: str, time: str | None) -> datetime:
    if day.startswith("9999"):  # no week can be added to its last days
        raise ValueError(f"{day} is too far in the future; use an earlier year")
    try:
        return datetime.fromisoformat(f"{day} {time or '00:00'}")
    except ValueError:
        raise ValueError(f"{day} is not a valid date") from None
