"""Tests check titles: text output shows a readable title, while JSON keeps the check's stable name.

For example, the check named "way out of functions" has the title "Lambda egress". ``--skip-check``
accepts both.
"""

import pytest

from quorumshift.doctor.checks import Checklist
from quorumshift.doctor.report import as_json, as_text, format_problems
from quorumshift.doctor.risks import classify_failures
from quorumshift.doctor.titles import TITLES


def build_results():
    checks = Checklist("what the nodes tell")
    checks.fail("way out of functions (db-1, db-2)", "no route", "add one")
    checks.skip("denied", "who am I", "region", "under way")
    return [checks.group()]


def test_text_shows_titles():
    assert as_text(build_results()).splitlines()[:-1] == [
        "FAIL read-only checks",
        "  FAIL Lambda egress (db-1, db-2): no route",
        "       fix: add one",
        "  SKIP AWS identity, region, active deployment: denied",
    ]
    assert "FAIL Lambda egress (db-1, db-2): no route" in format_problems(build_results())


def test_json_keeps_names():
    (group,) = as_json(build_results())["groups"]
    assert group["name"] == "what the nodes tell"
    assert group["checks"][0]["name"] == "way out of functions (db-1, db-2)"


@pytest.mark.parametrize(
    ("skipped", "left"),
    [("way out of functions", []), ("Lambda egress", []), ("task egress", ["Lambda egress"])],
)
def test_a_check_is_skipped_by_name_or_title(skipped, left):
    assert classify_failures(build_results(), [skipped]) == (left, [])  # (blockers, risks)


def test_all_check_names_and_titles_are_distinct():
    assert len({*TITLES, *TITLES.values()}) == 2 * len(TITLES)
