"""Tests the parsing of EventBridge Scheduler ``cron(…)`` expressions.

The fields are minute, hour, day of month, month, day of week (1 is Sunday) and year. ``L`` means
last, ``14W`` the weekday nearest the 14th, and ``3#2`` the second Tuesday.
"""

from datetime import date, time, timedelta

import pytest

from awsstage.eventbridge.cron import Cron, Days, parse_cron


@pytest.mark.parametrize(
    ("fields", "days"),
    [
        ("0 4 ? * MON-FRI *", [2, 3, 4, 5, 6, 9, 10, 11, 12, 13, 16, 17, 18, 19, 20]),
        ("0 4 ? * 1 *", [1, 8, 15]),
        ("0 4 ? * sun,TUE-WED *", [1, 3, 4, 8, 10, 11, 15, 17, 18]),
        ("0 4 1,10-12,18/2 * ? *", [1, 10, 11, 12, 18, 20]),
        ("0 4 */7 3 ? 2026", [1, 8, 15]),
        ("0 4 L * ? *", []),
        ("0 4 ? * L *", [7, 14]),
        ("0 4 ? * 3#2 *", [10]),
        ("0 4 ? * TUE#1 *", [3]),
        ("0 4 14W * ? *", [13]),
        ("0 4 1W * ? *", [2]),
        ("0 4 * APR ? *", []),
    ],
)
def test_day_fields_match_the_expected_days_from_1_to_20_march_2026(
    fields: str, days: list[int]
) -> None:
    """The 1st is a Sunday."""
    cron = parse_cron(f"cron({fields})")
    assert [day for day in range(1, 21) if cron.falls_on(date(2026, 3, day))] == days


@pytest.mark.parametrize(
    ("fields", "days"),
    [("0 4 L * ? *", [28]), ("0 4 ? * 6L *", [27]), ("0 4 28W * ? *", [27]), ("0 4 31W * ? *", [])],
)
def test_last_day_and_nearest_weekday_stay_within_february(fields: str, days: list[int]) -> None:
    """28 February 2026 is a Saturday."""
    cron, begin = parse_cron(f"cron({fields})"), date(2026, 2, 20)
    all_of_it = (begin + timedelta(days=after) for after in range(12))
    assert [day.day for day in all_of_it if cron.falls_on(day)] == days


def test_times_combine_every_hour_with_every_minute() -> None:
    assert parse_cron("cron(0/20,5 3-4 * * ? *)").times() == tuple(
        time(hour, minute) for hour in (3, 4) for minute in (0, 5, 20, 40)
    )


def test_a_wildcard_covers_the_full_range_of_each_field() -> None:
    all_of_them = Cron(
        minutes=frozenset(range(60)),
        hours=frozenset(range(24)),
        months=frozenset(range(1, 13)),
        years=frozenset(range(1970, 2200)),
        days=Days(of_month=frozenset(range(1, 32))),
    )
    assert parse_cron("cron(* * * * ? *)") == all_of_them
    assert parse_cron("cron(0-59 0-23 1-31 1-12 ? 1970-2199)") == all_of_them
    assert parse_cron("cron(0 0 ? 1 1-7 1970)").days == Days(of_week=frozenset(range(1, 8)))
    assert parse_cron("cron(0 0 ? 1 * 1970)").days == Days(of_week=frozenset(range(1, 8)))


@pytest.mark.parametrize(
    ("names", "field"),
    [("JAN FEB MAR APR MAY JUN JUL AUG SEP OCT NOV DEC", 3), ("SUN MON TUE WED THU FRI SAT", 4)],
)
def test_month_and_weekday_names_are_equivalent_to_their_numbers(names: str, field: int) -> None:
    for number, name in enumerate(names.split(), 1):
        by_name, by_number = (["0", "0", "?", "1", "1", "2026"] for _ in "12")
        by_name[field], by_number[field] = name.lower(), str(number)
        assert parse_cron(f"cron({' '.join(by_name)})") == parse_cron(
            f"cron({' '.join(by_number)})"
        )


