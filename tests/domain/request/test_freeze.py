"""Tests how deployment freezes are parsed, and when they end."""

import zoneinfo
from datetime import datetime, timedelta

import pytest
from hypothesis import given
from hypothesis import strategies as st

from quorumshift.domain.request.freeze import DAYS, find_freeze_end, parse_freeze, why_frozen


def format_freeze_end(now: str, *texts: str) -> str | None:
    """Return when the freezes in ``texts`` end, or ``None`` if none is in effect at ``now``."""
    end = find_freeze_end(map(parse_freeze, texts), datetime.fromisoformat(now))
    return f"{end:%Y-%m-%d %H:%M}" if end else None


@pytest.mark.parametrize(
    ("now", "texts", "ends"),
    [
        ("2026-12-18 15:59", ["Fri 16:00 - Mon 06:00"], None),  # a Friday
        ("2026-12-18 16:00", ["Fri 16:00 - Mon 06:00"], "2026-12-21 06:00"),
        ("2026-12-21 05:59", ["Fri 16:00 - Mon 06:00"], "2026-12-21 06:00"),
        ("2026-12-21 06:00", ["Fri 16:00 - Mon 06:00"], None),
        ("2026-12-22 23:59", ["2026-12-23 - 2027-01-02"], None),
        ("2026-12-23 00:00", ["2026-12-23 - 2027-01-02"], "2027-01-03 00:00"),
        ("2027-01-02 23:59", ["2026-12-23 - 2027-01-02"], "2027-01-03 00:00"),
        ("2026-12-23 11:59", ["2026-12-23 12:00 - 2027-01-02 08:00"], None),
        ("2026-12-23 12:00", ["2026-12-23 12:00 - 2027-01-02 08:00"], "2027-01-02 08:00"),
        # The holidays end on a Saturday, and then it is the weekend.
        (
            "2026-12-24 09:00",
            ["Fri 16:00 - Mon 06:00", "2026-12-23 - 2027-01-02"],
            "2027-01-04 06:00",
        ),
        (
            "2026-12-19 09:00",
            ["Fri 16:00 - Mon 06:00", "2026-12-21 - 2026-12-25", "2026-12-28 - 2027-01-01"],
            "2027-01-04 06:00",
        ),
        ("2026-12-24 09:00", [], None),
    ],
)
def test_a_freeze_lasts_until_the_end_of_all_adjoining_windows(
    now: str, texts: list[str], ends: str | None
) -> None:
    assert format_freeze_end(now, *texts) == ends


def test_search_for_the_end_terminates_when_freezes_cover_the_whole_week() -> None:
    assert format_freeze_end("2026-12-24 09:00", "Mon 00:00 - Thu 00:00", "Thu 00:00 - Mon 00:00")


MINUTES = st.integers(0, 7 * 24 * 60 - 1)


@given(MINUTES, MINUTES.filter(bool), st.integers(0, 10**6))
def test_a_weekly_freeze_repeats_every_week(begin: int, lasts: int, now: int) -> None:
    """Compare with modular arithmetic on the minutes since Monday 00:00."""

    def said(minute: int) -> str:
        day, rest = divmod(minute % (7 * 24 * 60), 24 * 60)
        return f"{DAYS[day]} {rest // 60:02}:{rest % 60:02}"

    freeze = parse_freeze(f"{said(begin)} - {said(begin + lasts)}")
    at = datetime(2026, 12, 7) + timedelta(minutes=now)  # a Monday
    inside = (now - begin) % (7 * 24 * 60)
    found = freeze.find_end(at)
    assert (found is not None) is (inside < lasts)
    assert found is None or found - at == timedelta(minutes=lasts - inside)


@pytest.mark.parametrize(
    ("text", "said"),
    [
        ("Friday 16:00 - Mon 06:00", "is not a valid period"),
        ("Fri 24:00 - Mon 06:00", "is not a valid period"),
        ("Fri 16:00 - Fri 16:00", "starts and ends at the same time"),
        ("2027-01-02 - 2026-12-23", "ends before it begins"),
        ("2026-12-23 - 2026-12-22", "ends before it begins"),
        ("2026-02-30 - 2026-03-01", "^2026-02-30 is not a valid date$"),
        ("2026-02-01 - 9999-12-31", "^9999-12-31 is too far in the future; use an earlier year$"),
        ("2026-02-01 - 2026-13-01 08:00", "^2026-13-01 is not a valid date$"),
    ],
)
def test_an_invalid_freeze_period_is_rejected_with_a_reason(text: str, said: str) -> None:
    with pytest.raises(ValueError, match=said):
        parse_freeze(text)


def test_weekday_abbreviations_match_the_calendar() -> None:
    for day in (datetime(2026, 12, number) for number in range(7, 14)):
        assert (
            format_freeze_end(f"{day:%F} 09:00", f"{day:%a} 08:00 - {day:%a} 10:00")
            == f"{day:%F} 10:00"
        )


def test_without_time_zone_data_utc_works_and_other_zones_block_deployments(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    def missing(key: str) -> None:
        raise zoneinfo.ZoneInfoNotFoundError(key)

    monkeypatch.setattr(zoneinfo, "ZoneInfo", missing)
    assert why_frozen("2026-12-23 - 2027-01-02", "UTC", 0) == ""
    assert why_frozen("2026-12-23 - 2027-01-02", "Asia/Tokyo", 0) == (
        "time zone Asia/Tokyo is not available on this system; specify deployment.freeze in UTC"
    )


def test_an_empty_freeze_setting_does_not_block_deployments() -> None:
    assert why_frozen("", "UTC", 0) == ""
