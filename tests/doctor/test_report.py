"""Tests the text and JSON output of ``doctor``. In JSON, the state ``ng`` means FAIL.

``bare()`` builds an account whose stacks aren't installed yet.

``SAMPLE_CHECK_GROUPS`` has an account group with one passed check, and a service group with one
failed and three skipped checks. The failure repeats "far and wide" to force a line wrap.
"""

import json
import re

from quorumshift.doctor.checks import Check, CheckState, Group
from quorumshift.doctor.diagnose import diagnose
from quorumshift.doctor.report import COLOURS, as_json, as_text
from quorumshift.domain.text import escape_and_colour
from tests.doctor.accounts import EXPECTED, bare
from tests.doctor.sample_report import SAMPLE_CHECK_GROUPS, SKIP_REASON


def test_each_check_is_a_line_with_its_fix_below() -> None:
    assert as_text(SAMPLE_CHECK_GROUPS).splitlines() == [
        "OK   account",
        "  OK   region: us-east-1",
        "FAIL service",
        "  FAIL service: there is no active service app " + " ".join(4 * ["far and wide"]),
        "       far and wide far and wide far and wide",
        "       fix: fix it",
        "  SKIP controller, steady: because there is no service",
        "  SKIP cluster: not allowed: the permission ecs:DescribeClusters is missing",
        "1 OK, 3 SKIP, 1 FAIL",
    ]


def test_groups_with_identical_results_are_merged_in_the_text_output() -> None:
    skipped = (Check("all of it", CheckState.SKIP, SKIP_REASON),)  # its title is "all checks"
    groups = (
        SAMPLE_CHECK_GROUPS[0],
        *(Group(name, skipped) for name in ("network", "service", "voters")),
    )
    assert as_text(groups).splitlines()[2:] == [
        "SKIP network, service, voters",
        "  SKIP all checks: because there is no service",
        "1 OK, 3 SKIP, 0 FAIL",
    ]


def test_coloured_output_differs_from_plain_output_only_in_colour_codes() -> None:
    plain = re.sub(r"\x1b\[[0-9;]*m", "", escape_and_colour(as_text(SAMPLE_CHECK_GROUPS), COLOURS))
    assert plain == as_text(SAMPLE_CHECK_GROUPS)
    assert "\x1b[31;1mFAIL\x1b[0m service: " in escape_and_colour(
        as_text(SAMPLE_CHECK_GROUPS), COLOURS
    )


def test_json_output_includes_every_check_and_the_counts_by_state() -> None:
    document = json.loads(json.dumps(as_json(SAMPLE_CHECK_GROUPS)))
    assert document["state"] == "ng"
    assert document["counts"] == {"ok": 1, "skip": 3, "ng": 1}
    first = document["groups"][1]["checks"][0]
    assert first.keys() == {
        *("name", "state", "seen", "fix"),
        *("commands", "terraform", "containers", "configuration", "log"),
    }
    assert len(document["groups"][1]["checks"]) == 4


def test_the_text_of_a_full_diagnosis_fits_100_columns() -> None:
    assert max(map(len, as_text(diagnose(EXPECTED, bare())).splitlines())) <= 100