@pytest.mark.parametrize(
    ("hours", "values"),
    [
        ("7", {7}),
        ("7-7", {7}),
        ("20/2", {20, 22}),
        ("20/3", {20, 23}),
        ("3-9/3", {3, 6, 9}),
        ("*/23", {0, 23}),
        ("1,3-4,22/1", {1, 3, 4, 22, 23}),
    ],
)
def test_ranges_steps_and_lists_expand_to_their_values(hours: str, values: set[int]) -> None:
    assert parse_cron(f"cron(0 {hours} * * ? *)").hours == values


@pytest.mark.parametrize(
    "hours", ["*/24", "7/0", "7/", "24", "7-24", "8-7", "00007", "*-5", "1-2-3"]
)
def test_an_invalid_hours_field_is_refused(hours: str) -> None:
    with pytest.raises(ValueError, match=r"hours \(field 2\)"):
        parse_cron(f"cron(0 {hours} * * ? *)")


def list_matching_days(fields: str, year: int, month: int) -> list[int]:
    """Return the days of a month that match the day-of-month, month and day-of-week ``fields``."""
    cron = parse_cron(f"cron(0 4 {fields} *)")
    length = (date(year + month // 12, month % 12 + 1, 1) - date(year, month, 1)).days
    return [day for day in range(1, length + 1) if cron.falls_on(date(year, month, day))]


@pytest.mark.parametrize(
    ("fields", "year", "month", "days"),
    [
        ("1W * ?", 2026, 8, [3]),  # a Saturday, and the Friday before is in another month
        ("1W * ?", 2026, 3, [2]),  # a Sunday
        ("2W * ?", 2026, 8, [3]),  # a Sunday
        ("2W * ?", 2026, 5, [1]),  # a Saturday
        ("15W * ?", 2026, 6, [15]),  # a Monday
        ("31W * ?", 2026, 5, [29]),  # a Sunday, and the Monday after is in another month
        ("30W * ?", 2026, 5, [29]),  # a Saturday
        ("30W * ?", 2026, 8, [31]),  # a Sunday
        ("31W * ?", 2026, 6, []),
        ("30W * ?", 2026, 4, [30]),  # a Thursday, the last of the month
        ("L * ?", 2028, 2, [29]),
        ("? * 5L", 2026, 4, [30]),  # the last Thursday is the last day
        ("? * 6L", 2026, 4, [24]),  # the last Friday is a week before the month's last days
        ("? * 4#5", 2026, 4, [29]),
        ("? * 6#5", 2026, 4, []),
        ("? * 4#1", 2026, 4, [1]),
        ("? * 3#1", 2026, 4, [7]),
        ("? * 3#2", 2026, 4, [14]),
    ],
)
def test_nearest_last_and_nth_weekday_are_resolved_for_each_month(
    fields: str, year: int, month: int, days: list[int]
) -> None:
    assert list_matching_days(fields, year, month) == days


def test_an_expression_matches_only_its_months_and_years() -> None:
    cron = parse_cron("cron(0 4 1 3 ? 2026)")
    assert cron.falls_on(date(2026, 3, 1))
    assert not cron.falls_on(date(2026, 4, 1))
    assert not cron.falls_on(date(2027, 3, 1))


def test_times_are_in_order_however_they_are_written() -> None:
    assert parse_cron("cron(40,1 8,1 * * ? *)").times() == (
        time(1, 1),
        time(1, 40),
        time(8, 1),
        time(8, 40),
    )


@pytest.mark.parametrize("fields", ["? * FRIL", "? * 6L", "? * fril"])
def test_the_last_friday_can_be_written_by_name_or_number(fields: str) -> None:
    assert list_matching_days(fields, 2026, 4) == [24]


@pytest.mark.parametrize(("which", "day"), [(1, 3), (2, 10), (3, 17), (4, 24), (5, 31)])
def test_the_hash_sign_selects_the_nth_weekday_of_the_month(which: int, day: int) -> None:
    assert list_matching_days(f"? * TUE#{which}", 2026, 3) == [day]


def test_a_step_is_allowed_in_a_list_and_must_be_smaller_than_the_field_range() -> None:
    assert parse_cron("cron(*/20,5 4 * * ? *)").minutes == {0, 5, 20, 40}
    assert parse_cron("cron(0 4 */30 * ? *)").days.of_month == {1, 31}
    with pytest.raises(ValueError, match="must be 1 to 30"):
        parse_cron("cron(0 4 */31 * ? *)")
