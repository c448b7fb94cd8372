"""Tests that ``cron(…)`` expressions are validated by EventBridge Scheduler's rules.

``check_cron`` is the configuration's validator, and ``parse_cron`` is the AWS simulator's parser.
"""

import pytest
from hypothesis import given, strategies

from awsstage.eventbridge.cron import parse_cron
from quorumshift.config.cron import check_cron


@pytest.mark.parametrize(
    ("fields", "says"),
    [
        ("0 4 1 * * *", "day of month (field 3) and day of week (field 5)"),
        ("0 4 ? * ? *", "must have ? in exactly one of"),
        ("0 4 * * MON-FRI *", "Found '*' and 'MON-FRI'"),
        ("99 99 * * ? *", "'99', in minutes (field 1). Use 0 to 59"),
        ("0 24 * * ? *", "hours (field 2). Use 0 to 23"),
        ("0 4 0 * ? *", "days of the month (field 3). Use 1 to 31"),
        ("0 4 32 * ? *", "days of the month (field 3). Use 1 to 31"),
        ("0 4 1 13 ? *", "months (field 4). Use 1 to 12 or JAN to DEC"),
        ("0 4 ? * 0 *", "days of the week (field 5). Use 1 to 7 or SUN to SAT"),
        ("0 4 ? * MONDAY *", "1 to 7 or SUN to SAT"),
        ("0 4 * * ? 1969", "years (field 6). Use 1970 to 2199"),
        ("0 4 * * ? 2200", "1970 to 2199"),
        ("? 4 * * ? *", "'?', in minutes (field 1)"),
        ("0/0 4 * * ? *", "after / must be 1 to 59"),
        ("0/60 4 * * ? *", "after / must be 1 to 59"),
        ("*/x 4 * * ? *", "after / must be 1 to 59"),
        ("0, 4 * * ? *", "'0,', in minutes (field 1)"),
        ("*,5 4 * * ? *", "'*,5', in minutes (field 1)"),
        ("0 -4 * * ? *", "'-4', in hours (field 2)"),
        ("30-10 4 * * ? *", "descending range"),
        ("0 4 ? * FRI-MON *", "two ascending ranges separated by a comma"),
        ("0 4 L-3 * ? *", "days of the month"),
        ("0 4 W * ? *", "days of the month"),
        ("0 4 ? * 3#6 *", "after # must be 1 to 5"),
        ("0 4 ? * 3#1,6#3 *", "after # must be 1 to 5"),
        ("0 4 32W * ? *", "days of the month (field 3). Use 1 to 31"),
        ("0 4 ? * 8#1 *", "1 to 7 or SUN to SAT"),
        ("0 4 ? * 8L *", "1 to 7 or SUN to SAT"),
        ("0 4 1 1/12 ? *", "after / must be 1 to 11"),
        ("0 4 * * ?", "six-field"),
        ("0 4 * * ? * *", "six-field"),
    ],
)
@pytest.mark.parametrize("read", [check_cron, parse_cron])
def test_an_invalid_cron_expression_is_rejected_with_the_rule_that_it_breaks(
    read, fields: str, says: str
) -> None:
    with pytest.raises(ValueError, match=r"^(must|has) ") as caught:
        read(f"cron({fields})")
    assert says in str(caught.value)


@pytest.mark.parametrize("text", ["", "rate(5 minutes)", "cron", "cron(0 4 * * ? *", "0 4 * * ? *"])
@pytest.mark.parametrize("read", [check_cron, parse_cron])
def test_text_that_is_not_a_cron_expression_is_rejected(read, text: str) -> None:
    with pytest.raises(ValueError, match="six-field"):
        read(text)


_PARTS = "* ? 0 1 5 7 12 31 59 60 1970 2199 JAN FRI L W 1-5 9-3 */2 0/60"
PARTS = strategies.sampled_from(_PARTS.split())
FIELDS = strategies.lists(PARTS, min_size=1, max_size=2).map(",".join) | strategies.from_regex(
    r"([0-9]{1,2}|\*|MON|L)([-/#LW,][0-9]{0,2}){0,2}", fullmatch=True
)


@pytest.mark.slow
@given(strategies.tuples(*[FIELDS | strategies.sampled_from(["*", "?"])] * 6))
def test_the_embedded_aws_and_the_configuration_reject_the_same_cron_expressions(
    fields: tuple[str, ...],
) -> None:
    expression = f"cron({' '.join(fields)})"
    errors = []
    for read in (check_cron, parse_cron):
        try:
            read(expression)
        except ValueError as error:
            errors.append(str(error))
        else:
            errors.append("")
    assert errors[0] == errors[1]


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
def test_valid_cron_expressions_are_accepted(fields: str) -> None:
    """``check_cron`` raises ``ValueError`` for an invalid expression."""
    check_cron(f"cron({fields})")
