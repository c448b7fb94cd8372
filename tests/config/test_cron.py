"""``cron(…)``: what EventBridge Scheduler refuses, before it does."""

from __future__ import annotations

import pytest
from hypothesis import given, strategies

from awsstage.eventbridge.cron import read_cron
from quorumshift.config.cron import check_cron


@pytest.mark.parametrize(
    ("fields", "says"),
    [
        ("0 4 1 * * *", "day of the month (field 3) or a day of the week (field 5)"),
        ("0 4 ? * ? *", "EventBridge Scheduler refuses both, and neither"),
        ("0 4 * * MON-FRI *", "not '*' and 'MON-FRI'"),
        ("99 99 * * ? *", "0 to 59 as minutes (field 1), not '99'"),
        ("0 24 * * ? *", "0 to 23 as hours (field 2)"),
        ("0 4 0 * ? *", "1 to 31 as days of the month (field 3)"),
        ("0 4 32 * ? *", "1 to 31 as days of the month"),
        ("0 4 1 13 ? *", "1 to 12 or JAN to DEC as months (field 4)"),
        ("0 4 ? * 0 *", "1 to 7 or SUN to SAT as days of the week (field 5)"),
        ("0 4 ? * MONDAY *", "1 to 7 or SUN to SAT"),
        ("0 4 * * ? 1969", "1970 to 2199 as years (field 6)"),
        ("0 4 * * ? 2200", "1970 to 2199"),
        ("? 4 * * ? *", "minutes (field 1), not '?'"),
        ("0/0 4 * * ? *", "step by 1 to 59"),
        ("0/60 4 * * ? *", "step by 1 to 59"),
        ("*/x 4 * * ? *", "step by 1 to 59"),
        ("0, 4 * * ? *", "minutes (field 1), not '0,'"),
        ("*,5 4 * * ? *", "minutes (field 1), not '*,5'"),
        ("0 -4 * * ? *", "hours (field 2), not '-4'"),
        ("30-10 4 * * ? *", "smaller number"),
        ("0 4 ? * FRI-MON *", "two ranges with a comma"),
        ("0 4 L-3 * ? *", "days of the month"),
        ("0 4 W * ? *", "days of the month"),
        ("0 4 ? * 3#6 *", "1st to the 5th"),
        ("0 4 ? * 3#1,6#3 *", "1st to the 5th"),
        ("0 4 32W * ? *", "1 to 31 as days of the month"),
        ("0 4 ? * 8#1 *", "1 to 7 or SUN to SAT"),
        ("0 4 ? * 8L *", "1 to 7 or SUN to SAT"),
        ("0 4 1 1/12 ? *", "step by 1 to 11"),
        ("0 4 * * ?", "six fields"),
        ("0 4 * * ? * *", "six fields"),
    ],
)
@pytest.mark.parametrize("read", [check_cron, read_cron])
def test_what_scheduler_refuses_is_refused_with_its_rule(read, fields: str, says: str) -> None:
    with pytest.raises(ValueError, match=r"^must ") as caught:
        read(f"cron({fields})")
    assert says in str(caught.value)


@pytest.mark.parametrize("text", ["", "rate(5 minutes)", "cron", "cron(0 4 * * ? *", "0 4 * * ? *"])
@pytest.mark.parametrize("read", [check_cron, read_cron])
def test_what_is_no_cron_is_refused(read, text: str) -> None:
    with pytest.raises(ValueError, match="six fields"):
        read(text)


_PARTS = "* ? 0 1 5 7 12 31 59 60 1970 2199 JAN FRI L W 1-5 9-3 */2 0/60"
PARTS = strategies.sampled_from(_PARTS.split())
FIELDS = strategies.lists(PARTS, min_size=1, max_size=2).map(",".join) | strategies.from_regex(
    r"([0-9]{1,2}|\\*|MON|L)([-/#LW,][0-9]{0,2}){0,2}", fullmatch=True
)


@pytest.mark.slow
@given(strategies.tuples(*[FIELDS | strategies.sampled_from(["*", "?"])] * 6))
def test_the_embedded_aws_refuses_the_same(fields: tuple[str, ...]) -> None:
    """It reads what is only checked here."""
    expression = f"cron({' '.join(fields)})"
    said = []
    for read in (check_cron, read_cron):
        try:
            read(expression)
        except ValueError as error:
            said.append(str(error))
        else:
            said.append("")
    assert said[0] == said[1]


@pytest.mark.parametrize(
    "fields",
    [
        "0 4 ? * MON-FRI *",
        "*/5 0-8/2 L * ? *",
        "0 4 15W 3 ? 2026-2028",
        "0 4 ? * 6L *",
        "0 0 1 1 ? 1970",
        "59 23 31 12 ? 2199",
        "0/59 0/1 1W JAN-DEC ? *",
        "0,*/7 4-4 ? * L *",
        "0 4 ? * FRIL *",
        "0 4 ? * SUN,MON,TUE,WED,THU,FRI,SAT *",
        *(f"0 4 ? * 3#{week} *" for week in range(1, 6)),
    ],
)
def test_what_scheduler_takes_is_taken(fields: str) -> None:
    check_cron(f"cron({fields})")
